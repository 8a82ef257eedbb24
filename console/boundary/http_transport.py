"""A transport for short, timed requests that connects and sends in the same event loop iteration.

The standard transports need three more iterations. A busy console would count that time as server latency, and a
stalled console would report a timeout for a request that it never sent. This transport does not support TLS or host
names.
"""

from __future__ import annotations

import asyncio
import errno
import os
import socket
from typing import Any

MAX_READ_BYTES = 16_384


class EagerTransport(asyncio.Transport):
    """A non-blocking socket that starts connecting on creation. Raises OSError if that fails immediately."""

    def __init__(self, host: str, port: int, protocol: asyncio.Protocol) -> None:
        self.is_connected = False  # whether the TCP handshake has succeeded
        self._loop = asyncio.get_running_loop()
        self._protocol: asyncio.Protocol | None = protocol  # None once the socket is closed
        self._unsent = b""
        self._is_waiting_to_send = False
        self._socket = socket.socket(socket.AF_INET6 if ":" in host else socket.AF_INET)
        self._socket.setblocking(False)  # noqa: FBT003 - positional-only
        self._descriptor = self._socket.fileno()
        code = self._socket.connect_ex((host, port))
        if code not in (0, errno.EINPROGRESS):
            self._socket.close()
            raise OSError(code, os.strerror(code))
        protocol.connection_made(self)

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        """Return the socket for the name `socket`, and the default for any other name."""
        return self._socket if name == "socket" else default

    def is_closing(self) -> bool:
        return self._protocol is None

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Send the data now, or once the connection is open. Local connections usually open immediately."""
        self._unsent += data
        self._send()

    def pause_reading(self) -> None:
        self._loop.remove_reader(self._descriptor)

    def resume_reading(self) -> None:
        self._loop.add_reader(self._descriptor, self._receive)

    def abort(self) -> None:
        """Close the socket. This is idempotent."""
        self._close(None)

    def _send(self) -> None:
        try:
            sent_bytes = self._socket.send(self._unsent)
        except OSError as error:
            # During the handshake, Linux returns EAGAIN and macOS ENOTCONN. Only SO_ERROR reports why it failed.
            is_connecting = error.errno == errno.ENOTCONN and not self.is_connected
            if code := self._socket.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR):
                self._close(OSError(code, os.strerror(code)))
            elif error.errno == errno.EAGAIN or is_connecting:
                self._wait_to_send(is_waiting=True)
            else:
                self._close(error)
            return
        self._unsent = self._unsent[sent_bytes:]
        self._wait_to_send(bool(self._unsent))
        if not self.is_connected:
            self.is_connected = True
            self.resume_reading()

    def _wait_to_send(self, is_waiting: bool) -> None:
        if is_waiting:
            self._loop.add_writer(self._descriptor, self._send)
        elif self._is_waiting_to_send:
            self._loop.remove_writer(self._descriptor)
        self._is_waiting_to_send = is_waiting

    def _receive(self) -> None:
        try:
            data = self._socket.recv(MAX_READ_BYTES)
        except BlockingIOError:
            return
        except OSError as error:
            self._close(error)
            return
        if data and self._protocol is not None:
            self._protocol.data_received(data)
        else:
            self._close(None)

    def _close(self, error: OSError | None) -> None:
        protocol = self._protocol
        if protocol is not None:
            self._protocol = None
            self._wait_to_send(is_waiting=False)
            self.pause_reading()
            self._socket.close()
            protocol.connection_lost(error)
