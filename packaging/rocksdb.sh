#!/usr/bin/env bash
# Provides RocksDB once, outside the clone: from conda-forge if micromamba can install the version in
# Cargo.lock, or else from its sources. packaging/env.sh says how to choose.
#
# The crate librocksdb-sys compiles about 340 files one by one, and spends most of that time parsing
# the same headers again. This script compiles the same sources (of the version in Cargo.lock) as a
# few large units, which takes 2 to 5 minutes on two cores. It can run at any time and from
# several clones at once: it takes a lock and replaces the library atomically.
set -euo pipefail
shopt -s inherit_errexit
# env.sh sets it again if the library for this profile is there.
unset ROCKSDB_LIB_DIR
source "$(dirname "$0")/env.sh"

# Memory for compiling the two halves of the sources at once.
HALVES_KIB=$((8 << 20))
# Huge pages for the compiler: page faults are slow in virtual machines.
export GLIBC_TUNABLES=${GLIBC_TUNABLES:-glibc.malloc.hugetlb=1}

log() { printf 'rocksdb: %s\n' "$*"; }
fail() { printf 'rocksdb: %s\n' "$*" >&2; exit 1; }

# Prints the source directory of crate $1.
crate_dir() {
    local manifest
    manifest=$(grep -o "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"]*/Cargo.toml\"" <<<"$metadata" |
        head -n 1 | cut -d'"' -f4)
    [ -n "$manifest" ] || fail "crate $1 not found by cargo metadata: check Cargo.lock"
    dirname "$manifest"
}

# Prints the number of units. Fewer take less CPU time, but more memory, and leave cores idle.
count_units() {
    local available file limit
    available=$(awk '$1 == "MemAvailable:" { print $2 }' /proc/meminfo)
    # The limit of a container, with cgroup v2 and v1.
    for file in /sys/fs/cgroup/{memory.max,memory/memory.limit_in_bytes}; do
        limit=$(grep -sx '[0-9]*' "$file") || continue
        ((limit >> 10 >= available)) || available=$((limit >> 10))
    done
    if ((jobs <= 2 && available >= HALVES_KIB)); then
        echo 2
    else
        echo 6
    fi
}

# Writes unit-NN.cc files, each of which includes a part of the sources.
write_units() {
    local total units unit_size
    units=$(count_units)
    grep -v -e '^ *$' -e 'util/build_version.cc' "$source_dir/rocksdb_lib_sources.txt" |
        tr -d ' \r' | grep -v -E -f <(_godocker_rocksdb_excluded) >sources
    total=$(wc -l <sources)
    unit_size=$(((total + units - 1) / units))
    split --lines="$unit_size" --numeric-suffixes=1 --additional-suffix=.list sources unit-
    for list in unit-*.list; do
        sed 's|.*|#include "&"|' "$list" >"${list%.list}.cc"
    done
    echo '#include "build_version.cc"' >version.cc
    log "$total source files in $units units, $jobs in parallel"
}

# Compiles unit $1. Falls back to compiling its files one by one if they conflict.
compile_unit() {
    local unit=$1 began=$SECONDS file
    if "$CXX" "${flags[@]}" -c "$unit.cc" -o "$unit.o" 2>"$unit.err"; then
        log "  $unit compiled in $((SECONDS - began)) s"
        return
    fi
    [ -f "$unit.list" ] || { tail -n 20 "$unit.err" >&2; return 1; }
    log "  $unit does not compile as one unit: compiling its files one by one"
    mkdir -p "$unit"
    while read -r file; do
        "$CXX" "${flags[@]}" -c "$source_dir/rocksdb/$file" \
            -o "$unit/$unit-$(tr '/' '-' <<<"${file%.cc}").o" || return 1
    done <"$unit.list"
}

# Compiles all units, at most $jobs at once. Stops at the first failure.
compile_all() {
    local unit
    for unit in version $(basename --suffix=.cc unit-*.cc); do
        while [ "$(jobs -rp | wc -l)" -ge "$jobs" ]; do
            wait -n || fail "compilation failed: see the messages above"
        done
        compile_unit "$unit" &
    done
    while [ "$(jobs -p | wc -l)" -gt 0 ]; do
        wait -n || fail "compilation failed: see the messages above"
        jobs >/dev/null
    done
}

# Fails if the library cannot be had. Its name (SONAME) becomes its path, so that every program finds
# it without a linker option or a variable.
install_from_conda() {
    local prefix library
    prefix=$(_godocker_rocksdb_conda)
    library=$prefix/link/librocksdb.so
    [ ! -f "$library" ] || return 0
    command -v micromamba >/dev/null && command -v patchelf >/dev/null || return 1
    rm -rf "$prefix"
    # Another build of the package replaces the allocator.
    micromamba create --quiet --yes --prefix "$prefix" -c conda-forge \
        "rocksdb=${prefix##*-}=*default" &&
        install -D "$prefix/lib/librocksdb.so" "$library.new" &&
        patchelf --set-soname "$library" "$library.new" &&
        patchelf --set-rpath "$prefix/lib" "$library.new" &&
        mv "$library.new" "$library"
}

main() {
    local target began=$SECONDS host
    target=$(_godocker_rocksdb_dir)
    # Before the lock, which a build for another profile holds for minutes.
    if [ -n "${ROCKSDB_LIB_DIR:-}" ]; then
        log "up to date: $ROCKSDB_LIB_DIR"
        return
    fi
    mkdir -p "$GODOCKER_CACHE"
    exec 9>"$GODOCKER_CACHE/.rocksdb.lock"
    flock --nonblock 9 || { log "waiting for another build"; flock 9; }
    rm -rf "$GODOCKER_CACHE"/.rocksdb-building.*
    if [ "${GODOCKER_ROCKSDB:-}" != source ] && install_from_conda; then
        log "from conda-forge: $(_godocker_rocksdb_conda)"
        return
    fi
    if [ -f "$target/librocksdb.a" ]; then
        log "up to date: $target"
        return
    fi

    CXX=${CXX:-g++}
    command -v "$CXX" >/dev/null || fail "$CXX not found: run packaging/setup.sh, or install g++"
    jobs=$(nproc)
    host=$(rustc -vV | sed -n 's/^host: //p')
    log "fetching sources (cargo fetch)"
    cd "$_godocker_here/.."
    cargo fetch --target "$host"
    metadata=$(cargo metadata --format-version 1 --filter-platform "$host")
    source_dir=$(crate_dir librocksdb-sys)
    mapfile -t flags < <(_godocker_rocksdb_flags)
    flags+=("-I$source_dir/rocksdb/include" "-I$source_dir/rocksdb" "-I$source_dir")
    flags+=("-I$(crate_dir lz4-sys)/liblz4/lib")

    building=$(mktemp -d "$GODOCKER_CACHE/.rocksdb-building.XXXXXX")
    trap 'rm -rf "$building"' EXIT
    cd "$building"
    log "building $(basename "$target") (once, 2 to 5 minutes on two cores)"
    write_units
    compile_all
    mkdir out
    find . -name '*.o' -print0 | sort -z | xargs -0 ar crs out/librocksdb.a
    rm -rf "$target"
    mv out "$target"
    log "built in $((SECONDS - began)) s: $target ($(du -h "$target/librocksdb.a" | cut -f1))"
}

main
