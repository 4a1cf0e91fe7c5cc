# shellcheck shell=bash
# shellcheck disable=SC2016 # the shells of the jobs expand their variables
# The steps of checks.sh for the stage `hosts`. They need those of nfs.sh.

LAB_GID=2000

# Only SSH is open, and the data directory is on XFS.
step_untidy_host() {
    ufw allow 22/tcp
    ufw --force enable
    # XFS reserves less on a small file system.
    truncate --size=30G /xfs.img
    mkfs.xfs -q /xfs.img
    mkdir /var/lib/godocker
    mount -o loop /xfs.img /var/lib/godocker
}

step_xfs() {
    local job
    use_runtime "$1"
    job=$(run_step --disk-limit 200M --wrap 'busybox stat -f -c %t .
        (busybox dd if=/dev/zero bs=1M count=130; busybox sleep 12) >file')
    # The number is XFS_SUPER_MAGIC.
    expect "$1: two thirds of the disk limit" 'succeeded 58465342' \
        "$(outcome_of "$job") $(goctl logs "$job" | head -n 1)"
}

# An indirect map without `browse`, a direct one, and one with a wildcard.
step_nfs_automounter() {
    local name options=-fstype=nfs4,port=2049
    for name in genomes reads direct; do
        install --directory --mode=777 "$EXPORT/$name"
        echo "$name" >"$EXPORT/$name/file"
    done
    mkdir -p /srv/auto /volume
    printf '%s --timeout=4\n' '/srv/auto/data /etc/auto.data' '/- /etc/auto.direct' \
        '/projects /etc/auto.projects' >/etc/auto.master.d/lab.autofs
    for name in genomes reads gone; do
        echo "$name $options 127.0.0.1:/$name"
    done >/etc/auto.data
    echo "/srv/auto/direct $options 127.0.0.1:/direct" >/etc/auto.direct
    echo "* $options 127.0.0.1:/&" >/etc/auto.projects
    systemctl start autofs
    goctl admin volume set auto --path /srv/auto --mount /volume
}

are_automounts_expired() { ! grep --quiet ' /srv/auto/.* nfs4 ' /proc/mounts; }

step_nfs_automounts() {
    local job read='cat /volume/data/*/file /volume/direct/file'
    use_runtime "$1"
    wait_until are_automounts_expired
    job=$(submit --volume auto --wrap "$read; touch /volume/data/reads/new 2>/dev/null || echo ro
        until [ -e go ]; do busybox sleep 0.5; done; $read")
    wait_until has_output "$job"
    wait_until are_automounts_expired
    expect "$1: the host mounts a folder again meanwhile" reads "$(cat /srv/auto/data/reads/file)"
    wait_until are_automounts_expired
    signal_go "$job"
    wait_until has_finished "$job"
    expect "$1: automounted folders, before and after they expire" \
        'genomes reads direct ro genomes reads direct' "$(goctl logs "$job" 2>/dev/null | xargs)"
    expect "$1: a folder that cannot be mounted" 1 \
        "$(goctl logs --stderr "$job" 2>&1 | grep --count 'jobs lack /srv/auto/data/gone, which')"
    wait_until health_has 'volume auto: jobs lack /srv/auto/data/gone'
}

step_nfs_messages() {
    local job groups='group 2000 should permit this.*manage-gids=n'
    use_runtime docker
    goctl admin volume set projects --path /projects --mount /projects
    wait_until health_has 'volume projects: jobs find only those folders of the autofs map /projects'
    job=$(run_step --volume projects/reads --wrap 'cat /projects/file /projects/reads/file')
    expect 'a folder of that map' reads "$(goctl logs "$job" 2>/dev/null | grep -x reads)"

    install --directory --group="$LAB_GID" --mode=2770 "$EXPORT/lab"
    goctl admin user set admin --groups "$LAB_GID"
    goctl admin volume set lab --path /srv/nas/lab --mount /lab --rw
    job=$(run_step --volume lab -- true)
    expect 'a job names manage-gids' 1 "$(outcome_of "$job" | grep --count "$groups")"
    expect 'cp names manage-gids' 1 "$(goctl cp /etc/hostname lab:name 2>&1 | grep --count "$groups")"

    install --directory "$EXPORT/notebooks"
    goctl admin volume set own --path '/srv/nas/notebooks/$USER' --mount /own --rw --create-dirs
    wait_until health_has 'volume own: --create-dirs cannot work, because the NFS server has root_squash'
    job=$(run_step --volume own -- true)
    expect 'a job names root_squash' 1 "$(outcome_of "$job" | grep --count root_squash)"
    chmod 1777 "$EXPORT/notebooks"
    wait_until health_lacks root_squash
    expect 'a job after the remedy' succeeded "$(outcome_of "$(run_step --volume own -- touch /own/a)")"
}
