"""Sends what a job request names on this computer, and puts the IDs of uploads in its place."""

import hashlib
import logging
import os
import re
import tempfile
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import httpx

from .._archive import Archive
from .._concurrency import call_in_thread, for_each_in_tasks
from .._environment import files_beside, local_files, read_environment
from .._folder import Folder
from .._rows import take_long_entries
from ..errors import ApiError, InputError, UnavailableError
from .transport import REPEATABLE

DIGEST_PREFIX = "sha256:"
PARTS_MAX = 32_768
SHEET_BYTES_MAX = 4 << 20
_FIELDS_WITH_PATHS = ("inputs", "outputs", "results_of")
# How often the missing parts are sent. Each further round follows the loss of a head.
ROUNDS_MAX = 5
# A head responds once a majority has the content on disk.
TIMEOUT = httpx.Timeout(120, connect=5)
# The line that a build adds to the list of its packages.
HAS_LOCAL_FILES = "# includes local files"
# The fields of a job that the build of its environment needs.
BUILD_FIELDS = ("image", "project", "queue", "constraints", "memory_bytes")

PathName = str | os.PathLike[str]

log = logging.getLogger("godocker")


async def attach(
    http: httpx.AsyncClient,
    request: dict[str, Any],
    uploads: PathName | Iterable[PathName],
    environment: PathName | None,
    earlier: dict[str, Any],
) -> list[Path]:
    """Completes a request, or the changes to an `earlier` one. Returns the uploaded local paths.

    Lists the files and checks the entries before it sends anything.
    """
    whole = earlier | request
    names = [uploads] if isinstance(uploads, str | os.PathLike) else list(uploads)
    if "" in names:
        raise InputError('uploads: a path is empty: the current directory is "."')
    ids = [name for name in names if _is_id(name)]
    paths = [Path(name) for name in names if not _is_id(name)]
    entries = await call_in_thread(lambda: take_long_entries(request))
    try:
        folder = await call_in_thread(lambda: Folder(paths)) if paths else None
        if folder and whole.get("script") and ("cmd.sh",) in folder.items:
            raise InputError(
                "uploads: the script of the job would replace the file cmd.sh: "
                "rename it, or name it in .goignore"
            )
        if folder:
            await _check_quota(http, folder)
        if folder and _is_id(environment or whole.get("environment", "")):
            await _check_code_is_current(http, str(environment or whole["environment"]))
        if environment is not None:
            request["environment"] = await _environment(http, whole, environment, paths)
        if folder:
            ids.append(await _send_folder(http, folder))
    except OSError as error:
        raise InputError(f"cannot read {error.filename or 'a file'}: {error.strerror}") from error
    if ids:
        request["uploads"] = ids
    if entries:
        count = sum(part.count(0) for part in entries)
        request["entries_upload"] = await _send(http, f"{count} entries", "entries", entries)
    return paths


async def add_sheet(
    http: httpx.AsyncClient,
    request: dict[str, Any],
    file: PathName,
    options: dict[str, str | int],
    earlier: dict[str, Any],
) -> None:
    """Sets `columns` and `rows`. The cluster reads the file."""
    if any(map(request.get, ("rows", "entries", "columns"))):
        raise InputError("sheet excludes rows, entries and columns: use one of them")
    path = Path(file)
    try:
        if path.stat().st_size > SHEET_BYTES_MAX:
            raise InputError(f"sheet: {path} is larger than 4 MiB: read it yourself, and use rows=")
        content = await call_in_thread(path.read_bytes)
    except OSError as error:
        raise InputError(f"cannot read {path}: {error.strerror}") from error
    paths = str([{**earlier, **request}.get(field) for field in _FIELDS_WITH_PATHS])
    expected = [*(earlier.get("columns") or []), *re.findall(r"\{row\.(\w+)\}", paths)]
    response = await http.post(
        "/api/v1/sheets:read",
        params={"name": path.name, **options, "expected": ",".join(expected)},
        content=content,
        headers={"Content-Type": "application/octet-stream"},
        timeout=TIMEOUT,
        extensions={REPEATABLE: True},
    )
    sheet = response.json()
    for level, key in [(logging.INFO, "notes"), (logging.WARNING, "warnings")]:
        for text in sheet[key]:
            log.log(level, "%s: %s", path.name, text)
    request.update(columns=sheet["columns"], rows=sheet["rows"])


def _is_id(name: PathName) -> bool:
    return isinstance(name, str) and name.startswith(DIGEST_PREFIX)


async def _check_quota(http: httpx.AsyncClient, folder: Folder) -> None:
    """The cluster checks that too, but only after all files were read for their digests."""
    try:
        quota = (await http.get("/api/v1/policy/software")).json().get("upload_quota_bytes")
    except ApiError:
        # The token may not read the policy.
        return
    if quota is not None and folder.size > quota:
        message = f"{folder.size:,} bytes exceed the upload quota of {quota:,}"
        raise InputError(f"uploads: {message}; {folder.remedy()}")


