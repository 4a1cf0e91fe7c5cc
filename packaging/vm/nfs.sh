# shellcheck shell=bash
# shellcheck disable=SC2016 # the shells of the jobs expand their variables
# The steps of checks.sh that keep a study on the kernel's NFS server. Only its user may enter the
# folders there, and root is squashed.

EXPORT=/srv/export
STUDY_UID=4321

step_nfs_server() {
    install --directory "$EXPORT" /srv/nas
    install --directory --owner="$STUDY_UID" --mode=700 "$EXPORT"/{raw,study}
    seq 1000000 >"$EXPORT/raw/liver.fq"
    seq 20 >"$EXPORT/raw/lung.fq"
    echo "$EXPORT 127.0.0.1(rw,root_squash,no_subtree_check,fsid=0)" >/etc/exports
    systemctl start nfs-server
    mount -t nfs4 127.0.0.1:/ /srv/nas
    expect 'root on the file server' denied "$(ls /srv/nas/raw 2>/dev/null || echo denied)"
    goctl admin user set admin --uid "$STUDY_UID" --gid "$STUDY_UID"
    goctl admin volume set nas --path /srv/nas --mount /mnt --rw
}

# Submits a job, waits for its end, and prints its id.
run_step() {
    local job
    job=$(submit "$@")
    wait_until has_finished "$job"
    echo "$job"
}

outcome_of() { field "$1" '"\(.state) \(.message // "")"' | xargs; }

step_nfs_study() {
    local index align merge folder
    use_runtime "$1"
    cd "$(mktemp --directory)" || exit 1
    printf 'sample,fastq\nliver,liver.fq\nlung,lung.fq\n' >samples.csv
    index=$(run_step --wrap 'echo hg38 >index')
    align=$(run_step --each-row samples.csv --input 'nas/raw/{row.fastq}' \
        --results-of "$index:index" --keep bam --keep-on nas/study \
        --wrap 'umask 077; mkdir bam; cat index $fastq >bam/a.bam')
    expect "$1: alignment" succeeded "$(outcome_of "$align")"
    folder=$EXPORT/study/$align
    expect "$1: files on the server" "0_liver/bam/a.bam $STUDY_UID 1_lung/bam/a.bam $STUDY_UID" \
        "$(find "$folder" -name '*.bam' -printf '%P %U\n' | sort | xargs)"
    expect "$1: receipt" 'lung false' "$(goctl origin "$folder/1_lung/bam/a.bam" -o json |
        jq --raw-output '"\(.task.sample) \(.changed)"')"

    merge=$(run_step --results-of "$align:bam" --wrap 'touch bam/1_lung/a.bai &&
        cat bam/*/a.bam | wc -l >report && busybox stat -f -c %T bam/1_lung/a.bam >>report')
    expect "$1: merge" succeeded "$(outcome_of "$merge")"
    goctl wait "$merge" --download report
    expect "$1: lines, and where they were read" '1000022 nfs' "$(xargs <report)"
    goctl files get "$align" work/bam
    expect "$1: download" "$(cat "$folder"/*/bam/a.bam | cksum)" "$(cat bam/*/a.bam | cksum)"

    # The client has the old attributes in its cache.
    echo edited >>"$folder/1_lung/bam/a.bam"
    merge=$(run_step --results-of "$align:bam" -- true)
    expect "$1: changed file" '1_lung/bam/a.bam was changed' \
        "$(field "$merge" .message | grep -o '1_lung/bam/a.bam was changed')"
    expect "$1: closed destination" 'may not write' \
        "$(submit --keep bam --keep-on nas/other -- true 2>&1 | grep -o 'may not write')"
}
