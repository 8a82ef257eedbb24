"""Connects the API server's `proxy` and `portforward` requests to the local ports that serve the pods."""

import asyncio
import contextlib

import aiohttp
from aiohttp import web

from console.sim.wire.http import WireRequest

PROXY_TIMEOUT_S = 30.0
TUNNEL_PROTOCOL = "v4.channel.k8s.io"
DATA_CHANNEL = b"\0"
ERROR_CHANNEL = b"\1"
CHUNK_BYTES = 64 * 1024


async def pass_request(wire_request: WireRequest, url: str) -> web.StreamResponse:
    """Proxy a request to a pod. Raises `aiohttp.ClientError`, `OSError` or `TimeoutError` if it is unreachable."""
    pd_headers = {name: value for name, value in wire_request.headers.items() if name.lower().startswith("pd-")}
    async with (
        aiohttp.ClientSession(timeout=aiohttp.ClientTimeout(total=PROXY_TIMEOUT_S)) as session,
        session.request(wire_request.method, url, data=wire_request.body or None, headers=pd_headers) as response,
    ):
        headers = {"Content-Type": response.content_type, "Date": response.headers.get("Date", "")}
        return web.Response(status=response.status, body=await response.read(), headers=headers)


async def carry_bytes(request: web.BaseRequest, port: int, local_port: int) -> web.StreamResponse:
    """Forward a WebSocket to a local port. If the port is closed, the WebSocket opens and then reports an error."""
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

    async def relay_responses() -> None:
        with contextlib.suppress(ConnectionError):
            while chunk := await reader.read(CHUNK_BYTES):
                await tunnel.send_bytes(DATA_CHANNEL + chunk)
            await tunnel.close()

    relay_task = asyncio.create_task(relay_responses())
    try:
        async for message in tunnel:
            if isinstance(message.data, bytes) and message.data.startswith(DATA_CHANNEL):
                writer.write(message.data[1:])
                await writer.drain()
    finally:
        relay_task.cancel()
        writer.close()
    return tunnel
