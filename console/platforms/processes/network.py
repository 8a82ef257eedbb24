"""Network faults for one process on a shared host, implemented as an nftables table whose rules expire.

Ports and users cannot distinguish servers on the same host. A cgroup match covers the connections that a process opens
after the fault starts. Existing sockets stay in their original cgroup, so those are matched by port.
"""

from __future__ import annotations

import ipaddress
import zlib
from collections.abc import Iterator, Sequence
from enum import IntEnum
from importlib import resources
from shlex import quote
from typing import NamedTuple, NotRequired, TypedDict

from msgspec import Struct

from console.faults.kind import InjectionSpec, list_cut_off
from console.model.fault_catalogue import FAULTS
from console.model.platform import PLATFORM_PACKAGE, PlatformError
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import InstanceFacts
from console.tikv.address import split_address

from .control_groups import MOUNT, NAME_PREFIX, check_group
from .held_fault import DISSOLVE_GROUP, HostFault, HostUndo
from .lab import ProcessLab
from .shell import Shell

TABLE_PREFIX = "chaos_console_"
MARK_BASE = 0x43480000  # marks packets to delay; the low 16 bits hold the queue number
_GROUP_PREFIX = f"{NAME_PREFIX}net-"
_CUT_FAULTS = (FaultWord.ISOLATE_PD, FaultWord.ISOLATE_PEERS, FaultWord.ONE_WAY, FaultWord.CUT_BETWEEN)
_SOURCE = "s"  # as in `saddr` and `sport`
_DESTINATION = "d"
_SS_COLUMNS = 6  # state, two queues, local address, peer address and process
_DELAYER_PATH = "docker/nettools/chx-delay"  # shared with the Docker helper image
# Use a child cgroup, so the process keeps its limits and its unit. Faults share it, and the last one removes it.
_ENTER_GROUP = f"""find_group $pid ''
case $group in */{_GROUP_PREFIX}*) ;;
  *) group=$group/{_GROUP_PREFIX}$pid; mkdir -p "$group"; echo $pid >"$group/cgroup.procs";; esac
printf '%s\\n' "$group" "${{group#$root}}"
"""
_LIST_SOCKETS = """ss -tanp | grep -F ",pid=$pid,fd=" ||
{ echo "ss lists no sockets for PID $pid; in a container, root needs CAP_SYS_PTRACE to see them" >&2; exit 1; }"""
_LEAVE_GROUPS = f"""{DISSOLVE_GROUP}if [ -d $unified ] && ! nft list tables | grep -q {TABLE_PREFIX}; then
find $unified -type d -name '{_GROUP_PREFIX}*' -prune -print |
while read -r made; do dissolve "$made" "${{made%/*}}"; done
fi"""
# iptables creates the mangle table with its first rule and never removes it. Another delay may have created it.
_LIST_NEW_TABLES = f"""for family in ip ip6; do
if ! rules=$(nft list table $family mangle 2>/dev/null); then echo $family
else case $rules in *{MARK_BASE >> 16:#x}*) echo $family;; esac; fi; done"""
_REMOVE_EMPTY_TABLE = """if rules=$(nft list table {family} mangle 2>/dev/null) &&
! printf '%s\\n' "$rules" | grep -Evq '^[[:space:]]*(table |chain |type .* policy accept;$|}}$|$)'
then nft delete table {family} mangle; fi
"""
_TRY_MATCH = """[ -e $unified/cgroup.procs ] || { echo 'cgroup v2 is not mounted'; exit; }
nft -c 'add table inet trial; add chain inet trial c; add rule inet trial c socket cgroupv2 level 0 "/"' 2>/dev/null ||
echo 'cgroup matching requires Linux 5.13 and nftables 0.9.9'"""


class Direction(IntEnum):
    """The values of the `direction` fault parameter."""

    INBOUND = 0
    OUTBOUND = 1
    BOTH = 2


class Endpoint(NamedTuple):
    """One end of a TCP connection."""

    ip: str  # empty matches any address
    port: int


class Connection(NamedTuple):
    """An outgoing TCP connection of a process."""

    own: Endpoint
    peer: Endpoint


class Phase(NamedTuple):
    """A period during which a fault is either active or inactive."""

    ends_s: int  # measured from the start of the fault
    is_in_force: bool


class Sockets(Struct, frozen=True):
    """The sockets of a process, in a form that nftables can match."""

    match: str  # the expression that matches its future sockets
    listening: frozenset[Endpoint]
    outgoing: frozenset[Connection]


