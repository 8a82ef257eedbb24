"""The symptoms that detection reports, and the fault names that diagnoses use.

The enum values are stored in recordings, reports and the database. To add one, see docs/internals/extending.md.
"""

from collections.abc import Mapping
from enum import Flag, StrEnum, auto
from functools import cache
from typing import Self

from .labeled_enum import LabeledEnum


class ClientErrorKind(LabeledEnum):
    REFUSED = "refused"
    RESET = "reset"
    NO_SUCH_HOST = "no-such-host"
    TIMED_OUT = "timed-out"  # connection timeout, not request timeout
    KEEPALIVE = "keepalive"  # an open connection did not answer a keepalive ping
    NO_CONNECTION = "no-connection"  # no usable connection is left
    DEADLINE = "deadline"  # request timeout
    BUSY = "busy"  # the server reports that it is overloaded
    PD_ERROR = "pd-error"


class Trait(Flag):
    """Flags that classify a symptom, for use by code outside its detector."""

    NONE = 0
    DOWNTIME = auto()  # the component serves no requests, which counts against uptime
    PROCESS_END = auto()  # the process has exited
    MISSES_RAFT_LOG = auto()  # the store falls behind, so it may need snapshots afterwards
    DELAY = auto()  # CPU contention on the console's host can also cause it
    INFERRED_FROM_PD = auto()  # if the source is PD: derived from its metrics or a failed request, not its report
    CLIENT_IMPACT = auto()
    STALL = auto()  # requests do not complete at all
    SQL = auto()  # SQL clients are failing, as seen at TiDB or its endpoint
    SIDE_EFFECT = auto()  # the cluster's reaction to an earlier fault


