"""A short HTTP request over a bare socket, for requests that are sent many times a second.

It avoids asyncio's streams and transports, which cost more than the request itself. It supports neither TLS nor host
names.
"""

from __future__ import annotations

import asyncio
import errno
import os
import re
import socket

MAX_READ_BYTES = 4096  # bytes, enough for a status line and its headers
_HEADERS_END = b"\r\n\r\n"
_CONTENT_LENGTH = re.compile(rb"\r\ncontent-length:[ \t]*(\d{1,9})[ \t]*\r\n", re.IGNORECASE)
_CONNECTION_CLOSE = re.compile(rb"\r\nconnection:[ \t]*close", re.IGNORECASE)


class BareConnection:
    """A non-blocking socket to one process."""

    def __init__(self, address: tuple[str, int], *, held: bool = False) -> None:
        self.phase = "ConnectTimeout"  # the flight record's name for a time-out at this moment
        self.open = True  # a request can be sent, or another one
        self._address = address
        self._held = held  # it is used for more than one request
        self.socket = socket.socket(socket.AF_INET6 if ":" in address[0] else socket.AF_INET)
        self.socket.setblocking(False)
        self._number = self.socket.fileno()
        self._connected = False
        self._request = b""
        self._received = b""
        self._answer: asyncio.Future[bytes] | None = None

    def close(self) -> None:
        """Close the socket. Idempotent."""
        self.open = False
        self.socket.close()

    async def send_request(self, request: bytes, deadline_s: float) -> bytes:
        """Send a request and return the beginning of the response, at least its first line if the server sends one.

        A held connection returns the whole response if its length is known. Raises OSError, and EOFError for a response
        that is shorter than announced.
        """
        loop = asyncio.get_running_loop()
        self._request = request
        self._received = b""
        self._answer = loop.create_future()
        if not self._connected:
            begun = self.socket.connect_ex(self._address)
            if begun not in (0, errno.EINPROGRESS):
                raise OSError(begun, os.strerror(begun))
        expiry = loop.call_later(deadline_s, self._fail, TimeoutError())
        try:
            self._send(loop)
            return await self._answer
        finally:
            expiry.cancel()
            loop.remove_writer(self._number)
            loop.remove_reader(self._number)

    def _send(self, loop: asyncio.AbstractEventLoop) -> None:
        """Send the request, at once or when the connection is open.

        On the same host most connections open immediately.
        """
        try:
            self.socket.send(self._request)
        except OSError as error:
            # During the handshake Linux answers EAGAIN, and macOS ENOTCONN.
            if error.errno == errno.EAGAIN or (error.errno == errno.ENOTCONN and not self._connected):
                loop.add_writer(self._number, self._send_now, loop)
            else:
                self._fail(self._read_error() or error)
        else:
            self._connected = True
            self.phase = "ReadTimeout"
            loop.add_reader(self._number, self._read)

    def _send_now(self, loop: asyncio.AbstractEventLoop) -> None:
        loop.remove_writer(self._number)
        if error := self._read_error():
            self._fail(error)
        else:
            self._connected = True
            self._send(loop)

    def _read_error(self) -> OSError | None:
        """Return why the handshake failed. On macOS a send does not tell that."""
        code = self.socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
        return OSError(code, os.strerror(code)) if code else None

    def _read(self) -> None:
        try:
            piece = self.socket.recv(MAX_READ_BYTES)
        except BlockingIOError:
            return
        except OSError as error:
            self._fail(error)
            return
        self._received += piece
        missing_bytes = _count_missing_bytes(self._received) if self._held else None
        is_incomplete = b"\n" not in self._received if missing_bytes is None else missing_bytes > 0
        if piece and is_incomplete and len(self._received) < MAX_READ_BYTES:
            return
        if not piece and missing_bytes and _HEADERS_END in self._received:
            self._fail(EOFError("the answer is shorter than it says"))
            return
        self.open = missing_bytes == 0
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(self._received)

    def _fail(self, error: Exception) -> None:
        self.open = False
        if self._answer is not None and not self._answer.done():
            self._answer.set_exception(error)


def _count_missing_bytes(received: bytes) -> int | None:
    """Return how many bytes of a response are missing, and 1 while its headers are incomplete.

    None means that the end of the response cannot be found, so that the connection cannot be used again.
    """
    if not received.startswith(b"HTTP/1.1"):
        return None if len(received) > len(b"HTTP/1.1") else 1
    head, end, body = received.partition(_HEADERS_END)
    if not end:
        return 1
    length = _CONTENT_LENGTH.search(head + b"\r\n")
    return None if length is None or _CONNECTION_CLOSE.search(head) else max(0, int(length[1]) - len(body))
