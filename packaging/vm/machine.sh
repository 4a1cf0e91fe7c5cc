#!/usr/bin/env bash
# Runs a virtual machine with Debian 12, systemd and cgroup v2, for `make test-vm` and debugging.
#
#   packaging/vm/machine.sh start [DIR]   boot a new VM, wait until it is up, and copy the contents
#                                         of DIR to its /; stops a running one first
#   packaging/vm/machine.sh run CMD…      run a command in the VM as root; without CMD, a shell
#   packaging/vm/machine.sh reboot        reboot it cleanly and wait until it is up
#   packaging/vm/machine.sh reset         reboot it as after a power failure
#   packaging/vm/machine.sh stop          stop it and discard all changes
#
# Uses KVM if available. Otherwise emulates the CPU, which is about ten times slower. The VM has no
# access to any network; its ssh port is reachable only from this host, on 127.0.0.1.
# KERNEL_ARGS is appended to the kernel command line, e.g. systemd.unified_cgroup_hierarchy=0.
set -euo pipefail
shopt -s inherit_errexit
source "$(dirname "$0")/../env.sh"
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C

RUN=$GODOCKER_CACHE/vm/run
QEMU=$GODOCKER_CACHE/vm/qemu
PORTS=$(seq 2222 2299)
CPUS=2
MEMORY_MIB=4096
BOOT_SECONDS=1800

log() { printf 'vm: %s\n' "$*" >&2; }
fail() { printf 'vm: %s\n' "$@" >&2; exit 1; }

