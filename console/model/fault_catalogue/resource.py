"""The faults of a server's CPU, memory, disk and clock."""

from __future__ import annotations

from console.model.component import Role
from console.model.fault import ANY_SERVER, STORE_OR_PD, Fault, Param, SameAs
from console.model.health.component_status import ComponentStatus
from console.model.vocabulary import FaultWord

MIN_FREE_MB = 2048  # space on a disk that a disk fill must leave free
# kB/s x ms: the write rate of `disk-slow` and the delay of each call that stand for each other.
DISK_RATE_TIMES_DELAY = 40960.0

RESOURCE_FAULTS = (
    Fault(
        kind=FaultWord.CLOCK_SKEW,
        family="resource",
        title="Clock skew",
        signature="the Date header of its answers is off; a PD leader takes all heartbeats for late, or for too early, "
        "until the next ones; a store shows nothing",
        help="The clock of one process is wrong. PD's timestamps never go back: if the clock of PD's leader was ahead, "
        "they stay ahead until real time has caught up.",
        targets=STORE_OR_PD,
        params=(
            Param(
                "offset",
                default=-600,
                low=-3600,
                high=3600,
                unit="s",
                help="how far it is off: -10m is behind, 30s ahead",
            ),
        ),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultWord.ISOLATE_PD,
            "a PD leader whose clock jumps ahead takes every heartbeat for late, until the next ones",
            "the Date header of its answers differs from that of the other components",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultWord.CPU,
        family="resource",
        title="CPU quota",
        signature="throttling counters rise, CPU flat at the quota, throughput far down; nothing is down",
        help="The target gets little CPU time; it still answers, but late.",
        targets=ANY_SERVER,
        params=(Param("percent", default=10, low=1, high=400, unit="% of a core", help="what it may use"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("low on CPU"),
    ),
    Fault(
        kind=FaultWord.CPU_STRESS,
        family="resource",
        title="CPU stress",
        signature="the node's CPU at its ceiling; its work slow; throttling only where it has a quota",
        help="Another process uses the node's CPU; the busy loops end with their helper.",
        targets=ANY_SERVER,
        params=(Param("workers", default=2, low=1, high=64, unit="loops", help="busy loops"),),
        failure_type="resource",
        removes_target=False,
        same_as=SameAs(
            FaultWord.CPU,
            "its work waits for a core, as under a CPU quota; while the host has idle cores there is no effect",
            "no CPU quota is set, and its container runs a process that does not belong to the component",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultWord.MEMORY,
        family="resource",
        title="Memory limit",
        signature="memory at the limit, then an out-of-memory kill: exit code 137 with OOMKilled",
        help="Lowers an existing memory limit. On cgroup v1, Docker lowers it only to the current usage.",
        targets=ANY_SERVER,
        params=(Param("megabytes", default=128, low=16, high=65536, unit="MB", help="the limit while it lasts"),),
        failure_type="resource",
        ends_process=True,
        status=ComponentStatus("low on RAM"),
    ),
    Fault(
        kind=FaultWord.DISK_SLOW,
        family="resource",
        title="Disk throttle",
        signature="append and commit slow, slow score doubling every 3 s, other stores healthy; PD still reports Up",
        help="Direct and synchronous writes are slowed; the limit is removed on revert, or when the helper ends.",
        targets=STORE_OR_PD,
        params=(Param("kilobytes", default=512, low=1, high=1_000_000, unit="kB/s", help="write rate at most"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("slow disk"),
    ),
    Fault(
        kind=FaultWord.DISK_HANG,
        family="resource",
        title="Hung disk",
        signature="it answers and counts as healthy, but finishes no write; others take over what it leads; "
        "a store of TiKV 8.5.7 or later ends itself after 60 s",
        help="No write reaches the disk any more, while the process runs on. "
        "A store that has ended itself over it is started again on revert.",
        targets=STORE_OR_PD,
        failure_type="resource",
        # TiKV logs the first, and then panics with the second (docs/facts/tikv.md 3.5).
        expected_crashes=("fail-fast: disk probe timed out", "fail-fast: TiKV self-killed due to disk unavailability"),
        status=ComponentStatus("hung disk"),
        also_diagnosed_as=FaultWord.CRASH,  # the store ends itself
    ),
    Fault(
        kind=FaultWord.DISK_ERROR,
        family="resource",
        title="Disk error",
        signature="it ends itself at its next sync, and its log names that call; others take over what it leads",
        help="Every sync of the store fails with EIO. Only in a scratch lab; the store is started again on revert.",
        targets=(Role.STORE,),
        failure_type="error",
        needs_scratch=True,
        expected_crashes=("fdatasync", "fsync", "Input/output error"),  # Raft Engine names only the call
        same_as=SameAs(
            FaultWord.CRASH,
            "a store that cannot sync does not know what its disk holds, so it ends itself",
            "its last line names fdatasync or fsync",
        ),
    ),
    Fault(
        kind=FaultWord.DISK_FULL,
        family="resource",
        title="Disk fill",
        signature="available space near zero; writes fail, reads are fine",
        help=f"A file fills the disk. Refused where the engine's disk would keep less than {MIN_FREE_MB} MB; "
        "exactly that file is removed.",
        targets=STORE_OR_PD,
        params=(Param("megabytes", default=1024, low=1, high=1_000_000, unit="MB", help="size of the file"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("disk full"),
    ),
)
