"""An event loop whose clock advances only when every task is waiting, so that simulations never really sleep."""

import asyncio
import math
import selectors
import time
from collections.abc import Callable, Coroutine, Iterator
from contextlib import contextmanager
from contextvars import Context
from typing import Any

ReadyKeys = list[tuple[selectors.SelectorKey, int]]

# asyncio runs a timer within its clock resolution of 1ns immediately, without advancing the clock.
MIN_DELAY_S = 1e-8
MAX_BLOCK_S = 60.0


class _InstantSelector(selectors.DefaultSelector):
    """A selector that advances virtual time instead of blocking."""

    def __init__(self, advance: Callable[[float], None]) -> None:
        super().__init__()
        self._advance = advance
        self.stopped_until: list[float] = []  # real deadlines of the blocks that have stopped the clock

    def select(self, timeout: float | None = None) -> ReadyKeys:
        if timeout == 0:  # Tasks are ready. Signals can wait until the clock advances.
            return []
        if self.stopped_until:
            remaining_s = min(self.stopped_until) - time.monotonic()
            if remaining_s > 0:
                return super().select(min(remaining_s, MAX_BLOCK_S))
        ready = super().select(0)
        if not ready:
            if timeout is None:
                raise RuntimeError("deadlock: all tasks are blocked and no timer is pending")
            self._advance(timeout)
        return ready


class VirtualLoop(asyncio.SelectorEventLoop):
    """An event loop with a virtual clock that advances only when all tasks are waiting. Not for network I/O."""

    def __init__(self) -> None:
        self._time_s = 0.0
        self.selector = _InstantSelector(self._advance)
        super().__init__(self.selector)

    def _advance(self, seconds: float) -> None:
        self._time_s += seconds

    def call_later[*Ts](
        self, delay: float, callback: Callable[[*Ts], object], *args: *Ts, context: Context | None = None
    ) -> asyncio.TimerHandle:
        """Schedule a callback. Any positive delay advances the clock, so that a wait for a deadline always ends."""
        if delay > 0:
            delay = max(delay, MIN_DELAY_S)
        return super().call_later(delay, callback, *args, context=context)

    def run_in_executor[T](self, executor: Any, func: Callable[..., T], *args: Any) -> asyncio.Future[T]:  # type: ignore[override]
        """Run the function on the loop instead of in a thread, so that virtual time does not advance meanwhile."""
        del executor

        async def run() -> T:
            return func(*args)

        return self.create_task(run())

    async def shutdown_default_executor(self, timeout: float | None = None) -> None:  # noqa: ASYNC109
        """Do nothing, because no thread was started."""

    def time(self) -> float:
        """Return the virtual seconds since the loop was created."""
        return self._time_s


def run_in_virtual_time[T](work: Coroutine[Any, Any, T]) -> T:
    """Run a coroutine like `asyncio.run`, but in virtual time."""
    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        return runner.run(work)


def is_virtual_time() -> bool:
    """Return whether the running event loop is a `VirtualLoop`."""
    return isinstance(asyncio.get_running_loop(), VirtualLoop)


@contextmanager
def stop_virtual_time(max_real_s: float = math.inf) -> Iterator[None]:
    """Stop a virtual clock while a block waits for the user or a real process. This has no effect on a real loop.

    The clock resumes after `max_real_s`, so that the block's own timeout can expire.
    """
    loop = asyncio.get_running_loop()
    if not isinstance(loop, VirtualLoop):
        yield
        return
    deadline = time.monotonic() + max_real_s
    loop.selector.stopped_until.append(deadline)
    try:
        yield
    finally:
        loop.selector.stopped_until.remove(deadline)
