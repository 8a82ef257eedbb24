"""Exposes pod ports as plain HTTP on the loopback interface, so that PD and store clients work as on Docker.

Requests go through the API server's pod proxy. The proxy cannot present a client certificate, so for a cluster with TLS
the bridge uses a persistent port-forward and performs the handshake itself. Connections from other local users are
rejected, because the bridge uses the console's credentials.

If the API server itself fails, the bridge responds with `PROXY_FORBIDS` or `PROXY_UNREACHABLE`, so that callers do not
mistake this for an unhealthy pod.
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
# How long a request waits for a tunnel to open. Probes wait less, because they are timed and limited to 0.5s.
PROBE_TIMEOUT_S = 0.1
TIMEOUT_S = 1.5
TLS_CHECK_PERIOD_S = 60.0
TLS_CHECK_WAIT_S = 0.3
_NOT_REACHED = "error trying to reach service"  # the API server's error for an unreachable pod
_CLOSED_WORDS = ("connection refused", "connection reset", "EOF", "malformed HTTP response")
_PASSED_HEADERS = ("content-type", "pd-allow-follower-handle")
_RETURNED_HEADERS = ("content-type", "date")


class PortBridge:
    """Manages local ports that forward to pod ports."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self.tls = NO_TLS  # for the pods' ports; set before the first `open`
        self._servers: dict[tuple[str, int], tuple[int, web.Server, asyncio.Server]] = {}
        self._forwards: dict[tuple[str, int], asyncio.Server] = {}
        self._ways: list[TunnelPool | _ProxyWay] = []

    async def open(self, pod_path: str, port: int, names: Iterable[str] = ()) -> int:
        """Return a local HTTP port for a pod's port. The mapping is stable until `close`.

        Args:
            pod_path: The pod's API path, such as `/api/v1/namespaces/NS/pods/NAME`.
            names: The names that the pod's certificate may contain.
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
                listener.close()  # a concurrent call already opened this port
        return self._servers[pod_path, port][0]

    async def forward(self, pod_path: str, port: int) -> int:
        """Return a local port that forwards raw TCP, with one port-forward per connection.

        Raises PlatformError if the API server does not allow port-forwarding.
        """
        async with self._api.connect(f"{pod_path}/portforward", {"ports": str(port)}, TUNNEL_PROTOCOL):
            pass  # fail early, because a client would only see a closed connection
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
    if ".." in request.path.split("/"):  # could escape the pod's path using the console's credentials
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
        pass  # the client sees a connection reset, as if the process had exited
    return _hang_up(request)


class _ProxyWay:
    """Forwards requests through the API server's pod proxy.

    If a port resets connections and has never responded, it is checked for TLS.
    """

    def __init__(self, api: KubeApi, pod_path: str, port: int) -> None:
        self._api = api
        self._pod_path = pod_path
        self._port = port
        self._tls_check: asyncio.Task[bool] | None = None
        self._next_check = 0.0  # monotonic

    async def pass_on(self, request: web.BaseRequest, headers: Mapping[str, str], body: bytes) -> web.StreamResponse:
        """Forward a request, and mimic a direct connection: a closed port resets, and an unresponsive one hangs."""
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
        if message is None:  # an error response from the pod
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
        """Cancel a running TLS check."""
        if self._tls_check is not None:
            self._tls_check.cancel()
            await asyncio.wait({self._tls_check})


async def _pass_by_tunnel(
    pool: TunnelPool, request: web.BaseRequest, headers: Mapping[str, str], body: bytes
) -> web.StreamResponse:
    """Send a request through a tunnel. A GET is retried once, because an idle tunnel may have closed unnoticed."""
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
