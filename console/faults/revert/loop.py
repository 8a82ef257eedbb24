"""The revert loop, which compares the journal with the cluster and takes steps until they agree."""

import asyncio
import contextlib
import logging
import math
import os
from collections.abc import Awaitable, Callable, Sequence

from console.faults.apply import has_answered
from console.faults.cross_platform.builtin_load import find_kind
from console.faults.lab import Lab, read_loop_time
from console.faults.registry import Registry
from console.model.fault import DETACHED_OWNER, ENDED_EARLY, LATE_CALL, Injection, InjectionState, Revert
from console.model.platform import PlatformError
from console.storage import Database, StorageError
from console.storage.audit_log.audit import AuditTrail
from console.storage.leases import CONSOLE_LEASE, acquire_lease, find_holder, release_lease
from console.util.structs import replace

from . import own_markers, revert_procedure, undo_facts
from .moment import read_moment
from .next_step import Step, choose_period, find_next_step
from .revert_procedure import Progress, RevertPace, UndoneListener
from .undo_choice import PERIOD_S, Choice, Facts, Trigger, choose_undo

LEASE_S = 10.0  # A suspended process loses its work to another one after this time.
APPLY_GRACE_S = 6.0  # how long a revert waits for an injection that is still being applied
FULL_PACE_REVERTS = 12  # Above this many injections, polling slows down proportionally.
LOG = logging.getLogger(__name__)


