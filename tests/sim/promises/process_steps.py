"""Steps that kill, suspend or slow down a user's processes."""

import asyncio
import sqlite3
from contextlib import closing

from console.faults import watchdog
from console.session.live import Session
from console.util.data_folder import DATABASE_FILE

from .history import History, Span, WatchdogLoss
from .host import PROCESS, Host, Process, User
from .plan import Step
from .users import Users


class ProcessSteps:
    """Each public coroutine runs the step of the same name."""

    def __init__(self, host: Host, history: History, users: Users) -> None:
        self._host = host
        self._history = history
        self._users = users
        self._now = host.loop.time
        self._release_delays_s: dict[str, float] = {}  # by user
        self._injections_on_release: dict[str, Step] = {}  # by user

    def install(self) -> None:
        self._record_sessions()
        self._slow_down_releases()

    def cancel_triggers(self) -> None:
        self._release_delays_s.clear()
        self._injections_on_release.clear()

    async def crash(self, user: User, _step: Step) -> None:
        for process in self._list_processes(user, "console"):
            self._host.kill(process)

    async def power_off(self, user: User, _step: Step) -> None:
        self._history.power_offs.append(Span(user.name, self._now(), self._now()))
        self._history.watchdog_losses.append(WatchdogLoss(user.name, "KILL", self._now()))
        for process in self._host.list_running(user):
            self._host.kill(process)

    async def kill_revert(self, user: User, _step: Step) -> None:
        for process in self._host.list_running(user):
            if process.command == "revert":
                self._host.kill(process)

    async def kill_watchdog(self, user: User, _step: Step) -> None:
        for process in self._list_processes(user, "watchdog"):
            self._history.watchdog_losses.append(WatchdogLoss(user.name, "KILL", self._now()))
            self._host.kill(process)

    async def terminate_watchdog(self, user: User, _step: Step) -> None:
        for process in self._list_processes(user, "watchdog"):
            self._history.watchdog_losses.append(WatchdogLoss(user.name, "TERM", self._now()))
            self._host.terminate(process)

    async def suspend_watchdog(self, user: User, step: Step) -> None:
        if processes := self._list_processes(user, "watchdog"):
            loss = WatchdogLoss(user.name, "STOP", self._now(), self._now() + step.seconds)
            self._history.watchdog_losses.append(loss)
            await asyncio.gather(*(self._host.suspend(process, step.seconds) for process in processes))

    async def suspend_console(self, user: User, step: Step) -> None:
        """Suspend the user's dashboard and commands."""
        if processes := self._list_processes(user, "console"):
            self._history.suspensions.append(Span(user.name, self._now(), self._now() + step.seconds))
            await asyncio.gather(*(self._host.suspend(process, step.seconds) for process in processes))

    async def lock_database(self, user: User, step: Step) -> None:
        """Hold the write lock, as a database browser with an unsaved edit does."""
        self._history.database_locks.append(Span(user.name, self._now(), self._now() + step.seconds))
        with closing(sqlite3.connect(user.home / DATABASE_FILE, isolation_level=None)) as connection:
            connection.execute("BEGIN IMMEDIATE")
            await asyncio.sleep(step.seconds)

    async def slow_release(self, user: User, step: Step) -> None:
        """Delay the next database write with which a watchdog releases its lease."""
        self._release_delays_s[user.name] = step.seconds

    async def inject_on_release(self, user: User, step: Step) -> None:
        """Run an `inject` step as soon as a watchdog starts to release its lease."""
        self._injections_on_release[user.name] = step

    def _list_processes(self, user: User, name: str) -> list[Process]:
        return [process for process in self._host.list_running(user) if process.name == name]

    def _slow_down_releases(self) -> None:
        release_lease = watchdog.release_lease

        async def release_slowly(*arguments, **options) -> None:
            user = PROCESS.get().user
            if step := self._injections_on_release.pop(user.name, None):
                await self._users.inject(user, step)
            if delay_s := self._release_delays_s.pop(user.name, 0.0):
                await asyncio.sleep(delay_s)
            await release_lease(*arguments, **options)

        watchdog.release_lease = release_slowly

    def _record_sessions(self) -> None:
        start, close = Session.start, Session.close

        async def start_and_record(session: Session, *arguments, **options):
            result = await start(session, *arguments, **options)
            if PROCESS.get().command != "status":  # It only takes a look.
                self._host.open_span(PROCESS.get(), self._history.sessions)
            return result

        async def record_and_close(session: Session, *arguments, **options):
            self._host.close_spans(PROCESS.get())
            return await close(session, *arguments, **options)

        Session.start, Session.close = start_and_record, record_and_close
