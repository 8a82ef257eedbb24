"""Test the probes that bypass published ports: requests to a process's own address, and idle connections."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from unittest.mock import Mock

import pytest

from console.model.observation import Observation
from console.monitor.detect.detection import Detection
from console.monitor.observe.clock import Clock
from console.monitor.observe.direct_probe import DirectProbe
from console.monitor.state import fold_all

CLOSED_PORT_URL = "http://127.0.0.1:1"
HTTP_ANSWER = b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\nConnection: close\r\n\r\n{}"


@asynccontextmanager
async def serve_answer() -> AsyncIterator[tuple[str, asyncio.Server]]:
    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if await reader.readline():
            writer.write(HTTP_ANSWER)
            await writer.drain()
        writer.close()

    server = await asyncio.start_server(handle, "127.0.0.1", 0)
    yield f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}", server
    server.close()


async def test_address_that_was_never_reached_is_not_reported() -> None:
    """A remote engine's container addresses are not routable from here, so a failure proves nothing."""
    observations: list[Observation] = []
    async with serve_answer() as (url, _):
        get_direct_url = Mock(return_value=None)
        probe = DirectProbe(
            "pd0",
            "/pd/api/v1/ping",
            get_published_url=lambda: url,
            get_direct_url=get_direct_url,
            clock=Clock(),
            emit=observations.append,
        )
        await probe.request_directly()
        get_direct_url.return_value = CLOSED_PORT_URL
        await probe.request_directly()
        assert observations == []

        # After the first success, failures are reported.
        get_direct_url.return_value = url
        await probe.request_directly()
        get_direct_url.return_value = CLOSED_PORT_URL
        await probe.request_directly()

    success, failure = observations
    assert success.kind == failure.kind == "direct"
    assert "status" in success.data
    assert "status" not in failure.data


@pytest.mark.parametrize("name", ["pd0", "tikv0"])
async def test_closed_idle_connection_is_reported_immediately(name: str) -> None:
    observations: list[Observation] = []
    reported = asyncio.Event()

    def emit(obs: Observation) -> None:
        observations.append(obs)
        reported.set()

    held: list[asyncio.StreamWriter] = []
    connected = asyncio.Event()

    async def hold(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        held.append(writer)
        connected.set()
        await reader.read()

    server = await asyncio.start_server(hold, "127.0.0.1", 0)
    url = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    probe = DirectProbe(
        name, "/x", get_published_url=lambda: url, get_direct_url=lambda: None, clock=Clock(), emit=emit
    )
    task = asyncio.create_task(probe.watch_idle_connection())
    await asyncio.wait_for(connected.wait(), timeout=5)

    # Act like a killed process. A close is reported only if a new request also fails.
    server.close()
    for writer in held:
        writer.transport.abort()
    await asyncio.wait_for(reported.wait(), timeout=5)
    task.cancel()

    assert observations[0].src == name
    assert observations[0].kind == "tcp"
    assert observations[0].data["error"] == "RemoteProtocolError"


@pytest.mark.parametrize(("direct_error", "symptom"), [("ReadTimeout", "hangs"), ("ConnectTimeout", "out-of-reach")])
def test_hung_pd_member_is_distinguished_from_an_isolated_one(direct_error: str, symptom: str) -> None:
    """The member's own address accepts connections and stays silent, or cannot be reached at all."""
    healthy = {"status": 200, "rtt_ms": 1.0}
    timeout = {"error": "ReadTimeout", "msg": "", "rtt_ms": 500.0}
    # 20s of healthy responses, then 8 failed polls. "ping" uses the published port, which times out either way.
    stream = [Observation(poll / 4, "pd1", kind, healthy) for poll in range(80) for kind in ("ping", "direct")]
    for poll in range(8):
        stream.append(Observation(20 + poll / 2, "pd0", "ping", healthy))  # so the console's own link works
        stream.append(Observation(20 + poll / 2, "pd1", "ping", timeout))
        stream.append(Observation(20 + poll / 2, "pd1", "direct", {**timeout, "error": direct_error}))

    detection = Detection(blind=True)
    for observation in stream:
        detection.feed(observation)

    findings = [finding for incident in detection.incidents for finding in incident.findings]
    assert symptom in {finding.symptom for finding in findings if finding.component == "pd1"}
    assert fold_all(stream).get_probe("pd1", "direct").misses == 8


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
        "tikv0",
        "/status",
        get_published_url=lambda: f"http://127.0.0.1:{port}",
        get_direct_url=lambda: None,
        clock=Clock(),
        emit=reported.put_nowait,
    )
    task = asyncio.create_task(probe.watch_idle_connection())
    first = await asyncio.wait_for(held.get(), timeout=10)

    server.close()
    first.transport.abort()
    after_reset = await asyncio.wait_for(reported.get(), timeout=10)
    assert "error" in after_reset.data

    server = await asyncio.start_server(hold, "127.0.0.1", port)
    after_reconnect = await asyncio.wait_for(reported.get(), timeout=10)
    assert after_reconnect.data["status"] == 200
    task.cancel()
    server.close()
