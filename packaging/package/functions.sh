# shellcheck shell=sh
# Functions of the scripts in godocker-agent, both .deb and .rpm. The build replaces a line
# `#FUNCTIONS name…#` of a script with these functions. rpm would expand a percent sign.

# Also while the service starts, which takes long on a head with a large state.
is_running() {
    [ -d /run/systemd/system ] &&
        systemctl is-active goagent.service | grep -qxE 'active|activating'
}

reload_units() {
    [ ! -d /run/systemd/system ] || systemctl daemon-reload || true
}

# Fails if this release cannot run in the node's cluster. Asks the program that is still installed.
check_release() {
    status=0
    reason=$(/usr/bin/goagent package check-release @CLUSTER_VERSIONS@ 2>/dev/null) || status=$?
    [ "$status" = 3 ] || return 0
    echo "godocker-agent @VERSION@ is refused: $reason" >&2
    return 1
}

# Succeeds if the service runs and may restart now. Otherwise says why it may not.
may_restart() {
    is_running || return 1
    reason=$(/usr/bin/goagent package check-restart 2>&1) && return 0
    echo "goagent.service was not restarted, and still runs the previous release: $reason" >&2
    echo "Afterwards, run: systemctl restart goagent" >&2
    return 1
}

# Restarts the service with the command $1. The unit has no time limit for its start, but the
# package manager must not wait forever.
restart_with() {
    status=0
    timeout 600 "$1" restart goagent.service || status=$?
    case $status in
        0) return 0 ;;
        124) problem='is still starting after 10 minutes' ;;
        *) problem='did not start' ;;
    esac
    echo "goagent.service $problem. Jobs continue; see: journalctl -u goagent" >&2
}

print_first_step() {
    if [ -e /var/lib/godocker/node.json ]; then
        echo "This machine is already a node. Start it with: systemctl enable --now goagent"
    else
        echo "Create a cluster with 'goagent init', or join one with 'goagent join TOKEN'."
    fi
}

stop_for_removal() {
    if is_running; then
        echo "Stopping goagent.service. Running jobs are not stopped."
        systemctl stop goagent.service || true
    fi
    systemctl --no-reload --quiet disable goagent.service 2>/dev/null || true
}

report_remaining_data() {
    [ ! -d /var/lib/godocker ] ||
        echo "/var/lib/godocker was not deleted: it has the keys, state and results of this node."
}
