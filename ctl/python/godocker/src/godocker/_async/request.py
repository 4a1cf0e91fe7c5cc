"""Completes the request of a submission, or the changes of a rerun, from local files."""

import logging
import os
import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import httpx

from .._rows import Row, add_rows
from .._study import file_name, folder_key
from ..errors import InputError
from .upload import PathName, add_sheet, attach

# A line with options among the comments at the top of a script.
DIRECTIVE = re.compile(r"\A(?:[ \t]*(?:#.*)?\n)*?[ \t]*#(GO|SBATCH|PBS|BSUB|\$)[ \t]*-")

log = logging.getLogger("godocker")


@dataclass(frozen=True, kw_only=True)
class LocalInputs:
    """The arguments of `submit` and `rerun` that are not sent as they are."""

    uploads: PathName | Iterable[PathName]
    environment: PathName | None
    rows: Iterable[Row] | None
    sheet: PathName | None
    sheet_options: dict[str, str | int] | None
    script_file: PathName | None


async def complete(
    http: httpx.AsyncClient, request: dict[str, Any], inputs: LocalInputs, earlier: dict[str, Any]
) -> dict[str, Any]:
    """Adds the inputs to `request`, and returns `sheet`, `sheet_format`, `script` and `folder`.

    `earlier` is the request that a rerun changes, and is empty for a submission.
    """
    if inputs.script_file is not None:
        _add_script(request, Path(inputs.script_file), is_rerun=bool(earlier))
    if inputs.rows is not None:
        add_rows(request, inputs.rows)
    if inputs.sheet is not None:
        await add_sheet(http, request, inputs.sheet, inputs.sheet_options or {}, earlier)
    paths = await attach(http, request, inputs.uploads, inputs.environment, earlier)
    study: dict[str, Any] = {"folder": folder_key(paths)} if paths else {}
    if inputs.sheet is not None:
        study["sheet_format"] = _sheet_format(inputs.sheet_options or {})
    for parameter, file in ("sheet", inputs.sheet), ("script", inputs.script_file):
        if file is not None and os.path.isfile(file):
            study[parameter] = file_name(Path(file))
    return study


def _sheet_format(options: dict[str, str | int]) -> dict[str, str | int]:
    """Returns the `SheetFormat` for options that the cluster has accepted."""
    given: dict[str, str | int] = {"kind": "table"}
    for name in "worksheet", "separator", "keep":
        if name in options:
            given[name] = str(options[name])
    if "header_row" in options:
        given["header_row"] = int(options["header_row"])
    return given


def _add_script(request: dict[str, Any], path: Path, *, is_rerun: bool) -> None:
    if request.get("script") or request.get("argv"):
        raise InputError("script_file excludes script and argv: use one of them")
    try:
        request["script"] = path.read_text("utf-8-sig")
    except (OSError, UnicodeError) as error:
        raise InputError(f"script_file: cannot read {path}: {error}") from error
    if directive := DIRECTIVE.search(request["script"]):
        if not is_rerun:
            raise InputError(
                f"script_file: the #{directive[1]} lines of {path} would be ignored: pass their "
                "options as arguments, and the text of the file as script"
            )
        log.warning("%s: #%s lines are ignored: pass the options as arguments", path, directive[1])
