"""Resource faults, which affect a server's CPU, memory, disk or clock."""

from console.model.component import Role
from console.model.fault import ANY_SERVER, STORE_OR_PD, Fault, Param, SameAs
from console.model.health.component_status import ComponentStatus
from console.model.vocabulary import FaultType

MIN_FREE_MB = 2048  # a disk fill must leave at least this much free
# Converts between the `disk-slow` write rate (kB/s) and an equivalent per-call delay (ms). Their product is constant.
DISK_RATE_TIMES_DELAY = 40960.0

RESOURCE_FAULTS = (
    Fault(
        kind=FaultType.CLOCK_SKEW,
        family="resource",
        title="Clock skew",
        signature=(
            "skewed Date header in responses; on the PD leader, heartbeat ages are wrong until each store's next "
            "heartbeat; no symptoms on a store"
        ),
        help=(
            "Skews the clock of one process. TSO is monotonic: if the PD leader's clock was ahead, timestamps "
            "stay ahead until real time catches up."
        ),
        targets=STORE_OR_PD,
        params=(
            Param(
                "offset",
                default=-600,
                low=-3600,
                high=3600,
                unit="s",
                help="clock offset: -10m is behind, 30s ahead",
            ),
        ),
        failure_type="error",
        removes_target=False,
        same_as=SameAs(
            FaultType.ISOLATE_PD,
            "a PD leader whose clock jumps ahead sees all heartbeats as late until the next ones",
            "its Date response header differs from other components",
            unseen=True,
        ),
    ),
    Fault(
        kind=FaultType.CPU,
        family="resource",
        title="CPU quota",
        signature="throttling counters rise, CPU usage plateaus at the quota, low throughput; nothing is down",
        help="Limits the target's CPU; it still responds, but slowly.",
        targets=ANY_SERVER,
        params=(Param("percent", default=10, low=1, high=400, unit="% of a core", help="CPU limit", severe_up_to=5),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("low on CPU"),
        sets_limit=True,
        needs_leaders=True,
    ),
    Fault(
        kind=FaultType.CPU_STRESS,
        family="resource",
        title="CPU stress",
        signature="node CPU saturated; high latency; throttling only if a quota is set",
        help="Runs busy loops on the node's CPU; they stop when their helper exits.",
        targets=ANY_SERVER,
        params=(Param("workers", default=2, low=1, high=64, unit="loops", help="busy loops"),),
        failure_type="resource",
        removes_target=False,
        same_as=SameAs(
            FaultType.CPU,
            "CPU contention looks like a CPU quota; there is no effect while the host has idle cores",
            "no CPU quota is set, and an unrelated process is running in its container",
            unseen=True,
        ),
        needs_leaders=True,
    ),
    Fault(
        kind=FaultType.MEMORY,
        family="resource",
        title="Memory limit",
        signature="memory at the limit, then an out-of-memory kill: exit code 137 with OOMKilled",
        help="Lowers an existing memory limit. On cgroup v1, Docker lowers it only to the current usage.",
        targets=ANY_SERVER,
        params=(Param("megabytes", default=128, low=16, high=65536, unit="MB", help="temporary memory limit"),),
        failure_type="resource",
        ends_process=True,
        status=ComponentStatus("low on RAM"),
        is_hard_failure=True,
        sets_limit=True,
    ),
    Fault(
        kind=FaultType.DISK_SLOW,
        family="resource",
        title="Disk throttle",
        signature=(
            "high append and commit latency; slow score doubles every 3s, until PD evicts its leaders; PD reports Up"
        ),
        help="Throttles direct and synchronous writes; the limit is removed on revert or when the helper exits.",
        targets=STORE_OR_PD,
        params=(
            Param(
                "kilobytes",
                default=512,
                low=1,
                high=1_000_000,
                unit="kB/s",
                help="maximum write rate",
                severe_up_to=128,
            ),
        ),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("slow disk"),
        needs_leaders=True,
    ),
    Fault(
        kind=FaultType.DISK_HANG,
        family="resource",
        title="Hung disk",
        signature=(
            "the server looks healthy but completes no writes; leaders move away; TiKV 8.5.7 or later exits after 60s"
        ),
        help="Blocks all disk writes while the process keeps running. If the store exits, revert restarts it.",
        targets=STORE_OR_PD,
        failure_type="resource",
        # TiKV logs the first message, then panics with the second (docs/facts/tikv.md 3.5).
        expected_crashes=("fail-fast: disk probe timed out", "fail-fast: TiKV self-killed due to disk unavailability"),
        status=ComponentStatus("hung disk"),
        also_diagnosed_as=FaultType.CRASH,  # the store exits
    ),
    Fault(
        kind=FaultType.DISK_ERROR,
        family="resource",
        title="Disk error",
        signature="the store exits on its next fsync and logs the failed call; leaders move away",
        help="Makes every fsync call on the store fail with EIO. Scratch lab only; revert restarts the store.",
        targets=(Role.STORE,),
        failure_type="error",
        needs_scratch=True,
        expected_crashes=("fdatasync", "fsync", "Input/output error"),  # Raft Engine logs only the syscall name
        same_as=SameAs(
            FaultType.CRASH,
            "a store exits when a sync fails, because its on-disk state is unknown",
            "its last log line mentions fdatasync or fsync",
        ),
    ),
    Fault(
        kind=FaultType.DISK_FULL,
        family="resource",
        title="Disk fill",
        signature=(
            "none until free space is below storage.reserve-space, which the labs set to 0; "
            "then the store rejects writes and its leaders move away"
        ),
        help=(
            f"Fills the disk with a file. Refused if the Docker engine would have under {MIN_FREE_MB} MB free; "
            "revert deletes only that file."
        ),
        targets=STORE_OR_PD,
        params=(Param("megabytes", default=1024, low=1, high=1_000_000, unit="MB", help="file size"),),
        failure_type="resource",
        removes_target=False,
        status=ComponentStatus("disk full"),
    ),
)
