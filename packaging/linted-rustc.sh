#!/usr/bin/env bash
# Compiler wrapper for the crates of this workspace (RUSTC_WORKSPACE_WRAPPER in packaging/test.sh):
# runs clippy beside rustc. A warning of either fails the build.
#
#   packaging/linted-rustc.sh RUSTC [ARG…]
#
# `cargo clippy` reports the same, but first checks every dependency again, which takes minutes in a
# fresh clone. clippy-driver cannot replace rustc here, because it optimises less.
set -euo pipefail

rustc=$1
shift

# cargo also calls the wrapper to query the compiler's version and target.
[[ " $* " == *" --crate-name "* && " $* " != *" --print"* ]] || exec "$rustc" "$@"

# An incremental build reuses whole codegen units, so one unit would reuse nothing.
[[ " $* " != *" incremental="* ]] || set -- "$@" -C codegen-units=256

# Tests start thousands of large programs. One with a fixed address needs no relocation at its start.
if [[ " $* " == *" --test "* || " $* " == *" --crate-type bin "* ]]; then
    set -- "$@" -C relocation-model=static
fi

# Sets check_args to the compiler's arguments $2…, changed so that only metadata is written, to the
# directory $1, and is not reported to cargo.
set_check_args() {
    local scratch=$1 arg out_dir=no
    check_args=()
    for arg in "${@:2}"; do
        case $out_dir$arg in
        no--out-dir) out_dir=yes ;;
        yes*) arg=$scratch out_dir=no ;;
        no--emit=*) arg=--emit=metadata ;;
        no--json=*) arg=${arg/,artifacts/} ;;
        noincremental=*) arg=$arg-check ;;
        esac
        check_args+=("$arg")
    done
}

# The packages have no mock runtime, so a library with that feature must also compile without it.
check_without_mock() (
    scratch=$(mktemp -d)
    trap 'rm -rf "$scratch"' EXIT
    set_check_args "$scratch" "${@/#feature=\"mock\"/without_mock}"
    "$rustc" "${check_args[@]}" --deny warnings
)

# Every library and program is compiled again for its unit tests, and clippy reads it then.
if [[ " $* " != *" --test "* ]]; then
    [[ " $* " != *' --crate-type lib '*' feature="mock" '* ]] || check_without_mock "$@"
    exec "$rustc" "$@" --deny warnings
fi

# Optimising a test program takes longer than it saves. Cargo's profiles cannot tell the tests of a
# package from its library.
set -- "$@" -C opt-level=0

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

set_check_args "$scratch" "$@"
clippy-driver "$rustc" "${check_args[@]}" --deny warnings >"$scratch/out" 2>"$scratch/warnings" &
# clippy repeats the warnings of rustc.
"$rustc" "$@" --cap-lints allow || { kill $!; exit 1; }
wait $! || { cat "$scratch/warnings" >&2; exit 1; }
