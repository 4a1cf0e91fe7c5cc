# shellcheck shell=bash
# The stage of test.sh that sets up a lab with the playbook, and works in it as a user.

LAB=$STATE/lab
LAB_HEADS="head1 $WORKSTATION head3"

# Runs the command of the handbook, and expects success or not ($2). Its output is $LAB/$1.log.
run_playbook() {
    local ansible command passed=yes
    ansible=$(tests/clients/support/environments.py ansible)
    command=$(commands_of ansible.md#set-up-a-lab-with-one-command)
    command=${command/\/usr/client/usr}
    # shellcheck disable=SC2086 # a command line
    env --chdir "$LAB" PATH="$ansible/bin:$PATH" LC_ALL=C.UTF-8 ANSIBLE_TIMEOUT=120 \
        ANSIBLE_SSH_COMMON_ARGS="-F $LAB/ssh_config" ${command#- } -vvv --diff \
        </dev/null &>"$LAB/$1.log" || passed=no
    expect "playbook: $1 (see $LAB/$1.log)" "$2" "$passed"
    [ "$2" = "$passed" ]
}

has_said() { succeeds grep --extended-regexp "\"msg\": \".*$2" "$LAB/$1.log"; }

lab_prepare() {
    # shellcheck disable=SC2086 # a list
    "$MACHINE" create $LAB_HEADS "$WORKER"
    start_machines head1 "$WORKSTATION"
    rm -rf "$LAB"
    mkdir "$LAB"
    # The same programs with a lower version, from which the playbook upgrades later.
    PACKAGE_VERSION=$PREVIOUS_VERSION PACKAGE_FORMATS=deb packaging/package.sh "$LAB"
    dpkg --extract "$LAB"/godocker-client_*.deb "$LAB/client"
    "$MACHINE" ssh_config >"$LAB/ssh_config"
    cat >"$LAB/hosts" <<HOSTS
[all:vars]
godocker_cache=$GODOCKER_CACHE/vm/tools
godocker_notebook_host=$WORKSTATION
# No registry is reachable.
godocker_trial_seconds=0
# An emulated system needs much of its CPUs.
godocker_config={"storage": {"min_free_mib": 512, "scratch_mib": 256}, "runtime": {"system_memory_mib": 768, "system_cpus": 2}}
[heads]
head1
$WORKSTATION
head3
HOSTS
    on head1 'mkdir -p /etc/docker; echo "{\"labels\": [\"a=b\"]}" >/etc/docker/daemon.json'
}

lab_create() {
    run_playbook first no
    expect 'the unreachable host is named' yes "$(has_said first 'Not reached, or failed: head3\.')"
    expect 'a warning of the backups' yes "$(has_said first 'WARNING: /var/backups')"
    expect 'settings of Docker' 'true [a=b]' \
        "$(on head1 "docker info --format '{{.LiveRestoreEnabled}} {{.Labels}}'")"
    on head1 cat /var/lib/godocker-setup/first-login.txt >"$OUTPUT"
    note_values
    cp "$STATE/password" "$LAB/secrets"
    type_command head1 "$(grep --only-matching 'goctl login.*' "$OUTPUT")"
    expect 'jobs' confined "$(query .jobs.job_api admin policy show)"
    expect 'what users lack' app_domain "$(query '.advice[].check' -q admin health)"
}

lab_work() {
    local one_time
    # Only this machine gets the default image, and serves the packages.
    goctl -q admin node drain head1 >/dev/null
    cp "$(packaging/images.sh tar godocker/python:3)" "$STATE/python.tar"
    put_files "$WORKSTATION" "$CHECKS" "$STATE/python.tar" packaging/vm/user.sh \
        tests/site/{everyday,package_server}.py
    goctl -q admin policy set --package-indexes http://192.168.77.2:9100/simple >/dev/null
    one_time=$(goctl -q admin user create ada --uid 1002 --gid 1002)
    on "$WORKSTATION" "$CHECKS/user.sh prepare"
    printf '%s\n' "$one_time" "$PASSWORD" | "$MACHINE" run "$WORKSTATION" "runuser -u ada -- \
        goctl login https://head1:8443 --ca-sha256 $(<"$STATE/ca") --password-stdin"
    on "$WORKSTATION" "runuser -u ada -- $CHECKS/user.sh work" || expect user.sh passed failed
    goctl -q admin node undrain head1 >/dev/null
}

lab_grow() {
    start_machines head3 "$WORKER"
    printf '[workers]\n%s\n' "$WORKER" >>"$LAB/hosts"
    run_playbook longer yes
    wait_for_cluster "head1 head3 $WORKSTATION"
    run_playbook again yes
    expect 'hosts without a change' 5 "$(grep --count ' changed=0 ' "$LAB/again.log")"
}

lab_upgrade() {
    local job host since=$EPOCHSECONDS
    goctl -q admin volume set evidence --path /srv/evidence --mount /evidence --rw >/dev/null
    job=$(start_long_job "$WORKSTATION")
    rm "$LAB"/*.deb
    cp "$PACKAGES"/current/*.deb "$LAB"
    run_playbook upgrade yes
    finish_long_job "$WORKSTATION" "$job"
    expect 'each node has stopped and started before the next' \
        "$WORKER $WORKER head1 head1 $WORKSTATION $WORKSTATION head3 head3" "$(
            for host in $LAB_HEADS "$WORKER"; do
                on "$host" "journalctl -q -o short-unix -S @$since UNIT=goagent.service JOB_RESULT=done"
            done | sort --numeric-sort | cut -d' ' -f2 | xargs
        )"
}

lab_check_logs() {
    local host file
    for file in /var/lib/godocker-setup/password /etc/godocker/backup.passphrase; do
        on head3 "cat $file; base64 $file"
    done >>"$LAB/secrets"
    for host in $LAB_HEADS "$WORKER"; do on "$host" journalctl --no-pager; done >"$LAB/journals.log"
    expect 'logs with a secret' '' "$(grep -lF -e GOJ1- --file "$LAB/secrets" "$LAB"/*.log)"
    expect 'a backup opens' yes "$(succeeds on head3 'goagent restore --check \
        --passphrase-file /etc/godocker/backup.passphrase /var/backups/godocker/*.snap')"
}

stage_lab() {
    # shellcheck disable=SC2034 # for cluster.sh
    local CLIENT=head1 step
    for step in prepare create work grow upgrade check_logs; do "lab_$step"; done
}
