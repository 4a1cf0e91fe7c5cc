#!/bin/sh
if ! command -v code-server >/dev/null; then
    echo "error: this image has no code-server: use --install, or an image that has it" >&2
    exit 127
fi
# It needs no password: only the heads reach this port, and they let only the owner in.
export SHELL="${SHELL:-$(command -v bash || echo /bin/sh)}"
# The package of conda-forge would keep extensions in the environment, which is read-only.
exec code-server --auth none --bind-addr "127.0.0.1:$GO_WEB_PORT" --disable-telemetry \
    --extensions-dir "${XDG_DATA_HOME:-$HOME/.local/share}/code-server/extensions" \
    --disable-update-check --session-socket "$TMPDIR/code-server.sock" "$PWD" "$@"
