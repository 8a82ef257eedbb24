"""Checks that a run's faults really happened, because surviving a fault that did not proves nothing."""

from collections.abc import Iterator
from itertools import dropwhile

from console.model.checks import LOCATION_CHECK, CheckResult, CheckStatus, check_reach
from console.model.component import format_names
from console.model.fault import DURATION_OVER, Injection
from console.util.formatting import format_duration

from .run_state import POLL_S, RunState

FAULT_CHECK = "fault-happened"
MIN_HOLD_S = 2 * POLL_S  # A shorter fault can fall between two samples.


def list_fault_doubts(state: RunState) -> Iterator[CheckResult]:
    """Yield an unknown result for each fault that was applied, but tested less than the file says.

    A refused or failed step stops the run, which has its own result.
    """
    for injection in state.injections:
        yield from _check_duration(state, injection)
    yield from check_reach(state.injections)
    if state.unlocated:
        explanation = f"Servers with an unknown location were left out: {format_names(state.unlocated)}."
        next_step = "Set the `zone` label of every PD, TiDB and TiProxy server, and run the experiment again."
        yield CheckResult(LOCATION_CHECK, CheckStatus.UNKNOWN, explanation, next_step)
    if state.has_injected and not state.injections and not _has_action_shown_effect(state):
        explanation = "The custom actions had no visible effect on the cluster, so they may not have caused a fault."
        next_step = "Check the action's target, or follow the action with a probe in `method` that fails without it."
        yield CheckResult(FAULT_CHECK, CheckStatus.UNKNOWN, explanation, next_step)


def _check_duration(state: RunState, injection: Injection) -> Iterator[CheckResult]:
    end = state.fault_ends.get(injection.id)
    if end is None or injection.called is None or not injection.state.live:  # A one-shot fault has no duration.
        return
    held_s = end.t - injection.called
    fault = f"The {injection.kind} fault on {injection.place}"
    reason = next((revert.reason for revert in state.reverts if revert.injection == injection.id), "")
    if not end.is_requested and reason != DURATION_OVER:
        explanation = f"{fault} lasted only {format_duration(held_s)} ({reason or 'the run did not revert it'})."
        next_step = "Run it again while nothing else reverts the fault or restarts its target."
        yield CheckResult(FAULT_CHECK, CheckStatus.UNKNOWN, explanation, next_step)
    elif end.is_requested and held_s < min(MIN_HOLD_S, state.experiment.duration_s / 2):
        next_step = "Add `pauses: {after: SECONDS}` to the step that injects it."
        yield CheckResult(FAULT_CHECK, CheckStatus.UNKNOWN, f"{fault} was reverted immediately.", next_step)


def _has_action_shown_effect(state: RunState) -> bool:
    """Return whether the console saw an effect, or a probe in the method confirmed one after the first action."""
    if state.incidents or (state.impact is not None and state.impact.all_periods):
        return True
    steps = (each for _, each in sorted(state.activities.items()) if each.part == "method" and each.succeeded)
    step_types = (each.activity.get("type") for each in steps)
    return "probe" in dropwhile(lambda step_type: step_type != "action", step_types)
