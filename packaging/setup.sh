#!/usr/bin/env bash
# Prepares a Debian machine for builds and tests: installs missing packages, then provides RocksDB.
#
# Idempotent: if nothing is missing, it installs nothing and needs neither root nor network. Newly
# installed services are not started, and running services are not stopped.
#
#   packaging/setup.sh            all dependencies of `make test`
#   packaging/setup.sh demo       build dependencies and a container engine
#   packaging/setup.sh build      only build dependencies (no container engine)
#   packaging/setup.sh lint       all dependencies of `make check` and `make lint`
#   packaging/setup.sh package    all dependencies of `make package`
#   packaging/setup.sh bench      all dependencies of `make bench`
#   packaging/setup.sh fuzz       build dependencies and those of `make fuzz-api`
#   packaging/setup.sh acme       build dependencies, certbot and the servers that it is tested with
#   packaging/setup.sh vm         build dependencies and those of `make test-vm`
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source packaging/env.sh
export PATH=$PATH:/usr/sbin:/sbin

NEXTEST_VERSION=0.9.143
HYPERQUEUE_VERSION=0.27.0
SNAKEMAKE_VERSION=9.27.2

log() { printf 'setup: %s\n' "$*"; }
fail() { printf 'setup: %s\n' "$@" >&2; exit 1; }

has_command() { command -v "$1" >/dev/null; }

# bindgen loads libclang, which needs the headers of its own clang version.
has_libclang() {
    compgen -G '/usr/lib/llvm-*/lib/libclang*.so*' >/dev/null &&
        compgen -G '/usr/lib/llvm-*/lib/clang/*/include/stddef.h' >/dev/null
}
has_c_headers() { [ -e /usr/include/stdio.h ]; }
has_static_busybox() { has_command busybox && ! ldd "$(command -v busybox)" >/dev/null 2>&1; }
has_keyring() { [ -e /usr/share/keyrings/debian-archive-keyring.gpg ]; }
has_venv() { /usr/bin/python3 -c 'import ensurepip, venv' 2>/dev/null; }
has_fusepy() { /usr/bin/python3 -c 'import fusepy' 2>/dev/null; }
has_aiosmtpd() { /usr/bin/python3 -c 'import aiosmtpd' 2>/dev/null; }
has_certbot_rfc2136() { /usr/bin/python3 -c 'import certbot_dns_rfc2136' 2>/dev/null; }
# If AppArmor is enabled in the kernel, Docker loads a profile before it starts a container.
has_apparmor() {
    [ "$(cat /sys/module/apparmor/parameters/enabled 2>/dev/null)" != Y ] ||
        has_command apparmor_parser
}
has_time_zones() { [ -d /usr/share/zoneinfo ]; }
has_certificates() { [ -e /etc/ssl/certs/ca-certificates.crt ]; }

# condition | Debian package that satisfies it
BUILD='
has_command gcc            | gcc
has_command g++            | g++
has_c_headers              | libc6-dev
has_command make           | make
has_command pkg-config     | pkg-config
has_command git            | git
has_libclang               | libclang-dev
has_certificates           | ca-certificates
has_command patchelf       | patchelf
has_command npm            | npm
'
ENGINE='
has_command dockerd        | docker.io
has_command docker         | docker.io
has_command containerd     | containerd
has_command runc           | runc
has_apparmor               | apparmor
has_command iptables       | iptables
has_command ip             | iproute2
has_command unshare        | util-linux
has_command mount          | mount
has_command curl           | curl
has_command ps             | procps
has_command jq             | jq
has_command tar            | tar
has_static_busybox         | busybox-static
has_command debootstrap    | debootstrap
has_keyring                | debian-archive-keyring
'

TEST='
has_command faketime       | faketime
has_command strace         | strace
has_command nft            | nftables
has_command losetup        | mount
has_command mkfs.ext4      | e2fsprogs
has_command mkfs.xfs       | xfsprogs
has_command unzip          | unzip
has_command pzstd          | zstd
has_command musl-gcc       | musl-tools
has_command slapd          | slapd
has_command ldapwhoami     | ldap-utils
has_command sslscan        | sslscan
has_command ssh            | openssh-client
has_command ssh-audit      | ssh-audit
has_command rsync          | rsync
has_command podman         | podman
has_command systemd-analyze | systemd
has_command chromium       | chromium
has_fusepy                 | python3-fusepy
has_aiosmtpd               | python3-aiosmtpd
has_venv                   | python3-venv
has_command tinyproxy      | tinyproxy-bin
has_command haproxy        | haproxy
has_command docker-registry | docker-registry
has_command bindfs         | bindfs
has_command openssl        | openssl
has_command mpirun.openmpi | openmpi-bin
test -d /usr/share/lmod    | lmod
has_command curl           | curl
has_command jq             | jq
'

