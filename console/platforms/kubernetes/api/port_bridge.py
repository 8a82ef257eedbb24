"""Exposes pod ports as plain HTTP on the loopback interface, so that PD and store clients work as on Docker.

Requests go through the API server's pod proxy, or through persistent port-forwards if `pod_routes.py` finds the proxy
blocked. The proxy cannot present a client certificate, so a cluster with TLS always uses port-forwards. Connections
from other local users are rejected, because the bridge uses the console's credentials.

If the API server itself fails, the bridge responds with `PROXY_FORBIDS` or `PROXY_UNREACHABLE`, so that callers do not
mistake this for an unhealthy pod.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterable, Mapping
from functools import partial
from typing import NamedTuple

lazy from aiohttp import web

from console.model.observation import PROXY_FORBIDS, PROXY_UNREACHABLE
from console.model.platform import PlatformError
from console.tikv.address import PROBE_USER_AGENT
from console.tikv.tls import NO_TLS, PLAIN_TO_TLS
from console.util.http.listener import close_listener
from console.util.http.signed_request import is_foreign_user
from console.util.input import caps

from .client import FORBIDDEN_STATUS, TOO_MANY_REQUESTS, KubeApi, read_refusal_body
from .failures import read_status_message
from .pod_routes import Endpoint, PortRoute
from .pod_tunnel import TUNNEL_PROTOCOL, forward_connection, is_tls_port
from .tunnel_pool import NO_POD_STATUSES, TunnelPool

# Forwards a request to a pod, given the headers to pass on and the body, and returns the response for the client.
type Forward = Callable[[web.BaseRequest, Mapping[str, str], bytes], Awaitable[web.StreamResponse]]

MAX_SILENCE_S = 60.0
# How long a request waits for a tunnel to open. Probes wait less, because they are timed.
PROBE_TIMEOUT_S = 0.1
TIMEOUT_S = 1.5
TLS_CHECK_PERIOD_S = 60.0
TLS_CHECK_WAIT_S = 0.3
_NOT_REACHED = "error trying to reach service"  # the API server's error for an unreachable pod
_PORT_CLOSED_ERRORS = ("connection refused", "connection reset", "EOF", "malformed HTTP response")
_PASSED_HEADERS = ("content-type", "pd-allow-follower-handle")
_RETURNED_HEADERS = ("content-type", "date")


class _HttpPort(NamedTuple):
    """A local HTTP port that forwards to one pod port."""

    number: int
    server: "web.Server"  # noqa: UP037 - Creating the class would load it.
    listener: asyncio.Server


class PortBridge:
    """Manages local ports that forward to pod ports."""

    def __init__(self, api: KubeApi) -> None:
        self._api = api
        self.tls = NO_TLS  # for the pods' ports; set before the first `open`
        self._http_ports: dict[tuple[str, int], _HttpPort] = {}  # by pod path and port
        self._tcp_listeners: dict[tuple[str, int], asyncio.Server] = {}
        self._forwarders: list[TunnelPool | _ProxyForwarder] = []
        self._endpoints: dict[tuple[str, int], Endpoint] = {}
        self.routes: dict[int, PortRoute] = {}  # by port; empty with TLS
        self.running_pods: set[str] = set()  # paths; only these pods can show whether a route works
        self.is_reporting: Callable[[str], Awaitable[bool]] = _is_never_reporting  # a lab replaces it to ask PD

    async def open(self, pod_path: str, port: int, names: Iterable[str] = (), health_path: str = "/") -> int:
        """Return a local HTTP port for a pod's port. The mapping is stable until `close`.

        Args:
            pod_path: The pod's API path, such as `/api/v1/namespaces/NS/pods/NAME`.
            names: The names that the pod's certificate may contain.
            health_path: The request that tests a route to this port.
        """
        url = f"https://127.0.0.1:{port}{pod_path}"
        self.tls.add_names(url, names)
        if (pod_path, port) not in self._http_ports:
            handle = partial(_handle_request, self._add_forwarder(pod_path, port, url, health_path))
            server = web.Server(handle, access_log=None, handler_cancellation=True)
            listener = await asyncio.get_running_loop().create_server(server, "127.0.0.1", 0)
            if (pod_path, port) in self._http_ports:  # a concurrent call opened it in the meantime
                listener.close()
            else:
                self._http_ports[pod_path, port] = _HttpPort(_get_port_number(listener), server, listener)
        return self._http_ports[pod_path, port].number

    async def forward(self, pod_path: str, port: int) -> int:
        """Return a local port that forwards raw TCP, with one port-forward per connection.

        Raises PlatformError if the API server does not allow port-forwarding.
        """
        async with self._api.connect(f"{pod_path}/portforward", {"ports": str(port)}, TUNNEL_PROTOCOL):
            pass  # fail early, because a client would only see a closed connection
        if (pod_path, port) not in self._tcp_listeners:
            handle = partial(forward_connection, self._api, pod_path, port)
            self._tcp_listeners[pod_path, port] = await asyncio.start_server(handle, "127.0.0.1", 0)
        return _get_port_number(self._tcp_listeners[pod_path, port])

    def _add_forwarder(self, pod_path: str, port: int, url: str, health_path: str) -> Forward:
        pool = TunnelPool(self._api, pod_path, port, self.tls, url, health_path)
        self._endpoints[pod_path, port] = Endpoint(pod_path, port, health_path, pool)
        self._forwarders.append(pool)
        if self.tls.context is not None:
            return partial(_forward_through_tunnel, pool)
        route = self.routes.setdefault(port, PortRoute(self._api, port, self))
        proxy = _ProxyForwarder(self._api, pod_path, route)
        self._forwarders.append(proxy)

        async def forward(request: web.BaseRequest, headers: Mapping[str, str], body: bytes) -> web.StreamResponse:
            if not await route.settle(PROBE_TIMEOUT_S if _is_probe(request) else None):
                raise PlatformError("the route to the pod is being checked", retryable=True)
            if route.is_forwarded:
                return await _forward_through_tunnel(pool, request, headers, body)
            return await proxy.forward(request, headers, body)

        return forward

    def list_running(self, port: int = 0) -> list[Endpoint]:
        """Return the endpoints of the running pods, by default on all ports."""
        running = (each for each in self._endpoints.values() if each.pod_path in self.running_pods)
        return [each for each in running if port in (0, each.port)]

    async def settle_routes(self) -> None:
        """Wait until every port has a route, so that the first requests do not spend their deadlines on that."""
        await asyncio.gather(*(route.settle() for route in self.routes.values()))

    async def close(self) -> None:
        self.running_pods = set()  # so that no further check starts
        await asyncio.gather(*(route.close() for route in self.routes.values()))
        self.routes = {}
        while self._http_ports:
            _, http_port = self._http_ports.popitem()
            await close_listener(http_port.listener)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(1):
                    await http_port.server.shutdown(timeout=0.1)
        while self._tcp_listeners:
            _, listener = self._tcp_listeners.popitem()
            await close_listener(listener)
        forwarders = self._forwarders
        self._forwarders = []
        await asyncio.gather(*(forwarder.close() for forwarder in forwarders))


def _get_port_number(listener: asyncio.Server) -> int:
    _host, port = listener.sockets[0].getsockname()
    return int(port)


async def _is_never_reporting(_pod_path: str) -> bool:
    return False


def _is_probe(request: web.BaseRequest) -> bool:
    return request.headers.get("User-Agent") == PROBE_USER_AGENT


async def _handle_request(forward: Forward, request: web.BaseRequest) -> web.StreamResponse:
    if request.transport is None or is_foreign_user(request.transport.get_extra_info("socket")):
        return _hang_up(request)
    if "Origin" in request.headers or request.host.partition(":")[0] != "127.0.0.1":
        return web.Response(status=403, text="browser requests are not forwarded")
    if ".." in request.path.split("/"):  # could escape the pod's path using the console's credentials
        return web.Response(status=400, text="paths containing .. are not forwarded")
    headers = {name.title(): request.headers[name] for name in _PASSED_HEADERS if name in request.headers}
    try:
        body = await request.read() if request.can_read_body else b""
        return await forward(request, headers, body)
    except PlatformError as error:
        if not request.writer.output_size:  # the response has not started yet
            return web.Response(
                status=PROXY_FORBIDS if error.status == FORBIDDEN_STATUS else PROXY_UNREACHABLE, text=str(error)
            )
    except ConnectionError:
        pass  # the client sees a connection reset, as if the process had exited
    return _hang_up(request)


class _ProxyForwarder:
    """Forwards requests through the API server's pod proxy.

    If a port resets connections and has never responded, it is checked for TLS.
    """

    def __init__(self, api: KubeApi, pod_path: str, route: PortRoute) -> None:
        self._api = api
        self._pod_path = pod_path
        self._port = route.port
        self._route = route
        self._tls_check: asyncio.Task[bool] | None = None
        self._next_tls_check_at = 0.0  # monotonic
        self._has_responded = False  # whether the port has served plain HTTP, which rules out TLS

    async def forward(self, request: web.BaseRequest, headers: Mapping[str, str], body: bytes) -> web.StreamResponse:
        """Forward a request, and mimic a direct connection: a closed port resets, and an unresponsive one hangs."""
        path = f"{self._pod_path}:{self._port}/proxy{request.path_qs}"
        self._route.note_request()
        async with self._api.open(
            request.method, path, body or None, headers=headers, waits_for_login=False
        ) as response:
            if response.status_code < 400:
                self._has_responded = True
                self._route.note_response()
                return await _stream_response(request, response.status_code, response.headers, response.aiter_raw())
            raw = await read_refusal_body(response)
        message = read_status_message(raw)
        if response.status_code == TOO_MANY_REQUESTS:
            raise PlatformError("the API server is rate limiting requests", response.status_code)
        if message is None:  # an error response from the pod
            return web.Response(status=response.status_code, body=raw[: caps.MAX_TEXT_LENGTH])
        return await self._mimic_connection_failure(request, response.status_code, message)

    async def _mimic_connection_failure(
        self, request: web.BaseRequest, status: int, message: str
    ) -> web.StreamResponse:
        """Turn an API server error into what a client would see on a direct connection to the pod.

        Raises PlatformError if the error was not caused by the pod.
        """
        if _NOT_REACHED not in message:
            if status in NO_POD_STATUSES:
                return _hang_up(request)
            raise PlatformError(message, status)

        is_port_closed = any(error in message for error in _PORT_CLOSED_ERRORS)
        if not is_port_closed:  # the pod is unresponsive
            await asyncio.sleep(MAX_SILENCE_S)
            return _hang_up(request)
        if await self._check_tls():
            return web.Response(status=400, body=PLAIN_TO_TLS)
        return _hang_up(request)

    async def _check_tls(self) -> bool:
        """Return whether the port is known to use TLS. The check runs in the background, at a limited rate."""
        if self._has_responded:
            return False
        if time.monotonic() >= self._next_tls_check_at:
            self._next_tls_check_at = time.monotonic() + TLS_CHECK_PERIOD_S
            self._tls_check = asyncio.create_task(is_tls_port(self._api, self._pod_path, self._port))
        check = self._tls_check
        if check is None:
            return False
        await asyncio.wait({check}, timeout=TLS_CHECK_WAIT_S)
        return check.done() and check.result()

    async def close(self) -> None:
        """Cancel a running TLS check."""
        if self._tls_check is not None:
            self._tls_check.cancel()
            await asyncio.wait({self._tls_check})


async def _forward_through_tunnel(
    pool: TunnelPool, request: web.BaseRequest, headers: Mapping[str, str], body: bytes
) -> web.StreamResponse:
    """Send a request through a tunnel. A GET is retried once, because an idle tunnel may have closed unnoticed."""
    timeout_s = PROBE_TIMEOUT_S if _is_probe(request) else TIMEOUT_S
    may_repeat = request.method == "GET"
    while True:
        async with pool.lend_tunnel(f"{request.method} {request.raw_path}", timeout_s) as tunnel:
            try:
                head = await tunnel.send_request(request.method, request.raw_path, headers, body)
            except ConnectionError, PlatformError:
                if not may_repeat:
                    raise
                may_repeat = False
                continue
            return await _stream_response(request, head.status_code, head.headers, tunnel.read_body())


async def _stream_response(
    request: web.BaseRequest, status: int, headers: Mapping[str, str], pieces: AsyncIterator[bytes]
) -> web.StreamResponse:
    response = web.StreamResponse(
        status=status, headers={n.title(): headers[n] for n in _RETURNED_HEADERS if n in headers}
    )
    await response.prepare(request)
    async for piece in pieces:
        await response.write(piece)
    return response


def _hang_up(request: web.BaseRequest) -> web.StreamResponse:
    if request.transport is not None:
        request.transport.abort()
    return web.Response(status=502)
