#!/usr/bin/env bash
# Takes pictures of all pages of the web UI. Called by `make screenshots`.
#
# All of them, in both themes and on a phone, go to $GODOCKER_CACHE/screenshots. Those that the
# handbook shows are replaced in docs/src/screenshots.
set -euo pipefail
cd "$(dirname "$0")/.."
source packaging/env.sh

cargo build --locked --profile test --workspace --bins
engine=$(packaging/docker.sh start)
eval "$engine"
export DOCKER_HOST GODOCKER_BIN_DIR=$CARGO_TARGET_DIR/debug SCREENSHOTS=$GODOCKER_CACHE/screenshots
packaging/images.sh godocker/busybox:1 godocker/python:3
tests/web/run.sh screenshots
PICTURES=$SCREENSHOTS/light tests/web/run.sh analyses --grep=@short
grep -rhoP '[(/]screenshots/\K[^)]+' README.md docs/src | while read -r name; do
    cp "$SCREENSHOTS/light/$name" docs/src/screenshots/
done
echo "screenshots: $SCREENSHOTS"
