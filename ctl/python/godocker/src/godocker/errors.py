"""Exceptions of this package."""

from collections.abc import Iterable
from typing import NamedTuple

from .rest.models import FieldError, Job, Problem

# Reasons in one message, and tasks for each reason.
NAMED_MAX = 20


class Error(Exception):
    """Base class of the others."""


class ConfigError(Error):
    """The configuration is missing or invalid, or the heads do not have a trusted certificate."""


class UnavailableError(Error):
    """No head has handled the request in time. A change may have taken effect nevertheless."""


class InputError(Error):
    """A local file or a row cannot be sent. The job was not submitted."""


class Missing(NamedTuple):
    """Something that was not delivered. `path` is empty if the whole task is concerned."""

    task: int | None
    path: str
    reason: str


class OutdatedError(Error):
    """Newer results have replaced those that were asked for."""


class IncompleteError(Error):
    """Logs or files were delivered, except for those in `missing`."""

    def __init__(self, missing: Iterable[Missing]) -> None:
        self.missing = list(dict.fromkeys(missing))
        super().__init__(self.missing)

    def __str__(self) -> str:
        reasons: dict[str, list[str]] = {}
        for task, path, reason in self.missing:
            tasks = reasons.setdefault(_describe(path, reason, None), [])
            tasks += [] if task is None else [str(task)]
        lines = []
        for reason, tasks in reasons.items():
            # A job chooses its file names, which may have control characters.
            text = reason if reason.isprintable() else repr(reason)
            lines.append(f"task {', '.join(_shorten(tasks))}: {text}" if tasks else text)
        return "\n  ".join(["not everything was delivered:", *_shorten(lines)])


class ApiError(Error):
    """A head has rejected the request.

    Attributes:
        status: HTTP status
        code: name of the error for programs, such as `QUOTA_EXCEEDED`
        detail: what is wrong
        field: the field of the request that is wrong, if any
        hint: what to do, if known
        errors: all invalid fields
        request_id: identifies the request in the log of the head
        retry_after_seconds: time to wait before another try, or 0
    """

    def __init__(self, status: int, problem: Problem, retry_after_seconds: int = 0) -> None:
        super().__init__(status, problem)
        self.status = status
        self.retry_after_seconds = retry_after_seconds
        self.code: str = problem.code or ""
        self.detail: str = problem.detail or problem.title or f"HTTP status {status}"
        self.field: str | None = problem.field or None
        self.hint: str | None = problem.hint or None
        self.errors: list[FieldError] = problem.errors or []
        self.request_id: str = problem.request_id or ""

    def __str__(self) -> str:
        parts = [(self.field, self.detail, self.hint)]
        if len(self.errors) > 1:
            parts = [(error.field, error.message, error.hint or None) for error in self.errors]
        return "\n".join(_describe(*part) for part in parts)


class JobFailedError(Error):
    """A job has finished in another state than `succeeded`. `status` describes it."""

    def __init__(self, status: Job) -> None:
        super().__init__(status)
        self.status = status

    def __str__(self) -> str:
        job = self.status
        task = f"_{job.task}" if isinstance(job.task, int) else ""
        text = f"job {job.id}{task} ended as {job.state}"
        if job.node:
            text += f" on {job.node}"
        # The exit code of an array may be that of the signal which has stopped one of its tasks.
        groups = job.array.states if job.array else []
        causes = [group for group in groups if group.state not in ("succeeded", "cancelled")]
        if job.state == "failed" and any(group.state != "failed" for group in causes):
            text += f" ({', '.join(f'{group.count} {group.state}' for group in groups)})"
        elif job.exit_code:
            text += f" with exit code {job.exit_code}"
        detail = job.message or (job.cancel and job.cancel.reason)
        return f"{text}: {detail}" if detail else text


def _shorten(items: list[str]) -> list[str]:
    more = len(items) - NAMED_MAX
    return [*items[:NAMED_MAX], f"and {more} more"] if more > 0 else items


def _describe(field: str | None, message: str, hint: str | None) -> str:
    if field and not message.startswith(field):
        message = f"{field}: {message}"
    return f"{message} (hint: {hint})" if hint else message
