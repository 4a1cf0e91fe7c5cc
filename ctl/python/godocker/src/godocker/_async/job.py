"""A submitted job: its state, output and files."""

import logging
import math
import os
from asyncio import sleep
from collections.abc import AsyncIterator, Callable, Iterable
from pathlib import Path
from time import monotonic
from typing import Any, Literal, Self, Unpack

import httpx

from .. import fields
from .._program import PathName
from .._records import LogPart, Record
from .._responses import is_finished, parsed
from .._rows import Row
from .._wording import own_fields
from ..errors import ApiError, Error, IncompleteError, InputError, JobFailedError
from ..rest import AuthenticatedClient, models
from ..rest.api.files import list_files
from ..rest.api.jobs import cancel_job, list_tasks, show_job, wait_job
from ..rest.types import UNSET, Unset
from .goctl import run_goctl
from .origin import check_currency
from .request import LocalInputs, texts
from .rerun import describe_changes, request_plan
from .streams import LONG_POLL_SECONDS, LogStream, read_records
from .transport import Connection

PAGE_TASKS_MAX = 5000

# `any_failure` stands for all final states but `succeeded` and `cancelled`.
States = Iterable[models.JobState | Literal["any_failure"]]


class AsyncJob:
    """A job, or the task `task` of an array. `str()` is its ID, as in goctl."""

    def __init__(
        self, http: Connection, rest: AuthenticatedClient, id: int, task: int | None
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

    async def rerun(
        self,
        *,
        changed: bool = False,
        failed: bool = False,
        cancelled: bool = False,
        missing: bool = False,
        indices: str | None = None,
        resume: bool = False,
        accept: bool = False,
        with_consumers: bool = False,
        without: Iterable[int | Self] = (),
        dry_run: bool = False,
        uploads: PathName | Iterable[PathName] | None = None,
        environment: PathName | None = None,
        rows: Iterable[Row] | None = None,
        sheet: PathName | None = None,
        sheet_options: dict[str, str | int] | None = None,
        script_file: PathName | None = None,
        idempotency_key: str | None = None,
        **changes: Unpack[fields.JobRequest],
    ) -> "AsyncPlan":
        """Runs the job or the selected tasks again, as `goctl rerun` does.

        The arguments from `uploads` on are those of `submit`. Each replaces what the job had,
        except that dictionaries such as `env` are merged.

        Args:
            changed: run the rows that are added, failed or without their result, or would get
                something else now, and inherit the others; excludes the other selections
            failed: select the finished tasks that neither succeeded nor were cancelled
            cancelled: select the cancelled tasks
            missing: select the tasks that no repair has mended, or whose output is unavailable
            indices: select these tasks, such as `1-5,9`
            resume: go on from the checkpoints of the tasks, which the new job takes over
            accept: keep the results of the other rows although the request or inputs have changed,
                and leave all that you do not name as it is
            with_consumers: also run your jobs that take its results, and theirs
            without: the consumers that stay out, with the jobs that take their results; also a
                later run of this job whose results must not count
            dry_run: send the local files and return the plan, but submit none of its jobs
        """
        indices = _selection(indices)
        if self.task is not None and indices is not None:
            raise InputError(f"indices: {self} is one task: select from cluster.job({self.id})")
        inputs = LocalInputs(
            uploads=uploads,
            environment=environment,
            rows=rows,
            sheet=sheet,
            sheet_options=sheet_options,
            script_file=script_file,
        )
        body = await describe_changes(self._http, self.id, dict(changes), inputs)
        body.update(
            changed=changed,
            failed=failed,
            cancelled=cancelled,
            missing=missing,
            tasks=indices if self.task is None else str(self.task),
            resume=resume,
            with_consumers=with_consumers,
            without=[job.id if isinstance(job, AsyncJob) else job for job in without],
            dry_run=dry_run,
        )
        if accept:
            body["accept"] = True
        plan = await request_plan(self._http, self.id, body, idempotency_key)
        return AsyncPlan(plan, lambda id: AsyncJob(self._http, self._rest, id, None))

    async def tasks(
        self,
        *,
        indices: str | None = None,
        states: States = (),
        last_line: bool = False,
        full: bool = False,
        fields: bool = False,
        sort: str | None = None,
        allow_missing_results: bool = False,
        allow_outdated: bool = False,
    ) -> AsyncIterator[models.Job]:
        """Yields the status of each task, by index. A job that is no array is its only task.

        Args:
            indices: only these tasks, such as `1-5,9`
            states: only tasks in these states
            last_line: set `last_line` to the end of the error output, or else of the output
            full: include the fields that lists omit, such as `spec`
            fields: set `fields`, with names such as `row.lr` and `result.auc`; a repaired task
                is replaced by that of its repair
            sort: `result.NAME`, `row.NAME`, `sample` or `task`, after a `-` in descending order;
                implies `fields`, and excludes `full`; by a result, failed tasks come last
            allow_missing_results: sort also if the result of a successful task could not be read
            allow_outdated: return `fields` also if the results are outdated
        """
        indices = _selection(indices)
        if has_fields := fields or sort is not None:
            await self._check_currency(indices, allow_outdated)
        warned: set[str] = set()
        state = ",".join(texts("states", states))
        cursor: str | Unset = UNSET
        while True:
            with own_fields():
                response = await list_tasks.asyncio_detailed(
                    str(self),
                    client=self._rest,
                    tasks=UNSET if indices is None else indices,
                    state=state or UNSET,
                    last_line=last_line,
                    full=full,
                    limit=PAGE_TASKS_MAX,
                    cursor=cursor,
                    fields=has_fields or UNSET,
                    sort=UNSET if sort is None else sort,
                    allow_missing_results=allow_missing_results or UNSET,
                )
            page = parsed(response)
            for warning in set(page.warnings or []) - warned:
                warned.add(warning)
                logging.getLogger("godocker").warning("job %s: %s", self, warning)
            for task in page.items:
                yield task
            if not page.next_cursor:
                return
            cursor = page.next_cursor

    async def table(
        self,
        *,
        sort: str | None = None,
        indices: str | None = None,
        states: States = (),
        allow_missing_results: bool = False,
        allow_outdated: bool = False,
    ) -> list[dict[str, Any]]:
        """Returns a dictionary for each task, for `pandas.DataFrame` or `csv.DictWriter`.

        All have the same keys: `job`, `sample`, `state`, and the fields, such as `row.lr` and
        `result.auc`. A value that a task lacks is None. For the arguments, see `tasks`.
        """
        rows: list[dict[str, Any]] = []
        tasks = self.tasks(
            indices=indices,
            states=states,
            fields=True,
            sort=sort,
            allow_missing_results=allow_missing_results,
            allow_outdated=allow_outdated,
        )
        async for task in tasks:
            job = f"{task.id}_{task.task}" if isinstance(task.task, int) else f"{task.id}"
            values = task.to_dict().get("fields") or {}
            rows.append({"job": job, "sample": task.entry or None, "state": task.state, **values})
        names = {name for row in rows for name in row if "." in name}
        names_in_order = sorted(names, key=lambda name: (name.startswith("result."), name))
        keys = ["job", "sample", "state", *names_in_order]
        return [{key: row.get(key) for key in keys} for row in rows]

    async def _check_currency(self, indices: str | None, allow_outdated: bool) -> None:
        with own_fields():
            await check_currency(self._http, str(self), indices, allow_outdated=allow_outdated)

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
        state = ",".join(texts("states", states)) or None
        records = read_records(
            self._http, self._url, logs=stream, tail=tail, tasks=_selection(indices), state=state
        )
        with own_fields():
            async for record in records:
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
                log = LogStream(self._http, f"{self._url}/logs", query, offset)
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

    async def read_file(self, path: str, *, allow_outdated: bool = False) -> bytes:
        """Returns the content of a file, such as `work/result.txt`.

        Raises:
            OutdatedError: if it is an outdated result, unless `allow_outdated` is set
        """
        response = await self._http.get(f"{self._url}/files/content", params={"path": path})
        if _normalized(path).split("/")[0] == "work":
            await self._check_currency(None, allow_outdated)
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
        supersede: bool = True,
        move_aside: bool | None = None,
        allow_outdated: bool = False,
    ) -> None:
        """Saves a file or folder as `target`, and resumes if interrupted.

        For an array, `target` is a folder with an entry for each task, such as `0_liver`; for the
        selection, see `tasks`. Each file appears when it is complete. Within a folder, a local
        file that is newer is replaced only with `force`. A task that a rerun has repaired comes
        from that rerun.

        Results of other jobs are moved into `.goctl-results` beside the folder. With `indices`,
        only those of the same samples are, unless `move_aside` is True. With `move_aside=False`,
        only those of the same study and sample are moved, and with `supersede=False`, none.

        Raises:
            IncompleteError: after all else was saved, if something of a folder or array is
                missing, or if tasks have not succeeded and `states` has not selected them
            OutdatedError: if the results are outdated, unless `allow_outdated` is set
        """
        indices, selected = _selection(indices), ",".join(texts("states", states))
        options: dict[str, bool | list[str]] = {
            "indices": [] if indices is None else [indices],
            "states": [selected] if selected else [],
            "force": bool(force),
            "no_supersede": not supersede,
            "move_aside": bool(move_aside),
            "no_move_aside": move_aside is False,
            "allow_outdated": bool(allow_outdated),
            "quiet": True,
        }
        operands = [str(self), _normalized(path), str(Path(target))]
        with own_fields():
            outcome = await run_goctl(self._http.config, ["files", "save"], options, operands)
        if outcome.exit_code:
            raise Error(f"job {self}: goctl has ended with the status {outcome.exit_code}")

    async def _poll(self, seconds: int) -> models.Job:
        return parsed(
            await wait_job.asyncio_detailed(str(self), client=self._rest, timeout=seconds)
        )


