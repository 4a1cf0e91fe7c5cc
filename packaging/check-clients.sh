#!/usr/bin/env bash
# Checks on Linux that goctl compiles for macOS and Windows. Nothing is linked or run.
#
#   packaging/check-clients.sh [OPTION…]      options of `cargo check`
#
# Uses the project's toolchain if it has both targets. Otherwise installs one from conda-forge.
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/env.sh
# The wrapper needs the clippy of the project's toolchain.
unset RUSTC_WORKSPACE_WRAPPER

targets=(aarch64-apple-darwin x86_64-pc-windows-msvc)
# A standard library works only with the compiler of the same release.
conda_version=1.96.0
prefix=$GODOCKER_CACHE/conda/rust-$conda_version

has_targets() {
    local target
    for target in "${targets[@]}"; do
        [ -d "$1/lib/rustlib/$target/lib" ] || return 1
    done
}

if ! has_targets "$(rustc --print sysroot)"; then
    if ! has_targets "$prefix"; then
        if ! command -v micromamba >/dev/null; then
            echo "check-clients: install micromamba, or run: rustup target add ${targets[*]}" >&2
            exit 1
        fi
        packages=(rust "rust-std-$(rustc --print host-tuple)" "${targets[@]/#/rust-std-}")
        # The library for Windows depends on that system, and the compiler on a second gcc.
        CONDA_OVERRIDE_WIN=10 micromamba create --quiet --yes --no-deps --prefix "$prefix" \
            -c conda-forge "${packages[@]/%/=$conda_version}"
    fi
    export RUSTC=$prefix/bin/rustc
fi

# The build script of ring needs a C compiler for the target. Overriding its `links` key skips it.
ring=ring_core_$(_godocker_locked_version ring | tr . _)_
options=()
for target in "${targets[@]}"; do
    options+=(--target "$target" --config "target.$target.$ring.rustc-link-lib=[]")
done
cargo check --locked --keep-going -p ctl "${options[@]}" "$@"
