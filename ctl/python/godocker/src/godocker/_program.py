"""Finds the `goctl` that does the work on local files, and translates to and from it."""

import json
import os
import shutil
import subprocess
from collections.abc import Mapping
from functools import cache
from importlib import metadata
from pathlib import Path
from typing import Any

from ._config import Config
from ._wording import rename
from .errors import (
    ApiError,
    ConfigError,
    Error,
    IncompleteError,
    InputError,
    Missing,
    OutdatedError,
    UnavailableError,
)
from .rest.models import Problem

PathName = str | os.PathLike[str]

LOCAL_ERRORS: dict[str, type[Error]] = {
    "USAGE": InputError,
    "LOGGED_OUT": ConfigError,
    "UNREACHABLE": UnavailableError,
    "TIMED_OUT": UnavailableError,
}


@cache
def find_goctl() -> str:
    """Returns the program of this package's wheel, or else one of its version on the path."""
    package = metadata.distribution("godocker")
    for file in package.files or ():
        if file.name in ("goctl", "goctl.exe") and os.path.isfile(own := str(file.locate())):
            return own
    for folder in os.get_exec_path():
        program = shutil.which("goctl", path=folder)
        if program and _version(program) == package.version:
            return program
    raise ConfigError(
        f"this call needs goctl {package.version} on the path: download it, or a wheel that "
        "contains it, from the web UI of the cluster"
    )


def _version(program: str) -> str | None:
    try:
        said = subprocess.run([program, "--version"], capture_output=True, text=True, check=False)
    except OSError:
        return None
    words = said.stdout.split()
    return words[1] if words[1:] and words[0] == "goctl" else None


def environment(config: Config, folder: Path) -> dict[str, str]:
    """Writes the context for `config` into a private folder, and returns the variables of goctl.

    The token is in a variable, because other users can read the arguments of a process.
    """
    file = folder / "config.toml"
    others = {name: value for name, value in os.environ.items() if not name.startswith("GOCTL_")}
    variables = others | {"GOCTL_CONFIG": str(file), "GOCTL_FOR_PYTHON": "1"}
    if config.socket:
        return variables | {"GO_API_SOCKET": config.socket}
    context = {
        "heads": list(config.heads),
        "ca": config.ca,
        "system_roots": config.system_roots,
        "proxy": config.proxy,
    }
    lines = ['current = "python"', "[context.python]"]
    lines += [f"{key} = {json.dumps(value)}" for key, value in context.items() if value]
    file.write_text("\n".join(lines), encoding="utf-8")
    return variables | {"GOCTL_TOKEN": config.token}


def to_error(said: dict[str, Any], arguments: Mapping[str, str], local: type[Error]) -> Error:
    """Converts the `error` that goctl has printed. `local` is the class for its own failures."""
    message, field, hint = (rename(said[key], arguments) for key in ("message", "field", "hint"))
    if missing := said.get("missing"):
        return IncompleteError(
            Missing(it["task"], it["path"], rename(it["reason"], arguments)) for it in missing
        )
    if said["field"] == "--allow-outdated-results":
        return OutdatedError(f"{message}; allow_outdated=True gets them anyway")
    if said["status"] in (502, 503, 504):
        return UnavailableError(message)
    if said["status"] and said["code"] not in LOCAL_ERRORS:
        problem = {"code": said["code"], "detail": message, "field": field, "hint": hint}
        problem |= {"errors": said["errors"], "request_id": said["request_id"]}
        return ApiError(said["status"], Problem.from_dict(problem))
    kind = LOCAL_ERRORS.get(said["code"], local)
    if field and field not in message:
        message = f"{field}: {message}"
    return kind(f"{message} (hint: {hint})" if hint else message)
