"""Requests to a Kubernetes API server: limited in time and size, with its refusals as one line."""

from __future__ import annotations

import asyncio
import contextlib
import random
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Any

from console.boundary import caps, http_body, json_text
from console.model.finite_number import parse_int
from console.model.platform import PlatformError
from console.model.text import clean_line

from .config import KubeAccess
from .credentials import Credentials
from .failures import (
    describe_connection_error,
    describe_foreign_answer,
    may_be_foreign,
    quote_body,
    read_status_message,
)
from .login import KubeLogin
from .proxy import SOCKS_SCHEMES, describe_proxy

if TYPE_CHECKING:
    import aiohttp

DEADLINE_S = 10.0
KEEPALIVE_S = 30.0
CLOSE_DEADLINE_S = 1.0  # for the other side's response to the end of a WebSocket
MAX_WAIT_S = 5.0  # of a server that asks to come back later
MAX_REFUSAL_BYTES = 20_000
JSON_TYPE = "application/json"
MERGE_PATCH = "application/merge-patch+json"
SWITCHING_STATUS = 101
UNAUTHORIZED_STATUS = 401
FORBIDDEN_STATUS = 403
NOT_FOUND_STATUS = 404
TOO_MANY_REQUESTS = 429
LogIn = Callable[[], Awaitable[Credentials]]


