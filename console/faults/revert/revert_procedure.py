"""One attempt to revert an injection. `loop.py` repeats it until it succeeds.

Reverts are idempotent, and every result is verified against the actual system state. See `InjectionEvent` for the
resulting states.

A *revert* has two steps: *undo* the fault, then verify that the target has recovered. As a noun, `undo` is the revert
plan from the journal. An inject call that the platform never answered is *pending*. It may take effect later, possibly
after the revert. That can happen until `Injection.pending_until_boot`, so the injection stays live in the WATCHED state
until then.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from contextlib import nullcontext, suppress
from typing import Any

from msgspec import Struct

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.cross_platform.builtin_load import find_kind
from console.faults.cross_platform.log_limit import (
    SNAPSHOT_WAIT_S,
    describe_snapshots,
    restore_log_limit,
    verify_log_limit,
)
from console.faults.cross_platform.online_settings import restore_online_settings
from console.faults.kind import (
    Check,
    ExitedAtStartError,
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
from console.faults.pd.down_time import restore_down_time, verify_down_time
from console.faults.pd.slow_store_eviction import describe_eviction, release_store
from console.faults.scratch.record import lock_lab
from console.model.fault import Injection, InjectionEvent, InjectionState, Outcome, Revert
from console.model.platform import PlatformError
from console.storage import StorageError
from console.storage.deferred.injection_change import ConcurrentUpdateError
from console.storage.journal import InjectionChanges, Journal
from console.tikv.cluster_identity import ClusterReplacedError
from console.util.host_identity import get_host_name
from console.util.revert_priority import prioritize_revert
from console.util.structs import replace

from .moment import read_moment
from .result_recorder import FORGOTTEN_DETAIL, ResultRecorder, extend_pending, get_pending_seconds, is_instance_removed
from .undo_choice import PERIOD_S, Choice, Facts, Trigger, choose_undo
from .undo_facts import read_facts

MAX_ATTEMPTS = 3  # for a revert that fails with a non-retryable error
MAX_PAUSE_S = 2.0
UNDO_TIMEOUT_S = 25.0  # deadline for reverting one injection, including all retries
VERIFY_TIMEOUT_S = 40.0  # a store's first heartbeat can take 10s, and PD's state update slightly longer
STABLE_S = 2.0  # how long a target must stay healthy; a target that starts and crashes again is PARTIAL
NOT_BEGUN_REASON = "it never started, so nothing was changed"
REVERTED_ELSEWHERE = "another process reverted it"
Progress = Callable[[Revert], None]
UndoneListener = Callable[[Injection], None]  # called after the undo, and before its verification


class RevertPace(Struct, frozen=True):
    """The deadlines and intervals of a revert, in real seconds."""

    undo_s: float = UNDO_TIMEOUT_S  # deadline for all revert attempts
    verify_s: float = VERIFY_TIMEOUT_S  # deadline for the target to recover
    stable_s: float = STABLE_S  # how long the target must stay healthy
    poll_s: float = 0.25  # polling interval
    snapshot_s: float = SNAPSHOT_WAIT_S  # how long to wait for a returning store to receive snapshots


class _Unanswered(Check, frozen=True):
    """A check that got no response, and therefore says nothing about the target."""


class _PostponedError(Exception):
    """`choose_undo` has ruled out an undo for now. The message says why."""


async def request_revert(journal: Journal, injection: Injection, reason: str) -> Injection:
    """Record that an injection must be reverted, without contacting its lab, and return it. Raises StorageError."""
    if injection.state is InjectionState.INTENT:
        try:
            return await withdraw(journal, injection, NOT_BEGUN_REASON)
        except ConcurrentUpdateError:  # Its console has just started applying it.
            injection = await journal.get(injection.id) or injection
    if injection.state is InjectionState.REVERTING or injection.state.undone:
        return injection
    try:
        changes: InjectionChanges = {"verified": (), **extend_pending(injection)}
        return await journal.transition(injection, InjectionEvent.REVERT_BEGAN, reason, **changes)
    except ConcurrentUpdateError:  # Another process has ended it.
        return injection


async def withdraw(journal: Journal, injection: Injection, note: str) -> Injection:
    """End an injection that never started. The write of its marker may still be on its way. Raises StorageError."""
    until = read_moment().read_clock(injection) + MAX_PENDING_CALL_S
    return await journal.transition(injection, InjectionEvent.WITHDRAWN, note, pending_until_boot=until)


async def revert_one(
    lab: Lab,
    journal: Journal,
    injection: Injection,
    reason: str = "",
    *,
    trigger: Trigger = Trigger.REQUEST,
    on_undone: UndoneListener | None = None,
    pace: RevertPace | None = None,
) -> Revert:
    """Revert one injection in any state, including a partially applied one.

    Cluster and engine failures are reported in the result and never raised. A repeated revert keeps its original
    reason. An injection that `choose_undo` leaves alone gets its stored result.
    """
    pace = pace or RevertPace()
    lab = lab.at_host(injection.host)
    recorder = ResultRecorder(lab, journal, injection, await _choose_reason(journal, injection, reason), trigger)
    if journal.untrusted:
        return recorder.build_result(Outcome.FAILED, journal.untrusted)

    if choose_undo(injection, trigger, read_moment()) is Choice.WITHDRAW:
        try:
            await withdraw(journal, injection, NOT_BEGUN_REASON)
            await release_markers(lab, [injection.id])
            return recorder.build_result(Outcome.COMPLETE, NOT_BEGUN_REASON)
        except ConcurrentUpdateError:  # the owning console has just started applying it, so revert it after all
            try:
                injection = await recorder.reload_injection()
            except StorageError as error:
                return recorder.build_result(Outcome.FAILED, f"{error}; run `chaos-console revert` again")
        except StorageError:
            return await recorder.record(InjectionEvent.RECOVERED, NOT_BEGUN_REASON)
    if choose_undo(injection, trigger, read_moment()) is Choice.LEAVE:
        return recorder.build_stored_result()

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
        with suppress(StorageError):
            if (await recorder.reload_injection()).state is InjectionState.FORGOTTEN:
                return recorder.build_result(Outcome.FAILED, FORGOTTEN_DETAIL)
        return recorder.build_result(Outcome.COMPLETE, REVERTED_ELSEWHERE)


async def _choose_reason(journal: Journal, injection: Injection, requested_reason: str) -> str:
    """Return the reason to record for a revert. That of an earlier revert takes precedence."""
    if injection.state.undone:
        return await journal.find_revert_reason(injection.id)
    if injection.state is InjectionState.REVERTING or not requested_reason:
        return await journal.find_revert_reason(injection.id) or requested_reason
    return requested_reason


async def is_healthy(lab: Lab, injection: Injection, pace: RevertPace) -> bool:
    """Return whether a reverted fault's target passes its checks or is gone. This only reads."""
    kind = find_kind(lab, injection)
    if kind is None:
        return False
    lab = lab.at_host(injection.host)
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
        async with asyncio.timeout(PERIOD_S):
            reason = await kind.find_end(lab.at_host(injection.host), read_undo(injection))
    except TargetGoneError as gone:
        reason = str(gone)
    except PlatformError, TimeoutError:
        return ""
    return reason


