"""Derives connectivity and link quality between containers from their networks, DNS names and packet rules."""

from enum import StrEnum
from random import Random
from typing import NamedTuple

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import SimEngine

from .netns import Netns, Rule

# docs/facts/tikv.md 4.4: 30% inbound loss on the leader reduces 5,000 ops/s to 120 with 8 threads, or 67ms per
# operation. Reads incur the cost once and updates twice. A loss of a few percent shows up only in p99.
LOSS_COST_S = 0.104  # delay per lost packet at full cost
FULL_COST_LOSS = 0.3  # the cost rises linearly from MIN_COST_FACTOR without loss to the full cost at this loss
MIN_COST_FACTOR = 0.05
MAX_MODELED_LOSS = 0.97  # keeps the number of attempts finite
RETRANSMITS_PER_LOSS = 1.5  # fraction of round trips with a retransmission, as a multiple of the packet loss
MAX_RETRANSMIT_SHARE = 0.6
REORDER_COST_S = 0.02  # delay caused by reordered or duplicated packets (estimated)
MIN_IN_ORDER_SHARE = 0.03  # keeps that delay finite
HOST_ID = "host"  # the host of the engine and the console, which containers see as the gateway


class ConnectionState(StrEnum):
    OK = "ok"
    REFUSED = "refused"  # RST: no process is listening, or a rule rejects the connection
    SILENT = "silent"  # connected, but the process is frozen and does not respond
    LOST = "lost"  # packets are dropped
    NO_NETWORK = "no-network"  # one end has no interface, so its address does not exist
    NO_NAME = "no-name"  # a new connection is needed, but the name does not resolve
    GONE = "gone"  # the container is not running, so its name does not resolve either


class NetworkPath(NamedTuple):
    """The combined properties of both directions between two endpoints."""

    up: bool = True  # some packets pass in both directions
    rejected: bool = False  # a rule answers every connection attempt with RST
    attached: bool = True  # the endpoints share a network
    delay: float = 0.0  # added round-trip time in seconds
    jitter: float = 0.0
    loss: float = 0.0  # fraction of packets lost, both directions combined
    reorder_share: float = 0.0  # fraction of packets that are reordered, duplicated or corrupted
    rate_out: float = float("inf")  # bytes/s from the first endpoint to the second; inf if unlimited
    rate_in: float = float("inf")  # bytes/s from the second endpoint to the first; inf if unlimited


_FREE_PATH = NetworkPath()


def get_steady_delay(path: NetworkPath) -> float:
    """Return the seconds that traffic shaping adds to every round trip."""
    in_order_share = max(MIN_IN_ORDER_SHARE, 1 - path.reorder_share)
    return path.delay + path.jitter / 2 + REORDER_COST_S * path.reorder_share / in_order_share


def estimate_retransmits(path: NetworkPath) -> tuple[float, float]:
    """Return the fraction of round trips that lose a packet, and their mean retransmission delay in seconds."""
    loss = min(MAX_MODELED_LOSS, path.loss)
    if loss <= 0:
        return 0.0, 0.0
    cost_factor = min(1.0, MIN_COST_FACTOR + loss * (1 - MIN_COST_FACTOR) / FULL_COST_LOSS)
    # On average, a packet is lost loss / (1 - loss) times before it passes.
    delay_per_round_trip_s = LOSS_COST_S * loss / (1 - loss) * cost_factor
    retransmit_share = min(MAX_RETRANSMIT_SHARE, RETRANSMITS_PER_LOSS * loss)
    return retransmit_share, delay_per_round_trip_s / retransmit_share


def draw_wire_delay(path: NetworkPath, rng: Random) -> float:
    """Sample the delay in seconds that traffic shaping adds to one round trip."""
    if path is _FREE_PATH:
        rng.random()  # Draw the jitter anyway, so that later draws do not depend on the path.
        return 0.0
    retransmit_share, retransmit_delay_s = estimate_retransmits(path)
    loss_delay_s = 0.0
    if retransmit_share and rng.random() < retransmit_share:
        loss_delay_s = rng.expovariate(1 / retransmit_delay_s)
    return max(0.0, get_steady_delay(path) + rng.uniform(-path.jitter, path.jitter)) + loss_delay_s


