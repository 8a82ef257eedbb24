"""Test that every engine response yields a sample, output or a clear error."""

import asyncio
import tempfile
from contextlib import AsyncExitStack

import pytest

from console.platforms.docker.engine import Engine, EngineEndpoint, EngineError
from console.platforms.docker.engine.output_streams import FrameDecoder
from console.util.input import caps


async def read_stats_from_response(status, body):
    """Read container stats from a mock engine that sends this response. Status 0 closes without responding."""

    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body) if status else b"")
        writer.close()

    async with AsyncExitStack() as stack:
        path = f"{stack.enter_context(tempfile.TemporaryDirectory())}/engine.sock"
        await stack.enter_async_context(await asyncio.start_unix_server(answer, path))
        engine = Engine(EngineEndpoint(f"unix://{path}", "a test"), deadline_s=30.0)
        engine._transport.api_version = "1.41"  # skips version negotiation
        stack.push_async_callback(engine.close)
        return (await engine.read_stats(["abc"])).get("abc")


async def test_removed_container_has_no_sample():
    assert await read_stats_from_response(200, b'{"pids_stats": {}}') == {"pids_stats": {}}
    assert await read_stats_from_response(404, b"gone") is None


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (500, b'{"message": "no cgroup"}', "stats abc: no cgroup"),
        (200, b"<html>", "an unexpected response"),
        (200, b"7", "an unexpected response"),
        (200, b"[" * 200 + b"]" * 200, "nested deeper"),
        (0, b"", "the engine closed the connection"),
    ],
    ids=["error", "no JSON", "no object", "too deep", "no answer"],
)
async def test_bad_response_raises_engine_error(status, body, message):
    with pytest.raises(EngineError, match=message):
        await read_stats_from_response(status, body)


# A frame has a stream byte (1 stdout, 2 stderr), three zero bytes, a 4-byte big-endian length, and the payload.
# A container with a TTY sends its output without frames.
FRAMES = [b"\1\0\0\0\0\0\0\2a\n", b"\2\0\0\0\0\0\0\0", b"\2\0\0\0\0\0\0\1b"]  # "a\n", an empty frame, and "b"


@pytest.mark.parametrize("size", [1, 5, 100])
@pytest.mark.parametrize("stream", [b"".join(FRAMES), b"a\nb"], ids=["frames", "tty"])
def test_frame_decoding_is_independent_of_chunk_size(stream, size):
    decoder = FrameDecoder(caps.ENGINE_PIECE)
    chunks = [stream[start : start + size] for start in range(0, len(stream), size)]
    assert b"".join(map(decoder.decode, chunks)) == b"a\nb"


def test_a_frame_above_the_limit_is_refused():
    """The header announces about 4 GB, and the limit is 1 MB."""
    with pytest.raises(caps.ExcessError):
        FrameDecoder(caps.ENGINE_PIECE).decode(b"\1\0\0\0\xff\0\0\0")


@pytest.mark.parametrize(
    "url",
    ["tcp://127.0.0.1", "tcp://127.0.0.1:x", "ftp://127.0.0.1:1", "ssh://", "tcp://[::1"],
    ids=["no port", "invalid port", "unknown scheme", "no host", "unclosed bracket"],
)
async def test_invalid_address_raises_engine_error(url):
    with pytest.raises(EngineError, match="invalid engine address"):
        await Engine(EngineEndpoint(url, "a test")).read_version()
