"""Finds an analysis, and lets goctl send its form."""

import os
from collections.abc import Iterable, Mapping
from typing import Any
from urllib.parse import quote

import httpx

from .._config import Config
from .._program import PathName
from ..errors import InputError
from ..rest import models
from .goctl import call_goctl
from .request import path_text, texts

Value = str | int | float | bool | os.PathLike[str] | None


async def fill(
    config: Config,
    form: dict[str, Any],
    path: str,
    *,
    files: Iterable[PathName],
    samples: Iterable[Mapping[str, Value]] | None,
    sheet: PathName | None,
    values: Mapping[str, Value] | None,
    confirmed: bool,
) -> dict[str, Any]:
    """Adds what the user has given to a `RunForm`, sends it to `path`, and returns the response."""
    names = texts("files", files)
    if [bool(names), samples is not None, sheet is not None].count(True) > 1:
        raise InputError("files, samples and sheet exclude each other: use one of them")
    given = {
        "files": names,
        "each_row": None if sheet is None else path_text(sheet),
        "table": None if samples is None else _table(list(samples)),
        "set": [[name, _text(value)] for name, value in (values or {}).items()],
        "yes": bool(confirmed),
    }
    response: dict[str, Any] = await call_goctl(config, "fill", form=form, path=path, given=given)
    return response


async def find_analysis(http: httpx.AsyncClient, name: str | models.Analysis) -> dict[str, Any]:
    """Finds `AUTHOR/NAME`, or the only analysis with a name."""
    if not isinstance(name, str):
        listed: dict[str, Any] = name.to_dict()
        return listed
    if "/" in name:
        found: dict[str, Any] = (await http.get(f"/api/v1/analyses/{quote(name)}")).json()
        return found
    offered = (await http.get("/api/v1/analyses")).json()
    matching: list[dict[str, Any]] = [item for item in offered["items"] if item["name"] == name]
    if len(matching) > 1 or offered["is_truncated"]:
        raise InputError(f"several people may offer an analysis {name}: use AUTHOR/NAME")
    if not matching:
        raise InputError(f"no analysis {name} is offered to you: analyses() lists those that are")
    return matching[0]


def _table(rows: list[Mapping[str, Value]]) -> dict[str, Any]:
    columns = list(dict.fromkeys(column for row in rows for column in row))
    cells = [[_text(row.get(column)) for column in columns] for row in rows]
    return {"columns": columns, "rows": cells}


def _text(value: Value) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, os.PathLike):
        return os.fspath(value).strip()
    # Tables of pandas have NaN in empty cells.
    return "" if value is None or value != value else str(value).strip()
