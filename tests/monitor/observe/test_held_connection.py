"""Test when probes reuse a connection, as counted by the server, with and without TLS."""

import asyncio
import contextlib
import socket

import pytest

from console.model.observation import HttpResponse, Reach
from console.monitor.observe import held_connection, probe
from console.monitor.observe.clock import Clock
from console.monitor.observe.held_connection import HeldConnection
from console.monitor.observe.pace import PERIODS, Pace, Periods, Poll
from console.monitor.observe.pd import PdMemberProbe
from console.monitor.observe.supervised_source import HealthReporter, run_concurrently
from console.monitor.observe.tikv import ServerProbe
from console.tikv.deadlines import Deadlines
from console.tikv.pd_client import PdClient, use_fixed_members
from console.tikv.tls import NO_TLS, load_tls
from tests.support.pki import build_server_context


class KeepAliveServer:
    """Records the paths requested on each connection, and never responds to those in `hung_paths`."""

    def __init__(self) -> None:
        self.paths_by_connection: dict[asyncio.StreamWriter, list[str]] = {}
        self.hung_paths = {"/metrics"}
        self.tls = NO_TLS

    async def serve(self, reader, writer) -> None:
        paths = self.paths_by_connection[writer] = []
        with contextlib.suppress(OSError, EOFError), contextlib.closing(writer):
            while request := await reader.readuntil(b"\r\n\r\n"):
                paths.append(request.split(b" HTTP/")[0].split()[-1].decode())
                if paths[-1] not in self.hung_paths:
                    writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\n{}")

    def drop_connections(self) -> None:
        for writer in self.paths_by_connection:
            writer.transport.abort()

    def count_requests(self) -> list[int]:
        return [len(paths) for paths in self.paths_by_connection.values()]


@pytest.fixture(params=["http", pytest.param("https", marks=pytest.mark.thorough)])
async def server(request, monkeypatch):
    monkeypatch.setattr(held_connection, "PROBE_WORK_S", 20.0)
    monkeypatch.setattr(held_connection, "HANDSHAKE_WORK_S", 20.0)
    server = KeepAliveServer()
    context = None
    if request.param == "https":
        pki = request.getfixturevalue("pki")
        context = build_server_context(pki)
        server.tls = load_tls(f"{pki}/ca.pem", f"{pki}/cert.pem", f"{pki}/key.pem", None)
    server.listener = await asyncio.start_server(server.serve, "127.0.0.1", 0, ssl=context)
    server.url = f"{request.param}://127.0.0.1:{server.listener.sockets[0].getsockname()[1]}"
    yield server
    server.listener.close()
    server.drop_connections()


@pytest.fixture
async def send_probe(server):
    """A function that probes the server on one `HeldConnection`, and returns the outcome."""
    deadlines = Deadlines()
    deadlines.record_response("tikv0", 0.001)
    connection = HeldConnection("tikv0", "/status", Clock(), deadlines, server.tls)

    async def send() -> Reach:
        return HttpResponse.parse(await connection.send_request(server.url)).reach

    assert await send() is Reach.OK
    yield send
    connection.close()


@pytest.mark.parametrize(("kind", "path"), [("status", "/status"), ("ping", "/pd/api/v1/ping")])
async def test_healthy_server_is_probed_on_two_connections(server, kind, path, monkeypatch):
    """One carries the probes, and one stays idle. Neither is shared with a scrape, which hangs here."""
    monkeypatch.setitem(PERIODS, Poll.ONLY_PORT, Periods(*[0.01] * 5))
    observations = asyncio.Queue()
    clock = Clock()
    client = PdClient(use_fixed_members({}), tls=server.tls)
    common = (lambda: server.url, lambda: None, clock, observations.put_nowait)
    if kind == "ping":
        source = PdMemberProbe("pd0", client, *common, poll_s=2, get_leader=lambda: "pd1", pace=Pace(lambda: 1))
    else:
        health = HealthReporter("probes", observations.put_nowait, clock, 1.0)
        source = ServerProbe("tikv0", *common, health=health, tls=server.tls, pace=Pace(lambda: 1))

    statuses = []
    async with run_concurrently("probe", source.run()):
        while len(statuses) < 30:
            observation = await observations.get()
            if observation.kind == kind:
                statuses.append(observation.data.get("status"))
    await client.close()

    assert statuses == [200] * 30
    assert [set(paths) for paths in server.paths_by_connection.values() if path in paths] == [{path}, {path}]


async def test_connection_closed_by_a_healthy_server_is_not_a_failure(server, send_probe):
    server.drop_connections()
    assert await send_probe() is Reach.OK


async def test_exited_server_is_refused_by_the_next_probe(server, send_probe):
    server.listener.close()
    server.drop_connections()
    assert await send_probe() is Reach.REFUSED


async def test_timeout_is_followed_by_a_new_connection(server, send_probe, monkeypatch):
    with monkeypatch.context() as hang:
        hang.setattr(held_connection, "PROBE_WORK_S", 0.05)
        hang.setattr(server, "hung_paths", {"/status"})
        assert await send_probe() is Reach.SILENT
    assert await send_probe() is Reach.OK
    assert server.count_requests() == [2, 1]


async def test_old_connection_cannot_hide_a_closed_port(server, send_probe, monkeypatch):
    server.listener.close()
    assert await send_probe() is Reach.OK
    monkeypatch.setattr(held_connection, "MAX_AGE_S", 0.0)
    assert await send_probe() is Reach.REFUSED


@pytest.mark.thorough
async def test_paused_tls_server_is_silent_and_not_unreachable():
    with socket.create_server(("127.0.0.1", 0)) as listener:  # only the kernel accepts connections
        url = f"https://127.0.0.1:{listener.getsockname()[1]}"
        response = await probe.Connection().send_request(url, "/status", 20.0, handshake_s=0.05)
    assert HttpResponse.parse(response).reach is Reach.SILENT


@pytest.mark.skipif(not hasattr(socket, "TCP_INFO"), reason="it needs Linux")
@pytest.mark.parametrize(
    ("response_ms", "connection_count"),
    [pytest.param([1] + [60] * 20, 2, id="constant delay"), pytest.param([1, 60, 90] * 7, 1, id="busy server")],
)
async def test_path_is_measured_again_only_after_a_lasting_delay(server, response_ms, connection_count, monkeypatch):
    times = iter(response_ms)
    send_request = probe.Connection.send_request

    async def send_with_time(*args):
        return await send_request(*args) | {"rtt_ms": next(times)}

    monkeypatch.setattr(probe.Connection, "send_request", send_with_time)
    with contextlib.closing(HeldConnection("tikv0", "/status", Clock(), Deadlines(), server.tls)) as connection:
        for _ in response_ms:
            assert {"resent", "path_ms"} <= (await connection.send_request(server.url)).keys()
    assert len(server.count_requests()) == connection_count
