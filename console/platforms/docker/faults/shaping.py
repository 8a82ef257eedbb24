"""Network faults that a helper applies in the target's namespace: partitions, loss, latency, limits and flapping.

Each fault type builds the `FAULT ARGS..` of `chx hold` (nettools/chx):

    drop DIRECTION IPS          IPS is a comma-separated list, or `all`
    loss DIRECTION PERCENT
    netem ARGS..                passed to tc-netem(8)
    delay MS JITTER_MS REORDER_PERCENT
    rate KBIT
    flap ON_S OFF_S
    dns
"""

from collections.abc import Iterable, Mapping, Sequence
from ipaddress import IPv4Network, ip_network
from typing import ClassVar

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    TargetGoneError,
    build_undo,
    find_restart,
    list_cut_off,
    require_instance,
)
from console.model.cluster import Cluster
from console.model.fault import Availability
from console.model.fault_types import FAULTS
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.docker.engine import EngineError
from console.platforms.docker.engine.facts import read_ipv4_address
from console.tikv.address import get_host, is_ip_address
from console.tikv.command_line import list_advertised_addresses

from ..lab import DockerLab
from . import held_fault, helper
from .held_fault import HeldFault
from .helper import any_of

_DROP_MECHANISM = "iptables DROP to and from {}, in the target's namespace"
_DIRECTION_WORDS = ("in", "out", "both")
_LOCAL_ADDRESSES = ("127.0.0.1", "0.0.0.0", "::1", "::")  # noqa: S104 - these never identify another host

_Needs = tuple[tuple[str, ...], ...]  # `any_of` requirements, all of which must be met


class ShapingUndo(helper.HelperUndo):
    words: list[str]  # the fault arguments of `chx hold`


class NamespaceFault(FaultKind[DockerLab, ShapingUndo]):
    """Base class for faults confined to one network namespace. Subclasses provide the `chx hold` arguments."""

    ends_by_itself: ClassVar[bool] = True
    needs: ClassVar[_Needs] = (any_of("iptables"), any_of("comment"))  # kernel features

    async def check_availability(self, lab: DockerLab) -> Availability:
        return await helper.check_kernel_support(lab, *self.needs)

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        """Return the fault and its arguments for `chx hold`."""
        raise NotImplementedError

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> ShapingUndo:
        arguments = await self.build_arguments(lab, target, spec)
        seconds = int(spec.duration_s + helper.EXTRA_LIFETIME_S)
        return {**build_undo(target), "id": spec.id, "words": arguments, "seconds": seconds}

    async def apply(self, lab: DockerLab, undo: ShapingUndo) -> None:
        await helper.start_helper(lab, undo, undo["words"], helper.HelperSpec(network_of=undo["container"]))

    async def check_effect(self, lab: DockerLab, undo: ShapingUndo) -> str:
        absent_message = "no fault rules found in the target's namespace"
        lines = await held_fault.check_effect(lab, undo, _build_held_fault(undo), absent_message)
        return f"{self.spec.title.lower()} is active ({len(lines)} lines in the namespace of {undo['service']})"

    async def find_end(self, lab: DockerLab, undo: ShapingUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: ShapingUndo) -> None:
        if await helper.is_process_alive(lab, undo):
            await held_fault.revert(lab, undo, _build_held_fault(undo))
        else:
            await lab.engine.remove(helper.build_helper_name(undo["id"]))

    async def verify(self, lab: DockerLab, undo: ShapingUndo) -> list[Check]:
        facts = await require_instance(lab, undo)
        if facts.started_at != undo["started_at"] or not facts.running:
            raise TargetGoneError(
                f"{undo['name']} exited, which removed its namespace: {facts.state_text} (external cause)"
            )
        clean_message = f"no fault rules or qdiscs in {undo['service']}'s namespace"
        return await held_fault.verify(lab, undo, _build_held_fault(undo), clean_message)

    def describe_revert(self, undo: ShapingUndo) -> str:
        return f"removing this fault's iptables chain and qdisc from the network namespace of {undo['name']}"


def _build_held_fault(undo: ShapingUndo) -> HeldFault:
    spec = helper.HelperSpec(network_of=undo["container"])
    return HeldFault(show=("show", undo["id"]), revert=("undo", undo["id"]), spec=spec)


def _get_direction(spec: InjectionSpec) -> str:
    return _DIRECTION_WORDS[int(spec.params["direction"])]


