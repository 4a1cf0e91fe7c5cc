# shellcheck shell=bash
# The stages of test.sh that change a healthy cluster: upgrade, certificates, storage, head-only.

# --- Upgrade ---

# Prints the number of submissions that load.sh has finished.
submissions() { on "$CLIENT" 'cat load/accepted load/failed | wc -l'; }
has_more_submissions() { [ "$(submissions)" -gt "$1" ]; }
has_no_load_jobs() { [ "$(query length ps --tag load)" = 0 ]; }

is_safe_to_restart() {
    query '.nodes[] | select(.safe_to_restart) | .name' admin upgrade status | grep -x "$1"
}

# Prints the identity of the container of job $2 on node $1.
container_of() {
    on "$1" "docker inspect --format '{{.Id}} {{.State.Pid}} {{.State.StartedAt}}' \
        \$(docker ps --quiet --filter 'name=-$2-0-1\$')"
}

# Prints the path of the program that the service runs. It ends in `(deleted)` if it was replaced.
# shellcheck disable=SC2016 # expanded in the machine
running_program() { on "$1" 'readlink /proc/$(systemctl show -P MainPID goagent)/exe'; }

upgrade_node() {
    local before
    download_packages current "$1"
    wait_until is_safe_to_restart "$1"
    before=$(submissions)
    run_example upgrade.md#upgrade "$1"
    expect_within "submissions during the upgrade of $1" 1 infinite $(($(submissions) - before))
    expect "version on $1" "$(dpkg-deb --field "$PACKAGES"/current/godocker-agent_*.deb Version)" \
        "$(on "$1" "dpkg-query --show --showformat '\${Version}' godocker-agent")"
    expect "program of the service on $1" /usr/bin/goagent "$(running_program "$1")"
}

# Compares what the client, the cluster and the jobs themselves have recorded.
check_load() {
    local accepted host
    accepted=$(on "$CLIENT" sort -n load/accepted | xargs)
    expect "failures among $(submissions) submissions" '' "$(on "$CLIENT" cat load/failed)"
    expect 'the jobs of the cluster are the accepted ones, and have succeeded' "$accepted" \
        "$(query 'sort_by(.id | tonumber)[] | if .state == "succeeded" then .id else .state end' \
            ps --all --tag load --limit 0 | xargs)"
    expect 'each accepted job has run once' "$accepted" \
        "$(for host in $HEADS $WORKER; do
            on "$host" 'touch /srv/evidence/runs; cat /srv/evidence/runs; rm /srv/evidence/runs'
        done | sort -n | xargs)"
}

stage_upgrade() {
    local host
    local -A jobs containers
    for host in $HEADS $WORKER; do
        jobs[$host]=$(start_long_job "$host")
        containers[$host]=$(container_of "$host" "${jobs[$host]}")
    done
    on "$CLIENT" "rm -rf load; mkdir load; touch load/accepted load/failed
        systemd-run --quiet --collect --unit load --uid root $CHECKS/load.sh"
    wait_until has_more_submissions 1

    run_example upgrade.md#upgrade/2
    # The reverse of the recommended order: the leader is first.
    for host in $(query '.nodes | reverse[] | .name' admin upgrade status); do
        upgrade_node "$host"
    done
    wait_for_cluster "$HEADS"
    wait_until has_more_submissions "$(submissions)"
    on "$CLIENT" 'touch load/stop; while systemctl --quiet is-active load; do sleep 1; done'
    wait_until has_no_load_jobs

    expect 'the upgrade is complete' true "$(query .complete admin upgrade status)"
    check_load
    for host in $HEADS $WORKER; do
        expect "same container on $host" "${containers[$host]}" \
            "$(container_of "$host" "${jobs[$host]}")"
        finish_long_job "$host" "${jobs[$host]}"
    done
}

# --- Certificates ---

all_nodes_use_ca() {
    [ "$(query '[.nodes[] | .signed_by, .trusts] | unique | join(" ")' admin ca status)" = "$1" ]
}

stage_certificates() {
    local job generation
    job=$(start_long_job "$WORKER")
    run_example certificates.md#certificates
    run_example certificates.md#renewal
    generation=$(query .generation admin ca status)
    run_example certificates.md#replace-the-ca "$CLIENT"
    wait_until all_nodes_use_ca $((generation + 1))
    query .sha256 admin ca status >"$STATE/ca"
    wait_for_cluster "$HEADS"
    finish_long_job "$WORKER" "$job"
    check_job_on head1
}

# --- Storage ---

# Only the worker gets the storage: the machines have no network file system.
stage_storage() {
    local job
    on "$WORKER" "mkdir /srv/godocker
        echo 'tmpfs /srv/godocker tmpfs mode=755,size=20G' >>/etc/fstab
        cp /etc/godocker/goagent.toml goagent.toml.saved"
    toml_example storage.md 'Job directories on shared storage' |
        "$MACHINE" run "$WORKER" 'cat >>/etc/godocker/goagent.toml'
    run_example storage.md#job-directories-on-shared-storage "$WORKER"
    job=$(start_long_job "$WORKER")
    expect 'output on shared storage' started \
        "$(on "$WORKER" 'find /srv/godocker -name stdout.log -exec cat {} +')"
    run_example nodes.md#jobs-and-systemd "$WORKER"
    finish_long_job "$WORKER" "$job"
    on "$WORKER" 'mv goagent.toml.saved /etc/godocker/goagent.toml; systemctl restart goagent'
    wait_for_cluster "$HEADS"
}

# --- A head without root ---

stage_head_only() {
    run_example service.md#heads-without-jobs head2
    expect 'user of goagent' godocker "$(on head2 ps -C goagent -o user=)"
    wait_for_cluster "$HEADS"
    make_leader head2
    check_job_on "$WORKER"
}
