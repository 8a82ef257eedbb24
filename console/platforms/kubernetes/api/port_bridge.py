"""Ports of pods as plain HTTP on this machine's loopback: everything that asks PD and the stores works as on Docker.

A request goes to the pod through the API server's own proxy. That shows no client certificate to a pod, so with TLS
between the components it goes through a kept port-forward, in which the bridge speaks TLS. The bridge lends the
console's credentials to whoever connects, so it serves no other user.

A failure of the API server says nothing about a pod: such a request is answered with a status of `NOT_ASKED`.
"""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import TYPE_CHECKING

from console.boundary import caps
from console.boundary.listener import close_listener
from console.boundary.signed_request import is_foreign_user
from console.model.observation import PROXY_FORBIDS, PROXY_UNREACHABLE
from console.model.platform import PlatformError
from console.tikv.tls import NO_TLS, PLAIN_TO_TLS

from .client import FORBIDDEN_STATUS, TOO_MANY_REQUESTS, KubeApi, read_refusal_body
from .failures import read_status_message
from .pod_tunnel import TUNNEL_PROTOCOL, forward_connection, is_tls_port
from .tunnel_pool import NO_POD_STATUSES, TunnelPool

if TYPE_CHECKING:
    from aiohttp import web

    PassOn = Callable[[web.BaseRequest, Mapping[str, str], bytes], Awaitable[web.StreamResponse]]

MAX_SILENCE_S = 60.0
# How long a request waits for a tunnel that is being opened. A probe has 0.5 s in all, and its time is measured.
PROBE_TIMEOUT_S = 0.1
TIMEOUT_S = 1.5
TLS_CHECK_PERIOD_S = 60.0
TLS_CHECK_WAIT_S = 0.3
_NOT_REACHED = "error trying to reach service"  # the API server's words for a pod that does not answer
_CLOSED_WORDS = ("connection refused", "connection reset", "EOF", "malformed HTTP response")
_PASSED_HEADERS = ("content-type", "pd-allow-follower-handle")
_RETURNED_HEADERS = ("content-type", "date")


