"""Test single requests over real sockets: an error names the phase that failed.

The outcome is a `Reach`: UNREACHABLE (SYN lost), REFUSED (no listener or no such name), SILENT (connected, then timed
out), RESET (closed early), ERROR (HTTP error), OK, or UNKNOWN if it says nothing about the server's health.
"""

import asyncio
import contextlib
import socket

import pytest

from console.model.observation import HttpResponse, Reach
from console.monitor.observe import probe
from console.tikv.pd_client import PdClient, use_fixed_members
from tests.support.ports import reserve_port

from .servers import Handler, answer_ok, run_server, send_and_close


async def answer_error(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await send_and_close(writer, b"HTTP/1.1 503 Service Unavailable\r\n\r\n")


async def stay_silent(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await asyncio.sleep(30)
    writer.close()


async def hang_up(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readline()
    writer.close()


async def reset_connection(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readline()
    writer.transport.abort()


async def answer_nonsense(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await send_and_close(writer, b"\x1b[31mSSH-2.0\r\n")


@pytest.mark.parametrize(
    ("handler", "reach"),
    [
        (answer_ok, Reach.OK),
        (answer_error, Reach.ERROR),
        (stay_silent, Reach.SILENT),
        (hang_up, Reach.RESET),
        (reset_connection, Reach.RESET),
        (answer_nonsense, Reach.UNKNOWN),
    ],
)
async def test_request_outcome_maps_to_its_reach(handler: Handler, reach: Reach) -> None:
    async with run_server(handler) as url:
        data = await probe.get(url, "/status", deadline_s=0.3)
    assert HttpResponse.parse(data).reach is reach
    assert data["rtt_ms"] >= 0


async def answer_as_old_pd_follower(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    """Respond like a PD 8.5.4 follower that cannot reach its leader."""
    request = await reader.readuntil(b"\r\n\r\n")
    status = b"200 OK" if b"pd-allow-follower-handle" in request.lower() else b"500 Internal Server Error"
    writer.write(b"HTTP/1.1 %s\r\nContent-Length: 2\r\n\r\n[]" % status)
    writer.close()


@pytest.mark.parametrize(("endpoint", "status"), [("ping", 200), ("health", 200), ("stores", 500)])
async def test_only_health_checks_stay_on_a_pd_follower(endpoint: str, status: int) -> None:
    """Health checks are about the member itself, so only they carry the header that prevents forwarding."""
    path = f"/pd/api/v1/{endpoint}"
    client = PdClient(use_fixed_members({}))
    async with run_server(answer_as_old_pd_follower) as url:
        probed = await probe.get(url, path, deadline_s=5.0)
        requested = await client.request_member("pd0", url, "GET", path)
        await client.close()

    assert probed["status"] == status
    assert requested.status == status


async def test_closed_port_is_refused() -> None:
    with reserve_port() as port:
        data = await probe.get(f"http://127.0.0.1:{port}", "/status", deadline_s=1.0)
    assert HttpResponse.parse(data).reach is Reach.REFUSED


async def test_unresolvable_name_is_refused() -> None:
    data = await probe.get("http://no-such-host.invalid:80", "/status", deadline_s=5.0)
    assert HttpResponse.parse(data).reach is Reach.REFUSED


@pytest.mark.parametrize("url", ["http://127.0.0.1:99999", "http://127.0.0.1:x", "http://[::1"])
async def test_invalid_address_has_unknown_reach(url: str) -> None:
    assert HttpResponse.parse(await probe.get(url, "/status", deadline_s=1.0)).reach is Reach.UNKNOWN


async def test_a_lost_syn_is_unreachable() -> None:
    """A listener with a full backlog drops further SYNs, as a black hole does."""
    listener = socket.socket()
    listener.bind(("127.0.0.1", 0))
    listener.listen(0)
    fillers = []
    for _ in range(4):
        sock = socket.socket()
        sock.setblocking(False)  # noqa: FBT003 - positional-only
        with contextlib.suppress(BlockingIOError):
            sock.connect(listener.getsockname())
        fillers.append(sock)
    await asyncio.sleep(0.05)

    data = await probe.get(f"http://127.0.0.1:{listener.getsockname()[1]}", "/status", deadline_s=0.3)
    for sock in (*fillers, listener):
        sock.close()

    assert HttpResponse.parse(data).reach is Reach.UNREACHABLE


async def test_idle_connection_reports_its_close() -> None:
    ends = asyncio.Event()

    async def hold(_: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await ends.wait()
        writer.close()

    async with run_server(hold) as url:
        watching = asyncio.create_task(probe.wait_until_closed(await probe.open_idle(url, "/status", deadline_s=1.0)))
        await asyncio.sleep(0.05)
        assert not watching.done()

        ends.set()
        await asyncio.wait_for(watching, timeout=2)


async def test_an_idle_connection_that_cannot_be_opened_raises() -> None:
    with reserve_port() as port, pytest.raises(ConnectionRefusedError):
        await probe.open_idle(f"http://127.0.0.1:{port}", "/status", deadline_s=1.0)
