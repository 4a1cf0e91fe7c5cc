# shellcheck shell=sh
# The part of build.sh that installs conda packages.
: "${prefix:?}" "${cache:?}"

# Installs the file $1 into $2, or into the environment.
install_conda() {
    micromamba=$(find_tool micromamba)
    # `create` would remove the directory, which is a mount point.
    mkdir -p "${2:-$prefix}/conda-meta"
    : >>"${2:-$prefix}/conda-meta/history"
    watch_scripts
    # Other nodes may have older CPUs, so only a file that asks for it gets code for this one.
    architecture=CONDA_OVERRIDE_ARCHSPEC=${CONDA_OVERRIDE_ARCHSPEC:-$(uname -m)}
    ! grep -Eq 'microarch|x86_64_v[234]' "$1" || architecture=
    download env ${architecture:+"$architecture"} PATH="$cache/shells:$PATH" "$micromamba" install \
        --no-rc --yes --always-copy --channel-priority flexible --root-prefix "$cache/conda" \
        --prefix "${2:-$prefix}" --file "$1"
    if [ -e "$cache/failed" ]; then
        cat "$cache/failed" >&2
        fail "the installation script of a package has failed" \
            "if it downloads data, ask an administrator to let build jobs reach that host"
    fi
}

# micromamba ignores the exit code of a post-link script, so the shell that it finds records that.
watch_scripts() {
    mkdir -p "$cache/shells"
    cat >"$cache/shells/bash" <<END
#!/bin/sh
PATH=\$(echo "\$PATH" | sed 's|$cache/shells:||')
'$(command -v bash || echo /bin/sh)' "\$@" >'$cache/script' 2>&1 && exit
{ echo "\$PKG_NAME:"; tail -n 20 '$cache/script'; } >>'$cache/failed'
END
    chmod 755 "$cache/shells/bash"
}

finish_conda() {
    for record in "$prefix"/conda-meta/*.json; do
        echo "${record##*/}"
    done | sed 's/-\([^-]*\)-\([^-]*\)\.json$/=\1=\2/' | cat - packages.txt >"$cache/packages"
    cp "$cache/packages" packages.txt
    # The shim starts the programs of jobs through this file.
    activation >"$prefix/.go-activate"
    chmod 755 "$prefix/.go-activate"
    sh -n "$prefix/.go-activate" || fail "a variable of a package or of the file is invalid" \
        "remove the quote from its value"
}

# Does what `conda activate` would. Its scripts see the user's variables; those of pixi come first.
# shellcheck disable=SC2016 # the job expands them
activation() {
    echo "#!$(command -v bash || echo /bin/sh)"
    echo 'go_activate() {'
    echo 'export CONDA_PREFIX="$GO_ENVIRONMENT"'
    if [ -d "$prefix/etc/conda/env_vars.d" ]; then
        env -i HOME="$HOME" MAMBA_ROOT_PREFIX="$cache/conda" "$(find_tool micromamba)" \
            shell activate --shell posix "$prefix" >"$cache/activation"
        sed -E '/^(\. |PS1=|export (PATH|CONDA_(PREFIX|SHLVL|PROMPT_MODIFIER))=)/d' \
            "$cache/activation"
        echo
    fi
    [ -d pixi ] || [ ! -e activation.sh ] || cat activation.sh
    echo 'for go_script in "$CONDA_PREFIX"/etc/conda/activate.d/*.sh; do'
    echo '    [ ! -e "$go_script" ] || . "$go_script"'
    echo 'done'
    if [ -d pixi ] && [ -e activation.sh ]; then
        pixi_functions
        cat activation.sh
    fi
    printf '%s\n' '}' 'go_activate </dev/null >&2' 'exec "$@"'
}

# An activation script may read the files beside it. Unless the job uploads its project, clients put
# all of that into the environment.
pixi_functions() {
    cat <<'END'
go_copy=$GO_ENVIRONMENT/local/1/2
export PIXI_PROJECT_ROOT="$GO_JOBDIR"
[ ! -e "$go_copy/pixi.toml" ] && [ ! -e "$go_copy/pyproject.toml" ] || PIXI_PROJECT_ROOT=$go_copy
go_source() {
    [ -e "$go_copy/$1" ] || return 0
    go_script=$PIXI_PROJECT_ROOT/$1
    if [ ! -e "$go_script" ]; then
        echo "godocker: the job lacks the activation script $1: add --upload . --upload $1"
        exit 125
    fi
    set --
    go_dir=$PWD
    cd "$PIXI_PROJECT_ROOT"
    . "$go_script"
    cd "$go_dir"
}
END
}
