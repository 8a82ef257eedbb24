"""A single HTTP/1.1 connection that handles requests sequentially."""

import asyncio
import select
import socket
import ssl
from typing import Any, cast

from .http_parser import DisconnectedError, MalformedResponseError, ResponseParser
from .http_request import Url

MAX_UNREAD_BYTES = 256_000  # reading pauses while more body bytes than this are buffered
CONNECTION_ERRORS = (OSError, DisconnectedError, MalformedResponseError)  # OSError includes TimeoutError and SSLError


class HttpConnection(asyncio.Protocol):
    """The asyncio protocol for one connection.

    The read methods raise one of `CONNECTION_ERRORS`. A `timeout_s` of None disables the timeout.
    """

    transport: asyncio.Transport

    def __init__(self) -> None:
        self.response = ResponseParser()  # for the latest request; a server may send data before the first
        self._is_used = False
        self._is_closed = False
        self._is_paused = False
        self._failure: Exception | None = None  # why the response cannot be completed
        self._waiter: asyncio.Future[bool] | None = None  # resolves to False on timeout

    @property
    def is_reusable(self) -> bool:
        """Whether the connection can be used for another request."""
        return self.response.is_complete and self.response.keeps_alive and not self._is_closed

    def has_unseen_input(self) -> bool:
        """Return whether the kernel has data or an EOF that the event loop has not processed yet."""
        if self.transport.is_closing():
            return True
        poller = select.poll()
        poller.register(self.transport.get_extra_info("socket").fileno(), select.POLLIN)
        return bool(poller.poll(0))

    def send_request(self, request: bytes, method: str = "GET") -> None:
        """Send an encoded request. Errors are raised when the response is read."""
        # The initial parser is kept for the first request, because it holds anything that the server sent early. It
        # expects the response to a GET, so other methods need their own: HEAD and CONNECT responses have no body.
        if self._is_used or method != "GET":
            self.response = ResponseParser(method)
        self._is_used = True
        if self._is_closed or self.transport.is_closing():
            self._handle_disconnect(None)
        else:
            self._resume_reading()
            self.transport.write(request)

    async def read_head(self, timeout_s: float | None) -> ResponseParser:
        """Return the response as soon as its status line and headers have arrived."""
        deadline = _to_deadline(timeout_s)
        while not self.response.status_code:
            await self._wait_for_input(deadline)
        return self.response

    async def read_piece(self, timeout_s: float | None) -> bytes:
        """Return the next chunk of the body, or empty bytes at the end."""
        while not self.response.unread_bytes and not self.response.is_complete:
            await self._wait_for_input(_to_deadline(timeout_s))
        self._resume_reading()
        return self.response.take_body()

    async def wait_until_closed(self) -> None:
        """Discard all input until the connection closes."""
        self.response.is_complete = True  # a complete parser ignores further input and accepts an EOF
        self.response.take_body()
        self._resume_reading()
        while not self._is_closed:
            await self._wait_for_input(None)

    def close(self, failure: Exception | None = None) -> None:
        """Close the connection immediately, even during a request. This is idempotent.

        Args:
            failure: The exception to raise if a caller then reads an incomplete response. The default is
                ConnectionAbortedError.
        """
        if not self._is_closed:
            self._failure = failure or ConnectionAbortedError("the connection was closed")
            self._is_closed = True
            self._wake_reader(is_in_time=True)
        self.transport.abort()

    async def _wait_for_input(self, deadline: float | None) -> None:
        if self._failure is not None:
            raise self._failure
        loop = asyncio.get_running_loop()
        self._waiter = loop.create_future()
        timer = None if deadline is None else loop.call_at(deadline, self._wake_reader, False)  # noqa: FBT003
        try:
            is_in_time = await self._waiter
        finally:
            self._waiter = None
            if timer is not None:
                timer.cancel()
        if not is_in_time:
            raise TimeoutError

    def _wake_reader(self, is_in_time: bool) -> None:
        if self._waiter is not None and not self._waiter.done():
            self._waiter.set_result(is_in_time)

    def _resume_reading(self) -> None:
        if self._is_paused and not self._is_closed and not self.transport.is_closing():
            self._is_paused = False
            self.transport.resume_reading()

    def _handle_disconnect(self, error: Exception | None) -> None:
        self._is_closed = True
        if self._failure is None and isinstance(error, OSError) and not self.response.is_complete:
            self._failure = error  # only a clean close ends a body without a length (RFC 9112, section 8)
        if self._failure is None:
            try:
                self.response.feed_eof()
            except DisconnectedError as disconnection:
                self._failure = disconnection
        self._wake_reader(is_in_time=True)

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self.transport = cast("asyncio.Transport", transport)

    def data_received(self, data: bytes) -> None:
        """Parse the data, and pause reading if too much of it is buffered."""
        if self._is_closed:
            return
        try:
            self.response.feed(data)
        except MalformedResponseError as error:
            self.close(error)
            return
        if self.response.unread_bytes > MAX_UNREAD_BYTES and not self._is_paused:
            self._is_paused = True
            self.transport.pause_reading()
        self._wake_reader(is_in_time=True)

    def eof_received(self) -> None:
        """Record a clean close, so that an error during the TLS shutdown does not fail a complete response."""
        self._handle_disconnect(None)

    def connection_lost(self, error: Exception | None) -> None:
        """Complete or fail the current response."""
        self._handle_disconnect(error)


