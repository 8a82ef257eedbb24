"""Network faults for one process on a shared host, implemented as an nftables table whose rules expire.

Ports and users cannot distinguish servers on the same host. A cgroup match covers the connections that a process opens
after the fault starts. Existing sockets stay in their original cgroup, so those are matched by port.

The faults on a host share those cgroups and the `mangle` table, and the last revert removes them. A host lock keeps
that cleanup apart from the first step of an injection, which creates an empty table to show that they are in use. A
revert removes its own rules without the lock. If the lock stays busy, an injection fails, and cleanup is left to the
next revert.
"""

import ipaddress
import zlib
from collections.abc import Iterable, Sequence
from enum import IntEnum
from importlib import resources
from shlex import quote
from typing import NotRequired, TypedDict

from console.faults.kind import InjectionSpec, list_cut_off
from console.model.fault_types import FAULTS
from console.model.platform import PLATFORM_PACKAGE, PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.processes.lab import ProcessLab
from console.platforms.processes.shell import Shell
from console.tikv.address import split_address

from .control_groups import MOUNT, NAME_PREFIX, check_group
from .host_fault import DISSOLVE_GROUP, HostFault, HostUndo
from .nft_rules import (
    DESTINATION,
    SOURCE,
    TABLE_PREFIX,
    Connection,
    Endpoint,
    Exemptions,
    Phase,
    Sockets,
    format_table,
    match_all,
    match_connections,
    match_endpoint,
)

MARK_BASE = 0x43480000  # marks packets to delay; the low 16 bits hold the queue number
INJECT_LOCK_TIMEOUT_S = 5
CLEANUP_LOCK_TIMEOUT_S = 2
_GROUP_PREFIX = f"{NAME_PREFIX}net-"
_CUT_FAULTS = (FaultType.ISOLATE_PD, FaultType.ISOLATE_PEERS, FaultType.ONE_WAY, FaultType.CUT_BETWEEN)
_SS_COLUMNS = 6  # state, two queues, local address, peer address and process
_DELAYER_PATH = "docker/nettools/chx-delay"  # shared with the Docker helper image

# In the scripts below, doubled braces are literal ones. shell.py defines $unified, the cgroup v2 mount, and
# `find_group`, which sets $group to a process's cgroup and $root to the root of its hierarchy.

# Runs `{script}` with the host lock, or else `{on_timeout}`. Locking a directory needs no disk space and leaves no
# file, and the kernel releases the lock if the script dies.
_WITH_HOST_LOCK = """(
if flock -w {timeout_s} 9; then
{script}
else
{on_timeout}
fi
) 9</sys/fs/cgroup"""
_FAIL_AS_LOCKED = "echo 'another process holds the lock on /sys/fs/cgroup; retry, or see `lslocks`' >&2; exit 1"
# Moves process $pid to a child cgroup, so that it keeps its limits and its unit. Faults share that cgroup, and the last
# one removes it. Prints two lines: the cgroup's directory, and its path below the root.
_ENTER_GROUP = f"""find_group $pid ''
case $group in
  */{_GROUP_PREFIX}*) ;;
  *)
    group=$group/{_GROUP_PREFIX}$pid
    mkdir -p "$group"
    echo $pid >"$group/cgroup.procs"
    ;;
esac
printf '%s\\n' "$group" "${{group#$root}}"
"""
# Prints two lines: the UID of process $pid, and an empty one.
_PRINT_UID = "stat -c %u /proc/$pid; echo\n"
# Prints the `ss` rows of process $pid.
_LIST_SOCKETS = """ss -tanp | grep -F ",pid=$pid,fd=" || {
  echo "ss lists no sockets for PID $pid; in a container, root needs CAP_SYS_PTRACE to see them" >&2
  exit 1
}"""
# Once no fault has an nftables table, moves the processes in each `_ENTER_GROUP` cgroup back to its parent.
_LEAVE_GROUPS = f"""{DISSOLVE_GROUP}
if [ -d $unified ] && tables=$(nft list tables) && ! echo "$tables" | grep -q {TABLE_PREFIX}; then
  find $unified -type d -name '{_GROUP_PREFIX}*' -prune -print |
    while read -r child; do dissolve "$child" "${{child%/*}}"; done
fi"""
# iptables creates the mangle table with its first rule and never removes it. This prints the families whose table the
# revert may remove: it does not exist yet, or it has the mark of another delay, which may have created it.
_LIST_NEW_TABLES = f"""for family in ip ip6; do
  if ! rules=$(nft list table $family mangle 2>/dev/null); then
    echo $family
  else
    case $rules in *{MARK_BASE >> 16:#x}*) echo $family;; esac
  fi
done"""
# Removes the mangle table of `{family}` if it has no rules, that is, if its listing has only table and chain headers,
# accept policies, closing braces and blank lines.
_REMOVE_EMPTY_TABLE = """if rules=$(nft list table {family} mangle 2>/dev/null) &&
  ! printf '%s\\n' "$rules" | grep -Evq '^[[:space:]]*(table |chain |type .* policy accept;$|}}$|$)'
then
  nft delete table {family} mangle
fi
"""
# Prints why nftables cannot match by cgroup, or nothing if it can. `nft -c` only checks the rule.
_CHECK_CGROUP_MATCH = """[ -e $unified/cgroup.procs ] || { echo 'cgroup v2 is not mounted'; exit; }
nft -c 'add table inet trial; add chain inet trial c; add rule inet trial c socket cgroupv2 level 0 "/"' 2>/dev/null ||
  echo 'cgroup matching requires Linux 5.13 and nftables 0.9.9'"""