ACME='
has_command pebble         | pebble
has_command knotd          | knot
has_command certbot        | certbot
has_certbot_rfc2136        | python3-certbot-dns-rfc2136
'

LINT='
has_command shellcheck     | shellcheck
has_command xz             | xz-utils
has_venv                   | python3-venv
'

PACKAGE='
has_command strip          | binutils
has_command dpkg-deb       | dpkg
has_command rpmbuild       | rpm
has_command lintian        | lintian
has_command rpmlint        | rpmlint
has_command systemd-analyze | systemd
has_command jq             | jq
has_command mount          | mount
has_time_zones             | tzdata
'

BENCH='
test -x /usr/sbin/nginx    | nginx
test -x /usr/bin/time      | time
has_command etcd           | etcd-server
has_command h2load         | nghttp2-client
has_command perf           | linux-perf
has_venv                   | python3-venv
'

FUZZ='
has_command jq             | jq
has_venv                   | python3-venv
'

VM='
has_command strip          | binutils
has_command jq             | jq
has_command unshare        | util-linux
has_command mkfs.ext4      | e2fsprogs
has_command tar            | tar
has_command ssh            | openssh-client
has_static_busybox         | busybox-static
has_command debootstrap    | debootstrap
has_keyring                | debian-archive-keyring
'

# Prints the packages of table $1 whose condition is false, without duplicates.
missing_packages() {
    local condition package
    while IFS='|' read -r condition package; do
        [ -n "$condition" ] || continue
        # shellcheck disable=SC2086 # the condition is a function and its argument
        $condition || echo "${package# }"
    done <<<"$1" | awk '!seen[$0]++'
}

# Runs a command as root, with sudo if necessary.
as_root() {
    if [ "$(id -u)" = 0 ]; then
        "$@"
    else
        sudo "$@"
    fi
}

# Fails with instructions if the packages $@ cannot be installed from here.
check_can_install() {
    has_command apt-get || fail "missing packages: $*" \
        "apt-get not found: install your distribution's equivalents, then run this again"
    [ "$(id -u)" = 0 ] || has_command sudo || fail "missing packages: $*" \
        "installing them requires root or sudo: ask an administrator to run" \
        "  apt-get install --no-install-recommends $*"
}

# Installs a policy-rc.d that stops apt from starting services, unless one exists. It applies only
# while this process is alive, so that it has no effect if `kill -9` leaves it behind.
block_service_starts() {
    local policy=/usr/sbin/policy-rc.d mark='made by packaging/setup.sh' started
    if [ -e "$policy" ] && ! grep -q "$mark" "$policy"; then
        return
    fi
    started=$(awk '{ print $22 }' "/proc/$$/stat")
    as_root tee "$policy" >/dev/null <<POLICY
#!/bin/sh
# $mark, process $$: blocks service starts while packages are installed.
[ "\$(awk '{ print \$22 }' /proc/$$/stat 2>/dev/null)" != $started ] || exit 101
POLICY
    as_root chmod 755 "$policy"
    trap 'as_root rm -f /usr/sbin/policy-rc.d' EXIT
}

apt_install() {
    as_root env DEBIAN_FRONTEND=noninteractive \
        apt-get install --yes --quiet --no-install-recommends "$@"
}

# The tests start their own servers, so those among the packages $@ must not start at boot.
disable_servers() {
    local package
    for package in "${@%-server}"; do
        if [[ $package =~ ^(etcd|haproxy|nginx|knot|slapd|docker-registry)$ ]] &&
            has_command systemctl; then
            as_root systemctl --quiet disable "$package" || log "cannot disable $package.service"
        fi
    done
}

# Runs apt-get update if apt does not know one of the packages $@.
refresh_lists() {
    local package
    for package in "$@"; do
        if [[ $(LC_ALL=C apt-cache policy "$package" 2>/dev/null) != *'Candidate: '[0-9]* ]]; then
            log "package $package not found in the package lists: running apt-get update"
            as_root apt-get update --quiet || fail "apt-get update failed" \
                "check the network and the mirrors in /etc/apt"
            return
        fi
    done
}

install_missing() {
    local packages
    mapfile -t packages < <(missing_packages "$1")
    [ "${#packages[@]}" -gt 0 ] || { log "packages: all installed"; return 0; }
    log "packages to install: ${packages[*]}"
    check_can_install "${packages[@]}"
    block_service_starts
    refresh_lists "${packages[@]}"
    if ! apt_install "${packages[@]}"; then
        log "apt-get install failed: retrying with new package lists"
        as_root apt-get update --quiet || true
        apt_install "${packages[@]}" || fail "installation failed: ${packages[*]}" \
            "see the messages of apt above; check the network, then run this again"
    fi
    disable_servers "${packages[@]}"
    mapfile -t packages < <(missing_packages "$1")
    [ "${#packages[@]}" = 0 ] || fail "still missing after installation: ${packages[*]}"
}

