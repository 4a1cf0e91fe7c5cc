#!/usr/bin/env bash
# Fuzzes the REST API with schemathesis, a third-party client: reads the OpenAPI document from a
# running cluster and calls every operation with valid and invalid input, as two users. Called by
# `make fuzz-api`.
#
#   packaging/fuzz.sh [EXAMPLES]     calls per operation and phase (default 20)
#
# Fails on any response that the OpenAPI document does not describe (status, body), on server
# errors, and on requests that succeed without a token. Excludes endless streams and operations that
# end the session of the caller; other tests cover these.
set -euo pipefail
shopt -s inherit_errexit
cd "$(dirname "$0")/.."
source packaging/env.sh

VERSION=4.32.5
EXAMPLES=${1:-20}
SEED=${SEED:-7}
CHECKS=not_a_server_error,status_code_conformance,response_schema_conformance
CHECKS+=,content_type_conformance,ignored_auth
EXCLUDED_PATHS='events|/wait|/logs|raft/transfer|heads|logout|rotate'

log() { printf 'fuzz: %s\n' "$*"; }

venv=$GODOCKER_CACHE/schemathesis-$VERSION
if [ ! -x "$venv/bin/schemathesis" ]; then
    log "installing schemathesis $VERSION from PyPI into $venv"
    rm -rf "$venv"
    /usr/bin/python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet "schemathesis==$VERSION"
fi

cargo build --locked --profile test --workspace --bins
bin=$CARGO_TARGET_DIR/debug
dir=$(mktemp -d)
"$bin/goagent" dev --heads 3 --workers 1 --runtime mock --dir "$dir/cluster" >"$dir/out" 2>&1 &
cluster=$!
clean_up() {
    kill "$cluster" 2>/dev/null || true
    wait "$cluster" 2>/dev/null || true
    rm -rf "$dir"
}
trap clean_up EXIT
export GOCTL_CONFIG=$dir/cluster/goctl.toml
log "waiting for the cluster"
until "$bin/goctl" nodes >/dev/null 2>&1; do
    kill -0 "$cluster" 2>/dev/null || { cat "$dir/out"; exit 1; }
    sleep 0.2
done
url=https://$(sed -n 's/^api_listen = "\(.*\)"/\1/p' "$dir/cluster/head-1.toml")
ca=$dir/cluster/head-1/tls/ca.crt

# Creates user $1 with role $2 and id $3, logs in, and prints an API token.
create_token() {
    local password config="$dir/$1.toml"
    password=$("$bin/goctl" admin user create "$1" --role "$2" --uid "$3" --gid "$3" -q)
    printf '%s\nquite-long-enough\n' "$password" | GOCTL_CONFIG=$config "$bin/goctl" login "$url" \
        --user "$1" --ca-file "$ca" --password-stdin -q >&2
    GOCTL_CONFIG=$config "$bin/goctl" token create -q
}

failed=()
for account in alice:user:2001 olga:operator:2002; do
    IFS=: read -r name role id <<<"$account"
    token=$(create_token "$name" "$role" "$id")
    log "testing as $name ($role), seed $SEED"
    "$venv/bin/schemathesis" run "$url/api/v1/openapi.json" --url "$url" \
        --tls-verify "$ca" \
        --header "Authorization: Bearer $token" --checks "$CHECKS" --seed "$SEED" \
        --max-examples "$EXAMPLES" --phases examples,coverage,fuzzing,stateful \
        --exclude-path-regex "$EXCLUDED_PATHS" --request-timeout 20 || failed+=("$name")
done
kill -0 "$cluster" || { log "the cluster has exited"; exit 1; }
if grep -l panicked "$dir"/cluster/*.log; then
    log "a node panicked"
    exit 1
fi
[ ${#failed[@]} = 0 ] || { log "failed for: ${failed[*]}"; exit 1; }
log "passed: all responses match the OpenAPI document"
