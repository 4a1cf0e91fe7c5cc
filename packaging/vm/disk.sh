#!/usr/bin/env bash
# Builds the disk of the test VM: Debian with systemd, Debian's Docker package, and ssh.
#
#   packaging/vm/disk.sh [SUITE]    prints the directory with disk.img, vmlinuz, initrd.img, key
#
# The directory is cached. Its name contains a digest of the scripts that build it, so the disk is
# rebuilt only when they change. Requires root, but no virtual machine and no mounts on the host.
set -euo pipefail
shopt -s inherit_errexit
source "$(dirname "$0")/../env.sh"
source "$_godocker_here/rootfs.sh"
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C

SUITE=${1:-$SUITE}
DISKS=$GODOCKER_CACHE/vm
DISK_SIZE=8G
# Dependencies of GO-Docker with Docker jobs, and what the checks and Ansible use.
PACKAGES='systemd systemd-sysv dbus udev kmod iproute2 procps util-linux ca-certificates
    docker.io apparmor iptables busybox-static jq openssh-server python3 linux-image-cloud-amd64
    nfs-kernel-server autofs xfsprogs ufw tinyproxy-bin linux-perf'
[ "$SUITE" = bookworm ] || PACKAGES+=' docker-cli e2fsprogs'

log() { printf 'vm: %s\n' "$*" >&2; }
fail() { printf 'vm: %s\n' "$@" >&2; exit 1; }

script_digest() {
    cat "$_godocker_here"/{rootfs.sh,vm/disk.sh} | sha256sum | cut -c1-12
}

install_packages() {
    local root=$1
    debootstrap --variant=minbase "$SUITE" "$root" "$(mirror)"
    cp -L /etc/resolv.conf "$root/etc/resolv.conf"
    # Skips fsync: after a power failure the disk is rebuilt anyway.
    echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/unsafe-io"
    in_root "$root" apt-get update --quiet
    # shellcheck disable=SC2086 # one argument per package
    in_root "$root" apt-get install --yes --quiet --no-install-recommends $PACKAGES
    in_root "$root" apt-get clean
    # Only one stage starts them.
    in_root "$root" systemctl disable nfs-server nfs-client.target rpcbind.{service,socket} autofs
}

# Enables DHCP and ssh for root with the key $2, and disables timers that would disturb tests.
configure() {
    local root=$1 key=$2
    echo vm >"$root/etc/hostname"
    printf '127.0.0.1 localhost vm\n' >"$root/etc/hosts"
    printf '/dev/vda / ext4 rw,noatime 0 1\n' >"$root/etc/fstab"
    : >"$root/etc/resolv.conf"
    printf '[Match]\nName=e*\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n' \
        >"$root/etc/systemd/network/lan.network"
    install -D --mode=600 "$key.pub" "$root/root/.ssh/authorized_keys"
    in_root "$root" systemctl enable systemd-networkd ssh docker
    in_root "$root" systemctl mask apt-daily.timer apt-daily-upgrade.timer \
        e2scrub_all.timer fstrim.timer
}

# Writes the files to the directory $1. The root file system is temporarily in $1/root.
make_disk() {
    local dir=$1 root=$1/root
    ssh-keygen -q -t ed25519 -N '' -C vm -f "$dir/key"
    install_packages "$root"
    configure "$root" "$dir/key"
    cp "$root"/boot/vmlinuz-* "$dir/vmlinuz"
    cp "$root"/boot/initrd.img-* "$dir/initrd.img"
    truncate --size="$DISK_SIZE" "$dir/disk.img"
    mkfs.ext4 -q -F -L root -d "$root" "$dir/disk.img"
    rm -rf --one-file-system "$root"
}

main() {
    local dir part began=$SECONDS
    dir=$DISKS/disk-$SUITE-$(script_digest)
    mkdir -p "$DISKS"
    exec 9>"$DISKS/.lock"
    flock 9
    if [ ! -d "$dir" ]; then
        [ "$(id -u)" = 0 ] || fail "building the disk requires root"
        [ "$(uname -m)" = x86_64 ] || fail "the test VM supports only x86_64"
        part=$DISKS/.part
        rm -rf --one-file-system "$part"
        mkdir --mode=755 "$part" "$part/root"
        log "building the disk from Debian packages (once, some minutes); log: $DISKS/disk.log"
        # In the background, because inside an `if` bash would ignore `set -e`.
        make_disk "$part" >"$DISKS/disk.log" 2>&1 &
        if ! wait $!; then
            tail -n 20 "$DISKS/disk.log" >&2
            rm -rf --one-file-system "$part"
            fail "building the disk failed: see the end of its log above" \
                "check that the Debian mirror is reachable; behind a proxy, set http_proxy"
        fi
        rm -rf --one-file-system "$DISKS"/disk-"$SUITE"-*/
        mv "$part" "$dir"
        log "built $dir in $((SECONDS - began)) s ($(du -sh "$dir" | cut -f1))"
    fi
    echo "$dir"
}

main
