"""Helpers for streaming responses: bounded queues for slow clients, and raw streams on upgraded connections."""

import asyncio
from collections.abc import AsyncIterator

from aiohttp import web

MAX_QUEUED = 10_000  # a client with a larger backlog is disconnected
WRITE_DEADLINE_S = 20.0  # a client that reads nothing for this long (real time) is disconnected


class Pipe:
    """A bounded queue that carries output from simulation callbacks to one client. Adding an item never blocks."""

    def __init__(self) -> None:
        self._queue: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.overflowed = False
        self._has_ended = False

    def put(self, item: bytes) -> None:
        """Queue an item, or close the pipe if the queue is full."""
        if self._has_ended:
            return
        if self._queue.qsize() >= MAX_QUEUED:
            self.overflowed = True
            self.end()
            return
        self._queue.put_nowait(item)

    def end(self) -> None:
        """Mark the end of the stream. Later items are ignored."""
        if not self._has_ended:
            self._has_ended = True
            self._queue.put_nowait(None)

    async def __aiter__(self) -> AsyncIterator[bytes]:
        """Yield the queued items in batches until the pipe ends."""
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
    """Stream a pipe to the client. Raises `TimeoutError` if the client stops reading."""
    async for data in pipe:
        async with asyncio.timeout(WRITE_DEADLINE_S):
            await response.write(data)


def build_frame(stream: int, payload: bytes) -> bytes:
    """Build a multiplexed stream frame: stream number, three zero bytes, big-endian length and payload."""
    return bytes((stream, 0, 0, 0)) + len(payload).to_bytes(4, "big") + payload


class _UpgradedProtocol(asyncio.Protocol):
    """The protocol for an upgraded connection. It ignores incoming data and supports half-closed connections."""

    def __init__(self, previous_protocol: asyncio.BaseProtocol) -> None:
        self._previous_protocol = previous_protocol

    def eof_received(self) -> bool:
        """Keep the connection open, because clients without stdin close their write side immediately."""
        return True

    def connection_lost(self, error: Exception | None) -> None:
        """Forward the disconnect to the HTTP server's protocol."""
        self._previous_protocol.connection_lost(error)


class RawStream:
    """A hijacked HTTP connection that writes the response headers itself and then streams raw bytes."""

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
        """Send bytes, unless the connection is closing."""
        if not self._transport.is_closing():
            self._transport.write(data)

    @property
    def closed(self) -> bool:
        return self._transport.is_closing()

    def close(self) -> None:
        self._transport.close()


async def wait_until_ended(end_event: asyncio.Event, raw_stream: RawStream) -> None:
    """Wait until the event is set or the client has disconnected."""
    while not end_event.is_set() and not raw_stream.closed:
        try:
            async with asyncio.timeout(0.25):
                await end_event.wait()
        except TimeoutError:
            continue
