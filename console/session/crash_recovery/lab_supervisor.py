"""Renews the lab lease, hosts the revert loop, and cleans up after crashed consoles."""

import asyncio
import itertools
import time
from collections.abc import Coroutine, Sequence
from typing import Any, Protocol

from console.faults.actor import Actor
from console.faults.other_users.markers import release_markers
from console.faults.platform import Sweep, describe_sweep, get_platform, list_swept_injections
from console.faults.revert.undo_choice import PERIOD_S
from console.model.platform import PlatformError
from console.model.session.session_events import Noted, SessionEvent
from console.storage import Database, StorageError
from console.storage.deferred.backlogs import has_backlog
from console.storage.journal import list_unacknowledged_damages
from console.storage.leases import CONSOLE_LEASE, RUN_LEASE, Holder, acquire_lease, find_holder, release_lease
from console.util.own_process import REST_BEAT_S, calculate_beat_delay
from console.util.virtual_time import is_virtual_time

BEAT_S = 0.5  # check interval while a fault is active
LEASE_S = 30.0  # expires a hung console but not a starved one; dead consoles are detected by PID
RENEW_EVERY_S = 5.0  # in elapsed time, because a starved console's loop runs late
REFRESH_ANYWAY_S = 5  # reread the journal this often even without external writes
SWEEP_EVERY_S = 30.0  # finds helper containers that started late or were orphaned


class LeaseHeldError(Exception):
    """Another console holds the lab. The message identifies it."""