class Exemptions(Struct, frozen=True):
    """The nftables rules that keep a partitioned host or zone connected internally."""

    marking: tuple[str, ...] = ()  # these run before the chains of every fault
    accepting: tuple[str, ...] = ()  # these run before this fault's matches


class Sender(TypedDict):
    """A process whose connections are matched."""

    host: str
    pid: int
    dials: list[str]  # the peer addresses that it connects to
    has_groups: bool  # whether its host supports cgroup matching


class InternalTraffic(TypedDict):
    """The traffic between the servers of a partitioned host or zone, which is not dropped."""

    mark: int  # the conntrack mark that all targets of the request put on their connections to each other
    dials: list[str]  # the addresses of the other targets
    hosts: list[str]  # the other hosts of the zone; marks do not cross hosts, so these are matched by address


class NetworkUndo(HostUndo):
    """The revert plan of a network fault."""

    senders: list[Sender]
    params: dict[str, float]
    internal: NotRequired[InternalTraffic]
    new_tables: NotRequired[list[str]]  # the families whose `mangle` table is created by a delay


class NetworkFault(HostFault[NetworkUndo]):
    """A partition, flapping, packet loss or latency fault that affects only one process's connections."""

    def __init__(self, word: FaultWord, mechanism: str, about: str = "") -> None:
        super().__init__(FAULTS[word].with_mechanism(mechanism, about=about))
        self.needs = ("root", "nftables", "queue") if word is FaultWord.LATENCY else ("root", "nftables")

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> NetworkUndo:
        word = self.spec.kind
        is_cut = word in _CUT_FAULTS
        others = list_cut_off(word, target, spec) if is_cut else spec.others
        if not others:
            raise PlatformError(f"no server to partition {target.service} from")
        # Only the host that opens a connection knows which process it belongs to, so the rules go on that host.
        is_one_way = word == FaultWord.ONE_WAY
        is_inbound = is_one_way and spec.params.get("direction") == Direction.INBOUND
        pairs: list[tuple[InstanceFacts, Sequence[InstanceFacts]]] = []  # a sender, and the servers that it dials
        if not is_inbound:
            pairs.append((target, others))
        if is_inbound or (is_cut and not is_one_way):
            pairs += [
                (other_instance, [target])
                for other_instance in others
                if other_instance.role is target.role and other_instance.running
            ]
        senders: list[Sender] = [
            {
                "host": sender.host,
                "pid": sender.pid,
                "dials": [address for peer in peers for address in lab.get_instance(peer.id).dialled],
                "has_groups": await _check_groups(lab, sender, spec.others),
            }
            for sender, peers in pairs
        ]
        hosts = sorted({str(sender["host"]) for sender in senders})
        plan: NetworkUndo = {
            **self.plan_timer(target, spec),
            "hosts": hosts,
            "senders": senders,
            "params": dict(spec.params),
        }
        if word == FaultWord.PARTITION and len(spec.split_by_domain()[0]) > 1:
            plan["internal"] = _plan_internal_traffic(lab, target, spec)
        if word == FaultWord.LATENCY:
            plan["new_tables"] = (await lab.get_shell(target.host).run(_LIST_NEW_TABLES, as_root=True)).split()
        return plan

    async def apply_on(self, shell: Shell, undo: NetworkUndo) -> None:
        default_direction = Direction.OUTBOUND if self.spec.kind == FaultWord.LATENCY else Direction.BOTH
        direction = undo["params"].get("direction", default_direction)
        sent_rules: list[str] = []
        received_rules: list[str] = []
        exemptions = Exemptions()
        for sender in undo["senders"]:
            if sender["host"] != shell.host:
                continue
            dial_addresses = await _resolve(shell, sender["dials"])
            sockets = await _read_sockets(shell, sender)
            if "internal" in undo:
                exemptions = await _build_exemptions(shell, sockets, undo["internal"])
            if self.spec.kind in _CUT_FAULTS:
                sent_rules += _match_connections(sockets, dial_addresses)
                continue
            if direction != Direction.INBOUND:
                sent_rules += _match_all(sockets, dial_addresses, own_side=_SOURCE, peer_side=_DESTINATION)
            if direction != Direction.OUTBOUND:
                received_rules += _match_all(sockets, dial_addresses, own_side=_DESTINATION, peer_side=_SOURCE)
        table = _format_table(
            undo["id"], self._choose_action(undo), self._list_phases(undo), sent_rules, received_rules, exemptions
        )
        queue_script = "".join(f"{command}\n" for command in self._list_queue_rules(undo, "-I"))
        await shell.run(f"{queue_script}printf %s {quote(table)} | nft -f -", as_root=True)

    def _choose_action(self, undo: NetworkUndo) -> str:
        if self.spec.kind == FaultWord.LOSS:
            return f"numgen random mod 1000 < {round(10 * undo['params']['percent'])} drop"
        return f"meta mark set {MARK_BASE + _choose_queue(undo)}" if self.spec.kind == FaultWord.LATENCY else "drop"

    def _list_phases(self, undo: NetworkUndo) -> list[Phase]:
        total_s = undo["seconds"]
        if self.spec.kind != FaultWord.FLAPPING:
            return [Phase(total_s, is_in_force=True)]
        on_s = int(undo["params"]["on"])
        off_s = int(undo["params"]["off"])
        phases = []
        for start_s in range(0, total_s, on_s + off_s):
            phases.append(Phase(min(start_s + on_s, total_s), is_in_force=True))
            phases.append(Phase(min(start_s + on_s + off_s, total_s), is_in_force=False))
        return phases

    def _list_queue_rules(self, undo: NetworkUndo, verb: str) -> list[str]:
        """Return the iptables commands for the delay queue. Packets bypass the queue if nothing is reading it."""
        if self.spec.kind != FaultWord.LATENCY:
            return []
        queue = _choose_queue(undo)
        is_ipv6 = "[" in undo["container"]  # a server ID contains its address
        tools = ("iptables", "ip6tables") if is_ipv6 else ("iptables",)
        rule = f"POSTROUTING -m mark --mark {MARK_BASE + queue} -j NFQUEUE --queue-num {queue} --queue-bypass"
        return [f"{tool} -w -t mangle {verb} {rule}" for tool in tools]

    def build_helper(self, undo: NetworkUndo) -> str:
        if self.spec.kind != FaultWord.LATENCY:
            return ""
        program = (resources.files(PLATFORM_PACKAGE) / _DELAYER_PATH).read_text()
        params = undo["params"]
        return f"python3 -I -c {quote(program)} {_choose_queue(undo)} {params['delay']:g} {params['jitter']:g} 0"

    def build_undoing(self, undo: NetworkUndo) -> str:
        table = f"table inet {quote(TABLE_PREFIX + undo['id'])}"
        rules = zip(self._list_queue_rules(undo, "-C"), self._list_queue_rules(undo, "-D"), strict=True)
        unqueue_script = "".join(f"if {check} 2>/dev/null; then {delete}; fi\n" for check, delete in rules)
        clear_script = "".join(_REMOVE_EMPTY_TABLE.format(family=quote(f)) for f in undo.get("new_tables", ()))
        return f"nft add {table} ';' delete {table}\n{unqueue_script}{clear_script}{_LEAVE_GROUPS}"

    def build_showing(self, undo: NetworkUndo) -> str:
        return f'tables=$(nft list tables); echo "$tables" | grep {quote(TABLE_PREFIX + undo["id"])} || :'

    def describe_revert(self, undo: NetworkUndo) -> str:
        return f"removing this fault's nftables table; the kernel also expires it after {undo['seconds']}s"


