"""Failures that nobody injected. Each coroutine runs the step of the same name."""

import asyncio
import contextlib
from collections.abc import Callable
from functools import partial

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.network.netns import Rule
from console.sim.physics.sql.session import TidbSession

from .history import CrashPeriod
from .lab import SharedPlatform
from .plan import Step

LOST_WRITES_S = 3.0
MAX_LOSS_ATTEMPTS = 10
CRASH_DELAY_S = 1.0  # from a server's start until it crashes again


class Failures:
    def __init__(self, platform: SharedPlatform) -> None:
        self._platform = platform
        self._truth = platform.truth
        self._world = platform.truth.world

    async def fail(self, step: Step) -> None:
        kind, *names = step.words
        containers = [each for each in map(self._world.find_container, names) if each.status == "running"]
        repairs = [getattr(self, f"_{kind}")(container) for container in containers]
        await asyncio.sleep(step.seconds)
        for repair in repairs:
            with contextlib.suppress(EngineRefusalError):  # A revert or another failure was first.
                repair()

    async def crash_after_start(self, step: Step) -> None:
        """Crash a server after each start. At the end, an operator fixes it and starts it."""
        world = self._world
        container = world.find_container(step.words[0])
        period = CrashPeriod(container.service, world.now, world.now + step.seconds)
        self._truth.history.crash_periods.append(period)
        started_at = container.started_at
        repairs = []

        def crash() -> None:
            if container.alive and world.now < period.ended:
                repairs.append(self._crash(container))

        def notice_start() -> None:
            nonlocal started_at
            if container.started_at != started_at and world.now < period.ended:
                started_at = container.started_at
                period.starts += 1
                world.kernel.call_later(CRASH_DELAY_S, crash)

        world.kernel.refreshers.append(notice_start)
        await asyncio.sleep(step.seconds)
        if repairs:
            with contextlib.suppress(EngineRefusalError):  # A revert was first.
                repairs[-1]()

    async def lose_timers(self, _step: Step) -> None:
        self._platform.lose_timers()

    async def lose_writes(self, _step: Step) -> None:
        """Roll back a few seconds of acknowledged writes, and record when the data check reads one of those keys."""
        world = self._world
        lost = set()
        for _ in range(MAX_LOSS_ATTEMPTS):  # The check may not have started, or may be stalled.
            if lost := await self._roll_back_writes():
                self._truth.history.has_lost_writes = True
                break
        read, commit_transaction, commit = TidbSession.read, TidbSession.commit, world.raw.commit
        readers = set()  # the transactions that have read one of those keys

        async def read_and_record(session: TidbSession, key: bytes, *, is_stale: bool = False) -> bytes | None:
            value = await read(session, key, is_stale=is_stale)
            if key in lost and not is_stale and session.began_at is None:
                self._truth.history.lost_write_reads.append(world.now)
            elif key in lost and not is_stale:
                readers.add((session.id, session.began_at))
            return value

        async def commit_and_record(session: TidbSession) -> None:
            has_read = (session.id, session.began_at) in readers
            await commit_transaction(session)
            if has_read:
                self._truth.history.lost_write_reads.append(world.now)

        def overwrite(region, key: bytes, value: bytes | None) -> None:
            lost.discard(key)
            commit(region, key, value)

        TidbSession.read, TidbSession.commit, world.raw.commit = read_and_record, commit_and_record, overwrite

    async def _roll_back_writes(self) -> set[bytes]:
        committed = self._world.raw.committed
        before = dict(committed)
        await asyncio.sleep(LOST_WRITES_S)
        tables = self._world.sql.shared.catalog.tables
        prefixes = tuple(table.prefix for name, table in tables.items() if "check" in name and "load." not in name)
        written = {key: value for key, value in committed.items() if value != before.get(key, value)}
        await asyncio.sleep(1)  # By then, these writes are acknowledged.
        lost = {key for key, value in written.items() if key.startswith(prefixes) and committed.get(key) == value}
        committed.update({key: before[key] for key in lost})
        return lost

    def _crash(self, container: SimContainer) -> Callable[[], object]:
        self._truth.add_exit("crash", container, None)
        self._world.crash(container, code=1)
        return partial(self._world.calls.start, container)

    def _freeze(self, container: SimContainer) -> Callable[[], object]:
        self._truth.add_freeze("freeze", container, None)
        with contextlib.suppress(EngineRefusalError):
            self._world.calls.pause(container)
        return partial(self._world.calls.unpause, container)

    def _cut(self, container: SimContainer) -> Callable[[], object]:
        mark = f"failure at {self._world.now}"
        with self._world.kernel.change():
            self._truth.add_cause("cut", "cut", container, None, lambda: mark in (r.comment for r in container.netns))
            for direction in ("in", "out"):
                container.netns.add(Rule(direction, "drop", comment=mark))
        return partial(container.netns.remove_marked, mark)