class AsyncPlan:
    """What `rerun` has submitted, or would submit.

    Attributes:
        jobs: the new jobs, each after those whose results it takes; empty in a dry run
        steps: for each planned job, what runs and why
        notes: what the cluster has decided
        warnings: where the results may differ from those of a fresh run
    """

    def __init__(self, plan: dict[str, Any], job: Callable[[int], AsyncJob]) -> None:
        self.jobs = [job(step["id"]) for step in plan["jobs"] if step.get("id")]
        self.steps: list[str] = [step["summary"] for step in plan["jobs"]]
        self.notes: list[str] = plan["notes"]
        self.warnings: list[str] = plan["warnings"]
        self._last = job(plan["last"]) if plan.get("last") else None

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.steps}>"

    @property
    def last(self) -> AsyncJob:
        """The job with the results of the last step, which may be an earlier one."""
        if self._last is None:
            raise Error("this plan was not submitted, so it has no jobs")
        return self._last

    async def wait(self, timeout: float = math.inf, *, check: bool = False) -> list[models.Job]:
        """Waits for `jobs` and `last`, and returns the statuses of `jobs`. Warns of each failure.

        Raises:
            TimeoutError: after `timeout` seconds in all; the jobs continue
            JobFailedError: with `check`, for the first job that has not succeeded
            Error: in a dry run; with `check`, if a path in `keep` could not be kept
        """
        deadline = monotonic() + timeout
        planned = {job.id: job for job in self.jobs}
        statuses, required = [], []
        for job in (planned | {self.last.id: self.last}).values():
            status = await job.wait(max(0, deadline - monotonic()))
            if job.id in planned:
                statuses.append(status)
            elif status.lineage and status.lineage.repaired_by:
                # An earlier job keeps its state when its tasks are repaired.
                continue
            required.append(job)
            if status.state != "succeeded":
                logging.getLogger("godocker").warning("%s", JobFailedError(status))
        if check:
            for job in required:
                await job.wait(max(0, deadline - monotonic()), check=True)
        return statuses


def _selection(indices: object) -> str | None:
    if indices is not None and not isinstance(indices, str | int):
        raise InputError(f'indices is {indices!r:.50}: use a text such as "1-5,9"')
    return None if indices is None else str(indices)


def _normalized(path: str) -> str:
    """Returns a path in the directory of a job as its records have it."""
    return "/".join(part for part in os.fspath(path).split("/") if part not in ("", "."))
