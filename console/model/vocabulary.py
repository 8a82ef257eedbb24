"""The vocabulary of detection and diagnosis: symptoms, and the faults that explain them.

Records, reports and stored rows hold the values of these enums. To add one, see docs/extending.md.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import StrEnum
from types import MappingProxyType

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


class Symptom(LabeledEnum):
    """The kinds of findings: one deviation from the normal state, as one vantage point sees it."""

    # the engine
    CRASHED = "crashed"  # the process gave a reason for its own end
    EXITED = "exited"
    PAUSED = "paused"
    RESTARTING = "restarting"
    NO_NETWORK = "no-network"
    OOM = "oom"
    STOPPING = "stopping"  # the process was asked to end
    CPU_LIMITED = "cpu-limited"  # the limit was lowered
    MEMORY_LIMITED = "memory-limited"
    THROTTLED = "throttled"
    CAPPED = "capped"  # the instance sends the same number of bytes every second
    FOREIGN_LOAD = "foreign-load"  # the stores receive more than the watched client sends
    # the console's own requests, to status ports and to PD members
    REFUSED = "refused"
    SILENT = "silent"  # accepts the connection and sends nothing
    UNREACHABLE = "unreachable"  # no connection can be made
    CLOSED = "closed"  # the open connection was closed
    HANGS = "hangs"  # at its own address too it accepts the connection and sends nothing
    OUT_OF_REACH = "out-of-reach"  # at its own address no connection can be made
    DELAYED = "delayed"  # every answer is late by the same time
    SLOW = "slow"  # many answers are late, each by another time
    LONG_TAIL = "long-tail"  # some of the late answers are far later than the others
    ALL_LATE = "all-late"  # all components at the same moments, so the cause is their common host
    PATCHY = "patchy"  # some requests fail, others are answered at once
    RESENDS = "resends"  # this machine's kernel had to send packets again
    FAR = "far"  # the round trip of the network path alone takes longer
    QUEUED = "queued"  # and each time by another amount
    # a store's own metrics
    DISK_WAITS = "disk-waits"
    COMMIT_WAITS = "commit-waits"
    CPU_WAITS = "cpu-waits"
    HOST_WAITS = "host-waits"  # all stores together, so the cause is their common host
    FEWER_CORES = "fewer-cores"
    DISK_FULL = "disk-full"
    DISK_HANGS = "disk-hangs"  # also of a PD member, by its progress in etcd's log
    SNAPSHOTS_NEEDED = "snapshots-needed"  # after an absence
    PEERS_LOST = "peers-lost"
    PEERS_SLOW = "peers-slow"
    PD_LOST = "pd-lost"
    # load of the components, by metrics or by the engine
    ALL_BUSY = "all-busy"
    ONE_BUSY = "one-busy"
    CARRIES_ALL = "carries-all"
    # PD
    HEARTBEAT_LATE = "heartbeat-late"
    DISCONNECTED = "disconnected"
    SLOW_SCORE = "slow-score"
    NETWORK_SCORE = "network-score"  # the stores' scores of their links to one of them
    NO_SPACE = "no-space"
    LEADERS_LEFT = "leaders-left"
    EVICTED = "evicted"
    HELD_AS_SLOW = "held-as-slow"
    PEERS_PENDING = "peers-pending"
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
    STALLED = "stalled"
    FALLEN = "fallen"
    CLIENT_SLOW = "client-slow"
    UNSERVED = "unserved"  # regions do not serve the console's own reads
    READS_SLOW = "reads-slow"
    NO_LINES = "no-lines"  # the client prints nothing: missing data, not a throughput of zero
    VIOLATION = "violation"  # the consistency check has found operations that contradict each other
    CLIENT_REFUSED = "client-refused"
    CLIENT_RESET = "client-reset"
    CLIENT_NO_SUCH_HOST = "client-no-such-host"
    CLIENT_TIMED_OUT = "client-timed-out"
    CLIENT_KEEPALIVE = "client-keepalive"
    CLIENT_NO_CONNECTION = "client-no-connection"
    CLIENT_DEADLINE = "client-deadline"
    CLIENT_BUSY = "client-busy"
    CLIENT_PD_ERROR = "client-pd-error"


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
