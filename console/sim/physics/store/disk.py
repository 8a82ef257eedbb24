"""Models a store's disk space and latency, and TiKV's disk slow score."""

from collections.abc import Callable

from msgspec import Struct

from console.sim.physics.kernel.kernel import GIB, SimKernel

# docs/facts/tikv.md 3.4: every 60s, free space is checked against a reserve of max(5 GiB, 5% of capacity). A full disk
# rejects normal writes but still serves reads.
CHECK_PERIOD_S = 60.0
MIN_RESERVE_BYTES = 5 * GIB
RESERVE_SHARE = 0.05
# docs/facts/tikv.md 2.5: the disk is sampled every 100ms, and a sample of 100ms or more is a timeout. If more than 10%
# of a 30-sample round (3s) time out, the score doubles, up to 100. Otherwise it drops by 1.
SCORE_PERIOD_S = 3.0
SAMPLE_TIMEOUT_S = 0.1
# Measured on ext4 with a cgroup v1 I/O throttle: a synced 4 kB write averaged 66ms at 100 kB/s and 8ms at 512 kB/s.
SYNCED_BYTES = 6_000.0
# Ratio of p90 to mean for throttled writes. Estimated from a real store whose score reached 100 at 64 kB/s.
THROTTLED_TAIL = 1.5
BASE_SYNC_S = 0.0012  # estimated fsync time of an idle SSD (raft_engine_sync_log_duration)


class Disk(Struct):
    """The state of a store's volume. Sizes in bytes, delays in seconds."""

    capacity: int
    data: int = 1_200 * 1024 * 1024
    filler: int = 0  # space used by files that do not belong to the store
    delay_s: float = 0.0  # added to every synced write
    write_rate: float = float("inf")
    hung: bool = False
    full: bool = False  # as of TiKV's last check

    @property
    def reserve(self) -> int:
        """The bytes that TiKV keeps free. Volumes of 10 GiB or less have no reserve."""
        return (
            max(MIN_RESERVE_BYTES, int(self.capacity * RESERVE_SHARE)) if self.capacity > 2 * MIN_RESERVE_BYTES else 0
        )

    @property
    def available(self) -> int:
        return max(0, self.capacity - self.data - self.filler)

    @property
    def wait_s(self) -> float:
        """The extra seconds that a synced write takes compared with an idle disk."""
        return self.delay_s + SYNCED_BYTES / self.write_rate

    @property
    def sync_s(self) -> float:
        """The duration of a synced write."""
        return BASE_SYNC_S + self.wait_s

    @property
    def timing_out(self) -> bool:
        """Whether more than 10% of TiKV's disk inspections time out."""
        slowest_tenth_s = BASE_SYNC_S + self.delay_s + THROTTLED_TAIL * SYNCED_BYTES / self.write_rate
        return self.hung or slowest_tenth_s >= SAMPLE_TIMEOUT_S


class SlowScore:
    """TiKV's disk slow score, from 1 (healthy) to 100. No events are scheduled while the disk is healthy."""

    def __init__(self, kernel: SimKernel, disk: Disk, report_now: Callable[[], None]) -> None:
        self.value = 1
        self._kernel = kernel
        self._disk = disk
        self._report_now = report_now  # at 100 the store sends PD an extra heartbeat
        self._is_running = False

    def start_scoring(self) -> None:
        """Schedule a scoring round if the disk is slow or the score is still elevated."""
        needs_scoring = self._disk.timing_out or self.value > 1
        if needs_scoring and not self._is_running:
            self._is_running = True
            self._kernel.call_later(SCORE_PERIOD_S, self._update_score)

    def reset(self) -> None:
        """Reset the score to healthy, as on a process restart."""
        self.value = 1

    def _update_score(self) -> None:
        before = self.value
        if self._disk.timing_out:
            self.value = 100 if self.value >= 64 else self.value * 2
        else:
            self.value = max(1, self.value - 1)
        if self.value == 100 and before < 100:
            self._report_now()
        self._is_running = False
        self.start_scoring()
