"""The plan with which the cluster repeats or corrects a job and its consumers."""

import logging
import math
import uuid
from collections.abc import Callable
from pathlib import Path
from time import monotonic
from typing import TYPE_CHECKING, Any

import httpx

from .._study import file_name, last_changes, script_digest
from ..errors import ApiError, Error, JobFailedError
from ..rest import models
from .origin import full_request, get_job
from .request import LocalInputs, complete
from .upload import PathName

if TYPE_CHECKING:
    from .job import AsyncJob

# The head asks the nodes which results they still have.
TIMEOUT = httpx.Timeout(900, connect=5)

log = logging.getLogger("godocker")


class AsyncPlan:
    """What `rerun` has submitted, or would submit.

    Attributes:
        jobs: the new jobs, each after those whose results it takes; empty in a dry run
        steps: for each planned job, what runs and why
        notes: what the cluster has decided
        warnings: where the results may differ from those of a fresh run
    """

    def __init__(self, plan: dict[str, Any], job: Callable[[int], "AsyncJob"]) -> None:
        self.jobs = [job(step["id"]) for step in plan["jobs"] if step.get("id")]
        self.steps: list[str] = [step["summary"] for step in plan["jobs"]]
        self.notes: list[str] = plan["notes"]
        self.warnings: list[str] = plan["warnings"]
        self._last = job(plan["last"]) if plan.get("last") else None

    def __repr__(self) -> str:
        return f"<{type(self).__name__} {self.steps}>"

    @property
    def last(self) -> "AsyncJob":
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
                log.warning("%s", JobFailedError(status))
        if check:
            for job in required:
                await job.wait(max(0, deadline - monotonic()), check=True)
        return statuses


async def describe_changes(
    http: httpx.AsyncClient, id: int, changes: dict[str, Any], inputs: LocalInputs
) -> dict[str, Any]:
    """Sends the local inputs, and returns the fields of a `RerunRequest` that name the changes."""
    job = await get_job(http, id)
    # A job has either a script or a command, and null removes a field.
    if changes.get("argv"):
        changes = {"script": None, "args": None} | changes
    elif changes.get("script") or inputs.script_file is not None:
        changes = {"argv": None} | changes
    # A script may be edited during the uploads.
    local = await _local_files(http, id, inputs.script_file)
    study = {**local, **await complete(http, changes, inputs, full_request(job))}
    return {**study, "changes": changes} if changes else study


async def request_plan(
    http: httpx.AsyncClient, id: int, body: dict[str, Any], idempotency_key: str | None
) -> dict[str, Any]:
    """Sends a `RerunRequest`, and logs the messages of its `RerunPlan`."""
    url = f"/api/v1/jobs/{id}/reruns"
    headers = {"Idempotency-Key": idempotency_key or str(uuid.uuid4())}
    try:
        response = await http.post(url, json=body, headers=headers, timeout=TIMEOUT)
    except ApiError as error:
        if error.code == "NOT_FOUND":
            error.hint = "heads before release 0.4 cannot plan a rerun: use goctl rerun there"
        raise
    plan: dict[str, Any] = response.json()
    for note in plan["notes"]:
        log.info("%s", note)
    for warning in plan["warnings"]:
        log.warning("%s", warning)
    return plan


async def _local_files(http: httpx.AsyncClient, id: int, named: PathName | None) -> dict[str, Any]:
    """Returns the fields `scripts` and `folders`, by which the cluster tells what was edited."""
    found: dict[str, list[str]] = {}
    try:
        found = (await http.get(f"/api/v1/jobs/{id}/scripts", timeout=TIMEOUT)).json()
    except ApiError as error:
        # The request for the plan tells why.
        if error.code != "NOT_FOUND":
            raise
    names = found.get("names", []) + ([] if named is None else [file_name(Path(named))])
    return {
        "scripts": {name: digest for name in names if (digest := script_digest(name))},
        "folders": last_changes(found.get("sheets", []), found.get("folders", [])),
    }
