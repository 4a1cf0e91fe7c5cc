"""A submitted job: its state, output and files."""

import logging
import math
import os
from asyncio import sleep
from collections.abc import AsyncIterator, Iterable
from contextlib import closing, suppress
from pathlib import Path
from time import monotonic
from typing import Literal

import httpx

from .._records import Decoder, LogPart, Record
from .._responses import is_finished, parsed
from .._writer import Writer
from ..errors import ApiError, Error, IncompleteError, JobFailedError, UnavailableError
from ..rest import AuthenticatedClient, models
from ..rest.api.files import list_files
from ..rest.api.jobs import cancel_job, list_tasks, show_job, wait_job
from ..rest.types import UNSET, Unset
from .transport import STREAM

# Shorter than the read timeout of the cluster.
LONG_POLL_SECONDS = 20
# A head waits up to 60 s for the start of a job before it responds with its output.
STREAM_TIMEOUT = httpx.Timeout(75, connect=5)
RESUME_DELAY_SECONDS = 0.5
# Interruptions in a row without a new byte.
RESUMES_MAX = 20
PAGE_TASKS_MAX = 5000

# `any_failure` stands for all final states but `succeeded` and `cancelled`.
States = Iterable[models.JobState | Literal["any_failure"]]


class AsyncJob:
    """A job, or the task `task` of an array. `str()` is its ID, as in goctl."""

    def __init__(
        self, http: httpx.AsyncClient, rest: AuthenticatedClient, id: int, task: int | None
    ) -> None:
        self.id = id
        self.task = task
        self._http = http
        self._rest = rest
        self._url = f"/api/v1/jobs/{self}"

    def __str__(self) -> str:
        return f"{self.id}" if self.task is None else f"{self.id}_{self.task}"

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self}>"

    async def status(self) -> models.Job:
        """Returns the current state and all details."""
        return parsed(await show_job.asyncio_detailed(str(self), client=self._rest))

    async def wait(self, timeout: float = math.inf, *, check: bool = False) -> models.Job:
        """Waits until the job has finished, and returns its status.

        Raises:
            TimeoutError: after `timeout` seconds, rounded up; the job continues
            JobFailedError: with `check`, unless it has succeeded
            Error: with `check`, if a path in `keep` could not be kept
        """
        deadline = monotonic() + timeout
        while True:
            left = max(0, deadline - monotonic())
            status = await self._poll(math.ceil(min(left, LONG_POLL_SECONDS)))
            if is_finished(status.state):
                break
            if monotonic() >= deadline:
                raise TimeoutError(f"job {self} is still {status.state} after {timeout} s")
        if check and status.state != "succeeded":
            raise JobFailedError(status)
        if check and status.lineage and status.lineage.kept and self.task is None:
            await self._confirm_kept(deadline)
        return status

    async def _confirm_kept(self, deadline: float) -> None:
        while (lineage := (await self.status()).lineage) and (kept := lineage.kept):
            if kept.state != "pending":
                empty = ", ".join(path for path in kept.empty_paths or [] if path != ".")
                if problem := kept.message or (empty and f"it has written no file at {empty}"):
                    raise Error(f"job {self} is not wholly kept: {problem}")
                return
            if monotonic() >= deadline:
                raise TimeoutError(f"job {self} is still being copied")
            await sleep(0.2)

    async def cancel(self, *, reason: str | None = None) -> None:
        """Cancels the job unless it has finished. Does not wait until it has stopped."""
        body = models.CancelRequest(reason=reason)
        await cancel_job.asyncio_detailed(str(self), client=self._rest, body=body)

    async def tasks(
        self,
        *,
        indices: str | None = None,
        states: States = (),
        last_line: bool = False,
        full: bool = False,
    ) -> AsyncIterator[models.Job]:
        """Yields the status of each task, by index. A job that is no array is its only task.

        Args:
            indices: only these tasks, such as `1-5,9`
            states: only tasks in these states
            last_line: set `last_line` to the end of the error output, or else of the output
            full: include the fields that lists omit, such as `spec`
        """
        state = ",".join(states)
        cursor: str | Unset = UNSET
        while True:
            response = await list_tasks.asyncio_detailed(
                str(self),
                client=self._rest,
                tasks=UNSET if indices is None else indices,
                state=state or UNSET,
                last_line=last_line,
                full=full,
                limit=PAGE_TASKS_MAX,
                cursor=cursor,
            )
            page = parsed(response)
            for task in page.items:
                yield task
            if not page.next_cursor:
                return
            cursor = page.next_cursor

    async def task_logs(
        self,
        *,
        stream: Literal["stdout", "stderr"] = "stdout",
        tail: int | None = None,
        indices: str | None = None,
        states: States = (),
    ) -> AsyncIterator[LogPart]:
        """Yields the output so far of all tasks, by index, in parts of any size.

        `tail` is a number of lines at the end of each log. For the selection, see `tasks`.

        Raises:
            IncompleteError: after all other output, if that of some tasks cannot be read
        """
        task = Record("task")
        missing = []
        state = ",".join(states) or None
        async for record in self._records(logs=stream, tail=tail, tasks=indices, state=state):
            if record.kind == "task":
                task = record
            elif record.kind != "file":
                missing.append(record.missing(task))
            elif record.content:
                yield LogPart(task.task, task.entry, record.content)
        if missing:
            raise IncompleteError(missing)

    async def logs(
        self,
        *,
        follow: bool = False,
        stream: Literal["stdout", "stderr"] = "stdout",
        offset: int = 0,
    ) -> AsyncIterator[bytes]:
        """Yields the output of the latest attempt in parts of any size, each byte once.

        Args:
            follow: continue until the job has finished, also with further attempts
            offset: the first byte; a negative number counts from the end
        """
        status = await self.status()
        if status.array and self.task is None:
            raise Error(f"job {self} is an array: use task_logs(), or cluster.job({self}, task)")
        number = status.attempts[-1].number if status.attempts else 1
        while True:
            attempt = next((it for it in status.attempts or [] if it.number >= number), None)
            if attempt is None and is_finished(status.state):
                return
            # Only a read that begins after the end of the attempt is known to be complete.
            has_ended = attempt is not None and is_finished(attempt.state)
            if attempt:
                query = httpx.QueryParams(stream=stream, attempt=attempt.number, follow=follow)
                log = _Log(self._http, f"{self._url}/logs", query, offset)
                try:
                    async for part in log.read():
                        yield part
                except ApiError as error:
                    # An attempt has no output before its start.
                    if error.status != 404 or error.code == "PURGED" or attempt.started_at:
                        raise
                number, offset = (attempt.number + 1, 0) if has_ended else (number, log.offset)
            if not follow:
                return
            if not has_ended:
                status = await self._poll(1)

    async def files(self, path: str = "work") -> AsyncIterator[models.File]:
        """Lists a directory. Paths are relative to the directory of the job."""
        cursor: str | Unset = UNSET
        while True:
            response = await list_files.asyncio_detailed(
                str(self), client=self._rest, path=path, cursor=cursor
            )
            page = parsed(response)
            for missing in page.missing or []:
                logging.getLogger("godocker").warning("job %s: missing: %s", self, missing)
            for file in page.items:
                yield file
            if not page.next_cursor:
                return
            cursor = page.next_cursor

    async def read_file(self, path: str) -> bytes:
        """Returns the content of a file, such as `work/result.txt`."""
        response = await self._http.get(f"{self._url}/files/content", params={"path": path})
        return response.content

    async def write_file(self, path: str, content: bytes) -> None:
        """Creates or replaces a file of a job that has started."""
        await self._http.put(
            f"{self._url}/files/content",
            params={"path": path},
            headers={"Content-Type": "application/octet-stream"},
            content=content,
        )

    async def download(
        self,
        path: str,
        target: str | os.PathLike[str],
        *,
        indices: str | None = None,
        states: States = (),
        force: bool = False,
    ) -> None:
        """Saves a file or folder as `target`, and resumes if interrupted.

        For an array, `target` is a folder with an entry for each task, such as `0_liver`; for the
        selection, see `tasks`. Each file appears when it is complete. Within a folder, a local
        file that is newer is replaced only with `force`. A task that `goctl rerun` has repaired
        comes from that rerun. Results of other jobs stay in the folder, and cause a warning.

        Raises:
            IncompleteError: after all else was saved, if something of a folder or array is missing
        """
        state = ",".join(states) or None
        path = "/".join(part for part in path.split("/") if part not in ("", "."))
        if path and indices is None and not state and await self._download_file(path, target):
            return
        writer = Writer(path, Path(target), labels_tasks=self.task is None, force=force)
        repaired = None
        if self.task is None and not state and path.split("/")[0] == "work":
            job = await self.status()
            repaired = "true" if job.array and job.lineage and job.lineage.repaired_by else None
        records = self._records(path=path, tasks=indices, state=state, repaired=repaired)
        with closing(writer):
            async for record in records:
                writer.write(record)
        if writer.unsuccessful and not state:
            message = "tasks %s of job %s did not succeed, so their files may be wrong"
            logging.getLogger("godocker").warning(message, writer.unsuccessful, self)
        if indices is None and not state and (others := writer.leftovers()):
            message = "%d files, such as %s, are not from job %s: a sample may be there twice"
            logging.getLogger("godocker").warning(message, len(others), others[0], self)
        if writer.missing:
            raise IncompleteError(writer.missing)

    async def _download_file(self, path: str, target: str | os.PathLike[str]) -> bool:
        """Returns False for a folder or an array. Also works with heads that have no records."""
        file = _File(self._http, f"{self._url}/files/content", httpx.QueryParams(path=path), 0)
        parts = file.read()
        try:
            first = await anext(parts, b"")
        except ApiError as error:
            if error.code == "IS_A_DIRECTORY" or (error.code, error.field) == ("INVALID", "id"):
                return False
            raise
        partial = Path(f"{os.fspath(target)}.part")
        try:
            # An earlier download may have left a link with this name.
            partial.unlink(missing_ok=True)
            with partial.open("xb") as output:
                output.write(first)
                async for part in parts:
                    output.write(part)
            partial.replace(target)
        finally:
            partial.unlink(missing_ok=True)
        return True

    async def _records(self, **options: str | int | None) -> AsyncIterator[Record]:
        """Reads a stream of file records to its end, from any head."""
        url = f"{self._url}/tasks/files"
        query = {name: value for name, value in options.items() if value is not None}
        decoder = Decoder()
        position = decoder.resume()
        resumes = 0
        while resumes <= RESUMES_MAX:
            with suppress(httpx.TransportError):
                async with self._http.stream(
                    "GET",
                    url,
                    params=query | position,
                    timeout=STREAM_TIMEOUT,
                    extensions={STREAM: True},
                ) as response:
                    async for part in response.aiter_bytes():
                        for record in decoder.feed(part):
                            if record.kind == "end":
                                return
                            yield record
            previous, position = position, decoder.resume()
            resumes = resumes + 1 if position == previous else 0
            if resumes:
                await sleep(RESUME_DELAY_SECONDS)
        raise UnavailableError(f"{url} is interrupted again and again")

    async def _poll(self, seconds: int) -> models.Job:
        return parsed(
            await wait_job.asyncio_detailed(str(self), client=self._rest, timeout=seconds)
        )


