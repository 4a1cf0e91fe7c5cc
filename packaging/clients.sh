#!/usr/bin/env bash
# Builds goctl for the computers of users, and wheels of the Python package that contain it. Called
# by `make clients`. Needs Linux on x86-64, micromamba and a C compiler, but not root.
#
#   packaging/clients.sh [--profile PROFILE] [TARGET…]
#
#   PROFILE   of cargo; default: dist
#   TARGET    linux, windows or macos; default: all
#
# Replaces the files of these targets in dist/. Zig compiles the C code and links, because it comes
# with the C libraries of all three systems.
set -euo pipefail
shopt -s inherit_errexit
umask 022
export LC_ALL=C.UTF-8
cd "$(dirname "$0")/.."
source packaging/env.sh
source packaging/package/stage.sh
# The wrapper needs the clippy of the project's toolchain.
unset RUSTC_WORKSPACE_WRAPPER

# The oldest systems on which the programs start. They are the oldest that Rust supports.
GLIBC_MIN=2.17
MACOS_MIN=11.0
# Versions of conda-forge. Those of PyPI are in clients/requirements.txt.
CONDA_RUST=1.96.0
CONDA_TOOLS=(python=3.13.16 uv=0.12.21)

declare -A TRIPLES=(
    [linux]=x86_64-unknown-linux-gnu
    [windows]=x86_64-pc-windows-gnu
    [macos]=aarch64-apple-darwin
)
declare -A FILE_ENDINGS=([linux]=linux-amd64 [windows]=windows-amd64.exe [macos]=macos-arm64)
declare -A WHEEL_PLATFORMS=(
    [linux]=manylinux_${GLIBC_MIN/./_}_x86_64.manylinux2014_x86_64
    [windows]=win_amd64
    [macos]=macosx_${MACOS_MIN/./_}_arm64
)

log() { printf 'clients: %s\n' "$*"; }
fail() { printf 'clients: %s\n' "$@" >&2; exit 1; }

# Installs Python, uv, Zig and the tools for wheels to $tools, unless these versions are there.
install_tools() {
    local wanted requirements=packaging/clients/requirements.txt
    wanted=$(echo "${CONDA_TOOLS[@]}" && cat "$requirements")
    [ "$(cat "$tools/complete" 2>/dev/null)" != "$wanted" ] || return 0
    log "installing Zig and the tools for wheels (once)"
    rm -rf "$tools"
    micromamba create --quiet --yes --prefix "$tools" -c conda-forge "${CONDA_TOOLS[@]}"
    "$tools/bin/uv" pip install --quiet --python "$tools/bin/python" --no-deps -r "$requirements"
    echo "$wanted" >"$tools/complete"
}

# Installs the Rust of conda-forge to $conda_rust, unless it is there.
install_rust() {
    local packages=(rust rust-src "rust-std-${TRIPLES[linux]}" "rust-std-${TRIPLES[macos]}")
    [ ! -e "$conda_rust/complete" ] || return 0
    log "installing Rust $CONDA_RUST (once)"
    rm -rf "$conda_rust"
    # The compiler depends on a second gcc.
    micromamba create --quiet --yes --no-deps --prefix "$conda_rust" -c conda-forge \
        "${packages[@]/%/=$CONDA_RUST}"
    touch "$conda_rust/complete"
}

has_standard_library() { [ -d "$(rustc --print sysroot 2>/dev/null)/lib/rustlib/$1/lib" ]; }

# Writes what the linker needs to know of Apple's framework $1 to $frameworks: its path on a Mac,
# and the symbols that the crate $2 declares. This replaces Apple's SDK.
write_framework() {
    local sources symbols
    sources=("${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$2-$(_godocker_locked_version "$2")")
    symbols=$(grep -rhoP '^\s+pub (fn|static) \K\w+' "${sources[0]}/src" | sort -u | sed 's/^/_/')
    put - "$frameworks/$1.framework/$1.tbd" <<STUB
--- !tapi-tbd
tbd-version: 4
targets: [ arm64-macos ]
install-name: /System/Library/Frameworks/$1.framework/Versions/A/$1
exports:
  - targets: [ arm64-macos ]
    symbols: [ ${symbols//$'\n'/, } ]
...
STUB
}

# Compiles goctl for the target $1, and copies it to $2.
build_program() (
    local triple=${TRIPLES[$1]} options=() link_options=(-s) program=goctl zig_target
    zig_target=$triple
    if ! has_standard_library "$triple"; then
        install_rust
        export PATH=$conda_rust/bin:$PATH
        # The Rust of conda-forge lags behind that of the project.
        options+=(--ignore-rust-version)
    fi
    if ! has_standard_library "$triple"; then
        # conda-forge has only the sources of this one. Compiling them is an unstable feature.
        export RUSTC_BOOTSTRAP=1
        options+=(-Zbuild-std)
    fi
    case $1 in
        linux) zig_target=$triple.$GLIBC_MIN ;;
        windows) program=goctl.exe ;;
        macos)
            export MACOSX_DEPLOYMENT_TARGET=$MACOS_MIN
            cargo fetch --locked --target "$triple"
            write_framework Security security-framework-sys
            write_framework CoreFoundation core-foundation-sys
            link_options+=("-F$frameworks")
            ;;
    esac
    log "$1: compiling with $(rustc --version)"
    export CARGO_ZIGBUILD_PYTHON_PATH=$tools/bin/python
    "$tools/bin/cargo-zigbuild" rustc --locked --profile "$profile" --target "$zig_target" \
        --package goctl --bin goctl "${options[@]}" -- "${link_options[@]/#/-Clink-arg=}"
    install "$CARGO_TARGET_DIR/$triple/$profile_dir/$program" "$2"
)

