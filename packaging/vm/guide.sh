# shellcheck shell=bash
# Runs the console examples of the administrator guide that need root and systemd. Sourced by
# checks.sh. `make test` runs all other examples (tests/tests/e2e/docs).

GUIDE=$HERE/admin
EXAMPLES_RUN=$HERE/examples-run
EXAMPLE_OUTPUT=$HERE/example-output
# Values of this cluster for the placeholders in the examples.
declare -A placeholders=()

# Prints the commands of all examples with a root prompt: PAGE#HEADING COMMAND
example_commands() {
    (cd "$GUIDE" && awk '
        /^```/ { if (root) printf "%s", commands; console = /console/; root = 0; commands = "" }
        /^#+ / && !console { heading = tolower(substr($0, length($1) + 2)) }
        { gsub(/ /, "-", heading) }
        console && match($0, /^(\$|[a-z0-9]*#) /) {
            if (!/^\$/) root = 1
            commands = commands FILENAME "#" heading " " substr($0, RLENGTH + 1) "\n"
        }' *.md)
}

# Runs the example in the section $1 (PAGE#HEADING). Every command must succeed.
run_example() {
    local section command placeholder status
    : >"$EXAMPLE_OUTPUT"
    while read -r section command; do
        [ "$section" = "$1" ] || continue
        echo "$section" >>"$EXAMPLES_RUN"
        placeholders[GOJ1-…]=$(sed -n '/^GOJ1-/p' "$EXAMPLE_OUTPUT" | tr -d '\r')
        for placeholder in "${!placeholders[@]}"; do
            command=${command//"$placeholder"/${placeholders[$placeholder]}}
        done
        # In a terminal, where `y` confirms a question and `q` quits an interactive program.
        status=0
        SYSTEMD_PAGER='' script --quiet --return --command "$command" /dev/null <<<$'y\nq' \
            >>"$EXAMPLE_OUTPUT" || status=$?
        expect "$section: ${command:0:60}" 0 "$status"
        [ "$status" = 0 ] || tail -n 5 "$EXAMPLE_OUTPUT"
    done < <(example_commands)
}

check_maintenance_examples() {
    run_example nodes.md#jobs-and-systemd
    run_example upgrade.md#upgrade
    wait_for_service

    run_example backup.md#backups-on-a-schedule
    wait_for_service
    wait_until compgen -G '/var/backups/godocker/*.snap'
    goctl -q admin snapshot save lab.snap --passphrase-file /etc/godocker/backup.passphrase
    run_example backup.md#test-a-backup
    run_example backup.md#most-heads-are-lost-some-are-left
    wait_for_service
    systemctl stop goagent
    rm -rf /var/lib/godocker/*
    run_example backup.md#restore-a-backup
    wait_for_service
    expect 'exit code of the first job after a restore' 3 "$(field 1 .exit_code)"

    mkdir -p /srv/godocker
    echo 'tmpfs /srv/godocker tmpfs mode=755,size=20G' >>/etc/fstab
    printf '[storage]\nshared_dir = "/srv/godocker"\n' >>"$CONFIG"
    run_example storage.md#job-directories-on-shared-storage
    wait_for_service
    goctl -q wait "$(submit -- echo shared)"
    expect 'output on shared storage' shared "$(find /srv/godocker -name stdout.log -exec cat {} +)"
}

# Turns the VM into a new node with the name $1.
reset_node() {
    systemctl stop goagent
    rm -rf /var/lib/godocker /var/lib/godocker.damaged
    configure process
    printf '[node]\nname = "%s"\nadvertise = "127.0.0.1"\n' "$1" >>"$CONFIG"
}

is_ready() { [[ $(goctl nodes) =~ $'\n'$1\ +READY ]]; }
is_voter() { [[ $(goctl admin raft status) =~ $'\n'$1\ +[0-9]+\ +voter ]]; }

# The service joins a second cluster in the VM, first as a worker and then as a head.
check_join_examples() {
    local cluster job
    reset_node node7
    GODOCKER_RAFT__HEARTBEAT_INTERVAL_MS=1000 GODOCKER_RAFT__ELECTION_TIMEOUT_MIN_MS=3000 \
        GODOCKER_RAFT__ELECTION_TIMEOUT_MAX_MS=5000 \
        goagent dev --heads 2 --runtime process --dir "$HERE/dev" &>"$HERE/dev.log" &
    cluster=$!
    wait_until grep -q '^ready' "$HERE/dev.log"
    export GOCTL_CONFIG=$HERE/dev/goctl.toml
    goctl -q admin node drain worker-1 --reason 'jobs must run on node7'

    run_example cluster.md#more-nodes
    job=$(submit --no-requeue --wrap 'busybox sleep 1000')
    wait_until is_in_state "$job" running
    systemctl stop goagent
    systemctl stop godocker.slice
    wait_until is_in_state "$job" unknown
    placeholders[mark-lost 12]="mark-lost $job"
    run_example nodes.md#replace-a-worker
    wait_until is_ready node7

    reset_node head3
    goagent join "$(goctl -q admin join-token create --role head)" >/dev/null
    systemctl start goagent
    wait_until is_voter head3
    systemctl stop goagent
    run_example nodes.md#replace-a-head
    wait_until is_voter head3
    kill "$cluster"
}

step_guide() {
    KIND=process
    check_maintenance_examples
    check_join_examples
    expect 'examples that were not run' '' \
        "$(example_commands | cut -d' ' -f1 | grep -vxFf "$EXAMPLES_RUN" | uniq)"
}
