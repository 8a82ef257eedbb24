"""Test that every answer of an engine's socket gives a sample, none, or one clear error."""

import asyncio
import tempfile
from contextlib import AsyncExitStack

import pytest

from console.platforms.docker.engine import EngineError
from console.platforms.docker.engine.local_statistics import LocalStatistics


async def read_answer(status, body):
    async def answer(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%s" % (status, len(body), body) if status else b"")
        writer.close()

    async with AsyncExitStack() as stack:
        path = f"{stack.enter_context(tempfile.TemporaryDirectory())}/engine.sock"
        await stack.enter_async_context(await asyncio.start_unix_server(answer, path))
        statistics = LocalStatistics(path)
        stack.push_async_callback(statistics.close)
        return await statistics.read_sample("1.41", "abc", 30.0)


async def test_a_container_that_is_gone_has_no_sample():
    assert await read_answer(200, b'{"pids_stats": {}}') == {"pids_stats": {}}
    assert await read_answer(404, b"gone") is None


@pytest.mark.parametrize(
    ("status", "body", "message"),
    [
        (500, b'{"message": "no cgroup"}', "stats abc: no cgroup"),
        (200, b"<html>", "an unexpected answer"),
        (200, b"7", "an unexpected answer"),
        (200, b"[" * 200 + b"]" * 200, "nested deeper"),
        (0, b"", "disconnected"),
    ],
    ids=["error", "no JSON", "no object", "too deep", "no answer"],
)
async def test_a_bad_answer_is_an_error_of_the_engine(status, body, message):
    with pytest.raises(EngineError, match=message):
        await read_answer(status, body)
