#!/usr/bin/env bash
# Runs checks of cargo-deny, as configured in deny.toml. Installs it if it is missing.
#
#   packaging/deny.sh licenses|sources|advisories…
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/env.sh

VERSION=0.19.0
prefix=$GODOCKER_CACHE/cargo-deny-$VERSION
if [ ! -x "$prefix/bin/cargo-deny" ]; then
    if command -v micromamba >/dev/null; then
        micromamba create --quiet --yes --prefix "$prefix" -c conda-forge "cargo-deny=$VERSION"
    else
        env -u CARGO_TARGET_DIR cargo install --locked --debug --root "$prefix" "cargo-deny@$VERSION"
    fi
fi
exec "$prefix/bin/cargo-deny" --locked check "$@"