def list_addresses(target: InstanceFacts, other_instances: Iterable[InstanceFacts], spec: InjectionSpec) -> list[str]:
    """Return the sorted IP addresses at which the target reaches the given instances.

    Raises PlatformError if there are none, if the address of an instance on another host is unknown, or if an address
    is shared with a container that should not be affected.
    """
    peers = [instance for instance in other_instances if instance.id != target.id]
    for peer in peers:
        if peer.running and peer.host != target.host and not _find_peer_ips(target, peer):
            raise EngineError(
                f"cannot partition {target.service} from {peer.service} on {peer.host}, whose address is unknown: "
                f"advertise an IP address, or add it to the extra_hosts of {target.service}"
            )

    addresses: set[str] = set()
    for peer in peers:
        addresses |= _find_peer_ips(target, peer)
    if not addresses:
        raise EngineError(f"no container to partition {target.service} from: none has an address on its networks")

    peer_ids = {peer.id for peer in peers}
    bystanders = [other for other in spec.others if other.id != target.id and other.id not in peer_ids]
    for bystander in bystanders:
        if shared_addresses := addresses & _find_peer_ips(target, bystander):
            raise EngineError(
                f"{target.service} reaches {bystander.service} at {min(shared_addresses)} too, so it would be "
                "partitioned as well"
            )
    return sorted(addresses)


def _find_peer_ips(target: InstanceFacts, peer: InstanceFacts) -> set[str]:
    """Return the IP addresses at which the target reaches another container.

    These are its addresses on shared networks. For a container on another host, they are its advertised addresses,
    resolved through the target's hosts file.
    """
    is_same_host = peer.host == target.host
    shared_addresses = set()
    for name, endpoint in peer.networks.items():
        if name not in target.networks:
            continue
        # Networks on different hosts can have the same name without being the same network.
        is_same_network = is_same_host or endpoint.get("NetworkID") == target.networks[name].get("NetworkID")
        address = read_ipv4_address(endpoint)
        if address and is_same_network:
            shared_addresses.add(address)
    if shared_addresses or is_same_host:
        return shared_addresses

    advertised_hosts = {get_host(address) for address in list_advertised_addresses(peer.command)}
    if not advertised_hosts:
        advertised_hosts = {peer.service}
    resolved_hosts = {target.extra_hosts.get(host, host) for host in advertised_hosts}
    return {host for host in resolved_hosts if is_ip_address(host) and host not in _LOCAL_ADDRESSES}


class Cut(NamespaceFault):
    """Partitions the target from one group of containers by dropping traffic for their addresses."""

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        direction = _get_direction(spec) if self.spec.kind == FaultType.ONE_WAY else "both"
        far_side = list_cut_off(self.spec.kind, target, spec)
        return ["drop", direction, ",".join(list_addresses(target, far_side, spec))]


class FirewallPartition(NamespaceFault):
    """Partitions with iptables rules, which keeps interfaces intact and the containers of a host or zone connected."""

    spec = FAULTS[FaultType.PARTITION].with_mechanism(
        "iptables DROP of all traffic except between the targets",
        signs="running but unreachable from outside; PD reports it after 10-20s",
    )

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        inside, _ = spec.split_by_domain()
        peers = [instance for instance in inside if instance.id != target.id]
        if not peers:
            return ["drop", "both", "all"]
        peer_addresses = list_addresses(target, peers, spec)
        return ["drop", "both", ",".join(exclude_addresses(peer_addresses))]


def exclude_addresses(addresses: Iterable[str]) -> list[str]:
    """Return CIDR blocks that cover every IPv4 address except these, smallest block first.

    The helper adds one firewall rule at a time. The smallest blocks contain the addresses of the neighboring
    containers, so this order cuts off those containers first.
    """
    blocks = [IPv4Network("0.0.0.0/0")]
    for address in addresses:
        excluded = ip_network(address)
        if not isinstance(excluded, IPv4Network):
            continue
        containing_blocks = [block for block in blocks if excluded.subnet_of(block)]
        for block in containing_blocks:
            blocks.remove(block)
            blocks += block.address_exclude(excluded)
    blocks.sort(key=lambda block: (-block.prefixlen, block))
    return [str(block) for block in blocks]


class PacketLoss(NamespaceFault):
    """Drops a percentage of packets at random."""

    needs: ClassVar[_Needs] = (any_of("iptables"), any_of("statistic"))
    spec = FAULTS[FaultType.LOSS].with_mechanism("iptables statistic match, random DROP")

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        return ["loss", _get_direction(spec), f"{spec.params['percent']:g}"]


