# shellcheck shell=bash
# Environment of all builds: where build output goes, and where RocksDB is.
#
#   source packaging/env.sh        (bash; the Makefile does this before each recipe)
#
# Sets GODOCKER_CACHE (outside the clone, so that a second clone builds fast), CARGO_TARGET_DIR
# unless it is already set, and ROCKSDB_LIB_DIR if packaging/rocksdb.sh has provided the library.
# Builds and installs nothing. `cargo build` also works without this file, but then compiles RocksDB
# from its crate, which takes about ten minutes longer.
#
# Programs that use the RocksDB of conda-forge run only on this machine. GODOCKER_ROCKSDB=source
# links a static one instead, as `make package` does. GODOCKER_PROFILE=release fully optimises that.

_godocker_here=$(cd "$(dirname "${BASH_SOURCE[0]:-$0}")" && pwd)
_godocker_lock=$_godocker_here/../Cargo.lock

_godocker_cache() {
    if [ -n "${GODOCKER_CACHE:-}" ]; then
        echo "$GODOCKER_CACHE"
    elif mkdir -p /var/cache/godocker 2>/dev/null && [ -w /var/cache/godocker ]; then
        echo /var/cache/godocker
    else
        echo "${HOME:?set GODOCKER_CACHE to a directory for build output}/.cache/godocker"
    fi
}

# Prints the version of crate $1 in Cargo.lock.
_godocker_locked_version() {
    awk -v want="name = \"$1\"" '$0 == want { getline; gsub(/version = |"/, ""); print; exit }' \
        "$_godocker_lock"
}

# Prints the compiler flags for this CPU architecture and profile, one per line.
_godocker_rocksdb_flags() {
    sed -n -e '/^#/d' -e "s/^$(uname -m): //p;t" -e "s/^${GODOCKER_PROFILE:-dev}: //p;t" \
        -e '/^[a-z0-9_]*: /d' -e '/./p' "$_godocker_here/rocksdb.flags"
}

# Prints the patterns of the sources that are not compiled, one per line.
_godocker_rocksdb_excluded() { grep '^[^#]' "$_godocker_here/rocksdb.exclude"; }

# Prints the directory of the matching RocksDB library. Its name contains the version and the flags.
_godocker_rocksdb_dir() {
    local key
    key=$({ uname -m; _godocker_rocksdb_flags; _godocker_rocksdb_excluded; } | sha256sum | cut -c1-10)
    echo "$GODOCKER_CACHE/rocksdb-$(_godocker_locked_version librocksdb-sys)-$key"
}

# Prints the conda environment of the matching RocksDB library.
_godocker_rocksdb_conda() {
    local version
    version=$(_godocker_locked_version librocksdb-sys)
    echo "$GODOCKER_CACHE/conda/rocksdb-${version#*+}"
}

GODOCKER_CACHE=$(_godocker_cache)
export GODOCKER_CACHE
# Tools that packaging/setup.sh installs.
[[ :$PATH: == *":$GODOCKER_CACHE/bin:"* ]] || export PATH=$PATH:$GODOCKER_CACHE/bin
# Huge pages for rustc's allocator: page faults are slow in virtual machines.
export MALLOC_CONF=${MALLOC_CONF:-thp:always}
# Incremental compilation stores gigabytes, and does not speed up the build of a fresh clone.
[ -z "${CI:-}" ] || export CARGO_INCREMENTAL=0
export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$GODOCKER_CACHE/target}
if [[ ${GODOCKER_ROCKSDB:-} != source && -f $(_godocker_rocksdb_conda)/link/librocksdb.so ]]; then
    ROCKSDB_LIB_DIR=$(_godocker_rocksdb_conda)/link
    export ROCKSDB_LIB_DIR
    unset ROCKSDB_STATIC
elif [ -f "$(_godocker_rocksdb_dir)/librocksdb.a" ]; then
    ROCKSDB_LIB_DIR=$(_godocker_rocksdb_dir)
    export ROCKSDB_LIB_DIR ROCKSDB_STATIC=1
fi
