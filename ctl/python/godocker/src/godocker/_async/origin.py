"""Where the results of a job come from: the entries of its receipt, and whether they are outdated.

Jobs are plain JSON here, so that a state or field of another release cannot fail a download.
"""

import hashlib
import logging
import re
from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any

import httpx

from .._receipt import JobEntry, TaskEntry
from .._records import Record
from .._study import name_in_place
from ..errors import ApiError, Error, OutdatedError
from .transport import REVISION_HEADERS

# The statuses for a job that is gone, or that the user may not see.
INVISIBLE_STATUSES = (403, 404, 410)
UNCHECKED = "could not check whether the results of job %s are outdated: %s"

Json = dict[str, Any]

log = logging.getLogger("godocker")


@dataclass(frozen=True)
class Described:
    """The entry of a job, and the `results_of` of those tasks that have read repairs."""

    entry: JobEntry
    reads: dict[int, list[str]]
    request: Json

    def row(self, index: int) -> dict[str, str]:
        """Returns the values of a task that the inputs name; none for an uploaded sheet."""
        rows = self.request.get("rows", ())
        if index >= len(rows):
            return {}
        return {
            column: value
            for column, value in zip(self.request.get("columns", ()), rows[index], strict=False)
            if any(f"{{row.{column}}}" in source for source in self.entry.inputs)
        }

    def for_task(self, index: int | None) -> JobEntry:
        """Returns the entry with what this task has read."""
        return replace(self.entry, results_of=self.reads.get(index or 0, self.entry.results_of))


class Origin:
    """The job from which `path` is read, with its repairs and the jobs from which it inherits."""

    def __init__(self, http: httpx.AsyncClient, job: Json, path: str) -> None:
        self.is_array = bool(job.get("array"))
        self.repairs: list[int] = _lineage(job).get("repaired_by", [])
        self._http = http
        self._job = job
        self._path = path
        self._warnings: list[str] = []
        self._provenances: dict[int, Json | None] = {}
        self._described: dict[int, Described] = {}
        self._invisible: set[int] = set()

    async def check(self, task: int | None, indices: str | None, *, allow_outdated: bool) -> None:
        """Raises or logs why the results of the job, or of these tasks, are not the newest."""
        provenance = await self._provenance(self._job, indices if task is None else str(task))
        self._warnings = (provenance or {}).get("warnings", [])
        if provenance and provenance.get("is_outdated") and not allow_outdated:
            raise OutdatedError(f"{self._warnings[0]}; allow_outdated=True gets them anyway")
        for warning in self._warnings:
            log.warning("%s", warning)
        # The download of an array takes the repairs itself.
        if task is not None or not self.is_array:
            await self._warn_of_repair("" if task is None else f"_{task}")

    async def job_entry(self) -> JobEntry:
        """Returns the entry of the job itself."""
        return (await self._describe(self._job["id"])).entry

    async def task_entry(self, record: Record) -> TaskEntry:
        """Returns the entry for the record that begins a task, without its label."""
        described = await self._describe(record.repair or self._job["id"])
        job = described.for_task(record.task)
        row = described.row(record.task or 0)
        if record.inherited_from and (source := await self._source(record.inherited_from)):
            index = record.inherited_from.partition("_")[2]
            row = self._described[source.id].row(int(index or 0))
            job = replace(
                job,
                image=source.image,
                uploads=source.uploads,
                environment=source.environment,
                packages=source.packages,
                was_edited=source.was_edited,
                program_sha256=source.program_sha256,
                results_of=source.results_of,
                inputs=source.inputs,
                volumes=source.volumes,
                kept_on=source.kept_on,
            )
        return TaskEntry(
            job,
            index=record.task,
            attempt=record.attempt,
            sample=record.entry,
            sample_is_unique=record.entry_is_unique,
            row_digest=record.row_digest,
            row=row,
            state=record.state(),
            image_digest=record.image_digest,
            inherited_from=record.inherited_from,
        )

    async def _warn_of_repair(self, task_suffix: str) -> None:
        own = f"{self._job['id']}{task_suffix}"
        for repair in reversed(self.repairs):
            newer = f"{repair}{task_suffix}"
            try:
                if (await get_job(self._http, newer))["state"] == "succeeded":
                    log.warning("the newest result of %s is that of %s", own, newer)
                    return
            except Error as error:
                # A repair has only some of the tasks.
                if not _is_not_found(error):
                    log.warning(UNCHECKED, own, error)

    async def _source(self, task: str) -> JobEntry | None:
        id, _, index = task.partition("_")
        if int(id) not in self._invisible:
            try:
                return (await self._describe(int(id))).for_task(int(index or 0))
            except ApiError as error:
                if error.status not in INVISIBLE_STATUSES:
                    raise
                self._invisible.add(int(id))
        return None

    async def _provenance(self, job: Json, tasks: str | None = None) -> Json | None:
        """Asks once for each job. Returns None if there is nothing to ask, or no response."""
        id = job["id"]
        if id not in self._provenances and (_lineage(job) or full_request(job).get("results_of")):
            self._provenances[id] = None
            query = {"tasks": tasks} if tasks else {}
            try:
                response = await self._http.get(f"/api/v1/jobs/{id}/provenance", params=query)
                self._provenances[id] = response.json()
            except Error as error:
                # Heads before release 0.4 lack the operation.
                if not _is_not_found(error):
                    log.warning(UNCHECKED, id, error)
        return self._provenances.get(id)

    async def _describe(self, id: int) -> Described:
        if id in self._described:
            return self._described[id]
        job = self._job if id == self._job["id"] else await get_job(self._http, id)
        entry = _job_entry(job, self._path)
        entry.warnings = self._warnings
        if entry.environment:
            with suppress(ApiError):
                upload = (await self._http.get(f"/api/v1/uploads/{entry.environment}")).json()
                # An environment that was built again may have other versions.
                if upload.get("build") == job.get("environment_build"):
                    entry.packages = upload.get("packages", [])
        reads: dict[int, list[str]] = {}
        if entry.results_of and (provenance := await self._provenance(job)):
            for group in provenance["reads"]:
                reads.update(dict.fromkeys(_indices(group["tasks"]), group["results_of"]))
        else:
            entry.results_of = [await self._without_record(text) for text in entry.results_of]
        self._described[id] = Described(entry, reads, full_request(job))
        return self._described[id]

    async def _without_record(self, results_of: str) -> str:
        """Describes an input for older heads, which do not record what a task has read."""
        with suppress(ApiError):
            producer = await get_job(self._http, re.split("[_:]", results_of)[0])
            if _lineage(producer).get("repaired_by"):
                return f"{results_of}, and the cluster cannot tell with which repairs"
        return results_of


