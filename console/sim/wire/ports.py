"""Opens the containers' TCP ports, both published on 127.0.0.1 and on each container's loopback address."""

import asyncio
import errno
import logging
import ssl
from collections.abc import Awaitable, Callable
from random import SystemRandom
from typing import Protocol
lazy import socket

from aiohttp import web

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.sql.server import SQL_STATUS_PORT, TidbServer
from console.sim.physics.store.numbers import STATUS_PORT, STORE_PORT
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.pd.server import PdPort
from console.sim.wire.tikv.server import StatusPort
from console.util.own_process import allow_files_for
lazy from console.sim.wire.pd.timestamp_service import TimestampService
lazy from console.sim.wire.tikv.raw_service import RawService

from .clock import SimClock
from .listener import PortListener
from .reachability import PortUpdater
from .tcp_statistics import draw_tcp_statistics
from .tidb import TidbStatusPort

RequestHandler = Callable[[PortListener, web.BaseRequest], Awaitable[web.StreamResponse]]
KEEPALIVE_S = 75.0
HTTP2_PREFACE = b"PRI "
PROBE_USER_AGENT = "chaos-console-probe"
SIMULATED_PATH_HEADER = "X-Simulated-Path"  # read by `monitor/observe/tcp_info.py`
SUBNET_TRIES = 40
PUBLISHED_HOST = "127.0.0.1"
# `allow_files_for` budgets 4 files per store. A simulated one takes about 48, with both ends of its connections.
FILE_BUDGET_FACTOR = 16
LOG = logging.getLogger("console.sim.wire")


def find_free_subnet() -> str:
    """Find an unused /24 in 127/8 and return its first three octets.

    Returns an empty string if the system cannot bind such addresses (macOS).
    """
    rng = SystemRandom()
    for _ in range(SUBNET_TRIES):
        subnet = f"127.{rng.randrange(16, 250)}.{rng.randrange(1, 250)}"
        try:
            _try_bind(f"{subnet}.2", CLIENT_PORT)
            _try_bind(f"{subnet}.5", STATUS_PORT)
        except OSError as error:
            if error.errno == errno.EADDRNOTAVAIL:
                return ""
            continue
        return subnet
    return ""


def _try_bind(host: str, port: int) -> None:
    with socket.socket() as probe:
        probe.bind((host, port))


class _SniffingProtocol(asyncio.Protocol):
    """Selects a connection's protocol from its first bytes, so that a TCP probe does not trigger importing grpclib."""

    def __init__(self, build_protocol: Callable[[bytes, asyncio.BaseTransport], asyncio.BaseProtocol]) -> None:
        self._build_protocol = build_protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        protocol = self._build_protocol(data, self._transport)
        assert isinstance(protocol, asyncio.Protocol)
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)


class _GrpcService(Protocol):
    def build_protocol(self) -> asyncio.Protocol: ...


class _Port:
    """A listener that serves HTTP, gRPC or both.

    Args:
        port: The port number, or 0 for any free port.
        create_grpc_service: Called on the first gRPC connection, because importing grpclib is slow.
    """

    def __init__(
        self,
        host: str,
        port: int,
        tls: ssl.SSLContext | None,
        *,
        handle_http: RequestHandler | None = None,
        create_grpc_service: Callable[[PortListener], _GrpcService] | None = None,
    ) -> None:
        self._http_server = None if handle_http is None else self._create_http_server(handle_http)
        self._create_grpc_service = create_grpc_service
        self._grpc_service: _GrpcService | None = None
        if create_grpc_service is None:  # a store's status port
            assert self._http_server is not None
            self.listener = PortListener(self._http_server, host, port, tls, is_serial=True)
        else:
            self.listener = PortListener(lambda: _SniffingProtocol(self._choose_protocol), host, port, tls)

    def _create_http_server(self, handle: RequestHandler) -> web.Server:
        async def handle_request(request: web.BaseRequest) -> web.StreamResponse:
            self.listener.note_request(request.transport)
            try:
                return await handle(self.listener, request)
            except ConnectionResetError:  # the client disconnected, so this response is never read
                return web.Response(status=503)

        return web.Server(
            handle_request, keepalive_timeout=KEEPALIVE_S, access_log=None, logger=LOG, handler_cancellation=True
        )

    def _choose_protocol(self, first_bytes: bytes, transport: asyncio.BaseTransport) -> asyncio.BaseProtocol:
        if self._http_server is not None:
            if not first_bytes.startswith(HTTP2_PREFACE):
                return self._http_server()
            self.listener.note_request(transport)

        if self._grpc_service is None:
            assert self._create_grpc_service is not None
            self._grpc_service = self._create_grpc_service(self.listener)
        return self._grpc_service.build_protocol()

    async def stop_http(self) -> None:
        """Shut down the HTTP server, if the port has one."""
        if self._http_server is not None:
            await self._http_server.shutdown(timeout=0.05)