async def _undo_and_verify(
    recorder: ResultRecorder,
    kind: FaultKind[Any, Any],
    on_undone: UndoneListener | None,
    pace: RevertPace,
) -> Revert:
    """Revert a fault and verify the result. Raises ConcurrentUpdateError if another process has reverted it."""
    is_repeat = recorder.injection.state.undone
    requested = recorder.injection
    was_undone = not is_repeat and choose_undo(requested, recorder.trigger, read_moment()) is Choice.VERIFY
    try:
        await recorder.record_start()
    except ConcurrentUpdateError:
        if on_undone is not None:
            on_undone(recorder.injection)
        raise

    injection = recorder.injection
    lab = recorder.lab
    undo = recorder.undo
    try:
        undo_pace = replace(pace, undo_s=pace.undo_s + kind.extra_revert_s)
        error = await _try_undo(recorder, kind, requested, undo_pace)
        if error is not None:
            may_be_repaired = recorder.injection.state.stuck and not error.retryable
            if not (may_be_repaired and await is_healthy(lab, injection, pace)):
                return await _record_failure(recorder, kind, error)

        recorder.is_undone = True
        if on_undone is not None and not was_undone:
            on_undone(injection)
        await _raise_if_cluster_replaced(lab)  # verifying against a different cluster would be meaningless
        checks = await _verify_until_stable(recorder, kind, pace)
        if unanswered := [check.message for check in checks if isinstance(check, _Unanswered)]:
            detail = f"undone, but not verified: {unanswered[0]}; retrying until {lab.controller} responds"
            return replace(await recorder.record(InjectionEvent.REVERT_POSTPONED, detail), outcome=Outcome.PARTIAL)
        if not is_repeat:  # a later eviction was not caused by this fault
            checks = [*checks, *await release_store(lab, undo)]
        if not all(check.ok for check in checks):
            await _raise_if_cluster_replaced(lab)  # it may have been replaced during verification
    except (TargetGoneError, ClusterReplacedError) as gone:
        return await recorder.record(InjectionEvent.TARGET_REMOVED, str(gone))
    except _PostponedError as postponed:
        event = InjectionEvent.REVERT_POSTPONED if requested.state.live else InjectionEvent.RECOVERED
        return await recorder.record(event, str(postponed))

    verified_messages = tuple(check.message for check in checks if check.ok)
    failure_messages = [check.message for check in checks if not check.ok]
    recorder.note_side_effect(await describe_eviction(lab, undo, checks))
    if failure_messages:
        return await recorder.record(InjectionEvent.NOT_RECOVERED, "; ".join(failure_messages), verified_messages)
    settings = "" if is_repeat else await restore_online_settings(lab, undo)
    snapshots = "" if is_repeat else await describe_snapshots(lab, undo, undo["service"], pace.snapshot_s)
    detail = "; ".join(filter(None, ("reverted and verified", settings, snapshots)))
    return await recorder.record(InjectionEvent.RECOVERED, detail, verified_messages)


