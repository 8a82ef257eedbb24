"""A mock server that sends a fixed response to every request, optionally followed by an endless stream."""

import asyncio
import contextlib
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

JSON_HEADERS = b"HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nConnection: close\r\n"
GZIP_HEADER = b"Content-Encoding: gzip\r\n\r\n"
ENDLESS_JSON = JSON_HEADERS + b"\r\n["


@asynccontextmanager
async def serve_bytes(first: bytes, more: bytes = b"", pause_s: float = 0.0) -> AsyncIterator[str]:
    """Start the server and yield its `host:port`.

    The server sends `first`, then repeats `more` every `pause_s` seconds until the client disconnects.
    """

    async def answer_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(ConnectionError, asyncio.CancelledError, asyncio.IncompleteReadError):
            await reader.readuntil(b"\r\n\r\n")
            writer.write(first)
            while more and not writer.is_closing():
                await writer.drain()
                writer.write(more)
                await asyncio.sleep(pause_s)
            await writer.drain()
        writer.close()

    server = await asyncio.start_server(answer_connection, "127.0.0.1", 0)
    try:
        yield f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
    finally:
        server.close()
