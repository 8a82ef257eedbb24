"""The vocabulary of detection and diagnosis: symptoms, and the faults that explain them.

Records, reports and stored rows hold the values of these enums. To add one, see docs/extending.md.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Flag, StrEnum, auto
from functools import cache
from types import MappingProxyType
from typing import Self

from .labeled_enum import LabeledEnum


class ClientErrorKind(LabeledEnum):
    """The kinds of error messages in the clients' log."""

    REFUSED = "refused"
    RESET = "reset"
    NO_SUCH_HOST = "no-such-host"
    TIMED_OUT = "timed-out"  # the connection, not a request
    KEEPALIVE = "keepalive"  # an open connection did not answer a keepalive ping
    NO_CONNECTION = "no-connection"  # no usable connection is left
    DEADLINE = "deadline"  # a request got no answer in time
    BUSY = "busy"  # the server answers that it is overloaded
    PD_ERROR = "pd-error"


class Trait(Flag):
    """The properties of a symptom that code outside its detector depends on."""

    NONE = 0
    DOWNTIME = auto()  # the component serves no requests, which counts against uptime
    PROCESS_END = auto()  # the process has exited
    MISSES_RAFT_LOG = auto()  # the store falls behind, so it may need snapshots afterwards
    DELAY = auto()  # CPU contention on the console's host can also cause it
    INFERRED_FROM_PD = auto()  # derived from PD's metrics while PD still reports the store as Up
    CLIENT_IMPACT = auto()
    STALL = auto()  # requests do not complete at all
    SIDE_EFFECT = auto()  # the cluster's reaction to an earlier fault


class Symptom(StrEnum):
    """One deviation from the normal state, as seen from one vantage point.

    A member is its stored value, its traits, and for a side effect the name under which it is reported.
    """

    traits: Trait
    side_effect_name: str

    def __new__(cls, value: str, traits: Trait = Trait.NONE, side_effect_name: str = "") -> Self:
        """Create a member."""
        member = str.__new__(cls, value)
        member._value_ = value
        member.traits = traits
        member.side_effect_name = side_effect_name
        return member

    def has(self, trait: Trait) -> bool:
        """Return whether the symptom has a trait."""
        return trait in self.traits

    # the engine
    CRASHED = "crashed", Trait.DOWNTIME | Trait.PROCESS_END  # the process gave a reason for its own end
    EXITED = "exited", Trait.DOWNTIME | Trait.PROCESS_END | Trait.MISSES_RAFT_LOG
    PAUSED = "paused", Trait.DOWNTIME | Trait.MISSES_RAFT_LOG
    RESTARTING = "restarting", Trait.DOWNTIME | Trait.PROCESS_END
    NO_NETWORK = "no-network", Trait.DOWNTIME | Trait.MISSES_RAFT_LOG
    OOM = "oom", Trait.DOWNTIME | Trait.PROCESS_END
    STOPPING = "stopping"  # the process was asked to end
    CPU_LIMITED = "cpu-limited"  # the limit was lowered
    MEMORY_LIMITED = "memory-limited"
    THROTTLED = "throttled"
    CAPPED = "capped"  # the instance sends the same number of bytes every second
    FOREIGN_LOAD = "foreign-load"  # the stores receive more than the watched client sends
    # the console's own requests, to status ports and to PD members
    REFUSED = "refused", Trait.DOWNTIME | Trait.MISSES_RAFT_LOG
    SILENT = "silent", Trait.DOWNTIME  # accepts the connection and sends nothing
    UNREACHABLE = "unreachable", Trait.DOWNTIME  # no connection can be made
    CLOSED = "closed"  # the open connection was closed
    HANGS = "hangs", Trait.DOWNTIME  # at its own address too it accepts the connection and sends nothing
    OUT_OF_REACH = "out-of-reach", Trait.DOWNTIME  # at its own address no connection can be made
    DELAYED = "delayed", Trait.DELAY  # every answer is late by the same time
    SLOW = "slow", Trait.DELAY  # many answers are late, each by another time
    LONG_TAIL = "long-tail"  # some of the late answers are far later than the others
    ALL_LATE = "all-late"  # all components at the same moments, so the cause is their common host
    PATCHY = "patchy", Trait.DELAY  # some requests fail, others are answered at once
    RESENDS = "resends"  # this machine's kernel had to send packets again
    FAR = "far"  # the round trip of the network path alone takes longer
    QUEUED = "queued"  # and each time by another amount
    # a store's own metrics
    DISK_WAITS = "disk-waits", Trait.DELAY
    COMMIT_WAITS = "commit-waits", Trait.DELAY
    CPU_WAITS = "cpu-waits", Trait.DELAY
    HOST_WAITS = "host-waits"  # all stores together, so the cause is their common host
    FEWER_CORES = "fewer-cores"
    DISK_FULL = "disk-full"
    DISK_HANGS = "disk-hangs", Trait.MISSES_RAFT_LOG  # also of a PD member, by its progress in etcd's log
    SNAPSHOTS_NEEDED = "snapshots-needed", Trait.SIDE_EFFECT, "snapshot catch-up"  # after an absence
    PEERS_LOST = "peers-lost", Trait.MISSES_RAFT_LOG
    PEERS_SLOW = "peers-slow", Trait.DELAY
    PD_LOST = "pd-lost"
    # load of the components, by metrics or by the engine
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
    )  # the stores' scores of their links to one of them
    NO_SPACE = "no-space"
    LEADERS_LEFT = "leaders-left", Trait.INFERRED_FROM_PD
    EVICTED = "evicted"
    HELD_AS_SLOW = "held-as-slow", Trait.SIDE_EFFECT, "slow-store eviction"
    PEERS_PENDING = "peers-pending", Trait.INFERRED_FROM_PD
    UNHEALTHY = "unhealthy"  # one PD member, according to another
    LEADER_LOST = "leader-lost"  # PD's own leader
    LEADER_GONE = "leader-gone"  # the other members say so at once, so its port is closed
    CLOSING = "closing"  # a member says that it shuts down
    LEADER_MOVED = "leader-moved"
    LEADER_UNSTABLE = "leader-unstable"  # it keeps changing although the members answer
    SCHEDULING_STOPPED = "scheduling-stopped"
    STORE_LIMITED = "store-limited"  # a limit lets PD move almost no regions to or from the store
    LEADERS_SHUFFLED = "leaders-shuffled"  # by a scheduler that is meant for tests, as are the next two
    REGIONS_SHUFFLED = "regions-shuffled"
    REGIONS_MERGED = "regions-merged"
    UNPLACED = "unplaced"  # regions lack a replica that no store may take, although all stores are up
    # the workload
    STALLED = "stalled", Trait.CLIENT_IMPACT | Trait.STALL
    FALLEN = "fallen", Trait.CLIENT_IMPACT
    CLIENT_SLOW = "client-slow", Trait.CLIENT_IMPACT
    UNSERVED = "unserved", Trait.CLIENT_IMPACT | Trait.STALL  # regions do not serve the console's own reads
    READS_SLOW = "reads-slow", Trait.DELAY
    NO_LINES = "no-lines"  # the client prints nothing: missing data, not a throughput of zero
    VIOLATION = "violation"  # the consistency check has found operations that contradict each other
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
    """Return the symptoms that have a trait."""
    return tuple(symptom for symptom in Symptom if symptom.has(trait))


