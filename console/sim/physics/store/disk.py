"""A store's disk: its space, its slowness, and TiKV's slow score for it."""

from __future__ import annotations

from collections.abc import Callable

from msgspec import Struct

from console.sim.physics.kernel.kernel import GIB, SimKernel

# docs/facts/tikv.md 3.4: state checked every 60 s against reserve = max(5 GiB, 5 % of capacity); a full disk refuses
# ordinary writes, reads go on.
CHECK_PERIOD_S = 60.0
MIN_RESERVE_BYTES = 5 * GIB
RESERVE_SHARE = 0.05
# docs/facts/tikv.md 2.5: inspected every 100 ms, a sample of >= 100 ms is a time-out; a round is 30 samples (3 s); more
# than 10 % time-outs double the score up to 100; decay 1 a round.
SCORE_PERIOD_S = 3.0
INSPECT_HZ = 10.0
SAMPLE_TIMEOUT_S = 0.1
# Under a kernel's block I/O throttle a synced write of 4 kB took 66 ms at 100 kB/s and 8 ms at 512 kB/s in the mean
# (measured, ext4, control groups v1).
SYNCED_BYTES = 6_000.0
# The slowest tenth of such writes, in times the mean [inference]: at 64 kB/s a real store's score reached 100.
THROTTLED_TAIL = 1.5
BASE_SYNC_S = 0.0012  # an idle SSD's fsync, as raft_engine_sync_log_duration would show [inference]


class Disk(Struct):
    """The state of a store's volume. Sizes in bytes, delays in seconds."""

    capacity: int
    data: int = 1_200 * 1024 * 1024
    filler: int = 0  # written by others than the store
    delay_s: float = 0.0  # added to every synced write
    write_rate: float = float("inf")
    hung: bool = False
    full: bool = False  # as TiKV last measured it

    @property
    def reserve(self) -> int:
        """The space that TiKV keeps free."""
        return (
            max(MIN_RESERVE_BYTES, int(self.capacity * RESERVE_SHARE)) if self.capacity > 2 * MIN_RESERVE_BYTES else 0
        )

    @property
    def available(self) -> int:
        """The free bytes."""
        return max(0, self.capacity - self.data - self.filler)

    @property
    def wait_s(self) -> float:
        """How much longer a synced write takes than on an idle disk."""
        return self.delay_s + SYNCED_BYTES / self.write_rate

    @property
    def sync_s(self) -> float:
        """The duration of a synced write."""
        return BASE_SYNC_S + self.wait_s

    @property
    def timing_out(self) -> bool:
        """Whether more than a tenth of the samples of TiKV's inspector time out."""
        slowest_tenth_s = BASE_SYNC_S + self.delay_s + THROTTLED_TAIL * SYNCED_BYTES / self.write_rate
        return self.hung or slowest_tenth_s >= SAMPLE_TIMEOUT_S


class SlowScore:
    """TiKV's own slow score, from 1 (healthy) to 100. It costs nothing while the disk is healthy."""

    def __init__(self, kernel: SimKernel, disk: Disk, report_now: Callable[[], None]) -> None:
        self.value = 1
        self._kernel = kernel
        self._disk = disk
        self._report_now = report_now  # at 100 the store sends PD an extra heartbeat
        self._is_running = False

    def start_scoring(self) -> None:
        """Start the scoring rounds if the disk is slow or the score still raised."""
        if (self._disk.timing_out or self.value > 1) and not self._is_running:
            self._is_running = True
            self._kernel.call_later(SCORE_PERIOD_S, self._update_score)

    def reset(self) -> None:
        """Begin with a healthy score, as a restarted process does."""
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