class Direction(IntEnum):
    """The values of the `direction` fault parameter."""

    INBOUND = 0
    OUTBOUND = 1
    BOTH = 2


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
    # The `host:port` addresses of the targets on other hosts. Marks do not cross hosts, so these are matched by IP.
    hosts: list[str]


class NetworkUndo(HostUndo):
    senders: list[Sender]
    params: dict[str, float]
    internal: NotRequired[InternalTraffic]
    new_tables: NotRequired[list[str]]  # the families whose `mangle` table is created by a delay


class NetworkFault(HostFault[NetworkUndo]):
    """A partition, flapping, packet loss or latency fault that affects only one process's connections."""

    def __init__(self, fault_type: FaultType, mechanism: str, about: str = "") -> None:
        super().__init__(FAULTS[fault_type].with_mechanism(mechanism, about=about))
        self.needs = ("root", "nftables", "queue") if fault_type is FaultType.LATENCY else ("root", "nftables")

    async def plan(self, lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> NetworkUndo:
        fault_type = self.spec.kind
        senders = await _plan_senders(lab, fault_type, target, spec)
        hosts = sorted({str(sender["host"]) for sender in senders})
        plan: NetworkUndo = {
            **self.plan_common_keys(target, spec),
            "hosts": hosts,
            "senders": senders,
            "params": dict(spec.params),
        }
        if fault_type == FaultType.PARTITION:
            inside, _ = spec.split_by_domain()
            if len(inside) > 1:
                plan["internal"] = _plan_internal_traffic(lab, target, spec)
        if fault_type == FaultType.LATENCY:
            plan["new_tables"] = (await lab.get_shell(target.host).run(_LIST_NEW_TABLES, as_root=True)).split()
        return plan

    async def apply_on(self, shell: Shell, undo: NetworkUndo) -> None:
        await shell.run(self._build_claim_script(undo), as_root=True)
        default_direction = Direction.OUTBOUND if self.spec.kind == FaultType.LATENCY else Direction.BOTH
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
                sent_rules += match_connections(sockets, dial_addresses)
                continue
            if direction != Direction.INBOUND:
                sent_rules += match_all(sockets, dial_addresses, own_side=SOURCE, peer_side=DESTINATION)
            if direction != Direction.OUTBOUND:
                received_rules += match_all(sockets, dial_addresses, own_side=DESTINATION, peer_side=SOURCE)

        table = format_table(
            undo["id"], self._choose_action(undo), self._list_phases(undo), sent_rules, received_rules, exemptions
        )
        await shell.run(f"printf %s {quote(table)} | nft -f -", as_root=True)

    def _build_claim_script(self, undo: NetworkUndo) -> str:
        """Return a script that keeps other reverts from removing what this fault shares. It affects no traffic."""
        # A queued packet skips the rest of its table, so the rule goes after the host's own rules.
        commands = [f"nft add table inet {quote(TABLE_PREFIX + undo['id'])}", *self._list_queue_commands(undo, "-A")]
        return _WITH_HOST_LOCK.format(
            timeout_s=INJECT_LOCK_TIMEOUT_S, script="\n".join(commands), on_timeout=_FAIL_AS_LOCKED
        )

    def _choose_action(self, undo: NetworkUndo) -> str:
        if self.spec.kind == FaultType.LOSS:
            return f"numgen random mod 1000 < {round(10 * undo['params']['percent'])} drop"
        if self.spec.kind == FaultType.LATENCY:
            return f"meta mark set {MARK_BASE + _choose_queue(undo)}"
        return "drop"

    def _list_phases(self, undo: NetworkUndo) -> list[Phase]:
        total_s = undo["seconds"]
        if self.spec.kind != FaultType.FLAPPING:
            return [Phase(total_s, is_in_force=True)]
        on_s = int(undo["params"]["on"])
        off_s = int(undo["params"]["off"])
        phases = []
        for start_s in range(0, total_s, on_s + off_s):
            phases.append(Phase(min(start_s + on_s, total_s), is_in_force=True))
            phases.append(Phase(min(start_s + on_s + off_s, total_s), is_in_force=False))
        return phases

    def _list_queue_commands(self, undo: NetworkUndo, verb: str) -> list[str]:
        """Return the iptables commands for the delay queue. Packets bypass the queue if nothing is reading it.

        Args:
            verb: `-A` to append the rule, `-C` to check for it, or `-D` to delete it.
        """
        if self.spec.kind != FaultType.LATENCY:
            return []
        queue = _choose_queue(undo)
        is_ipv6 = "[" in undo["container"]  # a server ID contains its address
        tools = ("iptables", "ip6tables") if is_ipv6 else ("iptables",)
        rule = f"POSTROUTING -m mark --mark {MARK_BASE + queue} -j NFQUEUE --queue-num {queue} --queue-bypass"
        return [f"{tool} -w -t mangle {verb} {rule}" for tool in tools]

    def build_helper(self, undo: NetworkUndo) -> str:
        if self.spec.kind != FaultType.LATENCY:
            return ""
        program = (resources.files(PLATFORM_PACKAGE) / _DELAYER_PATH).read_text()
        params = undo["params"]
        reorder_percent = 0
        arguments = f"{_choose_queue(undo)} {params['delay']:g} {params['jitter']:g} {reorder_percent}"
        return f"python3 -I -c {quote(program)} {arguments}"

    def build_revert_script(self, undo: NetworkUndo) -> str:
        table = f"table inet {quote(TABLE_PREFIX + undo['id'])}"
        rules = zip(self._list_queue_commands(undo, "-C"), self._list_queue_commands(undo, "-D"), strict=True)
        unqueue_script = "".join(f"if {check} 2>/dev/null; then {delete}; fi\n" for check, delete in rules)
        new_tables = undo.get("new_tables", ())
        clear_script = "".join(_REMOVE_EMPTY_TABLE.format(family=quote(family)) for family in new_tables)
        # Only the cleanup waits for the lock. What it removes affects no traffic, so it is skipped on a timeout.
        cleanup_script = _WITH_HOST_LOCK.format(
            timeout_s=CLEANUP_LOCK_TIMEOUT_S, script=clear_script + _LEAVE_GROUPS, on_timeout=":"
        )
        # Adding the table first lets the delete succeed if the table does not exist.
        return f"nft add {table} ';' delete {table}\n{unqueue_script}{cleanup_script}"

    def build_check_script(self, undo: NetworkUndo) -> str:
        return f'tables=$(nft list tables); echo "$tables" | grep {quote(TABLE_PREFIX + undo["id"])} || :'

    def describe_revert(self, undo: NetworkUndo) -> str:
        return f"removing this fault's nftables table; the kernel also expires it after {undo['seconds']}s"


def _choose_queue(undo: NetworkUndo) -> int:
    return int(undo["id"], 16) % (1 << 16)


async def _plan_senders(lab: ProcessLab, fault_type: str, target: InstanceFacts, spec: InjectionSpec) -> list[Sender]:
    """Return the processes whose connections must be matched. Raises PlatformError.

    Only the host that opens a connection knows which process it belongs to, so the rules go on that host.
    """
    is_cut = fault_type in _CUT_FAULTS
    others = list_cut_off(fault_type, target, spec) if is_cut else spec.others
    if not others:
        raise PlatformError(f"no server to partition {target.service} from")

    if fault_type == FaultType.ONE_WAY:
        matches_inbound = spec.params.get("direction") == Direction.INBOUND
        matches_outbound = not matches_inbound
    else:
        matches_inbound = is_cut
        matches_outbound = True

    senders = []
    if matches_outbound:
        senders.append(await _plan_sender(lab, target, others, spec))
    if matches_inbound:
        for other in others:
            if other.role is target.role and other.running:
                senders.append(await _plan_sender(lab, other, [target], spec))
    return senders


async def _plan_sender(
    lab: ProcessLab, sender: InstanceFacts, peers: Sequence[InstanceFacts], spec: InjectionSpec
) -> Sender:
    return {
        "host": sender.host,
        "pid": sender.pid,
        "dials": _list_advertised_addresses(lab, peers),
        "has_groups": await _can_match_by_cgroup(lab, sender, spec.others),
    }


def _list_advertised_addresses(lab: ProcessLab, servers: Iterable[InstanceFacts]) -> list[str]:
    addresses: list[str] = []
    for server in servers:
        addresses += lab.get_instance(server.id).dialled
    return addresses


async def find_match_obstacle(shell: Shell) -> str | None:
    """Return why nftables cannot match by cgroup on a host, or None if it can. Raises PlatformError."""
    return (await shell.run(_CHECK_CGROUP_MATCH, as_root=True)).strip() or None


async def _can_match_by_cgroup(
    lab: ProcessLab, sender: InstanceFacts, other_instances: Sequence[InstanceFacts]
) -> bool:
    """Return whether a server's sockets can be matched by cgroup. If not, they are matched by user.

    Raises PlatformError if cgroup matching is unavailable and the server shares its host.
    """
    shell = lab.get_shell(sender.host)
    obstacle = await find_match_obstacle(shell)
    if obstacle is None:
        group = await shell.run(f"find_group {sender.pid:d} ''; printf %s \"$group\"")
        check_group(group or MOUNT)
        return True
    servers_on_host = sum(other.host == sender.host for other in other_instances)
    is_local = not sender.host
    if is_local or servers_on_host > 1:
        raise PlatformError(f"{sender.service} is on a shared host, and its connections cannot be isolated: {obstacle}")
    return False


def _plan_internal_traffic(lab: ProcessLab, target: InstanceFacts, spec: InjectionSpec) -> InternalTraffic:
    inside, outside = spec.split_by_domain()
    shared_hosts = {target.host, *(server.host for server in outside)}
    peers = [server for server in inside if server.id != target.id]
    remote_peers = [peer for peer in peers if peer.host not in shared_hosts]
    inside_ids = ",".join(sorted(server.id for server in inside))
    return {
        "mark": zlib.crc32(inside_ids.encode()) or 1,  # 0 means unmarked
        "dials": _list_advertised_addresses(lab, peers),
        "hosts": _list_advertised_addresses(lab, remote_peers),
    }


async def _build_exemptions(shell: Shell, sockets: Sockets, internal: InternalTraffic) -> Exemptions:
    """Build the rules that keep the targets of a host or zone partition connected to each other.

    The rules mark the process's connections to the other targets, and accept every connection with that mark. The
    listening side cannot identify the process that connected, so it relies on the mark from the connecting side.
    """
    mark = f"{internal['mark']:#x}"
    peers = await _resolve(shell, internal["dials"])
    matches = list(match_connections(sockets, peers))
    for own, peer in sorted(sockets.outgoing):
        if peer in peers:  # The peer may send the next packet of an open connection.
            matches.append(f"{match_endpoint(SOURCE, peer)} {match_endpoint(DESTINATION, own)}")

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
    ports_by_host: dict[str, list[int]] = {}
    for host, port in map(split_address, addresses):
        ports_by_host.setdefault(host, []).append(port or 0)
    # The script prints one line of IP addresses for each host.
    script = "".join(f"echo $(getent -- ahosts {quote(host)} | cut -d' ' -f1)\n" for host in ports_by_host)
    output = await shell.run(script)
    line_by_host = dict(zip(ports_by_host, output.splitlines(), strict=False))

    endpoints: set[Endpoint] = set()
    for host, ports in ports_by_host.items():
        candidates = [host, *line_by_host.get(host, "").split()]  # the host may itself be an IP address
        ips = {_parse_ip(candidate) for candidate in candidates} - {""}
        if not ips:
            raise PlatformError(f"{shell.title} cannot resolve {host}")
        for ip in ips:
            endpoints.update(Endpoint(ip, port) for port in ports)
    return endpoints


async def _read_sockets(shell: Shell, sender: Sender) -> Sockets:
    """Return a process's sockets.

    If cgroup matching is supported, the process is first moved to a new cgroup. Sockets that it opens later are then
    matched by cgroup, so none is missed.
    """
    if sender["has_groups"]:
        return await _read_sockets_by_cgroup(shell, sender["pid"])
    return await _read_sockets_by_user(shell, sender["pid"])


async def _read_sockets_by_cgroup(shell: Shell, pid: int) -> Sockets:
    output = await shell.run(f"pid={pid:d}\n{_ENTER_GROUP}{_LIST_SOCKETS}", as_root=True)
    directory, _, rest = output.partition("\n")
    path_below_root, _, ss_output = rest.partition("\n")
    group = check_group(directory).removeprefix(f"{MOUNT}/")
    level = path_below_root.count("/")
    return _parse_sockets(f'socket cgroupv2 level {level} "{group}"', ss_output)


async def _read_sockets_by_user(shell: Shell, pid: int) -> Sockets:
    output = await shell.run(f"pid={pid:d}\n{_PRINT_UID}{_LIST_SOCKETS}", as_root=True)
    uid, _, rest = output.partition("\n")
    _empty_line, _, ss_output = rest.partition("\n")
    if not uid.isdecimal():
        raise PlatformError(f"cannot match traffic by process owner on {shell.title}")
    return _parse_sockets(f"meta skuid {uid}", ss_output)


def _parse_sockets(match: str, ss_output: str) -> Sockets:
    """Parse `ss` output. Connections on one of the process's listening ports are incoming, and are skipped."""
    listening_ports = set()
    connections = set()
    for row in map(str.split, ss_output.split("\n")):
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
    if address.is_unspecified:
        return ""
    return str(getattr(address, "ipv4_mapped", None) or address)


def _parse_endpoint(text: str) -> Endpoint:
    host, _, port = text.rpartition(":")
    return Endpoint(_parse_ip(host), int(port) if port.isdecimal() else 0)


_DROP_MECHANISM = "nftables drops {}, matched by cgroup and ports"
NETWORK_KINDS = (
    NetworkFault(
        FaultType.PARTITION,
        _DROP_MECHANISM.format("all packets of the process"),
        "Partitions the process; others on its host are unaffected.",
    ),
    NetworkFault(FaultType.ISOLATE_PD, _DROP_MECHANISM.format("its traffic to PD")),
    NetworkFault(FaultType.ISOLATE_PEERS, _DROP_MECHANISM.format("its peer connections")),
    NetworkFault(FaultType.ONE_WAY, _DROP_MECHANISM.format("connections opened by one side")),
    NetworkFault(FaultType.CUT_BETWEEN, _DROP_MECHANISM.format("its connections with the far side")),
    NetworkFault(FaultType.LOSS, _DROP_MECHANISM.format("a percentage of its packets")),
    NetworkFault(FaultType.FLAPPING, _DROP_MECHANISM.format("all its packets intermittently")),
    NetworkFault(
        FaultType.LATENCY,
        "nftables marks outbound packets and a helper delays them (up to about 2,000 packets/s)",
        "Adds egress latency and jitter.",
    ),
)
