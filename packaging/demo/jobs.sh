# shellcheck shell=bash
# The demo's study: runs it, kills the leader meanwhile, verifies the results, and runs it again
# after an edit. Sourced by run.sh. Talks to the cluster only through goctl, as a user would.
# shellcheck disable=SC2154 # `here`, `RUN` and others are set by run.sh
#
# Verification compares the acknowledged job ids, the job table, the lines that the jobs wrote when
# they started, and the number of reads in the input and the output.

LANES=8
RUNNING_MIN=3
JOB_SECONDS=300
TAG=lambda
# The cluster is new, so these are its first jobs.
ALIGN_JOB=1
MERGE_JOB=2

goctl() { "$GOCTL" "$@"; }

# Prints a goctl command, then runs it and prints its output.
show() {
    printf '   $ goctl %s\n' "$*"
    goctl "$@" 2>&1 | sed -u 's/^./     &/'
}

# Makes RUN/data the folder of a user: a genome, reads by lane, a sample sheet, and the study.
prepare() {
    local mate lane
    cd "$RUN/data" || fail "the input data is missing"
    mkdir lanes
    for mate in 1 2; do
        awk -v lanes="$LANES" -v mate="$mate" '
            { print > ("lanes/L" (int((NR - 1) / 4) % lanes + 1) "_" mate ".fq") }
        ' "reads_$mate.fq"
    done
    echo sample,fastq_1,fastq_2,trim >samples.csv
    for ((lane = 1; lane <= LANES; lane++)); do
        echo "L$lane,lanes/L${lane}_1.fq,lanes/L${lane}_2.fq,0" >>samples.csv
    done
    cp "$here/align.sh" "$here/merge.sh" "$here/study.yaml" .
    log "\$ ls" "  $(echo *)" "\$ head -3 samples.csv"
    head -3 samples.csv | sed 's/^/     /'
    log "\$ cat study.yaml"
    sed 's/^/     /' study.yaml
}

run_study() { show study run --timeout "${JOB_SECONDS}s" study.yaml --download all.bam; }

# True if enough tasks are running. Writes the output of `goctl ps` to RUN/running.
enough_running() {
    goctl ps "${ALIGN_JOB}_*" >"$RUN/running" 2>/dev/null
    [ "$(grep -c ' RUNNING ' "$RUN/running")" -ge "$RUNNING_MIN" ]
}

align_and_kill() {
    local leader pid next seen_at
    run_study &
    running=$!
    leader=$(leader_except none)
    pid=$(pid_of "$leader")
    wait_until "$JOB_SECONDS" enough_running ||
        fail "fewer than $RUNNING_MIN tasks are running after $JOB_SECONDS s"
    log "\$ goctl ps '${ALIGN_JOB}_*'"
    sed 's/^./     &/' "$RUN/running"
    log "$leader is the leader: run kill -9 $pid"
    wait_for_leader_except "$leader" >"$RUN/next-leader" &
    killed_at=$(now_us)
    kill -KILL "$pid"
    wait $! || fail "no new leader within $LEADER_SECONDS s"
    read -r next seen_at <"$RUN/next-leader"
    log "$next is the new leader, $(seconds_between "$killed_at" "$seen_at") s after the kill"
    killed=$leader
}

wait_for_study() {
    wait "$running" || fail "the study did not succeed"
    show origin all.bam
}

# --- Verification ---

# Converts an RFC 3339 time to microseconds since 1970.
to_microseconds() { date --date "$1" +%s%6N; }

# Prints field $2 (a jq expression) of job or task $1.
field() { goctl show "$1" -o json | jq --raw-output "$2"; }

check_jobs() {
    local lane id count survived=0 listed
    show ps --finished --tag "$TAG"
    goctl logs --quiet --stdout "$ALIGN_JOB" >"$RUN/starts"
    for ((lane = 1; lane <= LANES; lane++)); do
        id=${ALIGN_JOB}_$((lane - 1))
        [ "$(field "$id" '[.attempts[].state] | join(",")')" = succeeded ] ||
            fail "task $id did not succeed in one attempt"
        count=$(grep -cx "started L$lane" "$RUN/starts" || true)
        [ "$count" = 1 ] || fail "lane $lane was started $count times"
        if [ "$(to_microseconds "$(field "$id" .started_at)")" -lt "$killed_at" ] &&
            [ "$(to_microseconds "$(field "$id" .finished_at)")" -gt "$killed_at" ]; then
            survived=$((survived + 1))
        fi
    done
    listed=$(goctl ps --finished --all-users --limit 0 -o name | wc -l)
    [ "$listed" = 2 ] || fail "2 jobs were acknowledged, but the job table has $listed"
    log "each of the $LANES tasks succeeded in one attempt"
    log "$survived were running when $killed was killed, and continued"
    [ "$survived" -gt 0 ] || fail "no task was running when the leader was killed: nothing tested"
}

