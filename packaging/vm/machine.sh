#!/usr/bin/env bash
# Runs virtual machines with Debian, systemd and cgroup v2, for `make test-vm` and debugging.
#
#   packaging/vm/machine.sh create NAME…    create a network for machines with these host names;
#                                           destroys the previous one first
#   packaging/vm/machine.sh start NAME      boot a fresh machine and wait until it is up
#   packaging/vm/machine.sh copy NAME DIR   copy the contents of DIR to its /
#   packaging/vm/machine.sh run NAME CMD…   run a command there as root; without CMD, a shell
#   packaging/vm/machine.sh tty NAME CMD…   the same in a terminal
#   packaging/vm/machine.sh reboot NAME     reboot it cleanly and wait until it is up
#   packaging/vm/machine.sh soft_reboot NAME  the same, but keep the kernel (Debian 13)
#   packaging/vm/machine.sh reset NAME      reboot it as after a power failure
#   packaging/vm/machine.sh stop NAME       switch it off and discard its disk
#   packaging/vm/machine.sh list            print the names of the running machines
#   packaging/vm/machine.sh ssh_config      print a file for `ssh -F`
#   packaging/vm/machine.sh destroy         stop all machines and remove the network
#
# Uses KVM if available. Otherwise emulates the CPU, which is about ten times slower. The machines
# reach only each other, by name. Their ssh ports are reachable only from this host, on 127.0.0.1.
# KERNEL_ARGS is appended to the kernel command line, e.g. systemd.unified_cgroup_hierarchy=0.
# `start` also reads SUITE (default: bookworm), CPUS and MEMORY_MIB.
set -euo pipefail
shopt -s inherit_errexit
source "$(dirname "$0")/../env.sh"
export PATH=$PATH:/usr/sbin:/sbin LC_ALL=C

RUN=$GODOCKER_CACHE/vm/run
# One line per machine: NAME NUMBER SSH_PORT
MACHINES=$RUN/machines
QEMU=$GODOCKER_CACHE/vm/qemu
FIRST_PORT=22200
SUBNET=192.168.77
# The machines exchange Ethernet frames in this multicast group, on the loopback interface.
MULTICAST_GROUP=239.255.77.1
MEMORY_MIB=${MEMORY_MIB:-2048}
TRANSFER_DISK_SIZE=2G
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

# Runs qemu, the installed one if there is one, in a session that outlives the caller's.
qemu() {
    if command -v qemu-system-x86_64 >/dev/null; then
        exec setsid qemu-system-x86_64 "$@"
    fi
    export LD_LIBRARY_PATH=$QEMU/usr/lib/x86_64-linux-gnu:$QEMU/lib/x86_64-linux-gnu
    exec setsid "$QEMU/usr/bin/qemu-system-x86_64" -L "$QEMU/usr/share/seabios" \
        -L "$QEMU/usr/share/qemu" "$@"
}

# Also checks the CPU flags: /dev/kvm can exist without them, and then no standard kernel boots.
has_kvm() { [ -w /dev/kvm ] && grep -qwE 'vmx|svm' /proc/cpuinfo; }

