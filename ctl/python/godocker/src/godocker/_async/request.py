"""Lets goctl complete a submission, or the changes of a rerun, from local files."""

import json
import os
import uuid
from collections.abc import Iterable
from dataclasses import dataclass
from typing import Any

from .._config import Config
from .._program import PathName
from .._rows import Row, add_rows
from ..errors import InputError
from .goctl import call_goctl

# goctl decides whether the rows of a longer request become an upload.
PLAIN_CHARS_MAX = 1_000_000
UPLOAD_ID_PREFIX = "sha256:"
SHEET_OPTIONS = ("worksheet", "header_row", "separator", "keep")

Json = dict[str, Any]


@dataclass(frozen=True, kw_only=True)
class LocalInputs:
    """The arguments of `submit` and `rerun` that are not sent as they are."""

    uploads: PathName | Iterable[PathName] | None
    environment: PathName | None
    rows: Iterable[Row] | None
    sheet: PathName | None
    sheet_options: dict[str, str | int] | None
    script_file: PathName | None


async def complete(
    config: Config,
    request: Json,
    inputs: LocalInputs,
    *,
    rerun_of: int | None = None,
) -> tuple[Json, Json]:
    """Sends the inputs. Returns the request with them, and the parameters that name their files."""
    request = _with_inputs(request, inputs)
    named = [*request.get("uploads", []), *filter(None, [request.get("environment")])]
    has_files = any(not name.startswith(UPLOAD_ID_PREFIX) for name in named)
    has_files |= inputs.sheet is not None or inputs.script_file is not None
    if not has_files and rerun_of is None and len(json.dumps(request)) <= PLAIN_CHARS_MAX:
        return request, {}
    prepared = await call_goctl(
        config,
        "prepare",
        request=request,
        rerun_of=rerun_of,
        sheet=None if inputs.sheet is None else path_text(inputs.sheet),
        sheet_options=_sheet_options(inputs.sheet_options or {}),
        script_file=None if inputs.script_file is None else path_text(inputs.script_file),
    )
    files = prepared["files"].items()
    return prepared["request"], {name: value for name, value in files if value is not None}


def key_header(key: str | None) -> dict[str, str]:
    """Lets a request be repeated. An empty key is likely an unset variable."""
    if key == "":
        raise InputError("idempotency_key is empty: leave it out, or give it a text")
    return {"Idempotency-Key": key or str(uuid.uuid4())}


def path_text(path: PathName) -> str:
    """Returns a path for goctl, to which `-` would be the standard input."""
    text = os.fspath(path)
    return "./-" if text == "-" else text


def texts(argument: str, values: PathName | Iterable[PathName]) -> list[str]:
    """Returns one name or path, or several, as a list."""
    if isinstance(values, str | os.PathLike):
        return [os.fspath(values)]
    if not isinstance(values, Iterable):
        raise TypeError(f"{argument} takes a name, or a list of names")
    return [os.fspath(value) for value in values]


def _sheet_options(given: dict[str, str | int]) -> Json:
    if not isinstance(given, dict) or not set(given) <= set(SHEET_OPTIONS):
        raise InputError(f"sheet_options: use a dictionary with any of {', '.join(SHEET_OPTIONS)}")
    options: Json = {}
    for key, value in given.items():
        is_number = key == "header_row"
        if not isinstance(value, str | int) or (is_number and not str(value).isdecimal()):
            kind = "the number of a row" if is_number else "a text"
            raise InputError(f"sheet_options[{key!r}] is {value!r:.50}: use {kind}")
        options[key] = int(value) if is_number else str(value)
    return options


def _with_inputs(request: Json, inputs: LocalInputs) -> Json:
    request = dict(request)
    if inputs.script_file is not None and (request.get("script") or request.get("argv")):
        raise InputError("script_file excludes script and argv: use one of them")
    if inputs.rows is not None:
        add_rows(request, inputs.rows)
    if inputs.sheet is not None and any(map(request.get, ("rows", "entries", "columns"))):
        raise InputError("sheet excludes rows, entries and columns: use one of them")
    if inputs.sheet_options and inputs.sheet is None:
        raise InputError("sheet_options: there is no sheet: pass sheet too")
    if inputs.uploads is not None:
        request["uploads"] = texts("uploads", inputs.uploads)
        if "" in request["uploads"]:
            raise InputError('uploads: a path is empty: the current directory is "."')
    if inputs.environment is not None:
        request["environment"] = os.fspath(inputs.environment)
    return request
