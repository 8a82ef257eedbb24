"""Persistent HTTP connections to PD members and stores, by aiohttp.

An idle console sends some twenty requests a second, which took most of its CPU time; aiohttp, whose parser is compiled,
takes a quarter of httpx's time for each.

Errors have the names of flight records (docs/flight-record.md), which are httpx's names.
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib
import os
import ssl
from collections.abc import AsyncIterator, Mapping
from functools import lru_cache, partial
from typing import TYPE_CHECKING, Any

from console.boundary import http_body

from .tls import TlsAccess

if TYPE_CHECKING:
    import aiohttp
    import yarl

MAX_CONNECTIONS = 16  # to one server
IDLE_CONNECTION_S = 30.0  # an idle connection is kept so long


def load_http_client() -> None:
    """Import aiohttp. That takes long, so a command has a thread do it while it starts."""
    importlib.import_module("aiohttp")


class HttpError(Exception):
    """A request without a complete answer.

    Args:
        name: The error's name in flight records.
    """

    def __init__(self, name: str, message: str) -> None:
        super().__init__(message)
        self.name = name


class UnreadResponse:
    """A response whose body has not been read yet."""

    def __init__(self, response: aiohttp.ClientResponse, deadline_s: float) -> None:
        self._answer = response
        self._deadline_s = deadline_s
        # After a long body aiohttp 3.14 leaves its own deadline running, which fails the connection's next request.
        if response.connection is not None and response.connection.protocol is not None:
            response.connection.protocol.read_timeout = None
        self.status_code = response.status

    @property
    def headers(self) -> Mapping[str, str]:
        """The headers by name, in any letter case."""
        return self._answer.headers

    async def aiter_raw(self) -> AsyncIterator[bytes]:
        """Yield the bytes as they arrive. Raises HttpError if none arrive within the deadline."""
        while not self._answer.content.at_eof():
            try:
                async with asyncio.timeout(self._deadline_s):
                    piece = await self._answer.content.readany()
            except TimeoutError as error:
                raise HttpError("ReadTimeout", "") from error
            if piece:
                yield piece


class HttpConnections:
    """A pool of connections.

    Args:
        at_once: Maximum number of simultaneous requests to one server.
        socket_path: A Unix socket that takes all requests, whatever host they name.
    """

    def __init__(self, tls: TlsAccess, at_once: int = MAX_CONNECTIONS, *, socket_path: str = "") -> None:
        self._tls = tls
        self._at_once = at_once
        self._socket_path = socket_path
        self._session: aiohttp.ClientSession | None = None

    @contextlib.asynccontextmanager
    async def stream(
        self,
        method: str,
        url: str,
        *,
        deadline_s: float,
        body: Any = None,
        headers: Mapping[str, str] | None = None,
        name: str = "",
    ) -> AsyncIterator[UnreadResponse]:
        """Send a request and yield the response before its body is read. Raises HttpError.

        Args:
            deadline_s: For the connection, and between two pieces of the response.
            body: Sent as JSON unless None.
            name: The name that the server's certificate must have.
        """
        load_http_client()
        import aiohttp

        context = self._tls.get_context(url)
        try:
            async with self._get_session().request(
                method,
                _parse_url(url),
                json=body,
                headers={**http_body.PLAIN_ONLY, **(headers or {})},
                timeout=aiohttp.ClientTimeout(sock_connect=deadline_s, sock_read=deadline_s),
                allow_redirects=False,
                ssl=context or True,
                server_hostname=name if context is not None and name else None,
            ) as response:
                yield UnreadResponse(response, deadline_s)
        except aiohttp.ClientError as error:
            raise HttpError(*_describe_error(error)) from error

    def _get_session(self) -> aiohttp.ClientSession:
        import aiohttp

        if self._session is None:
            build = partial(aiohttp.UnixConnector, self._socket_path) if self._socket_path else aiohttp.TCPConnector
            connector = build(limit=0, limit_per_host=self._at_once, keepalive_timeout=IDLE_CONNECTION_S)
            self._session = aiohttp.ClientSession(
                connector=connector, cookie_jar=aiohttp.DummyCookieJar(), auto_decompress=False, trust_env=False
            )
        return self._session

    async def close(self) -> None:
        """Close all connections. Idempotent; the pool can be used again."""
        session = self._session
        self._session = None
        if session is not None:
            await session.close()


def _describe_error(error: aiohttp.ClientError) -> tuple[str, str]:
    """Return the error's name in flight records, and its message."""
    import aiohttp

    if isinstance(error, aiohttp.ConnectionTimeoutError):
        return "ConnectTimeout", ""
    if isinstance(error, aiohttp.ServerTimeoutError):
        return "ReadTimeout", ""
    if isinstance(error, aiohttp.ClientConnectorError):
        reason = error.os_error
        plain = (reason.errno or 0) > 0 and not isinstance(reason, ssl.SSLError)  # errors of a resolver are negative
        return "ConnectError", os.strerror(reason.errno or 0) if plain else str(reason)
    if isinstance(error, aiohttp.ClientConnectorCertificateError):
        return "ConnectError", str(error.certificate_error)
    if isinstance(error, aiohttp.ClientOSError):
        return "ReadError", error.strerror or str(error)
    if isinstance(error, aiohttp.ServerDisconnectedError):
        return "RemoteProtocolError", "Server disconnected without sending a response."
    return ("InvalidURL" if isinstance(error, aiohttp.InvalidURL) else "RemoteProtocolError"), str(error)


@lru_cache(maxsize=1024)
def _parse_url(url: str) -> yarl.URL:
    """Return the parsed URL; cached, because the same few URLs are requested again and again."""
    import yarl

    if not url.isprintable():
        raise HttpError("InvalidURL", f"{url!r} is not a valid address")
    return yarl.URL(url)
