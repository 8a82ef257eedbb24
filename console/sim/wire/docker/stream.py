"""Answers without a fixed end: bounded queues from the world to a slow client, and raw streams after an upgrade."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator

from aiohttp import web

MAX_QUEUED = 10_000  # items; a client that lets more accumulate is disconnected
WRITE_DEADLINE_S = 20.0  # real: a client that reads nothing for so long is disconnected


class Pipe:
    """A queue of items from the world's callbacks to one client. It never blocks the world."""

    def __init__(self) -> None:
        self._queue: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.overflowed = False
        self._has_ended = False

    def put(self, item: bytes) -> None:
        """Add an item; one more than allowed ends the pipe."""
        if self._has_ended:
            return
        if self._queue.qsize() >= MAX_QUEUED:
            self.overflowed = True
            self.end()
            return
        self._queue.put_nowait(item)

    def end(self) -> None:
        """End the pipe."""
        if not self._has_ended:
            self._has_ended = True
            self._queue.put_nowait(None)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Return the items, several at a time, until the end."""
        while True:
            parts = [await self._queue.get()]
            while not self._queue.empty() and len(parts) < 500:
                parts.append(self._queue.get_nowait())
            if self.overflowed:
                return
            data = b"".join(p for p in parts if p is not None)
            if data:
                yield data
            if parts[-1] is None:
                return


async def write_pipe(pipe: Pipe, response: web.StreamResponse) -> None:
    """Write a pipe to the client; one that stops reading is disconnected."""
    async for data in pipe:
        async with asyncio.timeout(WRITE_DEADLINE_S):
            await response.write(data)


def build_frame(stream: int, payload: bytes) -> bytes:
    """Build one frame of a multiplexed stream: stream number, three zeros, big-endian length."""
    return bytes((stream, 0, 0, 0)) + len(payload).to_bytes(4, "big") + payload


class _UpgradedProtocol(asyncio.Protocol):
    """The protocol of an upgraded connection.

    It ignores received data, and continues after the client's half is closed.
    """

    def __init__(self, previous_protocol: asyncio.BaseProtocol) -> None:
        self._previous_protocol = previous_protocol

    def eof_received(self) -> bool:
        """Continue: clients without input close their sending half at once."""
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Notify the HTTP server as well."""
        self._previous_protocol.connection_lost(error)


class RawStream:
    """An upgraded connection: the headers are written by hand, bytes follow, and it is closed at the end."""

    def __init__(self, request: web.BaseRequest) -> None:
        transport = request.transport
        if not isinstance(transport, asyncio.Transport) or transport.is_closing():
            raise ConnectionResetError("hung up")
        self._transport = transport
        transport.set_protocol(_UpgradedProtocol(transport.get_protocol()))
        transport.resume_reading()
        upgrade = "upgrade" in request.headers.get("Connection", "").lower()
        first = "HTTP/1.1 101 UPGRADED" if upgrade else "HTTP/1.1 200 OK"
        lines = [first, "Content-Type: application/vnd.docker.raw-stream"]
        if upgrade:
            lines += ["Connection: Upgrade", "Upgrade: tcp"]
        lines += ["Api-Version: 1.41", "Server: Docker/20.10.24 (linux)", "", ""]
        self.write("\r\n".join(lines).encode())

    def write(self, data: bytes) -> None:
        """Send bytes."""
        if not self._transport.is_closing():
            self._transport.write(data)

    @property
    def closed(self) -> bool:
        """Whether the connection is closed."""
        return self._transport.is_closing()

    def close(self) -> None:
        """End the stream."""
        self._transport.close()


async def wait_until_ended(end_event: asyncio.Event, raw_stream: RawStream) -> None:
    """Wait until the event is set or the client has disconnected."""
    while not end_event.is_set() and not raw_stream.closed:
        try:
            async with asyncio.timeout(0.25):
                await end_event.wait()
        except TimeoutError:
            continue
