# shellcheck shell=bash
# The stages of test.sh that lose machines, or prepare for it: backup, replace, recover, restore.

NEW_HEAD=newhead

# Destroys machine $1, and installs the packages on a fresh one with that name.
rebuild_machine() {
    start_machines "$1"
    install_packages current "$1"
}

stage_backup() {
    run_example backup.md#save-a-backup
    transfer "$CLIENT" head1 lab.snap passphrase
    run_example backup.md#test-a-backup head1
    run_example backup.md#backups-on-a-schedule head1
    wait_until on head1 "compgen -G '/var/backups/godocker/*.snap'"
    expect 'the scheduled backup can be restored' yes "$(succeeds on head1 goagent restore \
        --check '/var/backups/godocker/*.snap' --passphrase-file /etc/godocker/backup.passphrase)"
    wait_for_cluster "$HEADS"
}

replace_head() {
    local job
    make_leader head3
    job=$(start_long_job "$WORKER")
    "$MACHINE" stop head3
    check_job_on head1
    rebuild_machine head3
    run_example nodes.md#replace-a-head
    wait_for_cluster "$HEADS"
    expect 'the new head3 starts at boot' enabled "$(on head3 systemctl is-enabled goagent)"
    finish_long_job "$WORKER" "$job"
    check_job_on head3
    wait_until on "$CLIENT" "GOCTL_SERVER=https://head3:8443 goctl show $job"
}

replace_worker() {
    local job
    job=$(start_long_job "$WORKER")
    run_example nodes.md#reset-a-node "$WORKER"
    wait_until has_no_containers "$WORKER"
    wait_until is_in_state "$job" unknown
    placeholders['mark-lost 12']="mark-lost $job"
    run_example nodes.md#replace-a-worker
    wait_for_cluster "$HEADS"
    expect 'the lost job' node_failed "$(field "$job" .state)"
    check_job_on "$WORKER"
}

stage_replace() {
    replace_head
    replace_worker
}

# head2 is destroyed. head3 is stopped, and returns after the recovery.
stage_recover() {
    local running cancelled pending
    running=$(start_long_job "$WORKER")
    cancelled=$(submit --constraint recovered -- true)
    pending=$(submit --constraint recovered -- true)
    wait_until on "$CLIENT" "GOCTL_SERVER=https://head1:8443 goctl show $pending"
    "$MACHINE" stop head2
    on head3 systemctl stop goagent
    expect 'exit code of a change without a quorum' 7 \
        "$(goctl admin node label "$WORKER" no-quorum &>/dev/null || echo $?)"

    run_example backup.md#most-heads-are-lost-some-are-left head1
    wait_for_cluster head1
    expect 'held jobs' "$running $cancelled $pending" \
        "$(on head1 cat /var/lib/godocker/held-jobs | xargs)"
    goctl -q cancel "$cancelled" >/dev/null
    goctl -q admin node label "$WORKER" recovered >/dev/null
    check_job_on "$WORKER"
    expect 'attempts of the held job' 0 "$(field "$pending" '.attempts | length')"
    run_example backup.md#after-a-recovery head1
    wait_until is_in_state "$pending" succeeded
    finish_long_job "$WORKER" "$running"

    on head3 systemctl start goagent
    wait_until on head3 test -e /var/lib/godocker/fenced
    expect 'the old head is fenced, and does not vote' yes "$(succeeds are_voters head1)"
    run_example nodes.md#reset-a-node head3
    run_example nodes.md#replace-a-head
    wait_for_cluster 'head1 head3'
    check_job_on head3
}

stage_restore() {
    local host finished running later
    finished=$(submit_to "$WORKER" -- echo before the backup)
    wait_until has_finished "$finished"
    running=$(start_long_job "$WORKER")
    on "$CLIENT" rm -f lab.snap
    run_example backup.md#save-a-backup
    later=$(submit --hold -- true)
    for host in $HEADS; do "$MACHINE" stop "$host"; done

    rebuild_machine "$NEW_HEAD"
    transfer "$CLIENT" "$NEW_HEAD" lab.snap passphrase
    run_example backup.md#restore-a-backup "$NEW_HEAD"
    run_example backup.md#restore-a-backup/2 "$WORKER"
    type_command "$CLIENT" "goctl login https://$NEW_HEAD:8443 -u admin"
    wait_for_cluster "$NEW_HEAD"
    expect "$NEW_HEAD starts at boot" enabled "$(on "$NEW_HEAD" systemctl is-enabled goagent)"

    expect 'a job of the history' 'succeeded before the backup' \
        "$(field "$finished" .state) $(goctl logs "$finished")"
    expect 'a job from after the backup is not found' 3 \
        "$(goctl show "$later" &>/dev/null || echo $?)"
    expect_within 'ID of the next job' $((later + 1)) infinite "$(submit --hold -- true)"
    finish_long_job "$WORKER" "$running"
    check_job_on "$NEW_HEAD"
}
