#!/usr/bin/env bash
# Runs `make ARG…` in Debian 12 on a hosted runner. The container is privileged and shares the
# cgroups of the runner, because the tests start engines and sandboxes.
set -euo pipefail
cd "$(dirname "$0")/.."

: "${GITHUB_ACTIONS:?this script is only for a runner that is discarded afterwards}"
rust=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
node=$(dirname "$(dirname "$(command -v node)")")
# Builds need the space of these.
sudo rm -rf /usr/local/lib/android /usr/share/dotnet
# Apptainer creates user namespaces without root, which Ubuntu 24.04 restricts.
sudo sysctl --write kernel.apparmor_restrict_unprivileged_userns=0
sudo install -d -m 1777 /mnt/tmp
exec docker run --rm --init --privileged --cgroupns host --env CI --workdir /source \
    --volume "$PWD:/source" --volume /mnt/godocker:/var/cache/godocker --volume /mnt/tmp:/tmp \
    --volume /mnt/godocker/crates:/usr/local/cargo/registry \
    --env GODOCKER_TEST_LOGS=/var/cache/godocker/test-logs --volume "$node:/opt/node:ro" \
    --volume "$(command -v micromamba):/usr/local/bin/micromamba:ro" "rust:$rust-bookworm" \
    sh -ec 'git config --global safe.directory "*"
        mount --make-rshared /
        export PATH=/opt/node/bin:$PATH
        rustup component add rustfmt clippy
        exec make "$@"' - "$@"
