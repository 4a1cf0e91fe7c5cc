"""Whether the results of a job are the newest, for the calls that return them and save no file.

Jobs are plain JSON here, so that a state or field of another release cannot fail a read.
"""

import logging
from typing import Any

import httpx

from ..errors import ApiError, Error, OutdatedError
from .transport import REVISION_HEADERS

UNCHECKED = "could not check whether the results of job %s are outdated: %s"

Json = dict[str, Any]

log = logging.getLogger("godocker")


async def check_currency(
    http: httpx.AsyncClient, id: int, task: int | None, indices: str | None, *, allow_outdated: bool
) -> None:
    """Raises or logs why the results of a job, or of these of its tasks, are not the newest."""
    try:
        job = await get_job(http, id)
        if not job.get("lineage") and not full_request(job).get("results_of"):
            return
        tasks = indices if task is None else str(task)
        query = {"tasks": tasks} if tasks else {}
        provenance = (await http.get(f"/api/v1/jobs/{id}/provenance", params=query)).json()
    except Error as error:
        log.warning(UNCHECKED, id, error)
        return
    warnings = provenance.get("warnings", [])
    if provenance.get("is_outdated") and not allow_outdated:
        raise OutdatedError(f"{warnings[0]}; allow_outdated=True gets them anyway")
    for warning in warnings:
        log.warning("%s", warning)
    if newer := await _newest_repair(http, job, task):
        own = id if task is None else f"{id}_{task}"
        log.warning("the newest result of %s is that of %s", own, newer)


async def get_job(http: httpx.AsyncClient, id: int | str) -> Json:
    """Returns a job or a task."""
    job: Json = (await http.get(f"/api/v1/jobs/{id}", headers=REVISION_HEADERS)).json()
    return job


def full_request(job: Json) -> Json:
    """Returns the request of a job, which is empty for a guest."""
    return job.get("request") or job.get("spec") or {}


async def _newest_repair(http: httpx.AsyncClient, job: Json, task: int | None) -> str | None:
    """Returns the repair of a single job or task that has succeeded last."""
    if task is None and job.get("array"):
        return None
    for repair in reversed((job.get("lineage") or {}).get("repaired_by", [])):
        newer = f"{repair}" if task is None else f"{repair}_{task}"
        try:
            if (await get_job(http, newer))["state"] == "succeeded":
                return newer
        except Error as error:
            # A repair has only some of the tasks.
            if not isinstance(error, ApiError) or error.status != httpx.codes.NOT_FOUND:
                log.warning(UNCHECKED, job["id"], error)
    return None