is_port_used() { (: <"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

create() {
    local name number=0 port=$FIRST_PORT
    command -v qemu-system-x86_64 >/dev/null || [ -d "$QEMU" ] || fetch_qemu
    destroy
    mkdir -p "$RUN"
    for name in "$@"; do
        while is_port_used "$port"; do port=$((port + 1)); done
        echo "$name $((++number)) $((port++))"
    done >"$MACHINES"
}

# Sets NAME, NUMBER, PORT and DIR, which describe the machine $1 for the functions below.
select_machine() {
    read -r NAME NUMBER PORT < <(grep --no-messages "^$1 " "$MACHINES") ||
        fail "unknown machine '$1': name it in packaging/vm/machine.sh create"
    DIR=$RUN/$NAME
}

boot() {
    local cpu arguments lan mac
    mac=$(printf '52:54:00:77:00:%02x' "$NUMBER")
    # The first ssh port differs between networks that exist at the same time.
    lan=$MULTICAST_GROUP:$(awk '{ print $3; exit }' "$MACHINES")
    arguments='root=/dev/vda rw console=ttyS0 quiet mitigations=off systemd.getty_auto=no'
    arguments+=" systemd.hostname=$NAME net.ifnames=0 ip=$SUBNET.$NUMBER:::255.255.255.0::eth1:off"
    if has_kvm; then
        cpu=(-accel kvm -cpu host -smp "${CPUS:-2}")
    else
        # The first two avoid a slow system call per clock read. The others prevent false alarms
        # when a busy host delays the VM's timers.
        arguments+=' tsc=reliable clocksource=tsc nowatchdog no_timer_check panic=1'
        arguments+=' systemd.default_timeout_start_sec=900 systemd.default_device_timeout_sec=900'
        # qemu translates a program again for each address at which it is loaded, which makes calls
        # of Docker exceed their timeouts. Newer instructions, such as AVX, are slow to emulate.
        arguments+=' norandmaps init_on_alloc=0'
        cpu=(-accel 'tcg,tb-size=1024' -cpu Westmere -smp "${CPUS:-1}")
    fi
    # snapshot=on writes changes to an unlinked file in TMPDIR, so they are lost when the VM stops.
    TMPDIR=$DIR qemu -machine q35 "${cpu[@]}" -m "$MEMORY_MIB" \
        -kernel "$DIR/disk/vmlinuz" -initrd "$DIR/disk/initrd.img" \
        -append "$arguments ${KERNEL_ARGS:-}" \
        -drive "file=$DIR/disk/disk.img,if=virtio,format=raw,cache=unsafe,snapshot=on" \
        -drive "file=$DIR/transfer.img,if=virtio,format=raw,readonly=on" \
        -netdev "user,id=ssh,restrict=on,hostfwd=tcp:127.0.0.1:$PORT-:22" \
        -device virtio-net-pci,netdev=ssh,romfile= \
        -netdev "socket,id=lan,mcast=$lan,localaddr=127.0.0.1" \
        -device "virtio-net-pci,netdev=lan,mac=$mac,romfile=" -device virtio-rng-pci \
        -nographic -vga none -serial "file:$DIR/console.log" \
        -monitor "unix:$DIR/monitor,server,nowait"
}

# Keep-alive messages end a connection that a reset of the VM has interrupted.
run_ssh() {
    is_alive || fail "$NAME is not running: run packaging/vm/machine.sh start $NAME"
    ssh -q -i "$DIR/key" -p "$PORT" -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null \
        -o ConnectTimeout=60 -o ControlMaster=auto -o ControlPath="$DIR/ssh" \
        -o ServerAliveInterval=20 -o ControlPersist=600 root@127.0.0.1 "$@"
}

disconnect() { ssh -q -o ControlPath="$DIR/ssh" -O exit "$NAME" 2>/dev/null || true; }

is_alive() { [ -s "$DIR/pid" ] && kill -0 "$(<"$DIR/pid")" 2>/dev/null; }

# Waits until the VM is up and its boot id is not $1.
wait_for_boot() {
    local old_boot_id=$1 boot_id deadline=$((SECONDS + BOOT_SECONDS))
    until boot_id=$(print_boot 2>/dev/null) &&
        [ "$boot_id" != "$old_boot_id" ]; do
        disconnect
        if ! is_alive || [ "$SECONDS" -ge "$deadline" ]; then
            tail -n 20 "$DIR/console.log" "$DIR/qemu.log" >&2
            fail "$NAME did not start: see the end of its logs above"
        fi
        sleep 1
    done
    run_ssh -n 'systemctl is-system-running --wait >/dev/null || true'
}

# Prints a text that changes with each reboot, also with a soft one.
print_boot() {
    run_ssh -n 'cat /proc/sys/kernel/random/boot_id && systemctl show -P SoftRebootsCount'
}

# Prints /etc/hosts. The machine's own name has a loopback address, as Debian's installer sets it.
hosts() {
    printf '127.0.0.1 localhost\n127.0.1.1 %s\n' "$NAME"
    awk -v own="$NAME" -v subnet="$SUBNET" '$1 != own { print subnet "." $2, $1 }' "$MACHINES"
}

start() {
    local began=$SECONDS disk
    disk=$("$_godocker_here/vm/disk.sh" "${SUITE:-bookworm}")
    stop
    mkdir "$DIR"
    ln --symbolic "$disk" "$DIR/disk"
    install --mode=600 "$disk/key" "$DIR/key"
    truncate --size="$TRANSFER_DISK_SIZE" "$DIR/transfer.img"
    boot </dev/null >"$DIR/qemu.log" 2>&1 &
    echo $! >"$DIR/pid"
    wait_for_boot ''
    # Without package lists, apt does not try to download recommended packages.
    hosts | run_ssh "cat >/etc/hosts; echo $NAME >/etc/hostname; rm /var/lib/apt/lists/*_*"
    log "$NAME started in $((SECONDS - began)) s, $(has_kvm && echo with || echo without) KVM"
}

# Files are passed on a second disk: ssh encryption is slow on an emulated CPU.
copy() {
    tar --create --owner=root --group=root --directory "$1" . 1<>"$DIR/transfer.img"
    run_ssh -n 'blockdev --flushbufs /dev/vdb &&
        tar --extract --file /dev/vdb --warning=no-timestamp --no-overwrite-dir --directory /'
}

# Runs command $1 in the VM after the ssh connection is closed, and waits for the reboot it causes.
restart_with() {
    local old_boot_id
    old_boot_id=$(print_boot)
    run_ssh -n "(sleep 2; $1) >/dev/null 2>&1 </dev/null &"
    disconnect
    wait_for_boot "$old_boot_id"
}

reboot() { restart_with 'systemctl reboot'; }
soft_reboot() { restart_with 'systemctl soft-reboot'; }
reset() { restart_with 'echo b >/proc/sysrq-trigger'; }

stop() {
    if is_alive; then
        disconnect
        kill "$(<"$DIR/pid")"
        while is_alive; do sleep 0.1; done
    fi
    rm -rf "$DIR"
}

list() {
    local name
    [ -e "$MACHINES" ] || return 0
    while read -r name _; do
        select_machine "$name"
        if is_alive; then echo "$name"; fi
    done <"$MACHINES"
}

ssh_config() {
    awk -v run="$RUN" '{ print "Host", $1 "\nPort", $3 "\nIdentityFile", run "/" $1 "/key" }' \
        "$MACHINES"
    printf '%s\n' 'Host *' 'HostName 127.0.0.1' 'User root' 'StrictHostKeyChecking no' \
        'UserKnownHostsFile /dev/null' 'LogLevel ERROR'
}

destroy() {
    local name
    for name in $(list); do
        select_machine "$name"
        stop
    done
    rm -rf "$RUN"
}

case ${1:-} in
    create | list | ssh_config | destroy) "$@" ;;
    start | copy | stop | reboot | soft_reboot | reset) select_machine "${2:-}"; "$1" "${@:3}" ;;
    run) select_machine "${2:-}"; run_ssh "${@:3}" ;;
    tty) select_machine "${2:-}"; run_ssh -tt "${@:3}" ;;
    *) fail "usage: machine.sh create|start|copy|run|tty|reboot|soft_reboot|reset|stop|list|destroy" ;;
esac
