"""Chooses how each pod port is reached: through the API server's pod proxy, or through port-forwards.

The proxy crosses the pod network, so its probes notice partitions, and it is preferred. A port-forward enters through
the kubelet. It works where a firewall keeps the API server from the pods, but it would also hide a partition. A port
therefore falls back only if the proxy reaches none of its pods, while a port-forward does.
"""

import asyncio
import logging
import math
import time
from collections.abc import Awaitable, Callable, Collection, Sequence
from functools import partial
from typing import NamedTuple, Protocol

from console.model.component import Role
from console.model.platform import PlatformError
from console.tikv.address import get_health_headers
from console.util.safe_output import clean_line

from .client import KubeApi, read_refusal_body
from .failures import read_status_message
from .tunnel_pool import TunnelPool

HEAD_START_S = 1.0  # for the proxy, which a firewall makes hang until the API server's dial timeout
REQUEST_TIMEOUT_S = 4.0
CHECK_PERIOD_S = 5.0  # while the proxy does not respond
FALLBACK_CHECK_PERIOD_S = 30.0  # while port-forwards are used
MAX_CHECKED_PODS = 5  # per port, unless all of them fail
_TIMED_OUT = "timed out"
LOG = logging.getLogger(__name__)


class Endpoint(NamedTuple):
    """A pod's health port."""

    pod_path: str
    port: int
    health_path: str
    pool: TunnelPool


async def probe_proxy(api: KubeApi, endpoint: Endpoint) -> str:
    """Return why a health check through the pod proxy fails, or an empty string if it passes."""
    path = f"{endpoint.pod_path}:{endpoint.port}/proxy{endpoint.health_path}"

    async def request() -> str:
        async with api.open("GET", path, headers=get_health_headers(endpoint.health_path)) as response:
            message = read_status_message(await read_refusal_body(response))
            return "" if response.status_code < 400 else message or f"HTTP {response.status_code}"

    return await _explain_failure(request())


async def probe_tunnel(endpoint: Endpoint) -> str:
    """Return why a health check through a port-forward fails, or an empty string if it passes."""

    async def request() -> str:
        async with endpoint.pool.lend_tunnel("route check", REQUEST_TIMEOUT_S) as tunnel:
            status = await tunnel.check_health(endpoint.health_path)
            return "" if status < 400 else f"HTTP {status}"

    return await _explain_failure(request())


async def _explain_failure(request: Awaitable[str]) -> str:
    try:
        async with asyncio.timeout(REQUEST_TIMEOUT_S):
            return await request
    except TimeoutError:
        return _TIMED_OUT
    except (OSError, PlatformError) as error:
        return clean_line(str(error) or type(error).__name__, 300)


async def _probe_any(probe: Callable[[Endpoint], Awaitable[str]], endpoints: Sequence[Endpoint]) -> str:
    """Return an empty string as soon as one endpoint passes, or else the last failure."""
    tasks = [asyncio.ensure_future(probe(endpoint)) for endpoint in endpoints]
    failure = ""
    try:
        for result in asyncio.as_completed(tasks):
            if not (failure := await result):
                break
    finally:
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
    return failure


class RoutedPods(Protocol):
    """What a route needs to know about the pods."""

    is_reporting: Callable[[str], Awaitable[bool]]  # whether PD hears from the pod at this path

    def list_running(self, port: int = 0) -> list[Endpoint]: ...