class Symptom(StrEnum):
    """A deviation from normal behavior, as observed by one source.

    Each member defines its stored value, its traits and, for a side effect, its display name.
    """

    traits: Trait
    side_effect_name: str

    def __new__(cls, value: str, traits: Trait = Trait.NONE, side_effect_name: str = "") -> Self:
        member = str.__new__(cls, value)
        member._value_ = value
        member.traits = traits
        member.side_effect_name = side_effect_name
        return member

    def has(self, trait: Trait) -> bool:
        return trait._value_ & self.traits._value_ == trait._value_  # `in` is several times slower

    # Platform
    CRASHED = "crashed", Trait.DOWNTIME | Trait.PROCESS_END  # the process logged a fatal error
    EXITED = "exited", Trait.DOWNTIME | Trait.PROCESS_END | Trait.MISSES_RAFT_LOG
    PAUSED = "paused", Trait.DOWNTIME | Trait.MISSES_RAFT_LOG
    RESTARTING = "restarting", Trait.DOWNTIME | Trait.PROCESS_END
    NO_NETWORK = "no-network", Trait.DOWNTIME | Trait.MISSES_RAFT_LOG
    OOM = "oom", Trait.DOWNTIME | Trait.PROCESS_END
    STOPPING = "stopping"  # the process received a shutdown signal
    CPU_LIMITED = "cpu-limited"  # the limit was lowered
    MEMORY_LIMITED = "memory-limited"
    THROTTLED = "throttled"
    CAPPED = "capped"  # outbound traffic is constant
    FOREIGN_LOAD = "foreign-load"  # the stores receive more requests than the monitored client sends
    # Probes of status ports and PD members
    REFUSED = "refused", Trait.DOWNTIME | Trait.MISSES_RAFT_LOG | Trait.INFERRED_FROM_PD
    SILENT = "silent", Trait.DOWNTIME | Trait.INFERRED_FROM_PD  # accepts connections but does not respond
    UNREACHABLE = "unreachable", Trait.DOWNTIME  # no connection can be made
    CLOSED = "closed"  # the idle connection was closed
    HANGS = "hangs", Trait.DOWNTIME  # also unresponsive at its instance address
    SEEN_BY_PD = "seen-by-pd"  # only the console cannot reach it
    OUT_OF_REACH = "out-of-reach", Trait.DOWNTIME  # also unreachable at its instance address
    DELAYED = "delayed", Trait.DELAY  # all responses are delayed by a constant amount
    SLOW = "slow", Trait.DELAY  # many responses are delayed by varying amounts
    LONG_TAIL = "long-tail"  # some responses are much slower than the rest
    ALL_LATE = "all-late"  # all components are slow at the same time, which points to their host
    PATCHY = "patchy", Trait.DELAY  # some requests fail, while others succeed without delay
    RESENDS = "resends"  # packets were retransmitted, or pings were lost
    FAR = "far"  # the network round-trip time has increased
    QUEUED = "queued"  # the network round-trip time is high and varies
    RPC_LATENCY = "rpc-latency", Trait.DELAY  # no request from TiDB crosses the network quickly
    # Store metrics
    DISK_WAITS = "disk-waits", Trait.DELAY
    COMMIT_WAITS = "commit-waits", Trait.DELAY
    CPU_WAITS = "cpu-waits", Trait.DELAY
    HOST_WAITS = "host-waits"  # affects all stores, which points to their host
    FEWER_CORES = "fewer-cores"
    DISK_FULL = "disk-full"
    DISK_HANGS = "disk-hangs", Trait.MISSES_RAFT_LOG  # for PD members, based on etcd log progress
    SNAPSHOTS_NEEDED = "snapshots-needed", Trait.SIDE_EFFECT, "snapshot catch-up"  # after downtime
    PEERS_LOST = "peers-lost", Trait.MISSES_RAFT_LOG
    PEERS_SLOW = "peers-slow", Trait.DELAY
    PD_LOST = "pd-lost"
    # Component load, from metrics or the platform
    ALL_BUSY = "all-busy"
    ONE_BUSY = "one-busy"
    CARRIES_ALL = "carries-all"
    # PD
    HEARTBEAT_LATE = "heartbeat-late", Trait.INFERRED_FROM_PD
    DISCONNECTED = "disconnected", Trait.DOWNTIME
    SLOW_SCORE = "slow-score", Trait.INFERRED_FROM_PD | Trait.DELAY
    NETWORK_SCORE = (
        "network-score",
        Trait.INFERRED_FROM_PD | Trait.DELAY,
    )  # network slow scores that other stores report for it
    NO_SPACE = "no-space"
    LEADERS_LEFT = "leaders-left", Trait.INFERRED_FROM_PD
    EVICTED = "evicted"
    HELD_AS_SLOW = "held-as-slow", Trait.SIDE_EFFECT, "slow-store eviction"
    PEERS_PENDING = "peers-pending", Trait.INFERRED_FROM_PD
    UNHEALTHY = "unhealthy"  # a PD member, as reported by another member
    LEADER_LOST = "leader-lost"  # no PD leader
    LEADER_GONE = "leader-gone"  # other members report it immediately, so its port is closed
    CLOSING = "closing"  # a member reports that it is shutting down
    LEADER_MOVED = "leader-moved"
    LEADER_UNSTABLE = "leader-unstable"  # the PD leader keeps changing although all members respond
    SCHEDULING_STOPPED = "scheduling-stopped"
    STORE_LIMITED = "store-limited"  # a store limit blocks almost all region movement
    LEADERS_SHUFFLED = "leaders-shuffled"  # this and the next two are caused by PD's test schedulers
    REGIONS_SHUFFLED = "regions-shuffled"
    REGIONS_MERGED = "regions-merged"
    UNPLACED = "unplaced"  # all stores are up, but none satisfies a placement rule
    # Workload
    STALLED = "stalled", Trait.CLIENT_IMPACT | Trait.STALL
    FALLEN = "fallen", Trait.CLIENT_IMPACT
    CLIENT_SLOW = "client-slow", Trait.CLIENT_IMPACT
    UNSERVED = "unserved", Trait.CLIENT_IMPACT | Trait.STALL  # read probes are failing
    READS_SLOW = "reads-slow", Trait.DELAY
    SQL_ERRORS = "sql-errors", Trait.CLIENT_IMPACT | Trait.SQL
    SQL_LOGINS_FAIL = "sql-logins-fail", Trait.CLIENT_IMPACT | Trait.SQL
    SQL_STUCK = "sql-stuck", Trait.CLIENT_IMPACT | Trait.SQL  # database time has risen
    SQL_ENDPOINT_DOWN = "sql-endpoint-down", Trait.CLIENT_IMPACT | Trait.SQL
    SQL_ENDPOINT_UNREACHABLE = "sql-endpoint-unreachable", Trait.SQL  # possibly only from the console's host
    APP_DOWN = "app-down", Trait.CLIENT_IMPACT | Trait.SQL  # one SQL user or database keeps trying and gets nothing
    NO_LINES = "no-lines"  # no client output, which means missing data rather than zero throughput
    VIOLATION = "violation"  # the consistency check found conflicting operations
    CLIENT_REFUSED = "client-refused"
    CLIENT_RESET = "client-reset"
    CLIENT_NO_SUCH_HOST = "client-no-such-host"
    CLIENT_TIMED_OUT = "client-timed-out"
    CLIENT_KEEPALIVE = "client-keepalive"
    CLIENT_NO_CONNECTION = "client-no-connection"
    CLIENT_DEADLINE = "client-deadline", Trait.DELAY
    CLIENT_BUSY = "client-busy"
    CLIENT_PD_ERROR = "client-pd-error"


