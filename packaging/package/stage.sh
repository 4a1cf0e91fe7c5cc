# shellcheck shell=bash
# shellcheck disable=SC2154 # bin_dir is set by package.sh
# Stages the files that all formats share. Sourced by package.sh, in the root of the repository.

SLURM_COMMANDS='sbatch srun salloc squeue scancel sacct sinfo scontrol sacctmgr sshare'
# Installed with the layout of the repository, because the files link to each other. The tests of
# packaging/xtask check those links.
DOCS='README.md CHANGELOG.md LICENSE ARCHITECTURE.md CONTRIBUTING.md SECURITY.md docs'

# Installs the file $1, or standard input for `-`, as $2.
put() { install -D --mode=644 "${1/#-//dev/stdin}" "$2"; }

# Prints goagent.toml: all keys of the reference page with their defaults, as comments. A test of
# agent/src/config.rs compares that page with the configuration.
config_file() {
    cat <<'TEXT'
# Configuration of this GO-Docker node. Settings of the whole cluster are changed with goctl.
#
# The lines `#section.key = value` show the defaults. Remove the # to change one, then run
# `goagent check` and `systemctl restart goagent`. An unknown key is an error.
TEXT
    awk '/^```/ { inside = /toml/; next }
        !inside || !NF { next }
        /^\[/ { section = substr($0, 2, length($0) - 2); print "\n### " section "\n"; next }
        /^#/ { print; next }
        { print "#" section "." $0 "\n" }' docs/src/reference/goagent-toml.md |
        cat --squeeze-blank | sed '$d'
}

# Prints the directories of the crates in Cargo.lock that cargo has unpacked, and those of the files
# that the web UI embeds.
third_party_sources() {
    local crate dir
    awk -F'"' '/^name = / { name = $2 } /^version = / { version = $2 }
        /^source = / { print name "-" version }' Cargo.lock | while read -r crate; do
        for dir in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$crate"; do
            [ ! -d "$dir" ] || { echo "$dir"; break; }
        done
    done
    find "$CARGO_TARGET_DIR" api/web -maxdepth 5 -name node_modules -prune -printf '%T@ %p\n' \
        2>/dev/null | sort -n | tail -n 1 | cut -d' ' -f2-
}

# Prints each licence text of those sources once, after the files that have it.
third_party_licenses() {
    local sources
    mapfile -t sources < <(third_party_sources)
    cat <<'TEXT'
Notices of the libraries from which goagent and goctl are built. Some are used only by the build or
by tests. goagent also contains the C++ library of GCC (GPL-3.0 with the GCC Runtime Library
Exception), and goshim, in it, contains the GNU C Library (LGPL-2.1-or-later).
TEXT
    [ "${#sources[@]}" -gt 0 ] || return 0
    find "${sources[@]}" -maxdepth 4 -type f -regextype posix-extended \
        -iregex '.*/(licen[cs]e|copyright|notice)([-._][^/]*)?' ! -name '*.rs' -print0 |
        xargs -0 --no-run-if-empty sha256sum | sort | awk '
        function flush(line) {
            if (file == "") return
            print ""
            while ((getline line < file) > 0) print line
            close(file)
        }
        $1 != hash { flush(); hash = $1; file = substr($0, 67); print "\n========" }
        { name = substr($0, 67); sub(/.*\/(registry\/src\/[^\/]*|node_modules)\//, "", name) }
        { print name }
        END { flush() }'
}

# Stages the program $1 in $2, with manual pages and completions. The remaining arguments are the
# words before its subcommands `man` and `completions`.
stage_program() {
    local name=$1 root=$2 program=$2/usr/bin/$1 share=$2/usr/share
    shift 2
    mkdir -p "$root/usr/bin" "$share/man/man1"
    strip --remove-section=.comment -o "$program" "$bin_dir/$name"
    chmod 755 "$program"
    "$program" "$@" man "$share/man/man1"
    gzip -9 --no-name "$share"/man/man1/*
    "$program" "$@" completions bash | put - "$share/bash-completion/completions/$name"
    "$program" "$@" completions fish | put - "$share/fish/vendor_completions.d/$name.fish"
    "$program" "$@" completions zsh | put - "$share/zsh/vendor-completions/_$name"
}

stage_agent() {
    local root=$1 share=$1/usr/share/godocker file
    stage_program goagent "$root" --config /dev/null package
    config_file | put - "$root/etc/godocker/goagent.toml"
    mkdir "$root"/etc/godocker/{identity,scheduler}
    put packaging/pam.d/godocker "$root/etc/pam.d/godocker"
    put packaging/firewall/ufw.ini "$root/etc/ufw/applications.d/godocker"
    put packaging/firewall/firewalld.xml "$root/usr/lib/firewalld/services/godocker.xml"
    for file in packaging/systemd/*.{service,slice}; do
        put "$file" "$root/usr/lib/systemd/system/${file##*/}"
    done
    put packaging/systemd/job-slices.conf \
        "$root/usr/lib/systemd/system/godocker-.slice.d/job-slices.conf"
    put packaging/systemd/godocker.sysusers "$root/usr/lib/sysusers.d/godocker.conf"
    put packaging/systemd/head-only.conf "$share/systemd/head-only.conf"
    for file in packaging/prometheus/*.yml packaging/grafana/*.json; do
        [[ ! -f $file || $file == *test* ]] || put "$file" "$share/${file#packaging/}"
    done
}

stage_client() {
    local docs=$1/usr/share/doc/godocker
    stage_program goctl "$1" --quiet
    mkdir -p "$docs"
    # shellcheck disable=SC2086 # a list
    cp --recursive $DOCS "$docs"
    mkdir "$1/usr/share/godocker-client"
    cp --recursive --no-preserve=mode packaging/ansible "$1/usr/share/godocker-client"
}

stage_slurm() {
    local command manual=$1/usr/share/man/man1
    mkdir -p "$1/usr/bin"
    gzip -9 --no-name <packaging/package/godocker-slurm.1 | put - "$manual/godocker-slurm.1.gz"
    for command in $SLURM_COMMANDS; do
        ln -s goctl "$1/usr/bin/$command"
        ln -s godocker-slurm.1.gz "$manual/$command.1.gz"
    done
}

# Stages the files $2… of `make clients` in $1. Heads offer them for download, and never run them.
stage_downloads() {
    install -D --mode=644 --target-directory "$1/usr/share/godocker-downloads" "${@:2}"
}

# Stages one directory per package in $1.
stage() {
    stage_agent "$1/godocker-agent"
    stage_client "$1/godocker-client"
    stage_slurm "$1/godocker-slurm"
    chmod --recursive u+w,go-w,a+rX "$1"
    third_party_licenses | gzip -9 --no-name >"$1/third-party-licenses.gz"
}
