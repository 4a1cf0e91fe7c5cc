"""Submits, watches and cancels the jobs of one run of Snakemake."""

import os
import shlex
import sys
import uuid
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

from godocker.rest.api.volumes import list_volumes
from snakemake_interface_common.exceptions import WorkflowError
from snakemake_interface_executor_plugins.executors.base import SubmittedJobInfo
from snakemake_interface_executor_plugins.executors.remote import RemoteExecutor
from snakemake_interface_executor_plugins.settings import SharedFSUsage

import godocker

from . import request

# The end of a failed job's standard error that is shown.
STDERR_BYTES_MAX = 8192
STDERR_LINES_MAX = 30
# Unfinished requests delay the reaction to Ctrl-C. The next status check repeats them anyway.
STATUS_RETRY_SECONDS = 5
# Of the shell that starts Snakemake. Snakemake exits with 1 if a rule fails.
EXIT_NOT_FOUND = 127
REMEDIES = {
    "out_of_memory": "Raise the resource mem_mb of the rule.",
    "timed_out": "Raise the resource runtime of the rule.",
    "image_pull_failed": "Check the container of the rule, or --container-image.",
}


class Executor(RemoteExecutor):
    def __post_init__(self) -> None:
        # Identifies the jobs of this run.
        self._tag = f"snakemake-{uuid.uuid4().hex[:12]}"
        self._submitted: set[int] = set()
        try:
            config = godocker.Config.load(self.executor_settings.context)
            self._cluster = godocker.Cluster(config)
            self._watcher = godocker.Cluster(config, retry_seconds=STATUS_RETRY_SECONDS)
            volumes = godocker.parsed(list_volumes.sync_detailed(client=self._cluster.rest)).items
        except godocker.Error as error:
            raise WorkflowError(f"GO-Docker: {error}") from None
        further = (self.executor_settings.volumes or "").replace(",", " ").split()
        self._volumes = sorted(request.volume_names(self._shared_paths(), volumes).union(further))
        self.logger.info(f"To list the jobs of this run: goctl ps --all --tag {self._tag}")

    def get_job_exec_prefix(self, job: Any) -> str:
        if self.workflow.storage_settings.assume_common_workdir:
            return f"cd {shlex.quote(self.workflow.workdir_init)}"
        return ""

    def run_job(self, job: Any) -> None:
        try:
            fields = request.resources(job, self.executor_settings)
            default_image = self.workflow.remote_execution_settings.container_image
            fields["image"] = request.image(job, default_image)
            fields["script"] = self.format_job_exec(job)
            fields["env"] = self.envvars()
            fields["volumes"] = [{"name": name} for name in self._volumes]
            fields["tags"] = [self._tag]
            submitted = self._cluster.submit(**fields)
        except (godocker.Error, WorkflowError) as error:
            self.report_job_error(SubmittedJobInfo(job), msg=f"Cannot submit the job: {error}\n")
            return
        self._submitted.add(submitted.id)
        self.logger.info(f"Job {job.jobid} is GO-Docker job {submitted}.")
        self.report_job_submission(SubmittedJobInfo(job, external_jobid=str(submitted)))

    async def check_active_jobs(
        self, active_jobs: list[SubmittedJobInfo]
    ) -> AsyncIterator[SubmittedJobInfo]:
        if not active_jobs:
            return
        waiting = {int(info.external_jobid): info for info in active_jobs}
        try:
            async with self.status_rate_limiter:
                listed = {job.id for job in self._watcher.jobs(tag=self._tag)}
            # A list may be stale, so a job that is not in it need not have finished.
            unlisted = sorted(waiting.keys() - listed)
            statuses = {job.id: job for job in self._watcher.statuses(unlisted)}
            for id in unlisted:
                if self._report_if_finished(statuses.get(id), waiting[id]):
                    del waiting[id]
                    self._submitted.discard(id)
        except godocker.UnavailableError as error:
            self.logger.warning(f"GO-Docker: {error}. The jobs continue; trying again.")
        for info in waiting.values():
            yield info

    def cancel_jobs(self, active_jobs: list[SubmittedJobInfo]) -> None:
        # `active_jobs` lacks those that are being checked, and an interrupted submission.
        try:
            ids = {job.id for job in self._cluster.jobs(tag=self._tag)} | self._submitted
            self._cluster.cancel(sorted(ids), reason="Snakemake was stopped")
        except godocker.Error as error:
            self.logger.error(f"Cannot cancel the jobs with the tag {self._tag}: {error}")

    def _report_if_finished(
        self, status: godocker.JobStatus | None, info: SubmittedJobInfo
    ) -> bool:
        if status is None:
            self.report_job_error(info, msg=f"GO-Docker: job {info.external_jobid} not found\n")
            return True
        if status.state == "succeeded":
            self.report_job_success(info)
        elif godocker.is_finished(status.state):
            self.report_job_error(info, msg=self._describe_failure(status))
        return godocker.is_finished(status.state)

    def _describe_failure(self, status: godocker.JobStatus) -> str:
        lines = [f"GO-Docker {godocker.JobFailedError(status)}."]
        if status.state in REMEDIES:
            lines.append(REMEDIES[status.state])
        elif status.exit_code == EXIT_NOT_FOUND:
            lines.append(f"{self.get_python_executable()} -m snakemake must work in the image.")
        try:
            parts = self._watcher.job(status.id).logs(stream="stderr", offset=-STDERR_BYTES_MAX)
            stderr = b"".join(parts).decode(errors="replace").splitlines()[-STDERR_LINES_MAX:]
        except godocker.Error as error:
            stderr = [f"(not available: {error})"]
        if stderr:
            lines.append(f"Its standard error ends as follows; see `goctl logs {status.id}`:")
            lines += [f"    | {line}" for line in stderr]
        return "\n".join([*lines, ""])

    def _shared_paths(self) -> dict[str, list[str | Path]]:
        """Returns the paths that Snakemake expects jobs to see, by `--shared-fs-usage`."""
        paths: dict[SharedFSUsage, list[str | Path]] = {
            SharedFSUsage.INPUT_OUTPUT: [os.getcwd()],
            SharedFSUsage.PERSISTENCE: [os.getcwd()],
            SharedFSUsage.SOURCES: [os.path.abspath(self.workflow.main_snakefile)],
            SharedFSUsage.SOFTWARE_DEPLOYMENT: [sys.prefix],
            SharedFSUsage.SOURCE_CACHE: [self.workflow.sourcecache.runtime_cache_path],
        }
        shared = self.workflow.storage_settings.shared_fs_usage
        return {usage.item_to_choice(): paths[usage] for usage in paths if usage in shared}
