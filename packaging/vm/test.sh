#!/usr/bin/env bash
# Tests the packages in virtual machines with systemd and cgroup v2. Called by `make test-vm`.
#
#   packaging/vm/test.sh [STAGE…]      default: all stages, in this order
#
#   node              one node: limits, usage, restarts, reboot, power failure (checks.sh)
#   soft-reboot       jobs that a soft reboot of Debian 13 interrupts (checks.sh)
#   nfs               a study with its results on an NFS server with root_squash (nfs.sh)
#   hosts             the playbook on hosts with a firewall, XFS, a proxy and autofs (hosts.sh)
#   lab               the playbook on Debian 12 and 13, and "Everyday work" as a user (lab.sh)
#   install           three heads and a worker on fresh machines, by the handbook (install.sh)
#   install-previous  the same with the packages and the handbook of the previous commit
#   upgrade           upgrade under load (maintenance.sh)
#   certificates      replace the CA
#   storage           shared storage, and the units of jobs
#   head-only         run a head without root
#   backup            save, schedule and test backups (recovery.sh)
#   replace           destroy and replace a head; replace a worker
#   recover           lose the quorum, and recover from the last head
#   restore           destroy all heads, and restore a backup on a new machine
#   remove            remove and purge the packages (install.sh)
#
# The first seven start fresh machines. The others continue on the cluster of an earlier stage.
#
#   KEEP=yes           leaves the machines running, for machine.sh or for a call with further stages
#   PREVIOUS           the commit from which to upgrade; default: the last release
#   GODOCKER_BIN_DIR   packs the programs of this directory instead of building the working tree
#   PREVIOUS_BIN_DIR   the same for the previous commit
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/../.."
source packaging/env.sh

ALL_STAGES='node soft-reboot nfs hosts lab install install-previous upgrade certificates storage
    head-only backup replace recover restore remove'
# The pattern of the stages that start fresh machines.
FRESH_STAGES='@(node|soft-reboot|nfs|hosts|lab|install|install-previous)'
MACHINE=packaging/vm/machine.sh
PACKAGES=$GODOCKER_CACHE/vm/packages
# What later stages need to know about the cluster, a transcript of the examples, and journals.
STATE=$GODOCKER_CACHE/vm/state
# Directory of the scripts in the machines.
CHECKS=/opt/checks
# Lower than every release, because two commits usually have the same version.
PREVIOUS_VERSION=0~previous

log() { printf '\n== %s (%s s so far)\n' "$*" "$SECONDS"; }
fail() { printf 'make test-vm: %s\n' "$@" >&2; exit 1; }

source packaging/vm/expect.sh
source packaging/vm/guide.sh
source packaging/vm/cluster.sh
source packaging/vm/install.sh
source packaging/vm/lab.sh
source packaging/vm/hosts.sh
source packaging/vm/maintenance.sh
source packaging/vm/recovery.sh

# Builds the packages of the source tree $1 in $PACKAGES/$2, and copies its handbook there.
build_packages() {
    rm -rf "${PACKAGES:?}/$2"
    PACKAGE_FORMATS=deb "$1/packaging/package.sh" "$PACKAGES/$2"
    cp --recursive "$1/docs/src/admin" "$PACKAGES/$2/handbook"
}

build_previous_packages() {
    local commit=${PREVIOUS:-$(packaging/last-release.sh)} tree=$GODOCKER_CACHE/vm/previous-source
    export PACKAGE_VERSION=$PREVIOUS_VERSION
    git cat-file -e "$commit:packaging/package.sh" ||
        fail "cannot build packages of $commit: set PREVIOUS to a commit with packaging/package.sh"
    rm -rf "$tree"
    git worktree add --quiet --force --detach "$tree" "$commit"
    # A target directory of its own: cargo takes files of two trees for the same, by their times.
    GODOCKER_BIN_DIR=${PREVIOUS_BIN_DIR:-} CARGO_TARGET_DIR=$GODOCKER_CACHE/vm/previous-target \
        build_packages "$tree" previous
    git worktree remove --force "$tree"
}

# Runs a step of checks.sh. Later steps run even if it fails.
check_node() {
    log "node: $*"
    on node1 "$CHECKS/checks.sh $*" || expect "checks.sh $*" passed failed
}

stage_node() {
    local runtime
    "$MACHINE" create node1
    start_machines node1
    download_packages current node1
    check_node install
    for runtime in docker process; do
        check_node jobs "$runtime"
    done
    for runtime in docker process; do
        check_node prereboot "$runtime"
        "$MACHINE" reboot node1
        check_node shutdown
        check_node postreboot
    done
    check_node prereboot process
    "$MACHINE" reset node1
    check_node postreboot
}

stage_soft_reboot() {
    local runtime
    "$MACHINE" create node1
    SUITE=trixie start_machines node1
    download_packages current node1
    check_node install
    for runtime in docker process; do
        check_node prereboot "$runtime"
        "$MACHINE" soft_reboot node1
        check_node postreboot
    done
}

stage_nfs() {
    local runtime
    "$MACHINE" create node1
    start_machines node1
    download_packages current node1
    check_node install
    check_node nfs_server
    for runtime in docker process; do
        check_node nfs_study "$runtime"
    done
}

clean_up() {
    local status=$? host
    if [ "$status" != 0 ]; then
        for host in $("$MACHINE" list); do
            on "$host" journalctl --no-pager >"$STATE/$host.journal" || true
        done
        echo "make test-vm: FAILED; the transcript and journals are in $STATE" >&2
    fi
    [ "${KEEP:-no}" = yes ] || "$MACHINE" destroy
}

read -r -d '' -a stages <<<"${*:-$ALL_STAGES}" || true
for stage in "${stages[@]}"; do
    declare -F "stage_${stage//-/_}" >/dev/null ||
        fail "unknown stage $stage: use some of $(xargs <<<"$ALL_STAGES")"
done
# shellcheck disable=SC2053 # a pattern
if [[ ${stages[0]} != $FRESH_STAGES && -z $("$MACHINE" list) ]]; then
    fail "stage ${stages[0]} needs a cluster: put the stage install before it"
fi

log build
packaging/setup.sh vm
build_packages . current
[[ " ${stages[*]} " != *' install-previous '* ]] || (build_previous_packages)

# shellcheck disable=SC2053 # a pattern
[[ ${stages[0]} != $FRESH_STAGES ]] || rm -rf "$STATE"
mkdir -p "$STATE"
touch "$STATE"/{ca,examples-run}
trap clean_up EXIT
for stage in "${stages[@]}"; do
    log "$stage"
    "stage_${stage//-/_}"
done

log result
not_run=$(examples_not_run | xargs)
if [ $# = 0 ]; then
    expect 'examples of the handbook that did not run' '' "$not_run"
else
    echo "examples of the handbook that did not run: ${not_run:-none}"
fi
[ "$failures" = 0 ] || fail "$failures checks failed: see the lines with FAIL above"
echo "make test-vm: all checks passed in $SECONDS s"