# Unpacks Debian's qemu to the cache. Does not install it, because apt could then remove a newer
# qemu-utils.
fetch_qemu() {
    local packages part=$QEMU.part
    log "downloading qemu (once)"
    rm -rf "$part"
    mkdir -p "$part/debs"
    packages=$(apt-get install --simulate --no-install-recommends qemu-system-x86 |
        awk '/^Inst/ { print $2 }')
    # shellcheck disable=SC2086 # one argument per package
    (cd "$part/debs" && apt-get download --quiet $packages >../download.log 2>&1) ||
        fail "$(tail -n 5 "$part/download.log")" "downloading qemu failed: install qemu-system-x86"
    for package in "$part"/debs/*.deb; do
        dpkg --extract "$package" "$part"
    done
    rm -rf "$part/debs" "$QEMU"
    mv "$part" "$QEMU"
}

# Runs qemu, the installed one if there is one.
qemu() {
    if command -v qemu-system-x86_64 >/dev/null; then
        exec qemu-system-x86_64 "$@"
    fi
    export LD_LIBRARY_PATH=$QEMU/usr/lib/x86_64-linux-gnu:$QEMU/lib/x86_64-linux-gnu
    exec "$QEMU/usr/bin/qemu-system-x86_64" -L "$QEMU/usr/share/seabios" \
        -L "$QEMU/usr/share/qemu" "$@"
}

# Also checks the CPU flags: /dev/kvm can exist without them, and then no standard kernel boots.
has_kvm() { [ -w /dev/kvm ] && grep -qwE 'vmx|svm' /proc/cpuinfo; }

free_port() {
    local port
    for port in $PORTS; do
        if ! (: <"/dev/tcp/127.0.0.1/$port") 2>/dev/null; then
            echo "$port"
            return
        fi
    done
    fail "no free port between 2222 and 2299"
}

boot() {
    local disk=$1 port=$2 accel arguments
    arguments='root=/dev/vda rw console=ttyS0 quiet mitigations=off systemd.getty_auto=no'
    if has_kvm; then
        accel=(-accel kvm -cpu host)
    else
        # The first two avoid a slow system call per clock read. The others prevent false alarms
        # when a busy host delays the VM's timers.
        arguments+=' tsc=reliable clocksource=tsc no5lvl nowatchdog no_timer_check panic=1'
        arguments+=' systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900'
        accel=(-accel 'tcg,thread=multi,tb-size=1024' -cpu 'max,la57=off')
    fi
    # -snapshot writes changes to an unlinked file in TMPDIR, so they are lost when the VM stops.
    TMPDIR=$RUN qemu -machine q35 "${accel[@]}" -smp "$CPUS" -m "$MEMORY_MIB" -snapshot \
        -kernel "$disk/vmlinuz" -initrd "$disk/initrd.img" \
        -append "$arguments ${KERNEL_ARGS:-}" \
        -drive "file=$disk/disk.img,if=virtio,format=raw,cache=unsafe" \
        -drive "file=$RUN/files.tar,if=virtio,format=raw,readonly=on" \
        -netdev "user,id=lan,restrict=on,hostfwd=tcp:127.0.0.1:$port-:22" \
        -device virtio-net-pci,netdev=lan,romfile= -device virtio-rng-pci \
        -nographic -vga none -serial "file:$RUN/console.log" \
        -monitor "unix:$RUN/monitor,server,nowait"
}

# Keep-alive messages end a connection that a reset of the VM has interrupted.
run_ssh() {
    local port
    port=$(cat "$RUN/port") || fail "the VM is not running: run packaging/vm/machine.sh start"
    ssh -q -i "$RUN/key" -p "$port" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
        -o ConnectTimeout=60 -o ControlMaster=auto -o ControlPath="$RUN/ssh" \
        -o ServerAliveInterval=20 -o ControlPersist=600 root@127.0.0.1 "$@"
}

disconnect() { ssh -q -o ControlPath="$RUN/ssh" -O exit vm 2>/dev/null || true; }

is_alive() { [ -s "$RUN/pid" ] && kill -0 "$(cat "$RUN/pid")" 2>/dev/null; }

# Waits until the VM is up and its boot id is not $1.
wait_for_boot() {
    local old_boot_id=$1 boot_id deadline=$((SECONDS + BOOT_SECONDS))
    until boot_id=$(run_ssh cat /proc/sys/kernel/random/boot_id 2>/dev/null) &&
        [ "$boot_id" != "$old_boot_id" ]; do
        disconnect
        if ! is_alive || [ "$SECONDS" -ge "$deadline" ]; then
            tail -n 20 "$RUN/console.log" "$RUN/qemu.log" >&2
            fail "the VM did not start: see the end of its logs above"
        fi
        sleep 1
    done
    run_ssh 'systemctl is-system-running --wait >/dev/null || true'
}

start() {
    local files=${1:-} disk port began=$SECONDS
    disk=$("$_godocker_here/vm/disk.sh")
    stop
    command -v qemu-system-x86_64 >/dev/null || [ -d "$QEMU" ] || fetch_qemu
    mkdir -p "$RUN"
    port=$(free_port)
    install --mode=600 "$disk/key" "$RUN/key"
    echo "$port" >"$RUN/port"
    # Files are passed as a second disk: ssh encryption takes minutes on an emulated CPU.
    mkdir -p "$RUN/none"
    tar --create --file "$RUN/files.tar" --owner=root --group=root \
        --directory "${files:-$RUN/none}" .
    boot "$disk" "$port" </dev/null >"$RUN/qemu.log" 2>&1 &
    echo $! >"$RUN/pid"
    wait_for_boot ''
    run_ssh tar --extract --file /dev/vdb --no-overwrite-dir --directory /
    log "started in $((SECONDS - began)) s, $(has_kvm && echo with || echo without) KVM"
}

# Runs command $1 in the VM after the ssh connection is closed, and waits for the reboot it causes.
restart_with() {
    local old_boot_id
    old_boot_id=$(run_ssh cat /proc/sys/kernel/random/boot_id)
    run_ssh "(sleep 2; $1) >/dev/null 2>&1 </dev/null &"
    disconnect
    wait_for_boot "$old_boot_id"
}

reboot() { restart_with 'systemctl reboot'; }
reset() { restart_with 'echo b >/proc/sysrq-trigger'; }

stop() {
    if is_alive; then
        disconnect
        kill "$(cat "$RUN/pid")"
        while is_alive; do sleep 0.1; done
    fi
    rm -rf "$RUN"
}

case ${1:-} in
    start | stop | reboot | reset) "$@" ;;
    run) run_ssh "${@:2}" ;;
    *) fail "usage: packaging/vm/machine.sh start|run|reboot|reset|stop" ;;
esac
