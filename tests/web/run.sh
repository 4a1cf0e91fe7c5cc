#!/usr/bin/env bash
# Runs the browser tests. Arguments are those of `playwright test`, e.g. the name of a file.
#
# They run in a network namespace of their own, because Chromium aborts its requests whenever a
# network interface appears, as it does for many containers.
set -euo pipefail
cd "$(dirname "$0")"
export PATH=$PATH:/usr/sbin:/sbin

[ -x node_modules/.bin/playwright ] || { echo "Playwright is missing: run make setup" >&2; exit 1; }
# The namespace has no network to install it. The short tests do not need it.
[[ " $* " == *" --grep=@short "* ]] || ../clients/support/environments.py multiqc >/dev/null
exec unshare --net sh -c 'ip link set lo up && exec node_modules/.bin/playwright test "$@"' sh "$@"
