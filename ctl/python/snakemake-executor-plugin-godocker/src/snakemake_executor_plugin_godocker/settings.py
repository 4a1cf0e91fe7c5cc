"""The options `--godocker-*`."""

from dataclasses import dataclass, field
from typing import Any, Optional

from snakemake_interface_executor_plugins.settings import ExecutorSettingsBase


def _option(description: str) -> Any:
    return field(default=None, metadata={"help": description})


# Snakemake derives the options from these types, and does not understand `str | None`.
# ruff: noqa: UP045
@dataclass
class ExecutorSettings(ExecutorSettingsBase):
    context: Optional[str] = _option("Context of goctl. Default: the current one.")
    queue: Optional[str] = _option("Queue of rules without the resource godocker_queue.")
    project: Optional[str] = _option("Project of rules without the resource godocker_project.")
    volumes: Optional[str] = _option(
        "Volumes to mount, separated by commas, besides those that contain the workflow and "
        "Snakemake itself."
    )
    auto_mem: bool = field(
        default=False,
        metadata={"help": "Choose memory by earlier jobs, up to mem_mb. A job may run twice."},
    )
    auto_time: bool = field(
        default=False, metadata={"help": "Estimate runtimes by earlier jobs, to start sooner."}
    )
    no_api: bool = field(
        default=False, metadata={"help": "Keep the jobs from calling the cluster as you."}
    )
    allow_oom_kills: bool = field(
        default=False, metadata={"help": "Accept processes that are killed for lack of memory."}
    )
