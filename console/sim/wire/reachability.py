"""Derives each port's state from the reachability of its simulated process (docs/facts/diagnosis.md 3.2)."""

from msgspec import Struct

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.fabric import ConnectionState
from console.sim.physics.world import World

from .listener import PortListener, PortState

# docs/facts/diagnosis.md 3.2: an idle connection receives a FIN 27-40ms after its process is killed, or 386ms after its
# container is disconnected if it uses the published port.
KILLED_FIN_S = 0.03
DISCONNECTED_FIN_S = 0.36


class ServedPort(Struct):
    """A listener and the container port that it represents."""

    listener: PortListener
    container: SimContainer
    port: int
    published: bool


def find_port_state(world: World, container: SimContainer, port: int, published: bool) -> tuple[PortState, float]:
    """Return a port's state, and the simulated seconds until its open connections close."""
    connection = world.fabric.check_from_host(container, port)
    if connection is ConnectionState.GONE:
        return PortState.REFUSED, KILLED_FIN_S
    if published:
        return _STATE_IF_PUBLISHED.get(
            connection, PortState.OPEN
        ), DISCONNECTED_FIN_S if connection is ConnectionState.NO_NETWORK else 0.0
    return _STATE_IF_DIRECT.get(connection, PortState.OPEN), 0.0


# On a published port, Docker's proxy accepts connections even if the container's packets are dropped. A container
# without a network endpoint has no proxy.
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
    """Updates the state of every registered port after each change to the world."""

    def __init__(self, world: World, speed: float) -> None:
        self.world = world
        self.speed = speed
        self.served_ports: list[ServedPort] = []
        world.kernel.refreshers.append(self.refresh)

    def add_port(self, listener: PortListener, container: SimContainer, port: int, published: bool) -> None:
        """Register a port and set its initial state."""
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
        if self.refresh in self.world.kernel.refreshers:
            self.world.kernel.refreshers.remove(self.refresh)
        for served_port in self.served_ports:
            served_port.listener.close()
        self.served_ports.clear()
