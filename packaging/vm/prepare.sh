#!/usr/bin/env bash
# Prepares a fresh machine for `make test-vm`. Runs in it, and installs nothing of GO-Docker.
set -euo pipefail

# There is no registry, so the image of the handbook is imported.
docker import --change 'CMD ["/bin/sh"]' --change 'ENV PATH=/bin:/usr/bin' \
    "$(dirname "$0")/busybox.tar" busybox:1.37 >/dev/null
# A volume in which jobs leave evidence that does not depend on the records of the cluster.
mkdir --mode=777 /srv/evidence

# On an emulated CPU: fewer heartbeats, and no bridge network for the probes of the engine. In a
# drop-in, so that goagent.toml stays as the package installs it.
[ "$(systemd-detect-virt)" = qemu ] || exit 0
mkdir /etc/systemd/system/goagent.service.d
cat >/etc/systemd/system/goagent.service.d/emulation.conf <<'TEXT'
[Service]
Environment=GODOCKER_RUNTIME__DOCKER_NETWORK=host
Environment=GODOCKER_RAFT__HEARTBEAT_INTERVAL_MS=1000
Environment=GODOCKER_RAFT__ELECTION_TIMEOUT_MIN_MS=3000
Environment=GODOCKER_RAFT__ELECTION_TIMEOUT_MAX_MS=5000
TEXT
