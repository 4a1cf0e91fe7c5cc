"""The connection to a cluster."""

import logging
from collections.abc import AsyncIterator, Iterable, Mapping
from typing import Self, Unpack
from urllib.parse import quote

import httpx

from .. import fields
from .._config import Config
from .._program import PathName
from .._responses import parsed
from .._rows import Row
from ..errors import Error, InputError
from ..rest import AuthenticatedClient, models
from ..rest.api.jobs import cancel_jobs, list_jobs
from ..rest.types import UNSET, Unset
from .form import Value, fill, find_analysis
from .goctl import run_goctl
from .job import AsyncJob
from .request import LocalInputs, complete, key_header, path_text, texts
from .run import AsyncRun
from .transport import Connection, Failover

RETRY_SECONDS = 120.0
TIMEOUT = httpx.Timeout(30, connect=5)
# Limits of the REST API.
PAGE_JOBS_MAX = 1000
IDS_MAX = 300
CANCEL_JOBS_MAX = 10_000
SUBMIT_PATHS = ("/api/v1/jobs", "/api/v1/jobs:batch")


class AsyncCluster:
    """A cluster. Its methods, and those of its jobs, raise subclasses of `godocker.Error`.

    Attributes:
        rest: the `client` for the operations in `godocker.rest.api`
    """

    def __init__(
        self, config: Config | None = None, *, retry_seconds: float = RETRY_SECONDS
    ) -> None:
        """Does not connect yet.

        Args:
            config: default: that of goctl
            retry_seconds: how long a request is repeated while no head can handle it
        """
        config = config or Config.load()
        login = {} if config.socket else {"Authorization": f"Bearer {config.token}"}
        self._http = Connection(
            base_url=config.heads[0],
            headers={**login, "User-Agent": "godocker-python"},
            timeout=TIMEOUT,
            transport=Failover(config, retry_seconds),
            trust_env=False,
            event_hooks={"response": [_log_warnings]},
        )
        self._http.config = config
        # `_http` has the token, so it does not appear in the `repr` of this object.
        self.rest = AuthenticatedClient(config.heads[0], token="")
        self.rest.set_async_httpx_client(self._http)

    async def __aenter__(self) -> Self:
        return self

    async def __aexit__(self, *exception: object) -> None:
        await self.aclose()

    async def aclose(self) -> None:
        """Closes the connections. Jobs continue."""
        await self._http.aclose()

    async def submit(
        self,
        *,
        uploads: PathName | Iterable[PathName] = (),
        environment: PathName | None = None,
        rows: Iterable[Row] | None = None,
        sheet: PathName | None = None,
        sheet_options: dict[str, str | int] | None = None,
        script_file: PathName | None = None,
        idempotency_key: str | None = None,
        **request: Unpack[fields.JobRequest],
    ) -> AsyncJob:
        """Submits one job, even if the request has to be repeated.

        Args:
            uploads: files and folders for the working directory, as with `goctl --upload`
            environment: a file that lists packages, such as `requirements.txt`
            rows: the variables of each task: dictionaries, or lists in the order of `columns`
            sheet: a file with the rows, as with `goctl --each-row`
            sheet_options: its `worksheet`, `header_row`, `separator` and `keep`
            script_file: a file with the text for `script`, whose name identifies the study
            idempotency_key: with the same key and request, returns the same job for 24 hours
            request: the fields of `JobRequest` in the REST API, such as `image`, `argv` and `cpu`
        """
        inputs = LocalInputs(
            uploads=None if uploads == () else uploads,
            environment=environment,
            rows=rows,
            sheet=sheet,
            sheet_options=sheet_options,
            script_file=script_file,
        )
        body, files = await complete(self._http.config, dict(request), inputs)
        headers = key_header(idempotency_key)
        response = await self._http.post("/api/v1/jobs", params=files, json=body, headers=headers)
        return self.job(models.SubmitResponse.from_dict(response.json()).id)

    def job(self, id: int, task: int | None = None) -> AsyncJob:
        """Returns a job or a task of an array, without checking that it exists."""
        return AsyncJob(self._http, self.rest, id, task)

    async def run_study(
        self,
        file: PathName,
        *,
        download: PathName | Iterable[PathName] = (),
        dry_run: bool = False,
        accept: str | Iterable[str] = (),
        accept_inputs: str | Iterable[str] = (),
        force: str | Iterable[str] = (),
        only: str | Iterable[str] = (),
        update: bool = False,
    ) -> models.StudyPlan:
        """Brings the results of a study up to date, waits, and returns what was planned.

        The arguments are the options of `goctl study run`. If the call is cancelled, the study
        keeps running.

        Raises:
            JobFailedError: for the first step that has not succeeded
        """
        if dry_run and download:
            raise InputError("a dry run has no results: leave out download")
        options: dict[str, bool | list[str]] = {
            "download": texts("download", download),
            "dry_run": bool(dry_run),
            "accept": texts("accept", accept),
            "accept_inputs": texts("accept_inputs", accept_inputs),
            "force": texts("force", force),
            "only": texts("only", only),
            "update": bool(update),
        }
        outcome = await run_goctl(self._http.config, ["study", "run"], options, [path_text(file)])
        if outcome.document is None:
            raise Error(f"goctl has ended with the status {outcome.exit_code} and no plan")
        plan = models.StudyPlan.from_dict(outcome.document)
        if outcome.exit_code:
            for step in plan.steps:
                if step.job:
                    try:
                        await self.job(step.job).wait(check=True)
                    except Error as error:
                        error.add_note(f"That is the step {step.name} of the study {plan.name}.")
                        raise
            raise Error(f"study {plan.name}: goctl has ended with the status {outcome.exit_code}")
        return plan

    async def analyses(self) -> list[models.Analysis]:
        """Lists the analyses that you can run, with their forms and what they reach."""
        response = await self._http.get("/api/v1/analyses")
        return models.AnalysisList.from_dict(response.json()).items

    async def run_analysis(
        self,
        analysis: str | models.Analysis,
        *,
        files: Iterable[PathName] = (),
        samples: Iterable[Mapping[str, Value]] | None = None,
        sheet: PathName | None = None,
        values: Mapping[str, Value] | None = None,
        title: str | None = None,
        project: str | None = None,
        confirmed: bool = False,
    ) -> AsyncRun:
        """Starts a run of an analysis. Give one of `files`, `samples` and `sheet`.

        A file is a path on this computer, or `"VOLUME:PATH"`.

        Args:
            analysis: `NAME` or `AUTHOR/NAME`; an item of `analyses` runs only in that version
            files: they become samples by their names, with paired reads in one row
            samples: for each one, its `sample` and its other columns
            sheet: a file with these rows, which names files as paths beside it
            values: those of the fields
            title: what to call the run in your results
            project: one of those to which the analysis is offered
            confirmed: runs a table that would be refused as doubtful, such as one with lanes
        """
        found = await find_analysis(self._http, analysis)
        request = {"version": found["version"], "title": title, "project": project}
        shown = {"form": found["form"], "access": found["access"], "earlier_files": []}
        started = await fill(
            self._http.config,
            shown | {"request": request},
            f"/analyses/{quote(found['author'])}/{quote(found['name'])}/runs",
            files=files,
            samples=samples,
            sheet=sheet,
            values=values,
            confirmed=confirmed,
        )
        return self.run(started["id"])

    def run(self, id: int) -> AsyncRun:
        """Returns a run of an analysis, without checking that it exists."""
        return AsyncRun(self._http, id, self.job)

    async def results(
        self, search: str = "", *, kind: str = "kept"
    ) -> AsyncIterator[models.ListedResult]:
        """Lists your `kept`, `recent` or `shared` results, the newest first.

        All words of `search` must be in the title, the name, the tags or the samples.
        """
        query = {"search": search, "kind": kind}
        while True:
            response = await self._http.get("/api/v1/results", params=query)
            page = models.ResultPage.from_dict(response.json())
            if page.unreadable:
                logging.getLogger("godocker").warning("the samples of some jobs cannot be read")
            for result in page.items:
                yield result
            if not page.next_cursor:
                return
            query["cursor"] = page.next_cursor

    async def jobs(
        self,
        *,
        states: Iterable[models.JobState] = (),
        include_finished: bool = False,
        tag: str | None = None,
        name: str | None = None,
        project: str | None = None,
        queue: str | None = None,
    ) -> AsyncIterator[models.Job]:
        """Lists your active jobs, newest first, then on request the finished ones.

        Final `states` select finished jobs. `name` is a part of the name. With `project`, the jobs
        of other members are included if you may see them.
        """
        state = ",".join(texts("states", states))
        cursor: str | Unset = UNSET
        while True:
            response = await list_jobs.asyncio_detailed(
                client=self.rest,
                state=state or UNSET,
                include_finished=include_finished or UNSET,
                tag=tag or UNSET,
                name=name or UNSET,
                project=project or UNSET,
                queue=queue or UNSET,
                limit=PAGE_JOBS_MAX,
                cursor=cursor,
            )
            page = parsed(response)
            for job in page.items:
                yield job
            if not page.next_cursor:
                return
            cursor = page.next_cursor

    async def statuses(self, ids: Iterable[int]) -> AsyncIterator[models.Job]:
        """Yields the current status of many jobs, as in lists. Omits those that do not exist."""
        remaining = list(map(str, ids))
        while remaining:
            batch = ",".join(remaining[:IDS_MAX])
            for job in parsed(await list_jobs.asyncio_detailed(client=self.rest, ids=batch)).items:
                yield job
            del remaining[:IDS_MAX]

    async def cancel(
        self, ids: Iterable[int], *, reason: str | None = None
    ) -> list[models.CancelledJob]:
        """Cancels many jobs. Returns the result for each, which may be `not_found`."""
        remaining, results = list(ids), []
        while remaining:
            body = models.BatchCancelRequest(ids=remaining[:CANCEL_JOBS_MAX], reason=reason)
            results += parsed(await cancel_jobs.asyncio_detailed(client=self.rest, body=body)).items
            del remaining[:CANCEL_JOBS_MAX]
        return results


async def _log_warnings(response: httpx.Response) -> None:
    """Logs the warnings about a submission, also about one through `godocker.rest`."""
    if response.request.method == "POST" and response.request.url.path in SUBMIT_PATHS:
        for warning in response.json().get("warnings", ()):
            logging.getLogger("godocker").warning("%s", warning)
