"""Asks the cluster to repeat or correct a job and its consumers."""

import logging
import uuid
from typing import Any

import httpx

from .._program import rename
from ..errors import ApiError
from .goctl import LOCAL_ARGUMENTS
from .request import LocalInputs, complete
from .transport import Connection

# The head asks the nodes which results they still have.
TIMEOUT = httpx.Timeout(900, connect=5)
FLAGS = ("changed", "failed", "cancelled", "missing", "resume", "accept", "with_consumers")
ARGUMENTS = LOCAL_ARGUMENTS | {flag: f"{flag}=True" for flag in FLAGS} | {"without": "without"}

log = logging.getLogger("godocker")


async def describe_changes(
    http: Connection, id: int, changes: dict[str, Any], inputs: LocalInputs
) -> dict[str, Any]:
    """Sends the local inputs, and returns the fields of a `RerunRequest` that name the changes."""
    # A job has either a script or a command, and null removes a field.
    if changes.get("argv"):
        changes = {"script": None, "args": None} | changes
    elif changes.get("script") or inputs.script_file is not None:
        changes = {"argv": None} | changes
    changes, files = await complete(http.config, changes, inputs, rerun_of=id)
    return {**files, "changes": changes} if changes else files


async def request_plan(
    http: Connection, id: int, body: dict[str, Any], idempotency_key: str | None
) -> dict[str, Any]:
    """Sends a `RerunRequest`, and logs the messages of its `RerunPlan`."""
    url = f"/api/v1/jobs/{id}/reruns"
    headers = {"Idempotency-Key": idempotency_key or str(uuid.uuid4())}
    try:
        response = await http.post(url, json=body, headers=headers, timeout=TIMEOUT)
    except ApiError as error:
        error.hint = rename(error.hint, ARGUMENTS) or None
        raise
    plan: dict[str, Any] = response.json()
    for note in plan["notes"]:
        log.info("%s", note)
    for warning in plan["warnings"]:
        log.warning("%s", warning)
    return plan
