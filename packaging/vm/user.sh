#!/usr/bin/env bash
# The work of a user in the stage `lab` of `make test-vm`. Runs on the workstation.
#
#   user.sh prepare     as root: the account, the default image, and an index of packages
#   user.sh work        as that user, after a login
#
# shellcheck disable=SC2016 # jobs expand their own variables
set -euo pipefail
HERE=$(dirname "$0")
# shellcheck source=expect.sh
source "$HERE/expect.sh"

prepare() {
    useradd --create-home --uid 1002 --groups docker ada
    docker import --change 'ENV PATH=/usr/bin:/bin' "$HERE/python.tar" python:3.13
    systemd-run --working-directory "$HERE" python3 -c 'from package_server import *; import pathlib
server = PackageServer(pathlib.Path("/tmp/packages"))
server.add_wheel("tabulate", "1.0")
server.serve_forever()'
}

run() { goctl run --quiet --image busybox:1.37 --mem 64M "$@"; }

work() {
    cd "$(mktemp --directory)"
    expect 'Debian' 13 "$(cut -d. -f1 /etc/debian_version)"
    python3 "$HERE/everyday.py" /usr/share/doc/godocker/docs everyday
    cd everyday
    expect 'cores' '1 2' "$(run --cpu 1 -- nproc) $(run --cpu 2 -- nproc)"
    expect 'scratch' 'fits full' "$(run --scratch 20M --wrap 'cd $TMPDIR
        head -c 19000000 /dev/zero >a && echo fits; cp a b 2>/dev/null || echo full' | xargs)"
    head -c 20M /dev/zero >data/large
    # The number is OVERLAYFS_SUPER_MAGIC.
    expect 'each task has an overlay of its own' '794c7630 794c7630' \
        "$(run --upload data --array 1-2%1 --wrap 'rm data/large && stat -f -c %t .' | xargs)"
    run --mem auto --wrap 'dd if=/dev/zero bs=1100M count=1 | (head -c 1; sleep 10) >/dev/null'
    expect 'automatic memory' 'its memory has grown in place from 1G' "$(field last .message)"
    mkdir image
    printf 'FROM busybox:1.37\nENV OWN=yes\nCOPY Dockerfile /\n' >image/Dockerfile
    expect 'an own image' yes "$(run --image ./image/Dockerfile --wrap 'echo $OWN </Dockerfile')"
    run --volume notebooks --wrap 'echo kept >/srv/notebooks/note'
    expect 'the directory for notebooks' kept "$(cat /srv/notebooks/ada/note)"
    [ "$failures" = 0 ]
}

"$1"
