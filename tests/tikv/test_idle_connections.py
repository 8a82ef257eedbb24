"""Test that a request deadline applies between response chunks, but not to the idle connection afterward."""

import asyncio
import contextlib

import pytest

from console.tikv.http_connections import HttpConnections
from console.tikv.tls import NO_TLS
from console.util.http.http_client import HttpError

DEADLINE_S = 20.0
HEAD = b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"
LONG_ANSWER = HEAD + b"1\r\nx\r\n" * 20_000 + b"0\r\n\r\n"


@contextlib.asynccontextmanager
async def serve(answer):
    """Yield a function that fetches `answer` through one pool. It calls `after_head` once the headers arrive."""

    async def handle(reader, writer):
        with contextlib.closing(writer), contextlib.suppress(asyncio.IncompleteReadError, OSError):
            while await reader.readuntil(b"\r\n\r\n"):
                writer.write(answer)

    async def fetch(after_head=lambda: None):
        async with pool.stream("GET", url, deadline_s=DEADLINE_S) as response:
            asyncio.get_running_loop().call_soon(after_head)
            return b"".join([piece async for piece in response.aiter_raw()])

    pool = HttpConnections(NO_TLS)
    async with await asyncio.start_server(handle, "127.0.0.1", 0) as server, contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(pool.close)
        url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}/"
        yield fetch


def pass_deadline(monkeypatch):
    """Move the event loop's clock past the deadline."""
    loop = asyncio.get_running_loop()
    read_time = loop.time
    monkeypatch.setattr(loop, "time", lambda: read_time() + DEADLINE_S + 1)


async def test_connection_is_reused_after_previous_deadline_passes(monkeypatch):
    async with serve(LONG_ANSWER) as fetch:
        first = await fetch()
        pass_deadline(monkeypatch)
        await asyncio.sleep(0.001)  # A leftover timer would fire now.
        assert await fetch() == first


async def test_stalled_response_times_out(monkeypatch):
    without_final_chunk = HEAD + b"1\r\nx\r\n"
    async with serve(without_final_chunk) as fetch:
        with pytest.raises(HttpError) as raised:
            await fetch(after_head=lambda: pass_deadline(monkeypatch))
    assert raised.value.name == "ReadTimeout"
