"""All TCP ports of the containers: published ones on 127.0.0.1, and those at every container's own loopback address."""

from __future__ import annotations

import asyncio
import errno
import logging
import ssl
from collections.abc import Awaitable, Callable
from functools import cache
from random import SystemRandom

from aiohttp import web

from console.model.own_process import allow_files_for
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.pd.member import CLIENT_PORT, PdMember
from console.sim.physics.store.numbers import STATUS_PORT, STORE_PORT
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.pd.server import PdPort
from console.sim.wire.tikv.server import StatusPort

from .clock import SimClock
from .listener import PortListener
from .reachability import PortUpdater

RequestHandler = Callable[[PortListener, web.BaseRequest], Awaitable[web.StreamResponse]]
KEEPALIVE_S = 75.0
SUBNET_TRIES = 40
LOG = logging.getLogger("console.sim.wire")


def find_free_subnet() -> str:
    """Find an unused /24 of 127/8, as its first three numbers.

    Return an empty text if no address of 127/8 can be bound (macOS).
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


class _WaitingProtocol(asyncio.Protocol):
    """Hands a connection to gRPC at its first bytes, so that a TCP prober does not cause the import of grpclib."""

    def __init__(self, build_protocol: Callable[[], asyncio.Protocol]) -> None:
        self._build_protocol = build_protocol

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = transport

    def data_received(self, data: bytes) -> None:
        protocol = self._build_protocol()
        self._transport.set_protocol(protocol)
        protocol.connection_made(self._transport)
        protocol.data_received(data)


class Ports:
    """Opens every port, and keeps its state as that of the world."""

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
        handle = PdPort(self.world, self.clock, member).handle
        container = member.container
        published = self._open_http_port(handle, container, CLIENT_PORT, "127.0.0.1", 0)
        container.ports[CLIENT_PORT] = published.port
        listeners = [published]
        if self._direct:
            listeners.append(self._open_http_port(handle, container, CLIENT_PORT, container.address, CLIENT_PORT))
        member.has_silent_connection = lambda: any(listener.has_silent_connection() for listener in listeners)

    def _open_store_ports(self, node: StoreNode) -> None:
        handle = StatusPort(self.world, self.clock, node).handle
        container = node.container
        published = self._open_http_port(handle, container, STATUS_PORT, "127.0.0.1", 0)
        container.ports[STATUS_PORT] = published.port
        container.ports[STORE_PORT] = self._open_grpc_port(node, "127.0.0.1", 0).port
        if self._direct:
            self._open_http_port(handle, container, STATUS_PORT, container.address, STATUS_PORT)
            self._open_grpc_port(node, container.address, STORE_PORT)

    def _open_grpc_port(self, node: StoreNode, host: str, port: int) -> PortListener:
        @cache
        def load_service() -> Callable[[], asyncio.Protocol]:
            from console.sim.wire.tikv.raw_service import RawService

            return RawService(self.clock, node, listener).build_protocol

        listener = PortListener(lambda: _WaitingProtocol(lambda: load_service()()), host, port, self._tls)
        self.updater.add_port(listener, node.container, STORE_PORT, published=host == "127.0.0.1")
        return listener

    def _open_http_port(
        self, handle: RequestHandler, container: SimContainer, inner: int, host: str, port: int
    ) -> PortListener:
        listeners: list[PortListener] = []

        async def handle_request(request: web.BaseRequest) -> web.StreamResponse:
            listeners[0].note_request(request.transport)
            return await handle(listeners[0], request)

        server = web.Server(
            handle_request, keepalive_timeout=KEEPALIVE_S, access_log=None, logger=LOG, handler_cancellation=True
        )
        self._servers.append(server)
        listener = PortListener(server, host, port, self._tls, is_serial=inner == STATUS_PORT)
        listeners.append(listener)
        self.updater.add_port(listener, container, inner, published=host == "127.0.0.1")
        return listener

    async def close(self) -> None:
        """Close every port and connection."""
        self.updater.close()
        for server in self._servers:
            await server.shutdown(timeout=0.05)
