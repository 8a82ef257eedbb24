"""A minimal HTTP probe that reports how a request failed: refused, connect timeout, no response, or closed."""

import asyncio
import errno
import socket
import ssl
import time
from collections.abc import Mapping
from functools import lru_cache
from typing import Any
from urllib.parse import urlsplit

from console.tikv.address import PROBE_USER_AGENT, get_health_headers
from console.tikv.tls import NO_TLS, PLAIN_TO_TLS, SPEAKS_TLS, TLS_ADVICE, TLS_ALERT, TlsAccess, is_name_mismatch
from console.util.http.http_client import describe_cause
from console.util.http.http_connection import HttpConnection, build_tls_options, open_socket
from console.util.http.http_parser import DisconnectedError
from console.util.http.http_request import encode_request, parse_url

from .tcp_info import SIMULATED_PATH_HEADER, TcpInfo, parse_simulated_path, read_tcp_info

BAD_ANSWER = "BadAnswer"
BAD_TLS = "BadTls"  # the handshake failed because one side rejected the other's certificate
MAX_BODY_BYTES = 64_000  # the connection is not reused after a larger body
_UNREACHABLE_ERRORS = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ENETDOWN)


class _SilentHandshakeError(TimeoutError):
    """The kernel accepted the connection, but the process did not complete the TLS handshake, as when it is paused."""


@lru_cache(maxsize=4096)
def parse_address(url: str) -> tuple[str, int]:
    """Return host and port of a base URL."""
    parts = urlsplit(url)
    return parts.hostname or "127.0.0.1", parts.port or (443 if parts.scheme == "https" else 80)


async def get(url: str, path: str, deadline_s: float, tls: TlsAccess = NO_TLS) -> dict[str, Any]:
    """Send `GET path` on a new connection, without reading the body.

    Returns the result in recording format, including `rtt_ms`. Never raises on network errors.

    Args:
        deadline_s: The wall-clock timeout for each step: connecting, the TLS handshake and the response.
    """
    connection = Connection(tls)
    try:
        return await connection.send_request(url, path, deadline_s)
    finally:
        connection.close()


class Connection:
    """A lazily opened HTTP probe connection to one process."""

    def __init__(self, tls: TlsAccess = NO_TLS, *, keep_alive: bool = False) -> None:
        self._tls = tls
        self._keep_alive = keep_alive  # keep the connection open between requests
        self._http: HttpConnection | None = None
        self._total_resent = 0
        self.tcp_info: TcpInfo | None = None  # counts the retransmissions of the latest request only

    @property
    def is_open(self) -> bool:
        """Whether the next request will reuse a connection."""
        return self._http is not None and self._http.is_reusable

    def close(self) -> None:
        """Close the connection, even during a request."""
        if self._http is not None:
            self._http.close()
            self._http = None
        self._total_resent = 0

    async def send_request(
        self, url: str, path: str, deadline_s: float, handshake_s: float | None = None
    ) -> dict[str, Any]:
        """Send `GET path`, connecting first if necessary. Never raises for network errors.

        The `rtt_ms` of a response excludes connecting, so that new and reused connections are comparable.

        Args:
            deadline_s: The timeout for the TCP connection, and again for the response.
            handshake_s: The timeout for the TLS handshake, if it differs.
        """
        began = time.perf_counter()
        try:
            request = _build_request(url, path, self._keep_alive)
            if self._http is None:
                self._http = await _open_connection(url, deadline_s, handshake_s or deadline_s, self._tls)
            sent_at = time.perf_counter()
            self._http.send_request(request)
            response = await self._read_response(self._http, sent_at + deadline_s)
            began = sent_at
        except (OSError, ValueError, EOFError) as error:
            response = _describe_failure(error, self._http, url)
        response["rtt_ms"] = round((time.perf_counter() - began) * 1000, 2)
        self.tcp_info = None if self._http is None else self._take_tcp_info(self._http)
        if not self.is_open:
            self.close()
        return response

    def _take_tcp_info(self, connection: HttpConnection) -> TcpInfo | None:
        if SIMULATED_PATH_HEADER in connection.response.headers:
            return parse_simulated_path(connection.response.headers[SIMULATED_PATH_HEADER])
        total = read_tcp_info(connection.transport)
        if total is None:
            return None
        resent = total.resent - self._total_resent
        self._total_resent = total.resent
        return TcpInfo(resent, total.path_ms, total.is_loopback)

    async def _read_response(self, connection: HttpConnection, deadline: float) -> dict[str, Any]:
        head = await connection.read_head(deadline - time.perf_counter())
        body = b""
        if head.status_code == 400:  # the body shows whether a TLS server rejected a plain HTTP request
            body = await connection.read_piece(deadline - time.perf_counter())
        if PLAIN_TO_TLS in body:
            return {"error": SPEAKS_TLS, "msg": TLS_ADVICE}
        size = len(body)
        # Drain the body, so that the connection can be reused.
        while self._keep_alive and head.keeps_alive:
            if head.is_complete or size > MAX_BODY_BYTES:
                break
            size += len(await connection.read_piece(deadline - time.perf_counter()))
        return {"status": head.status_code, "body": ""}


