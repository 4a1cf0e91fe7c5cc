#!/usr/bin/env bash
# Runs fault injection and attacks for hours. `make test` runs most of them with small counts.
# Called by `make test-robustness`.
#
#   packaging/robustness.sh [PART…]     all parts, or only those named (`--list` prints them)
#
# Each part is an ordinary test with larger counts. Environment variables override a count, e.g.
# `KILLS=5 packaging/robustness.sh crash`. All parts run, even after one has failed. The output of a
# part goes to target/robustness/PART.log, the results to target/robustness/report.txt. FROM names
# the versions from which the upgrade test starts: commits, or directories with their programs. The
# default is every release.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source packaging/env.sh

FROM=${FROM:-$(sed -n 's/.*"commit": "\(.*\)".*/\1/p' tests/releases/*/release.json)}
# Nothing else may run on this host: the tests also check for spurious elections, and compare
# latencies with their baselines.
export IDLE_HOST=${IDLE_HOST:-1}
OUT=target/robustness
# Interval of the progress messages.
PROGRESS_INTERVAL_SECONDS=30

# With the compiler wrapper and the features of `make test`, both share one build.
export RUSTC_WORKSPACE_WRAPPER=$PWD/packaging/linted-rustc.sh
WORKSPACE=(--locked --workspace --features tests/bench)

# Runs the tests that match the nextest filter $1, one at a time. Further arguments are environment
# variables (NAME=VALUE).
run_tests() {
    local filter=$1
    shift
    # --workspace reuses the build below: --package would rebuild with other crate features.
    env "$@" cargo nextest run "${WORKSPACE[@]}" --profile robustness --no-capture \
        --run-ignored all --no-tests fail -E "$filter"
}

# The same for the module $1 of tests/tests/robustness.
run_module() {
    run_tests "binary_id(tests::robustness) and test(/^$1::/)" "${@:2}"
}

part_crash() {
    run_module crash KILLS="${KILLS:-200}" TRANSFERS="${TRANSFERS:-100}"
}
part_pause() {
    run_module pause \
        PAUSES="${PAUSES:-40}" PAUSE_MS="${PAUSE_MS:-30000}" AGENT_KILLS="${AGENT_KILLS:-100}"
}
part_partition() {
    run_module '(partition|lease_expiry)' ROUNDS="${ROUNDS:-10}"
}
part_packet_loss() {
    run_module packet_loss SEED="${SEED:-$RANDOM}" FAULT_MS="${FAULT_MS:-20000}"
}
part_steady_state() {
    run_module steady_state STEADY_SECONDS="${STEADY_SECONDS:-600}" TRANSFERS="${TRANSFERS:-100}"
}
# Like run_module on optimised programs. Latencies are measured on these, as users run them.
run_module_on_release() {
    (
        export GODOCKER_PROFILE=release GODOCKER_ROCKSDB=source
        packaging/setup.sh build
        source packaging/env.sh
        # An empty wrapper would keep it from sharing the build of `make bench`.
        env -u RUSTC_WORKSPACE_WRAPPER cargo build --locked --release --workspace --bins
    )
    run_module "$@" GODOCKER_BIN_DIR="$CARGO_TARGET_DIR/release"
}
part_overload() {
    local reconnect
    for reconnect in 0 1; do
        run_module_on_release overload \
            RECONNECT=$reconnect OVERLOAD_SECONDS="${OVERLOAD_SECONDS:-60}"
    done
}
part_security() {
    run_module_on_release security EACH="${EACH:-1}" ATTACK_SECONDS="${ATTACK_SECONDS:-20}"
}
# Starts the shared Docker engine, unless it runs already.
start_engine() {
    local engine
    engine=$(packaging/docker.sh start)
    eval "$engine"
    export DOCKER_HOST GODOCKER_TEST_DOCKER=$DOCKER_HOST
    packaging/images.sh godocker/busybox:1
}
# The tests that `make test` omits, several at a time.
part_long() {
    local images
    packaging/conda.sh cromwell
    start_engine
    mapfile -t images < <(packaging/images.sh wanted)
    packaging/images.sh "${images[@]}"
    env -u IDLE_HOST cargo nextest run "${WORKSPACE[@]}" --test-threads $((2 * $(nproc))) \
        --profile short --ignore-default-filter -E 'not default()'
}
part_site() {
    local package
    for package in openmpi mpich pytorch-cpu apptainer conda r-parallelly r-clustermq groovy; do
        packaging/conda.sh "$package"
    done
    packaging/unpack-hpc.sh
    packaging/setup.sh acme
    # Builds it where there is a network.
    packaging/images.sh tar godocker/hpc:1
    PACKAGE_SEEDS=${PACKAGE_SEEDS:-60} tests/site/run.sh
    start_engine
    FILE_SEEDS=${FILE_SEEDS:-150} tests/clients/run.sh test_files_of_tools.py
    CONTAINERD_STORE=false tests/site/run.sh test_registry.py test_jobs.py test_images.py
}
part_current_engine() {
    local images
    mapfile -t images < <(packaging/images.sh wanted)
    start_engine
    # Builds them where there is a network.
    packaging/images.sh "${images[@]}"
    packaging/current-engine.sh run bash -c "packaging/images.sh ${images[*]} &&
        env -u IDLE_HOST cargo nextest run --offline ${WORKSPACE[*]} \
            -E 'binary(=docker_live) or (binary(=e2e) or binary(=worker)) and test(/docker/)'"
}
part_engine() {
    start_engine
    run_module engine \
        HANG_SECONDS="${HANG_SECONDS:-30}" KILLS="${KILLS:-50}" CRASHES="${CRASHES:-10}" \
        ATTEMPTS="${ATTEMPTS:-500}" TASKS_BETWEEN="${TASKS_BETWEEN:-20}"
}
part_arrays() {
    start_engine
    run_tests 'binary_id(tests::e2e) and test(/^jobs::arrays::/)' \
        TASKS="${TASKS:-100}" MAX_RUNNING="${MAX_RUNNING:-20}" \
        PAUSE_SECONDS="${PAUSE_SECONDS:-10}" WATCH_SECONDS="${WATCH_SECONDS:-60}"
}
part_shapes() {
    start_engine
    run_tests 'binary_id(runtime::docker_live) and test(/^image_shapes::/)' SHAPES="${SHAPES:-100}"
}
part_ssh() {
    start_engine
    run_tests 'binary_id(tests::e2e) and test(/^ssh::/)' \
        TRANSFER_MIB="${TRANSFER_MIB:-2048}" SILENCE_SECONDS="${SILENCE_SECONDS:-900}"
}
part_priority() {
    run_tests 'binary_id(tests::e2e) and test(/^jobs::priority::/)' \
        JOBS="${JOBS:-2000}" JOB_SECONDS="${JOB_SECONDS:-5}" PROJECTS="${PROJECTS:-10}" \
        RUN_SECONDS="${RUN_SECONDS:-60}"
}
part_dependencies() {
    start_engine
    run_tests 'binary_id(tests::e2e) and test(/^jobs::dependencies::/)' \
        PARENTS="${PARENTS:-5000}" PARENT_SECONDS="${PARENT_SECONDS:-5}" PURGE_PARENTS=1
}
# Like run_tests with optimised test programs, which the wrapper prevents. $1 selects what is built.
run_optimised() {
    local WORKSPACE
    read -r -a WORKSPACE <<<"--locked $1"
    RUSTC_WORKSPACE_WRAPPER='' run_tests "${@:2}"
}
part_property() {
    run_optimised '--workspace --test property' 'test(/any_stream|in_any_order/)' \
        CASES="${CASES:-100000}"
    run_optimised '--workspace --test scheduler' 'not test(/starvation|fair_share/)' \
        CASES="${CASES:-5000}"
}
part_simulation() {
    run_optimised '--workspace --test sim' \
        'test(faults_break_no_invariant_and_every_job_finishes)' SEEDS="${SEEDS:-3000}"
}
part_raft() {
    run_optimised '--package raft --lib' 'test(cluster_survives_injected_faults)' \
        SEEDS="${SEEDS:-1000}"
}
part_power_loss() {
    run_module storage::power_loss POWER_LOSSES="${POWER_LOSSES:-100}"
}
part_disk_faults() {
    run_module 'storage::(io_error|disk_full|bit_flip)'
}
part_rolling_upgrade() {
    local old
    start_engine
    for old in $FROM; do
        [ -d "$old" ] || old=$(build_commit "$old")
        if can_mix_with "$old"; then
            run_module rolling_upgrade FROM_BIN_DIR="$old"
        fi
        FROM_BIN_DIR=$old tests/releases/run.sh pytest test_upgrade.py
    done
}

# True unless the programs in $1 are older than the previous release. Those upgrade all at once.
can_mix_with() {
    local previous version
    previous=$(printf '%s\n' tests/releases/*/release.json | cut -d/ -f3 | sort -V | tail -n 1)
    version=$("$1/goagent" --version | cut -d' ' -f2)
    printf '%s\n' "$previous" "$version" | sort --version-sort --check=quiet
}

