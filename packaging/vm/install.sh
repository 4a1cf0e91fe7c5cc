# shellcheck shell=bash
# The stages of test.sh that install and remove the packages.

FIRST_CLUSTER='install.md#the-first-head install.md#the-other-machines install.md#the-first-job'
# What install.md promises. The time applies only with KVM.
FIRST_JOB_COMMANDS_MAX=8
FIRST_JOB_SECONDS_MAX=300

# Installs the packages of release $1 on machine $2, with the first command of install.md.
install_packages() {
    download_packages "$1" "$2"
    type_command "$2" "$(commands_of "${FIRST_CLUSTER%% *}" | sed -n '1s/^[^ ]* //p')"
}

# The machines have booted, and have the files of the packages, Docker and the image.
run_first_job() {
    local example began=$SECONDS count=0 seconds_max=$FIRST_JOB_SECONDS_MAX
    for example in $FIRST_CLUSTER; do
        run_example "$example"
        count=$((count + $(commands_of "$example" | wc -l)))
    done
    [ "$(on head1 systemd-detect-virt)" != qemu ] || seconds_max=infinite
    expect 'output of the first job' hello "$(tr -d '\r' <"$OUTPUT" | grep -x hello)"
    expect_within 'commands until the first job' 1 "$FIRST_JOB_COMMANDS_MAX" "$count"
    expect_within 'seconds until the first job' 0 "$seconds_max" $((SECONDS - began))
}

# Creates a cluster from release $1.
# shellcheck disable=SC2086 # lists
create_cluster() {
    local host
    "$MACHINE" create $HEADS $WORKER $NEW_HEAD
    start_machines $HEADS $WORKER
    download_packages "$1" $HEADS
    run_first_job

    install_packages "$1" "$WORKER"
    run_example cluster.md#add-nodes-and-users
    run_example cluster.md#more-nodes
    wait_for_cluster "$HEADS"
    run_example cluster.md#more-nodes/2
    run_example cluster.md#first-users

    goctl -q admin volume set evidence --path /srv/evidence --mount /evidence --rw >/dev/null
    on "$CLIENT" 'printf hello | goctl -q secret set greeting --file - >/dev/null'
    for host in $HEADS $WORKER; do
        expect "$host starts at boot" enabled "$(on "$host" systemctl is-enabled goagent)"
    done
    expect 'control groups' cgroup2fs "$(on head1 stat --file-system --format=%T /sys/fs/cgroup)"
    expect 'runtimes' docker "$(query '[.[].runtime] | unique | join(" ")' nodes)"
    check_job_on "$WORKER"
}

stage_install() { create_cluster current; }
stage_install_previous() { GUIDE=$PACKAGES/previous/handbook create_cluster previous; }

# Prints which parts of GO-Docker machine $1 has.
remains_on() {
    # shellcheck disable=SC2016 # expanded in the machine
    on "$1" 'echo $(pgrep --exact goagent >/dev/null && echo process
        [ ! -L /etc/systemd/system/multi-user.target.wants/goagent.service ] || echo enabled
        [ ! -e /usr/bin/goagent ] || echo program
        [ ! -e /etc/godocker/goagent.toml ] || echo configuration
        [ ! -e /var/lib/godocker/node.json ] || echo data)'
}

stage_remove() {
    local job
    job=$(start_long_job "$WORKER")
    expect 'before the removal' 'process enabled program configuration data' \
        "$(remains_on "$WORKER")"
    type_command "$WORKER" 'apt-get remove -y godocker-agent'
    expect 'after a removal' 'configuration data' "$(remains_on "$WORKER")"
    on "$WORKER" 'DEBIAN_FRONTEND=noninteractive apt-get purge -y godocker-agent >/dev/null'
    expect 'after a purge without a terminal' data "$(remains_on "$WORKER")"

    # With its data, the machine is the same node again.
    install_packages current "$WORKER"
    type_command "$WORKER" 'systemctl enable --now goagent'
    finish_long_job "$WORKER" "$job"
    wait_until has_no_containers "$WORKER"

    DELETE_DATA=no run_example packages.md#remove "$WORKER"
    expect 'the purge has asked' yes "$(succeeds grep -F '[yes/no]' "$OUTPUT")"
    expect 'after a purge with the answer no' data "$(remains_on "$WORKER")"
    install_packages current "$WORKER"
    DELETE_DATA=yes run_example packages.md#remove "$WORKER"
    expect 'after a purge with the answer yes' '' "$(remains_on "$WORKER")"
    expect 'remaining directories' '' "$(on "$WORKER" 'find /etc /usr/share /var/lib -maxdepth 1 \
        -name godocker')"
}