class PortRoute:
    """The route to one port number, which is shared by all pods because firewall rules are.

    It is checked before the first request, and then in the background while the proxy is not known to work.
    """

    def __init__(self, api: KubeApi, port: int, pods: RoutedPods) -> None:
        self._api = api
        self.port = port
        self._pods = pods
        self.is_forwarded = False
        self.proxy_failure = ""  # set while the proxy reaches none of the pods
        self.tunnel_failure = ""  # set while port-forwards do not help
        self._has_proxy_worked = False
        self._unanswered_since = -math.inf  # the start of the first proxied request since the last response
        self._next_check_at = 0.0  # monotonic
        self._first_check: asyncio.Task[None] | None = None
        self._check: asyncio.Task[None] | None = None

    async def settle(self, timeout_s: float | None = None) -> bool:
        """Start a check if one is due. Wait only for the first check, and return whether it has ended."""
        now = time.monotonic()
        is_due = now >= max(self._next_check_at, self._unanswered_since + HEAD_START_S)
        if is_due and (endpoints := self._pods.list_running(self.port)):
            self._next_check_at = math.inf
            self._check = asyncio.create_task(self._choose_route(endpoints), name="route check")
            self._first_check = self._first_check or self._check
        if self._first_check is None or self._first_check.done():
            return True
        done, _ = await asyncio.wait({self._first_check}, timeout=timeout_s)
        return bool(done)

    def note_request(self) -> None:
        self._unanswered_since = min(self._unanswered_since, time.monotonic())

    def note_response(self) -> None:
        """Record that a pod has responded through the proxy."""
        self._has_proxy_worked = True
        self._unanswered_since = math.inf
        self.proxy_failure = ""

    async def _choose_route(self, endpoints: list[Endpoint]) -> None:
        try:
            sample = _sample(endpoints)
            failure = await self._probe_proxy(sample, then_probe_tunnels=sample)
            self._has_proxy_worked |= not failure
            controls = await self._list_controls(endpoints) if failure else []
            may_have_started = failure not in ("", _TIMED_OUT) and not self.tunnel_failure  # between the two probes
            # A partition may cover the whole sample, so every pod must fail before the port falls back.
            others = [each for each in endpoints if each not in sample] if failure and not self.is_forwarded else []
            if others or controls or may_have_started:
                failure = await self._probe_proxy(others + controls + sample)
            self.proxy_failure = failure
            if not failure:
                self.is_forwarded = False
                self._unanswered_since = math.inf
            elif not self.tunnel_failure and not self.is_forwarded:
                self.is_forwarded = True
                self._unanswered_since = -math.inf
                LOG.warning("port %d falls back to port-forwards: %s", self.port, failure)
        finally:
            self._next_check_at = time.monotonic() + (FALLBACK_CHECK_PERIOD_S if self.is_forwarded else CHECK_PERIOD_S)

    async def _probe_proxy(self, endpoints: list[Endpoint], then_probe_tunnels: Sequence[Endpoint] = ()) -> str:
        """Return why the proxy reaches no endpoint. A slow proxy has until the tunnels respond, so it still wins."""
        proxied = asyncio.create_task(_probe_any(partial(probe_proxy, self._api), endpoints))
        try:
            await asyncio.wait({proxied}, timeout=HEAD_START_S)
            if then_probe_tunnels and (not proxied.done() or proxied.result()):
                self.tunnel_failure = await _probe_any(probe_tunnel, then_probe_tunnels)
            return proxied.result() if proxied.done() else _TIMED_OUT
        finally:
            proxied.cancel()
            await asyncio.wait({proxied})

    async def _list_controls(self, endpoints: list[Endpoint]) -> list[Endpoint]:
        """Return the pods on other ports that must fail too, if a fault could explain why these pods do.

        A single PD member needs none. Nothing works without it, and its partition still shows in the store states.
        """
        may_be_fault = self._has_proxy_worked and not self.is_forwarded
        if not may_be_fault and len(endpoints) == 1 and endpoints[0].health_path != Role.PD.traits.path:
            may_be_fault = not await self._pods.is_reporting(endpoints[0].pod_path)
        return [each for each in self._pods.list_running() if each.port != self.port] if may_be_fault else []

    async def close(self) -> None:
        if self._check is not None:
            self._check.cancel()
            await asyncio.wait({self._check})


def _sample(endpoints: list[Endpoint]) -> list[Endpoint]:
    return endpoints[:: math.ceil(len(endpoints) / MAX_CHECKED_PODS) or 1]


def describe_routes(routes: Collection[PortRoute]) -> list[str]:
    """Return a note on the ports that use port-forwards, and one on those that neither route reaches."""
    notes = []
    if ports := _format_ports([route for route in routes if route.is_forwarded]):
        notes.append(f"using port-forwards, which bypass partitions: the API server's pod proxy cannot reach {ports}")
    if dead := [route for route in routes if route.proxy_failure and not route.is_forwarded]:
        ports = _format_ports(dead)
        notes.append(f"neither the API server's pod proxy nor a port-forward reaches {ports}; run `doctor --kube`")
    return notes


def _format_ports(routes: Collection[PortRoute]) -> str:
    numbers = ", ".join(str(port) for port in sorted(route.port for route in routes))
    return f"ports {numbers}" if len(routes) > 1 else numbers and f"port {numbers}"
