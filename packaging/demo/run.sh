#!/usr/bin/env bash
# The demo: starts a cluster on this machine, aligns the DNA reads of a phage in containers, kills
# the leader meanwhile, and verifies that no job was lost or ran twice. Then it edits a sample, and
# verifies that only this sample and the merge run again.
#
#   packaging/demo/run.sh [--keep]      --keep: keep the cluster running at the end until Ctrl-C
#
# Can be run again at any time. On exit it removes all processes, containers and files of its run;
# if it is killed, the next run does. Packages, RocksDB, build output, the image and the input data
# stay in the cache. Uses the dev profile: an optimised build takes minutes longer, and the demo
# mostly waits for containers.
set -euo pipefail
shopt -s inherit_errexit
here=$(cd "$(dirname "$0")" && pwd)
cd "$here/../.."
export PATH=$PATH:/usr/sbin:/sbin

STEPS=11

step=0
start_step() {
    step=$((step + 1))
    printf '\n== %s/%s %s (%s s so far)\n' "$step" "$STEPS" "$*" "$SECONDS"
}
log() { printf "   %s\n" "$@"; }
fail() { printf 'demo: %s\n' "$@" >&2; exit 1; }

# shellcheck source=packaging/demo/cluster.sh
source "$here/cluster.sh"
# shellcheck source=packaging/demo/jobs.sh
source "$here/jobs.sh"

# --- Preparation ---

build() {
    packaging/setup.sh demo
    # shellcheck source=packaging/env.sh
    source packaging/env.sh
    # Building the image mostly waits for network and disk, so it runs beside the compiler. If it
    # fails, step 2 repeats it and reports the error.
    packaging/images.sh tar godocker/bowtie2:1 >/dev/null 2>&1 &
    packaging/build.sh || { wait; return 1; }
    wait
}

# Continues as root, which is required for the image's root file system, the engine and the jobs'
# uids.
require_root() {
    [ "$(id -u)" != 0 ] || return 0
    command -v sudo >/dev/null ||
        fail "the demo needs root, and sudo was not found: run it as root"
    log "continuing as root (sudo)"
    exec sudo env PATH="$PATH" GODOCKER_CACHE="$GODOCKER_CACHE" \
        CARGO_TARGET_DIR="$CARGO_TARGET_DIR" ${DOCKER_HOST:+DOCKER_HOST="$DOCKER_HOST"} \
        "$here/run.sh" --built "$@"
}

use_engine() {
    local engine
    # Shared lock: no other run stops the engine while it is held.
    exec 8>"$GODOCKER_CACHE/.engine-users"
    flock --shared 8
    engine=$(packaging/docker.sh start)
    eval "$engine"
    export DOCKER_HOST
    log "engine: Docker $(docker version --format '{{.Server.Version}}') at $DOCKER_HOST"
}

# Creates the run directory. Allows one demo at a time, and removes the remains of killed runs
# first.
create_run_dir() {
    local stale
    mkdir -p "$GODOCKER_CACHE/demo"
    exec 9>"$GODOCKER_CACHE/demo/.lock"
    flock --nonblock 9 || fail "another demo is running on this machine: wait for it, or stop it"
    use_engine
    for stale in "$GODOCKER_CACHE"/demo/run.*; do
        [ -d "$stale" ] || continue
        log "removing the remains of a killed run: $stale"
        stop_run "$stale" || fail "cannot stop its processes or containers"
        rm -rf --one-file-system "$stale"
    done
    RUN=$(mktemp --directory "$GODOCKER_CACHE/demo/run.XXXXXX")
    export GOCTL_CONFIG=$RUN/cluster/goctl.toml
}

