"""Translates what a rule asks for into the fields of a job."""

from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

from godocker.fields import JobRequest
from godocker.rest.models import Volume
from snakemake_interface_common.exceptions import WorkflowError

from .settings import ExecutorSettings

NAME_BYTES_MAX = 128


def resources(job: Any, settings: ExecutorSettings) -> JobRequest:
    """Returns the name and the resources of a job or group of Snakemake."""
    request: JobRequest = {
        "name": job.name.encode()[:NAME_BYTES_MAX].decode(errors="ignore"),
        "cpu": max(job.threads, 1),
        "gpus": _number(job, "gpu"),
        "gpu_model": job.resources.get("gpu_model"),
        "queue": job.resources.get("godocker_queue") or settings.queue,
        "project": job.resources.get("godocker_project") or settings.project,
    }
    if mebibytes := _number(job, "mem_mib"):
        request["memory_bytes"] = mebibytes << 20
    if minutes := _number(job, "runtime"):
        request["time_limit_seconds"] = minutes * 60
    if settings.auto_mem:
        request["auto_memory"] = True
    if settings.auto_time:
        request["auto_time"] = True
    if settings.allow_oom_kills:
        request["allow_oom_kills"] = True
    if settings.no_api:
        request["no_api"] = True
    return request


def image(job: Any, default: str) -> str | None:
    """Returns the image in the `container:` of the job's rules, or else `default`."""
    members = job.jobs if job.is_group() else [job]
    urls = {str(member.container_img_url or default) for member in members}
    if len(urls) > 1:
        raise WorkflowError(f"the rules of a group need the same container, not {sorted(urls)}")
    name = urls.pop().removeprefix("docker://")
    if "://" in name or name.endswith((".sif", ".simg")):
        raise WorkflowError(f"container {name} is not a Docker image: use docker://NAME")
    return name or None


def volume_names(needed: Mapping[str, Iterable[str | Path]], volumes: list[Volume]) -> set[str]:
    """Returns the volumes that contain these paths, which are listed by `--shared-fs-usage`."""
    names = set()
    for usage, paths in needed.items():
        for path in map(Path, paths):
            found = [it for it in volumes if path.is_relative_to(it.mount_path)]
            if not found:
                mounts = ", ".join(it.mount_path for it in volumes) or "none"
                raise WorkflowError(
                    f"jobs need {path}, which is in none of your volumes ({mounts}): "
                    f"move it there, or set --shared-fs-usage without {usage}"
                )
            names.add(max(found, key=lambda it: len(it.mount_path)).name)
    return names


def _number(job: Any, name: str) -> int | None:
    value = job.resources.get(name)
    if value is None or isinstance(value, int):
        return value
    raise WorkflowError(f"resource {name} of {job.name} must be an integer, not {value!r}")
