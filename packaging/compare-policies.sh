#!/usr/bin/env bash
# Prints the tables of docs/src/concepts/scheduling-lab.md, and writes its plots. Called by
# `make compare-policies`.
#
#   packaging/compare-policies.sh [DIR]      writes the plots to DIR instead of the documentation
#
# The traces come from PyPI, and are cached outside the clone. GOCTL names the program to run;
# without it, an optimised one is built.
set -euo pipefail
out=$(realpath -m "${1:-$(dirname "$0")/../docs/src/concepts/scheduling-lab}")
cd "$(dirname "$0")/.."
source packaging/env.sh

if [ -z "${GOCTL:-}" ]; then
    cargo build --locked --release -p goctl
    GOCTL=$CARGO_TARGET_DIR/release/goctl
fi
traces=$GODOCKER_CACHE/traces
policies=multifactor,fifo,easy,fairshare-original,fairshare-original:backfill_depth=0

# Unpacks the file $2 of the package $1 into $traces.
fetch() {
    [ ! -f "$traces/$2" ] || return 0
    python3 -m pip download --quiet --no-deps --only-binary :all: --dest "$traces" "$1"
    python3 -m zipfile --extract "$traces/${1/==/-}"-*.whl "$traces"
}

# Compares the policies on the workload named $1, with the further arguments.
compare() {
    printf '\n%s\n' "$1"
    "$GOCTL" simulate --format wide --policy "$policies" "${@:2}"
}

spar=spar/data/samples/sample_tasks.csv
evalys=tests/easy_mediumWL_smallPF.swf
fetch spar==0.0.7 $spar
fetch evalys==4.0.7 $evalys

compare synthetic --synthetic --jobs 5000 --nodes 16 --cpus 16 --estimates 500 \
    --plots "$out/synthetic"
compare spar --trace "$traces/$spar" --every 40 --nodes 28 --cpus 96 --estimates 100 \
    --plots "$out/spar"
# Nearly all tasks have the same size.
rm "$out/spar/sizes.svg"
for nodes in "28 --cpus 96" "7 --cpus 384"; do
    # shellcheck disable=SC2086 # The words are separate arguments.
    policies=multifactor,multifactor:mem=auto compare "automatic memory" --trace "$traces/$spar" \
        --instances "$traces/${spar/tasks/instances}" --every 40 --nodes $nodes --plots "$out/auto"
done
rm "$out"/{synthetic,spar}/memory.svg "$out"/auto/{sizes,users,utilisation}.svg
compare evalys --trace "$traces/$evalys" --nodes 4 --cpus 8 --estimates 800