# Runs on every exit.
clean_up() {
    local status=$? background
    set +e
    cd "$here/../.."
    trap '' INT TERM HUP
    printf '\n-- cleaning up\n'
    mapfile -t background < <(jobs -p)
    [ "${#background[@]}" = 0 ] || kill "${background[@]}" 2>/dev/null
    [ -z "${RUN:-}" ] || remove_run_dir "$RUN" "$status"
    if [ "${ENGINE_STARTED:-no}" = yes ] && flock --exclusive --nonblock 8; then
        packaging/docker.sh stop 2>&1 | sed 's/^/   /'
    fi
    exit "$status"
}

# Stops the run in directory $1 and removes it. Keeps the logs if the exit code $2 is a failure.
remove_run_dir() {
    local failed=$GODOCKER_CACHE/demo/failed
    if stop_run "$1"; then
        log "all processes and containers of the demo were removed"
    else
        log "some processes or containers could not be stopped: check docker ps and ps"
    fi
    if [ "$2" = 0 ] || [ "$2" -gt 128 ]; then
        rm -rf --one-file-system "$1"
    else
        rm -rf --one-file-system "$1/data" "$failed"
        mv "$1" "$failed"
        log "failed in step $step; logs of the nodes: $failed/cluster/*.log"
    fi
}

# --- Steps ---

prepare_machine() {
    packaging/images.sh godocker/bowtie2:1 | sed 's/^/   /'
    packaging/demo/data.sh "$RUN/data" | sed 's/^/   /'
}

# Prints commands to try next, on this cluster if it keeps running.
print_next_steps() {
    local keep=$1 lanes="the demo's lanes"
    if [ "$keep" = yes ]; then
        lanes=$RUN/data/lanes
        printf '   %s\n' "The cluster is running. In another terminal:" "" \
            "export GOCTL_CONFIG=$GOCTL_CONFIG PATH=\$PATH:$(dirname "$GOCTL")"
    else
        printf '   %s\n' "make demo ARGS=--keep        # keeps the cluster running; then:"
    fi
    printf '   %s\n' "goctl open                   # the web UI" \
        "  # there, choose Analyses, and drop the files of $lanes onto the form" \
        "goctl nodes" "goctl ps --finished" "goctl study" "goctl show lambda/merge" \
        "goctl logs lambda/align" \
        "goctl run --image godocker/bowtie2:1 --pull never -- samtools --version" "" \
        "goctl help                   # all commands" \
        "make test                    # all tests, including those with containers"
}

main() {
    local keep=no built=no argument
    for argument in "$@"; do
        case $argument in
            --keep) keep=yes ;;
            --built) built=yes ;;
            *) fail "usage: packaging/demo/run.sh [--keep]" ;;
        esac
    done
    start_step "dependencies: packages, RocksDB, goagent and goctl"
    [ "$built" = yes ] || build
    source packaging/env.sh
    require_root "$@"
    GOAGENT=$CARGO_TARGET_DIR/debug/goagent
    GOCTL=$CARGO_TARGET_DIR/debug/goctl
    trap clean_up EXIT
    trap 'exit 130' INT
    trap 'exit 143' TERM
    trap 'exit 129' HUP
    start_step "container engine, image with bowtie2 and samtools, input data"
    create_run_dir
    prepare_machine
    start_step "start the cluster: three heads and two workers, one process each"
    start_cluster
    show nodes
    start_step "a folder with reads, a sample sheet, scripts, and the file of the study"
    prepare
    start_step "run the study, which aligns each row, and kill the leader meanwhile"
    align_and_kill
    start_step "wait for the study, which merges the lanes under the new leader"
    wait_for_study
    start_step "verify that no job was lost or ran twice"
    check_jobs
    restart_killed_head
    start_step "results"
    print_results
    start_step "edit a sample, and run the study again"
    edit_and_run_again
    start_step "offer the pipeline to the lab, as an analysis with a form"
    offer_analysis
    start_step "try next"
    print_next_steps "$keep"
    [ "$keep" = no ] || wait_for_interrupt
}

# Sleeps in the background, so that a signal to this script alone is handled immediately.
wait_for_interrupt() {
    log "" "Press Ctrl-C to stop the cluster."
    sleep infinity &
    wait $!
}

main "$@"
