"""Client of GO-Docker. Start with `Cluster` or `AsyncCluster`."""

from ._async.cluster import AsyncCluster
from ._async.job import AsyncJob, AsyncPlan
from ._async.run import AsyncRun
from ._config import Config
from ._records import LogPart
from ._responses import is_finished, parsed
from ._sync.cluster import Cluster
from ._sync.job import Job, Plan
from ._sync.run import Run
from .errors import (
    ApiError,
    ConfigError,
    Error,
    IncompleteError,
    InputError,
    JobFailedError,
    Missing,
    OutdatedError,
    UnavailableError,
)
from .rest.models import Job as JobStatus

__all__ = [
    "ApiError",
    "AsyncCluster",
    "AsyncJob",
    "AsyncPlan",
    "AsyncRun",
    "Cluster",
    "Config",
    "ConfigError",
    "Error",
    "IncompleteError",
    "InputError",
    "Job",
    "JobFailedError",
    "JobStatus",
    "LogPart",
    "Missing",
    "OutdatedError",
    "Plan",
    "Run",
    "UnavailableError",
    "is_finished",
    "parsed",
]