class _Download:
    """The body of a response, which is requested again from `offset` if it is interrupted."""

    def __init__(
        self, http: httpx.AsyncClient, url: str, query: httpx.QueryParams, offset: int
    ) -> None:
        self.offset = offset
        self._http = http
        self._url = url
        self._query = query
        self._headers: dict[str, str] = {}

    async def read(self) -> AsyncIterator[bytes]:
        resumes = 0
        while True:
            self._prepare()
            began = monotonic()
            try:
                async with self._http.stream(
                    "GET",
                    self._url,
                    params=self._query,
                    headers=self._headers,
                    timeout=STREAM_TIMEOUT,
                    extensions={STREAM: True},
                ) as response:
                    self._opened(response)
                    async for part in response.aiter_bytes():
                        self.offset += len(part)
                        resumes = 0
                        yield part
                return
            except httpx.TransportError as error:
                # The output of a quiet job ends with a timeout, here or in a load balancer.
                resumes = 0 if monotonic() - began > LONG_POLL_SECONDS else resumes + 1
                if resumes > RESUMES_MAX:
                    raise UnavailableError(f"{self._url} is interrupted: {error!r}") from error
                await sleep(RESUME_DELAY_SECONDS)

    def _prepare(self) -> None:
        """Adds `offset` to the request."""
        raise NotImplementedError

    def _opened(self, response: httpx.Response) -> None:
        """Reads the headers of a response."""
        raise NotImplementedError


class _Log(_Download):
    def _prepare(self) -> None:
        self._query = self._query.set("offset", self.offset)

    def _opened(self, response: httpx.Response) -> None:
        # Without an attempt, the response is empty and its offset has no meaning.
        if "GoDocker-Log-Attempt" in response.headers:
            self.offset = int(response.headers["GoDocker-Log-Offset"])


class _File(_Download):
    def _prepare(self) -> None:
        if self.offset:
            self._headers["Range"] = f"bytes={self.offset}-"

    def _opened(self, response: httpx.Response) -> None:
        if self.offset and response.status_code != httpx.codes.PARTIAL_CONTENT:
            raise Error(f"{self._query['path']} has changed during the download: try again")
        self._headers["If-Range"] = response.headers["ETag"]
