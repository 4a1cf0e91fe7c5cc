"""Interpretation of responses."""

from typing import TypeVar

import httpx

from .errors import ApiError
from .rest.models import JobState, Problem
from .rest.types import Response

ACTIVE_STATES: frozenset[JobState] = frozenset(
    ["pending", "held", "starting", "running", "suspended", "stopping", "unknown"]
)

T = TypeVar("T")


def is_finished(state: JobState) -> bool:
    """Returns whether a job or attempt in this state has ended."""
    return state not in ACTIVE_STATES


def parsed(response: Response[Problem | T]) -> T:
    """Returns the body of a response from `godocker.rest.api`, with its type.

    Raises:
        ApiError: if it is an error
        ValueError: if the operation returns no body
    """
    if isinstance(response.parsed, Problem):
        raise ApiError(response.status_code, response.parsed)
    if response.parsed is None:
        raise ValueError("the response has no body")
    return response.parsed


def api_error(response: httpx.Response) -> ApiError:
    """Returns the error in a response. That of a load balancer has only a status."""
    is_problem = response.headers.get("Content-Type", "").startswith("application/problem+json")
    problem = Problem.from_dict(response.json()) if is_problem else Problem()
    seconds = response.headers.get("Retry-After", "")
    return ApiError(response.status_code, problem, int(seconds) if seconds.isdecimal() else 0)
