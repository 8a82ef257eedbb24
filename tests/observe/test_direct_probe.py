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
        there: list[str | None] = [None]
        reach = DirectProbe("pd0", "/pd/api/v1/ping", lambda: url, lambda: there[0], Clock(), seen.append)
        await reach.request_directly()
        there[0] = "http://127.0.0.1:1"
        await reach.request_directly()
        assert seen == []
        there[0] = url
        await reach.request_directly()
        there[0] = "http://127.0.0.1:1"
        await reach.request_directly()
    assert [(o.kind, "status" in o.data) for o in seen] == [("direct", True), ("direct", False)]


@pytest.mark.parametrize("name", ["pd0", "tikv0"])
async def test_closed_idle_connection_is_reported_immediately(name: str) -> None:
    seen: list[Observation] = []
    reported = asyncio.Event()

    def emit(obs: Observation) -> None:
        seen.append(obs)
        reported.set()

    held: list[asyncio.StreamWriter] = []
    open_ = asyncio.Event()

    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        held.append(writer)
        open_.set()
        await reader.read()

    server = await asyncio.start_server(hold, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    reach = DirectProbe(name, "/x", lambda: url, lambda: None, Clock(), emit)
    task = asyncio.create_task(reach.watch_idle_connection())
    await asyncio.wait_for(open_.wait(), 5)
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


async def keeps(reader: asyncio.StreamReader, writer: asyncio.StreamWriter, requested: list[int]) -> None:
    """Serve and keep connections open, as TiKV and PD do; note the connection of each poll."""
    number = len({*requested}) + 1
    while await reader.readline():
        while (await reader.readline()).strip():
            continue
        requested.append(number)
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")
    writer.close()


async def test_probe_reuses_connection_and_reads_kernel_rtt() -> None:
    """Network latency is measured separately from the server's response time."""
    requested: list[int] = []
    server = await asyncio.start_server(lambda r, w: keeps(r, w, requested), "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    path = HeldConnection("/status")
    answers = [await path.send_request(url, 1.0) for _ in range(3)]
    assert [a["status"] for a in answers] == [200, 200, 200]
    assert requested == [1, 1, 1]
    if direct_probe.read_tcp_info(socket.socket()) is not None:  # Linux
        assert all(a["resent"] == 0 and a["path_ms"] < 50 for a in answers)
    server.close()


async def test_fresh_connection_finds_the_failing_step_after_a_timeout() -> None:
    requested: list[int] = []
    server = await asyncio.start_server(lambda r, w: keeps(r, w, requested), "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    path = HeldConnection("/status")
    assert (await path.send_request(url, 1.0))["status"] == 200
    server.close()
    server.close_clients() if hasattr(server, "close_clients") else None
    for task in asyncio.all_tasks():
        if "keeps" in repr(task.get_coro()):
            task.cancel()
    await asyncio.sleep(0.05)
    assert (await path.send_request(url, 1.0))["error"] == "ConnectError"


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
    reach = DirectProbe(
        "tikv0", "/status", lambda: f"http://127.0.0.1:{port}", lambda: None, Clock(), reported.put_nowait
    )
    task = asyncio.create_task(reach.watch_idle_connection())
    first = await asyncio.wait_for(held.get(), 10)
    server.close()
    first.transport.abort()
    assert "error" in (await asyncio.wait_for(reported.get(), 10)).data
    server = await asyncio.start_server(hold, "127.0.0.1", port)
    assert (await asyncio.wait_for(reported.get(), 10)).data["status"] == 200
    task.cancel()
    server.close()