# Builds the programs of commit $1 and prints their directory. The worktree and the target directory
# are kept, which makes the next build fast.
build_commit() {
    local worktree=$GODOCKER_CACHE/robustness-tree target=$GODOCKER_CACHE/target-robustness commit
    commit=$(git rev-parse "$1^{commit}")
    git worktree prune
    if [ "$(git -C "$worktree" rev-parse HEAD 2>/dev/null)" != "$commit" ]; then
        rm -rf "$worktree"
        git worktree add --quiet --force --detach "$worktree" "$commit"
    fi
    echo "building $commit" >&2
    RUSTC_WORKSPACE_WRAPPER='' CARGO_TARGET_DIR=$target cargo build --locked --quiet --profile test \
        --manifest-path "$worktree/Cargo.toml" --workspace --bins >&2
    echo "$target/debug"
}

PARTS=(long crash pause partition packet_loss steady_state overload security engine arrays
    dependencies shapes priority property simulation raft power_loss disk_faults rolling_upgrade ssh
    site current_engine)

if [ "${1:-}" = --list ]; then
    printf '%s\n' "${PARTS[@]}"
    exit 0
fi
wanted=("$@")
[ ${#wanted[@]} -gt 0 ] || wanted=("${PARTS[@]}")
for part in "${wanted[@]}"; do
    declare -F "part_$part" >/dev/null ||
        { echo "robustness: unknown part $part; known: ${PARTS[*]}" >&2; exit 2; }
done

mkdir -p "$OUT"
report=$OUT/report.txt
write_report() { echo "$*" | tee -a "$report"; }
: >"$report"
write_report "commit $(git rev-parse --short HEAD), $(nproc) cores, $(uname -r), $(date -u +%FT%TZ)"

echo "== build"
cargo build --profile test "${WORKSPACE[@]}" --bins --tests
export GODOCKER_BIN_DIR=$CARGO_TARGET_DIR/debug

# Prints the last line of the part's log at regular intervals, until killed.
print_progress() {
    local part=$1 log=$2 begin=$SECONDS
    while sleep "$PROGRESS_INTERVAL_SECONDS"; do
        echo "   $part: $((SECONDS - begin)) s; $(tail -n 1 "$log" | cut -c1-120)"
    done
}

failed=()
progress_pid=
clean_up() { [ -z "$progress_pid" ] || kill "$progress_pid" 2>/dev/null || true; }
trap clean_up EXIT
for part in "${wanted[@]}"; do
    log=$OUT/$part.log
    : >"$log"
    write_report "== $part"
    begin=$SECONDS
    print_progress "$part" "$log" &
    progress_pid=$!
    # In a subshell, so that a failure ends only this part.
    set +e
    (set -e; "part_$part") >"$log" 2>&1
    status=$?
    set -e
    kill "$progress_pid" 2>/dev/null || true
    wait "$progress_pid" 2>/dev/null || true
    progress_pid=
    { grep -oE 'robustness: .*' "$log" || true; } | sed 's/^robustness: /   /' | tee -a "$report"
    if [ "$status" = 0 ]; then
        write_report "   passed in $((SECONDS - begin)) s"
    else
        failed+=("$part")
        write_report "   FAILED (exit code $status) after $((SECONDS - begin)) s; log: $log"
        tail -n 15 "$log" | sed 's/^/   | /' | tee -a "$report"
    fi
done

if [ ${#failed[@]} -gt 0 ]; then
    write_report "robustness: FAILED: ${failed[*]}; results: $report"
    exit 1
fi
write_report "robustness: all parts passed; results: $report"
