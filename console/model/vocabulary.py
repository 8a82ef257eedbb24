"""The vocabulary of detection and diagnosis: symptoms, and the faults that explain them.

Records, reports and stored rows hold the values of these enums. To add one, see docs/extending.md.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import StrEnum
from types import MappingProxyType


class ClientErrorKind(StrEnum):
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


class Symptom(StrEnum):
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
    # These can be injected, but no diagnosis uses them: SAME_AS names the word that a correct diagnosis uses instead.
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


@dataclass(frozen=True, slots=True)
class SameAs:
    """A fault that looks like another one to every vantage point."""

    word: FaultWord  # the correct diagnosis
    because: str  # the reason
    distinction: str  # how a human can distinguish them
    unseen: bool = False  # usually nothing is visible at all, and no diagnosis is correct too


SAME_AS: Mapping[str, SameAs] = MappingProxyType(
    {
        FaultWord.CORRUPT: SameAs(
            FaultWord.LOSS,
            "TCP drops packets with a wrong checksum and sends them again, so a corrupt packet looks like a lost one",
            "interface error counters rise, and InCsumErrors in /proc/net/snmp of the components it talks to",
        ),
        FaultWord.DUPLICATE: SameAs(
            FaultWord.LOSS,
            "the second copy is dropped; at most some unnecessary retransmissions are visible",
            "retransmissions continue, and TCPDSACKRecv in /proc/net/netstat rises",
            unseen=True,
        ),
        FaultWord.REORDER: SameAs(
            FaultWord.LATENCY,
            "a packet can only overtake delayed ones, so most packets have the same delay and none is lost",
            "TCPSACKReorder in /proc/net/netstat rises",
        ),
        FaultWord.CPU_STRESS: SameAs(
            FaultWord.CPU,
            "its work waits for a core, as under a CPU quota; while the host has idle cores there is no effect",
            "no CPU quota is set, and its container runs a process that does not belong to the component",
            unseen=True,
        ),
        FaultWord.ROLLING_RESTART: SameAs(
            FaultWord.RESTART,
            "each restart is an incident of its own, which names the restarts before it",
            "other components of the same role restart in turn",
        ),
        FaultWord.MISSING_LABEL: SameAs(
            FaultWord.PLACEMENT_CONFLICT,
            "PD uses the other labels; only a placement rule that needs the label finds no store for a replica",
            "the store's labels in PD's list of stores are not those it was started with",
            unseen=True,
        ),
        FaultWord.DUPLICATE_STORE: SameAs(
            FaultWord.CRASH_LOOP,
            "PD rejects it at once and its process exits, like any store that cannot start; the first one is healthy",
            'its last line says "duplicated store address"',
            unseen=True,
        ),
        FaultWord.CORRUPT_RECORD: SameAs(
            FaultWord.DISK_SLOW,
            "only its writer knows the correct content of a record; a damaged record points to the disk of its store",
            "the record does not match the checksum that its writer stored",
            unseen=True,
        ),
        FaultWord.LYING_DISK: SameAs(
            FaultWord.KILL,
            "the store dies and starts again; what it has forgotten shows only to a client that knows what it wrote",
            "the consistency check finds lost writes, or the store panics over a commit index beyond its log",
        ),
        FaultWord.SNAPSHOTS_FULL: SameAs(
            FaultWord.CRASH,
            "nothing shows until a replica needs a snapshot; the store that fails to make one panics",
            'its log says "No space left on device", although PD reports free space',
            unseen=True,
        ),
        FaultWord.DAMAGED_FILE: SameAs(
            FaultWord.CRASH,
            "the store ends itself when it reads the damage, or finds its log shorter than its data",
            "its log names a checksum or a corruption before its last words",
        ),
        FaultWord.CLOCK_SKEW: SameAs(
            FaultWord.ISOLATE_PD,
            "a PD leader whose clock jumps ahead takes every heartbeat for late, until the next ones",
            "the Date header of its answers differs from that of the other components",
            unseen=True,
        ),
        FaultWord.SCALE_OUT: SameAs(
            FaultWord.PLANNED,
            "a store that joins or leaves in order is no trouble, so it gets a word on the map and opens no incident",
            "PD lists one store more, and later calls it Offline while its replicas move away",
            unseen=True,
        ),
        FaultWord.CUT_BETWEEN: SameAs(
            FaultWord.ISOLATE_PEERS,
            "both sides report a lost peer, and every region keeps its majority by a third store that reaches both",
            "only the two sides count failed Raft messages, each to the other (tikv_server_report_failure_msg_total)",
            unseen=True,
        ),
    }
)


# A fault with a word of its own for which another word is also correct: a connection needs both directions, so a store
# that does not receive from its peers cannot talk to them either.
# A store whose disk hangs ends itself, and a long absence is a kill until its store returns.
ALSO_CORRECT: Mapping[str, FaultWord] = MappingProxyType(
    {
        FaultWord.ONE_WAY: FaultWord.ISOLATE_PEERS,
        FaultWord.DISK_HANG: FaultWord.CRASH,
        FaultWord.LONG_ABSENCE: FaultWord.KILL,
    }
)


def find_answer_word(injected: str) -> str:
    """Return the word of a correct diagnosis for an injected fault; an unknown word is returned as it is."""
    same = SAME_AS.get(injected)
    return same.word.value if same is not None else injected


def is_correct_diagnosis(diagnosed: str, injected: str) -> bool:
    """Return whether a diagnosis names the injected fault, by its own word or by an equivalent one."""
    return diagnosed in (injected, find_answer_word(injected), ALSO_CORRECT.get(injected, injected))


# PD's schedulers for tests, by the fault that adds each: its name, and the symptom that it is.
SHUFFLE_SCHEDULERS: Mapping[FaultWord, tuple[str, Symptom]] = MappingProxyType(
    {
        FaultWord.SHUFFLE_LEADER: ("shuffle-leader-scheduler", Symptom.LEADERS_SHUFFLED),
        FaultWord.SHUFFLE_REGION: ("shuffle-region-scheduler", Symptom.REGIONS_SHUFFLED),
        FaultWord.RANDOM_MERGE: ("random-merge-scheduler", Symptom.REGIONS_MERGED),
    }
)
# Faults that are injected through one member and affect PD as a whole.
PD_WIDE_FAULTS = frozenset((FaultWord.SCHEDULING_STOPPED, FaultWord.PLACEMENT_CONFLICT, *SHUFFLE_SCHEDULERS))


def is_usually_invisible(injected: str) -> bool:
    """Return whether an injected fault usually has no visible effect, so that no diagnosis is correct too."""
    return injected in SAME_AS and SAME_AS[injected].unseen


LOAD_FAULTS = (FaultWord.OVERLOAD, FaultWord.HOT_KEYS)  # their target is the client, and any store may show them


def list_valid_components(injected: str, component: str) -> set[str]:
    """Return the components that a diagnosis may name for a fault injected into `component` (joined by commas)."""
    components = set(component.split(","))
    if injected in (*PD_WIDE_FAULTS, FaultWord.QUORUM_LOSS):
        components.add("pd")
    return components


def format_answer_word(injected: str) -> str:
    """Return ` (shows as loss)`, a suffix for a kind that no diagnosis uses; empty for other kinds."""
    return f" (shows as {SAME_AS[injected].word})" if injected in SAME_AS else ""
