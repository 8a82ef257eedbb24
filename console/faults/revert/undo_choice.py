"""Decides whether to undo a fault. An undo is not harmless: it also ends a newer fault on the same target.

This module does no I/O. Every revert asks `choose_undo`, whoever has started it.
"""

from enum import Enum, auto

from msgspec import Struct

from console.model.fault import CONSOLE_EXITED, DURATION_OVER, HOST_REBOOTED, Injection, InjectionState
from console.model.fault_types import FAULTS

from .moment import Moment

PERIOD_S = 3.0  # between the steps of one injection; also the owner's head start on an expired fault
OTHER_HOST_DELAY_S = 10.0  # the head start of the injection's own host, which also allows for a clock difference


class Trigger(Enum):
    POLL = auto()  # Nobody has asked, so the fault must be due.
    EXIT = auto()  # A console or the watchdog is exiting.
    REQUEST = auto()  # by a user, a test, an abort condition, or a poll that has found it due
    RETRY = auto()  # of a revert that was requested earlier
    REHEARSAL = auto()  # It tests that a second undo changes nothing.


class Choice(Enum):
    UNDO = auto()
    VERIFY = auto()  # Nothing is left to undo, and an undo could restart a crashing server.
    WITHDRAW = auto()  # It never started.
    POSTPONE = auto()  # An undo from here, or now, would hit something else.
    LEAVE = auto()


class Facts(Struct, frozen=True):
    """What is known besides the journal. The defaults hold until something else is found."""

    is_own: bool = True  # This process looks after the fault.
    has_owner: bool = True  # The fault is detached, or its console is still running.
    is_same_lab: bool = True  # False if the lab's address means something else on this host.
    has_newer_fault: bool = False  # Another user has since injected a fault on its target.
    has_nothing_to_start: bool = False  # The revert is PARTIAL, although its target is up.


DEFAULT_FACTS = Facts()


def choose_undo(injection: Injection, trigger: Trigger, now: Moment, facts: Facts = DEFAULT_FACTS) -> Choice:
    state = injection.state
    if not state.live:
        return _choose_after_end(injection, trigger, facts)
    if trigger is Trigger.POLL and not find_end_reason(injection, now, facts):
        return Choice.LEAVE
    if trigger is Trigger.EXIT and now.is_elsewhere(injection):
        return Choice.LEAVE
    if state is InjectionState.INTENT:
        return Choice.WITHDRAW
    if facts.has_newer_fault or not facts.is_same_lab:
        return Choice.POSTPONE
    if trigger is Trigger.RETRY and injection.is_undo_accepted and not state.undone and not facts.has_nothing_to_start:
        return Choice.VERIFY
    return Choice.UNDO


def _choose_after_end(injection: Injection, trigger: Trigger, facts: Facts) -> Choice:
    if facts.has_newer_fault or not facts.is_same_lab or injection.state is InjectionState.FORGOTTEN:
        return Choice.LEAVE
    if trigger is Trigger.REHEARSAL:
        return Choice.UNDO
    # A one-shot fault, such as `restart`, ends before anything has shown that its target recovers.
    fault = FAULTS.get(injection.kind)
    is_unverified = injection.state is InjectionState.REVERTED and not injection.verified
    is_due = trigger is Trigger.REQUEST and is_unverified and fault is not None and fault.momentary
    return Choice.VERIFY if is_due else Choice.LEAVE


def find_end_reason(injection: Injection, now: Moment, facts: Facts) -> str:
    """Return why an active fault is due, or an empty string."""
    if now.has_rebooted(injection):
        return HOST_REBOOTED
    if now.get_overdue_seconds(injection) >= _choose_delay_s(injection, now, facts):
        return DURATION_OVER
    return "" if facts.has_owner else CONSOLE_EXITED


def _choose_delay_s(injection: Injection, now: Moment, facts: Facts) -> float:
    """Return how long this process leaves an expired fault to its own host or owner."""
    if now.is_elsewhere(injection):
        return OTHER_HOST_DELAY_S
    return 0.0 if facts.is_own else PERIOD_S
