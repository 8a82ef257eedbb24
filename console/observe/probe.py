"""A short HTTP request that reports in which phase it failed: refused, no connection, no response, or closed."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import errno
import ipaddress
import socket
import ssl
import time
from functools import lru_cache
from typing import Any
from urllib.parse import unquote, urlsplit

from console.tikv.tls import NO_TLS, PLAIN_TO_TLS, SPEAKS_TLS, TLS_ADVICE, TLS_ALERT, TlsAccess, is_name_mismatch

from .bare_connection import BareConnection

BAD_ANSWER = "BadAnswer"
BAD_TLS = "BadTls"  # the handshake failed, because one side does not accept the other's certificate
Streams = tuple[asyncio.StreamReader, asyncio.StreamWriter]
# The connection is used again only after a response within these limits.
MAX_HEADERS = 40
MAX_BODY_BYTES = 64_000
_UNREACHABLE_ERRORS = (errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ENETDOWN)


@lru_cache(maxsize=4096)
def parse_address(url: str) -> tuple[str, int]:
    """Return host and port of a base URL."""
    parts = urlsplit(url)
    return parts.hostname or "127.0.0.1", parts.port or (443 if parts.scheme == "https" else 80)


async def get(url: str, path: str, deadline_s: float, tls: TlsAccess = NO_TLS) -> dict[str, Any]:
    """Send `GET path` on a new connection.

    Returns a response as in a flight record, with `rtt_ms`, without reading the body.

    Never raises for network errors.

    Args:
        deadline_s: Real seconds for connecting and the first byte together.
    """
    connection = Connection(tls)
    try:
        return await connection.send_request(url, path, deadline_s)
    finally:
        connection.close()


@lru_cache(maxsize=4096)
def _is_address(url: str) -> bool:
    """Return whether connecting needs no resolver. False for an invalid URL, which `Connection.ask` reports."""
    try:
        ipaddress.ip_address(parse_address(url)[0])
    except ValueError:
        return False
    return True


class Connection:
    """One connection to one process."""

    def __init__(self, tls: TlsAccess = NO_TLS, *, held: bool = False) -> None:
        self._tls = tls
        self._held = held  # it is used for more than one request
        self._streams: Streams | None = None
        self._bare: BareConnection | None = None  # used in place of streams if neither TLS nor a resolver is needed

    @property
    def socket(self) -> Any:
        """Return the socket, for the kernel's figures about it; None before the connection is open."""
        if self._bare is not None:
            return self._bare.socket
        return None if self._streams is None else self._streams[1].get_extra_info("socket")

    def close(self) -> None:
        """Close the connection, even during a request."""
        if self._streams is not None:
            self._streams[1].transport.abort()
            self._streams = None
        if self._bare is not None:
            self._bare.close()
            self._bare = None

    async def send_request(self, url: str, path: str, deadline_s: float) -> dict[str, Any]:
        """Send `GET path`, connecting first if necessary. Never raises for network errors."""
        if self._streams is None and self._tls.get_context(url) is None and _is_address(url):
            response = await self._request_plain(url, path, deadline_s)
            if response.get("status") != 400:  # the body of a 400 may say that the port speaks TLS
                return response
            self.close()
        return await self._request_by_stream(url, path, deadline_s)

    async def _request_plain(self, url: str, path: str, deadline_s: float) -> dict[str, Any]:
        began = time.perf_counter()
        if self._bare is None:
            self._bare = BareConnection(parse_address(url), held=self._held)
        try:
            response = await self._bare.send_request(_build_request(url, path, self._held), deadline_s)
            answer = _parse_status_line(response.partition(b"\n")[0])
        except (OSError, ValueError, EOFError) as error:
            answer = _describe_failure(error, self._bare.phase, url)
        answer["rtt_ms"] = round((time.perf_counter() - began) * 1000, 2)
        if not self._bare.open:
            self.close()
        return answer

    async def _request_by_stream(self, url: str, path: str, deadline_s: float) -> dict[str, Any]:
        began = time.perf_counter()
        phase = "ConnectTimeout"
        try:
            async with asyncio.timeout(deadline_s):
                if self._streams is None:
                    self._streams = await _open_streams(url, self._tls)
                phase = "ReadTimeout"
                response = await self._exchange_request(url, path)
        except (OSError, ValueError, EOFError) as error:
            response = _describe_failure(error, phase, url)
        response["rtt_ms"] = round((time.perf_counter() - began) * 1000, 2)
        return response

    async def _exchange_request(self, url: str, path: str) -> dict[str, Any]:
        assert self._streams is not None
        reader, writer = self._streams
        writer.write(_build_request(url, path, self._held))
        response = _parse_status_line(await reader.readline())
        if response.get("status") == 400 and PLAIN_TO_TLS in await reader.read(2048):
            return {"error": SPEAKS_TLS, "msg": TLS_ADVICE}
        if self._held and "status" in response and not await _read_rest(reader):
            self.close()
        return response


