"""Simulates `docker network connect` and `docker network disconnect`."""

from console.sim.physics.kernel.event_queue import SimOperation

from .containers import Network, NetworkEndpoint, SimContainer
from .engine import EngineRefusalError, SimEngine

_SHARED_NETNS_ERROR = (
    "container sharing network namespace with another container or host cannot be connected to any other network"
)
# Measured on Docker 20.10.24: disconnect takes 0.1s and connect 0.05s, or 0.7s on the busy host in tests/records/.
DISCONNECT_S = (0.03, 0.15)  # request to disconnection
DISCONNECT_EVENT_S = (0.08, 0.15)  # disconnection to the two events
DISCONNECT_RETURN_S = (0.01, 0.4)
CONNECT_S = (0.03, 0.09)
ADDRESSES_PER_BLOCK = 250
MAX_BLOCKS = 10


class NetworkCalls:
    """Network calls that take simulated time."""

    def __init__(self, engine: SimEngine) -> None:
        self.engine = engine
        self.kernel = engine.kernel

    def _draw_delay(self, limits: tuple[float, float]) -> float:
        return self.kernel.chance("engine").uniform(*limits)

    def disconnect(self, network: Network, container: SimContainer) -> SimOperation:
        """Disconnect the container. Raises `EngineRefusalError` if it is not attached to the network.

        As in Docker, the event is emitted twice for a running container.
        """
        if network.name not in container.endpoints:
            raise EngineRefusalError(500, f"container {container.id} is not connected to network {network.name}")
        op = SimOperation()

        def remove_endpoint() -> None:
            endpoint = container.endpoints.get(network.name)
            was_up = endpoint is not None and bool(endpoint.address)
            with self.kernel.change():
                container.endpoints.pop(network.name, None)
                network.members.discard(container.id)
            self.kernel.call_later(self._draw_delay(DISCONNECT_EVENT_S), lambda: emit_events(was_up))

        def emit_events(was_up: bool) -> None:
            self.engine.emit_network(network, container, "disconnect")
            if was_up:
                self.engine.emit_network(network, container, "disconnect")
            self.kernel.call_later(self._draw_delay(DISCONNECT_RETURN_S), op.finish)

        self.kernel.call_later(self._draw_delay(DISCONNECT_S), remove_endpoint)
        return op

    def connect(
        self, network: Network, container: SimContainer, aliases: tuple[str, ...] = (), address: str = ""
    ) -> SimOperation:
        """Connect the container to the network.

        Without `aliases`, its container name and short ID resolve, but its service name does not.
        """
        if network.name in container.endpoints:
            raise EngineRefusalError(
                403, f"endpoint with name {container.name} already exists in network {network.name}"
            )
        if container.shares_netns_of:
            raise EngineRefusalError(400, _SHARED_NETNS_ERROR)
        if address:
            self._check_address(network, address)
        op = SimOperation()

        def add_endpoint() -> None:
            reserved_address = address or self._find_free_address(network)
            endpoint = NetworkEndpoint(
                network.name,
                aliases,
                self.engine.new_id(),
                reserved_address,
                mac=build_mac_address(reserved_address),
                asked_address=address,
            )
            with self.kernel.change():
                container.endpoints[network.name] = endpoint
                if container.alive:
                    endpoint.address = reserved_address
                    network.members.add(container.id)
                    container.attached_at = self.kernel.now
            if container.alive:
                self.engine.emit_network(network, container, "connect")
            op.finish()

        self.kernel.call_later(self._draw_delay(CONNECT_S), add_endpoint)
        return op

    def _check_address(self, network: Network, address: str) -> None:
        """Raise `EngineRefusalError` if the address is outside the subnet or already in use."""
        if not address.startswith(f"{network.subnet}."):
            raise EngineRefusalError(
                400, "invalid config for network: invalid endpoint settings: no configured subnet contains the address"
            )
        if address in self._list_taken_addresses(network):
            raise EngineRefusalError(403, "Address already in use")

    def _list_taken_addresses(self, network: Network) -> set[str]:
        addresses = {network.gateway}
        for container in self.engine.containers.values():
            for endpoint in container.endpoints.values():
                if endpoint.network == network.name:
                    addresses.add(endpoint.reserved)
        return addresses

    def _find_free_address(self, network: Network) -> str:
        """Return the lowest free address. If no lower address is free, a reconnected container keeps its old one."""
        taken_addresses = self._list_taken_addresses(network)
        free_addresses = (address for address in list_addresses(network.subnet) if address not in taken_addresses)
        return next(free_addresses)


def list_addresses(subnet: str) -> list[str]:
    """List the addresses that containers can use in the subnet's /24 block and the blocks that follow it.

    Addresses in each block start at .2, because .1 is the gateway.
    """
    a, b, c = (int(octet) for octet in subnet.split(".")[:3])
    block_count = max(1, min(MAX_BLOCKS, 255 - c))
    addresses = []
    for block in range(block_count):
        prefix = f"{a}.{b}.{min(255, c + block)}"
        addresses += [f"{prefix}.{2 + host}" for host in range(ADDRESSES_PER_BLOCK)]
    return addresses


def build_mac_address(address: str) -> str:
    """Return the MAC address that a bridge network derives from an IPv4 address."""
    return "02:42:" + ":".join(f"{int(octet):02x}" for octet in address.split("."))