# Prints the licences of the crates, and of the libraries that Zig adds.
licenses() {
    local file zig
    zig=$("$tools/bin/python" -c 'import ziglang; print(ziglang.__path__[0])')
    third_party_licenses
    for file in LICENSE lib/libc/mingw/COPYING lib/libunwind/LICENSE.TXT; do
        printf '\n========\nzig/%s\n\n' "$file"
        cat "$zig/$file"
    done
}

# Builds the wheel without a program, with the versions of the build tools that the tests use.
build_pure_wheel() {
    "$tools/bin/uv" build --quiet --wheel --python "$tools/bin/python" --no-create-gitignore \
        --build-constraints tests/clients/requirements/tools.txt --out-dir "$out" \
        ctl/python/godocker
}

# Writes a copy of the wheel $3 for the target $1, in which the program $2 is the command goctl.
build_platform_wheel() {
    local dir=$work/$1 command=goctl name root
    [ "$1" != windows ] || command=goctl.exe
    name=$(basename "$3" -py3-none-any.whl)
    root=$dir/$name
    "$tools/bin/wheel" unpack --dest "$dir" "$3"
    install -D "$2" "$root/$name.data/scripts/$command"
    put LICENSE "$root/$name.dist-info/licenses/LICENSE"
    put "$notices" "$root/$name.dist-info/licenses/third-party.txt"
    "$tools/bin/wheel" pack --dest-dir "$dir" "$root"
    "$tools/bin/wheel" tags --remove --platform-tag "${WHEEL_PLATFORMS[$1]}" "$dir"/*.whl
    mv "$dir"/*.whl "$out"
}

profile=dist targets=()
while [ $# -gt 0 ]; do
    case $1 in
        --profile)
            profile=${2:-}
            [ -n "$profile" ] || fail "--profile needs a profile of cargo, such as dev"
            shift
            ;;
        linux | windows | macos) [[ " ${targets[*]} " == *" $1 "* ]] || targets+=("$1") ;;
        *) fail "usage: packaging/clients.sh [--profile PROFILE] [linux] [windows] [macos]" ;;
    esac
    shift
done
[ ${#targets[@]} -gt 0 ] || targets=(linux windows macos)
case $profile in
    dev | test) profile_dir=debug ;;
    *) profile_dir=$profile ;;
esac
[ "$(uname -sm)" = 'Linux x86_64' ] || fail "this script needs Linux on x86-64"
for command in micromamba cc objdump; do
    command -v "$command" >/dev/null || fail "$command not found: install it, and run this again"
done

version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
tools=$GODOCKER_CACHE/conda/clients-tools
conda_rust=$GODOCKER_CACHE/conda/clients-rust-$CONDA_RUST
frameworks=$CARGO_TARGET_DIR/frameworks
export UV_CACHE_DIR=$GODOCKER_CACHE/uv UV_PYTHON_DOWNLOADS=never
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
install_tools

work=$(mktemp --directory "$GODOCKER_CACHE/.clients.XXXXXX")
trap 'rm -rf "$work"' EXIT
out=$work/out
notices=$out/goctl-$version-licenses.txt
mkdir "$out"
for target in "${targets[@]}"; do
    build_program "$target" "$out/goctl-$version-${FILE_ENDINGS[$target]}"
done
licenses >"$notices"
build_pure_wheel
for target in "${targets[@]}"; do
    build_platform_wheel "$target" "$out/goctl-$version-${FILE_ENDINGS[$target]}" \
        "$out"/*-any.whl >/dev/null
done
"$tools/bin/python" packaging/clients/check.py "$out"/*.whl

mkdir -p dist
find dist -maxdepth 1 \( -name 'goctl-*' -o -name 'godocker-*.whl' \) ! -name "*-$version-*" -delete
log "$(cd "$out" && echo *) in $PWD/dist"
mv "$out"/* dist
(cd dist && sha256sum goctl-* godocker-*.whl >SHA256SUMS.clients)
