"""A run of an analysis."""

import asyncio
import logging
import math
from collections.abc import Callable, Iterable, Mapping
from time import monotonic

from .._program import PathName
from ..errors import Error
from ..rest import models
from .form import Value, fill
from .job import AsyncJob
from .transport import REPEATABLE, Connection

POLL_SECONDS = 1.0
# The samples that one response can have.
PAGE_MAX = 1000

log = logging.getLogger("godocker")


class AsyncRun:
    """A run of an analysis, with all its corrections.

    Attributes:
        id: that of its first job
    """

    def __init__(self, http: Connection, id: int, job: Callable[[int], AsyncJob]) -> None:
        self.id = id
        self._http = http
        self._job = job

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.id}>"

    async def status(self) -> models.Run:
        """Its steps and all its samples, the failed ones first. Logs its warnings."""
        run = await self._read(0, PAGE_MAX)
        while len(run.samples) < run.sample_count:
            more = (await self._read(len(run.samples), PAGE_MAX)).samples
            if not more:
                break
            run.samples += more
        for warning in run.warnings:
            log.warning("%s", warning)
        return run

    async def wait(self, timeout: float = math.inf, *, check: bool = False) -> models.Run:
        """Waits until it has ended and its report is kept, and returns its status.

        Raises:
            TimeoutError: after `timeout` seconds; the run continues
            Error: with `check`, unless it has succeeded
        """
        deadline = monotonic() + timeout
        while _is_unfinished(await self._read(0, 0)):
            if monotonic() > deadline:
                raise TimeoutError(f"run {self.id} has not finished")
            await asyncio.sleep(POLL_SECONDS)
        run = await self.status()
        if run.state != "succeeded":
            message = f"run {self.id} has failed, with {run.failed_count} failed samples"
            if not run.failed_count:
                message = "; ".join([f"run {self.id} has failed", *run.warnings])
            if run.is_cancelled and not run.failed_count:
                message = f"run {self.id} was cancelled"
            if check:
                raise Error(message)
            log.warning("%s", message)
        return run

    async def report(self) -> AsyncJob:
        """The job that has written the report. `status().report.path` is its file.

        Raises:
            Error: if there is no report yet
        """
        run = await self._read(0, 0)
        if not run.report.is_ready:
            raise Error(f"run {self.id} has no report yet: its state is {run.state}")
        for warning in run.warnings:
            log.warning("%s", warning)
        return self._job(run.report.job)

    async def correct(
        self,
        *,
        files: Iterable[PathName] = (),
        samples: Iterable[Mapping[str, Value]] | None = None,
        sheet: PathName | None = None,
        values: Mapping[str, Value] | None = None,
        memory_bytes: int | None = None,
        time_limit_seconds: int | None = None,
        confirmed: bool = False,
    ) -> list[str]:
        """Runs what has failed or changed, and returns what runs in each step.

        Args:
            files: each replaces the file that has its name, or adds a sample
            samples: all samples, as in `run_analysis`
            sheet: a file with all samples
            values: the fields that change; that repeats all steps
            memory_bytes: more memory for the steps that have failed
            time_limit_seconds: a longer time limit for these
            confirmed: runs a table that would be refused as doubtful, such as one with lanes
        """
        shown = (await self._http.get(f"/api/v1/runs/{self.id}/form")).json()
        shown["request"].update(memory_bytes=memory_bytes, time_limit_seconds=time_limit_seconds)
        response = await fill(
            self._http.config,
            shown,
            f"/runs/{self.id}/corrections",
            files=files,
            samples=samples,
            sheet=sheet,
            values=values,
            confirmed=confirmed,
        )
        return list(response["summary"])

    async def cancel(self) -> None:
        """Cancels what has not finished. `correct` continues the run."""
        await self._http.post(f"/api/v1/runs/{self.id}/cancel", extensions={REPEATABLE: True})

    async def _read(self, offset: int, limit: int) -> models.Run:
        query = {"offset": offset, "limit": limit}
        response = await self._http.get(f"/api/v1/runs/{self.id}", params=query)
        return models.Run.from_dict(response.json())


def _is_unfinished(run: models.Run) -> bool:
    kept = run.report.kept
    return run.state == "running" or (isinstance(kept, models.KeptJob) and kept.state == "pending")
