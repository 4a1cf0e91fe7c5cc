#!/bin/sh
if ! command -v jupyter-lab >/dev/null; then
    echo "error: this image has no JupyterLab: use --install, or an image that has it" >&2
    exit 127
fi
# It needs no token: only the heads reach this port, and they let only the owner in.
export JUPYTER_RUNTIME_DIR="${JUPYTER_RUNTIME_DIR:-$TMPDIR/jupyter}"
export SHELL="${SHELL:-$(command -v bash || echo /bin/sh)}"
# Terminals have no login shell, which would drop the environment from PATH.
exec jupyter-lab --no-browser --allow-root --ip=127.0.0.1 --port="$GO_WEB_PORT" \
    --ServerApp.token= --IdentityProvider.token= --PasswordIdentityProvider.hashed_password= \
    --ServerApp.allow_remote_access=True --ServerApp.trust_xheaders=True \
    --ServerApp.terminado_settings="{'shell_command': ['$SHELL']}" \
    --ServerApp.root_dir=/ --FileContentsManager.preferred_dir="$PWD" \
    --LabApp.check_for_updates_class=jupyterlab.NeverCheckForUpdate --LabApp.news_url=None "$@"
