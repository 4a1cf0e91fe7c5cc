#!/usr/bin/env bash
# Submits jobs until the file /root/load/stop exists. Runs in a machine, during the upgrade.
#
# Appends the ID of each accepted job to /root/load/accepted, and each failure to /root/load/failed.
# Only goctl retries. Each run of a job appends its ID to /srv/evidence/runs on its node.
set -euo pipefail

# The other jobs use warm containers, which cost less.
FRESH_CONTAINER_EVERY=5
PAUSE_SECONDS=0.2
[ "$(systemd-detect-virt)" != qemu ] || PAUSE_SECONDS=15

cd /root/load
for ((count = 0; ; count++)); do
    [ ! -e stop ] || break
    container=--warm
    ((count % FRESH_CONTAINER_EVERY)) || container=--fresh
    # shellcheck disable=SC2016 # expanded by the job's shell
    goctl -q submit --image busybox:1.37 --cpu 0.5 --mem 32M --volume evidence --tag load \
        "$container" --wrap 'echo $GO_JOB_ID >>/evidence/runs' >>accepted 2>error ||
        echo "exit code $?: $(<error)" >>failed
    sleep "$PAUSE_SECONDS"
done
