"""Writes the start and the result of a revert to the journal, and keeps an injection live while its call is pending."""

import math

from console.faults.apply import MAX_PENDING_CALL_S
from console.faults.cross_platform.builtin_load import find_kind
from console.faults.cross_platform.log_limit import (
    LOG_LIMIT,
)
from console.faults.kind import (
    read_undo,
)
from console.faults.lab import Lab, read_loop_time
from console.faults.other_users.markers import release_markers
from console.faults.pd.down_time import DOWN_TIME
from console.model.fault import Injection, InjectionEvent, InjectionState, Outcome, Revert
from console.model.platform import PlatformError
from console.storage import StorageError
from console.storage.deferred.injection_change import ConcurrentUpdateError
from console.storage.journal import InjectionChanges, Journal
from console.util.structs import replace

from .moment import read_moment
from .undo_choice import Choice, Trigger, choose_undo
from .undo_facts import is_same_lab

UNDO_ACCEPTED = "the platform accepted the undo"  # Any passed check in the journal implies this one.
FORGOTTEN_DETAIL = "it was forgotten, so it may still be active"
_REASON_MARK = "; reason: "
_OUTCOME_BY_EVENT = {  # outcomes of the events that leave a revert incomplete
    InjectionEvent.NOT_RECOVERED: Outcome.PARTIAL,
    InjectionEvent.NOT_CONFIRMED: Outcome.PARTIAL,
    InjectionEvent.REVERT_FAILED: Outcome.FAILED,
    InjectionEvent.REVERT_POSTPONED: Outcome.FAILED,
}


def extend_pending(injection: Injection) -> InjectionChanges:
    """Restart the wait for an unanswered call. A cut link may have held it so far, and TCP delivers it afterward."""
    now = read_moment()
    if not injection.pending_until_boot or now.has_rebooted(injection):
        return {}
    return {"pending_until_boot": max(injection.pending_until_boot, now.read_clock(injection) + MAX_PENDING_CALL_S)}


def get_pending_seconds(injection: Injection) -> float:
    return read_moment().get_pending_seconds(injection)


def _describe_risk(remaining_s: float) -> str:
    """Return why an unanswered inject call keeps its injection live, as a relative clause."""
    if remaining_s > 0:
        return f"which may still take effect: monitoring for another {math.ceil(remaining_s)}s"
    return "which may have taken effect during the revert: the revert will be retried"


def _has_grace_period(injection: Injection) -> bool:
    parameters = injection.undo.get("params")
    return isinstance(parameters, dict) and bool(parameters.get("grace"))


class ResultRecorder:
    """Writes the start and result of one revert to the journal, and builds the `Revert` for the caller."""

    def __init__(self, lab: Lab, journal: Journal, injection: Injection, reason: str, trigger: Trigger) -> None:
        self.lab = lab
        self.trigger = trigger
        self.injection = injection  # as last read from or written to the journal
        self.undo = read_undo(injection)  # one copy, because an undo can add evidence for the verification
        self._journal = journal
        self._reason = reason
        self._remains = ""  # a side effect that outlasts the revert; see `Revert.remains`
        self._began = read_loop_time()
        self.is_undone = False  # The platform has accepted the undo.
        if not injection.state.live:  # Only its marker was pending.
            self.injection = replace(injection, pending_until_boot=0.0)
        elif injection.state is InjectionState.APPLYING:  # Nobody has checked the link since the call.
            self.extend_pending_call()
        self._was_call_pending = get_pending_seconds(self.injection) > 0

    @property
    def _is_stuck_retry(self) -> bool:
        """A retry leaves a stuck injection stuck until it succeeds."""
        return self.trigger is Trigger.RETRY and self.injection.state.stuck

    async def reload_injection(self) -> Injection:
        """Read the injection from the journal again, and return it. Raises StorageError."""
        self.injection = await self._journal.get(self.injection.id) or self.injection
        return self.injection

    async def raise_if_ended(self) -> None:
        """Raise ConcurrentUpdateError if another process has ended the injection. Its target may have a new fault."""
        try:
            stored = await self._journal.get(self.injection.id)
        except StorageError:
            return
        if stored is not None and self.injection.state.live and not stored.state.live:
            raise ConcurrentUpdateError(f"injection {stored.id} has ended")

    async def record_start(self) -> None:
        """Write the start of the revert to the journal. Raises ConcurrentUpdateError."""
        if self._is_stuck_retry:
            return
        # An empty note keeps the stored one, which says why the last attempt failed.
        note = "" if self.injection.state is InjectionState.REVERTING else self._reason
        is_undone = choose_undo(self.injection, self.trigger, read_moment()) is Choice.VERIFY
        verified = (self.injection.verified or (UNDO_ACCEPTED,)) if is_undone else ()
        try:
            self.injection = await self._journal.transition(
                self.injection, InjectionEvent.REVERT_BEGAN, note, verified=verified
            )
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
            self.extend_pending_call()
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

        journal_note = f"{detail}{_REASON_MARK}{self._reason}" if self._reason else detail
        if self._is_stuck_retry and not is_final:
            return self.build_result(outcome, detail, verified_checks)
        pending_until = self.injection.pending_until_boot
        stored_checks = verified_checks or ((UNDO_ACCEPTED,) if self.is_undone and journal_event.after.live else ())
        if not journal_event.after.live:  # The marker goes first, so that a crash cannot leave it behind.
            is_released = await release_markers(self.lab, [self.injection.id])
            pending_until = 0.0 if is_released else read_moment().read_clock(self.injection)
        try:
            await self._journal.transition(
                self.injection, journal_event, journal_note, verified=stored_checks, pending_until_boot=pending_until
            )
        except ConcurrentUpdateError:
            raise
        except StorageError as error:
            detail += f" (the journal could not be written: {error})"
        return self.build_result(outcome, detail, verified_checks)

    def extend_pending_call(self) -> None:
        self.injection = replace(self.injection, **extend_pending(self.injection))

    def build_stored_result(self) -> Revert:
        """Return the result with which the injection has ended."""
        if self.injection.state is InjectionState.FORGOTTEN:
            return self.build_result(Outcome.FAILED, FORGOTTEN_DETAIL)
        detail = self.injection.note.removesuffix(f"{_REASON_MARK}{self._reason}")
        return self.build_result(Outcome.COMPLETE, detail, self.injection.verified)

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
        is_missing = await lab.at_host(injection.host).inspect_instance(instance) is None
        return is_missing and await is_same_lab(lab, injection)
    except PlatformError:
        return False