class Ports:
    """Owns the servers' ports, and keeps their states in sync with the world.

    Each port is published on 127.0.0.1 under a free port number.

    Args:
        direct: Also open each port on its container's own address, under the standard port number.
    """

    def __init__(self, world: World, clock: SimClock, direct: bool, tls: ssl.SSLContext | None = None) -> None:
        self.world = world
        self.clock = clock
        self.updater = PortUpdater(world, clock.speed)
        self._direct = direct
        self._tls = tls
        self._ports: list[_Port] = []

    def open_all(self) -> None:
        """Open all ports. Raises OSError if one is not available."""
        allow_files_for(FILE_BUDGET_FACTOR * len(self.world.stores))
        for member in self.world.pd.members.values():
            self._open_member_ports(member)
        for node in self.world.stores.values():
            self._open_store_ports(node)
        for server in self.world.sql.servers.values():
            self._open_sql_status_ports(server)

    def _open_sql_status_ports(self, server: TidbServer) -> None:
        container = server.container
        handle = self._add_tcp_statistics(TidbStatusPort(self.clock, server).handle, container, SQL_STATUS_PORT)
        published = _Port(PUBLISHED_HOST, 0, self._tls, handle_http=handle)
        container.ports[SQL_STATUS_PORT] = self._register(published, container, SQL_STATUS_PORT).port
        if self._direct:
            direct = _Port(container.address, SQL_STATUS_PORT, self._tls, handle_http=handle)
            self._register(direct, container, SQL_STATUS_PORT)

    def _open_member_ports(self, member: PdMember) -> None:
        container = member.container
        published = self._open_member_port(member, PUBLISHED_HOST, 0)
        container.ports[CLIENT_PORT] = published.port
        listeners = [published]
        if self._direct:
            listeners.append(self._open_member_port(member, container.address, CLIENT_PORT))

        def has_silent_connection() -> bool:
            return any(listener.has_silent_connection() for listener in listeners)

        member.has_silent_connection = has_silent_connection

    def _open_member_port(self, member: PdMember, host: str, port: int) -> PortListener:
        """Open a port that serves both HTTP and gRPC, like PD's client port."""

        def create_service(listener: PortListener) -> _GrpcService:
            return TimestampService(self.clock, member, listener)

        handle = self._add_tcp_statistics(PdPort(self.world, self.clock, member).handle, member.container, CLIENT_PORT)
        opened = _Port(host, port, self._tls, handle_http=handle, create_grpc_service=create_service)
        return self._register(opened, member.container, CLIENT_PORT)

    def _open_store_ports(self, node: StoreNode) -> None:
        container = node.container
        handle = self._add_tcp_statistics(StatusPort(self.world, self.clock, node).handle, container, STATUS_PORT)
        container.ports[STATUS_PORT] = self._open_status_port(handle, container, PUBLISHED_HOST, 0).port
        container.ports[STORE_PORT] = self._open_grpc_port(node, PUBLISHED_HOST, 0).port
        if self._direct:
            self._open_status_port(handle, container, container.address, STATUS_PORT)
            self._open_grpc_port(node, container.address, STORE_PORT)

    def _open_grpc_port(self, node: StoreNode, host: str, port: int) -> PortListener:
        def create_service(listener: PortListener) -> _GrpcService:
            return RawService(self.clock, node, listener)

        opened = _Port(host, port, self._tls, create_grpc_service=create_service)
        return self._register(opened, node.container, STORE_PORT)

    def _open_status_port(self, handle: RequestHandler, container: SimContainer, host: str, port: int) -> PortListener:
        opened = _Port(host, port, self._tls, handle_http=handle)
        return self._register(opened, container, STATUS_PORT)

    def _add_tcp_statistics(self, handle: RequestHandler, container: SimContainer, port: int) -> RequestHandler:
        rng = self.world.kernel.chance("tcp statistics")

        async def handle_request(listener: PortListener, request: web.BaseRequest) -> web.StreamResponse:
            response = await handle(listener, request)
            if request.headers.get("User-Agent") == PROBE_USER_AGENT:
                resent, path_ms = draw_tcp_statistics(self.world, container, port, rng)
                response.headers[SIMULATED_PATH_HEADER] = f"{resent} {path_ms:.3f}"
            return response

        return handle_request

    def _register(self, opened: _Port, container: SimContainer, container_port: int) -> PortListener:
        """Make the port follow the state of the container's port, and return its listener."""
        self._ports.append(opened)
        listener = opened.listener
        self.updater.add_port(listener, container, container_port, published=listener.host == PUBLISHED_HOST)
        return listener

    async def close(self) -> None:
        self.updater.close()
        for port in self._ports:
            await port.stop_http()
