"""A Kubernetes API client with deadlines, response size limits and one-line error messages."""

import asyncio
import contextlib
import random
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from functools import partial
from typing import Any
from urllib.parse import urlencode

lazy import aiohttp
lazy import msgspec

from console.model.platform import PlatformError
from console.tikv.tls import NO_TLS
from console.util.finite_number import parse_int
from console.util.http import http_body
from console.util.http.error_page import quote_body
from console.util.http.http_client import HttpError, Response
from console.util.input import caps, json_text
from console.util.safe_output import clean_line

from .config import KubeAccess
from .credentials import Credentials
from .failures import (
    ApiResponse,
    describe_connection_error,
    describe_gateway_response,
    may_be_from_gateway,
    read_status_message,
)
from .login import KubeLogin
from .proxy import build_pool, describe_proxy
lazy from .websocket import NoUpgradeError, WebSockets

DEADLINE_S = 10.0
MAX_WAIT_S = 5.0  # cap on the server's Retry-After delay
MAX_REFUSAL_BYTES = 20_000
JSON_TYPE = "application/json"
MERGE_PATCH = "application/merge-patch+json"
UNAUTHORIZED_STATUS = 401
FORBIDDEN_STATUS = 403
NOT_FOUND_STATUS = 404
TOO_MANY_REQUESTS = 429
LogIn = Callable[[], Awaitable[Credentials]]


