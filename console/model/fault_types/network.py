"""Network faults, which drop, delay or corrupt a server's traffic."""

from __future__ import annotations

from console.model.component import Role
from console.model.fault import ANY_SERVER, STORE_OR_PD, Fault, Param, SameAs
from console.model.health.component_status import CUT_OFF, ComponentStatus, Links, LinkState
from console.model.vocabulary import FaultType

_SEVERE_LOSS_PERCENT = 30
_SEVERE_DELAY_MS = 500
_DIRECTION_PARAM = Param("direction", default=2, low=0, high=2, unit="", help="0 inbound, 1 outbound, 2 both")

NETWORK_FAULTS = (
    Fault(
        kind=FaultType.PARTITION,
        family="network",
        title="Partition (from all)",
        signature="running but unreachable; its name does not resolve; PD reports it after 10-20s",
        help=(
            "Disconnects all container networks; revert reconnects them with the same aliases and addresses. "
            "Drops all packets instead if a reconnect would change its settings."
        ),
        targets=ANY_SERVER,
        failure_type="error",
        status=CUT_OFF,
    ),
    Fault(
        kind=FaultType.ISOLATE_PD,
        family="network",
        title="Isolate from PD",
        signature="traffic and leaders unaffected; heartbeat age over 10.5s; Disconnected after 20s",
        help="Partitions a store from PD only.",
        targets=(Role.STORE,),
        failure_type="error",
        status=ComponentStatus("isolated", "from PD", Links.PD, LinkState.CUT),
    ),
    Fault(
        kind=FaultType.ISOLATE_PEERS,
        family="network",
        title="Isolate from peers",
        signature="it still passes health checks; its leaders step down after the election timeout",
        help="Drops the target's Raft traffic; PD and clients can still reach it.",
        targets=STORE_OR_PD,
        params=(
            Param(
                "log_limit",
                default=0,
                low=0,
                high=100_000,
                unit="entries",
                help="Raft log limit on other stores; 0: unchanged",
            ),
        ),
        failure_type="error",
        status=ComponentStatus("isolated", "from peers", Links.PEERS, LinkState.CUT),
    ),
    Fault(
        kind=FaultType.ISOLATE_CLIENTS,
        family="network",
        title="Isolate from clients",
        signature="the cluster is healthy; client requests to one address stall or fail, with no failover",
        help="Partitions the target from clients only.",
        targets=ANY_SERVER,
        failure_type="error",
        removes_target=False,
        status=ComponentStatus("no link", "to clients", Links.CLIENTS, LinkState.CUT),
    ),
    Fault(
        kind=FaultType.ONE_WAY,
        family="network",
        title="One-way partition",
        signature="both sides report each other as unreachable; its leaders step down",
        help="Drops peer traffic in one direction.",
        targets=STORE_OR_PD,
        params=(Param("direction", default=0, low=0, high=1, unit="", help="0 drop inbound, 1 drop outbound"),),
        failure_type="error",
        status=ComponentStatus("isolated", "one way", Links.PEERS, LinkState.CUT),
        also_diagnosed_as=FaultType.ISOLATE_PEERS,  # a connection needs both directions
    ),
    Fault(
        kind=FaultType.CUT_BETWEEN,
        family="network",
        title="Partial partition",
        signature="only the link between the two sides fails; regions keep quorum; clients keep working",
        help=(
            "Partitions two stores or zones. Target: tikv0~tikv1 or zone:a~zone:b; the guard treats the first "
            "side as down. A single store is partitioned from the next one."
        ),
        targets=(Role.STORE,),
        failure_type="error",
        same_as=SameAs(
            FaultType.ISOLATE_PEERS,
            "both sides report an unreachable peer; regions keep quorum through a third store",
            "only the two sides report failed Raft messages to each other (tikv_server_report_failure_msg_total)",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.LOSS,
        family="network",
        title="Packet loss",
        signature="connect times of 1s and 3s, retransmits; low, erratic throughput; nothing is down",
        help="Drops a percentage of packets; connections survive but wait for retransmits.",
        targets=ANY_SERVER,
        params=(
            Param(
                "percent",
                default=30,
                low=1,
                high=95,
                unit="%",
                help="packets dropped",
                severe_from=_SEVERE_LOSS_PERCENT,
            ),
            _DIRECTION_PARAM,
        ),
        failure_type="latency",
        removes_target=False,
        status=ComponentStatus("lossy", "network", Links.ALL, LinkState.LOSSY),
    ),
    Fault(
        kind=FaultType.LATENCY,
        family="network",
        title="Latency",
        signature="constant RTT increase; no loss; throughput falls with 1/RTT",
        help="Adds packet delay and jitter; the delay ends when its helper container exits.",
        targets=ANY_SERVER,
        params=(
            Param(
                "delay",
                default=50,
                low=1,
                high=2000,
                unit="ms",
                help="outbound packet delay",
                severe_from=_SEVERE_DELAY_MS,
            ),
            Param(
                "jitter",
                default=5,
                low=0,
                high=1000,
                unit="ms",
                help="maximum random delay variation",
                severe_from=_SEVERE_DELAY_MS,
            ),
        ),
        failure_type="latency",
        removes_target=False,
        status=ComponentStatus("slow", "network", Links.ALL, LinkState.SLOW),
    ),
    Fault(
        kind=FaultType.REORDER,
        family="network",
        title="Reordering",
        signature="spurious retransmits, high tail latency; no loss",
        help="Reorders a percentage of packets.",
        targets=ANY_SERVER,
        params=(
            Param("percent", default=25, low=1, high=90, unit="%", help="packets reordered"),
            Param(
                "delay",
                default=20,
                low=1,
                high=500,
                unit="ms",
                help="delay of the remaining packets",
                severe_from=_SEVERE_DELAY_MS,
            ),
        ),
        failure_type="latency",
        removes_target=False,
        same_as=SameAs(
            FaultType.LATENCY,
            "reordering requires delay, so most packets see constant latency and none are lost",
            "TCPSACKReorder in /proc/net/netstat rises",
        ),
    ),
    Fault(
        kind=FaultType.DUPLICATE,
        family="network",
        title="Duplication",
        signature="duplicate ACKs; little throughput impact",
        help="Duplicates a percentage of packets.",
        targets=ANY_SERVER,
        params=(Param("percent", default=20, low=1, high=90, unit="%", help="packets duplicated"),),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultType.LOSS,
            "duplicates are dropped; at most a few spurious retransmits are visible",
            "retransmissions continue, and TCPDSACKRecv in /proc/net/netstat rises",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.CORRUPT,
        family="network",
        title="Corruption",
        signature="same as packet loss, because corrupt packets are dropped and retransmitted",
        help="Corrupts a percentage of packets.",
        targets=ANY_SERVER,
        params=(
            Param(
                "percent",
                default=5,
                low=0.1,
                high=50,
                unit="%",
                help="packets corrupted",
                severe_from=_SEVERE_LOSS_PERCENT,
            ),
        ),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultType.LOSS,
            "TCP drops and retransmits packets with a bad checksum, so corruption looks like loss",
            "interface error counters rise, as does InCsumErrors in /proc/net/snmp on its peers",
        ),
    ),
    Fault(
        kind=FaultType.BANDWIDTH,
        family="network",
        title="Bandwidth cap",
        signature="egress traffic plateaus at the limit; lower but very steady throughput",
        help="Limits the target's bandwidth; refused if another root qdisc exists.",
        targets=ANY_SERVER,
        params=(
            Param("rate", default=1000, low=32, high=1_000_000, unit="kbit/s", help="egress limit", severe_up_to=256),
        ),
        failure_type="latency",
        removes_target=False,
        status=ComponentStatus("slow", "network", Links.ALL, LinkState.SLOW),
    ),
    Fault(
        kind=FaultType.DNS,
        family="network",
        title="DNS failure",
        signature="none until a reconnect, then 'no such host'",
        help="Breaks DNS resolution; visible only on reconnect.",
        targets=(*ANY_SERVER, Role.LOAD),
        failure_type="error",
        removes_target=False,
        status=ComponentStatus("no address", "in DNS", Links.CLIENTS, LinkState.CUT),
    ),
    Fault(
        kind=FaultType.FLAPPING,
        family="network",
        title="Flapping",
        signature="a server repeatedly drops out and recovers; PD may never report Disconnected",
        help="Repeatedly disconnects the target; stops on revert.",
        targets=ANY_SERVER,
        params=(
            Param("on", default=5, low=1, high=60, unit="s", help="downtime per cycle"),
            Param("off", default=5, low=1, high=60, unit="s", help="uptime per cycle"),
        ),
        failure_type="error",
        status=ComponentStatus("flapping", "network", Links.ALL, LinkState.LOSSY),
    ),
)
