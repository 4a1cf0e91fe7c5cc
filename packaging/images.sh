#!/usr/bin/env bash
# Builds the small container images for tests and the demo, from Debian packages.
#
#   packaging/images.sh NAME…       build these images, e.g. godocker/busybox:1
#   packaging/images.sh list        print all names
#   packaging/images.sh wanted      print the names that the test sources mention
#   packaging/images.sh tar NAME    build the image's tar and print its path; needs no engine
#
# Uses no registry. Each image is built as a root file system, cached as a tar, and imported into
# the engine that packaging/docker.sh finds. The recipe's digest is part of the tar's name and a
# label of the image, so an image is rebuilt only when its recipe changes.
set -euo pipefail
shopt -s inherit_errexit
source "$(dirname "$0")/env.sh"
source "$_godocker_here/rootfs.sh"
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C

LABEL=org.godocker.recipe
TARS=$GODOCKER_CACHE/images
ALWAYS_WANTED=godocker/busybox:1
NAMES='godocker/busybox:1 godocker/debian:12 godocker/bowtie2:1 godocker/python:3 godocker/hpc:1'

log() { printf 'images: %s\n' "$*"; }
fail() { printf 'images: %s\n' "$@" >&2; exit 1; }

# --- Recipes: each writes a root file system to the directory $1 ---

recipe_busybox() {
    local root=$1
    mkdir -p "$root"/{bin,etc,root,tmp,var,usr/bin,dev,proc,sys}
    chmod 1777 "$root/tmp"
    cp "$(command -v busybox)" "$root/bin/busybox"
    "$root/bin/busybox" --list | grep -vx busybox | while read -r applet; do
        ln -s busybox "$root/bin/$applet"
    done
    ln -s /bin/env "$root/usr/bin/env"
    printf '%s\n' 'root:x:0:0:root:/root:/bin/sh' 'job:x:1000:1000:job:/tmp:/bin/sh' \
        'nobody:x:65534:65534:nobody:/tmp:/bin/false' >"$root/etc/passwd"
    printf '%s\n' 'root:x:0:' 'job:x:1000:' 'nogroup:x:65534:' >"$root/etc/group"
}

recipe_debian() {
    local root=$1
    debootstrap --variant=minbase "$SUITE" "$root" "$(mirror)"
    trim "$root"
}

recipe_bowtie2() {
    local root=$1
    tar -xf "$(make_tar godocker/debian:12)" -C "$root"
    cp -L /etc/resolv.conf "$root/etc/resolv.conf"
    in_root "$root" apt-get update --quiet
    in_root "$root" apt-get install --yes --quiet --no-install-recommends bowtie2 samtools
    trim "$root"
}

# Has the interpreter of the host, so that the environments of tests/clients work in containers.
recipe_python() {
    local root=$1
    tar -xf "$(make_tar godocker/debian:12)" -C "$root"
    cp -L /etc/resolv.conf "$root/etc/resolv.conf"
    in_root "$root" apt-get update --quiet
    in_root "$root" apt-get install --yes --quiet --no-install-recommends python3
    trim "$root"
}

# Has the software that a site's login node has.
recipe_hpc() {
    local root=$1
    tar -xf "$(make_tar godocker/debian:12)" -C "$root"
    cp -L /etc/resolv.conf "$root/etc/resolv.conf"
    in_root "$root" apt-get update --quiet
    in_root "$root" apt-get install --yes --quiet --no-install-recommends python3 openmpi-bin lmod
    trim "$root"
}

# --- Helpers of the recipes ---

