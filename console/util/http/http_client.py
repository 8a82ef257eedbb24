"""A pooling HTTP/1.1 client for container engines, Kubernetes API servers, PD and stores.

The client does not follow redirects, store cookies, decompress bodies or read environment variables. Errors use the
same names as in httpx, and those names appear in recordings (docs/internals/recording-format.md).
"""

import asyncio
import contextlib
import os
import ssl
import time
from collections.abc import AsyncIterator
from typing import NamedTuple
from weakref import WeakValueDictionary

from .http_body import PLAIN_ONLY
from .http_connection import CONNECTION_ERRORS, HttpConnection, open_connection
from .http_request import Headers, Url, encode_request, parse_url

IDLE_CONNECTION_S = 30.0  # how long an idle connection is kept open
_IDEMPOTENT_METHODS = frozenset({"GET", "HEAD", "OPTIONS", "PUT", "DELETE"})
_COMMON_HEADERS = (("User-Agent", "chaos-console"), *PLAIN_ONLY.items())


class _Server(NamedTuple):
    """The key under which connections are pooled."""

    host: str
    port: int
    context: ssl.SSLContext | None
    tls_name: str


class _IdleConnection(NamedTuple):
    connection: HttpConnection
    expiry: float  # monotonic time


class HttpError(Exception):
    """A request did not get a complete response. `__cause__` is the underlying OS, TLS or parser error.

    Args:
        name: The name of the error in recordings.
    """

    def __init__(self, name: str, message: str) -> None:
        super().__init__(message)
        self.name = name


class Response:
    """A response whose body has not been read yet."""

    def __init__(self, connection: HttpConnection, deadline_s: float | None) -> None:
        self._connection = connection
        self._deadline_s = deadline_s
        self.status_code = connection.response.status_code
        self.reason = connection.response.reason.decode("latin-1")
        self.headers = connection.response.headers  # keyed by lowercase name

    async def aiter_raw(self) -> AsyncIterator[bytes]:
        """Yield the bytes of the body as they arrive. Raises HttpError."""
        try:
            while piece := await self._connection.read_piece(self._deadline_s):
                yield piece
        except CONNECTION_ERRORS as error:
            raise _build_read_error(error) from error


