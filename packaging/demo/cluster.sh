# shellcheck shell=bash
# The demo's cluster, three heads and two workers on this machine: starts it, queries it and stops
# it. Sourced by run.sh. Uses the variables RUN (run directory), GOAGENT and GOCTL.
#
# Stopping a run affects only goagent processes whose command line contains its run directory, and
# containers labelled with the id of its cluster.

START_SECONDS=90
STOP_SECONDS=20
LEADER_SECONDS=30

now_us() { echo "${EPOCHREALTIME/[.,]/}"; }

# Prints "N.NN" seconds from $1 to $2, both in microseconds.
seconds_between() { awk -v from="$1" -v to="$2" 'BEGIN { printf "%.2f", (to - from) / 1e6 }'; }

# Runs a command until it succeeds, for at most $1 seconds. It runs in a subshell, so that messages
# from traps of this script are not discarded with its output.
wait_until() {
    local deadline=$((SECONDS + $1))
    shift
    until ("$@") >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 0.1
    done
}

# --- Starting ---

start_cluster() {
    local deadline=$((SECONDS + START_SECONDS)) dev
    # A separate session, so that Ctrl-C reaches only this script and not the nodes. The workers
    # offer so few CPUs that the jobs need both, that some chunks must wait, and that on a machine
    # with two CPUs some are left for the heads.
    setsid "$GOAGENT" dev --heads 3 --workers 2 --cpus 0.75 --runtime docker \
        --dir "$RUN/cluster" \
        >"$RUN/dev.out" 2>&1 </dev/null 8>&- 9>&- &
    dev=$!
    until (cluster_is_ready) 2>/dev/null; do
        if ! kill -0 "$dev" 2>/dev/null || [ "$SECONDS" -ge "$deadline" ]; then
            tail -n 20 "$RUN/dev.out" "$RUN"/cluster/*.log >&2 || true
            fail "the cluster did not start: see the end of its logs above"
        fi
        sleep 0.1
    done
}

cluster_is_ready() {
    [ -f "$RUN/cluster/cluster.json" ] && [ "$(voters)" = 3 ] && [ "$(ready_workers)" = 2 ]
}

voters() { goctl admin raft status -o json | jq '[.members[] | select(.voter)] | length'; }

ready_workers() {
    goctl nodes -o json | jq '[.[] | select(.role == "worker" and .status == "ready")] | length'
}

# --- Heads ---

# Prints the name of the leader. Fails if there is none, or if it is head $1.
leader_except() {
    goctl admin raft status -o json 2>/dev/null | jq --exit-status --raw-output --arg other "$1" '
        .leader as $leader | .members[] | select(.node == $leader and .name != $other) | .name'
}

# Waits until a head other than $1 is leader, then prints "NAME MICROSECONDS".
wait_for_leader_except() {
    local name deadline=$((SECONDS + LEADER_SECONDS))
    until name=$(leader_except "$1"); do
        [ "$SECONDS" -lt "$deadline" ] || return 1
        sleep 0.02
    done
    echo "$name $(now_us)"
}

# Prints the process id with which head or worker $1 was started.
pid_of() {
    jq --exit-status --arg name "$1" '(.heads + .workers)[] | select(.name == $name) | .pid' \
        "$RUN/cluster/cluster.json"
}

# Restarts head $1 as an administrator would.
restart_head() {
    setsid "$GOAGENT" --config "$RUN/cluster/$1.toml" run \
        2>>"$RUN/cluster/$1.log" >/dev/null </dev/null 8>&- 9>&- &
}

# True if every head has the whole log.
heads_caught_up() {
    goctl admin raft status -o json | jq --exit-status 'all(.members[]; .lag == 0)'
}

# --- Stopping ---

# Prints the process ids of the nodes of run directory $1 and of the `goagent dev` that started
# them.
pids_of_run() {
    local pid
    for pid in $(pgrep --exact goagent || true); do
        # The process may exit at any time, and then has no command line.
        if { tr '\0' '\n' <"/proc/$pid/cmdline" | grep -qF "$1/"; } 2>/dev/null; then
            echo "$pid"
        fi
    done
}

run_has_stopped() { [ -z "$(pids_of_run "$1")" ]; }

# Sends signal $1 to the processes of run directory $2.
signal_run() {
    local pid
    for pid in $(pids_of_run "$2"); do
        kill "-$1" "$pid" 2>/dev/null || true
    done
}

# Prints the cluster id of run directory $1, or nothing if its cluster was never created.
cluster_id() { jq --raw-output .cluster "$1/cluster/head-1/node.json" 2>/dev/null || true; }

# Prints the ids of all containers of cluster $1, including stopped ones.
containers_of() { docker ps --all --quiet --filter "label=godocker.cluster=$1"; }

# Stops the processes of run directory $1 and removes its containers and control groups. Works no
# matter how far the run got. Fails if processes or containers are left.
stop_run() {
    local cluster containers
    signal_run TERM "$1"
    if ! wait_until "$STOP_SECONDS" run_has_stopped "$1"; then
        signal_run KILL "$1"
        wait_until "$STOP_SECONDS" run_has_stopped "$1" || return 1
    fi
    cluster=$(cluster_id "$1")
    [ -n "$cluster" ] || return 0
    containers=$(containers_of "$cluster") || return 1
    # shellcheck disable=SC2086 # one argument per container
    [ -z "$containers" ] || docker rm --force $containers >/dev/null
    find /sys/fs/cgroup -depth -type d -path "*/godocker-${cluster:0:8}*" \
        -exec rmdir {} + 2>/dev/null || true
    containers=$(containers_of "$cluster") && [ -z "$containers" ]
}
