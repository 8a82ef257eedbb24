"""The watchdog: a separate process that reverts injections if their console dies.

It reverts an injection when the console loses its lease, or when the injection has expired and the console has not
reverted it. It survives the terminal closing and the end of a CI job, needs only the database and the engine, and exits
when no injections remain. On SIGTERM, it reverts them all first.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
import signal
import sys
import time
from dataclasses import dataclass, field
from pathlib import Path

from console.model.fault import DETACHED_OWNER, Injection, InjectionState
from console.model.platform import PlatformError
from console.settings import Settings, SettingsError, load_settings
from console.storage import Database, StorageError
from console.storage.audit_log import audit
from console.storage.journal import Journal
from console.storage.leases import (
    CONSOLE_LEASE,
    WATCHDOG_LEASE,
    Holder,
    acquire_lease,
    find_holder,
    read_boot_clock,
    read_boot_id,
    release_lease,
)
from console.util.thread_pool import install_thread_pool

from .lab import Lab
from .platform import find_platform
from .revert import revert_procedure
from .revert.revert_scheduler import describe_expiry, is_expired
from .revert.watchdog_process import LOG_NAME, WatchdogProcess, open_log, spawn_watchdog

POLL_S = 1.0
LEASE_S = 15.0
CONSOLE_GRACE_S = 3.0  # time for a running console to revert its own expired injections
MAX_IDLE_S = 10.0  # the watchdog exits after this time without live injections
START_TIMEOUT_S = 30.0  # Python can take 10s to start on a heavily loaded host
START_POLL_S = 0.02
CHECK_INTERVAL_S = 5.0  # interval for checking a reverted fault whose call may still take effect
STOP_TIMEOUT_S = 60.0  # for the reverts after SIGTERM; systemd waits 90s before it sends SIGKILL
GIVE_UP_S = 1800.0  # give up if the engine is still unreachable this long after the last expiry
_log = logging.getLogger("chaos-console.watchdog")


@dataclass
class WatchdogState:
    """The watchdog's view of one lab. If the journal cannot be read, the last known state is kept."""

    lab: Lab
    db: Database
    journal: Journal = field(init=False)
    holder_name: str = field(default_factory=lambda: f"watchdog {os.getpid()}")
    live: list[Injection] = field(default_factory=list)
    console: Holder | None = None
    can_renew: bool = True  # leases are writable, so an expired lease means that its holder is gone
    checked_at: dict[str, float] = field(default_factory=dict)  # monotonic time of the last check, by watched injection
    ends_checked_at: float = field(default_factory=time.monotonic)
    # One task per injection ID, so that a hung host delays neither other reverts nor the lease renewal.
    tasks: dict[str, asyncio.Task[None]] = field(default_factory=dict)
    revert_count: int = 0
    stop_deadline: float | None = None  # monotonic time; set once it has been asked to stop

    def __post_init__(self) -> None:
        self.journal = Journal(self.db, self.lab.id)

    async def renew_lease(self) -> bool:
        """Acquire or renew the watchdog lease. Returns False only if another watchdog holds it.

        If the lease cannot be written, the watchdog continues without one.
        """
        try:
            await self.db.attach()
            other_holder = await acquire_lease(self.db, self.lab.id, WATCHDOG_LEASE, self.holder_name, LEASE_S)
            await self.journal.write_pending()
        except StorageError as error:
            if self.can_renew:
                _log.warning("%s; continuing without a lease", error)
            self.can_renew = False
            return True
        self.can_renew = True
        return other_holder is None

    async def read_live(self) -> None:
        """Read the live injections and the console's lease."""
        try:
            self.live = await self.journal.list_live()
            self.console = await find_holder(self.db, self.lab.id, CONSOLE_LEASE)
        except StorageError as error:
            _log.warning("%s; using cached data", error)
            self.live = [i for i in map(self.journal.get_latest, self.live) if i.state.live]

    def list_overdue(self) -> list[Injection]:
        """Return the live injections that are overdue or whose console has died. Once stopping, that is all of them."""
        overdue = []
        for injection in self.live:
            if injection.state.stuck:
                continue
            if self.stop_deadline is not None or _is_overdue(injection) or not self._is_owner_alive(injection):
                overdue.append(injection)
        return overdue

    def _is_owner_alive(self, injection: Injection) -> bool:
        console = self.console
        if injection.owner == DETACHED_OWNER:  # it has no console to lose, and runs until it expires
            return True
        if console is None or console.name != injection.owner:
            return False
        # If leases are not writable, a running console cannot renew its lease, so check its process instead.
        return console.alive if self.can_renew else console.running

    async def find_early_ends(self) -> dict[str, str]:
        """Return the revert reason for each detached injection that has ended early, by injection ID."""
        now = time.monotonic()
        if now - self.ends_checked_at < revert_procedure.END_PERIOD_S:
            return {}
        self.ends_checked_at = now
        detached_injections = [i for i in self.live if i.owner == DETACHED_OWNER]
        reasons = await asyncio.gather(*(revert_procedure.find_early_end(self.lab, i) for i in detached_injections))
        if any(reasons):
            await self.read_live()  # the fault may have ended because a revert started
        in_force = {i.id for i in self.live if i.state is InjectionState.VERIFIED}
        return {
            i.id: revert_procedure.describe_early_end(reason)
            for i, reason in zip(detached_injections, reasons, strict=True)
            if reason and i.id in in_force
        }

    def list_due(self) -> list[Injection]:
        """Return the overdue injections, and the WATCHED ones that are due for another check."""
        due = [i for i in self.list_overdue() if i.state is not InjectionState.WATCHED]
        for injection in self.live:
            is_check_due = time.monotonic() - self.checked_at.get(injection.id, 0.0) >= CHECK_INTERVAL_S
            if injection.state is InjectionState.WATCHED and is_check_due:
                due.append(injection)
        return due


