#!/usr/bin/env bash
# Checks or fixes the format and the lints of Python files, as configured in ruff.toml.
#
#   packaging/ruff.sh check|fix [PATH…]      default: all files of the project
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/env.sh
export RUFF_NO_CACHE=true

ruff=$(tests/clients/support/environments.py tools)/bin/ruff
case ${1:-} in
    check) "$ruff" format --diff "${@:2}" && "$ruff" check "${@:2}" ;;
    fix) "$ruff" check --fix-only "${@:2}" && "$ruff" format "${@:2}" && "$ruff" check "${@:2}" ;;
    *) echo "usage: packaging/ruff.sh check|fix [PATH…]" >&2; exit 2 ;;
esac
