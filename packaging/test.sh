#!/usr/bin/env bash
# Runs all checks, and a short run of every kind of test, as CI does. Called by `make test`.
#
#   packaging/test.sh [ARG…]      arguments for `cargo nextest run`, e.g. a filter
#
# Installs missing dependencies, checks the format, builds, lints, and runs all tests. Tests find
# the container engine in GODOCKER_TEST_DOCKER and the programs in GODOCKER_BIN_DIR. An engine that
# this run started is stopped at the end; one that was already running is not.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."

STEPS=5
ENGINE_STARTED=no
names=()
start_times=()

start_step() {
    names+=("$*")
    start_times+=("$SECONDS")
    printf '\n== %s/%s %s (%s s so far)\n' "${#names[@]}" "$STEPS" "$*" "$SECONDS"
}

# Prints the duration of each step and the result; $1 is the exit code.
print_summary() {
    local at last=$((${#names[@]} - 1)) end
    start_times+=("$SECONDS")
    printf '\n== time\n'
    for at in "${!names[@]}"; do
        end=${start_times[at + 1]}
        printf '%6s s  %s\n' "$((end - start_times[at]))" "${names[at]}"
    done
    printf '%6s s  total\n\n' "$SECONDS"
    if [ "$1" = 0 ]; then
        echo "make test: all tests passed"
    else
        echo "make test: FAILED in \"${names[last]}\" (exit code $1): see the messages above"
    fi
}

# Runs on every exit. Does not stop an engine that another run is using.
clean_up() {
    local status=$?
    set +e
    trap '' INT TERM HUP
    if [ "$ENGINE_STARTED" = yes ] && flock --exclusive --nonblock 8; then
        packaging/docker.sh stop
    fi
    print_summary "$status"
    exit "$status"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM
trap 'exit 129' HUP

start_step "dependencies: packages, RocksDB"
packaging/setup.sh
source packaging/env.sh

start_step "format, build, lints"
cargo fmt --all --check
packaging/lint-scripts.sh
# Builds programs, benchmarks and tests in one call: separate calls would build shared crates twice,
# with other features. The tests run with the same features and compiler wrapper, for the same reason.
export RUSTC_WORKSPACE_WRAPPER=$PWD/packaging/linted-rustc.sh
cargo build --locked --profile test --workspace --features tests/bench --bins --tests
export GODOCKER_BIN_DIR=$CARGO_TARGET_DIR/debug
packaging/package/check.sh
# Flushes the build output now. Otherwise fsync calls of the tests would wait for gigabytes of it.
sync --file-system "$CARGO_TARGET_DIR"

start_step "container engine"
# Shared lock: no other run stops the engine while it is held.
exec 8>"$GODOCKER_CACHE/.engine-users"
flock --shared 8
engine=$(packaging/docker.sh start)
eval "$engine"
export DOCKER_HOST GODOCKER_TEST_DOCKER=$DOCKER_HOST

start_step "container images"
mapfile -t images < <(packaging/images.sh wanted)
packaging/images.sh "${images[@]}"

start_step "tests"
export GODOCKER_TEST_LOGS=$GODOCKER_CACHE/test-logs
rm -rf --one-file-system "$GODOCKER_TEST_LOGS"
# With arguments, long tests can be selected too.
[ $# -gt 0 ] || set -- --profile short
cargo nextest run --locked --workspace --features tests/bench \
    --test-threads $((2 * $(nproc))) "$@" 8>&-
