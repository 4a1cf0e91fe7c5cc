#!/usr/bin/env bash
# Tests the files of `make clients` in dist/: the wheel for Linux, and goctl for Windows under Wine.
# Called by `make test-clients`. Arguments are those of pytest.
#
# Needs what tests/site/run.sh needs.
set -euo pipefail
cd "$(dirname "$0")/../.."
source packaging/env.sh

# The Wine of Debian 12 lacks a library that Rust's programs need for random numbers.
WINE_SUITE=trixie
export WINE_ROOT=$GODOCKER_CACHE/wine-$WINE_SUITE

install_wine() {
    local program libraries=$WINE_ROOT/usr/lib/x86_64-linux-gnu
    local zlib=$libraries/wine/x86_64-windows/zlib1.dll
    [ ! -e "$WINE_ROOT/complete" ] || return 0
    rm -rf "$WINE_ROOT"
    packaging/unpack-debian.sh "$WINE_SUITE" "$WINE_ROOT" \
        wine64 libwine libz-mingw-w64 libc6 libgcc-s1 libunwind8 liblzma5
    # They need the C library of their own suite.
    for program in "$WINE_ROOT"/usr/lib/wine/{wine64,wineserver64}; do
        patchelf --set-interpreter "$libraries/ld-linux-x86-64.so.2" \
            --force-rpath --set-rpath "$libraries" "$program"
    done
    # Debian's Wine finds these two only in /usr.
    ln --symbolic . "$WINE_ROOT/usr/share/wine/wine"
    ln --symbolic --force wineserver64 "$WINE_ROOT/usr/lib/wine/wineserver"
    # Wine loads a library from its own directory only if that has this mark.
    cp "$WINE_ROOT/usr/x86_64-w64-mingw32/lib/zlib1.dll" "$zlib"
    printf 'Wine builtin DLL\0' | dd of="$zlib" bs=1 seek=64 conv=notrunc status=none
    touch "$WINE_ROOT/complete"
}

install_wine
# The tests have no network, so the dependencies of the wheel are fetched before.
export WHEELS=$GODOCKER_CACHE/clients-wheels
python3 -m pip download --quiet --dest "$WHEELS" dist/godocker-*-any.whl
exec tests/site/run.sh --config-file pytest.ini --override-ini pythonpath=. ../laptops "$@"
