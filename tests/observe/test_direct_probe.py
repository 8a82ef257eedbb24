"""Test the probes that bypass published ports: requests to a process's own address, and idle connections."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from console.cluster import fold_all
from console.detect.detection import Detection
from console.model.observation import Observation
from console.observe import direct_probe
from console.observe.clock import Clock
from console.observe.direct_probe import DirectProbe, HeldConnection

CLOSED_PORT_URL = "http://127.0.0.1:1"
HTTP_ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"


@asynccontextmanager
async def serve_answer(slow: asyncio.Event | None = None) -> AsyncIterator[tuple[str, asyncio.Server]]:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.readline():
            if slow is not None:
                await slow.wait()
            writer.write(HTTP_ANSWER)
            await writer.drain()
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", server
    server.close()


async def test_address_that_was_never_reached_is_not_reported() -> None:
    """A remote engine's container addresses are not routable from here, so a failure proves nothing."""
    seen: list[Observation] = []
    async with serve_answer() as (url, _):
        direct_url: list[str | None] = [None]
        probe = DirectProbe("pd0", "/pd/api/v1/ping", lambda: url, lambda: direct_url[0], Clock(), seen.append)
        await probe.request_directly()
        direct_url[0] = CLOSED_PORT_URL
        await probe.request_directly()
        assert seen == []
        direct_url[0] = url
        await probe.request_directly()
        direct_url[0] = CLOSED_PORT_URL
        await probe.request_directly()
    assert [(o.kind, "status" in o.data) for o in seen] == [("direct", True), ("direct", False)]


@pytest.mark.parametrize("name", ["pd0", "tikv0"])
async def test_closed_idle_connection_is_reported_immediately(name: str) -> None:
    seen: list[Observation] = []
    reported = asyncio.Event()

    def emit(obs: Observation) -> None:
        seen.append(obs)
        reported.set()

    held: list[asyncio.StreamWriter] = []
    connected = asyncio.Event()

    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        held.append(writer)
        connected.set()
        await reader.read()

    server = await asyncio.start_server(hold, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    probe = DirectProbe(name, "/x", lambda: url, lambda: None, Clock(), emit)
    task = asyncio.create_task(probe.watch_idle_connection())
    await asyncio.wait_for(connected.wait(), 5)
    server.close()
    for writer in held:
        writer.transport.abort()
    await asyncio.wait_for(reported.wait(), 5)
    task.cancel()
    assert (seen[0].src, seen[0].kind, seen[0].data["error"]) == (name, "tcp", "RemoteProtocolError")


def test_hung_pd_member_is_distinguished_from_an_isolated_one() -> None:
    """The member's own address accepts connections and stays silent, or cannot be reached at all."""
    for error, symptom in (("ReadTimeout", "hangs"), ("ConnectTimeout", "out-of-reach")):
        detection = Detection(blind=True)
        # 20s of healthy responses, then 8 failed polls.
        stream = [Observation(t / 4, "pd1", kind, {"status": 200, "rtt_ms": 1.0})
                  for t in range(80) for kind in ("ping", "direct")]  # fmt: skip
        silent = {"error": "ReadTimeout", "msg": "", "rtt_ms": 500.0}
        stream += [Observation(20 + t / 2, "pd1", kind, silent if kind == "ping" else {**silent, "error": error})
                   for t in range(8) for kind in ("ping", "direct")]  # fmt: skip
        for obs in stream:
            detection.feed(obs)
        found = {f.symptom for i in detection.incidents for f in i.findings if f.component == "pd1"}
        assert symptom in found, found
        assert fold_all(stream).get_probe("pd1", "direct").misses == 8


async def serve_keep_alive(
    reader: asyncio.StreamReader, writer: asyncio.StreamWriter, connection_numbers: list[int]
) -> None:
    """Serve and keep connections open, as TiKV and PD do; note the connection of each poll."""
    number = len({*connection_numbers}) + 1
    while await reader.readline():
        while (await reader.readline()).strip():
            continue
        connection_numbers.append(number)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
    writer.close()


async def test_probe_reuses_connection_and_reads_kernel_rtt() -> None:
    """Network latency is measured separately from the server's response time."""
    connection_numbers: list[int] = []
    server = await asyncio.start_server(lambda r, w: serve_keep_alive(r, w, connection_numbers), "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    connection = HeldConnection("/status")
    answers = [await connection.send_request(url, 1.0) for _ in range(3)]
    assert [a["status"] for a in answers] == [200, 200, 200]
    assert connection_numbers == [1, 1, 1]
    if direct_probe.read_tcp_info(socket.socket()) is not None:  # Linux
        assert all(a["resent"] == 0 and a["path_ms"] < 50 for a in answers)
    server.close()


async def test_fresh_connection_finds_the_failing_step_after_a_timeout() -> None:
    connection_numbers: list[int] = []
    server = await asyncio.start_server(lambda r, w: serve_keep_alive(r, w, connection_numbers), "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    connection = HeldConnection("/status")
    assert (await connection.send_request(url, 1.0))["status"] == 200
    server.close()
    server.close_clients() if hasattr(server, "close_clients") else None
    for task in asyncio.all_tasks():
        if "serve_keep_alive" in repr(task.get_coro()):
            task.cancel()
    await asyncio.sleep(0.05)
    assert (await connection.send_request(url, 1.0))["error"] == "ConnectError"


async def test_reconnect_clears_earlier_reset() -> None:
    """A stale RESET would turn the next slow response into an incident."""
    reported: asyncio.Queue[Observation] = asyncio.Queue()
    held: asyncio.Queue[asyncio.StreamWriter] = asyncio.Queue()

    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        held.put_nowait(writer)
        if await reader.readline():
            writer.write(HTTP_ANSWER)
            writer.close()

    server = await asyncio.start_server(hold, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    probe = DirectProbe(
        "tikv0", "/status", lambda: f"http://127.0.0.1:{port}", lambda: None, Clock(), reported.put_nowait
    )
    task = asyncio.create_task(probe.watch_idle_connection())
    first = await asyncio.wait_for(held.get(), 10)
    server.close()
    first.transport.abort()
    assert "error" in (await asyncio.wait_for(reported.get(), 10)).data
    server = await asyncio.start_server(hold, "127.0.0.1", port)
    assert (await asyncio.wait_for(reported.get(), 10)).data["status"] == 200
    task.cancel()
    server.close()