def _choose_queue(undo: NetworkUndo) -> int:
    return int(undo["id"], 16) % (1 << 16)


async def find_match_obstacle(shell: Shell) -> str | None:
    """Return why nftables cannot match by cgroup on a host, or None if it can. Raises PlatformError."""
    return (await shell.run(_TRY_MATCH, as_root=True)).strip() or None


async def _check_groups(lab: ProcessLab, sender: InstanceFacts, other_instances: Sequence[InstanceFacts]) -> bool:
    """Return whether a server's sockets can be matched by cgroup. If not, they are matched by user.

    Raises PlatformError if cgroup matching is unavailable and the server shares its host.
    """
    shell = lab.get_shell(sender.host)
    obstacle = await find_match_obstacle(shell)
    if obstacle is None:
        check_group((await shell.run(f"find_group {sender.pid:d} ''; printf %s \"$group\"")) or MOUNT)
        return True
    if not sender.host or sum(other_instance.host == sender.host for other_instance in other_instances) > 1:
        raise PlatformError(f"{sender.service} is on a shared host, and its connections cannot be isolated: {obstacle}")
    return False


def _plan_internal_traffic(lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> InternalTraffic:
    inside, outside = spec.split_by_domain()
    shared_hosts = {target.host, *(each.host for each in outside)}
    peers = [each for each in inside if each.id != target.id]
    remote_peers = [each for each in peers if each.host not in shared_hosts]
    return {
        "mark": zlib.crc32(",".join(sorted(each.id for each in inside)).encode()) or 1,
        "dials": [address for peer in peers for address in lab.get_instance(peer.id).dialled],
        "hosts": [address for peer in remote_peers for address in lab.get_instance(peer.id).dialled],
    }


async def _build_exemptions(shell: Shell, sockets: Sockets, internal: InternalTraffic) -> Exemptions:
    """Mark the process's connections to the other targets, and accept every connection with that mark.

    The listening side cannot identify the process that connected, so it relies on the mark from the dialing side.
    """
    mark = f"{internal['mark']:#x}"
    peers = await _resolve(shell, internal["dials"])
    matches = list(_match_connections(sockets, peers))
    for own, peer in sorted(sockets.outgoing):
        if peer in peers:  # The peer may send the next packet of an open connection.
            matches.append(f"{_match_endpoint(_SOURCE, peer)} {_match_endpoint(_DESTINATION, own)}")

    accepting = [f"ct mark {mark} accept"]
    remote_endpoints = await _resolve(shell, internal["hosts"]) if internal["hosts"] else set()
    for ip in sorted({endpoint.ip for endpoint in remote_endpoints}):
        # Loopback addresses are on the same machine, where all connections share one source address.
        if not ipaddress.ip_address(ip).is_loopback:
            family = "ip6" if ":" in ip else "ip"
            accepting += [f"{family} saddr {ip} accept", f"{family} daddr {ip} accept"]
    return Exemptions(tuple(f"{match} ct mark set {mark}" for match in matches), tuple(accepting))


async def _resolve(shell: Shell, addresses: Sequence[str]) -> set[Endpoint]:
    """Resolve addresses to endpoints, using the given host's resolver."""
    ports: dict[str, list[int]] = {}
    for host, port in map(split_address, addresses):
        ports.setdefault(host, []).append(port or 0)
    output = await shell.run("".join(f"echo $(getent -- ahosts {quote(host)} | cut -d' ' -f1)\n" for host in ports))
    resolved_hosts = dict(zip(ports, output.splitlines(), strict=False))
    endpoints: set[Endpoint] = set()
    for host in ports:
        ips = {ip for word in (host, *resolved_hosts.get(host, "").split()) if (ip := _parse_ip(word))}
        if not ips:
            raise PlatformError(f"{shell.title} cannot resolve {host}")
        endpoints |= {Endpoint(ip, port) for ip in ips for port in ports[host]}
    return endpoints


async def _read_sockets(shell: Shell, sender: Sender) -> Sockets:
    """Return a process's sockets.

    If cgroup matching is supported, the process is first moved to a new cgroup. Sockets that it opens later are then
    matched by cgroup, so none is missed.
    """
    identity_script = _ENTER_GROUP if sender["has_groups"] else "stat -c %u /proc/$pid; echo\n"
    output = await shell.run(f"pid={sender['pid']:d}\n{identity_script}{_LIST_SOCKETS}", as_root=True)
    owner, _, rest = output.partition("\n")  # the cgroup directory, or the UID
    path, _, table = rest.partition("\n")  # the cgroup path relative to its root
    if sender["has_groups"]:
        group = check_group(owner).removeprefix(f"{MOUNT}/")
        match = f'socket cgroupv2 level {path.count("/")} "{group}"'
    elif owner.isdecimal():
        match = f"meta skuid {owner}"
    else:
        raise PlatformError(f"cannot match traffic by process owner on {shell.title}")
    return _parse_sockets(match, table)


def _parse_sockets(match: str, table: str) -> Sockets:
    """Parse `ss` output. Connections on one of the process's listening ports are incoming, and are skipped."""
    listening_ports = set()
    connections = set()
    for row in map(str.split, table.split("\n")):
        if len(row) < _SS_COLUMNS:
            continue
        state, _, _, own, peer, *_ = row
        if state == "LISTEN":
            listening_ports.add(_parse_endpoint(own))
        else:
            connections.add(Connection(_parse_endpoint(own), _parse_endpoint(peer)))
    served_ports = {endpoint.port for endpoint in listening_ports}
    outgoing_connections = (c for c in connections if c.own.port not in served_ports and c.peer.port)
    return Sockets(match, frozenset(listening_ports), frozenset(outgoing_connections))


def _parse_ip(text: str) -> str:
    """Return a normalized IP address, or an empty string for a wildcard or invalid address."""
    try:
        address = ipaddress.ip_address(text.partition("%")[0].strip("[]"))
    except ValueError:
        return ""
    return "" if address.is_unspecified else str(getattr(address, "ipv4_mapped", None) or address)


def _parse_endpoint(text: str) -> Endpoint:
    host, _, port = text.rpartition(":")
    return Endpoint(_parse_ip(host), int(port) if port.isdecimal() else 0)


def _match_endpoint(side: str, endpoint: Endpoint) -> str:
    by_port = f"tcp {side}port {endpoint.port}"
    if not endpoint.ip:
        return by_port
    family = "ip6" if ":" in endpoint.ip else "ip"
    return f"{family} {side}addr {endpoint.ip} {by_port}"


def _match_connections(sockets: Sockets, dialled_endpoints: set[Endpoint]) -> Iterator[str]:
    """Yield match expressions for the packets that a process sends on its connections to the given endpoints."""
    yield from (f"{_match_endpoint(_DESTINATION, peer)} {sockets.match}" for peer in sorted(dialled_endpoints))
    for own_endpoint, peer in sorted(sockets.outgoing):
        if peer in dialled_endpoints:
            yield f"{_match_endpoint(_SOURCE, own_endpoint)} {_match_endpoint(_DESTINATION, peer)}"


def _match_all(sockets: Sockets, dialled_endpoints: set[Endpoint], own_side: str, peer_side: str) -> Iterator[str]:
    """Yield match expressions for all of a process's packets in one direction.

    Incoming packets cannot be matched by user.
    """
    yield from (_match_endpoint(own_side, own_endpoint) for own_endpoint in sorted(sockets.listening))
    if own_side == _SOURCE or not sockets.match.startswith("meta"):
        yield from (f"{_match_endpoint(peer_side, peer)} {sockets.match}" for peer in sorted(dialled_endpoints))
    for own_endpoint, peer in sorted(sockets.outgoing):
        yield f"{_match_endpoint(own_side, own_endpoint)} {_match_endpoint(peer_side, peer)}"


def _format_table(
    injection: str,
    action: str,
    phases: Sequence[Phase],
    outgoing_rules: Sequence[str],
    incoming_rules: Sequence[str],
    exemptions: Exemptions,
) -> str:
    """Return the nftables table for a fault.

    Each phase is a set with one element that expires when the phase ends. The first nonempty set determines the
    verdict, and nothing matches after the last one. The kernel therefore ends the fault even if the console and the
    timer are gone.
    """
    lines = [f"table inet {TABLE_PREFIX}{injection} {{", f"chain hit {{ {action}; }}"]
    for number, phase in enumerate(phases):
        elements = f"elements = {{ tcp timeout {phase.ends_s}s }}"
        lines.append(f"set phase{number} {{ type inet_proto; flags timeout; {elements}; }}")
    if exemptions.marking:
        lines += ["chain mark_internal {", "type filter hook output priority -6; policy accept;"]
        lines += [*exemptions.marking, "}"]
    for hook, matches in (("output", outgoing_rules), ("input", incoming_rules)):
        lines += [f"chain choose_{hook} {{", *exemptions.accepting, *(f"{match} goto hit" for match in matches), "}"]
        lines += [f"chain on_{hook} {{", f"type filter hook {hook} priority -5; policy accept;"]
        for number, phase in enumerate(phases):
            verdict = f"goto choose_{hook}" if phase.is_in_force else "accept"
            lines.append(f"meta l4proto @phase{number} {verdict}")
        lines.append("}")
    return "\n".join([*lines, "}", ""])


_DROP_MECHANISM = "nftables drops {}, matched by cgroup and ports"
NETWORK_KINDS = (
    NetworkFault(
        FaultWord.PARTITION,
        _DROP_MECHANISM.format("all packets of the process"),
        "Partitions the process; others on its host are unaffected.",
    ),
    NetworkFault(FaultWord.ISOLATE_PD, _DROP_MECHANISM.format("its traffic to PD")),
    NetworkFault(FaultWord.ISOLATE_PEERS, _DROP_MECHANISM.format("its peer connections")),
    NetworkFault(FaultWord.ONE_WAY, _DROP_MECHANISM.format("connections opened by one side")),
    NetworkFault(FaultWord.CUT_BETWEEN, _DROP_MECHANISM.format("its connections with the far side")),
    NetworkFault(FaultWord.LOSS, _DROP_MECHANISM.format("a percentage of its packets")),
    NetworkFault(FaultWord.FLAPPING, _DROP_MECHANISM.format("all its packets intermittently")),
    NetworkFault(
        FaultWord.LATENCY,
        "nftables marks outbound packets and a helper delays them (up to about 2,000 packets/s)",
        "Adds egress latency and jitter.",
    ),
)