class KubeApi:
    """One API server.

    `path` of a request begins with `/api` or `/apis`. Raises PlatformError for credentials that cannot be used.
    """

    def __init__(self, access: KubeAccess) -> None:
        self.access = access
        self._login = KubeLogin(access)
        self._is_socks = (access.proxy or "").partition(":")[0] in SOCKS_SCHEMES
        self._session: aiohttp.ClientSession | None = None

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
        """Return the decoded answer.

        Waits as long as a busy server asks for. The time of a login does not count against the deadline. Raises
        PlatformError.
        """
        operation = f"{method} {path}"
        status = None
        loop = asyncio.get_running_loop()

        async def log_in() -> Credentials:
            left_s = (deadline.when() or 0.0) - loop.time()
            deadline.reschedule(None)
            credentials = await self._login.wait_for_credentials()
            deadline.reschedule(loop.time() + left_s)
            return credentials

        try:
            async with asyncio.timeout(deadline_s) as deadline:
                while True:
                    async with self._open(method, path, body, parameters, headers, log_in) as response:
                        raw = await http_body.read_body(_Raw(response), caps.KUBE_RESPONSE)
                    if response.status != TOO_MANY_REQUESTS:
                        return self._read_answer(response, raw, operation)
                    status = response.status
                    await wait_as_asked(response)
        except TimeoutError as error:
            failure = f"was too busy (HTTP {status}) for" if status else "did not answer within"
            way = f" behind the proxy {describe_proxy(self.access.proxy)}" if self.access.proxy else ""
            raise PlatformError(
                f"the API server{way} {failure} {deadline_s:g} s: {operation}", status, retryable=True
            ) from error
        except caps.ExcessError as error:
            raise PlatformError(f"{operation}: {error}") from error

    def open(
        self,
        method: str,
        path: str,
        body: Any = None,
        *,
        parameters: Mapping[str, str] | None = None,
        headers: Mapping[str, str] | None = None,
        waits_for_login: bool = True,
    ) -> contextlib.AbstractAsyncContextManager[aiohttp.ClientResponse]:
        """Yield a response whose body has not been read yet.

        Raises PlatformError if there is no response, if it is a gateway's, or if the credentials are refused.

        Args:
            body: Sent as JSON_TYPE, or as it is if it is bytes.
        """
        log_in = self._login.wait_for_credentials if waits_for_login else self._get_credentials
        return self._open(method, path, body, parameters, headers, log_in)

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
    ) -> AsyncIterator[aiohttp.ClientResponse]:
        import aiohttp

        data = body if isinstance(body, bytes) or body is None else _encode(body)
        request_headers = dict(http_body.PLAIN_ONLY)
        if data is not None:
            request_headers["Content-Type"] = MERGE_PATCH if method == "PATCH" else JSON_TYPE
        request_headers.update(headers or {})
        credentials = await log_in()
        try:
            for is_last in (False, True):
                async with self._get_session().request(
                    method,
                    self.access.server + path,
                    data=data,
                    params=parameters,
                    allow_redirects=False,
                    **self._build_options(credentials, request_headers),
                ) as response:
                    if response.status != UNAUTHORIZED_STATUS and not may_be_foreign(response):
                        self._login.note_acceptance(credentials)
                        yield response
                        return
                    refusal = await self._read_refusal(response, credentials, f"{method} {path}")
                if response.status != UNAUTHORIZED_STATUS:
                    raise refusal
                self._login.note_refusal(credentials)
                refused_credentials = credentials
                if not is_last:
                    credentials = await log_in()
                if credentials == refused_credentials:  # Only other credentials are worth a second request.
                    reason = "; ".join(filter(None, (str(refusal), self._login.reread_failure)))
                    raise PlatformError(reason, UNAUTHORIZED_STATUS, retryable=True)
        except (aiohttp.ClientError, OSError) as error:
            raise self._build_failure(error, credentials) from error

    async def _read_refusal(
        self, response: aiohttp.ClientResponse, credentials: Credentials, what: str
    ) -> PlatformError:
        """Return the error for a 401, a gateway's response or a refused WebSocket.

        A gateway's status says nothing about an object.
        """
        raw = b""
        with contextlib.suppress(caps.ExcessError, TimeoutError):
            async with asyncio.timeout(MAX_WAIT_S):
                raw = await http_body.read_body(_Raw(response), caps.KUBE_RESPONSE, MAX_REFUSAL_BYTES)
        message = read_status_message(raw)
        if response.status == UNAUTHORIZED_STATUS:
            responder = "a gateway" if may_be_foreign(response) else "the API server"
            reason = f"HTTP 401, {message or quote_body(raw) or 'Unauthorized'}"
            return PlatformError(
                f"{responder} refuses {clean_line(credentials.origin)} ({reason})", response.status, retryable=True
            )
        if message is not None:
            return PlatformError(f"{what}: {message}", response.status)
        return PlatformError(describe_foreign_answer(self.access, response, raw), retryable=True)

    def _read_answer(self, response: aiohttp.ClientResponse, raw: bytes, what: str) -> Any:
        """Return the decoded body. Raises PlatformError with the server's own message for a refusal."""
        if response.status < 400:
            try:
                return json_text.decode_json(raw, caps.KUBE_RESPONSE) if raw else None
            except caps.ExcessError:
                raise
            except ValueError:
                pass
        elif (message := read_status_message(raw)) is not None:
            raise PlatformError(f"{what}: {message}", response.status)
        elif response.status == NOT_FOUND_STATUS:  # the API server has no Status for a path that it does not know
            raise PlatformError(f"{what}: {quote_body(raw) or 'HTTP 404'}", response.status)
        raise PlatformError(describe_foreign_answer(self.access, response, raw), retryable=True)

    @contextlib.asynccontextmanager
    async def connect(
        self, path: str, parameters: Mapping[str, str], protocol: str
    ) -> AsyncIterator[aiohttp.ClientWebSocketResponse]:
        """Yield a WebSocket that the API server connects with a pod. Raises PlatformError."""
        import aiohttp

        credentials = await self._login.wait_for_credentials()
        try:
            async with self._get_session().ws_connect(
                self.access.server + path,
                params=parameters,
                protocols=(protocol,),
                timeout=aiohttp.ClientWSTimeout(ws_close=CLOSE_DEADLINE_S),
                **self._build_options(credentials, {}),
            ) as connection:
                yield connection
        except _NoUpgradeError as refused:
            with contextlib.closing(refused.answer) as response:
                refusal = await self._read_refusal(response, credentials, path)
            if response.status == UNAUTHORIZED_STATUS:
                self._login.note_refusal(credentials)
            raise refusal from None
        except (aiohttp.ClientError, OSError) as error:
            raise self._build_failure(error, credentials) from error

    def _build_options(self, credentials: Credentials, headers: Mapping[str, str]) -> dict[str, Any]:
        return {
            "headers": [*headers.items(), *credentials.headers],
            "ssl": credentials.tls or True,
            "server_hostname": (self.access.cluster.tls_server_name or None) if credentials.tls else None,
            "proxy": None if self._is_socks else self.access.proxy,
        }

    def _build_failure(self, error: Exception, credentials: Credentials) -> PlatformError:
        if isinstance(error.__cause__ or error, ssl.SSLError):
            self._login.note_refusal(credentials)  # a certificate may have been replaced in its file
        return PlatformError(describe_connection_error(self.access, error), retryable=True)

    def _get_session(self) -> aiohttp.ClientSession:
        import aiohttp

        from .proxy import SocksConnector

        if self._session is None:
            self._session = aiohttp.ClientSession(
                connector=SocksConnector(self.access.proxy or "", KEEPALIVE_S)
                if self._is_socks
                else aiohttp.TCPConnector(limit=0, keepalive_timeout=KEEPALIVE_S),
                timeout=aiohttp.ClientTimeout(total=None, sock_connect=DEADLINE_S),
                cookie_jar=aiohttp.DummyCookieJar(),
                auto_decompress=False,
                middlewares=(_demand_upgrade,),
            )
        return self._session

    async def close(self) -> None:
        """Close all connections, and end a plugin that still runs. Idempotent."""
        await self._login.close()
        session = self._session
        self._session = None
        if session is not None:
            await session.close()


class _NoUpgradeError(Exception):
    """The response to a request for a WebSocket that is none."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self.answer = response


async def _demand_upgrade(request: aiohttp.ClientRequest, send: aiohttp.ClientHandlerType) -> aiohttp.ClientResponse:
    """Raise _NoUpgradeError before aiohttp follows a redirect of a WebSocket, or drops the words of a refusal."""
    response = await send(request)
    if "Upgrade" in request.headers and response.status != SWITCHING_STATUS:
        raise _NoUpgradeError(response)
    return response


class _Raw:
    """A response of aiohttp as `http_body` reads it."""

    def __init__(self, response: aiohttp.ClientResponse) -> None:
        self.headers: Mapping[str, str] = response.headers
        self._answer = response

    def aiter_raw(self) -> AsyncIterator[bytes]:
        return self._answer.content.iter_any()


async def wait_as_asked(response: aiohttp.ClientResponse) -> None:
    """Wait as long as a busy server asks for, and a little at random: requests refused together would meet again."""
    wait_s = min(parse_int(response.headers.get("Retry-After", "")) or 1, MAX_WAIT_S)
    await asyncio.sleep(wait_s * random.uniform(1.0, 1.25))


def _encode(body: Any) -> bytes:
    import msgspec

    return msgspec.json.encode(body)