class PortBridge:
    """Local ports that lead to the ports of pods."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self.tls = NO_TLS  # of the pods' ports; it is set before the first one is opened
        self._servers: dict[tuple[str, int], tuple[int, web.Server, asyncio.Server]] = {}
        self._forwards: dict[tuple[str, int], asyncio.Server] = {}
        self._ways: list[TunnelPool | _ProxyWay] = []

    async def open(self, pod_path: str, port: int, names: Iterable[str] = ()) -> int:
        """Return the local port that leads to a pod's port; it stays the same until `close`.

        Args:
            pod_path: As in `/api/v1/namespaces/NS/pods/NAME`.
            names: Those that the pod's certificate may have.
        """
        from aiohttp import web

        url = f"https://127.0.0.1:{port}{pod_path}"
        self.tls.add_names(url, names)
        if (pod_path, port) not in self._servers:
            handle = partial(_handle_request, self._choose_way(pod_path, port, url))
            server = web.Server(handle, access_log=None, handler_cancellation=True)
            listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
            bridge = (listener.sockets[0].getsockname()[1], server, listener)
            if self._servers.setdefault((pod_path, port), bridge) is not bridge:
                listener.close()  # another caller was faster
        return self._servers[pod_path, port][0]

    async def forward(self, pod_path: str, port: int) -> int:
        """Return a local port whose connections are passed on as they are, each by a port-forward.

        Raises PlatformError if the API server gives none.
        """
        async with self._api.connect(f"{pod_path}/portforward", {"ports": str(port)}, TUNNEL_PROTOCOL):
            pass  # a client would only see a connection that is closed
        if (pod_path, port) not in self._forwards:
            carry = partial(forward_connection, self._api, pod_path, port)
            self._forwards[pod_path, port] = await asyncio.start_server(carry, "127.0.0.1", 0)
        return int(self._forwards[pod_path, port].sockets[0].getsockname()[1])

    def _choose_way(self, pod_path: str, port: int, url: str) -> PassOn:
        if self.tls.context is None:
            self._ways.append(way := _ProxyWay(self._api, pod_path, port))
            return way.pass_on
        self._ways.append(pool := TunnelPool(self._api, pod_path, port, self.tls, url))
        return partial(_pass_by_tunnel, pool)

    async def close(self) -> None:
        """Close all ports and tunnels."""
        while self._servers:
            _, server, listener = self._servers.popitem()[1]
            await close_listener(listener)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await server.shutdown(timeout=0.1)
        while self._forwards:
            await close_listener(self._forwards.popitem()[1])
        ways = self._ways
        self._ways = []
        await asyncio.gather(*(way.close() for way in ways))


async def _handle_request(pass_on: PassOn, request: web.BaseRequest) -> web.StreamResponse:
    from aiohttp import web

    if request.transport is None or is_foreign_user(request.transport.get_extra_info("socket")):
        return _hang_up(request)
    if "Origin" in request.headers or request.host.partition(":")[0] != "127.0.0.1":
        return web.Response(status=403, text="browser requests are not forwarded")
    if ".." in request.path.split("/"):  # it would lead away from the pod, with the console's rights
        return web.Response(status=400, text="paths containing .. are not forwarded")
    headers = {name.title(): request.headers[name] for name in _PASSED_HEADERS if name in request.headers}
    try:
        return await pass_on(request, headers, await request.read() if request.can_read_body else b"")
    except PlatformError as error:
        if not request.writer.output_size:
            return web.Response(
                status=PROXY_FORBIDS if error.status == FORBIDDEN_STATUS else PROXY_UNREACHABLE, text=str(error)
            )
    except ConnectionError:
        pass  # whoever asks sees a connection that was reset, as from a process that has ended
    return _hang_up(request)


class _ProxyWay:
    """The way to a port through the API server's proxy. A port that hangs up and has never answered may want TLS."""

    def __init__(self, api: KubeApi, pod_path: str, port: int) -> None:
        self._api = api
        self._pod_path = pod_path
        self._port = port
        self._tls_check: asyncio.Task[bool] | None = None
        self._next_check = 0.0  # monotonic

    async def pass_on(self, request: web.BaseRequest, headers: Mapping[str, str], body: bytes) -> web.StreamResponse:
        """Answer as the pod itself would: a closed port hangs up at once, a silent one says nothing."""
        from aiohttp import web

        path = f"{self._pod_path}:{self._port}/proxy{request.path_qs}"
        async with self._api.open(
            request.method, path, body or None, headers=headers, waits_for_login=False
        ) as response:
            if response.status_code < 400:
                self._next_check = math.inf
                return await _return_answer(request, response.status_code, response.headers, response.aiter_raw())
            raw = await read_refusal_body(response)
        message = read_status_message(raw)
        if response.status_code == TOO_MANY_REQUESTS:
            raise PlatformError("the API server is rate limiting requests", response.status_code)
        if message is None:  # the pod's own error
            return web.Response(status=response.status_code, body=raw[: caps.MAX_TEXT_LENGTH])
        if _NOT_REACHED not in message:
            if response.status_code not in NO_POD_STATUSES:
                raise PlatformError(message, response.status_code)
        elif not any(word in message for word in _CLOSED_WORDS):
            await asyncio.sleep(MAX_SILENCE_S)
        elif await self._check_tls():
            return web.Response(status=400, body=PLAIN_TO_TLS)
        return _hang_up(request)

    async def _check_tls(self) -> bool:
        if time.monotonic() >= self._next_check:
            self._next_check = time.monotonic() + TLS_CHECK_PERIOD_S
            self._tls_check = asyncio.create_task(is_tls_port(self._api, self._pod_path, self._port))
        if (check := self._tls_check) is None or self._next_check == math.inf:
            return False
        await asyncio.wait({check}, timeout=TLS_CHECK_WAIT_S)
        return check.done() and check.result()

    async def close(self) -> None:
        """End a check that still runs."""
        if self._tls_check is not None:
            self._tls_check.cancel()
            await asyncio.wait({self._tls_check})


async def _pass_by_tunnel(
    pool: TunnelPool, request: web.BaseRequest, headers: Mapping[str, str], body: bytes
) -> web.StreamResponse:
    """Ask the pod. A kept tunnel may have ended unnoticed, so a GET that loses one is sent once more."""
    timeout_s = TIMEOUT_S if request.keep_alive else PROBE_TIMEOUT_S
    may_repeat = request.method == "GET"
    while True:
        async with pool.lend_tunnel(f"{request.method} {request.raw_path}", timeout_s) as tunnel:
            try:
                head = await tunnel.send_request(request.method, request.raw_path, headers, body)
            except (ConnectionError, PlatformError):
                if not may_repeat:
                    raise
                may_repeat = False
                continue
            return await _return_answer(request, head.status_code, head.headers, tunnel.read_body())


async def _return_answer(
    request: web.BaseRequest, status: int, headers: Mapping[str, str], pieces: AsyncIterator[bytes]
) -> web.StreamResponse:
    from aiohttp import web

    passed = web.StreamResponse(
        status=status, headers={n.title(): headers[n] for n in _RETURNED_HEADERS if n in headers}
    )
    await passed.prepare(request)
    async for piece in pieces:
        await passed.write(piece)
    return passed


def _hang_up(request: web.BaseRequest) -> web.StreamResponse:
    from aiohttp import web

    if request.transport is not None:
        request.transport.abort()
    return web.Response(status=502)
