"""Asks the cluster to repeat or correct a job and its consumers."""

import logging
from typing import Any

import httpx

from .._wording import RERUN_ARGUMENTS, own_fields, rename
from ..errors import ApiError
from .request import LocalInputs, complete, key_header
from .transport import Connection

# The head asks the nodes which results they still have.
TIMEOUT = httpx.Timeout(900, connect=5)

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
    headers = key_header(idempotency_key)
    try:
        with own_fields():
            response = await http.post(url, json=body, headers=headers, timeout=TIMEOUT)
    except ApiError as error:
        error.detail = rename(error.detail.removeprefix("only_tasks: "), RERUN_ARGUMENTS)
        error.hint = rename(error.hint, RERUN_ARGUMENTS) or None
        raise
    plan: dict[str, Any] = response.json()
    for kind in "notes", "warnings":
        plan[kind] = [rename(text, RERUN_ARGUMENTS) for text in plan[kind]]
    for note in plan["notes"]:
        log.info("%s", note)
    for warning in plan["warnings"]:
        log.warning("%s", warning)
    return plan
