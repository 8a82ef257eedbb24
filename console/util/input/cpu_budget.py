"""Limits the event loop time spent on a stream, so that a flood of output cannot starve a revert."""

import asyncio
import time

BURST_S = 1.0  # how far ahead the budget may be spent
TIME_SLICE_S = 0.002  # CPU time after which other tasks get to run


class CpuBudget:
    """An async context manager that measures a block's CPU time, and sleeps afterward if it is over budget.

    The block must not await. Several readers may share one budget.

    Args:
        share: The fraction of one core that the blocks may use.
    """

    def __init__(self, share: float) -> None:
        self._share = share
        self._cpu_at_entry_s = 0.0
        self._slice_s = 0.0
        self._spent_until = 0.0

    async def __aenter__(self) -> None:
        self._cpu_at_entry_s = time.thread_time()

    async def __aexit__(self, *_: object) -> None:
        self._slice_s += time.thread_time() - self._cpu_at_entry_s
        if self._slice_s < TIME_SLICE_S:
            return
        now = asyncio.get_running_loop().time()
        self._spent_until = max(self._spent_until, now) + self._slice_s / self._share
        self._slice_s = 0.0
        await asyncio.sleep(max(0.0, self._spent_until - now - BURST_S))
