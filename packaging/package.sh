#!/usr/bin/env bash
# Builds the packages for this machine's architecture, amd64 or arm64. Called by `make package`.
#
#   packaging/package.sh [OUT_DIR]     default: dist. Replaces earlier packages in it. If it has the
#                                      files of `make clients`, they become godocker-downloads.
#
#   GODOCKER_BIN_DIR    packs the goagent and goctl of this directory, with fast compression,
#                       instead of building them. cargo is not called.
#   PACKAGE_VERSION     version of the packages, instead of that in Cargo.toml
#   PACKAGE_FORMATS     some of `deb rpm tar image`; default: all
#   PACKAGE_MAINTAINER  `Name <address>`; default: the author of the last commit
#
# packaging/package/check.sh checks the result. docs/adr/0038-packages.md has the reasons.
set -euo pipefail
shopt -s inherit_errexit
umask 022
export LC_ALL=C.UTF-8
caller_dir=$PWD
cd "$(dirname "$0")/.."
source packaging/env.sh
source packaging/package/stage.sh

# The newest symbol versions that both RHEL 9 and Ubuntu 22.04 have.
GLIBC_MAX=2.34
SYMBOLS_MAX="GLIBC_$GLIBC_MAX GLIBCXX_3.4.29 CXXABI_1.3.13 GCC_7.0.0"
PACKAGES='godocker-agent godocker-client godocker-slurm'
# User and group id of a head in the container image.
IMAGE_UID=65532

log() { printf 'package: %s\n' "$*"; }
fail() { printf 'package: %s\n' "$@" >&2; exit 1; }

# Fails if the program $1 needs a newer system library than the supported distributions have.
check_symbols() {
    local needed max newest
    [[ $(objdump --private-headers "$1") != *librocksdb.so* ]] ||
        fail "$1 needs the RocksDB of this machine: build it with GODOCKER_ROCKSDB=source"
    needed=$(objdump --private-headers "$1" | awk '/^    0x/ { print $4 }')
    [ -n "$needed" ] || fail "$1 has no symbol versions: it must be linked with glibc"
    for max in $SYMBOLS_MAX; do
        newest=$(printf '%s\n' "$needed" "$max" | grep "^${max%_*}_" | sort -V | tail -n 1)
        [ "$newest" = "$max" ] || fail "$1 needs $newest, but the limit is $max:" \
            "$(objdump --dynamic-syms "$1" | awk -v it="($newest)" 'index($0, it) { print $NF }')" \
            "build on Debian 12, or define the function in agent/src/glibc.rs"
    done
}

