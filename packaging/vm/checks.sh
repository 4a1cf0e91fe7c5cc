#!/usr/bin/env bash
# The stages `node`, `nfs` and `hosts` of `make test-vm`. Runs as root in a machine, one step per call:
#
#   checks.sh install           install the packages, check the host, create a cluster, log in
#   checks.sh jobs KIND         run jobs; KIND is a runtime, docker or process
#   checks.sh prereboot KIND    start jobs that a reboot will interrupt
#   checks.sh postreboot        check the states of these jobs
#   checks.sh shutdown          check the order in which the last shutdown has stopped the units
#   checks.sh nfs_server        export a directory, and mount it as the volume nas
#   checks.sh nfs_study KIND    run a study on that volume
#
# untidy.sh has further steps.
# Prints the result of each check. A step fails if one of its checks fails.
set -euo pipefail
shopt -s inherit_errexit
export TERM=dumb

HERE=$(dirname "$0")
CONFIG=/etc/godocker/goagent.toml
STATE_FILE=$HERE/interrupted-jobs
CGROUP_DIR=/sys/fs/cgroup/godocker.slice
# The system calls of a short task with each runtime; docs/src/concepts/performance.md has the figures.
declare -A TASK_CALLS_MAX=([docker]=420 [process]=350)

source "$HERE/expect.sh"
source "$HERE/nfs.sh"
source "$HERE/untidy.sh"

# --- Jobs ---

# Submits a job with $CPUS on runtime $KIND, and prints its id.
submit() {
    local image=()
    [ "$KIND" = process ] || image=(--image busybox:1.37)
    goctl -q submit "${image[@]}" --cpu "${CPUS:-0.5}" --mem 32M "$@"
}

# Prints the control group of the main process of job $1.
cgroup_of() {
    find "$CGROUP_DIR" -path "*_$1_0_1.slice/docker-*.scope" -prune -print \
        -o -path "*.scope/$1-0-1-*" -prune -print
}

# Creates the file `go`, for which job $1 waits, in the job's working directory.
signal_go() { touch "/proc/$(head -n 1 "$(cgroup_of "$1")/cgroup.procs")/cwd/go"; }

check_short_jobs() {
    local job
    job=$(submit --wrap 'timeout 1 busybox yes >/dev/null; exit 3')
    wait_until has_finished "$job"
    expect "$KIND: exit code" 3 "$(field "$job" .exit_code)"
    expect_within "$KIND: cpu seconds of a short job" 0.1 30 "$(field "$job" .usage.cpu_seconds)"
    expect_within "$KIND: peak memory of a short job" 100000 33554432 \
        "$(field "$job" .usage.memory_peak_bytes)"
    job=$(submit --wrap 'busybox dd if=/dev/zero of=file bs=1M count=100; busybox sync')
    wait_until has_finished "$job"
    expect_within "$KIND: peak memory without the page cache" 100000 16000000 \
        "$(field "$job" .usage.memory_peak_bytes)"
}

# Neither the restrictions of the unit nor the mounts of the host disturb them.
check_ordinary_programs() {
    local job
    # shellcheck disable=SC2016 # expanded by the job's shell
    job=$(submit --scratch 20M --wrap 'busybox df $TMPDIR >/dev/null && busybox linux32 uname -m')
    wait_until has_finished "$job"
    expect "$KIND: df of the scratch space, and linux32" i686 "$(goctl logs "$job")"
}

check_out_of_memory() {
    local job
    for _ in 1 2 3 4 5; do
        job=$(submit -- busybox tail /dev/zero)
        wait_until has_finished "$job"
        expect "$KIND: job over its memory limit" out_of_memory "$(field "$job" .state)"
    done
    job=$(submit --wrap 'busybox tail /dev/zero; exit 0')
    wait_until has_finished "$job"
    expect "$KIND: job with a child process over the memory limit" 'succeeded true' \
        "$(field "$job" '"\(.state) \(.oom_killed)"')"
}