async def get_job(http: httpx.AsyncClient, id: int | str) -> Json:
    """Returns a job or a task."""
    job: Json = (await http.get(f"/api/v1/jobs/{id}", headers=REVISION_HEADERS)).json()
    return job


def full_request(job: Json) -> Json:
    """Returns the request of a job, which is empty for a guest."""
    return job.get("request") or job.get("spec") or {}


def _lineage(job: Json) -> Json:
    return job.get("lineage") or {}


def _job_entry(job: Json, path: str) -> JobEntry:
    request, lineage = full_request(job), _lineage(job)
    program = request.get("script") or "\0".join(request.get("argv", ()))
    sources = [one.get("source", "").partition("?")[0] for one in request.get("inputs", ())]
    volumes = [f"{one['name']}/{one.get('sub_path', '')}" for one in request.get("volumes", ())]
    return JobEntry(
        id=job["id"],
        name=job["name"],
        owner=job["owner"],
        submitted_at=job["submitted_at"],
        path=path,
        rerun_of=lineage.get("rerun_of"),
        repairs=lineage.get("repairs"),
        corrects=lineage.get("corrects"),
        sheet=lineage.get("sheet"),
        script=lineage.get("script") or name_in_place(program),
        program_sha256=hashlib.sha256(program.encode()).hexdigest() if request else "",
        image=request.get("image") or job.get("image") or None,
        uploads=request.get("uploads", []),
        environment=request.get("environment"),
        results_of=request.get("results_of", []),
        inputs=[source for source in sources if source],
        volumes=[path.rstrip("/") for path in volumes],
        kept_on=request.get("keep_on"),
        was_edited=lineage.get("edited_before") is not None,
    )


def _indices(text: str) -> Iterator[int]:
    """Expands a text such as `1-5:2,9`."""
    for first, last, step in re.findall(r"(\d+)(?:-(\d+)(?::(\d+))?)?", text):
        yield from range(int(first), int(last or first) + 1, int(step or 1))


def _is_not_found(error: Error) -> bool:
    return isinstance(error, ApiError) and error.status == httpx.codes.NOT_FOUND