class Latency(NamespaceFault):
    """Delays every packet that the target sends."""

    # Without netem, the fallback needs both NFQUEUE and Python.
    needs: ClassVar[_Needs] = (any_of("netem", "nfqueue"), any_of("netem", "python"))
    spec = FAULTS[FaultType.LATENCY].with_mechanism(
        "netem if available, otherwise an NFQUEUE delay helper (up to about 2,000 packets/s)"
    )

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        delay = spec.params["delay"]
        jitter = spec.params["jitter"]
        if await _has_netem(lab):
            return ["netem", "delay", f"{delay:g}ms", f"{jitter:g}ms"]
        return _build_nfqueue_arguments(delay, jitter_ms=jitter)


class Reorder(NamespaceFault):
    """Reorders packets by delaying most of them."""

    needs: ClassVar[_Needs] = Latency.needs
    spec = FAULTS[FaultType.REORDER].with_mechanism(
        "netem reorder if available, otherwise NFQUEUE delay of only some packets"
    )

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        percent = spec.params["percent"]
        delay = spec.params["delay"]
        if await _has_netem(lab):
            # With a correlation argument, netem reorders far fewer packets than requested.
            return ["netem", "delay", f"{delay:g}ms", "reorder", f"{percent:g}%"]
        return _build_nfqueue_arguments(delay, reorder_percent=percent)


class NetemOnly(NamespaceFault):
    """A percentage-based packet fault that requires netem. The fault name is also the netem option name."""

    needs: ClassVar[_Needs] = (any_of("netem"),)

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        return ["netem", str(self.spec.kind), f"{spec.params['percent']:g}%"]


class Bandwidth(NamespaceFault):
    """Limits the target's outbound bandwidth."""

    needs: ClassVar[_Needs] = (any_of("tbf"),)
    spec = FAULTS[FaultType.BANDWIDTH].with_mechanism("tc tbf on the target's egress")

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        return ["rate", f"{int(spec.params['rate'])}"]

    def predict_signs(self, cluster: Cluster, targets: Sequence[str], params: Mapping[str, float]) -> str:
        """Describe the expected symptoms, or say that none are expected if the current traffic is below the limit."""
        byte_rates = []
        for target in targets:
            container = cluster.instances.get(target)
            if container is not None and container.stats is not None:
                byte_rates.append(container.stats.tx_rate or 0.0)
        # Convert to kbit/s, the unit of the limit.
        sent_kbit = max(byte_rates, default=0.0) * 8 / 1000
        if 0 < sent_kbit < params["rate"]:
            return f"none currently: {' and '.join(targets)} sent {sent_kbit:,.0f} kbit/s, less than the cap"
        return super().predict_signs(cluster, targets, params)


class DnsFailure(NamespaceFault):
    """Blocks name resolution. Established connections are not affected."""

    spec = FAULTS[FaultType.DNS].with_mechanism("iptables DROP to the engine's resolver and to port 53")

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        return ["dns"]


class Flapping(NamespaceFault):
    """Toggles a partition faster than PD can report the store as Disconnected."""

    spec = FAULTS[FaultType.FLAPPING].with_mechanism("iptables DROP of all traffic, toggled by the helper")

    async def build_arguments(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> list[str]:
        return ["flap", f"{int(spec.params['on'])}", f"{int(spec.params['off'])}"]


def _build_nfqueue_arguments(delay_ms: float, *, jitter_ms: float = 0, reorder_percent: float = 0) -> list[str]:
    """Return the arguments for delaying packets without netem. `reorder_percent` of them skip the delay."""
    return ["delay", f"{delay_ms:g}", f"{jitter_ms:g}", f"{reorder_percent:g}"]


async def _has_netem(lab: DockerLab) -> bool:
    features = await helper.read_kernel_features(lab)
    return features is not None and "netem" in features.supported


SHAPING_KINDS: tuple[NamespaceFault, ...] = (
    Cut(FAULTS[FaultType.ISOLATE_PD].with_mechanism(_DROP_MECHANISM.format("every PD address"))),
    Cut(FAULTS[FaultType.ISOLATE_PEERS].with_mechanism(_DROP_MECHANISM.format("the other stores (or PD members)"))),
    Cut(FAULTS[FaultType.ISOLATE_CLIENTS].with_mechanism(_DROP_MECHANISM.format("the load generator"))),
    Cut(FAULTS[FaultType.ONE_WAY].with_mechanism("iptables DROP of one direction between the target and its peers")),
    Cut(
        FAULTS[FaultType.CUT_BETWEEN].with_mechanism(
            "iptables DROP in the target's namespace, to and from the far side"
        )
    ),
    PacketLoss(),
    Latency(),
    Reorder(),
    NetemOnly(FAULTS[FaultType.DUPLICATE].with_mechanism("tc netem duplicate")),
    NetemOnly(FAULTS[FaultType.CORRUPT].with_mechanism("tc netem corrupt")),
    Bandwidth(),
    DnsFailure(),
    Flapping(),
)