async def _raise_if_cluster_replaced(lab: Lab) -> None:
    """Raise ClusterReplacedError if PD reports another ID than `expect_cluster` set. PD may be unreachable."""
    await build_identity(lab).refute()


async def _record_failure(recorder: ResultRecorder, kind: FaultKind[Any, Any], error: PlatformError) -> Revert:
    """Record a revert whose last attempt ended with this error. Raises ConcurrentUpdateError."""
    if isinstance(error, RevertUnderWayError):
        detail = f"under way: {error}; a running console or the watchdog will finish it"
        result = await recorder.record(InjectionEvent.REVERT_POSTPONED, detail)
        return replace(result, outcome=Outcome.PARTIAL)
    if error.retryable:
        expiry = "expires automatically" if kind.ends_by_itself else "does not expire automatically"
        detail = f"{error}; retrying until {recorder.lab.controller} responds; this fault {expiry}"
        return await recorder.record(InjectionEvent.REVERT_POSTPONED, detail)
    if isinstance(error, ExitedAtStartError):
        recorder.is_undone = True
        return await recorder.record(InjectionEvent.NOT_RECOVERED, str(error))
    if isinstance(error, NotConfirmedError):
        return await recorder.record(InjectionEvent.NOT_CONFIRMED, str(error))
    return await recorder.record(InjectionEvent.REVERT_FAILED, str(error))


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


async def _try_undo(
    recorder: ResultRecorder, kind: FaultKind[Any, Any], requested: Injection, pace: RevertPace
) -> PlatformError | None:
    """Undo the fault with retries, unless `choose_undo` objects. Returns None on success, or else the last error.

    Non-retryable errors get `MAX_ATTEMPTS` attempts. Retryable errors and timeouts are retried until the deadline,
    which is `undo_s` after the start, plus `verify_s` if the cluster reports that the revert is in progress. On a slow
    platform, an attempt that has started can run past the deadline. Raises TargetGoneError, ClusterReplacedError,
    ConcurrentUpdateError or _PostponedError.

    Args:
        requested: The injection before this revert changed its state.
    """
    lab = recorder.lab
    undo = recorder.undo
    last_error: PlatformError = PlatformError("no attempt was made")
    began = read_loop_time()
    deadline = began + pace.undo_s
    failed_attempts = 0  # counts only non-retryable errors
    pause_s = pace.poll_s
    while failed_attempts < (1 if recorder.injection.state.stuck else MAX_ATTEMPTS):
        remaining_s = deadline - read_loop_time()
        if remaining_s <= 0:
            break
        try:
            if await _should_undo(recorder, requested, remaining_s):
                await _undo_once(lab, kind, undo, remaining_s)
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
        if last_error.retryable:
            recorder.extend_pending_call()
        await asyncio.sleep(max(0.0, min(pause_s, deadline - read_loop_time())))
        await recorder.raise_if_ended()
        pause_s = min(2 * pause_s, MAX_PAUSE_S)
    return last_error