# Removes what is not needed, and what differs between builds.
trim() {
    rm -rf "$1"/var/cache/apt/*.bin "$1"/var/cache/apt/archives/*.deb "$1"/var/lib/apt/lists/* \
        "$1"/var/log/*.log "$1"/var/log/apt "$1"/usr/share/{doc,man,locale,info}/* \
        "$1"/etc/{resolv.conf,hostname} "$1"/var/cache/{debconf/*-old,ldconfig/*}
    mkdir -p "$1/var/lib/apt/lists/partial"
}

# --- Building and importing ---

short_name() { basename "${1%:*}"; }

# Prints a digest of all inputs of image $1, including its base image.
recipe_digest() {
    {
        declare -f "recipe_$(short_name "$1")"
        [ "$1" = godocker/busybox:1 ] || declare -f in_root trim
        echo "$SUITE" "$(uname -m)"
        [ "$1" != godocker/busybox:1 ] || sha256sum <"$(command -v busybox)"
        case $1 in */bowtie2:1 | */python:3 | */hpc:1) recipe_digest godocker/debian:12 ;; esac
    } | sha256sum | cut -c1-12
}

# Prints the path of the tar of image $1. Builds it first if it is not cached.
make_tar() {
    local name=$1 tar root began=$SECONDS
    tar=$TARS/$(short_name "$name")-$(recipe_digest "$name").tar
    if [ ! -f "$tar" ]; then
        [ "$(id -u)" = 0 ] || fail "building $name requires root"
        log "building $name from Debian packages; log: ${tar%.tar}.log" >&2
        root=$(mktemp --directory "$TARS/.root.XXXXXX")
        chmod 755 "$root"
        # In the background, because inside an `if` bash would ignore `set -e`.
        "recipe_$(short_name "$name")" "$root" >"${tar%.tar}.log" 2>&1 &
        if ! wait $!; then
            tail -n 20 "${tar%.tar}.log" >&2
            rm -rf --one-file-system "$root"
            fail "building $name failed: see the end of its log above" \
                "check that the Debian mirror is reachable; behind a proxy, set http_proxy"
        fi
        tar --create --file "$tar.part" --directory "$root" --numeric-owner \
            --sort=name --mtime=@0 .
        rm -rf --one-file-system "$root"
        find "$TARS" -name "$(short_name "$name")-*.tar" -delete
        mv "$tar.part" "$tar"
        log "built $name in $((SECONDS - began)) s ($(du -h "$tar" | cut -f1))" >&2
    fi
    echo "$tar"
}

is_imported() {
    [ "$(docker image inspect --format "{{index .Config.Labels \"$LABEL\"}}" "$1" 2>/dev/null)" \
        = "$(recipe_digest "$1")" ]
}

import_image() {
    local name=$1 tar
    if is_imported "$name"; then
        log "$name: up to date"
        return
    fi
    tar=$(make_tar "$name")
    docker import --change "LABEL $LABEL=$(recipe_digest "$name")" --change 'CMD ["/bin/sh"]' \
        --change "ENV PATH=$IMAGE_PATH" "$tar" "$name" >/dev/null
    log "$name: imported"
}

# Prints the names of the images that the tests of `make test` use.
wanted() {
    local name
    for name in ${NAMES/godocker\/hpc:1/}; do
        if [ "$name" = "$ALWAYS_WANTED" ] || grep -rqF --include='*.rs' --include='*.txt' \
            --include='*.py' "$name" "$_godocker_here"/../{agent,api,ctl,raft,tests}; then
            echo "$name"
        fi
    done
}

main() {
    local name action=import_image
    [ "$#" -gt 0 ] || fail "usage: packaging/images.sh NAME… | list | wanted | tar NAME"
    case $1 in
        list) tr ' ' '\n' <<<"$NAMES"; return ;;
        wanted) wanted; return ;;
        tar) action=make_tar; shift ;;
    esac
    for name in "$@"; do
        [[ " $NAMES " == *" $name "* ]] || fail "unknown image $name; known: $NAMES"
    done
    mkdir -p "$TARS"
    exec 9>"$TARS/.lock"
    flock 9
    rm -rf --one-file-system "$TARS"/.root.*
    if [ "$action" = import_image ]; then
        find_engine
    fi
    for name in "$@"; do
        "$action" "$name"
    done
}

find_engine() {
    local socket
    socket=$("$_godocker_here/docker.sh" socket)
    export DOCKER_HOST=unix://$socket
    command -v docker >/dev/null || fail "docker client not found: run packaging/setup.sh"
}

main "$@"
