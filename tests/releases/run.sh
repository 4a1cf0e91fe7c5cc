#!/usr/bin/env bash
# Runs a Python module in this directory, with the programs in GODOCKER_BIN_DIR: see README.md.
#
#   tests/releases/run.sh pytest test_data.py
set -euo pipefail
cd "$(dirname "$0")"
source ../../packaging/env.sh
export PATH=$PATH:/usr/sbin:/sbin PYTHONPYCACHEPREFIX=$GODOCKER_CACHE/pycache
export PYTHONPATH=$PWD/../clients:$PWD/../site PYTEST_ADDOPTS='-p no:cacheprovider --tb=short -rs'
export GODOCKER_BIN_DIR=${GODOCKER_BIN_DIR:-$CARGO_TARGET_DIR/debug}

environment=$(../clients/support/environments.py pytest)
exec "$environment/bin/python" -m "$@"
