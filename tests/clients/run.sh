#!/usr/bin/env bash
# Runs the tests with third-party clients. Arguments are those of pytest, e.g. the name of a file.
#
# Needs root, the programs in GODOCKER_BIN_DIR, and a Docker engine in DOCKER_HOST.
set -euo pipefail
cd "$(dirname "$0")"
source ../../packaging/env.sh
export PATH=$PATH:/usr/sbin:/sbin PYTHONPYCACHEPREFIX=$GODOCKER_CACHE/pycache

environment=$(support/environments.py pytest)
exec "$environment/bin/pytest" "${@#tests/clients/}"