@cache
def list_symptoms(trait: Trait) -> tuple[Symptom, ...]:
    return tuple(symptom for symptom in Symptom if symptom.has(trait))


# Built at import time, so that an error type without a symptom fails early.
SYMPTOM_BY_COMPLAINT: Mapping[ClientErrorKind, Symptom] = frozendict(
    {c: Symptom(f"client-{c}") for c in ClientErrorKind}
)


class FaultType(StrEnum):
    """The names of all injectable and diagnosable faults, in the same order as the JSON schema."""

    KILL = "kill"
    STOP = "stop"
    PAUSE = "pause"
    RESTART = "restart"
    CRASH_LOOP = "crash-loop"
    PARTITION = "partition"
    ISOLATE_PD = "isolate-pd"
    ISOLATE_PEERS = "isolate-peers"
    ISOLATE_CLIENTS = "isolate-clients"
    ONE_WAY = "one-way"
    LOSS = "loss"
    LATENCY = "latency"
    BANDWIDTH = "bandwidth"
    DNS = "dns"
    FLAPPING = "flapping"
    CPU = "cpu"
    MEMORY = "memory"
    DISK_SLOW = "disk-slow"
    DISK_FULL = "disk-full"
    LEADER_TRANSFER = "leader-transfer"
    QUORUM_LOSS = "quorum-loss"
    EVICTION = "eviction"
    SCHEDULING_STOPPED = "scheduling-stopped"
    OVERLOAD = "overload"
    HOT_KEYS = "hot-keys"
    CLIENT_PAUSED = "client-paused"
    PLANNED = "planned"  # not a fault: new instances replaced the old ones
    UNKNOWN = "unknown"
    STORE_LIMIT = "store-limit"
    PLACEMENT_CONFLICT = "placement-conflict"
    BUSY_HOST = "busy-host"  # the shared host is short of CPU or disk I/O
    UNSTABLE_LEADER = "unstable-leader"  # the PD leader keeps changing
    INCONSISTENCY = "inconsistency"  # a write was lost, or a read was stale
    CRASH = "crash"  # the process exited by itself, with a crash log or an error code
    SHUFFLE_LEADER = "shuffle-leader"
    SHUFFLE_REGION = "shuffle-region"
    RANDOM_MERGE = "random-merge"
    DISK_HANG = "disk-hang"
    LONG_ABSENCE = "long-absence"
    # These can be injected but are never diagnosed. Their catalog entries give the expected diagnosis in `same_as`.
    CORRUPT = "corrupt"
    DUPLICATE = "duplicate"
    REORDER = "reorder"
    CPU_STRESS = "cpu-stress"
    ROLLING_RESTART = "rolling-restart"
    MISSING_LABEL = "missing-label"
    DUPLICATE_STORE = "duplicate-store"
    CORRUPT_RECORD = "corrupt-record"
    CLOCK_SKEW = "clock-skew"
    CUT_BETWEEN = "cut-between"
    LYING_DISK = "lying-disk"
    SNAPSHOTS_FULL = "snapshots-full"
    DAMAGED_FILE = "damaged-file"
    SCALE_OUT = "scale-out"
    DISK_ERROR = "disk-error"


# PD's test schedulers, as (scheduler name, symptom), by the fault that adds each one.
SHUFFLE_SCHEDULERS: Mapping[FaultType, tuple[str, Symptom]] = frozendict(
    {
        FaultType.SHUFFLE_LEADER: ("shuffle-leader-scheduler", Symptom.LEADERS_SHUFFLED),
        FaultType.SHUFFLE_REGION: ("shuffle-region-scheduler", Symptom.REGIONS_SHUFFLED),
        FaultType.RANDOM_MERGE: ("random-merge-scheduler", Symptom.REGIONS_MERGED),
    }
)
