#!/usr/bin/env bash
# Mutation testing: applies known bugs one at a time and checks that the tests catch each.
#
#   packaging/mutants.sh [NAME…]      all of tests/mutants/*.patch, or only those named
#
# Each patch begins with a description of the bug, and then
#   layer: PACKAGE TARGET [FILTER]   the tests that must fail (TARGET `lib` or `bins`: unit tests)
#   caught by: REGEX                 the message with which they must fail
# Of a suite of site or client tests, only the pytest function runs that REGEX names.
# These tests must first pass without any mutant, so that no other failure counts as a catch.
#
# Tests the last commit, not the working tree, in a temporary worktree. The worktree always has the
# same path, and the target directory is kept, so each mutant recompiles only what it changes. The
# target directory must not be shared: cargo compares paths and modification times, and could reuse
# the output of a mutant in a later build.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source packaging/env.sh
export CARGO_TARGET_DIR=${MUTANTS_TARGET_DIR:-$GODOCKER_CACHE/target-mutants}
export CARGO_INCREMENTAL=1
# These packages are rebuilt for most mutants, which takes minutes if they are optimised.
PROFILE=(--profile test)
for package in raft tests; do
    PROFILE+=(--config "profile.test.package.$package.opt-level=0"
        --config "profile.test.package.$package.codegen-units=256")
done
# Time limit for the tests of one mutant. An end-to-end test waits 150 s for a condition.
TEST_SECONDS=${MUTANTS_LAYER_SECONDS:-400}
export GODOCKER_BIN_DIR=$CARGO_TARGET_DIR/debug

repo=$PWD
scratch=$(mktemp -d)
worktree=$GODOCKER_CACHE/mutants-worktree
remove_worktree() {
    git -C "$repo" worktree remove --force "$worktree" 2>/dev/null || rm -rf "$worktree"
    git -C "$repo" worktree prune
}
clean_up() {
    remove_worktree
    rm -rf "$scratch"
}
mkdir -p "$GODOCKER_CACHE"
exec 9>"$GODOCKER_CACHE/.mutants"
if ! flock --nonblock 9; then
    echo "mutants: another run is in progress" >&2
    exit 1
fi
trap clean_up EXIT
# A killed run may have left its worktree behind.
remove_worktree
git worktree add --quiet --detach "$worktree" HEAD
cd "$worktree"
# Playwright is installed in the clone.
ln -s "$repo/tests/web/node_modules" tests/web/
# Makes the sources newer than the build output of earlier runs.
find . -name '*.rs' -not -path './.git/*' -exec touch {} +

# Prints field $1 of the header of patch $2.
patch_field() {
    sed -n "s/^$1: //p" "$2" | head -n 1
}

# Prints the tests of patch $1: PACKAGE TARGET [FILTER [PYTEST_FUNCTION]]
layer_of() {
    local layer expected
    layer=$(patch_field layer "$1")
    expected=$(patch_field 'caught by' "$1")
    [[ $layer =~ ^tests\ (site|clients)\  && $expected =~ ^test_[a-z0-9_]+$ ]] || expected=''
    echo "$layer $expected"
}

# Prints a row of the table: MUTANT TESTS SECONDS MESSAGE
print_row() {
    printf '%-34s | %-44s | %11s | %s\n' "$@"
}

# Runs `cargo test` with the further arguments, for the target $2 of package $1.
cargo_test() {
    # --workspace selects the same crate features for all targets, so dependencies are built once.
    local kind=(--workspace --test "$2") limit=$TEST_SECONDS
    if [ "$2" = lib ] || [ "$2" = bins ]; then
        kind=(--package "$1" "--$2")
        # Some bugs of the log store need more seeds than `make test` simulates.
        local -x SEEDS=50
    elif [ "$2" = sim ]; then
        # The same holds for some bugs in rare situations of the cluster.
        local -x SEEDS=1000
    fi
    [ "$3" != --no-run ] || limit=0
    timeout --kill-after 5 "$limit" \
        cargo test --quiet --locked "${PROFILE[@]}" "${kind[@]}" "${@:3}"
}

# Compiles the tests of PACKAGE TARGET, and the programs that they start.
build_tests() {
    if [[ $2 =~ ^(e2e|site|clients|web|releases|robustness)$ ]]; then
        cargo build --quiet --locked "${PROFILE[@]}" --workspace \
            --bin goagent --bin goctl --test "$2"
    else
        cargo_test "$1" "$2" --no-run
    fi
}