class KubeApi:
    """A client for one Kubernetes API server.

    Use `request` for JSON calls, `open` for streaming responses and `connect` for WebSockets, then call `close`. Paths
    start at the server root, such as `/api` or `/apis`. Credentials are renewed automatically, and unusable ones raise
    PlatformError.
    """

    def __init__(self, access: KubeAccess) -> None:
        self.access = access
        self._login = KubeLogin(access)
        self._pool = build_pool(access.proxy)
        self._websockets: WebSockets | None = None

    async def request(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        deadline_s: float = DEADLINE_S,
    ) -> Any:
        """Send a request and return the decoded response. Raises PlatformError.

        Rate-limited requests are retried after the server's Retry-After delay. Time spent logging in does not count
        against the deadline.
        """
        operation = f"{method} {path}"
        was_throttled = False
        deadline = asyncio.timeout(deadline_s)
        log_in = partial(self._log_in_with_paused_deadline, deadline)
        try:
            async with deadline:
                while True:
                    async with self._open(method, path, body, parameters, headers=headers, log_in=log_in) as response:
                        raw = await http_body.read_body(response, caps.KUBE_RESPONSE)
                    if response.status_code != TOO_MANY_REQUESTS:
                        return self._decode_response(response, raw, operation)
                    was_throttled = True
                    await wait_as_asked(response)
        except TimeoutError as error:
            raise self._build_timeout_error(operation, deadline_s, was_throttled=was_throttled) from error
        except caps.ExcessError as error:
            raise PlatformError(f"{operation}: {error}") from error

    async def _log_in_with_paused_deadline(self, deadline: asyncio.Timeout) -> Credentials:
        """Wait for credentials, and postpone the deadline by the time that this takes."""
        loop = asyncio.get_running_loop()
        remaining_s = (deadline.when() or 0.0) - loop.time()
        deadline.reschedule(None)
        credentials = await self._login.wait_for_credentials()
        deadline.reschedule(loop.time() + remaining_s)
        return credentials

    def _build_timeout_error(self, operation: str, deadline_s: float, *, was_throttled: bool) -> PlatformError:
        server = "the API server"
        if self.access.proxy:
            server += f" behind the proxy {describe_proxy(self.access.proxy)}"
        if was_throttled:
            message = f"{server} was too busy (HTTP {TOO_MANY_REQUESTS}) for {deadline_s:g}s: {operation}"
            return PlatformError(message, TOO_MANY_REQUESTS, retryable=True)
        return PlatformError(f"{server} did not respond within {deadline_s:g}s: {operation}", None, retryable=True)

    def open(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        waits_for_login: bool = True,
    ) -> contextlib.AbstractAsyncContextManager[Response]:
        """Send a request and yield the response with its body unread.

        Raises PlatformError if there is no response, a gateway responded instead, or the credentials are rejected.

        Args:
            body: Bytes are sent unchanged. Other values are encoded as JSON.
        """
        log_in = self._login.wait_for_credentials if waits_for_login else self._get_credentials
        return self._open(method, path, body, parameters, headers=headers, log_in=log_in)

    async def _get_credentials(self) -> Credentials:
        return self._login.get_credentials()

    @contextlib.asynccontextmanager
    async def _open(
        self,
        method: str,
        path: str,
        body: Any,
        parameters: Mapping[str, str] | None,
        headers: Mapping[str, str] | None,
        log_in: LogIn,
    ) -> AsyncIterator[Response]:
        """Implement `open`. After a 401, the request is sent once more if a new login gives different credentials."""
        content = b""
        request_headers = {"Accept": "*/*"}
        if body is not None:
            content = body if isinstance(body, bytes) else _encode(body)
            request_headers["Content-Type"] = MERGE_PATCH if method == "PATCH" else JSON_TYPE
        request_headers.update(headers or {})
        separator = "&" if "?" in path else "?"
        query = separator + urlencode(parameters) if parameters else ""
        credentials = await log_in()
        try:
            for is_first_attempt in (True, False):
                async with self._pool.stream(
                    method,
                    self.access.server + path + query,
                    connect_s=DEADLINE_S,
                    read_s=None,
                    headers=[*request_headers.items(), *credentials.headers],
                    body=content,
                    context=self._choose_context(credentials),
                    name=self.access.cluster.tls_server_name or "",
                ) as response:
                    if response.status_code != UNAUTHORIZED_STATUS and not may_be_from_gateway(response):
                        self._login.note_acceptance(credentials)
                        yield response
                        return
                    refusal = await self._read_refusal(response, credentials, f"{method} {path}")
                if response.status_code != UNAUTHORIZED_STATUS:
                    raise refusal  # a gateway responded

                self._login.note_refusal(credentials)
                if is_first_attempt:
                    refused_credentials = credentials
                    credentials = await log_in()
                    if credentials != refused_credentials:
                        continue
                reason = "; ".join(filter(None, (str(refusal), self._login.reread_failure)))
                raise PlatformError(reason, UNAUTHORIZED_STATUS, retryable=True)
        except (HttpError, OSError) as error:
            raise self._build_failure(error, credentials) from error

    async def _read_refusal(self, response: ApiResponse, credentials: Credentials, operation: str) -> PlatformError:
        """Build the error for a 401, a gateway response or a rejected WebSocket.

        If a gateway responded with any status other than 401, the error has no status code, so that callers do not
        mistake it for a response from the API server.
        """
        raw = await read_refusal_body(response)
        message = read_status_message(raw)
        if response.status_code == UNAUTHORIZED_STATUS:
            responder = "a gateway" if may_be_from_gateway(response) else "the API server"
            reason = f"HTTP 401, {message or quote_body(raw) or 'Unauthorized'}"
            return PlatformError(
                f"{responder} rejected {clean_line(credentials.origin)} ({reason})",
                response.status_code,
                retryable=True,
            )
        if message is not None:
            return PlatformError(f"{operation}: {message}", response.status_code)
        return self._build_gateway_error(response, raw)

    def _decode_response(self, response: ApiResponse, raw: bytes, operation: str) -> Any:
        """Return the decoded body. For an error response, raise PlatformError with the server's message."""
        if response.status_code >= 400:
            raise self._build_status_error(response, raw, operation)
        if not raw:
            return None
        try:
            return json_text.decode_json(raw, caps.KUBE_RESPONSE)
        except caps.ExcessError:  # a ValueError that `request` reports
            raise
        except ValueError:  # not JSON, so it is not from the API server
            raise self._build_gateway_error(response, raw) from None

    def _build_status_error(self, response: ApiResponse, raw: bytes, operation: str) -> PlatformError:
        message = read_status_message(raw)
        if message is not None:
            return PlatformError(f"{operation}: {message}", response.status_code)
        if response.status_code == NOT_FOUND_STATUS:  # unknown paths return a 404 without a Status object
            return PlatformError(f"{operation}: {quote_body(raw) or 'HTTP 404'}", response.status_code)
        return self._build_gateway_error(response, raw)

    def _build_gateway_error(self, response: ApiResponse, raw: bytes) -> PlatformError:
        return PlatformError(describe_gateway_response(self.access, response, raw), retryable=True)

    @contextlib.asynccontextmanager
    async def connect(
        self, path: str, parameters: Mapping[str, Sequence[str]], protocol: str
    ) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
        """Yield a WebSocket to a pod through the API server. Raises PlatformError."""
        credentials = await self._login.wait_for_credentials()
        self._websockets = self._websockets or WebSockets(self.access, DEADLINE_S)
        try:
            async with self._websockets.connect(path, parameters, protocol, credentials) as connection:
                yield connection
        except NoUpgradeError as error:
            response = error  # it wraps the HTTP response that was sent instead of an upgrade
            with contextlib.closing(response):
                refusal = await self._read_refusal(response, credentials, path)
            if response.status_code == UNAUTHORIZED_STATUS:
                self._login.note_refusal(credentials)
            raise refusal from None
        except (HttpError, OSError) as error:
            raise self._build_failure(error, credentials) from error

    def _choose_context(self, credentials: Credentials) -> ssl.SSLContext | None:
        if not self.access.server.startswith("https://"):
            return None
        return credentials.tls or NO_TLS.get_context(self.access.server)

    def _build_failure(self, error: Exception, credentials: Credentials) -> PlatformError:
        if isinstance(error.__cause__ or error, ssl.SSLError):
            self._login.note_refusal(credentials)  # the certificate file may have been rotated
        return PlatformError(describe_connection_error(self.access, error), retryable=True)

    async def close(self) -> None:
        """Close all connections and stop any running credential plugin. This is idempotent."""
        await self._login.close()
        await self._pool.close()
        websockets = self._websockets
        self._websockets = None
        if websockets is not None:
            await websockets.close()


async def read_refusal_body(response: ApiResponse) -> bytes:
    """Return the start of an error body, or empty bytes if it is compressed or the read times out."""
    with contextlib.suppress(caps.ExcessError, TimeoutError):
        async with asyncio.timeout(MAX_WAIT_S):
            return await http_body.read_body(response, caps.KUBE_RESPONSE, MAX_REFUSAL_BYTES)
    return b""


async def wait_as_asked(response: ApiResponse) -> None:
    """Sleep for the Retry-After delay, with jitter so that throttled requests do not all retry together."""
    wait_s = min(parse_int(response.headers.get("retry-after", "")) or 1, MAX_WAIT_S)
    await asyncio.sleep(wait_s * random.uniform(1.0, 1.25))


def _encode(body: Any) -> bytes:
    return msgspec.json.encode(body)
