#!/usr/bin/env bash
# Checks format and lints, and runs the tests that need no cluster. Called by `make check`.
#
#   packaging/check.sh [ARG…]      arguments for `cargo nextest run`, e.g. a filter
#
# Builds as packaging/test.sh does, so that each reuses the output of the other. The profile
# `check` in .config/nextest.toml omits the slow tests of these targets.
set -euo pipefail
cd "$(dirname "$0")/.."
packaging/setup.sh lint
source packaging/env.sh

cargo fmt --all --check
packaging/lint-scripts.sh
export RUSTC_WORKSPACE_WRAPPER=$PWD/packaging/linted-rustc.sh
targets=(--workspace --features tests/bench --lib --bins
    --test={golden,property,releases,rest,scripts,sim,tidy})
# Also builds goagent and goctl, which nextest would not.
cargo build --locked --profile test "${targets[@]}"
GODOCKER_BIN_DIR=$CARGO_TARGET_DIR/debug SEEDS=${SEEDS:-10} CASES=${CASES:-50} \
    cargo nextest run --locked "${targets[@]}" --profile check \
    --test-threads $((2 * $(nproc))) "$@"
echo "make check: passed in $SECONDS s"