restart_killed_head() {
    restart_head "$killed"
    wait_until "$START_SECONDS" heads_caught_up || fail "$killed did not catch up after its restart"
    log "$killed was restarted and has the whole log; the leader is $(leader_except none)"
    show admin raft status
}

# --- Results ---

print_results() {
    local lane id file input_reads output_reads
    mkdir -p "$RUN/printed"
    for ((lane = 1; lane <= LANES; lane++)); do
        id=${ALIGN_JOB}_$((lane - 1))
        file=$(printf '%02d' "$lane"),L$lane,$id,$(field "$id" .node)
        goctl files get --quiet "$id" work/aligned/statistics.tsv - >"$RUN/printed/$file"
    done
    goctl logs --stdout "$MERGE_JOB" >"$RUN/printed/99,all,$MERGE_JOB,$(field "$MERGE_JOB" .node)"
    log "$(cat "$RUN/data/SOURCE")"
    log "depth: mean number of reads per base; breadth: bases covered by at least one read" ""
    awk -f "$here/table.awk" "$RUN"/printed/* | sed 's/^/   /'
    log ""
    input_reads=$(($(cat "$RUN"/data/reads_?.fq | wc -l) / 4))
    output_reads=$(awk -F '\t' '$3 == "primary" { print $1 }' "$RUN"/printed/99,*)
    [ "$input_reads" = "$output_reads" ] ||
        fail "$input_reads reads in the input, but $output_reads in all.bam"
    log "$input_reads reads in the input, $output_reads in all.bam"
}

# --- A correction ---

# Edits the row of one lane, and verifies that only this lane and the merge run again.
edit_and_run_again() {
    local edit='/^L3,/s/,0$/,10/' before job lane repeated=()
    before=$(cksum all.bam)
    log "\$ sed -i '$edit' samples.csv     # trim 10 bases from each read of lane L3"
    sed -i "$edit" samples.csv
    run_study || fail "the second run of the study did not succeed"
    job=$(field lambda/align .id)
    for ((lane = 1; lane <= LANES; lane++)); do
        # A task that did not run again has the attempt of the first job.
        [[ $(field "${job}_$((lane - 1))" .attempt) == "${ALIGN_JOB}_"* ]] || repeated+=("L$lane")
    done
    [ "${repeated[*]}" = L3 ] || fail "only L3 was edited, but these lanes ran: ${repeated[*]}"
    [ "$(cksum all.bam)" != "$before" ] || fail "all.bam has not changed"
    log "only L3 and the merge ran again, and all.bam is new"
    show study status study.yaml || fail "the study is not current"
}

# --- The same pipeline as an analysis ---

# Offers it to a project, and runs it on one lane.
offer_analysis() {
    local run job expected counted
    mkdir analysis
    cp genome.fa "$here/analysis.yaml" "$here/align.sh" "$here/report.sh" analysis
    goctl admin project set lab >/dev/null 2>&1
    goctl project members add lab admin >/dev/null
    (cd analysis && show template set align --batch analysis.yaml --upload . --share lab)
    run=$(goctl analysis run align --quiet --yes lanes/L1_?.fq 2>"$RUN/run.err") ||
        fail "the run did not start: $(cat "$RUN/run.err")"
    show analysis status --timeout "${JOB_SECONDS}s" --wait "$run" || fail "the run has failed"
    job=$(goctl analysis status "$run" -o json | jq .report.job)
    expected=$(($(cat lanes/L1_?.fq | wc -l) / 4))
    counted=$(goctl files get "$job" work/report/reads.tsv - | awk '$1 == "L1" { print $2 }')
    [ "$counted" = "$expected" ] || fail "lane L1 has $expected reads, but its report has $counted"
}
