"""In-memory TCP connections from the users' processes to the simulated servers, for the real observer and PD client."""

import asyncio
import base64
import json
from collections.abc import Callable
from itertools import count
from types import SimpleNamespace
from urllib.parse import parse_qs, urlsplit

from console.monitor.observe.tcp_info import SIMULATED_PATH_HEADER
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.event_queue import run_on_event_loop
from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.pd.member import PdMember
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.virtual_client import WorldClock
from console.sim.wire.http import WireRequest, WireResponse
from console.sim.wire.listener import PortState
from console.sim.wire.pd.server import PdPort
from console.sim.wire.reachability import find_port_state
from console.sim.wire.tcp_statistics import draw_tcp_statistics
from console.sim.wire.tidb import TidbStatusPort
from console.sim.wire.tikv.server import StatusPort
from console.util.http import http_connection

from .history import History, Span
from .host import PROCESS

ROUND_TRIP_S = 0.001
CLOSING_STATES = (PortState.REFUSED, PortState.RESET)
MARKER_REQUEST_TYPES = {"/v3/kv/put": "marker-write", "/v3/kv/deleterange": "marker-delete"}
RELEASED_MARKER_KEYS = (
    *("id", "kind", "target", "instance", "lab", "owner", "folder"),
    *("began", "expires", "resources", "limits", "revision"),
)


class Network:
    """Serves every container port at the container's address, and at a published port on 127.0.0.1."""

    def __init__(self, world: World, history: History) -> None:
        self.world = world
        self.history = history
        self.rng = world.kernel.chance("links")
        self.transports: dict[_Transport, None] = {}
        self._ports: dict[tuple[str, int], tuple[SimContainer, int, bool]] = {}
        self._clock = WorldClock(world)
        self._changed = asyncio.Event()
        published_ports = count(30000)
        for container in world.engine.containers.values():
            for port in container.ports:
                container.ports[port] = next(published_ports)
                self._ports["127.0.0.1", container.ports[port]] = container, port, True
                self._ports[container.address, port] = container, port, False
        world.kernel.refreshers.append(self._handle_change)

    def install(self, loop: asyncio.AbstractEventLoop) -> None:
        loop.create_connection = self._create_connection
        http_connection._connect_socket = lambda _family, address: self._connect(*address)
        http_connection.HttpConnection.has_unseen_input = lambda connection: connection.transport.is_closing()

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()

    async def answer(self, server: object, request: WireRequest, transport: _Transport) -> WireResponse:
        if isinstance(server, StoreNode):
            port = StatusPort(self.world, self._clock, server)
            if delay_s := port.draw_cpu_delay():
                await asyncio.sleep(delay_s)
            return port.answer_request(request)
        if not isinstance(server, PdMember):
            return TidbStatusPort(self._clock, server).answer_request(request.path)
        if request.path.startswith("/v3/kv/") and b"serializable" not in request.body:
            await self.wait_until(lambda: self.world.pd.elections.has_quorum(server))
        work = PdPort(self.world, self._clock, server).answer_request(request, SimpleNamespace(transport=transport))
        return await run_on_event_loop(work, lambda: None, asyncio.sleep)

    def _handle_change(self) -> None:
        self._changed.set()
        self._changed = asyncio.Event()
        for transport in list(self.transports):
            transport.check_port()

    async def _connect(self, host: str, port: int) -> _Transport:
        transport = _Transport(self, *self._ports[host, port])
        await transport.link.cross()
        await self.wait_until(lambda: transport.read_state() is not PortState.HOLE)
        is_refused = transport.read_state() is PortState.REFUSED
        await transport.link.cross()
        if is_refused:
            raise ConnectionRefusedError(111, "Connection refused")
        return transport

    async def _create_connection(self, build_protocol, host=None, port=None, *, sock=None, ssl=None):
        if ssl is not None:  # The observer checks whether a failing port expects TLS.
            raise ConnectionResetError
        transport = sock or await self._connect(host, port)
        transport.open(build_protocol())
        return transport, transport.protocol


