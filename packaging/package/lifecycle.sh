#!/usr/bin/env bash
# Installs, upgrades and removes the .deb and .rpm packages in DIR with dpkg and rpm, and checks
# what their scripts do. Needs root. Called by check.sh.
#
#   packaging/package/lifecycle.sh DIR
#
# Runs in a temporary overlay of this machine's root file system, with a systemctl that only records
# its calls. `make test-vm` runs the .deb with systemd.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C.UTF-8 DEBIAN_FRONTEND=noninteractive

DATA=/var/lib/godocker
CONFIG=/etc/godocker/goagent.toml
# The state of the service, unless it is inactive.
RUNNING=/run/running
# While this file exists, the service does not start.
BROKEN=/run/broken

fail() { printf 'lifecycle: %s: %s\n' "$format" "$1" >&2; cat /run/output >&2; exit 1; }

# Runs a command, and records its output and the calls of systemctl in /run/output.
record() { : >/run/output; "$@" >>/run/output 2>&1; }
must() { record "$@" || fail "$* has failed"; }
says() { grep -qE "$1" /run/output || fail "expected: $1"; }
does_not_say() { ! grep -qE "$1" /run/output || fail "not expected: $1"; }
holds() { "$@" >/dev/null || fail "false: $*"; }

install_deb() { dpkg --force-depends --install /run/dist/godocker-*.deb; }
upgrade_deb() { dpkg --force-depends --install /run/dist/godocker-agent_*.deb; }
remove_deb() { dpkg --purge godocker-{agent,slurm,client,downloads}; }
install_rpm() { rpm --nodeps --install /run/dist/godocker-*.rpm; }
upgrade_rpm() { rpm --nodeps --reinstall /run/dist/godocker-agent-*.rpm; }
remove_rpm() { rpm --query --all 'godocker-*' | xargs rpm --nodeps --erase; }

check_install() {
    must "install_$format"
    says 'goagent init'
    does_not_say '^systemctl.* (start|restart|enable) '
    holds id godocker
    holds goctl --version
    holds test /usr/bin/sbatch -ef /usr/bin/goctl
}

check_upgrade() {
    local newest
    echo 'log.filter = "debug"' >>"$CONFIG"
    must "upgrade_$format"
    does_not_say '^systemctl.* (start|restart) '
    holds grep '^log.filter' "$CONFIG"

    mkdir "$DATA"
    echo active >"$RUNNING"
    newest=$(goagent package cluster-versions | cut -d' ' -f2)
    echo "{\"cluster_version\":$newest}" >"$DATA/upgrade.json"
    must "upgrade_$format"
    says '^systemctl.* restart goagent'
    does_not_say '^systemctl.* stop |did not start'

    touch "$BROKEN"
    must "upgrade_$format"
    says 'did not start.*journalctl'
    rm "$BROKEN"

    echo '{"awaited_heads":["head3"]}' >"$DATA/upgrade.json"
    must "upgrade_$format"
    says 'not restarted.* wait for head3'
    does_not_say '^systemctl.* restart '

    echo "{\"cluster_version\":$((newest + 1))}" >"$DATA/upgrade.json"
    ! record "upgrade_$format" || fail 'a downgrade was accepted'
    says 'refused: .*install the release that the heads run'
    does_not_say '^systemctl.* (stop|restart) '
    echo '{"cluster_version":0}' >"$DATA/upgrade.json"
    ! record "upgrade_$format" || fail 'a skipped release was accepted'
    says 'refused: .*a release was skipped'
}

check_removal() {
    echo activating >"$RUNNING"
    must "remove_$format"
    says '^systemctl stop goagent'
    says "$DATA was not deleted"
    holds test -f "$DATA/upgrade.json" -a ! -e /usr/bin/goagent -a ! -e "$CONFIG"
    rm "$RUNNING"
}

purge_with_data() {
    must upgrade_deb
    debconf-set-selections <<<'godocker-agent godocker-agent/purge-data boolean true'
    must dpkg --purge godocker-agent
}

check_purge_with_data() {
    mkdir -p /srv/volume "$DATA/mounts/1"
    touch /srv/volume/file
    mount --bind /srv/volume "$DATA/mounts/1"
    purge_with_data
    holds test -f /srv/volume/file -a -f "$DATA/upgrade.json"
    umount "$DATA/mounts/1"
    purge_with_data
    holds test ! -e "$DATA"
}

# Runs in the overlay.
run_checks() {
    format=$1
    rm -rf /usr/sbin/policy-rc.d "$DATA" /etc/godocker
    cat >/usr/bin/systemctl <<SCRIPT
#!/bin/sh
echo "systemctl \$*" >>/run/output
case \$* in
    *is-active*) cat $RUNNING 2>/dev/null ;;
    *is-enabled*) echo enabled ;;
    *restart*) [ ! -e $BROKEN ] ;;
esac
SCRIPT
    check_install
    check_upgrade
    check_removal
    [ "$format" != deb ] || check_purge_with_data
    echo "lifecycle: $format: installed, upgraded and removed"
}

# Runs in new namespaces: mounts the overlay below $1, and checks the packages in $2 of format $3.
enter_overlay() {
    local root=$1/root
    mount -t tmpfs tmpfs "$1"
    mkdir "$1"/{root,upper,work}
    mount -t overlay overlay -o "lowerdir=/,upperdir=$1/upper,workdir=$1/work" "$root"
    mount -t proc proc "$root/proc"
    mount --rbind /dev "$root/dev"
    mount -t tmpfs tmpfs "$root/run"
    mkdir -p "$root"/run/{dist,systemd/system}
    mount --bind -o ro "$2" "$root/run/dist"
    cp "$0" "$root/run/lifecycle.sh"
    exec chroot "$root" /run/lifecycle.sh run_checks "$3"
}

case ${1:?usage: packaging/package/lifecycle.sh DIR} in
    enter_overlay | run_checks) "$@" ;;
    *)
        mount_point=$(mktemp --directory)
        trap 'rmdir "$mount_point"' EXIT
        for format in deb rpm; do
            unshare --mount --net --pid --fork "$0" enter_overlay "$mount_point" "$1" "$format"
        done
        ;;
esac