# Built at import, so that a complaint without a symptom fails there.
SYMPTOM_BY_COMPLAINT: Mapping[ClientErrorKind, Symptom] = MappingProxyType(
    {c: Symptom(f"client-{c}") for c in ClientErrorKind}
)


class FaultWord(StrEnum):
    """All words for faults: those that can be injected, and those of diagnoses. The JSON schema has the same order."""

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
    PLANNED = "planned"  # new instances replaced the old ones: no fault
    UNKNOWN = "unknown"
    STORE_LIMIT = "store-limit"
    PLACEMENT_CONFLICT = "placement-conflict"
    BUSY_HOST = "busy-host"  # the machine that all components share is short of CPU or disk time: no fault of theirs
    UNSTABLE_LEADER = "unstable-leader"  # PD's leader keeps changing
    INCONSISTENCY = "inconsistency"  # a write was lost, or a read was stale
    CRASH = "crash"  # the process has ended itself: with a crash log, or with an exit code of its own
    SHUFFLE_LEADER = "shuffle-leader"
    SHUFFLE_REGION = "shuffle-region"
    RANDOM_MERGE = "random-merge"
    DISK_HANG = "disk-hang"
    LONG_ABSENCE = "long-absence"
    # These can be injected, but no diagnosis uses them: `same_as` in their row names the word that it uses instead.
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


# PD's schedulers for tests, by the fault that adds each: its name, and the symptom that it is.
SHUFFLE_SCHEDULERS: Mapping[FaultWord, tuple[str, Symptom]] = MappingProxyType(
    {
        FaultWord.SHUFFLE_LEADER: ("shuffle-leader-scheduler", Symptom.LEADERS_SHUFFLED),
        FaultWord.SHUFFLE_REGION: ("shuffle-region-scheduler", Symptom.REGIONS_SHUFFLED),
        FaultWord.RANDOM_MERGE: ("random-merge-scheduler", Symptom.REGIONS_MERGED),
    }
)
