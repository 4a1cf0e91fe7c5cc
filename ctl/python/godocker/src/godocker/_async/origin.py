"""Whether the results of a job are the newest, for the calls that return them and save no file."""

import logging

import httpx

from .._wording import rename
from ..errors import ApiError, Error, OutdatedError

log = logging.getLogger("godocker")


async def check_currency(
    http: httpx.AsyncClient, job: str, indices: str | None, *, allow_outdated: bool
) -> None:
    """Raises or logs why the results of a job, or of these of its tasks, are not the newest."""
    query = {"tasks": indices} if indices else {}
    try:
        provenance = (await http.get(f"/api/v1/jobs/{job}/provenance", params=query)).json()
    except Error as error:
        if isinstance(error, ApiError) and (error.status in (403, 404) or error.field == "tasks"):
            raise
        doubt = f"the results of job {job} may be outdated: {error}"
        provenance = {"is_outdated": True, "warnings": [doubt]}
    warnings = [rename(text, {}) for text in provenance.get("warnings", [])]
    if provenance.get("is_outdated") and not allow_outdated:
        raise OutdatedError(f"{warnings[0]}; allow_outdated=True gets them anyway")
    for warning in warnings:
        log.warning("%s", warning)
    if newer := provenance.get("newer"):
        log.warning("the newest result of %s is that of %s", job, newer)
