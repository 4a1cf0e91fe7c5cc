#!/usr/bin/env bash
# Tests GO-Docker as a systemd service on Debian 12 with cgroup v2. Called by `make test-vm`.
#
# Builds the programs, boots a VM (machine.sh), installs them with the unit in packaging/systemd,
# and runs checks.sh in the VM. KEEP=yes keeps the VM running afterwards. GODOCKER_BIN_DIR selects
# programs that are already built.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/../.."

# Directory of the checks in the VM.
CHECKS=/opt/checks
machine=packaging/vm/machine.sh
failed=()

log() { printf '\n== %s (%s s so far)\n' "$*" "$SECONDS"; }

clean_up() {
    rm -rf "$files"
    [ "${KEEP:-no}" = yes ] || "$machine" stop
}

# Copies the files to install, and those that the checks need, to the directory $1.
stage_files() {
    local program busybox
    for program in goagent goctl; do
        install -D "$bin_dir/$program" "$1/usr/bin/$program"
        strip "$1/usr/bin/$program"
    done
    install -D --mode=644 --target-directory "$1/usr/lib/systemd/system" \
        packaging/systemd/goagent.service
    busybox=$(packaging/images.sh tar godocker/busybox:1)
    install -D --mode=644 "$busybox" "$1$CHECKS/busybox.tar"
    cp --recursive packaging/vm/{checks,guide}.sh docs/src/admin "$1$CHECKS"
}

check() {
    log "$*"
    "$machine" run "$CHECKS/checks.sh" "$@" || failed+=("$*")
}

log "build"
packaging/setup.sh vm
source packaging/env.sh
bin_dir=${GODOCKER_BIN_DIR:-}
if [ -z "$bin_dir" ]; then
    cargo build --locked --workspace --bins
    bin_dir=$CARGO_TARGET_DIR/debug
fi

log "virtual machine"
files=$(mktemp -d)
trap clean_up EXIT
stage_files "$files"
"$machine" start "$files"

check install
for runtime in docker process; do
    check jobs "$runtime"
done
for runtime in docker process; do
    check prereboot "$runtime"
    log "reboot"
    "$machine" reboot
    check postreboot
done
check prereboot process
log "power failure"
"$machine" reset
check postreboot
check guide

echo
if [ "${#failed[@]}" -gt 0 ]; then
    printf 'make test-vm: FAILED: %s\n' "${failed[@]}"
    exit 1
fi
echo "make test-vm: all checks passed in $SECONDS s"