async def _environment(
    http: httpx.AsyncClient, request: dict[str, Any], file: PathName, uploads: list[Path]
) -> str:
    if _is_id(file):
        return str(file)
    body = {field: request[field] for field in BUILD_FIELDS if request.get(field)}
    content = await call_in_thread(lambda: read_environment(Path(file)))
    body.update(name=Path(file).name, content=content, gpus=bool(request.get("gpus")))
    await _add_local_files(http, Path(file), body, uploads)
    return str((await _post(http, "/api/v1/environments", body))["id"])


async def _check_code_is_current(http: httpx.AsyncClient, environment: str) -> None:
    """A job with new files must not run the copy of them in its environment."""
    try:
        upload = (await http.get(f"/api/v1/uploads/{environment}")).json()
    except ApiError as error:
        # The submission reports an unknown ID.
        if error.code in ("NOT_FOUND", "FORBIDDEN"):
            return
        raise
    if HAS_LOCAL_FILES in upload.get("packages", ()):
        raise InputError(
            "environment: it has a copy of local code, which may have changed: "
            f"name the file {upload['name']} instead of the ID"
        )


async def _add_local_files(
    http: httpx.AsyncClient, file: Path, body: dict[str, Any], uploads: list[Path]
) -> None:
    beside = await call_in_thread(lambda: files_beside(file))
    try:
        checked = await _post(http, "/api/v1/environments:check", body | {"beside": beside})
    except ApiError as error:
        # A head of release 0.2.0.
        if error.code == "NOT_FOUND":
            return
        raise
    body["beside"] = beside
    if paths := checked["local_paths"]:
        folder = await call_in_thread(lambda: local_files(file, paths, uploads))
        # Each change would cause another build.
        folder.directory_times_ns.clear()
        body["local_files"] = await _send_folder(http, folder)


async def _send_folder(http: httpx.AsyncClient, folder: Folder) -> str:
    """Begins again if a log has grown meanwhile."""
    with tempfile.TemporaryDirectory() as copies:
        for _ in range(ROUNDS_MAX):
            try:
                return await send_listed(http, folder)
            except InputError:
                if not await call_in_thread(lambda: folder.copy_changed(copies)):
                    raise
        return await send_listed(http, folder)


async def send_listed(http: httpx.AsyncClient, folder: Folder) -> str:
    archive = await call_in_thread(lambda: Archive(folder))
    if len(archive) > PARTS_MAX:
        raise InputError(f"uploads: this is too much for one upload; {folder.remedy()}")
    try:
        return await _send(http, folder.label, "files", archive)
    except ApiError as error:
        if error.code == "QUOTA_EXCEEDED":
            error.hint = folder.remedy()
        raise


async def _send(
    http: httpx.AsyncClient, name: str, kind: str, source: Archive | list[bytes]
) -> str:
    """Computes the digests of all parts, and sends those that the cluster lacks."""
    parts: list[dict[str, Any]] = [{} for _ in range(len(source))]

    async def describe(index: int) -> None:
        parts[index] = await call_in_thread(lambda: _describe(source[index], kind))

    async def put(index: int) -> None:
        response = await http.put(
            f"/api/v1/upload-parts/{parts[index]['digest']}",
            content=await call_in_thread(lambda: source[index]),
            headers={"Content-Type": "application/octet-stream"},
            timeout=TIMEOUT,
            extensions={REPEATABLE: True},
        )
        # httpx has a reference cycle here, which keeps the part until a garbage collection.
        response.stream = httpx.ByteStream(b"")

    await for_each_in_tasks(describe, range(len(parts)))
    index_of = {part["digest"]: index for index, part in enumerate(parts)}
    sent = 0
    for _ in range(ROUNDS_MAX):
        upload = await _post(http, "/api/v1/uploads", {"name": name, "kind": kind, "parts": parts})
        missing = sorted({index_of[digest] for digest in upload["missing"]})
        if not missing:
            log.info("upload of %s: sent %d bytes", name, sent)
            return str(upload["id"])
        await for_each_in_tasks(put, missing)
        sent += sum(parts[index]["size_bytes"] for index in missing)
    raise UnavailableError(
        "the heads do not keep the upload: ask an administrator to run goctl admin health"
    )


def _describe(content: bytes, kind: str) -> dict[str, Any]:
    return {
        "digest": DIGEST_PREFIX + hashlib.sha256(content).hexdigest(),
        "size_bytes": len(content),
        "entries": content.count(0) if kind == "entries" else 0,
    }


async def _post(http: httpx.AsyncClient, url: str, body: dict[str, Any]) -> Any:
    return (await http.post(url, json=body, timeout=TIMEOUT, extensions={REPEATABLE: True})).json()
