"""Decides when injections are reverted. The revert itself is in `revert_procedure.py`.

The scheduler finds injections that are due, deduplicates concurrent revert requests, and reverts again if a delayed
inject call takes effect. See `InjectionState` for the *watched* and *stuck* states.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Awaitable, Callable, Coroutine, Sequence
from typing import Any

from console.faults.apply import has_answered
from console.faults.cross_platform.builtin_load import find_kind
from console.faults.lab import Lab, read_loop_time
from console.faults.registry import Registry
from console.model.fault import DETACHED_OWNER, DURATION_OVER, Injection, InjectionState, Revert
from console.storage import StorageError
from console.storage.leases import read_boot_clock, read_boot_id
from console.util.structs import replace

from . import revert_procedure

APPLY_GRACE_S = 6.0  # how long the kill switch waits for an injection that is still being applied
RETRY_DELAY_S = 5.0  # delay before the next attempt when the engine could not be reached
OTHER_PROCESS_GRACE_S = 10.0  # how long to wait for another process to revert its own injections
FULL_PACE_REVERTS = 12  # above this many injections, polling slows down proportionally

UndoneListener = Callable[[Injection], None]


def is_expired(injection: Injection, grace_s: float = 0.0) -> bool:
    """Return whether the injection's duration has elapsed. All injections count as expired after a reboot."""
    return injection.boot != read_boot_id() or read_boot_clock() >= injection.expires_boot + grace_s


def describe_expiry(injection: Injection) -> str:
    """Return the revert reason for an expired injection."""
    return DURATION_OVER if injection.boot == read_boot_id() else "the host rebooted"


