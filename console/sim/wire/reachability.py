"""The state of each port, by how the world reaches the process behind it (docs/facts/diagnosis.md 3.2)."""

from __future__ import annotations

from msgspec import Struct

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.fabric import ConnectionState
from console.sim.physics.world import World

from .listener import PortListener, PortState

# docs/facts/diagnosis.md 3.2: an idle connection of a killed process gets its FIN after 27-40 ms; through the published
# port of a disconnected one after 386 ms.
KILLED_FIN_S = 0.03
DISCONNECTED_FIN_S = 0.36


class ServedPort(Struct):
    """A listening port, the container behind it, and whether it is the published one."""

    listener: PortListener
    container: SimContainer
    port: int
    published: bool


def find_port_state(world: World, container: SimContainer, port: int, published: bool) -> tuple[PortState, float]:
    """Return the state of a port, and how long its connections remain, in world seconds."""
    connection = world.fabric.check_from_host(container, port)
    if connection is ConnectionState.GONE:
        return PortState.REFUSED, KILLED_FIN_S
    if published:
        return _STATE_IF_PUBLISHED.get(
            connection, PortState.OPEN
        ), DISCONNECTED_FIN_S if connection is ConnectionState.NO_NETWORK else 0.0
    return _STATE_IF_DIRECT.get(connection, PortState.OPEN), 0.0


# On the published port the engine's proxy accepts connections, whatever happens to the packets behind it. Without a
# network endpoint there is no proxy.
_STATE_IF_PUBLISHED = {
    ConnectionState.NO_NETWORK: PortState.REFUSED,
    ConnectionState.LOST: PortState.FROZEN,
    ConnectionState.SILENT: PortState.FROZEN,
    ConnectionState.REFUSED: PortState.RESET,
}
_STATE_IF_DIRECT = {
    ConnectionState.NO_NETWORK: PortState.HOLE,
    ConnectionState.LOST: PortState.HOLE,
    ConnectionState.SILENT: PortState.FROZEN,
    ConnectionState.REFUSED: PortState.REFUSED,
}


class PortUpdater:
    """All ports of a simulator. Their states are updated after every change of the world."""

    def __init__(self, world: World, speed: float) -> None:
        self.world = world
        self.speed = speed
        self.served_ports: list[ServedPort] = []
        world.kernel.refreshers.append(self.refresh)

    def add_port(self, listener: PortListener, container: SimContainer, port: int, published: bool) -> None:
        """Add a port, whose state then follows the world."""
        served_port = ServedPort(listener, container, port, published)
        self.served_ports.append(served_port)
        self._update_port(served_port)

    def refresh(self) -> None:
        """Update the state of every port."""
        for served_port in self.served_ports:
            self._update_port(served_port)

    def _update_port(self, served_port: ServedPort) -> None:
        state, linger = find_port_state(self.world, served_port.container, served_port.port, served_port.published)
        served_port.listener.set_state(state, linger / self.speed)

    def close(self) -> None:
        """Close every port, and stop following the world."""
        if self.refresh in self.world.kernel.refreshers:
            self.world.kernel.refreshers.remove(self.refresh)
        for served_port in self.served_ports:
            served_port.listener.close()
        self.served_ports.clear()
