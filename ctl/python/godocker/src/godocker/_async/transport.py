"""Sends requests to the first head that handles them."""

import logging
import ssl
from asyncio import sleep
from time import monotonic

import httpx

from .._config import Config
from .._responses import api_error
from ..errors import ApiError, ConfigError, UnavailableError

BACKOFF_MIN_SECONDS = 0.1
BACKOFF_MAX_SECONDS = 2.0
# Extension of a request whose response the caller reads in parts.
STREAM = "godocker.stream"
# Extension of a request that has no further effect when it is sent again.
REPEATABLE = "godocker.repeatable"
# The revision of the REST API that this package knows.
REVISION_HEADERS = {"GoDocker-Revision": "4"}
# The request has changed nothing.
REFUSED_STATUSES = (429, 503)
# The request may have taken effect.
AMBIGUOUS_STATUSES = (502, 504)

log = logging.getLogger("godocker")


class Connection(httpx.AsyncClient):
    """The requests to a cluster. `config` lets goctl reach the same one."""

    config: Config


class Failover(httpx.AsyncBaseTransport):
    """Tries the heads in rounds, for `retry_seconds`. Raises errors instead of returning them."""

    def __init__(self, config: Config, retry_seconds: float) -> None:
        self._heads = [httpx.URL(head) for head in config.heads]
        # Heads limit the requests of a user. A limit here would let open logs block other calls.
        limits = httpx.Limits(max_connections=None, max_keepalive_connections=20)
        # A request without TLS is for this computer, and would show its token to the proxy.
        has_tls = all(head.scheme == "https" for head in self._heads)
        self._proxy = config.proxy if has_tls else None
        self._transport = httpx.AsyncHTTPTransport(
            verify=config.ssl_context(), limits=limits, proxy=self._proxy, uds=config.socket
        )
        self._retry_seconds = retry_seconds

    async def aclose(self) -> None:
        await self._transport.aclose()

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        await request.aread()
        deadline, pause = None, BACKOFF_MIN_SECONDS
        while True:
            heads, errors, wait = self._heads, dict[httpx.URL, Exception](), pause
            for at, head in enumerate(heads):
                try:
                    response = await self._send(request, head)
                except (httpx.TransportError, ApiError) as error:
                    if not _can_retry(request, error):
                        raise _final(head, error) from error.__cause__
                    log.info("%s %s: %r", request.method, request.url, error)
                    errors[head] = error
                    if isinstance(error, ApiError):
                        wait = max(wait, error.retry_after_seconds)
                else:
                    self._heads = heads[at:] + heads[:at]
                    return response
            reasons = "; ".join(f"{head}: {_reason(error)}" for head, error in errors.items())
            if all(map(_is_untrusted, errors.values())):
                hint = "run `goctl login URL`, or set GOCTL_CA_FILE to the CA of the cluster"
                raise ConfigError(f"{reasons} (hint: {hint})")
            deadline = deadline or monotonic() + self._retry_seconds
            if monotonic() + wait > deadline:
                way = f" through the proxy {self._proxy}" if self._proxy else ""
                raise UnavailableError(f"no head has handled the request{way}: {reasons}")
            await sleep(wait)
            pause = min(2 * pause, BACKOFF_MAX_SECONDS)

    async def _send(self, request: httpx.Request, head: httpx.URL) -> httpx.Response:
        request.url = head.copy_with(raw_path=request.url.raw_path)
        request.headers["Host"] = head.netloc.decode()
        response = await self._transport.handle_async_request(request)
        if not (response.is_success and request.extensions.get(STREAM)):
            # Read here, so that an interrupted body is retried too.
            try:
                await response.aread()
            finally:
                await response.aclose()
        if not response.is_success:
            raise api_error(response)
        return response


def _can_retry(request: httpx.Request, error: Exception) -> bool:
    is_repeatable = (
        request.method == "GET"
        or REPEATABLE in request.extensions
        or "Idempotency-Key" in request.headers
        or request.url.path.endswith(("/cancel", ":cancel"))
        or (request.method == "PUT" and request.url.path.endswith("/files/content"))
    )
    if isinstance(error, ApiError):
        is_ambiguous = error.status in AMBIGUOUS_STATUSES
        return error.status in REFUSED_STATUSES or (is_ambiguous and is_repeatable)
    is_unsent = isinstance(error, httpx.ConnectError | httpx.ConnectTimeout | httpx.ProxyError)
    return is_repeatable or is_unsent


def _final(head: httpx.URL, error: Exception) -> Exception:
    if isinstance(error, ApiError):
        return error
    return UnavailableError(f"{head}: {_reason(error)}; the request may have taken effect")


def _reason(error: Exception) -> str:
    return str(error) or type(error).__name__


def _is_untrusted(error: BaseException | None) -> bool:
    while error and not isinstance(error, ssl.SSLCertVerificationError):
        error = error.__cause__ or error.__context__
    return error is not None