def get_mean_wire_delay(path: NetworkPath) -> float:
    """Return the mean seconds that traffic shaping adds to a round trip, losses included."""
    retransmit_share, retransmit_delay_s = estimate_retransmits(path)
    return get_steady_delay(path) + retransmit_share * retransmit_delay_s


class _PathDirection:
    """Accumulates the effect of packet rules on one direction of a path."""

    def __init__(self) -> None:
        self.pass_probability = 1.0
        self.rejected = False
        self.delay = self.jitter = self.reorder_share = 0.0
        self.rate = float("inf")

    def add_rule(self, rule: Rule) -> None:
        if rule.action == "drop":
            self.pass_probability *= 1 - rule.probability
        elif rule.action == "reject":
            self.pass_probability *= 1 - rule.probability
            self.rejected = self.rejected or rule.probability >= 1
        elif rule.action == "delay":
            self.delay += rule.delay_s
            self.jitter += rule.jitter_s
        elif rule.action == "limit":
            self.rate = min(self.rate, rule.rate)
        elif rule.action == "shake":  # reorders, duplicates or corrupts packets
            self.reorder_share = 1 - (1 - self.reorder_share) * (1 - rule.probability)


class Fabric:
    """The network between all containers. Paths, names and connection states are cached until the world changes."""

    def __init__(self, engine: SimEngine) -> None:
        self.engine = engine
        self._paths: dict[tuple[str, str, int], NetworkPath] = {}
        self._names: dict[str, SimContainer | None] = {}
        self._version = -1
        self._dns_lost_at: dict[str, float] = {}
        self.check_connection = engine.kernel.cache_between_changes(self._check_connection)
        self.check_from_host = engine.kernel.cache_between_changes(self._check_from_host)

    def refresh(self) -> None:
        """Record when each container's DNS queries became blocked. The kernel calls this after every change."""
        for container in self.engine.containers.values():
            if self._is_dns_blocked(container):
                self._dns_lost_at.setdefault(container.id, self.engine.kernel.now)
            else:
                self._dns_lost_at.pop(container.id, None)

    def _clear_outdated(self) -> None:
        if self._version != self.engine.kernel.version:
            self._version = self.engine.kernel.version
            self._paths.clear()
            self._names.clear()

    def find_netns(self, container: SimContainer) -> Netns:
        """Return the namespace that the container uses, which may be another container's."""
        owner = self.engine.containers.get(container.shares_netns_of)
        return owner.netns if owner else container.netns

    def _is_dns_blocked(self, container: SimContainer) -> bool:
        return container.netns.has_rules and container.netns.is_dns_blocked()

    # -- packets -----------------------------------------------------------------------------------------------------

    def find_path(self, a: SimContainer | None, b: SimContainer, port: int) -> NetworkPath:
        """Return the path from container `a` (None for the host) to a port on `b`, with both sides' rules applied."""
        self._clear_outdated()
        key = (a.id if a else HOST_ID, b.id, port)
        path = self._paths.get(key)
        if path is None:
            path = self._paths[key] = self._build_path(a, b, port)
        return path

    def _build_path(self, a: SimContainer | None, b: SimContainer, port: int) -> NetworkPath:
        address_a, address_b = self._find_addresses(a, b)
        if not address_a or not address_b:
            return NetworkPath(up=False, attached=False)
        netns_a = self.find_netns(a) if a is not None else None
        netns_b = self.find_netns(b)
        has_rules = netns_b.has_rules or (netns_a is not None and netns_a.has_rules)
        if not has_rules:  # the common case in a large cluster
            return _FREE_PATH
        outward = _PathDirection()
        return_path = _PathDirection()
        if netns_a is not None:
            self._add_rules(netns_a, address_b, port, out=outward, into=return_path)
        self._add_rules(netns_b, address_a, port, out=return_path, into=outward)
        pass_probability = outward.pass_probability * return_path.pass_probability
        return NetworkPath(
            up=outward.pass_probability > 0 and return_path.pass_probability > 0,
            rejected=outward.rejected,
            delay=outward.delay + return_path.delay,
            jitter=outward.jitter + return_path.jitter,
            loss=1 - pass_probability,
            reorder_share=1 - (1 - outward.reorder_share) * (1 - return_path.reorder_share),
            rate_out=outward.rate,
            rate_in=return_path.rate,
        )

    @staticmethod
    def _add_rules(netns: Netns, peer: str, port: int, out: _PathDirection, into: _PathDirection) -> None:
        for rule in netns.list_matching(peer, port):
            (out if rule.direction == "out" else into).add_rule(rule)

    def _find_addresses(self, a: SimContainer | None, b: SimContainer) -> tuple[str, str]:
        """Return the addresses of `a` and `b` on a shared network, or empty strings if there is none."""
        for name, endpoint in b.endpoints.items():
            if not endpoint.address:
                continue
            if a is None:
                network = self.engine.networks.get(name)
                return (network.gateway if network else ""), endpoint.address
            own_endpoint = a.endpoints.get(name)
            if own_endpoint is not None and own_endpoint.address:
                return own_endpoint.address, endpoint.address
        return "", ""

    # -- names -------------------------------------------------------------------------------------------------------

    def resolve_name(self, client: SimContainer, name: str) -> SimContainer | None:
        """Resolve a name as Docker's embedded DNS would for `client`, or return None if the lookup fails."""
        self._clear_outdated()
        if client.id in self._dns_lost_at:
            return None
        if name not in self._names:
            self._names[name] = self._find_by_name(name)
        container = self._names[name]
        if container is None or not any(self._list_common_networks(client, container)):
            return None
        return container

    @staticmethod
    def _list_common_networks(client: SimContainer, other_container: SimContainer) -> list[str]:
        own_networks = {n for n, e in client.endpoints.items() if e.address}
        return [n for n, e in other_container.endpoints.items() if e.address and n in own_networks]

    def _find_by_name(self, name: str) -> SimContainer | None:
        for container in self.engine.containers.values():
            for endpoint in container.endpoints.values():
                if not endpoint.address:
                    continue
                if name in endpoint.aliases or name in (container.name, container.id[:12]):
                    return container
        return None

    # -- connections -------------------------------------------------------------------------------------------------

    def _check_connection(self, client: SimContainer, server: SimContainer, port: int) -> ConnectionState:
        """Return the state of the client's existing connection to the server, or of a new one if it must reconnect."""
        if not server.alive:
            return ConnectionState.GONE
        path = self.find_path(client, server, port)
        if not path.attached:
            return ConnectionState.NO_NETWORK
        if path.rejected or not server.process.is_listening(port):
            return ConnectionState.REFUSED
        if not path.up:
            return ConnectionState.LOST
        if self._must_reconnect(client, server) and self.resolve_name(client, server.service) is not server:
            return ConnectionState.NO_NAME
        return ConnectionState.OK if server.running else ConnectionState.SILENT

    def _must_reconnect(self, client: SimContainer, server: SimContainer) -> bool:
        """Return whether the client has to open a new connection while it cannot resolve the server's name.

        An existing connection survives a DNS failure, unless either container has since restarted or rejoined the
        network.
        """
        name_lost_at = self._find_name_lost_at(client, server)
        if name_lost_at is None:
            return False
        ready_at = max(client.started_at or 0.0, server.started_at or 0.0, client.attached_at, server.attached_at)
        return ready_at >= name_lost_at

    def _find_name_lost_at(self, client: SimContainer, server: SimContainer) -> float | None:
        """Return the time since which the client cannot resolve the server's name, or None if it can."""
        lost_at = self._dns_lost_at.get(client.id)
        if lost_at is not None:
            return lost_at
        has_name = any(e.address and server.service in (*e.aliases, server.name) for e in server.endpoints.values())
        return None if has_name else server.attached_at

    def is_connected_both_ways(self, a: SimContainer, b: SimContainer, port: int) -> bool:
        """Return whether both containers are running and can reach each other on `port`."""
        return (
            a.running
            and self.check_connection(a, b, port) is ConnectionState.OK
            and self.check_connection(b, a, port) is ConnectionState.OK
        )

    # -- the view from the host --------------------------------------------------------------------------------------

    def _check_from_host(self, server: SimContainer, port: int) -> ConnectionState:
        """Return the state of a new connection from the host to the container's own address."""
        if not server.alive:
            return ConnectionState.GONE
        path = self.find_path(None, server, port)
        if not path.attached:
            return ConnectionState.NO_NETWORK
        if path.rejected:
            return ConnectionState.REFUSED
        if not path.up:
            return ConnectionState.LOST
        if not server.process.is_listening(port):
            return ConnectionState.REFUSED
        return ConnectionState.OK if server.running else ConnectionState.SILENT
