#!/usr/bin/env bash
# Runs a command against a current Docker engine with the containerd image store. Needs root.
#
#   packaging/current-engine.sh install        download it, once
#   packaging/current-engine.sh run COMMAND…   start it, run the command, and remove it again
#
# The engine comes from Debian's suite ENGINE_SUITE, and is only unpacked into the cache. The
# command finds its socket in DOCKER_HOST and GODOCKER_TEST_DOCKER, and its programs in PATH. Both
# run in a network namespace of their own, so that no other engine is disturbed.
# CONTAINERD_STORE=false selects the classic image store.
set -euo pipefail
shopt -s inherit_errexit
source "$(dirname "$0")/env.sh"

ENGINE_SUITE=${ENGINE_SUITE:-sid}
PREFIX=$GODOCKER_CACHE/engine-$ENGINE_SUITE
START_SECONDS=60

fail() { printf 'current engine: %s\n' "$@" >&2; exit 1; }

install_engine() (
    local libraries loader
    [ ! -e "$PREFIX/complete" ] || return 0
    rm -rf "$PREFIX"
    "$_godocker_here/unpack-debian.sh" "$ENGINE_SUITE" "$PREFIX" \
        docker.io docker-cli containerd runc libc6 libseccomp2 libgcc-s1 ||
        fail "cannot download Docker from Debian $ENGINE_SUITE: check the network"
    cd "$PREFIX"
    # runc needs the C library of its own suite.
    libraries=$PREFIX/usr/lib/$(uname -m)-linux-gnu
    loader=$(compgen -G "$libraries/ld-linux*")
    patchelf --set-interpreter "$loader" --force-rpath --set-rpath "$libraries" usr/sbin/runc
    usr/sbin/dockerd --version >complete
)

# Waits until the command $@ succeeds.
wait_until() {
    local deadline=$((SECONDS + START_SECONDS))
    until "$@" >/dev/null 2>&1; do
        [ "$SECONDS" -lt "$deadline" ] || fail "it did not start:" "$(tail -n 20 "$dir/log")"
        sleep 0.1
    done
}

start() {
    cat >"$dir/containerd.toml" <<TOML
version = 2
root = "$dir/containerd"
state = "$dir/state"
disabled_plugins = ["io.containerd.grpc.v1.cri", "io.containerd.cri.v1.runtime",
    "io.containerd.cri.v1.images", "io.containerd.nri.v1.nri", "io.containerd.internal.v1.opt"]
[grpc]
address = "$dir/containerd.sock"
TOML
    echo "{\"features\": {\"containerd-snapshotter\": ${CONTAINERD_STORE:-true}}}" >"$dir/daemon.json"
    mkdir "$dir/cdi"
    containerd --config "$dir/containerd.toml" >>"$dir/log" 2>&1 &
    daemons=("$!")
    wait_until test -S "$dir/containerd.sock"
    dockerd --config-file "$dir/daemon.json" --host "$DOCKER_HOST" --pidfile "$dir/dockerd.pid" \
        --data-root "$dir/data" --exec-root "$dir/run" --containerd "$dir/containerd.sock" \
        --iptables=false --ip6tables=false --ip-masq=false --ip-forward=false --live-restore \
        --cdi-spec-dir "$dir/cdi" >>"$dir/log" 2>&1 &
    daemons=("$!" "${daemons[@]}")
    wait_until docker version
}

clean_up() {
    local pid
    set +e
    docker ps --all --quiet | xargs --no-run-if-empty docker rm --force >/dev/null
    for pid in "${daemons[@]}"; do
        kill "$pid"
        wait "$pid"
    done
    awk -v below="$dir/" 'index($2, below) == 1 { print $2 }' /proc/mounts | sort -r |
        xargs --no-run-if-empty umount
    rm -rf --one-file-system "$dir"
}

case ${1:-} in
    install) install_engine ;;
    run)
        install_engine
        exec unshare --net "$0" run-isolated "${@:2}"
        ;;
    run-isolated)
        dir=$(mktemp --directory "$GODOCKER_CACHE/engine.XXXXXX")
        daemons=()
        export PATH=$PREFIX/usr/sbin:$PREFIX/usr/bin:$PATH:/usr/sbin:/sbin
        export DOCKER_HOST=unix://$dir/docker.sock GODOCKER_TEST_DOCKER=unix://$dir/docker.sock
        trap clean_up EXIT
        ip link set lo up
        start
        echo "current engine: $(<"$PREFIX/complete")" >&2
        "${@:2}"
        ;;
    *) fail "usage: packaging/current-engine.sh install | run COMMAND…" ;;
esac
