#!/usr/bin/env bash
# Prints the commit of the newest release in tests/releases.
set -euo pipefail
cd "$(dirname "$0")/../tests/releases"
sed -n 's/.*"commit": "\(.*\)".*/\1/p' "$(printf '%s\n' */release.json | sort -V | tail -n 1)"
