# shellcheck shell=sh
# The part of build.sh that installs Python, and its packages.
: "${prefix:?}" "${cache:?}" "${inputs:?}" "${base:?}"
python=$prefix/bin/python
# uv supports no older Python 3.
MINOR_MIN=8

install_requirements() {
    provide_python "$1"
    # Without an image, other nodes may have other packages.
    if [ -e "$cache/image.json" ] && [ -n "${GO_IMAGE_ID-}" ]; then
        "$python" -I image_packages.py declare "$cache/image.json"
    fi
    list=$1
    set -- --requirement "$inputs/$list"
    [ ! -e hashes ] || [ "$list" != requirements.txt ] || set -- "$@" --require-hashes
    [ ! -e constraints.txt ] || set -- "$@" --constraint "$inputs/constraints.txt"
    install_pip "$@"
}

install_locked() {
    provide_python locked.txt
    if [ ! -d project ]; then
        install_pip --no-deps --requirement "$inputs/locked.txt"
        return
    fi
    export_lock project "$python" >"$cache/exported"
    mkdir -p "$cache/lists"
    while IFS= read -r line; do
        case $line in
        ' '*) ;;
        *) list=$(grep -lsxF -e "${line%% *}" indexes/*) || list=locked.txt ;;
        esac
        [ -e "$cache/lists/${list#*/}" ] || grep '^--' "$list" >"$cache/lists/${list#*/}"
        printf '%s\n' "$line" >>"$cache/lists/${list#*/}"
    done <"$cache/exported"
    for list in "$cache"/lists/*; do
        [ ! -e "$list" ] || install_pip --no-deps --requirement "$list"
    done
}

install_project() {
    [ -e "$base/pyproject.toml" ] || set -- --no-install-project
    cp sync/pyproject.toml "$base"
    provide_python sync/requirements.txt
    # The settings of the project come before those of the site.
    mkdir -p "$cache/config/uv"
    cp sync/uv.toml "$cache/config/uv"
    unset UV_NO_CONFIG
    export XDG_CONFIG_HOME="$cache/config" XDG_CONFIG_DIRS="$cache/config" \
        UV_PROJECT_ENVIRONMENT="$prefix"
    run_uv sync --inexact "$@"
}

# If the conda packages of an app bring a Python, it must have the version that the user wants.
install_app_conda() {
    if [ -e python-version ] || [ -e pyproject.toml ]; then
        mkdir -p "$prefix/conda-meta"
        wanted=$(cat python-version 2>/dev/null || echo 3)
        has_python "$wanted" || limit_python "$(echo "$wanted" | cut -d . -f 1,2)"
        grep -o '"python [^"]*' "$cache/python.yml" | cut -c 2- >"$prefix/conda-meta/pinned"
    fi
    install_conda app-conda.yml
}

install_pip() {
    [ ! -e prereleases ] || set -- --prerelease allow "$@"
    # The strategy is that of pip, for which the files are written.
    run_uv pip install --index-strategy unsafe-best-match "$@"
}

# Runs a command that installs, and lists what it has added. Jobs cannot write bytecode.
run_uv() {
    "$uv" pip list --quiet --python "$python" --format freeze >"$cache/before"
    download "$uv" "$@" --directory "$base" --python "$python" --compile-bytecode --link-mode copy
    "$uv" pip list --quiet --python "$python" --format freeze >"$cache/after"
    sort "$cache/before" "$cache/before" "$cache/after" | uniq -u >>packages.txt
}

export_lock() {
    "$uv" export --directory "$1" --python "$2" --frozen --all-packages --no-emit-workspace \
        --no-header --no-annotate
}

# Gives the environment a Python for the requirements in $1, unless it has one.
provide_python() {
    uv=$(find_tool uv)
    [ ! -e "$python" ] || return 0
    wanted=
    [ ! -e python-version ] || wanted=$(cut -d . -f 1,2 python-version)
    if of_image=$("$uv" python find ${wanted:+"$wanted"} 2>/dev/null); then
        "$uv" venv --quiet --allow-existing --python "$of_image" "$prefix"
        "$python" -c 'import platform; print("python=" + platform.python_version())' >>packages.txt
        "$of_image" -I image_packages.py list "$cache/image.json"
        return
    fi
    [ -e python.yml ] || fail "the image has no suitable Python $wanted" \
        "use an image such as python:${wanted:-3.13}"
    echo "note: the image has no suitable Python, so micromamba installs one" >&2
    if [ -z "$wanted" ]; then
        choose_python "$1"
    elif has_python "$(cat python-version)"; then
        wanted=$(cat python-version)
    fi
    limit_python "$wanted"
    install_conda "$cache/python.yml"
}

limit_python() {
    sed "s/\"python /&$1.*,/" python.yml >"$cache/python.yml"
}

has_python() {
    limit_python "$1"
    "$(find_tool micromamba)" create --dry-run --no-rc --yes --root-prefix "$cache/conda" \
        --prefix "$cache/unused" --file "$cache/python.yml" >/dev/null 2>&1
}

# Sets `wanted` to the newest Python for which the fewest packages of $1 lack a wheel.
choose_python() {
    install_conda python.yml "$cache/python"
    newest=$cache/python/bin/python
    {
        cat "$1"
        [ ! -d project ] || export_lock project "$newest"
        [ ! -e "$base/uv.lock" ] || [ ! -d sync ] || export_lock "$base" "$newest"
    } | sed -E '/^(-e|\.| |--no-binary)/d; s/ (\\$|--hash.*)//' >"$cache/wanted"
    minor=$("$newest" -c 'import sys; print(sys.version_info.minor)')
    wanted=3.$minor fewest=
    while [ "$fewest" != 0 ] && [ "$minor" -ge "$MINOR_MIN" ]; do
        lacking=$(count_lacking_wheels)
        if [ -z "$fewest" ] || { [ "$lacking" -lt "$fewest" ] && has_python "3.$minor"; }; then
            wanted=3.$minor fewest=$lacking
        fi
        minor=$((minor - 1))
    done
}

count_lacking_wheels() {
    count=0
    if ! has_wheels <"$cache/wanted"; then
        count=1
        options=$(grep '^-' "$cache/wanted")
        while read -r line; do
            printf '%s\n' "$options" "${line##-*}" | has_wheels --no-deps || count=$((count + 1))
        done <"$cache/wanted"
    fi
    echo "$count"
}

has_wheels() {
    [ ! -e constraints.txt ] || set -- "$@" --constraint "$inputs/constraints.txt"
    UV_HTTP_RETRIES=0 "$uv" pip compile --directory "$base" --python "$newest" --only-binary :all: \
        --python-version "3.$minor.99" --index-strategy unsafe-best-match "$@" - >/dev/null 2>&1
}