async def _should_undo(recorder: ResultRecorder, requested: Injection, timeout_s: float) -> bool:
    """Return False if only the verification is left. Raises PlatformError, TimeoutError or _PostponedError."""
    async with asyncio.timeout(timeout_s * recorder.lab.timeout_factor):
        facts = await read_facts(recorder.lab, requested, recorder.trigger)
    choice = choose_undo(requested, recorder.trigger, read_moment(), facts)
    if choice in (Choice.POSTPONE, Choice.LEAVE):
        raise _PostponedError(_describe_postponement(requested, facts))
    return choice is not Choice.VERIFY


def _describe_postponement(injection: Injection, facts: Facts) -> str:
    if facts.has_newer_fault:
        return f"it is no longer active, and the rest of its revert waits for a newer fault on {injection.component}"
    host = get_host_name(injection.console_host)
    return f"only {host} can reach its lab; if no watchdog reverts it, run `chaos-console revert` there"


async def _undo_once(lab: Lab, kind: FaultKind[Any, Any], undo: Undo, timeout_s: float) -> None:
    """Undo the fault, and restore the cluster settings that were changed for it."""
    # In a scratch lab, a revert must not start a server while another revert is rebuilding the cluster.
    lab_lock = nullcontext() if kind.spec.destroys_data else lock_lab(lab.project, is_shared=True)
    async with lab_lock, asyncio.timeout(timeout_s * lab.timeout_factor):
        try:
            await kind.revert(lab, undo)
        finally:  # even if the target is gone
            await restore_down_time(lab, undo)
            await restore_log_limit(lab, undo)


async def _verify_until_stable(recorder: ResultRecorder, kind: FaultKind[Any, Any], pace: RevertPace) -> list[Check]:
    """Poll until all checks have passed for `stable_s` or one fails after the deadline. Return the last checks.

    A target that is healthy at the deadline must still complete `stable_s`, because it may be in a crash loop.
    """
    lab = recorder.lab
    undo = recorder.undo
    undone_at = read_loop_time()
    deadline = undone_at + pace.verify_s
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
            if any(isinstance(check, _Unanswered) for check in checks):
                recorder.extend_pending_call()
            await recorder.raise_if_ended()
            if get_pending_seconds(recorder.injection) and now - undone_at >= PERIOD_S:  # The call may have arrived.
                with suppress(PlatformError, TimeoutError):
                    await _undo_once(lab, kind, undo, pace.undo_s)
                undone_at = read_loop_time()
        await asyncio.sleep(pace.poll_s)


async def _read_checks(lab: Lab, reading: Awaitable[list[Check]], pace: RevertPace) -> list[Check]:
    timeout_s = pace.verify_s * lab.timeout_factor
    try:
        async with asyncio.timeout(timeout_s):
            return await reading
    except PlatformError as error:
        return [(_Unanswered if error.retryable else Check)(ok=False, message=str(error), final=False)]
    except TimeoutError:
        message = f"verification timed out after {timeout_s:g}s{lab.timeout_hint}"
        return [_Unanswered(ok=False, message=message, final=False)]


def find_worst_outcome(results: Sequence[Revert]) -> Outcome:
    """Return the worst outcome, or COMPLETE if there are no results."""
    outcomes = {r.outcome for r in results}
    for outcome in (Outcome.FAILED, Outcome.PARTIAL):
        if outcome in outcomes:
            return outcome
    return Outcome.COMPLETE
