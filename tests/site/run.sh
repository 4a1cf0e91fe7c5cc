#!/usr/bin/env bash
# Runs pytest in this directory, against a current Docker engine in a network namespace. Needs root.
#
#   tests/site/run.sh test_accidents.py -m 'not long'
set -euo pipefail
cd "$(dirname "$0")"
source ../../packaging/env.sh
export PYTHONPATH=$PWD/../clients:$PWD/../releases PYTHONPYCACHEPREFIX=$GODOCKER_CACHE/pycache
export GODOCKER_BIN_DIR=${GODOCKER_BIN_DIR:-$CARGO_TARGET_DIR/debug}

environment=$(../clients/support/environments.py pytest)
# The namespace has no network to install these.
python3 -c 'from support.packages import installed; installed()'
../../packaging/images.sh tar godocker/python:3 >/dev/null
exec ../../packaging/current-engine.sh run "$environment/bin/pytest" "$@"
