"""Opens the containers' TCP ports, both published on 127.0.0.1 and on each container's loopback address."""

from __future__ import annotations

import asyncio
import errno
import logging
import ssl
from collections.abc import Awaitable, Callable
from functools import cache
from random import SystemRandom

from aiohttp import web

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.store.numbers import STATUS_PORT, STORE_PORT
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.pd.server import PdPort
from console.sim.wire.tikv.server import StatusPort
from console.util.own_process import allow_files_for

from .clock import SimClock
from .listener import PortListener
from .reachability import PortUpdater

RequestHandler = Callable[[PortListener, web.BaseRequest], Awaitable[web.StreamResponse]]
KEEPALIVE_S = 75.0
HTTP2_PREFACE = b"PRI "
SUBNET_TRIES = 40
LOG = logging.getLogger("console.sim.wire")


def find_free_subnet() -> str:
    """Find an unused /24 in 127/8 and return its first three octets.

    Returns an empty string if the system cannot bind such addresses (macOS).
    """
    chance = SystemRandom()
    for _ in range(SUBNET_TRIES):
        subnet = f"127.{chance.randrange(16, 250)}.{chance.randrange(1, 250)}"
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
    import socket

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


class Ports:
    """Owns the PD and store ports, and keeps their states in sync with the world."""

    def __init__(self, world: World, clock: SimClock, direct: bool, tls: ssl.SSLContext | None = None) -> None:
        self.world = world
        self.clock = clock
        self.updater = PortUpdater(world, clock.speed)
        self._direct = direct
        self._tls = tls
        self._servers: list[web.Server] = []

    def open_all(self) -> None:
        """Open all ports. Raises OSError if one is not available."""
        allow_files_for(3 * len(self.world.stores))  # up to four ports of two sockets each, and their connections
        for member in self.world.pd.members.values():
            self._open_member_ports(member)
        for node in self.world.stores.values():
            self._open_store_ports(node)

    def _open_member_ports(self, member: PdMember) -> None:
        container = member.container
        published_port = self._open_member_port(member, "127.0.0.1", 0)
        container.ports[CLIENT_PORT] = published_port.port
        listeners = [published_port]
        if self._direct:
            listeners.append(self._open_member_port(member, container.address, CLIENT_PORT))

        def has_silent_connection() -> bool:
            return any(listener.has_silent_connection() for listener in listeners)

        member.has_silent_connection = has_silent_connection

    def _open_member_port(self, member: PdMember, host: str, port: int) -> PortListener:
        """Open a port that serves both HTTP and gRPC, like PD's client port."""

        @cache
        def load_protocol_factory() -> Callable[[], asyncio.Protocol]:
            from console.sim.wire.pd.timestamp_service import TimestampService

            return TimestampService(self.clock, member, listener).build_protocol

        def choose_protocol(first_bytes: bytes, transport: asyncio.BaseTransport) -> asyncio.BaseProtocol:
            if not first_bytes.startswith(HTTP2_PREFACE):
                return server()
            listener.note_request(transport)
            build_grpc_protocol = load_protocol_factory()
            return build_grpc_protocol()

        server = self._create_server(PdPort(self.world, self.clock, member).handle, lambda: listener)
        listener = PortListener(lambda: _SniffingProtocol(choose_protocol), host, port, self._tls)
        self.updater.add_port(listener, member.container, CLIENT_PORT, published=host == "127.0.0.1")
        return listener

    def _open_store_ports(self, node: StoreNode) -> None:
        handle = StatusPort(self.world, self.clock, node).handle
        container = node.container
        published_port = self._open_status_port(handle, container, "127.0.0.1", 0)
        container.ports[STATUS_PORT] = published_port.port
        container.ports[STORE_PORT] = self._open_grpc_port(node, "127.0.0.1", 0).port
        if self._direct:
            self._open_status_port(handle, container, container.address, STATUS_PORT)
            self._open_grpc_port(node, container.address, STORE_PORT)

    def _open_grpc_port(self, node: StoreNode, host: str, port: int) -> PortListener:
        @cache
        def load_protocol_factory() -> Callable[[], asyncio.Protocol]:
            from console.sim.wire.tikv.raw_service import RawService

            return RawService(self.clock, node, listener).build_protocol

        def choose_protocol(_first_bytes: bytes, _transport: asyncio.BaseTransport) -> asyncio.BaseProtocol:
            build_grpc_protocol = load_protocol_factory()
            return build_grpc_protocol()

        listener = PortListener(lambda: _SniffingProtocol(choose_protocol), host, port, self._tls)
        self.updater.add_port(listener, node.container, STORE_PORT, published=host == "127.0.0.1")
        return listener

    def _open_status_port(self, handle: RequestHandler, container: SimContainer, host: str, port: int) -> PortListener:
        server = self._create_server(handle, lambda: listener)
        listener: PortListener = PortListener(server, host, port, self._tls, is_serial=True)
        self.updater.add_port(listener, container, STATUS_PORT, published=host == "127.0.0.1")
        return listener

    def _create_server(self, handle: RequestHandler, get_listener: Callable[[], PortListener]) -> web.Server:
        """Create an HTTP server. The listener is looked up lazily, because it is built from this server."""

        async def handle_request(request: web.BaseRequest) -> web.StreamResponse:
            get_listener().note_request(request.transport)
            try:
                return await handle(get_listener(), request)
            except ConnectionResetError:  # the client disconnected, so this response is never read
                return web.Response(status=503)

        server = web.Server(
            handle_request, keepalive_timeout=KEEPALIVE_S, access_log=None, logger=LOG, handler_cancellation=True
        )
        self._servers.append(server)
        return server

    async def close(self) -> None:
        """Close every port and connection."""
        self.updater.close()
        for server in self._servers:
            await server.shutdown(timeout=0.05)
