"""The session clock, which is the only source of time. It can run faster than real time for simulated clusters."""

import asyncio
import time

from console.util.own_process import POLL_PERIOD_S


class Clock:
    """Monotonic seconds since the session began, times `speed`."""

    def __init__(self, speed: float = 1.0) -> None:
        # Align the start to the shared polling period, so that periodic tasks wake up together.
        early_s = time.monotonic() % POLL_PERIOD_S
        self.speed = speed
        self.zero = time.monotonic() - early_s  # comparable across processes on this host
        self._wall = time.time() - early_s
        self._wall_at_zero = self._wall  # unlike `started_wall`, it follows changes of the system clock

    def now(self) -> float:
        """Return the seconds since the session began, on the cluster's time scale."""
        return (time.monotonic() - self.zero) * self.speed

    def wall(self) -> float:
        """Return the Unix time, for display and recordings."""
        return time.time()

    @property
    def started_wall(self) -> float:
        """The Unix time at which the session began."""
        return self._wall

    def to_session_time(self, wall: float) -> float:
        """Convert a Unix time to this clock. The result is negative if it was before the session."""
        return self.to_session_times(wall)[0]

    def to_session_times(self, *walls: float) -> list[float]:
        """Convert Unix times to the session clock, preserving their order and spacing.

        All conversions share one offset until the system clock changes. Reading both clocks for each conversion would
        add the delay between the two readings, which can reorder events.
        """
        before_s = self.to_real_seconds(self.now())
        wall_now = self.wall()
        after_s = self.to_real_seconds(self.now())
        # Adjust the offset only if these readings contradict it, as they do after a system clock change.
        self._wall_at_zero = min(max(self._wall_at_zero, wall_now - after_s), wall_now - before_s)
        return [(wall - self._wall_at_zero) * self.speed for wall in walls]

    def to_real_seconds(self, seconds: float) -> float:
        """Convert a duration on the cluster's time scale to real seconds, for deadlines."""
        return seconds / self.speed

    async def sleep_until_due(self, began: float, period_s: float, offset_s: float = 0.0) -> float:
        """Sleep until the next run of a periodic task that last started at `began`, and return the due time."""
        due = self.get_next_due(began, period_s, offset_s)
        await self.sleep(due - self.now())
        return due

    def get_next_due(self, began: float, period_s: float, offset_s: float = 0.0) -> float:
        """Return the next due time of a periodic task that last started at `began`, skipping missed runs.

        Due times are `offset_s` after a multiple of `period_s`, so that tasks wake up together.
        """
        due = (round((began - offset_s) / period_s) + 1) * period_s + offset_s
        late_s = self.now() - due
        return due if late_s < 0 else due + (int(late_s / period_s) + 1) * period_s

    async def sleep(self, seconds: float) -> None:
        """Sleep on the cluster's time scale."""
        await asyncio.sleep(max(0.0, seconds) / self.speed)
