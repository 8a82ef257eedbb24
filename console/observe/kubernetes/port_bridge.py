"""Ports of pods on this machine's loopback: everything that asks PD and the stores works as on Docker then.

A request goes to the pod through the API server's own proxy, which shows no client certificate to a pod. So a
connection that begins with a TLS handshake is carried to the pod as it is, by port-forward.

A failure of the API server says nothing about a pod: such a request is answered with a status of `NOT_ASKED`.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine
from functools import partial
from typing import TYPE_CHECKING, Any

from console.boundary import caps
from console.model.observation import PROXY_AWAY, PROXY_FORBIDS
from console.model.platform_error import PlatformError

from .kube_api import FORBIDDEN_STATUS, TOO_MANY_REQUESTS, KubeApi, read_status_message
from .pod_tunnel import MAX_SILENCE_S, carry_bytes

if TYPE_CHECKING:
    from aiohttp import web

_NOT_REACHED = "error trying to reach service"  # the API server's words for a pod that does not answer
_CLOSED_WORDS = ("connection refused", "connection reset", "EOF")
_NO_POD_STATUSES = (400, 404)  # the pod has no address yet, or does not exist
_PASSED_HEADERS = ("content-type", "pd-allow-follower-handle")
TLS_HANDSHAKE = b"\x16"
Carry = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Coroutine[Any, Any, None]]


class _NewConnection(asyncio.Protocol):
    """A connection until its first byte tells whether it speaks TLS or HTTP."""

    def __init__(self, http: web.Server, carry: Carry, connections: set[asyncio.BaseTransport]) -> None:
        self._http, self._carry, self._connections = http, carry, connections

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport
        self._connections.add(transport)

    def data_received(self, data: bytes) -> None:
        self._connections.discard(self._transport)
        speaks_tls = data.startswith(TLS_HANDSHAKE)
        protocol: asyncio.Protocol = (
            asyncio.StreamReaderProtocol(asyncio.StreamReader(), self._carry) if speaks_tls else self._http()
        )
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)

    def connection_lost(self, exc: Exception | None) -> None:
        del exc
        self._connections.discard(self._transport)


class PortBridge:
    """The bridged ports. `proxy_path` of a pod: `/api/v1/namespaces/NS/pods/NAME`."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self._servers: dict[tuple[str, int], tuple[int, web.Server, asyncio.Server]] = {}
        self._new_connections: set[asyncio.BaseTransport] = set()

    async def open(self, pod_path: str, port: int) -> int:
        """Return the local port that leads to a pod's port; it stays the same until `close`."""
        from aiohttp import web

        if (pod_path, port) not in self._servers:
            server = web.Server(
                self._build_handler(f"{pod_path}:{port}/proxy"), access_log=None, handler_cancellation=True
            )
            carry = partial(carry_bytes, self._api, pod_path, port)
            listener = await asyncio.get_running_loop().create_server(
                lambda: _NewConnection(server, carry, self._new_connections), "127.0.0.1", 0
            )
            opened = (listener.sockets[0].getsockname()[1], server, listener)
            if self._servers.setdefault((pod_path, port), opened) is not opened:
                listener.close()  # another caller was faster
        return self._servers[pod_path, port][0]

    def _build_handler(self, prefix: str) -> Callable[[web.BaseRequest], Coroutine[Any, Any, web.StreamResponse]]:
        from aiohttp import web

        async def pass_on(request: web.BaseRequest) -> web.StreamResponse:
            if ".." in request.path.split("/"):  # it would lead away from the pod, with the console's rights
                return web.Response(status=400, text="a path with .. is not passed on")
            body = await request.read() if request.can_read_body else None
            headers = {name.title(): request.headers[name] for name in _PASSED_HEADERS if name in request.headers}
            passed: web.StreamResponse | None = None
            try:
                async with self._api.open(request.method, prefix + request.path_qs, body, headers=headers) as answer:
                    if answer.status >= 400:
                        return await _answer_error(request, answer.status, await answer.content.read(4096))
                    passed = web.StreamResponse(status=answer.status)
                    passed.content_type = answer.content_type
                    await passed.prepare(request)
                    async for piece in answer.content.iter_any():
                        await passed.write(piece)
                    return passed
            except PlatformError as error:
                return web.Response(status=PROXY_AWAY, text=str(error)) if passed is None else _hang_up(request)

        return pass_on

    async def close(self) -> None:
        """Close all ports. A connection by port-forward ends with those of the API server."""
        for connection in [*self._new_connections]:
            connection.close()
        for _, server, listener in self._servers.values():
            listener.close()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await server.shutdown(timeout=0.1)
        self._servers.clear()


async def _answer_error(request: web.BaseRequest, status: int, body: bytes) -> web.StreamResponse:
    """Answer as the pod itself would: a closed port hangs up at once, a silent one says nothing."""
    from aiohttp import web

    message = read_status_message(body)
    if status == TOO_MANY_REQUESTS:
        return web.Response(status=PROXY_AWAY, text="the API server refuses requests as too many")
    if message is None:  # the pod's own error
        return web.Response(status=status, body=body[: caps.MAX_TEXT_LENGTH])
    if _NOT_REACHED in message:
        if not any(word in message for word in _CLOSED_WORDS):
            await asyncio.sleep(MAX_SILENCE_S)
    elif status not in _NO_POD_STATUSES:
        return web.Response(status=PROXY_FORBIDS if status == FORBIDDEN_STATUS else PROXY_AWAY, text=message)
    return _hang_up(request)


def _hang_up(request: web.BaseRequest) -> web.StreamResponse:
    from aiohttp import web

    if request.transport is not None:
        request.transport.abort()
    return web.Response(status=502)
