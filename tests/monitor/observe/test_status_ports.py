"""Test that stores are probed at their PD-listed addresses when no engine provides their ports."""

import asyncio

from console.model.component import Role
from console.model.observation import Observation
from console.monitor.observe.clock import Clock
from console.monitor.observe.plan import Plan, Sources


async def answer_status(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    await reader.readuntil(b"\r\n\r\n")
    writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: 0\r\nconnection: close\r\n\r\n")
    await writer.drain()
    writer.close()


async def test_only_a_port_that_answers_is_probed() -> None:
    """PD may list addresses that this host cannot reach. Probing those would report healthy stores as down."""
    server = await asyncio.start_server(answer_status, "127.0.0.1", 0)
    closed = await asyncio.start_server(answer_status, "127.0.0.1", 0)
    listed = {
        "tikv0": f"127.0.0.1:{server.sockets[0].getsockname()[1]}",
        "tikv1": f"127.0.0.1:{closed.sockets[0].getsockname()[1]}",
    }
    closed.close()
    await closed.wait_closed()
    probed = asyncio.Event()

    def emit(obs: Observation) -> None:
        if obs.kind == "status":
            probed.set()

    def get_addresses_from_pd(role: Role) -> dict[str, str]:
        return listed if role is Role.STORE else {}

    sources = Sources(Plan(), Clock(), emit, leader=lambda: None, status_addresses=get_addresses_from_pd)
    sources.start()
    async with asyncio.timeout(20):
        await probed.wait()

    assert set(sources.directory.status_urls) == {"tikv0"}
    await sources.close()
    server.close()