def _to_deadline(timeout_s: float | None) -> float | None:
    """Return the event loop time at which a timeout that starts now expires."""
    return None if timeout_s is None else asyncio.get_running_loop().time() + timeout_s


def build_tls_options(url: Url, context: ssl.SSLContext | None, tls_name: str) -> dict[str, Any]:
    """Return the TLS arguments for the event loop's `create_connection`.

    Args:
        tls_name: The name to verify in the server's certificate, if it differs from the URL's host.
    """
    return {} if context is None else {"ssl": context, "server_hostname": tls_name or url.host}


async def open_connection(url: Url, context: ssl.SSLContext | None, tls_name: str, timeout_s: float) -> HttpConnection:
    """Connect to the host of a URL. Raises OSError. The caller must enforce the timeout."""
    loop = asyncio.get_running_loop()
    options = build_tls_options(url, context, tls_name)
    if url.is_address:
        return (await loop.create_connection(HttpConnection, url.host, url.port, **options))[1]
    sock = await open_socket(url, timeout_s)
    return (await loop.create_connection(HttpConnection, sock=sock, **options))[1]


async def open_socket(url: Url, timeout_s: float) -> socket.socket:
    """Open a TCP connection to the host of a URL. Raises OSError. The caller must enforce the timeout.

    Each address of a host is tried in order. The timeout is split so that one unresponsive address cannot use it up.
    """
    if url.is_address:
        return await _connect_socket(socket.AF_INET6 if ":" in url.host else socket.AF_INET, (url.host, url.port))
    addresses = await asyncio.get_running_loop().getaddrinfo(url.host, url.port, type=socket.SOCK_STREAM)
    errors: list[OSError] = []
    for index, (family, _, _, _, address) in enumerate(addresses):
        is_last = index == len(addresses) - 1
        attempt_timeout_s = None if is_last else timeout_s / min(len(addresses), 3)
        try:
            async with asyncio.timeout(attempt_timeout_s):
                return await _connect_socket(family, address)
        except OSError as error:
            errors.append(error)
    # A refused connection is more informative than an error from an unsupported address family.
    refusals = [error for error in errors if isinstance(error, ConnectionRefusedError)]
    raise refusals[0] if refusals else errors[0]


async def _connect_socket(family: int, address: Any) -> socket.socket:
    sock = socket.socket(family)
    try:
        sock.setblocking(False)  # noqa: FBT003 - positional-only
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        await asyncio.get_running_loop().sock_connect(sock, address)
    except BaseException:
        sock.close()
        raise
    return sock
