"""Reads a file or folder of a job: with a receipt, and with warnings about doubtful results."""

import logging
from asyncio import sleep
from contextlib import ExitStack, closing
from dataclasses import dataclass
from pathlib import Path

import httpx

from .._concurrency import call_in_thread
from .._earlier import Earlier, MoveAside
from .._names import listed, temporary_beside
from .._receipt import DIRECTORY, BusyError, FileEntry, Receipt, sha256_of
from .._records import Record
from .._write_errors import check_writes
from .._writer import Writer, append_sparse
from ..errors import ApiError, Error, IncompleteError, InputError, Missing, OutdatedError
from .origin import UNCHECKED, Origin, get_job
from .streams import FileStream, read_records

LOCK_POLL_SECONDS = 0.05
# How heads before release 0.3 refuse to list only the names of files.
UNSUPPORTED_STATUSES = (400, 404, 409, 422)
UNSUCCESSFUL = (
    "it did not succeed, so its files may be wrong: choose the tasks with states=, "
    "and a new folder, because this one has those files now"
)

log = logging.getLogger("godocker")


@dataclass
class Source:
    """A path in the directory of a job, of one of its tasks, or of the selected tasks."""

    http: httpx.AsyncClient
    id: int
    task: int | None
    path: str
    indices: str | None = None
    state: str | None = None
    allow_outdated: bool = False

    def __post_init__(self) -> None:
        self.path = "/".join(part for part in self.path.split("/") if part not in ("", "."))
        self.job = f"{self.id}" if self.task is None else f"{self.id}_{self.task}"
        self.url = f"/api/v1/jobs/{self.job}"
        self.is_in_work = self.path.split("/")[0] == "work"
        self.has_selection = self.indices is not None or self.state is not None


async def save(source: Source, target: Path, moves: MoveAside, *, force: bool) -> None:
    """Downloads a file, a folder, or either of them from each task of an array."""
    origin = await check_file(source)
    if source.has_selection or not source.path or not await _save_file(source, target):
        origin = origin or await _checked_origin(source)
        await _save_records(source, origin, target, moves, force=force)
    elif origin:
        try:
            await _record_file(source, origin, target)
        except (Error, OSError) as error:
            # The file is complete, also where no receipt can be written.
            if not (isinstance(error, ApiError) and error.status in UNSUPPORTED_STATUSES):
                log.warning("%s has no receipt in %s: %s", target, DIRECTORY, error)


async def check_file(source: Source) -> Origin | None:
    """Refuses an outdated result. Returns the origin of a result."""
    if source.is_in_work:
        try:
            return await _checked_origin(source)
        except OutdatedError:
            raise
        except Error as error:
            log.warning(UNCHECKED, source.job, error)
    return None


async def _checked_origin(source: Source) -> Origin:
    origin = Origin(source.http, await get_job(source.http, source.id), source.path)
    if source.is_in_work or not source.path:
        await origin.check(source.task, source.indices, allow_outdated=source.allow_outdated)
    return origin


async def _save_file(source: Source, target: Path) -> bool:
    """Returns False for a folder or an array. Also works with heads that have no records."""
    query = httpx.QueryParams(path=source.path)
    parts = FileStream(source.http, f"{source.url}/files/content", query, 0).read()
    try:
        first = await anext(parts, b"")
    except ApiError as error:
        if error.code == "IS_A_DIRECTORY" or (error.code, error.field) == ("INVALID", "id"):
            return False
        raise
    partial = temporary_beside(target)
    try:
        with partial.open("xb") as output:
            append_sparse(output, first)
            async for part in parts:
                append_sparse(output, part)
            check_writes(output)
        partial.replace(target)
    finally:
        partial.unlink(missing_ok=True)
    return True