# Runs the tests of a line of layer_of.
run_tests() {
    local -x PYTEST_ADDOPTS=${4:+-k $4}
    # pytest fails if it finds no test, so `kept` must not also select the suite `kept_stores`.
    cargo_test "$1" "$2" -- ${3:+"$3"} ${4:+--exact}
}

# Fails unless the tests of a line of layer_of exist and pass.
require_pass() {
    local log=$scratch/unchanged.log
    echo "without a mutant: $*"
    if ! { build_tests "$1" "$2" && run_tests "$@"; } >"$log" 2>&1 ||
        ! grep --quiet '^test result: ok\. [1-9]' "$log"; then
        tail -n 30 "$log" >&2
        echo "mutants: \`$*\` fails without a mutant, or selects no test" >&2
        return 1
    fi
}

# Runs the tests for mutant $1 (patch $2) and prints the result. Fails if they do not catch it.
test_mutant() {
    local name=$1 patch=$2 package target filter function expected log begin elapsed message
    read -r package target filter function <<<"$(layer_of "$patch")"
    if [ -n "${failing[$package $target $filter $function]:-}" ]; then
        print_row "$name" "$package $target $filter" - "NOT TESTED: the tests fail without it"
        return 1
    fi
    expected=$(patch_field 'caught by' "$patch")
    log=$scratch/$name.log
    if ! build_tests "$package" "$target" >"$log" 2>&1; then
        print_row "$name" "$package $target" - "DOES NOT COMPILE: $(grep -m 1 '^error' "$log")"
        return 1
    fi
    begin=$SECONDS
    if run_tests "$package" "$target" "$filter" "$function" >"$log" 2>&1; then
        print_row "$name" "$package $target $filter" - "MISSED: the tests pass"
        return 1
    fi
    elapsed=$((SECONDS - begin))
    if ! message=$(grep --max-count 1 --extended-regexp -- "$expected" "$log"); then
        print_row "$name" "$package $target $filter" - "MISSED: no failure matches \"$expected\""
        grep -E 'seed|I[0-9]+:|panicked|[Ee]rror' "$log" | cut -c1-300 | head -5
        return 1
    fi
    message=${message#"${message%%[! ]*}"}
    print_row "$name" "$package $target ${filter##*::}" "$elapsed" "${message:0:110}"
}

names=("$@")
if [ ${#names[@]} -eq 0 ]; then
    # Ordered by tests and patched file, so that consecutive mutants share most of their build.
    mapfile -t names < <(awk '/^layer: / { tests = $2 } /^\+\+\+ / && !seen[FILENAME]++ {
        print tests, $2, FILENAME }' tests/mutants/*.patch | sort | cut -d' ' -f3)
fi
layers=$(for name in "${names[@]}"; do
    layer_of "tests/mutants/$(basename "$name" .patch).patch"
done | sort --unique)
if grep --quiet --extended-regexp '^[^ ]+ (e2e|docker_live|clients|web|worker)' <<<"$layers"; then
    engine=$("$repo/packaging/docker.sh" start 9>&-)
    eval "$engine"
    export DOCKER_HOST GODOCKER_TEST_DOCKER=$DOCKER_HOST
    mapfile -t images < <(packaging/images.sh wanted)
    packaging/images.sh "${images[@]}"
fi
# A run takes hours, so it goes on with the other mutants if some tests fail without one.
declare -A failing
while read -r package target filter function; do
    require_pass "$package" "$target" "$filter" "$function" </dev/null 9>&- ||
        failing[$package $target $filter $function]=yes
done <<<"$layers"

print_row mutant tests 'caught in s' message
caught=0 missed=0
for name in "${names[@]}"; do
    name=$(basename "$name" .patch)
    patch=$worktree/tests/mutants/$name.patch
    patch --quiet --strip 1 --input "$patch"
    # Without the lock: a failed test may leave a container behind, which would hold it.
    if test_mutant "$name" "$patch" 9>&-; then
        caught=$((caught + 1))
    else
        missed=$((missed + 1))
    fi
    patch --quiet --strip 1 --reverse --input "$patch"
done
echo "$caught of $((caught + missed)) mutants caught in $SECONDS s"
[ "$missed" -eq 0 ]
