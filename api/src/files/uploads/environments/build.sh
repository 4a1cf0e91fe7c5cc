#!/bin/sh
# Builds an environment from those of these inputs that exist, and lists it in packages.txt.
#
#   conda.yml          conda packages to solve
#   requirements.txt   Python packages to solve; with the file `prereleases`, also those
#   hashes             exists if each of them must have a hash
#   constraints.txt    limits for their versions
#   locked.txt         Python packages to install as they are, and their indexes
#   project/           a project of uv, whose lock file gives the packages for locked.txt
#   indexes/           for each index of that project, its option and its packages
#   sync/              a project for `uv sync`, the site's settings, and its requirements
#   pixi/MACHINE/      locked.txt, and the URLs of conda packages in conda.txt
#   pyproject.toml     the versions of Python that may be used
#   python-version     the one that the user wants
#   python.yml         what to install if the image has none of them
#   local/             files of the user; relative paths begin in local/1/2
#   activation.sh      what the user's file sets for jobs
#   app-conda.yml, app-requirements.txt   what an app needs in addition
#   note.txt           a message for the user
set -eu
prefix=/mnt/environment
base=$prefix/local/1/2
inputs=$PWD
cache=$PWD/cache
tools=${BUILD_TOOLS:-/nonexistent}

fail() {
    printf 'error: %s\n  hint: %s\n' "$1" "$2" >&2
    exit 1
}

clean_up() {
    status=$?
    [ "$status" != 143 ] || cat "$cache/messages" >&2 || :
    rm -rf "$cache" local || :
    [ "$status" = 0 ] || rm -rf "${prefix:?}"/*
    exit "$status"
}

# Prints the path of the tool $1.
find_tool() {
    # shellcheck disable=SC2030 # only for this search
    path=$(PATH=$tools:$tools/bin:$PATH && command -v "$1") ||
        fail "$1 is neither in the build volume nor in the image" \
            "use an image that has it, or ask an administrator to set --build-volume"
    "$path" --version >/dev/null ||
        fail "$path does not run in this image" "use an image with glibc, such as debian:12"
    echo "$path"
}

# Runs a tool that downloads, and explains a failure of the network.
download() {
    rm -f "$cache/succeeded"
    # Its messages show the progress.
    { { "$@" 2>&1 >&3 && : >"$cache/succeeded"; } | tee "$cache/messages"; } 3>&1
    [ ! -e "$cache/succeeded" ] || return 0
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

# shellcheck source=conda.sh
. ./conda.sh
# shellcheck source=python.sh
. ./python.sh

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
    [ -d "pixi/$machine" ] || fail "the file has no packages for Linux on $machine" \
        "add that platform, or select other nodes with --constraint"
    cp "pixi/$machine"/* .
    install_conda conda.txt
fi
if [ -d local ]; then
    cp -Rp local "$prefix"
    [ "$(echo local/* local/1/* local/1/2/*)" = "local/1 local/1/2 local/1/2/uv.lock" ] ||
        echo "# includes local files" >>packages.txt
fi
mkdir -p "$base"
[ ! -e conda.yml ] || install_conda conda.yml
[ ! -e app-conda.yml ] || (install_app_conda)
[ ! -e requirements.txt ] || (install_requirements requirements.txt)
[ ! -e locked.txt ] || (install_locked)
[ ! -d sync ] || (install_project)
[ ! -e app-requirements.txt ] || (install_requirements app-requirements.txt)
[ ! -e "$cache/image.json" ] || "$prefix/bin/python" -I image_packages.py show "$cache/image.json"
[ ! -d "$prefix/conda-meta" ] || finish_conda
# The shim refuses another image under this name.
[ -z "${GO_IMAGE_ID-}" ] || printf '%s %s' "$GO_IMAGE" "$GO_IMAGE_ID" >"$prefix/.go-image"
echo "installed; the cluster stores the environment now"
