#!/usr/bin/env bash
# Compiles goagent and goctl in the least time, for `make demo` and `make build`.
#
# Nothing is optimised, and debug assertions are off. Set CARGO_INCREMENTAL=1 if you will edit and
# build again: the first build then takes longer.
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/env.sh

export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0} GODOCKER_SHIM_PROFILE=shim-dev
export CARGO_PROFILE_DEV_DEBUG_ASSERTIONS=${CARGO_PROFILE_DEV_DEBUG_ASSERTIONS:-false}
exec cargo build --locked --workspace --bin goagent --bin goctl
