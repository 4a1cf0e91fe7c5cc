# shellcheck shell=bash
# Machines, nodes and jobs, for the stages of test.sh.

HEADS='head1 head2 head3'
WORKER=node7
# It has Debian 13 and several CPUs.
WORKSTATION=ws1
# The administrator's computer, on which goctl runs. It survives the loss of all heads.
CLIENT=$WORKER

# --- Machines ---

# Runs the command line $2… on machine $1.
on() { "$MACHINE" run "$@" </dev/null; }

succeeds() { if "$@" >/dev/null 2>&1; then echo yes; else echo no; fi; }

# Copies the files $3… to the directory $2 of machine $1.
put_files() {
    local root
    root=$(mktemp --directory "$STATE/files.XXXXXX")
    install -d "$root$2"
    cp --target-directory "$root$2" "${@:3}"
    "$MACHINE" copy "$1" "$root"
    rm -rf "$root"
}

# Boots fresh machines, all at once.
start_machines() {
    local host boot boots=()
    cp "$(packaging/images.sh tar godocker/busybox:1)" "$STATE/busybox.tar"
    for host in "$@"; do
        {
            [ "$host" != "$WORKSTATION" ] || export SUITE=trixie CPUS=2 MEMORY_MIB=6144
            "$MACHINE" start "$host"
            put_files "$host" "$CHECKS" "$STATE/busybox.tar" \
                packaging/vm/{prepare,expect,checks,load,nfs,untidy}.sh
            on "$host" "$CHECKS/prepare.sh"
        } &
        boots+=($!)
    done
    for boot in "${boots[@]}"; do wait "$boot"; done
}

# Puts the packages of release $1, `current` or `previous`, in root's home on the machines $2…
download_packages() {
    local host
    for host in "${@:2}"; do
        on "$host" 'rm -f godocker-*.deb'
        put_files "$host" /root "$PACKAGES/$1"/godocker-{agent,client}_*.deb
    done
}

# Copies the files $3… from root's home on machine $1 to that on machine $2.
transfer() { on "$1" tar --create "${@:3}" | "$MACHINE" run "$2" tar --extract; }

# --- Nodes ---

goctl() { on "$CLIENT" "goctl ${*@Q}"; }

# Prints what the jq filter $1 selects in the output of `goctl $2…`.
query() { goctl "${@:2}" -o json | jq --raw-output "$1"; }

# Prints the sorted names of the nodes for which the jq condition $1 holds.
nodes_with() { query "[.[] | select($1) | .name] | sort | join(\" \")" nodes; }

are_ready() { [ "$(nodes_with '.status == "ready"')" = "$*" ]; }
are_voters() {
    [ "$(query '.members[] | select(.voter) | .name' admin raft status | sort | xargs)" = "$*" ]
}

# Waits until the heads $1 vote, and they and the worker are the nodes that are ready.
wait_for_cluster() {
    # shellcheck disable=SC2046,SC2086 # lists
    wait_until are_ready $(printf '%s\n' $1 "$WORKER" | sort)
    wait_until are_voters "$1"
}

is_leader() { [ "$(nodes_with .leader)" = "$1" ]; }

make_leader() {
    is_leader "$1" || goctl -q admin raft transfer "$1" >/dev/null
    wait_until is_leader "$1"
}

# --- Jobs ---

has_no_containers() { [ -z "$(on "$1" docker ps --quiet)" ]; }

# Submits a job and prints its ID. Two of them fit on a machine with one CPU.
submit() { goctl -q submit --image busybox:1.37 --cpu 0.5 --mem 32M "$@"; }

# The same for node $1.
submit_to() {
    goctl -q admin node label "$1" "host=$1" >/dev/null
    submit --constraint "host=$1" "${@:2}"
}

# Checks that node $1 runs a job, which gets the secret from the stage install.
check_job_on() {
    local job
    job=$(submit_to "$1" --secret greeting -- cat /run/secrets/greeting)
    wait_until has_finished "$job"
    expect "job on $1" 'succeeded hello' "$(field "$job" .state) $(goctl logs "$job")"
}

# Starts a job on node $1 that runs until finish_long_job, and prints its ID.
start_long_job() {
    local job
    on "$1" 'rm -f /srv/evidence/exit-code; mkfifo --mode=666 /srv/evidence/exit-code'
    # shellcheck disable=SC2016 # expanded by the job's shell
    job=$(submit_to "$1" --volume evidence \
        --wrap 'echo started; read code </evidence/exit-code; exit $code')
    wait_until has_output "$job"
    echo "$job"
}

# Checks that the process of the long job $2 on node $1 still runs, and that its end is recorded.
finish_long_job() {
    expect "long job on $1 still runs" yes \
        "$(succeeds on "$1" "timeout 60 sh -c 'echo 7 >/srv/evidence/exit-code'")"
    wait_until has_finished "$2"
    expect "its exit code, attempts and output" '7 1 started' \
        "$(field "$2" '"\(.exit_code) \(.attempts | length)"') $(goctl logs "$2")"
}
