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

# Every library and program is compiled again for its unit tests, and clippy reads it then.
[[ " $* " == *" --test "* ]] || exec "$rustc" "$@" --deny warnings

# Optimising a test program takes longer than it saves. Cargo's profiles cannot tell the tests of a
# package from its library.
set -- "$@" -C opt-level=0

scratch=$(mktemp -d)
trap 'rm -rf "$scratch"' EXIT

# clippy's metadata goes to the scratch directory and is not reported to cargo.
clippy_args=()
out_dir=no
for arg in "$@"; do
    case $out_dir$arg in
    no--out-dir) out_dir=yes ;;
    yes*) arg=$scratch out_dir=no ;;
    no--emit=*) arg=--emit=metadata ;;
    no--json=*) arg=${arg/,artifacts/} ;;
    noincremental=*) arg=$arg-clippy ;;
    esac
    clippy_args+=("$arg")
done

clippy-driver "$rustc" "${clippy_args[@]}" --deny warnings >"$scratch/out" 2>"$scratch/warnings" &
# clippy repeats the warnings of rustc.
"$rustc" "$@" --cap-lints allow || { kill $!; exit 1; }
wait $! || { cat "$scratch/warnings" >&2; exit 1; }