class RevertScheduler:
    """Schedules reverts for an `Actor`, and calls `record_result` with each result."""

    def __init__(
        self,
        lab: Lab,
        registry: Registry,
        record_result: Callable[[Revert], Awaitable[None]],
        pace: revert_procedure.RevertPace | None,
        owner: str,
    ) -> None:
        self._owner = owner  # this owner's injections are reverted without a grace period
        self._lab = lab
        self._registry = registry
        self._record_result = record_result
        self._pace = pace
        self.background_tasks: set[asyncio.Task[None]] = set()  # checks, and repeated reverts after a delayed call
        self.early_ends: dict[str, str] = {}  # why a fault ended early, by injection ID
        self._late_applied_ids: set[str] = set()  # watched injections whose delayed call has taken effect
        # One timer per injection ID, in monotonic time. It carries over when the state changes, and the state decides
        # what happens when it expires:
        #   active     check whether the fault has ended early
        #   REVERTING  retry the revert, or take it over from another process
        #   WATCHED    check whether the inject call has taken effect
        self._next_action_at: dict[str, float] = {}

    def poll_due(self) -> list[Injection]:
        """Start the background checks whose timer has expired, and return the injections that are due for a revert.

        Call this periodically. The result of a background check is picked up by a later call.
        """
        return [i for i in self._registry.live if i.id not in self._registry.reverts and self._poll_injection(i)]

    def _poll_injection(self, injection: Injection) -> bool:
        """Advance one injection's timer, and return whether the injection is due for a revert."""
        now = read_loop_time()
        match injection.state:
            case InjectionState.PARTIAL | InjectionState.FAILED:
                return False  # requires manual intervention
            case InjectionState.WATCHED:
                if injection.id in self._late_applied_ids:
                    return True
                self._start_pending_check_if_due(injection, now)
                return False
            case InjectionState.REVERTING:  # started by another process, or postponed by this one
                retry_at = self._next_action_at.setdefault(injection.id, now + OTHER_PROCESS_GRACE_S)
                return now >= retry_at
            case _:  # active
                is_own = self._is_own(injection)
                if is_own:
                    self._start_early_end_check_if_due(injection, now)
                grace_s = 0.0 if is_own else OTHER_PROCESS_GRACE_S
                return is_expired(injection, grace_s) or injection.id in self.early_ends

    def _is_own(self, injection: Injection) -> bool:
        is_detached = injection.owner == DETACHED_OWNER  # The watchdog reverts these.
        return injection.owner == self._owner and not is_detached

    def _start_pending_check_if_due(self, injection: Injection, now: float) -> None:
        check_at = self._next_action_at.get(injection.id, 0.0)
        if now >= check_at:
            self._next_action_at[injection.id] = now + RETRY_DELAY_S
            self._start_task(self._check_pending_call(injection))

    def _start_early_end_check_if_due(self, injection: Injection, now: float) -> None:
        check_at = self._next_action_at.setdefault(injection.id, now + revert_procedure.END_PERIOD_S)
        if now >= check_at:
            self._next_action_at[injection.id] = now + self._choose_end_period()
            self._start_task(self._check_early_end(injection))

    def _choose_end_period(self) -> float:
        return revert_procedure.END_PERIOD_S * max(1.0, len(self._registry.live) / FULL_PACE_REVERTS)

    async def _check_early_end(self, injection: Injection) -> None:
        reason = await revert_procedure.find_early_end(self._lab, injection)
        if not reason:
            return
        # The fault may have ended because this or another process started reverting it during the check.
        with contextlib.suppress(StorageError):
            stored = await self._registry.journal.get(injection.id)
            if stored is not None and stored.state is InjectionState.VERIFIED:
                self.early_ends[injection.id] = reason

    async def _check_pending_call(self, injection: Injection) -> None:
        if await revert_procedure.recheck_watched(self._lab, self._registry.journal, injection, self._pace):
            await self._registry.read_result(injection)
        else:
            self._late_applied_ids.add(injection.id)

    def _start_task(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self.background_tasks.add(task)
        task.add_done_callback(self.background_tasks.discard)

    async def revert_injections(
        self,
        ids: Sequence[str],
        reason: str,
        progress: revert_procedure.Progress | None = None,
        on_undone: UndoneListener | None = None,
    ) -> tuple[Revert, ...]:
        """Revert the given injections in parallel. If a revert is already in progress, wait for it."""
        reverts = self._registry.reverts

        async def revert_shared(injection_id: str) -> Revert:
            task = reverts.get(injection_id)
            if task is None:
                task = asyncio.create_task(self._revert_injection(self._registry[injection_id], reason, on_undone))
                reverts[injection_id] = task
                task.add_done_callback(lambda _: reverts.pop(injection_id, None))
            result = await asyncio.shield(task)
            if progress is not None:
                progress(result)
            return result

        return tuple(await asyncio.gather(*(revert_shared(i) for i in ids if i in self._registry)))

    async def _revert_injection(self, injection: Injection, reason: str, on_undone: UndoneListener | None) -> Revert:
        call = self._registry.calls.get(injection.id)
        if call is not None:
            injection = await self._wait_for_call(call, injection)
        self._registry.put(replace(self._registry[injection.id], state=InjectionState.REVERTING))
        result = await revert_procedure.revert_one(
            self._lab, self._registry.journal, injection, reason, on_undone=on_undone, pace=self._choose_pace()
        )
        self._next_action_at[injection.id] = read_loop_time() + RETRY_DELAY_S
        if call is not None and not call.done():
            self._start_task(self._revert_after_pending_call(call, injection))
        self._late_applied_ids.discard(injection.id)
        self.early_ends.pop(injection.id, None)
        await self._registry.read_result(injection)
        await self._record_result(result)
        return result

    def _choose_pace(self) -> revert_procedure.RevertPace:
        """Return the revert pace. Polling slows down with many concurrent reverts, so they do not delay each other."""
        pace = self._pace or revert_procedure.RevertPace()
        return replace(pace, poll_s=pace.poll_s * max(1.0, len(self._registry.reverts) / FULL_PACE_REVERTS))

    async def _revert_after_pending_call(self, call: asyncio.Task[None], injection: Injection) -> None:
        """Wait for a pending inject call to finish, and then revert the injection again.

        The call may have applied the fault after the first revert.
        """
        await asyncio.wait({call})
        self._registry.calls.pop(injection.id, None)
        injection = _clear_pending_if_answered(injection, call)
        # `injection` predates the first revert. In the REVERTED state, `revert_one` treats this one as a repeat: it
        # keeps the original reason, and may reopen the closed journal entry.
        injection = replace(injection, state=InjectionState.REVERTED)
        await revert_procedure.revert_one(self._lab, self._registry.journal, injection, pace=self._pace)
        await self._registry.read_result(injection)

    async def _wait_for_call(self, call: asyncio.Task[None], injection: Injection) -> Injection:
        """Wait up to `APPLY_GRACE_S` for a platform call that is still applying the fault.

        The call is canceled first if the fault type allows that. Returns the result of `_clear_pending_if_answered`.
        """
        kind = find_kind(self._lab, injection)
        if kind is not None and kind.interruptible:
            call.cancel()
        await asyncio.wait({call}, timeout=APPLY_GRACE_S)
        return _clear_pending_if_answered(injection, call)


def _clear_pending_if_answered(injection: Injection, call: asyncio.Task[None]) -> Injection:
    """Return the injection with `pending_until_boot` cleared if the inject call has ended with a definite result.

    `pending_until_boot` is the deadline until which a pending call may still apply the fault. A revert can close the
    injection only when that is no longer possible.
    """
    return replace(injection, pending_until_boot=0.0) if has_answered(call) else injection
