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
    options = dict(inputs.sheet_options or {})
    if "worksheet" in options:
        options["worksheet"] = str(options["worksheet"])
    if "header_row" in options:
        options["header_row"] = _row_number(options["header_row"])
    prepared = await call_goctl(
        config,
        "prepare",
        request=request,
        rerun_of=rerun_of,
        sheet=None if inputs.sheet is None else path_text(inputs.sheet),
        sheet_options=options,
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


def _row_number(value: str | int) -> int:
    if not str(value).isdecimal():
        raise InputError(f"sheet_options['header_row'] is {value!r:.50}: use the number of a row")
    return int(value)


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
