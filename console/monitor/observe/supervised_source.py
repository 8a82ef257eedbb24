"""Shared infrastructure for sources: health reporting, restart with backoff, and task management."""

import asyncio
import contextlib
import logging
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from typing import Any, Protocol

from console.model.observation import CONSOLE, Observation
from console.util.input import caps
from console.util.safe_output import clean_line, clean_structure

from .clock import Clock

Emit = Callable[[Observation], None]
FIRST_BACKOFF_S = 0.5
MAX_BACKOFF_S = 8.0
LOG = logging.getLogger(__name__)
HEALTH_REPEAT_S = 2.0  # unchanged health is reported this often, so that recordings contain it
MAX_NAME_LENGTH = 300  # for an observation's source and kind


def clean_observation(obs: Observation, t: float) -> Observation:
    """Return a copy of an observation at time `t`, with printable text and secrets redacted."""
    data = clean_structure(obs.data, caps.MAX_TEXT_LENGTH)
    return Observation(t, clean_line(obs.src, MAX_NAME_LENGTH), clean_line(obs.kind, MAX_NAME_LENGTH), data)


class SourceError(Exception):
    """A source is currently unable to observe. The message is one line and is shown to the user."""


class FailureSink(Protocol):
    def report_failure(self, why: str) -> None:
        """Report that the source failed, and why."""


class HealthReporter:
    """Emits a source's health immediately when it changes, and periodically otherwise."""

    def __init__(self, name: str, emit: Emit, clock: Clock, period_s: float) -> None:
        self.name = name
        self.period_s = period_s
        self._emit = emit
        self._clock = clock
        self._reported: tuple[bool, str] | None = None
        self._reported_period_s = period_s
        self._at = -HEALTH_REPEAT_S

    def report_ok(self) -> None:
        self._report(ok=True, error="")

    def report_failure(self, why: str) -> None:
        self._report(ok=False, error=clean_line(why, 300))

    def _report(self, ok: bool, error: str) -> None:
        now = self._clock.now()
        # Staleness is judged by the reported period, so a longer one must be reported before it starts.
        has_changed = (ok, error) != self._reported or self.period_s > self._reported_period_s
        if not has_changed and now - self._at < HEALTH_REPEAT_S:
            return
        self._reported_period_s = self.period_s
        self._reported = (ok, error)
        self._at = now
        data: dict[str, Any] = {"ok": ok, "period_s": self.period_s}
        if error:
            data["error"] = error
        self._emit(Observation(now, CONSOLE, f"source/{self.name}", data))


async def repeat_every(
    clock: Clock, period_s: float | Callable[[], float], once: Callable[[], Awaitable[None]]
) -> None:
    """Call `once` immediately and then periodically. Calls never overlap, and missed calls are skipped.

    Args:
        period_s: A fixed interval, or a function that is evaluated after each call.
    """
    while True:
        began = clock.now()
        await once()
        period = period_s() if callable(period_s) else period_s
        await clock.sleep_until_due(began, period)


async def supervise(name: str, health: FailureSink, work: Callable[[], Awaitable[None]]) -> None:
    """Run `work` until canceled, reporting each error and restarting with exponential backoff."""
    pause = FIRST_BACKOFF_S
    last_reason = ""
    while True:
        began = asyncio.get_running_loop().time()
        try:
            await work()
        except asyncio.CancelledError:
            raise
        except Exception as error:
            reason = str(error) or f"{name}: {type(error).__name__}"
            if reason != last_reason:  # log a persistent error only once
                LOG.warning("source %s: %s", name, reason, exc_info=error)
            last_reason = reason
            health.report_failure(reason)
        if asyncio.get_running_loop().time() - began > MAX_BACKOFF_S:
            pause = FIRST_BACKOFF_S
        await asyncio.sleep(pause)
        pause = min(MAX_BACKOFF_S, pause * 2)


class Tasks:
    """A set of named tasks. Closing the set cancels and awaits all of them, so none can leak."""

    def __init__(self) -> None:
        self._tasks: dict[str, asyncio.Task[object]] = {}
        self._is_closed = False

    def start(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        """Start a task, unless one with that name is running or the set is closed."""
        if self._is_closed or name in self:
            work.close()
            return
        self._tasks = {n: t for n, t in self._tasks.items() if not t.done()}
        self._tasks[name] = asyncio.create_task(work, name=name)

    def __contains__(self, name: str) -> bool:
        task = self._tasks.get(name)
        return task is not None and not task.done()

    async def wait(self, *names: str) -> None:
        if tasks := [self._tasks[name] for name in names if name in self]:
            await asyncio.wait(tasks)

    async def stop(self, name: str) -> None:
        """Cancel a task and wait for it. If the task failed, raise its exception."""
        task = self._tasks.pop(name, None)
        if task is not None:
            task.cancel()
            await asyncio.wait([task])  # unlike `await task`, raises only if the caller is canceled
            if not task.cancelled():
                task.result()

    async def close(self, deadline_s: float = 2.0) -> None:
        """Cancel all tasks and wait up to `deadline_s` for them to finish."""
        self._is_closed = True
        tasks = list(self._tasks.values())
        self._tasks.clear()
        for task in tasks:
            task.cancel()
        if tasks:
            await asyncio.wait(tasks, timeout=deadline_s)


@contextlib.asynccontextmanager
async def run_concurrently(name: str, work: Coroutine[Any, Any, object]) -> AsyncIterator[None]:
    """Run a background task for the duration of the `async with` block."""
    tasks = Tasks()
    tasks.start(name, work)
    try:
        yield
    finally:
        await tasks.stop(name)