# Checks the Rust toolchain. Never installs one, because it belongs to the user.
check_rust() {
    local required installed
    has_command cargo || fail "cargo not found on PATH" \
        "install Rust with rustup (https://rustup.rs), open a new shell, and run this again"
    required=$(sed -n 's/^rust-version = "\(.*\)"/\1/p' Cargo.toml)
    installed=$(rustc --version 2>/dev/null | cut -d' ' -f2) || true
    [ -n "$installed" ] || fail "rustc does not run" \
        "with rustup: rustup toolchain install (reads rust-toolchain.toml)"
    [ "$(printf '%s\n' "$required" "$installed" | sort -V | head -n 1)" = "$required" ] ||
        fail "rustc $installed is too old: $required is required" "with rustup: rustup update"
    if ! cargo fmt --version >/dev/null 2>&1 || ! cargo clippy --version >/dev/null 2>&1; then
        fail "rustfmt or clippy is missing" "with rustup: rustup component add rustfmt clippy"
    fi
    log "rust: $installed"
}

# Checks Node.js, which runs the browser tests and their linter. Debian 12 has an older one.
check_node() {
    local required installed
    required=$(sed -n 's/.*"node": *">=\([0-9]*\)".*/\1/p' tests/web/package.json)
    installed=$(node --print process.versions.node)
    [ "${installed%%.*}" -ge "$required" ] ||
        fail "Node.js $installed is too old: $required is required" \
            "install it from https://nodejs.org, open a new shell, and run this again"
    log "node: $installed"
}

install_nextest() {
    log "compiling cargo-nextest (once, some minutes)"
    env -u CARGO_TARGET_DIR cargo install --locked --debug --root "$GODOCKER_CACHE" \
        "cargo-nextest@$NEXTEST_VERSION" ||
        fail "cannot install cargo-nextest: see https://nexte.st for other ways"
}

# Unpacks Prometheus and promtool to the cache. Installing the package would enable a server.
install_promtool() {
    local dir
    log "downloading promtool (once)"
    has_command apt-get || fail "promtool not found: install Prometheus, then run this again"
    refresh_lists prometheus
    dir=$(mktemp --directory)
    (cd "$dir" && apt-get download --quiet -o APT::Sandbox::User=root prometheus) ||
        fail "cannot download the package prometheus: run apt-get update, then run this again"
    dpkg --extract "$dir"/*.deb "$dir"
    install -D --target-directory "$GODOCKER_CACHE/bin" "$dir"/usr/bin/{promtool,prometheus}
    rm -rf "$dir"
}

# Installs the npm packages of the tests in the clone, unless they are there for this lock file.
install_browser_tests() {
    [ ! tests/web/node_modules/.package-lock.json -nt tests/web/package-lock.json ] || return 0
    log "installing the packages of the browser tests"
    npm ci --prefix tests/web --ignore-scripts --no-audit --no-fund --prefer-offline ||
        fail "npm ci failed in tests/web: check the network, then run this again"
}

# Installs version $2 of the package $1, with which the benchmarks compare, unless it is there.
install_peer() {
    local venv=$GODOCKER_CACHE/$1
    [ -x "$venv/bin/pip" ] || /usr/bin/python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "$1==$2" ||
        fail "cannot install $1 from PyPI: check the network, then run this again"
}

main() {
    case ${1:-all} in
        all) install_missing "$BUILD$ENGINE$LINT$TEST" ;;
        demo) install_missing "$BUILD$ENGINE" ;;
        build) install_missing "$BUILD" ;;
        lint) install_missing "$BUILD$LINT" ;;
        package) install_missing "$BUILD$PACKAGE" ;;
        bench) install_missing "$BUILD$ENGINE$BENCH" ;;
        fuzz) install_missing "$BUILD$FUZZ" ;;
        acme) install_missing "$BUILD$ACME" ;;
        vm) install_missing "$BUILD$VM" ;;
        *) fail "usage: packaging/setup.sh [demo|build|lint|package|bench|fuzz|acme|vm]" ;;
    esac
    check_rust
    if [[ ${1:-all} == all || $1 == lint ]]; then
        check_node
        has_command cargo-nextest || install_nextest
        install_browser_tests
    fi
    if [ "${1:-all}" = all ]; then
        { has_command promtool && has_command prometheus; } || install_promtool
        tests/clients/support/environments.py
        packaging/current-engine.sh install
        for package in minio-server uv micromamba pixi; do packaging/conda.sh "$package"; done
    fi
    if [ "${1:-all}" = bench ]; then
        install_peer hyperqueue "$HYPERQUEUE_VERSION"
        install_peer snakemake "$SNAKEMAKE_VERSION"
    fi
    packaging/rocksdb.sh
}

main "$@"
