"""HTTP, HTTPS and raw TCP connections to a pod's port through an API server port-forward.

Each WebSocket message starts with a channel number: 0 for data, 1 for errors. The first message on each channel holds
the port number.
"""

import asyncio
import contextlib
import ssl
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping

lazy import aiohttp

from console.model.platform import PlatformError
from console.tikv.address import get_health_headers
from console.util.http.http_parser import DisconnectedError, MalformedResponseError, ResponseParser
from console.util.http.http_request import encode_request
from console.util.http.signed_request import is_foreign_user

from .client import KubeApi

TUNNEL_PROTOCOL = "v4.channel.k8s.io"
DATA_CHANNEL = 0
ERROR_CHANNEL = 1
PIECE_SIZE = 64 * 1024
MAX_WAITING_PIECES = 8
HANDSHAKE_DEADLINE_S = 8.0  # includes opening the port-forward; a slower port counts as unresponsive
_WAKE_UP = b""  # queued to wake the reader when the port-forward opens or closes
_CLOSED_BY_SERVER = 1000  # the WebSocket close code for a normal closure


class PodTunnel:
    """An HTTP(S) connection over a port-forward that handles requests sequentially. Canceling a call loses no data.

    Methods raise ConnectionError if the pod closed the connection, PlatformError if the API server did, and
    ssl.SSLError for TLS failures. Always close a tunnel, because a store's status port blocks other clients while a
    handshake is pending.

    A background task, `_pump`, queues the bytes from the WebSocket in `_pieces`. `_receive_piece` moves them to
    `_incoming`, and `_flush` sends `_outgoing`. With a `context`, TLS runs in memory on these two buffers.
    """

    def __init__(self, api: KubeApi, pod_path: str, port: int, context: ssl.SSLContext | None, name: str) -> None:
        self._host = f"{name}:{port}"
        self._incoming = ssl.MemoryBIO()
        self._outgoing = ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_hostname=name) if context else None
        self.has_unread_response = False  # whether a response is still pending or partly unread
        self._response = ResponseParser()
        self._is_reusable = True
        self._socket: aiohttp.ClientWebSocketResponse | None = None
        self._pieces: asyncio.Queue[bytes] = asyncio.Queue(MAX_WAITING_PIECES)
        self._close_reason: Exception | None = None  # raised once `_pieces` is drained; None while the tunnel is open
        self._pump_task = asyncio.create_task(self._pump(api, pod_path, port), name="port-forward")

    @property
    def is_forwarded(self) -> bool:
        """Whether the API server has opened the port-forward."""
        return self._socket is not None

    @property
    def is_ready(self) -> bool:
        return self._close_reason is None and self._is_reusable

    async def shake_hands(self, health_path: str = "/") -> None:
        """Wait for the port-forward, and for the pod's TLS handshake or, without TLS, its response to a health check.

        A port-forward also opens if the port is closed or hangs, so only a response shows that the tunnel works.
        """
        if self._tls is None:
            await self._receive_piece()
            await self.check_health(health_path)
            return
        while True:
            await self._receive_piece()  # the first piece is the `_WAKE_UP` for the opened port-forward
            try:
                self._tls.do_handshake()
                return
            except ssl.SSLWantReadError:
                continue
            finally:  # every outcome can have bytes to send: the next message, the last one, or an alert
                await self._flush()

    async def check_health(self, path: str) -> int:
        """Request a health endpoint, and return the status code."""
        response = await self.send_request("GET", path, get_health_headers(path), b"")
        async for _ in self.read_body():
            pass
        return response.status_code

    async def send_request(self, method: str, target: str, headers: Mapping[str, str], body: bytes) -> ResponseParser:
        """Send a request, and return once the response headers have arrived."""
        (self._tls or self._outgoing).write(encode_request(method, target, self._host, headers.items(), body))
        self._response = ResponseParser(method)
        self._is_reusable = False
        self.has_unread_response = True
        await self._flush()
        while not self._response.status_code:
            await self._parse_next_bytes()
        return self._response

    async def read_body(self) -> AsyncIterator[bytes]:
        """Yield the rest of the response body."""
        while self.has_unread_response:
            if self._response.unread_bytes:
                yield self._response.take_body()
            elif self._response.is_complete:
                self.has_unread_response = False
                self._is_reusable = self._response.keeps_alive
            else:
                await self._parse_next_bytes()

    async def _parse_next_bytes(self) -> None:
        try:
            if data := (self._tls or self._incoming).read(PIECE_SIZE):
                self._response.feed(data)
            elif self._tls is None:
                await self._receive_piece()
            else:
                self._response.feed_eof()
        except ssl.SSLWantReadError:
            await self._receive_piece()
        except (DisconnectedError, MalformedResponseError) as error:
            self.has_unread_response = False
            raise ConnectionResetError(str(error)) from error

    async def _receive_piece(self) -> None:
        if self._close_reason is not None and self._pieces.empty():
            raise self._close_reason
        self._incoming.write(await self._pieces.get())

    async def _flush(self) -> None:
        if self._socket is not None and self._close_reason is None and (data := self._outgoing.read()):
            with contextlib.suppress(ConnectionError):  # the next read reports which side closed
                await self._socket.send_bytes(bytes([DATA_CHANNEL]) + data)

    async def _pump(self, api: KubeApi, pod_path: str, port: int) -> None:
        try:
            async with api.connect(f"{pod_path}/portforward", {"ports": str(port)}, TUNNEL_PROTOCOL) as socket:
                self._socket = socket
                self._pieces.put_nowait(_WAKE_UP)
                reason = await _receive_messages(socket, self._pieces.put, self._host)
                self._mark_closed(reason)
        except PlatformError as error:
            self._mark_closed(error)

    def _mark_closed(self, reason: Exception) -> None:
        self._close_reason = self._close_reason or reason
        with contextlib.suppress(asyncio.QueueFull):
            self._pieces.put_nowait(_WAKE_UP)

    def close(self) -> asyncio.Task[None]:
        """Close the port-forward, and return a task that completes when it is closed."""
        self._mark_closed(PlatformError("the port-forward was closed", retryable=True))
        if not self._pump_task.cancelling():
            self._pump_task.cancel()
        return self._pump_task


