"""The revert procedure, shared by the kill switch, expiry, exit, crash recovery, the watchdog and `revert`.

Injections are reverted in parallel and independently, so one failure does not stop the others. Reverts are idempotent,
and every result is verified against the actual system state. See `InjectionEvent` for the resulting states.

A *revert* has two steps: *undo* the fault, then verify that the target has recovered. As a noun, `undo` is the revert
plan from the journal. An inject call that the platform never answered is *pending*. It may take effect later, possibly
after the revert. That can happen until `Injection.pending_until_boot`, so the injection stays live in the WATCHED state
until then.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext
from typing import Any

from msgspec import Struct

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.cross_platform.builtin_load import find_kind
from console.faults.cross_platform.log_limit import (
    LOG_LIMIT,
    SNAPSHOT_WAIT_S,
    describe_snapshots,
    restore_log_limit,
    verify_log_limit,
)
from console.faults.kind import (
    Check,
    FaultKind,
    NotConfirmedError,
    RevertUnderWayError,
    TargetGoneError,
    Undo,
    read_undo,
)
from console.faults.lab import Lab, read_loop_time
from console.faults.other_users.markers import release_markers
from console.faults.pd.admin import build_identity, expect_cluster
from console.faults.pd.down_time import DOWN_TIME, restore_down_time, verify_down_time
from console.faults.pd.slow_store_eviction import describe_eviction, release_store
from console.faults.scratch.record import lock_lab
from console.model.fault import ENDED_EARLY, Injection, InjectionEvent, InjectionState, Outcome, Revert
from console.model.platform import PlatformError
from console.storage import StorageError
from console.storage.journal import ConcurrentUpdateError, Journal
from console.storage.leases import read_boot_clock, read_boot_id
from console.tikv.cluster_identity import ClusterReplacedError
from console.util.revert_priority import prioritize_revert
from console.util.structs import replace

MAX_ATTEMPTS = 3  # for a revert that fails with a non-retryable error
MAX_PAUSE_S = 2.0
UNDO_TIMEOUT_S = 25.0  # deadline for reverting one injection, including all retries
VERIFY_TIMEOUT_S = 40.0  # a store's first heartbeat can take 10s, and PD's state update slightly longer
STABLE_S = 2.0  # how long a target must stay healthy; a target that starts and crashes again is PARTIAL
END_PERIOD_S = 3.0  # interval between checks that a fault is still active
END_TIMEOUT_S = 3.0  # timeout for each of those checks
NOT_BEGUN_REASON = "it never started, so nothing was changed"
REVERTED_ELSEWHERE = "another process reverted it"
# Stored format: the prefix of the journal note for a revert that is still in progress in the cluster. The watchdog
# reads it, including from journals of earlier releases.
UNDER_WAY = "under way"
Progress = Callable[[Revert], None]
_OUTCOME_BY_EVENT = {  # outcomes of the events that leave a revert incomplete
    InjectionEvent.NOT_RECOVERED: Outcome.PARTIAL,
    InjectionEvent.NOT_CONFIRMED: Outcome.PARTIAL,
    InjectionEvent.REVERT_FAILED: Outcome.FAILED,
    InjectionEvent.REVERT_POSTPONED: Outcome.FAILED,
}


class RevertPace(Struct, frozen=True):
    """The deadlines and intervals of a revert, in real seconds."""

    undo_s: float = UNDO_TIMEOUT_S  # deadline for all revert attempts
    verify_s: float = VERIFY_TIMEOUT_S  # deadline for the target to recover
    stable_s: float = STABLE_S  # how long the target must stay healthy
    poll_s: float = 0.25  # polling interval
    snapshot_s: float = SNAPSHOT_WAIT_S  # how long to wait for a returning store to receive snapshots


async def revert_many(
    lab: Lab,
    journal: Journal,
    injections: Sequence[Injection],
    reason: str,
    *,
    progress: Progress | None = None,
    on_undone: Callable[[Injection], None] | None = None,
    pace: RevertPace | None = None,
) -> tuple[Revert, ...]:
    """Revert the given injections in parallel.

    Args:
        reason: The reason for the revert, recorded in the journal.
        progress: Called with each result.
        on_undone: Called after a fault is reverted and before the revert is verified.
    """

    async def revert_and_report(injection: Injection) -> Revert:
        result = await revert_one(lab, journal, injection, reason, on_undone=on_undone, pace=pace)
        if progress is not None:
            progress(result)
        return result

    return tuple(await asyncio.gather(*(revert_and_report(i) for i in injections)))


async def revert_one(
    lab: Lab,
    journal: Journal,
    injection: Injection,
    reason: str = "",
    *,
    on_undone: Callable[[Injection], None] | None = None,
    pace: RevertPace | None = None,
) -> Revert:
    """Revert one injection in any state, including a partially applied one.

    Cluster and engine failures are reported in the result and never raised. A repeated revert keeps its original
    reason.
    """
    pace = pace or RevertPace()
    lab = lab.at_host(injection.host)
    recorder = _ResultRecorder(lab, journal, injection, await _choose_reason(journal, injection, reason))
    if journal.untrusted:
        return recorder.build_result(Outcome.FAILED, journal.untrusted)

    if injection.state is InjectionState.INTENT:
        try:
            await journal.transition(injection, InjectionEvent.WITHDRAWN, NOT_BEGUN_REASON)
            await release_markers(lab, [injection.id])
            return recorder.build_result(Outcome.COMPLETE, NOT_BEGUN_REASON)
        except ConcurrentUpdateError:  # the owning console has just started applying it, so revert it after all
            try:
                injection = await recorder.reload_injection()
            except StorageError as error:
                return recorder.build_result(Outcome.FAILED, f"{error}; run `chaos-console revert` again")
        except StorageError:
            return await recorder.record(InjectionEvent.RECOVERED, NOT_BEGUN_REASON)

    kind = find_kind(lab, injection)
    if not injection.undo:
        cause = injection.note or "the journal has no revert data for it"
        return recorder.build_result(Outcome.FAILED, f"{cause}; revert it manually")

    try:
        if kind is None:
            detail = f"unknown fault type {injection.kind!r}; revert it manually"
            return await recorder.record(InjectionEvent.REVERT_FAILED, detail)
        with prioritize_revert(), expect_cluster(read_undo(injection).get("cluster_id", "")):
            return await _undo_and_verify(recorder, kind, on_undone, pace)
    except ConcurrentUpdateError:
        return recorder.build_result(Outcome.COMPLETE, REVERTED_ELSEWHERE)


async def _choose_reason(journal: Journal, injection: Injection, requested_reason: str) -> str:
    """Return the reason to record for a revert. That of an earlier revert takes precedence."""
    if injection.state.undone:
        return await journal.find_revert_reason(injection.id)
    if injection.state is InjectionState.REVERTING or not requested_reason:
        return await journal.find_revert_reason(injection.id) or requested_reason
    return requested_reason


async def recheck_watched(lab: Lab, journal: Journal, injection: Injection, pace: RevertPace | None = None) -> bool:
    """Check or close a WATCHED injection, and return whether its fault is still inactive.

    While the inject call is pending, this only reads state. After that, it reverts the injection once more, which
    closes it.
    """
    kind = find_kind(lab, injection)
    lab = lab.at_host(injection.host)
    if kind is None or journal.untrusted or get_pending_seconds(injection) <= 0:
        return (await revert_one(lab, journal, injection, pace=pace)).outcome is Outcome.COMPLETE
    return await _is_inactive(lab, kind, injection, pace or RevertPace())


async def _is_inactive(lab: Lab, kind: FaultKind[Any, Any], injection: Injection, pace: RevertPace) -> bool:
    try:
        checks = await _read_checks(lab, kind.verify(lab, read_undo(injection)), pace)
    except TargetGoneError:
        return True
    return all(check.ok for check in checks)


async def find_early_end(lab: Lab, injection: Injection) -> str:
    """Return the reason why a fault ended early, or an empty string if it is still active or its state is unknown."""
    kind = find_kind(lab, injection)
    if kind is None or injection.state is not InjectionState.VERIFIED:
        return ""
    try:
        async with asyncio.timeout(END_TIMEOUT_S):
            reason = await kind.find_end(lab.at_host(injection.host), read_undo(injection))
    except TargetGoneError as gone:
        reason = str(gone)
    except (PlatformError, TimeoutError):
        return ""
    return reason


def describe_early_end(cause: str) -> str:
    """Return the revert reason for a cause from `find_early_end`."""
    return f"{ENDED_EARLY}: {cause}"


def get_pending_seconds(injection: Injection) -> float:
    """Return the seconds left during which an unanswered inject call may still take effect, or 0 after a reboot."""
    if injection.boot != read_boot_id():
        return 0.0
    return max(0.0, injection.pending_until_boot - read_boot_clock())


def _describe_risk(remaining_s: float) -> str:
    """Return why an unanswered inject call keeps its injection live, as a relative clause."""
    if remaining_s > 0:
        return f"which may still take effect: monitoring for another {math.ceil(remaining_s)}s"
    return "which may have taken effect during the revert: the revert will be retried"


def _has_grace_period(injection: Injection) -> bool:
    parameters = injection.undo.get("params")
    return isinstance(parameters, dict) and bool(parameters.get("grace"))


class _ResultRecorder:
    """Writes the start and result of one revert to the journal, and builds the `Revert` for the caller."""

    def __init__(self, lab: Lab, journal: Journal, injection: Injection, reason: str) -> None:
        self.lab = lab
        self.injection = injection  # as last read from or written to the journal
        self._journal = journal
        self._reason = reason
        self._remains = ""  # a side effect that outlasts the revert; see `Revert.remains`
        self._began = read_loop_time()
        self._was_call_pending = get_pending_seconds(injection) > 0

    async def reload_injection(self) -> Injection:
        """Read the injection from the journal again, and return it. Raises StorageError."""
        self.injection = await self._journal.get(self.injection.id) or self.injection
        return self.injection

    async def record_start(self) -> None:
        """Write the start of the revert to the journal. Raises ConcurrentUpdateError."""
        try:
            self.injection = await self._journal.transition(self.injection, InjectionEvent.REVERT_BEGAN, self._reason)
        except ConcurrentUpdateError:
            raise
        except StorageError:
            return  # the revert proceeds even if the journal is not writable

    def note_side_effect(self, description: str) -> None:
        """Include a side effect that outlasts the revert in the result."""
        self._remains = description

    async def record(self, event: InjectionEvent, detail: str, verified_checks: tuple[str, ...] = ()) -> Revert:
        """Write the result to the journal. Raises ConcurrentUpdateError.

        While the inject call is pending, the journal gets a substitute for `event` that keeps the injection live:
        RECOVERED_EARLY after a success, or else REVERT_POSTPONED. The returned outcome is that of `event`, unless
        the call may be shutting the server down.
        """
        outcome = _OUTCOME_BY_EVENT.get(event, Outcome.COMPLETE)
        detail = "; ".join(filter(None, (detail, self._remains)))
        if event is InjectionEvent.REVERT_POSTPONED:
            self._extend_pending_call()
        remaining_s = get_pending_seconds(self.injection)
        is_final = event is not InjectionEvent.REVERT_POSTPONED
        journal_event = event
        may_interfere = remaining_s > 0 or (self._was_call_pending and outcome is not Outcome.COMPLETE)
        if is_final and may_interfere and not await is_instance_removed(self.lab, self.injection):
            # A delayed inject call may have caused a check to fail, or may still reapply the fault. Keep the injection
            # live until that is no longer possible.
            is_complete = outcome is Outcome.COMPLETE
            journal_event = InjectionEvent.RECOVERED_EARLY if is_complete else InjectionEvent.REVERT_POSTPONED
            detail += f"; {self.lab.controller} never responded to the inject request, {_describe_risk(remaining_s)}"
            if is_complete and _has_grace_period(self.injection):
                outcome = Outcome.PARTIAL  # A server looks healthy during most of a graceful shutdown.

        journal_note = f"{detail}; reason: {self._reason}" if self._reason else detail
        try:
            await self._journal.end(
                self.injection,
                journal_event,
                journal_note,
                verified=verified_checks,
                pending_until_boot=self.injection.pending_until_boot,
            )
        except ConcurrentUpdateError:
            raise
        except StorageError as error:
            detail += f" (the journal could not be written: {error})"
        result = self.build_result(outcome, detail, verified_checks)
        if not journal_event.after.live:
            await release_markers(self.lab, [self.injection.id])
        return result

    def _extend_pending_call(self) -> None:
        """Keep an unanswered call pending while the platform is unreachable. TCP may deliver it with the link."""
        injection = self.injection
        if injection.pending_until_boot and injection.boot == read_boot_id():
            until = max(injection.pending_until_boot, read_boot_clock() + MAX_PENDING_CALL_S)
            self.injection = replace(injection, pending_until_boot=until)

    def build_result(self, outcome: Outcome, detail: str, verified_checks: tuple[str, ...] = ()) -> Revert:
        injection = self.injection
        return Revert(
            injection=injection.id,
            kind=injection.kind,
            component=injection.component,
            outcome=outcome,
            detail=detail,
            verified=verified_checks,
            seconds=read_loop_time() - self._began,
            remains=self._remains,
            reason=self._reason,
        )


async def _undo_and_verify(
    recorder: _ResultRecorder,
    kind: FaultKind[Any, Any],
    on_undone: Callable[[Injection], None] | None,
    pace: RevertPace,
) -> Revert:
    """Revert a fault and verify the result. Raises ConcurrentUpdateError if another process has reverted it."""
    is_repeat = recorder.injection.state.undone
    try:
        await recorder.record_start()
    except ConcurrentUpdateError:
        if on_undone is not None:
            on_undone(recorder.injection)
        raise

    injection = recorder.injection
    lab = recorder.lab
    undo = read_undo(injection)
    try:
        # In a scratch lab, a revert must not start a server while another revert is rebuilding the cluster.
        lab_lock = nullcontext() if kind.spec.destroys_data else lock_lab(lab.project, is_shared=True)
        async with lab_lock:
            error = await _try_undo(lab, kind, undo, replace(pace, undo_s=pace.undo_s + kind.extra_revert_s))
        if error is not None:
            return await _record_failure(recorder, kind, error)

        if on_undone is not None:
            on_undone(injection)
        await _raise_if_cluster_replaced(lab)  # verifying against a different cluster would be meaningless
        checks = await _verify_until_stable(lab, kind, undo, pace)
        if not is_repeat:  # a later eviction was not caused by this fault
            checks = [*checks, *await release_store(lab, undo)]
        if not all(check.ok for check in checks):
            await _raise_if_cluster_replaced(lab)  # it may have been replaced during verification
    except (TargetGoneError, ClusterReplacedError) as gone:
        return await recorder.record(InjectionEvent.TARGET_REMOVED, str(gone))

    verified_messages = tuple(check.message for check in checks if check.ok)
    failure_messages = [check.message for check in checks if not check.ok]
    recorder.note_side_effect(await describe_eviction(lab, undo, checks))
    if failure_messages:
        return await recorder.record(InjectionEvent.NOT_RECOVERED, "; ".join(failure_messages), verified_messages)
    snapshots = "" if is_repeat else await describe_snapshots(lab, undo, undo["service"], pace.snapshot_s)
    detail = "; ".join(filter(None, ("reverted and verified", snapshots)))
    return await recorder.record(InjectionEvent.RECOVERED, detail, verified_messages)


async def _raise_if_cluster_replaced(lab: Lab) -> None:
    """Raise ClusterReplacedError if PD reports another ID than `expect_cluster` set. PD may be unreachable."""
    await build_identity(lab).refute()


async def _record_failure(recorder: _ResultRecorder, kind: FaultKind[Any, Any], error: PlatformError) -> Revert:
    """Record a revert whose last attempt ended with this error. Raises ConcurrentUpdateError."""
    if isinstance(error, RevertUnderWayError):
        detail = f"{UNDER_WAY}: {error}; a running console or the watchdog will finish it"
        result = await recorder.record(InjectionEvent.REVERT_POSTPONED, detail)
        return replace(result, outcome=Outcome.PARTIAL)
    if error.retryable:
        expiry = "expires automatically" if kind.ends_by_itself else "does not expire automatically"
        detail = f"{error}; retrying until {recorder.lab.controller} responds; this fault {expiry}"
        return await recorder.record(InjectionEvent.REVERT_POSTPONED, detail)
    if isinstance(error, NotConfirmedError):
        return await recorder.record(InjectionEvent.NOT_CONFIRMED, str(error))
    return await recorder.record(InjectionEvent.REVERT_FAILED, str(error))


async def is_instance_removed(lab: Lab, injection: Injection, *, with_data: bool = False) -> bool:
    """Return whether the injection's instance was removed, which ends the fault and any pending call.

    Args:
        with_data: Whether the volumes were removed too, including any state stored in PD.
    """
    kind = find_kind(lab, injection)
    instance = str(injection.undo.get("container", ""))
    if kind is None or not instance:
        return False
    is_stored_elsewhere = kind.outlives_instance or DOWN_TIME in injection.undo or LOG_LIMIT in injection.undo
    if is_stored_elsewhere and not with_data:
        return False
    try:
        return await lab.at_host(injection.host).inspect_instance(instance) is None
    except PlatformError:
        return False


async def close_removed(
    lab: Lab, journal: Journal, injections: Sequence[Injection], *, with_data: bool = False
) -> list[Injection]:
    """Mark the injections whose instance was removed as gone, and return them. Raises StorageError."""
    note = "its container was removed, which ended the fault"
    closed = []
    for injection in injections:
        if await is_instance_removed(lab, injection, with_data=with_data):
            closed.append(await journal.transition(injection, InjectionEvent.TARGET_REMOVED, note))
    return closed


async def _try_undo(lab: Lab, kind: FaultKind[Any, Any], undo: Undo, pace: RevertPace) -> PlatformError | None:
    """Undo the fault with retries. Returns None on success, or else the last error.

    Non-retryable errors get `MAX_ATTEMPTS` attempts. Retryable errors and timeouts are retried until the deadline,
    which is `undo_s` after the start, plus `verify_s` if the cluster reports that the revert is in progress. On a slow
    platform, an attempt that has started can run past the deadline. Raises TargetGoneError or ClusterReplacedError.
    """
    last_error: PlatformError = PlatformError("no attempt was made")
    began = read_loop_time()
    deadline = began + pace.undo_s
    failed_attempts = 0  # counts only non-retryable errors
    pause_s = pace.poll_s
    while failed_attempts < MAX_ATTEMPTS:
        remaining_s = deadline - read_loop_time()
        if remaining_s <= 0:
            break
        try:
            async with asyncio.timeout(remaining_s * lab.timeout_factor):
                await _undo_once(lab, kind, undo)
            return None
        except ClusterReplacedError:  # a PlatformError that must not be retried
            raise
        except PlatformError as error:
            last_error = error
            if isinstance(error, RevertUnderWayError):
                deadline = began + pace.undo_s + pace.verify_s
            if not error.retryable:
                failed_attempts += 1
        except TimeoutError:
            if failed_attempts or isinstance(last_error, RevertUnderWayError):  # Keep the more specific error.
                break
            host = f" ({undo['host']})" if len(lab.hosts) > 1 and undo.get("host") else ""
            message = f"the revert timed out after {read_loop_time() - began:.0f}s waiting for {lab.controller}{host}"
            last_error = PlatformError(message + lab.timeout_hint, retryable=True)
        await asyncio.sleep(max(0.0, min(pause_s, deadline - read_loop_time())))
        pause_s = min(2 * pause_s, MAX_PAUSE_S)
    return last_error


async def _undo_once(lab: Lab, kind: FaultKind[Any, Any], undo: Undo) -> None:
    """Undo the fault, and restore the cluster settings that were changed for it."""
    try:
        await kind.revert(lab, undo)
    finally:  # even if the target is gone
        await restore_down_time(lab, undo)
        await restore_log_limit(lab, undo)


async def _verify_until_stable(lab: Lab, kind: FaultKind[Any, Any], undo: Undo, pace: RevertPace) -> list[Check]:
    """Poll until all checks have passed for `stable_s` or one fails after the deadline. Return the last checks.

    A target that is healthy at the deadline must still complete `stable_s`, because it may be in a crash loop.
    """
    deadline = read_loop_time() + pace.verify_s
    healthy_since: float | None = None
    while True:
        checks = await _read_checks(lab, kind.verify(lab, undo), pace)
        checks = checks + await _read_checks(lab, verify_down_time(lab, undo), pace)
        checks = checks + await _read_checks(lab, verify_log_limit(lab, undo), pace)
        now = read_loop_time()
        if all(check.ok for check in checks):
            if healthy_since is None:
                healthy_since = now
            if now - healthy_since >= pace.stable_s:
                return checks
        else:
            healthy_since = None
            has_final_failure = any(not check.ok and check.final for check in checks)
            if now >= deadline or has_final_failure:
                return checks
        await asyncio.sleep(pace.poll_s)


async def _read_checks(lab: Lab, reading: Awaitable[list[Check]], pace: RevertPace) -> list[Check]:
    timeout_s = pace.verify_s * lab.timeout_factor
    try:
        async with asyncio.timeout(timeout_s):
            return await reading
    except PlatformError as error:
        return [Check(ok=False, message=str(error), final=False)]
    except TimeoutError:
        return [Check(ok=False, message=f"verification timed out after {timeout_s:g}s{lab.timeout_hint}", final=False)]


def find_worst_outcome(results: Sequence[Revert]) -> Outcome:
    """Return the worst outcome, or COMPLETE if there are no results."""
    outcomes = {r.outcome for r in results}
    for outcome in (Outcome.FAILED, Outcome.PARTIAL):
        if outcome in outcomes:
            return outcome
    return Outcome.COMPLETE
