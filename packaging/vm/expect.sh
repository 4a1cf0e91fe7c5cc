# shellcheck shell=bash
# Assertions of `make test-vm`. Sourced on the host by test.sh, and in a machine by checks.sh.

WAIT_SECONDS=600
POLL_SECONDS=1
failures=0

# Compares two values: NAME EXPECTED ACTUAL
expect() {
    if [ "$2" = "$3" ]; then
        printf '%5s s  ok    %s\n' "$SECONDS" "$1"
    else
        printf '%5s s  FAIL  %s: expected %s, got %s\n' "$SECONDS" "$1" "$2" "$3" >&2
        failures=$((failures + 1))
    fi
}

# Checks that a number is in a range: NAME MIN MAX ACTUAL
expect_within() {
    local in_range=no
    if jq --exit-status --null-input "$4 >= $2 and $4 <= $3" >/dev/null; then
        in_range=yes
    fi
    expect "$1 ($4, allowed: $2 to $3)" yes "$in_range"
}

# Runs a command until it succeeds. Exits after WAIT_SECONDS.
wait_until() {
    local deadline=$((SECONDS + WAIT_SECONDS))
    until "$@" >/dev/null 2>&1; do
        if [ "$SECONDS" -ge "$deadline" ]; then
            expect "within $WAIT_SECONDS s: $*" yes no
            exit 1
        fi
        sleep "$POLL_SECONDS"
    done
}

# Prints what the jq filter $2 selects in job $1.
field() { goctl show "$1" -o json | jq --raw-output "$2"; }
is_in_state() { [ "$(field "$1" .state)" = "$2" ]; }
has_finished() { [[ $(field "$1" .finished_at) == [0-9]* ]]; }
has_output() { [ -n "$(goctl logs "$1")" ]; }
health_has() { [[ $(goctl admin health 2>&1) == *"$1"* ]]; }
health_lacks() { ! health_has "$1"; }