def _is_overdue(injection: Injection) -> bool:
    if injection.owner == DETACHED_OWNER:
        return is_expired(injection) or injection.note.startswith(revert_procedure.UNDER_WAY)
    if injection.state is InjectionState.REVERTING:  # Give the console time to finish its revert.
        return is_expired(injection, revert_procedure.UNDO_TIMEOUT_S + revert_procedure.VERIFY_TIMEOUT_S)
    return is_expired(injection, CONSOLE_GRACE_S)


async def run_watchdog(lab: Lab, db: Database, *, stop: asyncio.Event | None = None, idle_s: float = MAX_IDLE_S) -> int:
    """Run until there have been no live injections for `idle_s`, and return the number of reverts.

    Args:
        stop: Once it is set, every injection is reverted, and the watchdog exits without waiting for new ones.
    """
    state = WatchdogState(lab, db)
    async with asyncio.TaskGroup() as group:
        await _watch_journal(state, group, stop or asyncio.Event(), idle_s)
    with contextlib.suppress(StorageError):
        await release_lease(db, lab.id, WATCHDOG_LEASE, state.holder_name)
    return state.revert_count


async def _watch_journal(state: WatchdogState, group: asyncio.TaskGroup, stop: asyncio.Event, idle_s: float) -> None:
    quiet_since = time.monotonic()
    while await state.renew_lease():
        if stop.is_set() and state.stop_deadline is None:
            state.stop_deadline = time.monotonic() + STOP_TIMEOUT_S
        # Drop finished tasks before reading the journal, so that their results are in it.
        state.tasks = {key: task for key, task in state.tasks.items() if not task.done()}
        await state.read_live()
        reasons = await state.find_early_ends()
        reasons |= {i.id: _explain_revert(i, is_stopping=stop.is_set()) for i in state.list_due()}
        for injection in state.live:
            if injection.id in reasons and injection.id not in state.tasks:
                state.tasks[injection.id] = group.create_task(_revert_due(state, injection, reasons[injection.id]))

        # Decide whether to exit. Stuck injections need manual intervention, so they do not keep the watchdog running.
        unreverted = [i for i in state.live if not i.state.stuck]
        if state.stop_deadline is not None and (not unreverted or time.monotonic() > state.stop_deadline):
            break
        if unreverted:
            quiet_since = time.monotonic()
        if unreverted and all(
            i.boot == read_boot_id() and read_boot_clock() - i.expires_boot > GIVE_UP_S for i in unreverted
        ):
            _log.error("giving up on %d injection(s): the platform has been unreachable for too long", len(unreverted))
            break  # the next console and `revert` continue from the journal
        # Unwritten results exist only in this process, so keep running much longer while there are any.
        max_quiet_s = GIVE_UP_S if state.journal.has_pending_writes else idle_s
        if time.monotonic() - quiet_since > max_quiet_s:
            break

        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(POLL_S):
                await (asyncio.sleep(POLL_S) if stop.is_set() else stop.wait())


