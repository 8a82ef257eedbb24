"""Reads the log tail of each server process that exits, and emits any crash or shutdown message.

The source does not know why a process exited, so it also reads the log after an injected kill and finds nothing.
"""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping
from typing import Any

import msgspec

from console.model.component import SERVER_ROLES
from console.model.crash import CRASH_LOG_KIND, LoggedEnd, Shutdown
from console.model.observation import Observation
from console.model.platform import PlatformError

from .clock import Clock
from .instance_facts import InstanceFacts
from .record import TIME_DIGITS
from .supervised_source import Emit, Tasks

LOG = logging.getLogger(__name__)
READ_DEADLINE_S = 20.0
MAX_PARALLEL_READS = 4
WordReader = Callable[[InstanceFacts], Awaitable[LoggedEnd | None]]


class CrashLogSource:
    """Forwards the platform source's observations to the session, and adds crash logs for servers that exit."""

    def __init__(self, read: WordReader, instances: Mapping[str, InstanceFacts], clock: Clock, emit: Emit) -> None:
        """Initialize the source.

        Args:
            instances: The current instances by component, which the platform source keeps up to date.
        """
        self._read = read
        self._instances = instances
        self._clock = clock
        self._emit = emit
        self._ends = EndedProcesses()
        self._tasks = Tasks()
        self._gate = asyncio.Semaphore(MAX_PARALLEL_READS)
        self._pending = 0
        self._is_idle = asyncio.Event()
        self._is_idle.set()

    def pass_on(self, obs: Observation) -> None:
        """Forward a platform observation, and start reading the log of each newly exited process."""
        self._emit(obs)
        if obs.kind != "containers":
            return
        for ended in self._ends.take_new(self._instances):
            self._pending += 1
            self._is_idle.clear()
            self._tasks.start(f"{ended.id} {ended.started_at}", self._emit_crash_log(obs.src, ended))

    async def wait_until_read(self) -> None:
        """Wait for all pending log reads, up to `READ_DEADLINE_S`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(READ_DEADLINE_S):
                await self._is_idle.wait()

    async def close(self) -> None:
        """Cancel all pending log reads."""
        await self._tasks.close()

    async def _emit_crash_log(self, source: str, ended: InstanceFacts) -> None:
        noticed_at = self._clock.now()
        try:
            async with self._gate, asyncio.timeout(READ_DEADLINE_S):
                words = await self._read(ended)
            if words is not None:
                data = build_crash_log(ended.service, noticed_at, words)
                self._emit(Observation(self._clock.now(), source, CRASH_LOG_KIND, data))
        except (PlatformError, TimeoutError) as error:
            reason = str(error) or f"timed out after {READ_DEADLINE_S:g}s"
            LOG.warning("failed to read the last output of %s: %s", ended.service, reason)
            failure = {"service": ended.service, "error": reason}
            self._emit(Observation(self._clock.now(), source, CRASH_LOG_KIND, failure))
        finally:
            self._pending -= 1
            if not self._pending:
                self._is_idle.set()


class EndedProcesses:
    """Reports each server process exit once. A process is identified by its instance ID and start time."""

    def __init__(self) -> None:
        self._known: dict[str, InstanceFacts] = {}  # by component

    def take_new(self, instances: Mapping[str, InstanceFacts]) -> list[InstanceFacts]:
        """Return the processes that have exited since the last call, including any before the first call."""
        ended_components = []
        for name, now in instances.items():
            before = self._known.get(name)
            if now is before or now.role not in SERVER_ROLES or now.state == "unobservable":
                continue
            self._known[name] = now
            is_same = before is not None and (before.id, before.started_at) == (now.id, now.started_at)
            is_still_alive = is_same and _is_alive(now)
            if before is not None and _is_alive(before) and not is_still_alive:
                ended_components.append(before)
            if not is_same and not _is_alive(now) and now.state != "created":
                ended_components.append(now)  # it was never seen running
        return ended_components


def _is_alive(facts: InstanceFacts) -> bool:
    return facts.state in ("running", "paused")


def build_crash_log(component: str, noticed: float, words: LoggedEnd) -> dict[str, Any]:
    """Build the payload of a crash log observation.

    Args:
        noticed: When the exit was seen, which distinguishes it from later exits.
    """
    data = {"service": component, "noticed": round(noticed, TIME_DIGITS)}
    if isinstance(words, Shutdown):
        return {**data, "shutdown": True}
    return {**data, **msgspec.structs.asdict(words), "excerpt": list(words.excerpt)}
