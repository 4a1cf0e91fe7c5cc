#!/usr/bin/env bash
# Installs a package of conda-forge to GODOCKER_CACHE/conda/PACKAGE, unless it is there.
#
#   packaging/conda.sh PACKAGE
#
# Without micromamba, the tests that need the package are skipped. In CI that is an error.
set -euo pipefail
source "$(dirname "$0")/env.sh"

package=${1:?usage: packaging/conda.sh PACKAGE}
prefix=$GODOCKER_CACHE/conda/$package
if compgen -G "$prefix/conda-meta/$package-*.json" >/dev/null; then
    exit 0
elif command -v micromamba >/dev/null; then
    micromamba create --quiet --yes --prefix "$prefix" -c conda-forge "$package"
else
    echo "setup: micromamba not found: the tests that need $package will be skipped" >&2
    [ -z "${CI:-}" ]
fi
