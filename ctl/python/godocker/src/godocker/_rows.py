"""Converts the rows of an array to the texts of a request."""

import logging
import math
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from numbers import Real
from typing import Any

from .errors import InputError

SEPARATOR = "\x1f"

Row = Mapping[str, object] | Sequence[object]


def add_rows(request: dict[str, Any], rows: Iterable[Row]) -> None:
    """Sets `columns` and `rows`. Given columns select from dictionaries."""
    if isinstance(rows, str | os.PathLike):
        raise InputError("rows: this is not a list: read a file with sheet= or csv.DictReader")
    if request.get("entries"):
        raise InputError("rows and entries exclude each other: make the entries a column")
    given = columns = request.get("columns") or []
    table = []
    for index, row in enumerate(rows):
        place = f"rows[{index}]"
        if isinstance(row, Mapping):
            columns = columns or list(row)
            if odd := set(columns) - row.keys() if given else set(columns) ^ row.keys():
                key = min(map(repr, odd))
                raise InputError(f"{place} differs in the key {key}: give all rows the same keys")
            row = [row[column] for column in columns]
        if isinstance(row, str | bytes) or not hasattr(row, "__len__") or not columns:
            raise InputError(f"{place} has no columns: use dictionaries, or lists and columns=")
        if len(row) != len(columns):
            raise InputError(f"{place} has {len(row)} values: give one for each of {columns}")
        table.append([_text(place, *cell) for cell in zip(columns, row, strict=True)])
    if not table:
        raise InputError("rows is empty: an array needs at least one task")
    request.update(columns=list(map(_variable, columns)), rows=table)
    if "PATH" in request["columns"]:
        logging.getLogger("godocker").warning(
            "rows: the column PATH replaces the search path for programs: rename it, or use sheet="
        )


def _variable(column: object) -> str:
    """`Sample ID` becomes `Sample_ID`, also after a byte order mark."""
    name = "_".join(re.findall(r"\w+", str(column)))
    if not (name.isascii() and name.isidentifier()):
        raise InputError(f"the column {column!r:.50} cannot name a variable: rename it")
    return name


def _text(place: str, column: str, value: object) -> str:
    # None and NaN are how csv and pandas mark a missing value.
    if isinstance(value, Real) and not math.isnan(value):
        return str(value)
    text = os.fspath(value) if isinstance(value, os.PathLike) else value
    if not isinstance(text, str):
        raise InputError(f"{place}[{column!r}] is {value!r:.50}: use text, a number or a path")
    if SEPARATOR in text or "\0" in text:
        raise InputError(f"{place}[{column!r}] contains NUL or U+001F: remove that character")
    return text
