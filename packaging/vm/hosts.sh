# shellcheck shell=bash
# The stage of test.sh with hosts as their installers leave them: a firewall, XFS, a proxy, Docker
# from the snap, and NFS with autofs. The playbook sets them up.

PROXY=http://head1:3128

hosts_prepare() {
    local host version
    "$MACHINE" create head1 "$WORKER"
    start_machines head1 "$WORKER"
    for host in head1 "$WORKER"; do
        on "$host" "$CHECKS/checks.sh untidy_host"
    done
    on "$WORKER" 'mkdir -p /snap/bin; ln -s /usr/bin/snap /snap/bin/docker'
    on head1 'printf "Port 3128\nLogLevel Connect\n" >tinyproxy.conf
        systemd-run --unit proxy tinyproxy -d -c /root/tinyproxy.conf'
    rm -rf "$LAB"
    mkdir "$LAB"
    version=$(sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
    echo 'stands for the program' >"$LAB/goctl-$version-windows-amd64.exe"
    PACKAGE_FORMATS=deb packaging/package.sh "$LAB"
    dpkg --extract "$LAB"/godocker-client_*.deb "$LAB/client"
    "$MACHINE" ssh_config >"$LAB/ssh_config"
    cat >"$LAB/hosts" <<HOSTS
[all:vars]
godocker_cache=$GODOCKER_CACHE/vm/tools
godocker_shared=false
godocker_open_ports=true
godocker_proxy=$PROXY
godocker_trial_seconds=300
godocker_config={"storage": {"min_free_mib": 512}}
[heads]
head1
[workers]
$WORKER
HOSTS
}

# No registry is reachable, so the default image is missing at first.
hosts_create() {
    local host
    run_playbook first no
    expect 'the snap is named' yes "$(has_said first "$WORKER has Docker from the snap")"
    expect 'packages beside the snap' no "$(succeeds on "$WORKER" dpkg --status godocker-agent)"
    expect 'the failed job is named' yes "$(has_said first 'head1 has joined, but its first job')"
    expect 'Docker has asked the proxy' yes \
        "$(succeeds on head1 'journalctl --unit proxy | grep "CONNECT.*docker.io"')"
    on "$WORKER" rm /snap/bin/docker
    for host in head1 "$WORKER"; do
        on "$host" docker tag busybox:1.37 python:3.13
    done
    run_playbook second yes
    run_playbook again yes
    expect 'hosts without a change' 3 "$(grep --count ' changed=0 ' "$LAB/again.log")"
    on head1 cat /var/lib/godocker-setup/first-login.txt >"$OUTPUT"
    note_values
    type_command head1 "$(grep --only-matching 'goctl login.*' "$OUTPUT")"
    expect 'nodes that have run a first job' "head1 $WORKER" "$(query \
        '[.[] | select(.state == "succeeded") | .attempts[0].node] | sort | join(" ")' ps -a -A)"
    expect 'the head offers goctl for Windows' yes "$(succeeds on head1 "python3 -c 'import ssl
import urllib.request as r
page = r.urlopen(\"https://head1:8443/download\", context=ssl._create_unverified_context())
assert b\"goctl for Windows\" in page.read()'")"
}

# Prints the output of a job whose first rank fetches a line from the second.
run_two_ranks() {
    local job
    job=$(submit --nodes 2 --network host --time 2m --wrap "if [ \$GO_TASK_ID = 1 ]; then
        echo hello | timeout 40 busybox nc -l -p 29500; exit 0; fi
        peer=\$(sed -n '2s/ .*//p' \$GO_HOSTFILE)
        for _ in 1 2 3 4 5; do busybox nc -w 3 \$peer 29500 </dev/null && break; sleep 2; done")
    wait_until has_finished "$job"
    goctl -q logs "${job}_0" 2>/dev/null
    goctl -q logs --stderr "${job}_0" 2>&1 | grep --only-matching 'TCP does not reach' || true
}

hosts_firewall() {
    local host
    expect 'open ports of the head' \
        '22/tcp Anywhere 8443/udp 192.168.77.2 1024:65535/tcp 192.168.77.2' "$(open_ports head1)"
    expect 'open ports of the worker' '22/tcp Anywhere 1024:65535/tcp 192.168.77.1' \
        "$(open_ports "$WORKER")"
    goctl -q admin policy set --host-network-everyone >/dev/null
    expect 'ranks with open ports' hello "$(run_two_ranks)"
    for host in head1:2 "$WORKER:1"; do
        on "${host%:*}" "ufw delete allow proto tcp from 192.168.77.${host#*:} to any port 1024:65535"
    done
    expect 'goagent check' yes "$(succeeds on "$WORKER" 'goagent check | grep "no rule for TCP"')"
    expect 'ranks with closed ports' 'TCP does not reach' "$(run_two_ranks)"
    wait_until health_has "head1: TCP does not reach $WORKER"
    for host in head1:2 "$WORKER:1"; do
        on "${host%:*}" "ufw allow proto tcp from 192.168.77.${host#*:} to any port 1024:65535"
    done
    wait_until health_lacks 'TCP does not reach'
}

open_ports() { on "$1" ufw status | awk '$2 == "ALLOW" { print $1, $3 }' | xargs; }

hosts_storage() {
    local step
    goctl -q admin node drain "$WORKER" >/dev/null
    "$MACHINE" stop "$WORKER"
    for step in nfs_server nfs_automounter 'xfs docker' 'nfs_automounts docker' nfs_messages \
        'xfs process' 'nfs_automounts process'; do
        log "head1: $step"
        on head1 "$CHECKS/checks.sh $step" || expect "checks.sh $step" passed failed
    done
}

stage_hosts() {
    # shellcheck disable=SC2034 # for cluster.sh
    local CLIENT=head1 step
    for step in prepare create firewall storage; do "hosts_$step"; done
}