class RevertLoop:
    """Carries out the steps that `find_next_step` chooses for the injections of one lab. No step is ever the last try.

    Every console and the watchdog host one. The host reloads the registry and calls `poll` about once a second. Each
    step runs in its own task, so a hung host delays no other. A process holds a lease on each revert that it works on,
    which keeps the others from repeating it. The lease is only advisory, because reverts are idempotent.

    Args:
        owner: The owner whose active faults this process looks after. It waits a period before it reverts other ones.
    """

    def __init__(
        self, lab: Lab, db: Database, registry: Registry, audit: AuditTrail, owner: str, pace: RevertPace | None = None
    ) -> None:
        lab.folder = lab.folder or db.path.parent
        self._lab = lab
        self._db = db
        self._registry = registry
        self._audit = audit
        self._owner = owner
        self._holder = f"{owner} {os.getpid()}"
        self.pace = pace or RevertPace()
        self.is_passive = False  # If set, it only finishes the reverts that this process was asked for.
        # A session replaces these, to show its reverts and the retries that change something.
        self.revert_due: Callable[[Sequence[str], str], Awaitable[object]] = self.revert
        self.on_undone: UndoneListener | None = None
        self.on_retried: Progress = lambda _: None
        self._tasks: dict[str, asyncio.Task[object]] = {}  # the running step, by injection ID
        self._times: dict[tuple[str, Step], tuple[float, float]] = {}  # when a step was first needed, and last pending
        self._tried_ids: set[str] = set()
        self._confirmed_ids: set[str] = set()
        self._has_abandoned = False

    async def poll(self, *, trusts_leases: bool = True) -> bool:
        """Start the steps that are due, and return whether anything is unfinished.

        Args:
            trusts_leases: False if the journal is not writable, so that a running console cannot renew its lease.
        """
        self._tasks = {key: task for key, task in self._tasks.items() if not task.done()}
        busy_ids = {*self._tasks, *self._registry.reverts}
        needs = [] if self._db.untrusted else await self._list_needs(busy_ids, trusts_leases=trusts_leases)
        now = read_loop_time()
        self._times = {(i.id, step): self._times.get((i.id, step), (now, now)) for i, step, _ in needs}
        ids_by_reason: dict[str, list[str]] = {}
        for injection, step, reason in needs:
            first, last = self._times[injection.id, step]
            if injection.id in self._registry.reverts or (injection.id in busy_ids and step is not Step.REVERT):
                self._times[injection.id, step] = first, now
            elif step is Step.REVERT:  # A running check must not delay it.
                ids_by_reason.setdefault(reason, []).append(injection.id)
            elif now - last >= self._choose_period(injection, step, now - first):
                self._times[injection.id, step] = first, now
                self._start([injection.id], self._take_step(injection, step))
        for reason, ids in ids_by_reason.items():
            self._start(ids, self.revert_due(ids, reason))
        return bool(needs or busy_ids)

    async def _list_needs(self, busy_ids: set[str], *, trusts_leases: bool) -> list[tuple[Injection, Step, str]]:
        owners = {self._owner, DETACHED_OWNER}
        injections = [*self._registry.live, *self._registry.unreleased]
        if self.is_passive:
            injections = [i for i in injections if i.id in self._tried_ids]
        self._tried_ids &= {i.id for i in injections}
        self._confirmed_ids &= {i.id for i in injections}
        if any(i.owner not in owners for i in injections):
            try:
                console = await find_holder(self._db, self._lab.id, CONSOLE_LEASE)
                if console is not None and (console.alive if trusts_leases else console.running):
                    owners.add(console.name)
            except StorageError:  # Their consoles may be running, so the faults last until they expire.
                owners.update(i.owner for i in injections)
        needs = []
        for injection in injections:
            facts = Facts(is_own=injection.owner == self._owner, has_owner=injection.owner in owners)
            step, reason = find_next_step(injection, read_moment(), facts)
            is_abandoned = step is not Step.WATCH and injection.id in self._tried_ids - busy_ids and self._db.is_deleted
            if is_abandoned and not self._has_abandoned:
                self._has_abandoned = True
                self._lab.report_wait("the data directory was deleted, so reverts are no longer retried")
            if step is not None and not is_abandoned:
                needs.append((injection, step, reason))
        return needs

    def _choose_period(self, injection: Injection, step: Step, repeated_s: float) -> float:
        if step is Step.CHECK_EFFECT:
            return PERIOD_S * max(1.0, len(self._registry.live) / FULL_PACE_REVERTS)
        return math.inf if step is Step.WAIT else choose_period(injection, repeated_s)

    async def _take_step(self, injection: Injection, step: Step) -> None:
        lab = self._lab
        if step is Step.DELETE_MARKER:
            self._tried_ids.add(injection.id)
            await own_markers.finish_release(lab, self._registry.journal, injection)
        elif step is Step.CHECK_EFFECT:
            cause = await revert_procedure.find_early_end(lab, injection)
            if cause and await self._is_unchanged(injection):  # Otherwise, another revert has ended it.
                await self.revert_due([injection.id], f"{ENDED_EARLY}: {cause}")
            elif injection.id not in self._confirmed_ids and await own_markers.confirm(lab, injection):
                self._confirmed_ids.add(injection.id)
        elif await self._can_reach(injection) and await self._claim(injection):
            self._tried_ids.add(injection.id)
            is_healthy = step is not Step.RETRY and await revert_procedure.is_healthy(lab, injection, self.pace)
            is_due = step is Step.RETRY or is_healthy or await undo_facts.has_nothing_to_start(lab, injection)
            if not await self._is_unchanged(injection):
                return
            if step is Step.WATCH and not is_healthy:
                await self.revert_due([injection.id], LATE_CALL)
            elif step is not Step.WATCH and is_due:
                on_undone = None if injection.state.undone else self.on_undone
                await self.revert([injection.id], "", on_undone=on_undone, trigger=Trigger.RETRY)

    async def _can_reach(self, injection: Injection) -> bool:
        """A process that cannot revert a fault must not take its lease away from one that can."""
        with contextlib.suppress(PlatformError):
            return await undo_facts.is_same_lab(self._lab, injection)
        return False

    async def _is_unchanged(self, injection: Injection) -> bool:
        with contextlib.suppress(StorageError):
            injection_now = await self._registry.journal.get(injection.id)
            return injection_now is None or injection_now.state is injection.state
        return True

    async def revert(
        self,
        ids: Sequence[str],
        reason: str,
        progress: Progress | None = None,
        on_undone: UndoneListener | None = None,
        *,
        trigger: Trigger = Trigger.REQUEST,
    ) -> tuple[Revert, ...]:
        """Request reverts, and return the results of one parallel attempt. A running attempt is not repeated.

        A retry is reported only if it changes the injection's state.
        """
        reverts = self._registry.reverts

        async def revert_shared(injection_id: str) -> Revert:
            task = reverts.get(injection_id)
            if task is None:
                task = asyncio.create_task(self._attempt(self._registry[injection_id], reason, trigger, on_undone))
                reverts[injection_id] = task
                task.add_done_callback(lambda _: reverts.pop(injection_id, None))
            result = await asyncio.shield(task)
            if progress is not None:
                progress(result)
            return result

        return tuple(await asyncio.gather(*(revert_shared(i) for i in ids if i in self._registry)))

    def list_to_revert(self, trigger: Trigger) -> list[Injection]:
        """Return the injections that a revert of everything includes."""
        now = read_moment()
        return [each for each in self._registry.live if choose_undo(each, trigger, now) is not Choice.LEAVE]

    async def _attempt(
        self, injection: Injection, reason: str, trigger: Trigger, on_undone: UndoneListener | None
    ) -> Revert:
        registry = self._registry
        if choose_undo(injection, trigger, read_moment()) is Choice.LEAVE:  # Nothing changes, so nothing is recorded.
            return await revert_procedure.revert_one(self._lab, registry.journal, injection, reason, trigger=trigger)
        is_retry = trigger is Trigger.RETRY
        self._tried_ids.add(injection.id)
        call = registry.calls.get(injection.id)
        if call is not None:
            if (kind := find_kind(self._lab, injection)) is not None and kind.interruptible:
                call.cancel()
            await asyncio.wait({call}, timeout=APPLY_GRACE_S)
            injection = replace(injection, pending_until_boot=0.0) if has_answered(call) else injection
            if not call.done():
                self._start([f"call of {injection.id}"], self._await_answer(call, injection))
        if not is_retry:
            registry.put(replace(registry[injection.id], state=InjectionState.REVERTING))
        pace = replace(self.pace, poll_s=self.pace.poll_s * max(1.0, len(registry.reverts) / FULL_PACE_REVERTS))
        renewal = asyncio.create_task(self._keep_claim(injection))
        try:
            result = await revert_procedure.revert_one(
                self._lab, registry.journal, injection, reason, trigger=trigger, on_undone=on_undone, pace=pace
            )
        finally:
            renewal.cancel()
        after = await registry.read_result(injection)
        has_changed = after.state is not injection.state and not (after.state.undone and injection.state.undone)
        if has_changed or not is_retry:
            row = {"lab": self._lab.id, "id": injection.id, "kind": injection.kind, "reason": result.reason}
            await self._audit.append("revert", {**row, "outcome": result.outcome, "detail": result.detail})
            LOG.info("%s on %s (%s): %s", injection.id, injection.component, result.reason, result.outcome.value)
        if has_changed and is_retry:
            self.on_retried(result)
        if not after.state.live:
            with contextlib.suppress(StorageError):
                await release_lease(self._db, self._lab.id, f"revert {injection.id}", self._holder)
        return result

    async def _await_answer(self, call: asyncio.Task[None], injection: Injection) -> None:
        """Repeat the revert once an inject call that outlasted it has ended, because the call may have undone it."""
        await asyncio.wait({call, self._registry.reverts.get(injection.id, call)})
        self._registry.calls.pop(injection.id, None)
        if has_answered(call) and injection.id in self._registry:
            self._registry.put(replace(self._registry[injection.id], pending_until_boot=0.0))
            await self.revert([injection.id], "", trigger=Trigger.RETRY)

    async def _claim(self, injection: Injection) -> bool:
        """Take or renew the lease on a revert. Returns False only if another process holds it."""
        with contextlib.suppress(StorageError):
            name = f"revert {injection.id}"
            return await acquire_lease(self._db, self._lab.id, name, self._holder, LEASE_S, is_urgent=True) is None
        return True

    async def _keep_claim(self, injection: Injection) -> None:
        while True:
            await asyncio.sleep(PERIOD_S / 2)  # Others wait a period before they retry, so the undo can go first.
            await self._claim(injection)

    def _start(self, keys: Sequence[str], work: Awaitable[object]) -> None:
        async def run() -> None:
            try:
                await work
            except Exception:  # The step stays due, so it is repeated.
                LOG.exception("a revert step failed for %s", ", ".join(keys))

        self._tasks.update(dict.fromkeys(keys, asyncio.create_task(run())))

    async def wait(self) -> None:
        """Wait for the running steps."""
        if self._tasks:
            await asyncio.wait(set(self._tasks.values()))

    async def aclose(self) -> None:
        """Cancel the running steps. They stay due in the journal, for another process."""
        tasks = {*self._tasks.values(), *self._registry.reverts.values()}
        for task in tasks:
            task.cancel()
        await asyncio.gather(*tasks, return_exceptions=True)