async def _record_file(source: Source, origin: Origin, target: Path) -> None:
    """Writes the receipt of a single file, if it is a result and its task has finished."""
    stream = read_records(source.http, source.url, path=source.path, only_names="true")
    records = [record async for record in stream]
    if [record.kind for record in records] != ["task", "file"]:
        return
    task, file = records
    _warn_of_states(source, [task])
    if file.input:
        _warn_of_inputs(source, [target])
    elif not task.unfinished and file.size_bytes == target.stat().st_size:
        sha256 = await call_in_thread(lambda: sha256_of(target))
        entry = FileEntry(await origin.task_entry(task), file.size_bytes, file.modified_ms, sha256)
        entry.written_by = file.written_by
        # As after `goctl files get`, the next upload has it.
        entry.replaces_own = True
        with closing(await _wait_for_receipt(target)) as receipt:
            receipt.add(target, entry)


async def _save_records(
    source: Source, origin: Origin, target: Path, moves: MoveAside, *, force: bool
) -> None:
    records = read_records(
        source.http,
        source.url,
        path=source.path,
        tasks=source.indices,
        state=source.state,
        repaired="true" if _takes_repairs(source, origin) else None,
    )
    is_job = source.task is None
    with ExitStack() as stack:
        earlier = await _open_earlier(origin, target, moves, stack)
        writer = Writer(source.path, target, earlier, labels_tasks=is_job, force=force)
        stack.callback(writer.close)
        async for record in records:
            if record.kind == "task":
                writer.begin_task(record, await origin.task_entry(record))
            else:
                writer.write(record)
        writer.finish(is_whole=is_job and source.indices is None)
        if unknown := writer.leftovers():
            message = "not from job %s, and in no receipt, so a sample may be there twice: %s"
            log.warning(message, source.job, listed(unknown))
    if not source.state and is_job and origin.is_array and source.is_in_work:
        writer.missing += [Missing(task.task, "", UNSUCCESSFUL) for task in writer.unsuccessful]
    elif not source.state:
        _warn_of_states(source, writer.unsuccessful)
    if writer.inputs:
        _warn_of_inputs(source, writer.inputs)
    if writer.special:
        log.warning("left out as pipes, sockets or devices: %s", listed(writer.special))
    if writer.missing:
        raise IncompleteError(writer.missing)


def _takes_repairs(source: Source, origin: Origin) -> bool:
    """Returns whether an array is read with its repairs. Warns if it has results without them."""
    if source.task is not None or not origin.is_array or not origin.repairs:
        return False
    if source.is_in_work and not source.state:
        return True
    if source.is_in_work or not source.path:
        message = "this leaves out the repairs %s of job %s: download work without states for them"
        log.warning(message, origin.repairs, source.job)
    return False


async def _open_earlier(
    origin: Origin, target: Path, moves: MoveAside, stack: ExitStack
) -> Earlier | None:
    try:
        receipt = stack.enter_context(closing(await _wait_for_receipt(target)))
    except OSError as error:
        message = f"no receipt in {DIRECTORY}, so older results may be in {target}: {error}"
        if origin.is_array and moves >= MoveAside.ALL_IF_WHOLE and any(target.glob("[!.]*")):
            hint = "download to a new folder, or accept them with move_aside=False"
            raise InputError(f"{message}; {hint}") from error
        log.warning("%s", message)
        return None
    earlier = Earlier(receipt, await origin.job_entry(), moves)
    stack.callback(earlier.report)
    return earlier


async def _wait_for_receipt(target: Path) -> Receipt:
    while True:
        try:
            return Receipt(target)
        except BusyError:
            await sleep(LOCK_POLL_SECONDS)


def _warn_of_states(source: Source, tasks: list[Record]) -> None:
    failed = [task.task for task in tasks if task.job]
    running = [task.task for task in tasks if task.unfinished]
    for indices, problem in (failed, "did not succeed"), (running, "did not finish yet"):
        if indices == [source.task]:
            log.warning("job %s %s, so its files may be wrong", source.job, problem)
        elif indices:
            message = "tasks %s of job %s %s, so their files may be wrong"
            log.warning(message, indices, source.job, problem)


def _warn_of_inputs(source: Source, paths: list[Path]) -> None:
    log.warning("job %s has got these files, and not written them: %s", source.job, listed(paths))