def is_answered(response: Mapping[str, Any]) -> bool:
    """Return whether a probe result has an HTTP status. A failed request has an `error` instead."""
    return "status" in response


def is_timeout(response: Mapping[str, Any]) -> bool:
    return response.get("error") in ("ReadTimeout", "ConnectTimeout")


def _describe_failure(error: Exception, connection: HttpConnection | None, url: str) -> dict[str, Any]:
    """Convert an exception to an error result in recording format."""
    first_bytes = b"" if connection is None else connection.response.first_bytes
    if first_bytes.startswith(TLS_ALERT):
        return {"error": SPEAKS_TLS, "msg": TLS_ADVICE}
    if isinstance(error, OSError):
        is_connected = connection is not None or isinstance(error, _SilentHandshakeError)
        return _describe_os_error(error, is_connected, url)
    if isinstance(error, DisconnectedError) and not first_bytes:
        return {"error": "RemoteProtocolError", "msg": str(error)}
    return {"error": BAD_ANSWER, "msg": str(error)[:200]}  # not HTTP, truncated, or an invalid host name


def _describe_os_error(error: OSError, is_connected: bool, url: str) -> dict[str, Any]:
    if isinstance(error, TimeoutError):  # the probe deadline or an OS timeout
        return {"error": "ReadTimeout" if is_connected else "ConnectTimeout", "msg": ""}
    if isinstance(error, ssl.SSLError):
        return {"error": BAD_TLS, "msg": describe_tls_error(error)}
    if isinstance(error, socket.gaierror):
        return {"error": "ConnectError", "msg": f"{parse_address(url)[0]}: {error.strerror}"}
    if isinstance(error, ConnectionError) and is_connected and not isinstance(error, ConnectionRefusedError):
        return {"error": "ReadError", "msg": describe_cause(error)}
    return {
        "error": "ConnectTimeout" if error.errno in _UNREACHABLE_ERRORS else "ConnectError",
        "msg": describe_cause(error),
    }


@lru_cache(maxsize=4096)
def _build_request(url: str, path: str, keep_alive: bool) -> bytes:
    parts = parse_url(url.rstrip("/") + path)  # a proxy may serve the API under a path prefix
    headers = [("User-Agent", PROBE_USER_AGENT), *get_health_headers(path).items()]
    if not keep_alive:
        headers.append(("Connection", "close"))
    if parts.authorization:
        headers.append(("Authorization", parts.authorization))
    return encode_request("GET", parts.target, parts.authority, headers)


async def _open_connection(url: str, connect_s: float, handshake_s: float, tls: TlsAccess) -> HttpConnection:
    parts = parse_url(url)

    async def connect(tls_name: str) -> HttpConnection:
        async with asyncio.timeout(connect_s):
            sock = await open_socket(parts, connect_s)
        options = build_tls_options(parts, tls.get_context(url), tls_name)
        try:
            async with asyncio.timeout(handshake_s):
                _, connection = await asyncio.get_running_loop().create_connection(HttpConnection, sock=sock, **options)
        except TimeoutError:
            raise _SilentHandshakeError from None
        return connection

    return await tls.connect_by_name(url, connect)


def describe_tls_error(error: ssl.SSLError) -> str:
    """Describe a TLS failure and the setting that fixes it."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if is_name_mismatch(error):
            return f"TLS: {error.verify_message} Set [tls] server_name to the expected name"
        return f"TLS: certificate verification failed ({error.verify_message}); set the CA under [tls] in the settings"
    if "CERTIFICATE_REQUIRED" in str(error) or "HANDSHAKE_FAILURE" in str(error):
        return "TLS: client certificate required; set cert and key under [tls] in the settings"
    return f"TLS: {error.reason or error}"


async def open_idle(url: str, path: str, deadline_s: float, tls: TlsAccess = NO_TLS) -> HttpConnection:
    """Open an idle connection with TCP keepalive disabled. Raises OSError on failure.

    The connection sends one request for `path`. During shutdown, a server closes connections that it has responded on,
    but PD waits for one that has never sent a request (docs/facts/tikv.md 1.1).
    """
    connection = await _open_connection(url, deadline_s, deadline_s, tls)
    if not connection.transport.is_closing():
        connection.transport.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
    connection.send_request(_build_request(url, path, keep_alive=True))
    return connection


async def wait_until_closed(connection: HttpConnection) -> None:
    """Wait until the server closes an idle connection."""
    try:
        await connection.wait_until_closed()
    finally:
        connection.close()
