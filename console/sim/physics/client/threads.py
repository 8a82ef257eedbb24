"""Models the load generator's threads as a closed loop, in which each thread runs one operation at a time."""

import math
from collections.abc import Callable
from random import Random

from console.sim.physics.kernel.event_queue import SimTimer
from console.sim.physics.kernel.kernel import SimKernel

# docs/facts/tikv.md 0.4: client-go gives an operation 40 s; the first error was counted at +40.6 s.
OPERATION_BUDGET_S = (40.3, 40.8)
NO_REGION = 0  # placeholder region ID for a blocked operation that waits for no particular region, such as for TSO


class LoadThread:
    __slots__ = ("blocked_at", "done", "region", "timer", "write")

    def __init__(self) -> None:
        self.done = 0.0  # operations completed in this run; may be fractional
        self.region: int | None = None  # the region that the thread is blocked on
        self.write = False
        self.blocked_at = 0.0
        self.timer: SimTimer | None = None


class LoadThreads:
    """The worker threads of one go-ycsb run. A thread blocks when its operation targets an unavailable region.

    Args:
        target: The total ops/s to aim for, or 0 for no limit.
        choose: Returns the region ID of the operation that blocks a thread, and whether it is a write.
        finish: Called with (thread, latency in seconds, failed) when a blocked operation ends.
        catch_up: Called before the number of active threads changes.
        update_pace: Called after the number of active threads changes.
    """

    def __init__(
        self,
        kernel: SimKernel,
        count: int,
        target: float,
        choose: Callable[[], tuple[int, bool]],
        finish: Callable[[LoadThread, float, bool], None],
        catch_up: Callable[[], None],
        update_pace: Callable[[], None],
    ) -> None:
        self.kernel = kernel
        self.threads = [LoadThread() for _ in range(count)]
        self.began = kernel.now
        self.share = target / count if target else 0.0  # target ops/s per thread
        self._choose = choose
        self._finish = finish
        self._catch_up = catch_up
        self._update_pace = update_pace
        self._unusable_share = 0.0
        self._rate = 0.0

    @property
    def chance(self) -> Random:
        """The random generator for thread behavior."""
        return self.kernel.chance("threads")

    @property
    def active(self) -> list[LoadThread]:
        """The threads that are not blocked."""
        return [t for t in self.threads if t.region is None]

    def run_operations(self, seconds: float, rate: float) -> float:
        """Run each active thread for `seconds` at up to `rate` ops/s, and return the total operations completed."""
        total = 0.0
        target_ops = (self.kernel.now - self.began) * self.share
        for thread in self.threads:
            if thread.region is not None:
                continue
            possible_ops = rate * seconds
            ops = possible_ops if not self.share else min(possible_ops, max(0.0, target_ops - thread.done))
            thread.done += ops
            total += ops
        return total

    def stop(self) -> None:
        """Cancel all thread timers at the end of the run."""
        for thread in self.threads:
            if thread.timer:
                thread.timer.cancel()
                thread.timer = None

    def plan_blocks(self, unusable_share: float, rate: float) -> None:
        """Schedule when each active thread next blocks, given the fraction of operations that cannot complete."""
        self._unusable_share = unusable_share
        self._rate = rate
        for thread in self.threads:
            if thread.region is not None:
                continue
            if thread.timer:
                thread.timer.cancel()
                thread.timer = None
            if unusable_share > 0 and rate > 0:
                self._plan_block(thread, unusable_share, rate)

    def _plan_block(self, thread: LoadThread, unusable_share: float, rate: float) -> None:
        before = 0.0
        if unusable_share < 1:
            before = math.floor(math.log(max(1e-12, self.chance.random())) / math.log(1 - unusable_share))
        due_at = self.kernel.now + (before + 0.01) / rate
        if self.share:
            due_at = max(due_at, self.began + (thread.done + before) / self.share)
        thread.timer = self.kernel.call_at(due_at, lambda: self._block_thread(thread))

    def _block_thread(self, thread: LoadThread) -> None:
        self._catch_up()
        thread.region, thread.write = self._choose()
        thread.blocked_at = self.kernel.now
        wait = self.chance.uniform(*OPERATION_BUDGET_S)
        thread.timer = self.kernel.call_later(wait, lambda: self._abort_operation(thread))
        self._update_pace()

    def _abort_operation(self, thread: LoadThread) -> None:
        self._catch_up()
        self._end_wait(thread, failed=True)
        self._update_pace()
        if self._unusable_share > 0 and self._rate > 0:
            self._plan_block(thread, self._unusable_share, self._rate)

    def release_waiting(self, usable: Callable[[int, bool], bool]) -> None:
        """Unblock the threads whose regions have become usable."""
        for thread in self.threads:
            if thread.region is not None and usable(thread.region, thread.write):
                self._end_wait(thread, failed=False)

    def _end_wait(self, thread: LoadThread, failed: bool) -> None:
        if thread.timer:
            thread.timer.cancel()
            thread.timer = None
        latency = self.kernel.now - thread.blocked_at
        self._finish(thread, latency, failed)
        thread.region = None
        thread.done += 1
