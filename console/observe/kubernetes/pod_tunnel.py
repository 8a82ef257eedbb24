"""Bytes to and from a pod's port by the API server's port-forward, for clusters that use TLS between their components.

Each message begins with the number of its channel: 0 for data, 1 for an error. The first message on a channel names the
port.
"""

from __future__ import annotations

import asyncio
import contextlib
from typing import TYPE_CHECKING

from console.model.platform_error import PlatformError

from .kube_api import FORBIDDEN_STATUS, TOO_MANY_REQUESTS, KubeApi

if TYPE_CHECKING:
    import aiohttp

TUNNEL_PROTOCOL = "v4.channel.k8s.io"
DATA_CHANNEL, ERROR_CHANNEL = 0, 1
PIECE_SIZE = 64 * 1024
MAX_SILENCE_S = 60.0


async def carry_bytes(
    api: KubeApi, pod_path: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Connect a local connection with a pod's port until one of them ends.

    A port that cannot be reached closes the local connection at once. If the API server is away or busy, the connection
    stays silent: a reset would look like the death of every pod.
    """
    try:
        async with api.connect(f"{pod_path}/portforward", {"ports": str(port)}, TUNNEL_PROTOCOL) as tunnel:
            sending = asyncio.create_task(_send_bytes(reader, tunnel))
            try:
                await _receive_bytes(tunnel, writer)
            finally:
                sending.cancel()
    except PlatformError as error:
        if error.status in (None, TOO_MANY_REQUESTS, FORBIDDEN_STATUS):
            await _stay_silent(reader)
    except ConnectionError:
        pass  # whoever asks sees a connection that was reset, as from a process that has ended
    finally:
        writer.transport.abort()


async def _stay_silent(reader: asyncio.StreamReader) -> None:
    with contextlib.suppress(ConnectionError, TimeoutError):
        async with asyncio.timeout(MAX_SILENCE_S):
            while await reader.read(PIECE_SIZE):
                continue


async def _send_bytes(reader: asyncio.StreamReader, tunnel: aiohttp.ClientWebSocketResponse) -> None:
    with contextlib.suppress(ConnectionError):
        while piece := await reader.read(PIECE_SIZE):
            await tunnel.send_bytes(bytes([DATA_CHANNEL]) + piece)
        await tunnel.close()


async def _receive_bytes(tunnel: aiohttp.ClientWebSocketResponse, writer: asyncio.StreamWriter) -> None:
    opened: set[int] = set()
    async for message in tunnel:
        if not isinstance(message.data, bytes) or not message.data:
            return
        channel, piece = message.data[0], message.data[1:]
        if channel not in opened:
            opened.add(channel)
        elif channel == DATA_CHANNEL:
            writer.write(piece)
            await writer.drain()
        elif channel == ERROR_CHANNEL:
            return
