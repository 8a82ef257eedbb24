"""Decides what an injection needs next, and how soon. This module does no I/O; `loop.py` carries out the steps."""

from enum import Enum, auto

from console.model.fault import Injection, InjectionState
from console.model.fault_types import FAULTS
from console.model.fault_types.command import COMMAND_FAULT
from console.model.injections.user_command import COMMAND

from .moment import Moment
from .undo_choice import PERIOD_S, Choice, Facts, Trigger, choose_undo, find_end_reason

STUCK_PERIOD_S = 10.0
SLOW_PERIOD_S = 30.0
SLOW_AFTER_S = 3600.0


class Step(Enum):
    WAIT = auto()  # The fault is being applied, or another process looks after it.
    CHECK_EFFECT = auto()  # Revert the fault if it has ended early.
    REVERT = auto()
    RETRY = auto()  # Repeat a revert that was requested, but is not verified.
    WATCH = auto()  # Repeat the revert if the unanswered inject call has taken effect.
    AWAIT_RECOVERY = auto()  # Repeat the revert only while the target is running.
    DELETE_MARKER = auto()


def find_next_step(injection: Injection, now: Moment, facts: Facts) -> tuple[Step | None, str]:
    """Return the step that an injection needs, or None if there is nothing to do. REVERT comes with its reason."""
    if not injection.state.live:
        return Step.DELETE_MARKER if injection.pending_until_boot else None, ""
    match injection.state:
        case InjectionState.REVERTING:
            return Step.RETRY, ""
        case InjectionState.WATCHED:
            return Step.WATCH if now.get_pending_seconds(injection) else Step.RETRY, ""
        case InjectionState.PARTIAL | InjectionState.FAILED:
            return _choose_stuck_step(injection), ""
    if choose_undo(injection, Trigger.POLL, now, facts) is not Choice.LEAVE:
        return Step.REVERT, find_end_reason(injection, now, facts)
    is_checked = injection.state is InjectionState.VERIFIED and facts.is_own and not now.is_elsewhere(injection)
    return Step.CHECK_EFFECT if is_checked else Step.WAIT, ""


def _choose_stuck_step(injection: Injection) -> Step | None:
    fault = COMMAND_FAULT if injection.kind == COMMAND else FAULTS.get(injection.kind)
    if not injection.undo or fault is None:
        return None
    if fault.destroys_data or injection.is_undo_accepted:  # Another undo would restart servers that keep crashing.
        return Step.AWAIT_RECOVERY
    return Step.RETRY


def choose_period(injection: Injection, repeated_s: float) -> float:
    """Return the seconds to wait before a step that has been repeating for `repeated_s`. REVERT never waits."""
    if repeated_s >= SLOW_AFTER_S:
        return SLOW_PERIOD_S
    return STUCK_PERIOD_S if injection.state.stuck else PERIOD_S
