"""Fills in the form of a run of an analysis, and sends it with its files."""

import hashlib
import logging
import os
import re
import uuid
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any
from urllib.parse import quote

import httpx

from .._archive import PART_BYTES_MAX
from .._concurrency import call_in_thread
from .._folder import Folder
from ..errors import InputError
from ..rest import models
from .transport import REPEATABLE
from .upload import PathName, add_sheet, send_listed

Value = str | int | float | bool | os.PathLike[str] | None

VOLUME_PATH = re.compile(r"[A-Za-z0-9._-]+:[^/\\]")
DIGEST_DIGITS = 16
# The head copies the files of the analysis, and asks nodes about those of the run.
TIMEOUT = httpx.Timeout(900, connect=5)

log = logging.getLogger("godocker")


class Filling:
    """The request for a run or a correction, and the files on this computer that it names."""

    def __init__(self, http: httpx.AsyncClient, shown: dict[str, Any]) -> None:
        self._http = http
        self._form: dict[str, Any] = shown["form"]
        self._earlier: list[str] = shown.get("earlier_files", [])
        self._local: dict[str, Path] = {}
        given = shown["request"].items()
        self.request: dict[str, Any] = {key: value for key, value in given if value is not None}

    async def add(
        self,
        files: Iterable[PathName],
        samples: Iterable[Mapping[str, Value]] | None,
        sheet: PathName | None,
        values: Mapping[str, Value] | None,
    ) -> None:
        """Adds what the user has given."""
        paths = [files] if isinstance(files, str | os.PathLike) else list(files)
        if [bool(paths), samples is not None, sheet is not None].count(True) > 1:
            raise InputError("files, samples and sheet exclude each other: use one of them")
        for name, value in (values or {}).items():
            text = _text(value)
            if text and name.lower() in self._file_names("fields") and _is_local(text):
                # A sample can have another file of this name.
                path = Path(text)
                text = f"({name})/{path.name}"
                self._local[text] = path
            self.request.setdefault("values", {})[name] = text
        if paths:
            await self._arrange([_text(path) for path in paths])
        elif sheet is not None:
            table: dict[str, Any] = {}
            columns = [field["name"] for field in self._form.get("samples") or []]
            await add_sheet(self._http, table, sheet, {}, {"columns": columns})
            self._set_table(table["columns"], table["rows"], Path(sheet).parent)
        elif samples is not None:
            rows = list(samples)
            columns = list(dict.fromkeys(column for row in rows for column in row))
            cells = [[_text(row.get(column)) for column in columns] for row in rows]
            self._set_table(columns, cells, Path())

    async def submit(self, path: str, *, confirmed: bool) -> dict[str, Any]:
        """Finds errors before it sends any file. Logs the warnings."""
        if confirmed:
            self.request["confirmed"] = True
        if self._local:
            unsent = [{"name": name} for name in self._local]
            await self._post(path, self.request | {"files": unsent, "dry_run": True})
            try:
                self.request["files"] = await self._send_files()
            except OSError as error:
                raise InputError(f"cannot read {error.filename}: {error.strerror}") from error
        response = await self._post(path, self.request)
        for warning in response["warnings"]:
            log.warning("%s", warning)
        return response

    def _file_names(self, kind: str) -> set[str]:
        return {it["name"].lower() for it in self._form.get(kind, ()) if it["type"] == "file"}

    def _set_table(self, columns: list[str], rows: list[list[str]], folder: Path) -> None:
        with_files = self._file_names("samples")
        for row in rows:
            for column, cell in zip(columns, row, strict=True):
                name = cell.strip()
                paths = [folder / name, Path(name)] if column.lower() in with_files else []
                found = {path.resolve() for path in paths if path.is_file()}
                if len(found) > 1:
                    raise InputError(f"{name} is both beside the sheet and here: use a full path")
                if found:
                    self._local[name] = found.pop()
        self.request["table"] = {"columns": columns, "rows": rows}

    async def _arrange(self, names: list[str]) -> None:
        self._local.update({name: Path(name) for name in names if _is_local(name)})
        body = {
            "samples": self._form.get("samples", []),
            "table": self.request.get("table", {"columns": [], "rows": []}),
            "earlier_files": self._earlier,
            "files": names,
        }
        response = await self._http.post(
            "/api/v1/samples:arrange", json=body, extensions={REPEATABLE: True}
        )
        arranged = response.json()
        for note in arranged["notes"]:
            log.warning("%s", note)
        self.request["table"] = arranged["table"]
        self.request["proposed"] = arranged.get("proposed", [])
        for left_out in sorted(set(names).difference(*arranged["table"]["rows"])):
            self._local.pop(left_out, None)
            self.request.setdefault("left_out", []).append(left_out)

    async def _send_files(self) -> list[dict[str, str]]:
        folder, digests = await call_in_thread(lambda: _list_files(self._local))
        upload = await send_listed(self._http, folder)
        return [{"name": name, "upload": upload, "digest": own} for name, own in digests.items()]

    async def _post(self, path: str, body: dict[str, Any]) -> dict[str, Any]:
        headers = {"Idempotency-Key": str(uuid.uuid4())}
        response = await self._http.post(quote(path), json=body, headers=headers, timeout=TIMEOUT)
        answer: dict[str, Any] = response.json()
        return answer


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


def _is_local(name: str) -> bool:
    """A named file must exist, also if the run has one of that name."""
    if not Path(name).is_file() and not VOLUME_PATH.match(name):
        raise InputError(f"there is no file {name}: for one in a volume, use VOLUME:PATH")
    return Path(name).is_file()


def _text(value: Value) -> str:
    if isinstance(value, bool):
        return str(value).lower()
    if isinstance(value, os.PathLike):
        return os.fspath(value).strip()
    # Tables of pandas have NaN in empty cells.
    return "" if value is None or value != value else str(value).strip()


def _list_files(files: dict[str, Path]) -> tuple[Folder, dict[str, str]]:
    """Puts each file into a folder that is named by its digest."""
    times_ns = {path: path.stat().st_mtime_ns for path in files.values()}
    digests = {name: _digest(path) for name, path in files.items()}
    places: dict[tuple[str, ...], Path] = {
        ("form-files", digests[name], re.split(r"[/\\]", name)[-1]): path
        for name, path in files.items()
    }
    folder = Folder(list(places.values()), list(places))
    # The archive notices any later change.
    for path, time_ns in times_ns.items():
        if path.stat().st_mtime_ns != time_ns:
            raise InputError(f"{path} has changed while it was read: try again once it is complete")
    return folder, digests


def _digest(path: Path) -> str:
    digests = hashlib.sha256()
    with path.open("rb") as file:
        while part := file.read(PART_BYTES_MAX):
            digests.update(hashlib.sha256(part).digest())
    return digests.hexdigest()[:DIGEST_DIGITS]