# Prints the template $1 with its placeholders and its lines `#FUNCTIONS name…#` replaced.
expand() {
    local line name
    while IFS= read -r line; do
        [[ $line =~ ^#FUNCTIONS\ (.*)#$ ]] || { printf '%s\n' "$line"; continue; }
        for name in ${BASH_REMATCH[1]}; do
            sed -n "/^$name() {/,/^}/p" packaging/package/functions.sh
        done
    done <"$1" | sed -e "s/@VERSION@/$version/; s/@GLIBC@/$GLIBC_MAX/" \
        -e "s/@CLUSTER_VERSIONS@/$cluster_versions/"
}

# True for a package that is the same for all architectures of nodes.
has_no_program() { [[ $1 == godocker-@(slurm|downloads) ]]; }

# Adds what only the .deb of the agent has to its root $1.
add_deb_scripts() {
    local script
    put packaging/package/deb/needrestart.conf "$1/etc/needrestart/conf.d/godocker.conf"
    put packaging/package/deb/templates "$1/DEBIAN/templates"
    (cd "$1" && find etc -type f -printf '/%p\n' | sort) >"$1/DEBIAN/conffiles"
    for script in config preinst postinst prerm postrm; do
        expand "packaging/package/deb/$script" >"$1/DEBIAN/$script"
        chmod 755 "$1/DEBIAN/$script"
    done
}

build_deb() {
    local package root docs architecture from=packaging/package/deb
    for package in $PACKAGES; do
        root=$work/deb-$package docs=$root/usr/share/doc/$package architecture=$arch
        cp --archive --link "$work/stage/$package" "$root"
        mkdir "$root/DEBIAN"
        put "$from/copyright" "$docs/copyright"
        printf 'godocker (%s) stable; urgency=medium\n\n  * See %s.\n\n -- %s  %s\n' "$version" \
            /usr/share/doc/godocker/CHANGELOG.md "$maintainer" "$(build_date --rfc-email)" |
            gzip -9 --no-name >"$docs/changelog.gz"
        [ ! -f "$from/$package.lintian" ] ||
            put "$from/$package.lintian" "$root/usr/share/lintian/overrides/$package"
        if has_no_program "$package"; then
            architecture=all
        else
            cp "$work/stage/third-party-licenses.gz" "$docs"
        fi
        [ "$package" != godocker-agent ] || add_deb_scripts "$root"
        (cd "$root" && find usr -type f -print0 | sort -z | xargs -0 md5sum) >"$root/DEBIAN/md5sums"
        {
            printf '%s\n' "Package: $package" 'Source: godocker' "Version: $version" \
                "Architecture: $architecture" "Maintainer: $maintainer" 'Section: admin' \
                'Priority: optional' "Installed-Size: $(du -sk --apparent-size "$root" | cut -f1)"
            expand "$from/$package.control"
        } >"$root/DEBIAN/control"
        dpkg-deb --root-owner-group "${deb_compression[@]}" --build "$root" "$work/out" >/dev/null
    done
}

build_rpm() {
    local top=$work/rpm package root
    mkdir -p "$top/stage"
    for package in $PACKAGES; do
        root=$top/stage/$package
        cp --archive --link "$work/stage/$package" "$root"
        put LICENSE "$root/usr/share/licenses/$package/LICENSE"
        ! has_no_program "$package" || continue
        cp "$work/stage/third-party-licenses.gz" "$root/usr/share/licenses/$package"
        mv "$root"/usr/share/zsh/{vendor-completions,site-functions}
    done
    rm --recursive "$top/stage/godocker-agent/etc/ufw"
    put packaging/pam.d/godocker.rhel "$top/stage/godocker-agent/etc/pam.d/godocker"
    expand packaging/package/rpm/godocker.spec >"$top/godocker.spec"
    rpmbuild -bb --quiet --nodeps --define "_topdir $top" --define "_dbpath $top/db" \
        --define "_binary_payload $rpm_compression" --define '_buildhost godocker' \
        --define 'use_source_date_epoch_as_buildtime 1' \
        --define 'clamp_mtime_to_source_date_epoch 1' \
        --define "godocker_version $version" --define "godocker_stage $top/stage" \
        --define "godocker_maintainer $maintainer" --define "godocker_downloads ${#clients[@]}" \
        --define "godocker_date $(build_date '+%a %b %d %Y')" "$top/godocker.spec"
    mv "$top"/RPMS/*/*.rpm "$work/out"
}

build_date() { date --utc --date="@$SOURCE_DATE_EPOCH" "$1"; }

# tar, with the same result for the same files.
pack() {
    tar --sort=name --mtime="@$SOURCE_DATE_EPOCH" --numeric-owner --owner=0 --group=0 "$@"
}

build_tar() {
    local name=godocker-$version-linux-$arch
    mkdir "$work/$name"
    cp --archive --link "$work"/stage/godocker-{agent,client}/. "$work/$name"
    cp "$work/stage/third-party-licenses.gz" "$work/$name/usr/share/doc/godocker"
    pack -c -C "$work" "$name" | gzip "$gzip_level" --no-name >"$work/out/$name.tar.gz"
}

# Writes the files of the image to $1: the programs, and the libraries of this machine.
stage_image() {
    local file libraries
    mkdir -p "$1"/{etc,tmp,usr/bin,var/lib}
    chmod 1777 "$1/tmp"
    ln "$work"/stage/godocker-{agent,client}/usr/bin/go* "$1/usr/bin"
    libraries=$(ldd "$1"/usr/bin/* | awk '/0x/ && $(NF - 1) ~ /^\// { print $(NF - 1) }' | sort -u)
    for file in $libraries /etc/ssl/certs/ca-certificates.crt \
        /usr/share/doc/{libc6,libgcc-s1}/copyright; do
        cp --dereference --parents "$file" "$1"
    done
    cp --archive --parents /usr/share/zoneinfo "$1"
    rm -rf "$1"/usr/share/zoneinfo/{posix,right,localtime}
    cp LICENSE "$work/stage/third-party-licenses.gz" "$1/usr/share/doc"
    echo "godocker:x:$IMAGE_UID:$IMAGE_UID::/var/lib/godocker:/sbin/nologin" >"$1/etc/passwd"
    echo "godocker:x:$IMAGE_UID:" >"$1/etc/group"
}

# Builds an archive in the format of `docker save`, without an engine.
build_image() {
    local dir=$work/image tag=${version//[~+]/-}
    stage_image "$dir/root"
    pack -c -f "$dir/layer.tar" -C "$dir/root" .
    mkdir --mode=700 "$dir/root/var/lib/godocker"
    pack --owner="$IMAGE_UID" --group="$IMAGE_UID" --append -f "$dir/layer.tar" -C "$dir/root" \
        ./var/lib/godocker
    sed -e "s/@ARCH@/$arch/; s/@UID@/$IMAGE_UID/g; s/@CREATED@/$(build_date +%FT%TZ)/" \
        -e "s/@LAYER@/$(sha256sum <"$dir/layer.tar" | cut -d' ' -f1)/" \
        <(expand packaging/package/image.json) >"$dir/config.json"
    printf '[{"Config":"config.json","RepoTags":["godocker/head:%s"],"Layers":["layer.tar"]}]\n' \
        "$tag" >"$dir/manifest.json"
    pack -c -C "$dir" config.json layer.tar manifest.json | gzip "$gzip_level" --no-name \
        >"$work/out/godocker-head-image-$version-$arch.tar.gz"
}

# Prints the files that `make clients` has written to the directory $1 for this source tree.
client_files() {
    compgen -G "$1/goctl-$source_version-*" || true
    compgen -G "$1/godocker-$source_version-*.whl" || true
}

case $(uname -m) in
    x86_64) arch=amd64 ;;
    aarch64) arch=arm64 ;;
    *) fail "the architecture $(uname -m) is not supported: use amd64 or arm64" ;;
esac
source_version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
version=${PACKAGE_VERSION:-$source_version}
# For dpkg and rpm, 1.0.0~rc.1 comes before 1.0.0.
version=${version//-/\~}
[[ $version =~ ^[0-9][0-9A-Za-z.+~]*$ ]] || fail "invalid version $version: use the form 1.2.3"
formats=${PACKAGE_FORMATS:-deb rpm tar image}
for format in $formats; do
    [[ $format =~ ^(deb|rpm|tar|image)$ ]] || fail "unknown format $format: use deb rpm tar image"
done
maintainer=${PACKAGE_MAINTAINER:-$(git log -1 --format='%an <%ae>')}
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct)}
out_dir=$(cd "$caller_dir" && realpath --canonicalize-missing "${1:-$OLDPWD/dist}")

if [ -n "${GODOCKER_BIN_DIR:-}" ]; then
    bin_dir=$(cd "$caller_dir" && realpath "$GODOCKER_BIN_DIR")
    deb_compression=(-Zgzip -z1) rpm_compression=w1.zstdio gzip_level=-1
else
    export GODOCKER_PROFILE=release GODOCKER_ROCKSDB=source
    packaging/rocksdb.sh
    source packaging/env.sh
    # Not the workspace: its tests enable the mock runtime.
    cargo build --locked --profile dist --package agent --package goctl --bins
    bin_dir=$CARGO_TARGET_DIR/dist
    deb_compression=(-Zxz) rpm_compression=w19.zstdio gzip_level=-9
fi
check_symbols "$bin_dir/goagent"
check_symbols "$bin_dir/goctl"
cluster_versions=$("$bin_dir/goagent" --config /dev/null package cluster-versions)

work=$(mktemp --directory "$GODOCKER_CACHE/.package.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir "$work/out"
mapfile -t clients < <(client_files "$out_dir")
stage "$work/stage"
if [ ${#clients[@]} -gt 0 ]; then
    PACKAGES+=' godocker-downloads'
    stage_downloads "$work/stage/godocker-downloads" "${clients[@]}"
fi
for format in $formats; do
    "build_$format"
done

(cd "$work/out" && sha256sum godocker-* >SHA256SUMS)
mkdir -p "$out_dir"
rm -f "$out_dir"/godocker-*.{deb,rpm,tar.gz}
mv "$work"/out/* "$out_dir"
log "$(cut -c67- "$out_dir/SHA256SUMS" | xargs) in $out_dir"