async def _receive_messages(
    socket: aiohttp.ClientWebSocketResponse, on_data: Callable[[bytes], Awaitable[None]], host: str
) -> Exception:
    """Pass the pod's data to `on_data` until the stream ends, and return the reason as an exception."""
    opened_channels: set[int] = set()
    async for message in socket:
        if not isinstance(message.data, bytes) or not message.data:
            continue
        channel = message.data[0]
        piece = message.data[1:]
        if channel not in opened_channels:  # its first message is only the port number
            opened_channels.add(channel)
        elif channel == DATA_CHANNEL:
            await on_data(piece)
        elif channel == ERROR_CHANNEL:
            return ConnectionResetError(piece[:200].decode("utf-8", "replace"))
    if opened_channels and socket.close_code == _CLOSED_BY_SERVER:
        return ConnectionResetError("the pod closed the connection")
    return PlatformError(f"the port-forward to {host} was disconnected", retryable=True)


async def forward_connection(
    api: KubeApi, pod_path: str, port: int, reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    """Forward a local connection to a pod's port until either side closes.

    Connections from other local users are rejected, because forwarding uses the console's credentials.
    """

    async def write_piece(piece: bytes) -> None:
        writer.write(piece)
        await writer.drain()

    with contextlib.closing(writer), contextlib.suppress(PlatformError, OSError):
        if is_foreign_user(writer.get_extra_info("socket")):
            return
        async with api.connect(f"{pod_path}/portforward", {"ports": str(port)}, TUNNEL_PROTOCOL) as socket:
            receiving_task = asyncio.create_task(_receive_messages(socket, write_piece, pod_path))
            receiving_task.add_done_callback(lambda _: writer.close())
            try:
                while piece := await reader.read(PIECE_SIZE):
                    await socket.send_bytes(bytes([DATA_CHANNEL]) + piece)
            finally:
                receiving_task.cancel()
                await asyncio.gather(receiving_task, return_exceptions=True)


async def is_tls_port(api: KubeApi, pod_path: str, port: int) -> bool:
    """Return whether a pod's port answers a TLS handshake, without verifying its certificate. Sends no request."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname = False
    context.verify_mode = ssl.CERT_NONE
    tunnel = PodTunnel(api, pod_path, port, context, "localhost")
    try:
        async with asyncio.timeout(HANDSHAKE_DEADLINE_S):
            await tunnel.shake_hands()
    except (OSError, PlatformError) as error:
        return isinstance(error, ssl.SSLError) and "ALERT" in str(error)  # it requires a client certificate
    finally:
        await asyncio.wait({tunnel.close()})
    return True