def _describe_failure(error: Exception, phase: str, url: str) -> dict[str, Any]:
    """Return the error as a flight record names it.

    Args:
        phase: The name of a time-out at that moment.
    """
    if isinstance(error, TimeoutError):  # of the deadline, or of the system
        return {"error": phase, "msg": ""}
    if isinstance(error, ssl.SSLError):
        return {"error": BAD_TLS, "msg": describe_tls_error(error)}
    if isinstance(error, ConnectionRefusedError):
        return {"error": "ConnectError", "msg": "Connection refused"}
    if isinstance(error, ConnectionError):
        return {"error": "ReadError" if phase == "ReadTimeout" else "ConnectError", "msg": _describe_os_error(error)}
    if isinstance(error, socket.gaierror):
        return {"error": "ConnectError", "msg": f"{parse_address(url)[0]}: {error.strerror}"}
    if isinstance(error, OSError):
        unreachable = error.errno in _UNREACHABLE_ERRORS
        return {"error": "ConnectTimeout" if unreachable else "ConnectError", "msg": _describe_os_error(error)}
    return {"error": BAD_ANSWER, "msg": str(error)[:200]}  # an endless line, a short answer or an invalid host name


async def _read_rest(reader: asyncio.StreamReader) -> bool:
    """Read headers and body to their end. Returns False if the connection cannot be used again."""
    length: int | None = None
    for _ in range(MAX_HEADERS):
        name, _, value = (await reader.readline()).strip().lower().partition(b":")
        if not name:
            break
        if name == b"content-length" and value.strip().isdigit() and len(value) < 20:
            length = int(value)
        elif name == b"connection" and value.strip() == b"close":
            return False
    if length is None or length > MAX_BODY_BYTES:
        return False
    await reader.readexactly(length)
    return True


@lru_cache(maxsize=4096)
def _build_request(url: str, path: str, held: bool) -> bytes:
    host, port = parse_address(url)
    ending = "" if held else "Connection: close\r\n"
    return f"GET {path} HTTP/1.1\r\nHost: {host}:{port}\r\n{_build_credentials(url)}{ending}\r\n".encode()


def _build_credentials(url: str) -> str:
    """Return the header for the user and password of a URL, or an empty string."""
    parts = urlsplit(url)
    if parts.username is None:
        return ""
    pair = f"{unquote(parts.username)}:{unquote(parts.password or '')}"
    return f"Authorization: Basic {base64.b64encode(pair.encode()).decode()}\r\n"


async def _open_streams(url: str, tls: TlsAccess) -> Streams:
    host, port = parse_address(url)
    context = tls.get_context(url)
    if context is None:
        return await asyncio.open_connection(host, port)

    async def connect(name: str) -> Streams:
        return await asyncio.open_connection(host, port, ssl=context, server_hostname=name)

    return await tls.connect_by_name(url, connect)


def describe_tls_error(error: ssl.SSLError) -> str:
    """Return why TLS to a component failed, and the setting that helps."""
    if isinstance(error, ssl.SSLCertVerificationError):
        if is_name_mismatch(error):
            return f"TLS: {error.verify_message} [tls] server_name in the settings gives the expected name"
        return (
            f"TLS: its certificate cannot be verified ({error.verify_message}); set its CA under [tls] in the settings"
        )
    if "CERTIFICATE_REQUIRED" in str(error) or "HANDSHAKE_FAILURE" in str(error):
        return "TLS: it requires a client certificate; set cert and key under [tls] in the settings"
    return f"TLS: {error.reason or error}"


def _describe_os_error(error: OSError) -> str:
    return error.strerror or str(error)


def _parse_status_line(line: bytes) -> dict[str, Any]:
    parts = line.split(b" ", 2)
    if line.startswith(TLS_ALERT):
        return {"error": SPEAKS_TLS, "msg": TLS_ADVICE}
    if not line:
        return {"error": "RemoteProtocolError", "msg": "Server disconnected without sending a response."}
    if len(parts) < 2 or not parts[0].startswith(b"HTTP/") or not (parts[1].isdigit() and len(parts[1]) == 3):
        return {"error": BAD_ANSWER, "msg": repr(line[:60])}
    return {"status": int(parts[1]), "body": ""}


async def open_idle(url: str, path: str, deadline_s: float, tls: TlsAccess = NO_TLS) -> Streams:
    """Open an idle connection without keep-alive packets. Raises OSError if it cannot be opened.

    The connection sends one request for `path`. A server that shuts down closes a connection that it has answered, but
    PD waits for one that has never sent anything (docs/facts/tikv.md 1.1).
    """
    async with asyncio.timeout(deadline_s):
        streams = await _open_streams(url, tls)
    streams[1].write(_build_request(url, path, held=True))
    sock = streams[1].get_extra_info("socket")
    if sock is not None:
        sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 0)
    return streams


async def wait_until_closed(streams: Streams) -> None:
    """Wait until the other side ends an idle connection."""
    reader, writer = streams
    try:
        with contextlib.suppress(ConnectionError):
            while await reader.read(1024):
                continue
    finally:
        writer.transport.abort()