class SupervisedSession(Protocol):
    """The session methods that the supervisor uses."""

    @property
    def has_run_in_progress(self) -> bool:
        """Whether the session may inject its next fault without user input."""

    def now(self) -> float:
        """Return the session clock in seconds."""

    def emit(self, event: SessionEvent) -> None:
        """Pass an event to every sink."""

    def start_task(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        """Run a background task."""

    def collect_due_reverts(self) -> Sequence[Coroutine[Any, Any, object]]:
        """Return the reverts for met abort conditions, as coroutines to be started."""


def _describe_holder(other: Holder) -> str:
    """Build a refusal message that identifies the lease holder and says what to do."""
    return (
        f"this lab is locked by {other.name} ({other.describe_process()}); press `q` in that console or wait for "
        "its run to finish; `chaos-console revert` reverts active faults"
    )


class LabSupervisor:
    """Holds the lab lease and polls the revert loop. It uses wall-clock time, even in an accelerated simulation."""

    def __init__(self, actor: Actor, db: Database) -> None:
        self._actor = actor
        self._db = db
        self._has_lease = False
        self._has_run_lease = False
        self._is_outdated = True  # the journal may have unread changes
        self._last_warning = ""  # suppresses repeated warnings
        self._write_error = ""

    @property
    def journal_error(self) -> str:
        """Why the journal cannot be written; empty if it can."""
        return self._db.unwritable or self._write_error or self._db.lock_error

    async def claim_lease(self) -> None:
        """Acquire the lab lease. Raises LeaseHeldError.

        If the database is not writable, the last holder keeps the lease as long as its process is running.
        """
        lab = self._actor.lab.id
        owner = self._actor.policy.owner
        try:
            other_holder = await acquire_lease(self._db, lab, CONSOLE_LEASE, owner, LEASE_S, is_urgent=True)
        except StorageError as error:
            self._write_error = str(error)
            other_holder = await find_holder(self._db, lab, CONSOLE_LEASE)
            other_holder = other_holder if other_holder is not None and other_holder.running else None
        self._has_lease = other_holder is None
        self._actor.renew_lease = self._renew_before_injection if self._has_lease else None
        if other_holder is not None:
            raise LeaseHeldError(_describe_holder(other_holder))

    async def _renew_before_injection(self) -> None:
        """Renew the lease. Raises StorageError if that fails or another console has taken it."""
        other_holder = await acquire_lease(
            self._db, self._actor.lab.id, CONSOLE_LEASE, self._actor.policy.owner, LEASE_S
        )
        if other_holder is not None:
            raise StorageError(_describe_holder(other_holder))

    async def revert_leftovers(self, session: SupervisedSession) -> None:
        """Revert journaled injections whose console has exited."""
        if self.journal_error:
            consequence = "injection is disabled, but active faults can be reverted"
            self._warn_once(session, f"failed to write the journal: {self.journal_error}; {consequence}")
        for damage in await list_unacknowledged_damages(self._db):
            text = f"{damage}; injection is disabled: check the cluster, then re-arm"
            session.emit(Noted(session.now(), "console", text, "bad"))
        await self._actor.refresh()
        if self._has_lease:
            await self._actor.revert_loop.poll(trusts_leases=not self.journal_error)
            await self._actor.revert_loop.wait()

    async def sweep_leftovers(self, session: SupervisedSession) -> None:
        """Remove fault resources, such as helper containers, that the console tagged but the journal does not list."""
        if not self._has_lease:
            return
        lab = self._actor.lab
        live = self._actor.live
        platform = get_platform(lab)
        live_ids = {injection.id for injection in live}
        targets = set[str]()
        for injection in live:
            targets.update(target.container_id for target in injection.targets)

        try:
            swept = await platform.sweep(lab, live_ids, targets)
            drift = await platform.find_drift(lab) if await list_unacknowledged_damages(self._db) else []
        except PlatformError as error:
            text = f"failed to scan for leftover faults: {error}"
            session.emit(Noted(session.now(), "console", text, "warn"))
            return
        self._report_sweep(session, swept)
        await release_markers(lab, list_swept_injections(swept))
        for message in drift:
            text = f"{message}: either not a fault, or one missing from the corrupt journal"
            session.emit(Noted(session.now(), "console", text, "warn"))

    async def keep_sweeping(self, session: SupervisedSession) -> None:
        """Remove orphaned helper containers every 30s, using one engine call per sweep."""
        lab = self._actor.lab
        while self._has_lease:
            await asyncio.sleep(SWEEP_EVERY_S)
            try:
                await self._actor.refresh()
                swept = await get_platform(lab).sweep_helpers(lab, {i.id for i in self._actor.live})
            except PlatformError, StorageError:
                continue  # already reported by a source or the supervisor loop
            self._report_sweep(session, swept)

    def _report_sweep(self, session: SupervisedSession, swept: Sweep) -> None:
        for message, failed in describe_sweep(swept):
            session.emit(Noted(session.now(), "revert", message, "bad" if failed else "warn"))

    async def run(self, session: SupervisedSession) -> None:
        """Renew the lease and start due reverts until canceled. Journal errors never delay a revert."""
        elapsed_s = 0.0  # sum of the nominal sleep intervals
        renewed_at = time.monotonic()
        numbers = itertools.count()
        while True:
            beat_s = BEAT_S if self._actor.live else REST_BEAT_S
            await asyncio.sleep(beat_s if is_virtual_time() else calculate_beat_delay(beat_s))
            last_second = int(elapsed_s)
            elapsed_s += beat_s
            second = int(elapsed_s)
            try:
                if self._has_lease and time.monotonic() - renewed_at >= RENEW_EVERY_S:
                    renewed_at = time.monotonic()
                    await self._renew_lease(session)
                if second > last_second:
                    await self._refresh_journal(anyway=second % REFRESH_ANYWAY_S == 0)
                await self._update_run_lease(session)
            except (StorageError, PlatformError) as error:
                self._warn_once(session, str(error))
            await self._actor.revert_loop.poll(trusts_leases=not self.journal_error)
            for work in session.collect_due_reverts():
                session.start_task(f"revert {next(numbers)}", work)

    async def keep_watchdog_running(self) -> None:
        """Replace a dead or suspended watchdog until canceled."""
        while True:
            await asyncio.sleep(calculate_beat_delay(PERIOD_S))
            await self._actor.replace_watchdog()

    async def _update_run_lease(self, session: SupervisedSession) -> None:
        """Mark a run in progress, so that `chaos-console revert` disarms the lab even while no fault is active."""
        is_running = session.has_run_in_progress
        if not self._has_lease or self._write_error or is_running == self._has_run_lease:
            return
        if is_running:
            await acquire_lease(
                self._db, self._actor.lab.id, RUN_LEASE, self._actor.policy.owner, seconds=0, is_urgent=True
            )
        else:
            await release_lease(self._db, self._actor.lab.id, RUN_LEASE, self._actor.policy.owner)
        self._has_run_lease = is_running

    def _warn_once(self, session: SupervisedSession, text: str) -> None:
        if text != self._last_warning:
            self._last_warning = text
            session.emit(Noted(session.now(), "console", text, "warn"))

    async def _refresh_journal(self, *, anyway: bool) -> None:
        """Reload the journal if another process has written to it since the last successful read."""
        self._is_outdated = await self._db.has_external_writes() or self._is_outdated or anyway or has_backlog(self._db)
        if self._is_outdated:
            await self._actor.refresh()
            self._is_outdated = False
            self._last_warning = ""

    async def _renew_lease(self, session: SupervisedSession) -> None:
        before = self._write_error
        self._write_error = ""
        try:
            await self._db.attach()
            other_holder = await acquire_lease(
                self._db, self._actor.lab.id, CONSOLE_LEASE, self._actor.policy.owner, LEASE_S, is_urgent=True
            )
        except StorageError as error:
            self._write_error = str(error)
            raise
        if before:
            session.emit(Noted(session.now(), "console", "the journal is writable again", "good"))
        if other_holder is not None:
            self._has_lease = False
            self._actor.lease_conflict = _describe_holder(other_holder)
            text = f"the lab was taken over by {other_holder.name} ({other_holder.describe_process()})"
            session.emit(Noted(session.now(), "console", text, "bad"))

    async def release_lease(self) -> None:
        """Release the lab lease, if this session holds it."""
        if self._has_lease:
            self._has_lease = False
            try:
                await release_lease(self._db, self._actor.lab.id, CONSOLE_LEASE, self._actor.policy.owner)
            except StorageError:
                return  # the lease will expire