class _Transport(asyncio.Transport):
    """One connection. Each write must be a complete HTTP request."""

    def __init__(self, network: Network, container: SimContainer, port: int, is_published: bool) -> None:
        socket = SimpleNamespace(setsockopt=lambda *_: None, getsockopt=lambda *_: b"")
        super().__init__({"socket": socket})
        self._process = PROCESS.get()
        self.link = self._process.user.link
        self._network = network
        self._container = container
        self._port = port
        self._is_published = is_published
        self._task: asyncio.Task | None = None

    def read_state(self) -> PortState:
        return find_port_state(self._network.world, self._container, self._port, self._is_published)[0]

    def open(self, protocol: asyncio.Protocol) -> None:
        self.protocol = protocol
        self._is_closed = False
        self._network.transports[self] = None
        protocol.connection_made(self)
        self.check_port()

    def check_port(self) -> None:
        state, linger_s = find_port_state(self._network.world, self._container, self._port, self._is_published)
        if state in CLOSING_STATES or not self._process.is_alive:
            self._stop_serving()
            self._task = asyncio.create_task(self._hang_up(linger_s))

    def write(self, data: bytes) -> None:
        if self in self._network.transports:
            self._task = asyncio.create_task(self._serve(_parse_request(data, is_old=self._process.user.is_old)))

    def is_closing(self) -> bool:
        return self._is_closed

    def abort(self) -> None:
        self._is_closed = True
        self._stop_serving()

    def pause_reading(self) -> None:
        """Do nothing, because a response arrives in one piece."""

    resume_reading = pause_reading

    def _stop_serving(self) -> None:
        self._network.transports.pop(self, None)
        if self._task is not None:
            self._task.cancel()

    async def _hang_up(self, linger_s: float) -> None:
        await asyncio.sleep(linger_s)
        await self.link.cross()
        self._is_closed = True
        self.protocol.connection_lost(None)

    async def _serve(self, request: WireRequest) -> None:
        network = self._network
        world = network.world
        request_type = MARKER_REQUEST_TYPES.get(request.path, "pd")
        is_pd = isinstance(self._container.process, PdMember)
        note_arrival = self.link.note_request(request_type) if is_pd else lambda: None
        link_resent = await self.link.cross()
        note_arrival()
        if request_type == "marker-write":
            network.history.markers.setdefault(
                _read_marker(request.body)["id"], Span(self._process.user.name, world.now)
            )
        path = world.fabric.find_path(None, self._container, self._port)
        await asyncio.sleep(ROUND_TRIP_S + draw_wire_delay(path, network.rng))
        await network.wait_until(lambda: self.read_state() is PortState.OPEN)
        response = await network.answer(self._container.process, request, self)
        await network.wait_until(lambda: self.read_state() is PortState.OPEN)
        await self.link.cross()

        head = f"HTTP/1.1 {response.status} X\r\nContent-Length: {len(response.body)}\r\n"
        if not self._is_published:
            resent, path_ms = draw_tcp_statistics(world, self._container, self._port, network.rng)
            path_ms += 1000 * self.link.round_trip_s
            head += f"{SIMULATED_PATH_HEADER}: {min(9, resent + link_resent)} {path_ms:.3f}\r\n"
        self.protocol.data_received(f"{head}\r\n".encode() + response.body)


def _parse_request(data: bytes, *, is_old: bool) -> WireRequest:
    head, _, body = data.partition(b"\r\n\r\n")
    first_line, *lines = head.decode().split("\r\n")
    method, target, _ = first_line.split()
    url = urlsplit(target)
    headers = {name.lower(): value for name, _, value in (line.partition(": ") for line in lines)}
    if is_old and url.path == "/v3/kv/put":
        body = _downgrade_marker(body)
    return WireRequest(method, url.path, parse_qs(url.query), headers, body)


def _read_marker(body: bytes) -> dict:
    return json.loads(base64.b64decode(json.loads(body)["value"]))


def _downgrade_marker(body: bytes) -> bytes:
    request = json.loads(body)
    marker = _read_marker(body)
    value = json.dumps({key: marker[key] for key in RELEASED_MARKER_KEYS}).encode()
    return json.dumps({**request, "value": base64.b64encode(value).decode()}).encode()
