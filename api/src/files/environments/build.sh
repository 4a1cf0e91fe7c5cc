#!/bin/sh
# Builds an environment from those of these inputs that exist, and lists it in packages.txt.
#
#   conda.yml          conda packages to solve
#   requirements.txt   Python packages to solve; with the file `prereleases`, also those
#   locked.txt         Python packages to install as they are, and their indexes
#   project/           a project of uv, whose lock file is appended to locked.txt
#   pixi/MACHINE/      locked.txt, and the URLs of conda packages in conda.txt
#   pyproject.toml     the versions of Python that may be used
#   python.yml         what to install if the image has none of them
#   app-conda.yml, app-requirements.txt   what an app needs in addition
#   note.txt           a message for the user
set -eu
prefix=/mnt/environment
cache=$PWD/cache
tools=${BUILD_TOOLS:-/nonexistent}

fail() {
    printf 'error: %s\n  hint: %s\n' "$1" "$2" >&2
    exit 1
}

clean_up() {
    status=$?
    [ "$status" != 143 ] || cat "$cache/messages" >&2 || :
    rm -rf "$cache" || :
    [ "$status" = 0 ] || rm -rf "${prefix:?}"/*
    exit "$status"
}

# Prints the path of the tool $1.
find_tool() {
    path=$(PATH=$tools:$tools/bin:$PATH && command -v "$1") ||
        fail "$1 is neither in the build volume nor in the image" \
            "use an image that has it, or ask an administrator to set --build-volume"
    "$path" --version >/dev/null ||
        fail "$path does not run in this image" "use an image with glibc, such as debian:12"
    echo "$path"
}

# Runs a tool that downloads, and explains a failure of the network.
download() {
    if "$@" 2>"$cache/messages"; then
        cat "$cache/messages"
        return
    fi
    cat "$cache/messages" >&2
    if grep -Eq 'No CA certificates|(peer|SSL) certificate' "$cache/messages"; then
        fail "this job lacks the CA of an index or channel" \
            "ask an administrator for ca-certificates.crt in the build volume"
    elif grep -Eiq 'dns error|resolve host|(tcp|not|to) connect|timed out' "$cache/messages"; then
        fail "this node cannot reach an index or channel" \
            "try again, or ask an administrator to check the network of build jobs"
    fi
    exit 1
}

install_conda() {
    micromamba=$(find_tool micromamba)
    # `create` would remove the directory, which is a mount point.
    mkdir -p "$prefix/conda-meta"
    : >>"$prefix/conda-meta/history"
    download "$micromamba" install --no-rc --yes --always-copy --channel-priority flexible \
        --root-prefix "$cache/conda" --prefix "$prefix" --file "$1"
    for record in "$prefix"/conda-meta/*.json; do
        echo "${record##*/}"
    done | sed 's/-\([^-]*\)-\([^-]*\)\.json$/=\1=\2/' >packages.txt
    write_activation
}

# The shim starts the programs of jobs through this file, which does what `conda activate` would.
write_activation() {
    echo "#!$(command -v bash || echo /bin/sh)" >"$prefix/.go-activate"
    cat >>"$prefix/.go-activate" <<'END'
export CONDA_PREFIX="$GO_ENVIRONMENT"
go_activate() {
    for go_script in "$CONDA_PREFIX"/etc/conda/activate.d/*.sh; do
        [ ! -e "$go_script" ] || . "$go_script"
    done
}
go_activate </dev/null >&2
exec "$@"
END
    chmod 755 "$prefix/.go-activate"
}

install_python() {
    if python=$("$uv" python find --system 2>/dev/null); then
        "$uv" venv --quiet --allow-existing --python "$python" "$prefix"
        "$python" -c 'import platform; print("python=" + platform.python_version())' >>packages.txt
    elif [ -e python.yml ]; then
        echo "note: the image has no suitable Python, so micromamba installs one" >&2
        install_conda python.yml
    else
        fail "the image has no suitable Python" "use an image such as python:3.13"
    fi
}

install_pip() {
    uv=$(find_tool uv)
    python=$prefix/bin/python
    [ -e "$python" ] || (install_python)
    if [ -d project ]; then
        "$uv" export --quiet --directory project --python "$python" --frozen --all-packages \
            --no-emit-workspace --output-file "$cache/requirements.txt" >/dev/null
        cat "$cache/requirements.txt" >>locked.txt
    fi
    [ ! -e prereleases ] || set -- --prerelease allow "$@"
    "$uv" pip list --quiet --python "$python" --format freeze >"$cache/before"
    # Jobs cannot write bytecode. The strategy is that of pip, for which the files are written.
    download "$uv" pip install --python "$python" --compile-bytecode --link-mode copy \
        --index-strategy unsafe-best-match "$@"
    "$uv" pip list --quiet --python "$python" --format freeze >"$cache/after"
    sort "$cache/before" "$cache/before" "$cache/after" | uniq -u >>packages.txt
}

trap clean_up EXIT
trap 'exit 143' TERM
mkdir -p "$cache/tmp"
# An image must not add sources.
unset UV_INDEX UV_DEFAULT_INDEX UV_INDEX_URL UV_EXTRA_INDEX_URL UV_FIND_LINKS UV_CONFIG_FILE \
    CONDA_CHANNELS MAMBA_CHANNELS CONDARC MAMBARC
export HOME="$cache" TMPDIR="$cache/tmp" UV_CACHE_DIR="$cache/uv" CONDA_PKGS_DIRS="$cache/pkgs" \
    UV_NO_CONFIG=1 UV_PYTHON_DOWNLOADS=never NO_COLOR=1
if [ -e "$tools/ca-certificates.crt" ]; then
    export SSL_CERT_FILE="$tools/ca-certificates.crt" MAMBA_SSL_VERIFY="$tools/ca-certificates.crt"
fi
if [ -e "$tools/build.env" ]; then
    set -a
    # shellcheck disable=SC1091 # a file of the site
    . "$tools/build.env"
    set +a
fi

: >packages.txt
[ ! -e note.txt ] || cat note.txt >&2
if [ -d pixi ]; then
    machine=$(uname -m)
    [ -d "pixi/$machine" ] || fail "the lock file has no packages for Linux on $machine" \
        "add that platform with pixi, or select other nodes with --constraint"
    cp "pixi/$machine"/* .
    install_conda conda.txt
fi
[ ! -e conda.yml ] || install_conda conda.yml
[ ! -e app-conda.yml ] || install_conda app-conda.yml
[ ! -e requirements.txt ] || install_pip --requirement requirements.txt
[ ! -e locked.txt ] || install_pip --no-deps --requirement locked.txt
[ ! -e app-requirements.txt ] || install_pip --requirement app-requirements.txt