class HttpPool:
    """A pool of keep-alive HTTP connections over TCP. Subclasses provide other transports.

    A client creates a pool, uses it for its whole lifetime and then closes it. Connections are opened on demand and
    reused until they have been idle for `idle_s`::

        async with pool.stream("GET", url, connect_s=1.0, read_s=2.0) as response:
            is_healthy = response.status_code == 200
        await pool.close()

    Args:
        at_once: The maximum number of concurrent requests per server, or None for no limit.
    """

    def __init__(self, at_once: int | None = None, idle_s: float = IDLE_CONNECTION_S) -> None:
        self._at_once = at_once
        self._idle_s = idle_s
        self._slots: WeakValueDictionary[_Server, asyncio.Semaphore] = WeakValueDictionary()
        self._idle: dict[_Server, list[_IdleConnection]] = {}  # oldest first
        self._busy: set[HttpConnection] = set()
        self._sweep: asyncio.TimerHandle | None = None

    @contextlib.asynccontextmanager
    async def stream(
        self,
        method: str,
        url: str,
        *,
        connect_s: float,
        read_s: float | None,
        headers: Headers = (),
        body: bytes = b"",
        context: ssl.SSLContext | None = None,
        name: str = "",
    ) -> AsyncIterator[Response]:
        """Send a request and yield the response before its body is read. Raises HttpError.

        Args:
            connect_s: The timeout for opening a connection, including the TLS handshake.
            read_s: The timeout for the response headers and between body chunks, or None for no timeout.
            context: The TLS context. Required for `https` URLs.
            name: The name to verify in the server's certificate, if it differs from the URL's host.
        """
        try:
            parts = parse_url(url)
            if (parts.scheme == "https") != (context is not None):
                raise ValueError("a TLS context is required for https and not allowed for http")
            request = self._encode_request(method, parts, _complete_headers(parts, headers), body)
        except ValueError as error:
            raise HttpError("InvalidURL", str(error)) from error

        server = _Server(parts.host, parts.port, context, name)
        async with self._get_slots(server):
            connection = self._take_idle(server, method)
            if connection is not None:
                has_response = await self._exchange(connection, method, request, read_s, is_reused=True)
                if not has_response:  # The server had closed it, so retry on a new connection.
                    connection = None
            if connection is None:
                connection = await self._connect_in_time(parts, context, name, connect_s)
                await self._exchange(connection, method, request, read_s, is_reused=False)
            try:
                yield Response(connection, read_s)
            finally:
                self._release(server, connection)

    async def close(self) -> None:
        """Close all connections, failing any requests in flight. This is idempotent, and the pool stays usable."""
        connections = list(self._busy)
        for idle in self._idle.values():
            connections += [entry.connection for entry in idle]
        self._idle.clear()
        self._busy.clear()
        if self._sweep is not None:
            self._sweep.cancel()
            self._sweep = None
        for connection in connections:
            connection.close()
        if connections:
            await asyncio.sleep(0)  # transports close their sockets in the next loop iteration

    def _encode_request(self, method: str, url: Url, headers: Headers, body: bytes) -> bytes:
        return encode_request(method, url.target, url.authority, headers, body)

    async def _connect(self, url: Url, context: ssl.SSLContext | None, name: str, deadline_s: float) -> HttpConnection:
        return await open_connection(url, context, name, deadline_s)

    async def _connect_in_time(
        self, url: Url, context: ssl.SSLContext | None, name: str, deadline_s: float
    ) -> HttpConnection:
        try:
            async with asyncio.timeout(deadline_s):
                return await self._connect(url, context, name, deadline_s)
        except TimeoutError as error:
            raise HttpError("ConnectTimeout", "") from error
        except (OSError, UnicodeError) as error:  # the resolver raises UnicodeError for an overlong name
            raise HttpError("ConnectError", describe_cause(error)) from error

    async def _exchange(
        self, connection: HttpConnection, method: str, request: bytes, read_s: float | None, *, is_reused: bool
    ) -> bool:
        """Send a request and wait for the response headers. Returns False if the request must be retried.

        A server may close an idle connection while a request is in flight. That does not mean that it is unhealthy.
        """
        self._busy.add(connection)
        try:
            connection.send_request(request, method)
            await connection.read_head(read_s)
        except BaseException as error:
            is_closed_by_pool = connection not in self._busy
            is_stale = is_reused and not is_closed_by_pool and not connection.response.first_bytes
            self._busy.discard(connection)
            connection.close()
            if not isinstance(error, CONNECTION_ERRORS):
                raise
            if is_stale and method in _IDEMPOTENT_METHODS and not isinstance(error, TimeoutError):
                return False
            raise _build_read_error(error) from error
        return True

    def _get_slots(self, server: _Server) -> contextlib.AbstractAsyncContextManager[None]:
        if self._at_once is None:
            return contextlib.nullcontext()
        return self._slots.setdefault(server, asyncio.Semaphore(self._at_once))

    def _take_idle(self, server: _Server, method: str) -> HttpConnection | None:
        idle = self._idle.get(server)
        while idle:
            connection, expiry = idle.pop()
            is_usable = connection.is_reusable and time.monotonic() < expiry
            if is_usable and method not in _IDEMPOTENT_METHODS:
                # This request cannot be retried, so first check that the server has not just closed the connection.
                is_usable = not connection.has_unseen_input()
            if is_usable:
                return connection
            connection.close()
        return None

    def _release(self, server: _Server, connection: HttpConnection) -> None:
        self._busy.discard(connection)
        if not connection.is_reusable:
            connection.close()
            return
        self._idle.setdefault(server, []).append(_IdleConnection(connection, time.monotonic() + self._idle_s))
        if self._sweep is None:
            self._sweep = asyncio.get_running_loop().call_later(self._idle_s, self._close_expired)

    def _close_expired(self) -> None:
        now = time.monotonic()
        for server, idle in list(self._idle.items()):
            while idle and idle[0].expiry <= now:
                idle.pop(0).connection.close()
            if not idle:
                del self._idle[server]
        self._sweep = None
        if self._idle:
            self._sweep = asyncio.get_running_loop().call_later(self._idle_s, self._close_expired)


class UnixPool(HttpPool):
    """A pool that connects to one Unix socket, regardless of the host in the URL."""

    def __init__(self, path: str) -> None:
        super().__init__()
        self._path = path

    async def _connect(self, *_: object) -> HttpConnection:
        _transport, connection = await asyncio.get_running_loop().create_unix_connection(HttpConnection, self._path)
        return connection


def _complete_headers(url: Url, headers: Headers) -> Headers:
    given = list(headers)
    names = {name.lower() for name, _ in given}
    defaults = [(name, value) for name, value in _COMMON_HEADERS if name.lower() not in names]
    all_headers = [*defaults, *given]
    if url.authorization and "authorization" not in names:
        all_headers.append(("Authorization", url.authorization))
    return all_headers


def _build_read_error(error: Exception) -> HttpError:
    if isinstance(error, TimeoutError):
        return HttpError("ReadTimeout", "")
    return HttpError("ReadError" if isinstance(error, OSError) else "RemoteProtocolError", describe_cause(error))


def describe_cause(error: Exception) -> str:
    """Return the OS error message, without the address that asyncio appends."""
    # Resolver error codes are negative, and TLS error codes are not errno values.
    if isinstance(error, OSError) and not isinstance(error, ssl.SSLError):
        code = error.errno or 0
        if code > 0:
            return os.strerror(code)
    return str(error)