check_limits() {
    local group=$1
    expect "$KIND: cpu.max" '50000 100000' "$(cat "$group/cpu.max")"
    expect "$KIND: memory.max" 33554432 "$(cat "$group/memory.max")"
    expect "$KIND: memory.swap.max" 0 "$(cat "$group/memory.swap.max")"
    expect "$KIND: pids.max" 4096 "$(cat "$group/pids.max")"
}

# Waits until goagent serves requests.
wait_for_service() { wait_until goctl nodes; }

# A job survives when goagent is restarted, crashes, or is killed with its whole systemd unit.
check_restarts() {
    local job group process
    # shellcheck disable=SC2016 # expanded by the job's shell
    job=$(submit --wrap 'for i in $(busybox seq 5000); do
        echo $i; [ ! -e go ] || exit 7; busybox sleep 0.2; done')
    wait_until is_in_state "$job" running
    group=$(cgroup_of "$job")
    check_limits "$group"
    process=$(head -n 1 "$group/cgroup.procs")
    systemctl restart goagent
    wait_for_service
    kill -KILL "$(systemctl show --property MainPID --value goagent)"
    wait_for_service
    systemctl kill --signal KILL goagent
    wait_for_service
    expect "$KIND: same process after restart, crash and kill" "$process" \
        "$(head -n 1 "$group/cgroup.procs" 2>&1)"
    signal_go "$job"
    wait_until has_finished "$job"
    expect "$KIND: exit code after restart, crash and kill" 7 "$(field "$job" .exit_code)"
    expect "$KIND: duplicate lines of output" '' \
        "$(goctl logs "$job" | sort | uniq --repeated)"
}

# Checks jobs that finish while goagent is stopped.
check_finish_without_goagent() {
    local used killed wait='until [ -e go ]; do busybox sleep 0.2; done'
    used=$(submit --wrap "$wait; timeout 1 busybox yes >/dev/null; exit 5")
    killed=$(submit --wrap "$wait; exec busybox tail /dev/zero")
    wait_until is_in_state "$used" running
    wait_until is_in_state "$killed" running
    systemctl stop goagent
    signal_go "$used"
    signal_go "$killed"
    wait_until has_no_process "$used"
    wait_until has_no_process "$killed"
    systemctl start goagent
    wait_for_service
    wait_until has_finished "$used"
    wait_until has_finished "$killed"
    expect "$KIND: exit code of a job that finished without goagent" 5 "$(field "$used" .exit_code)"
    expect_within "$KIND: cpu seconds of that job" 0.1 30 "$(field "$used" .usage.cpu_seconds)"
    expect "$KIND: job over its memory limit without goagent" out_of_memory \
        "$(field "$killed" .state)"
}

# A suspended job stays frozen while goagent restarts. It can be resumed, and cancelled.
check_suspension() {
    local job group
    job=$(submit --wrap 'until [ -e go ]; do busybox sleep 0.2; done; exit 6')
    wait_until is_in_state "$job" running
    group=$(cgroup_of "$job")
    goctl suspend "$job" >/dev/null
    wait_until is_in_state "$job" suspended
    signal_go "$job"
    systemctl restart goagent
    wait_for_service
    expect "$KIND: suspended job after a restart" 'frozen 1' "$(grep frozen "$group/cgroup.events")"
    goctl resume "$job" >/dev/null
    wait_until has_finished "$job"
    expect "$KIND: exit code of the resumed job" 6 "$(field "$job" .exit_code)"

    job=$(submit --wrap 'trap "exit 9" TERM; echo ready; busybox sleep 1000 & wait')
    wait_until has_output "$job"
    goctl suspend "$job" >/dev/null
    wait_until is_in_state "$job" suspended
    goctl cancel "$job" >/dev/null
    wait_until has_finished "$job"
    expect "$KIND: suspended job handles the signal of its cancellation" 'cancelled 9' \
        "$(field "$job" '"\(.state) \(.exit_code)"')"
}

# The second attempt has more memory than the first, which needed more than its limit.
check_retry_with_more_memory() {
    local job
    job=$(submit --retry 1:oom --retry-mem 4x -- \
        busybox dd if=/dev/zero of=/dev/null bs=50M count=1)
    wait_until has_finished "$job"
    expect "$KIND: attempts with growing memory" 'out_of_memory succeeded' \
        "$(field "$job" '[.attempts[].state] | join(" ")')"
}

has_no_process() {
    local group
    group=$(cgroup_of "$1")
    [ -z "$group" ] || [ -z "$(cat "$group/cgroup.procs")" ]
}

# Tasks in a warm container have the restrictions and limits of a single container.
check_warm_containers() {
    local single array task
    # shellcheck disable=SC2016 # expanded by the job's shell
    local probe='busybox grep -E "^(Cap|NoNewPrivs|Seccomp|Uid|Gid)" /proc/self/status
        cd /sys/fs/cgroup; cat /proc/self/attr/current /proc/self/cgroup cpu.max memory.max pids.max
        busybox unshare -U true 2>&1; busybox ls /tmp /dev/shm; echo >/tmp/left >/dev/shm/left'
    single=$(submit --wrap "$probe")
    array=$(submit --array 1-3%1 --wrap "$probe")
    wait_until has_finished "$single"
    wait_until has_finished "$array"
    for task in "${array}_1" "${array}_3"; do
        expect "$task: container" warm "$(goctl show "$task" | sed -n 's/^container *//p')"
        # A slot splits the engine's filter in two. A third would be that of goagent's unit.
        expect "$task: restrictions" \
            "$(goctl logs "$single" | sed '/^Seccomp_filters/s/1$/2/')" "$(goctl logs "$task")"
    done
    task=$(submit --warm -- busybox tail /dev/zero)
    wait_until has_finished "$task"
    expect "warm task over its memory limit" out_of_memory "$(field "$task" .state)"
    task=$(submit --warm --wrap 'echo ready; busybox sleep 1000')
    wait_until has_output "$task"
    systemctl kill --signal KILL goagent
    wait_for_service
    wait_until goctl exec "$task" -- busybox true
    goctl cancel "$task" >/dev/null
    wait_until has_finished "$task"
}

# Counts the system calls of goagent and its shims for the tasks of an array. Those that wait, futex
# and epoll_wait, depend on the speed of the machine and are left out.
check_task_cost() {
    local tasks=200 counts=$HERE/counts array
    local filter='(comm ~ "goshim*" || comm == "short-tasks" || comm == "tokio-rt-worker")'
    # shellcheck disable=SC2016 # expanded by the job's shell
    array=$(CPUS=1 submit --hold --array "1-$tasks" --wrap 'echo $GO_TASK_ID')
    perf stat -a -x, -o "$counts" -e raw_syscalls:sys_enter \
        --filter "$filter && id != 202 && id != 232" -- \
        sh -c "goctl release $array && goctl wait $array" >/dev/null
    expect "$KIND: output of short tasks" "$(seq "$tasks")" "$(goctl logs "$array" 2>/dev/null)"
    expect_within "$KIND: system calls for each of them" 60 "${TASK_CALLS_MAX[$KIND]}" \
        "$(awk -F, -v tasks="$tasks" '/sys_enter/ { print int($1 / tasks) }' "$counts")"
}

check_leftovers() {
    # The fork server exits with goagent.
    systemctl restart goagent
    wait_for_service
    wait_until has_no_units
    expect "$KIND: remaining units" '' "$(units)"
    expect "$KIND: remaining control groups" '' \
        "$(find "$CGROUP_DIR" -mindepth 1 -type d -printf '%P ')"
    expect "$KIND: failed units" '' "$(systemctl list-units --failed --plain --no-legend)"
}

units() {
    systemctl list-units --all --plain --no-legend 'godocker-*.slice' 'godocker*.scope'
}
has_no_units() { [ -z "$(units)" ]; }

# --- Steps ---

configure() { printf '[runtime]\nkind = "%s"\n[storage]\nscratch_mib = 64\n' "$1" >"$CONFIG"; }

step_install() {
    local created password ca
    DEBIAN_FRONTEND=noninteractive apt-get install --yes --quiet ./godocker-*.deb
    configure docker
    expect 'goagent check' 'can serve' "$(check_host)"
    # Docker needs apparmor_parser only if its profile is not loaded yet.
    mv /usr/sbin/apparmor_parser /usr/sbin/apparmor_parser.away
    printf docker-default >/sys/kernel/security/apparmor/.remove
    expect 'goagent check without apparmor_parser' 'cannot serve' "$(check_host)"
    mv /usr/sbin/apparmor_parser.away /usr/sbin/apparmor_parser
    created=$(goagent init --name lab)
    password=$(awk '/one-time password/ { print $3 }' <<<"$created")
    ca=$(awk '/CA sha256/ { print $3 }' <<<"$created")
    wait_until is_listening
    printf '%s\n%s\n' "$password" 'correct-horse-12' |
        goctl login https://node1:8443 -u admin --ca-sha256 "$ca" --password-stdin
}

check_host() { if goagent check >&2; then echo can serve; else echo cannot serve; fi; }
is_listening() { (: </dev/tcp/127.0.0.1/8443); }

use_runtime() {
    KIND=$1
    configure "$KIND"
    systemctl restart goagent
    wait_for_service
}

step_jobs() {
    use_runtime "$1"
    check_short_jobs
    check_ordinary_programs
    check_out_of_memory
    check_restarts
    check_finish_without_goagent
    check_suspension
    check_retry_with_more_memory
    [ "$KIND" = process ] || check_warm_containers
    check_task_cost
    check_leftovers
}

step_prereboot() {
    use_runtime "$1"
    # All jobs fit on one CPU.
    local job requeued interrupted=() handle_term CPUS=0.25
    handle_term='trap "exit 0" TERM; echo ready; busybox sleep 1000 & wait'
    requeued=$(submit --requeue --wrap 'echo ready; busybox sleep 1000')
    interrupted+=("$(submit --no-requeue --wrap 'echo ready; busybox sleep 1000')")
    interrupted+=("$(submit --no-requeue --wrap "$handle_term")")
    [ "$KIND" = process ] || interrupted+=("$(submit --no-requeue --warm --wrap "$handle_term")")
    for job in "$requeued" "${interrupted[@]}"; do wait_until has_output "$job"; done
    expect "$KIND: conflicts of the units of jobs, as with shutdown.target" '' \
        "$(systemctl show -P Conflicts 'godocker*.slice' '*docker*.scope' | xargs)"
    echo "$KIND $requeued ${interrupted[*]}" >"$STATE_FILE"
    sync
}

step_postreboot() {
    local job requeued interrupted
    read -r KIND requeued interrupted <"$STATE_FILE"
    wait_for_service
    for job in $interrupted; do
        wait_until has_finished "$job"
        expect "$KIND: job $job, which the reboot interrupted" system_error "$(field "$job" .state)"
    done
    wait_until has_second_attempt "$requeued"
    wait_until is_in_state "$requeued" running
    expect "$KIND: attempts of the requeued job" 2 "$(field "$requeued" '.attempts | length')"
    goctl cancel "$requeued" >/dev/null
    wait_until has_finished "$requeued"
    check_leftovers
}

has_second_attempt() { [ "$(field "$1" '.attempts | length')" = 2 ]; }

step_shutdown() {
    expect 'order of the shutdown' 'goagent.service godocker.slice docker.service' \
        "$(journalctl --boot=-1 --output=cat --output-fields=UNIT JOB_TYPE=stop JOB_RESULT=done |
            grep -xE 'goagent.service|godocker.slice|docker.service' | tail -n 3 | xargs)"
}

case ${1:-} in
    install | jobs | prereboot | postreboot | shutdown | nfs_* | untidy_host | xfs)
        "step_$1" "${@:2}"
        ;;
    *) echo "usage: checks.sh STEP [KIND]; its first lines list the steps" >&2; exit 2 ;;
esac
[ "$failures" = 0 ]
