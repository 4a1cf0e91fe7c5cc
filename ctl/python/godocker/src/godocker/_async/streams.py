"""Long responses, which continue at any head after an interruption."""

from asyncio import sleep
from collections.abc import AsyncIterator
from contextlib import suppress
from time import monotonic

import httpx

from .._records import Decoder, Record
from ..errors import UnavailableError
from .transport import REVISION_HEADERS, STREAM

# Shorter than the read timeout of the cluster.
LONG_POLL_SECONDS = 20
# A head waits up to 60 s for the start of a job before it responds with its output.
STREAM_TIMEOUT = httpx.Timeout(75, connect=5)
RESUME_DELAY_SECONDS = 0.5
# Interruptions in a row without a new byte.
RESUMES_MAX = 20


class LogStream:
    """The output of an attempt, which is requested again from `offset` if it is interrupted."""

    def __init__(
        self, http: httpx.AsyncClient, url: str, query: httpx.QueryParams, offset: int
    ) -> None:
        self.offset = offset
        self._http = http
        self._url = url
        self._query = query

    async def read(self) -> AsyncIterator[bytes]:
        """Yields each byte once."""
        resumes = 0
        while True:
            began = monotonic()
            try:
                async with self._http.stream(
                    "GET",
                    self._url,
                    params=self._query.set("offset", self.offset),
                    timeout=STREAM_TIMEOUT,
                    extensions={STREAM: True},
                ) as response:
                    # Without an attempt, the response is empty and its offset has no meaning.
                    if "GoDocker-Log-Attempt" in response.headers:
                        self.offset = int(response.headers["GoDocker-Log-Offset"])
                    async for part in response.aiter_bytes():
                        self.offset += len(part)
                        resumes = 0
                        yield part
                return
            except httpx.TransportError as error:
                # The output of a quiet job ends with a timeout, here or in a load balancer.
                resumes = 0 if monotonic() - began > LONG_POLL_SECONDS else resumes + 1
                if resumes > RESUMES_MAX:
                    raise UnavailableError(f"{self._url} is interrupted: {error!r}") from error
                await sleep(RESUME_DELAY_SECONDS)


async def read_records(
    http: httpx.AsyncClient, job_url: str, **options: str | int | None
) -> AsyncIterator[Record]:
    """Reads a stream of file records to its end, from any head."""
    url = f"{job_url}/tasks/files"
    query = {name: value for name, value in options.items() if value is not None}
    decoder = Decoder()
    position = decoder.resume()
    resumes = 0
    while resumes <= RESUMES_MAX:
        with suppress(httpx.TransportError):
            async with http.stream(
                "GET",
                url,
                params=query | position,
                headers=REVISION_HEADERS,
                timeout=STREAM_TIMEOUT,
                extensions={STREAM: True},
            ) as response:
                async for part in response.aiter_bytes():
                    for record in decoder.feed(part):
                        if record.kind == "end":
                            return
                        yield record
        previous, position = position, decoder.resume()
        resumes = resumes + 1 if position == previous else 0
        if resumes:
            await sleep(RESUME_DELAY_SECONDS)
    raise UnavailableError(f"{url} is interrupted again and again")
