#!/usr/bin/env bash
# Checks the files of the packages.
#
#   packaging/package/check.sh        the systemd unit and goagent.toml, with the goagent in
#                                     GODOCKER_BIN_DIR. Takes a second; part of `make test`.
#   packaging/package/check.sh DIR    the same with the packages in DIR, and also lintian, rpmlint
#                                     and lifecycle.sh. Part of `make package`.
set -euo pipefail
shopt -s inherit_errexit
export LC_ALL=C.UTF-8
dist=${1:+$(realpath "$1")}
cd "$(dirname "$0")/../.."
source packaging/package/stage.sh

# The page that explains each exposure of the unit.
EXPOSURES=docs/src/admin/service.md

log() { printf 'check: %s\n' "$*"; }
fail() { printf 'check: %s\n' "$@" >&2; exit 1; }

# Writes the unit to the directory $1, with the path of the program under test.
write_unit() {
    mkdir -p "$1"
    sed "s|/usr/bin/goagent|$goagent|" packaging/systemd/goagent.service >"$1/goagent.service"
}

# Verifies the unit file $1. systemd-analyze only warns of unknown keys, so any output about the
# unit counts as a failure.
verify_unit() {
    local output
    output=$(systemd-analyze verify --man=no --recursive-errors=no "$1" 2>&1) ||
        fail "systemd-analyze verify: $output"
    ! grep -F "${1##*/}" <<<"$output" || fail "systemd-analyze verify warns: see above"
}

check_units() {
    local exposures name
    write_unit "$work/node"
    verify_unit "$work/node/goagent.service"
    write_unit "$work/head"
    put packaging/systemd/head-only.conf "$work/head/goagent.service.d/head-only.conf"
    verify_unit "$work/head/goagent.service"
    verify_unit packaging/systemd/godocker.slice
    verify_unit packaging/systemd/godocker-shutdown.service

    exposures=$(systemd-analyze security --offline=true --json=short "$work/node/goagent.service" |
        jq --raw-output '.[] | select(.exposure != null) | .name')
    [ -n "$exposures" ] || fail "systemd-analyze security has reported nothing"
    while read -r name; do
        grep -qF "\`$name\`" "$EXPOSURES" ||
            fail "goagent.service has the exposure $name: remove it, or explain it in $EXPOSURES"
    done <<<"$exposures"
    log "unit: valid, and its $(wc -l <<<"$exposures") exposures are explained"
}

# goagent must accept the file as it is, and with all keys uncommented.
check_config() {
    local file keys
    config_file >"$work/installed.toml"
    sed -E 's/^#([a-z_]+\.[a-z0-9_]+ = )/\1/' "$work/installed.toml" >"$work/uncommented.toml"
    for file in installed uncommented; do
        "$goagent" --config "$work/$file.toml" package cluster-versions >/dev/null
    done
    ! grep '^[^#]' "$work/installed.toml" || fail "goagent.toml must only have comments"
    ! grep '^#[^ #]' "$work/uncommented.toml" || fail "goagent.toml has malformed keys"
    keys=$(grep -c '^[a-z]' "$work/uncommented.toml") || fail "goagent.toml has no keys"
    log "goagent.toml: $keys keys"
}

check_packages() {
    (cd "$dist" && sha256sum --check --quiet SHA256SUMS)
    lintian --allow-root --fail-on error,warning "$dist"/godocker-*.deb
    log "lintian: no errors or warnings"
    rpmlint --config packaging/package/rpm/rpmlint.toml "$dist"/godocker-*.rpm
    if [ "$(id -u)" = 0 ]; then
        packaging/package/lifecycle.sh "$dist"
    else
        log "not root: installation, upgrade and removal were not tested"
    fi
}

work=$(mktemp --directory)
trap 'rm -rf "$work"' EXIT
if [ -n "$dist" ]; then
    dpkg-deb --extract "$dist"/godocker-agent_*.deb "$work/agent"
    goagent=$work/agent/usr/bin/goagent
else
    goagent=${GODOCKER_BIN_DIR:?set it to the directory of goagent, or name a directory}/goagent
fi
check_units
check_config
[ -z "$dist" ] || check_packages
