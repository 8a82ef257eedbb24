"""The ways of the API server to a pod's port: its proxy for single requests, and its port-forward for bytes."""

from __future__ import annotations

import asyncio
import contextlib

import aiohttp
from aiohttp import web

from console.sim.wire.http import WireRequest

PROXY_TIMEOUT_S = 30.0
TUNNEL_PROTOCOL = "v4.channel.k8s.io"
DATA_CHANNEL, ERROR_CHANNEL = b"\0", b"\1"
PIECE_SIZE = 64 * 1024


async def pass_request(asked: WireRequest, url: str) -> web.StreamResponse:
    """Answer as the pod does. Raises aiohttp.ClientError, OSError and TimeoutError for a pod that does not answer."""
    passed = {name: value for name, value in asked.headers.items() if name.lower().startswith("pd-")}
    async with (
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=PROXY_TIMEOUT_S)) as session,
        session.request(asked.method, url, data=asked.body or None, headers=passed) as answer,
    ):
        headers = {"Content-Type": answer.content_type, "Date": answer.headers.get("Date", "")}
        return web.Response(status=answer.status, body=await answer.read(), headers=headers)


async def carry_bytes(request: web.BaseRequest, port: int, local_port: int) -> web.StreamResponse:
    """Connect a WebSocket with a port. A closed port opens all the same, and an error follows."""
    tunnel = web.WebSocketResponse(protocols=(TUNNEL_PROTOCOL,))
    await tunnel.prepare(request)
    for channel in (DATA_CHANNEL, ERROR_CHANNEL):
        await tunnel.send_bytes(channel + port.to_bytes(2, "little"))
    try:
        reader, writer = await asyncio.open_connection("127.0.0.1", local_port)
    except OSError as error:
        await tunnel.send_bytes(ERROR_CHANNEL + f"error forwarding port {port}: {error}".encode())
        await tunnel.close()
        return tunnel

    async def answer() -> None:
        with contextlib.suppress(ConnectionError):
            while piece := await reader.read(PIECE_SIZE):
                await tunnel.send_bytes(DATA_CHANNEL + piece)
            await tunnel.close()

    answering = asyncio.create_task(answer())
    try:
        async for message in tunnel:
            if isinstance(message.data, bytes) and message.data.startswith(DATA_CHANNEL):
                writer.write(message.data[1:])
                await writer.drain()
    finally:
        answering.cancel()
        writer.close()
    return tunnel