def _explain_revert(injection: Injection, *, is_stopping: bool) -> str:
    if is_stopping:
        return "the watchdog was asked to stop"
    reason = describe_expiry(injection) if is_expired(injection) else "its console exited"
    return f"{reason}, so the watchdog reverts it"


async def _revert_due(state: WatchdogState, injection: Injection, reason: str) -> None:
    try:
        # A WATCHED injection is already reverted, so it is due again only if its delayed inject call has taken effect.
        if injection.state is InjectionState.WATCHED:
            state.checked_at[injection.id] = time.monotonic()
            if await revert_procedure.recheck_watched(state.lab, state.journal, injection):
                return
        result = await revert_procedure.revert_one(state.lab, state.journal, injection, reason)
    except (StorageError, PlatformError) as error:
        _log.warning("%s", error)
        return
    state.revert_count += 1
    fault = f"{result.injection} {result.kind} on {result.component}"
    _log.info("%s (%s): %s %s", fault, result.reason, result.outcome, result.detail)
    row = {
        "lab": state.lab.id,
        "id": result.injection,
        "reason": result.reason,
        "outcome": result.outcome,
        "detail": result.detail,
    }
    with contextlib.suppress(StorageError):
        await audit.append(state.db, "watchdog", "revert", row)


async def ensure_watchdog_running(db: Database, database: Path, address: str, project: str, lab: str) -> None:
    """Wait until a watchdog runs for this lab, and start one if necessary. Raises OSError if none starts."""
    deadline = time.monotonic() + START_TIMEOUT_S
    process: WatchdogProcess | None = None
    log = database.with_name(LOG_NAME)
    while True:
        current_watchdog = await find_holder(db, lab, WATCHDOG_LEASE)
        if current_watchdog is not None and current_watchdog.alive:
            return
        if process is not None and process.poll():
            raise OSError(f"the watchdog exited with code {process.returncode}; see {log}")
        if time.monotonic() > deadline:
            raise OSError(f"the watchdog did not start within {START_TIMEOUT_S:g}s; see {log}")
        if process is None or process.returncode == 0:  # it yielded to another watchdog that was about to exit
            process = await asyncio.to_thread(spawn_watchdog, database, address, project, lab)
        await asyncio.sleep(START_POLL_S)


def main(words: list[str]) -> None:
    """Run the watchdog process until nothing is left to revert."""
    import argparse

    parser = argparse.ArgumentParser(prog="chaos-console watchdog")
    for name in ("--database", "--docker-host", "--project", "--lab"):
        parser.add_argument(name, required=True)
    arguments = parser.parse_args(words)
    os.dup2(open_log(Path(arguments.database)), sys.stderr.fileno())  # a pre-forked watchdog starts without a log
    logging.basicConfig(format="%(asctime)s %(message)s", level=logging.WARNING)
    _log.setLevel(logging.INFO)
    signal.signal(signal.SIGHUP, signal.SIG_IGN)
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    asyncio.run(_run_process(Path(arguments.database), arguments.docker_host, arguments.project, arguments.lab))


async def _run_process(database: Path, address: str, project: str, lab_id: str) -> None:
    install_thread_pool()
    stop = asyncio.Event()
    asyncio.get_running_loop().add_signal_handler(signal.SIGTERM, stop.set)
    db = await Database.open(database, repair=False)
    platform = find_platform(address)
    platform.preload_reverts(address)  # An injection waits for the lease, so this precedes the fault.
    lab = platform.open_lab(lab_id, address, project, _load_settings())
    try:
        await run_watchdog(lab, db, stop=stop)
    finally:
        await lab.disconnect()
        await db.close()


def _load_settings() -> Settings:
    """Load the settings, falling back to the defaults so that a bad config file cannot prevent reverts."""
    try:
        return load_settings()
    except SettingsError as error:
        _log.error("failed to read the config file, using defaults: %s", error)
        return Settings()


if __name__ == "__main__":
    main(sys.argv[1:])
