"""Evaluates a run's gates, both while it is in progress and when it ends.

A gate that cannot be evaluated yet has the result None. At the end, when `run_ending` is given, any mandatory gate that
has not passed fails the run.
"""

from collections.abc import Sequence
from pathlib import PurePath

from msgspec import Struct

from console.model.checks import CheckStatus, check_rollback
from console.model.consistency import Verdict, format_analysis
from console.model.experiment import NOT_CHECKED, CriterionVerdict, GateResult
from console.model.results.run_values import Gate

from .run_state import RunState

_GateVerdict = tuple[bool | None, str]  # (passed, message)


class RunEnding(Struct, frozen=True):
    """Information that is available only when a run has ended."""

    environments: Sequence[str]  # Environment labels of all instances.
    stopped: str  # Why the method stopped early.
    rerun_command: str
    record: str  # Path of the recording.
    doubt: str = ""  # Why a completed method may not have tested the hypothesis.


def evaluate_mandatory_gates(
    state: RunState, verdicts: Sequence[CriterionVerdict], run_ending: RunEnding | None = None
) -> tuple[GateResult, ...]:
    """Evaluate the five gates that a run must pass to be valid."""
    results = {
        Gate.ROLLBACK_COMPLETE: _evaluate_rollback(state, run_ending),
        Gate.NO_DATA_CORRUPTION: _evaluate_data(state, run_ending),
        Gate.HYPOTHESIS_TESTED: _evaluate_hypothesis(state, verdicts, run_ending),
        Gate.BLAST_RADIUS_MEASURED: _evaluate_measurement(state, run_ending),
        Gate.SAFETY_OBSERVED: _evaluate_safety(run_ending),
    }
    return tuple(
        GateResult(name, mandatory=True, passed=passed, message=message) for name, (passed, message) in results.items()
    )


def evaluate_all_gates(
    state: RunState, verdicts: Sequence[CriterionVerdict], run_ending: RunEnding
) -> tuple[GateResult, ...]:
    """Evaluate the mandatory and informational gates at the end of a run."""
    experiment = state.experiment
    return (
        *evaluate_mandatory_gates(state, verdicts, run_ending),
        GateResult(
            Gate.REPEATABILITY,
            mandatory=False,
            passed=bool(experiment.source),
            message=run_ending.rerun_command or experiment.source,
        ),
        GateResult(Gate.AUTOMATION_READY, mandatory=False, passed=True, message="headless, with an exit code"),
        GateResult(
            Gate.MONITORING_CAPTURED,
            mandatory=False,
            passed=bool(run_ending.record),
            message=PurePath(run_ending.record).name or "no recording was saved",
        ),
    )


def find_blast_radius(state: RunState) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return the targeted components and the components that have been part of an incident so far.

    If the fault comes from custom actions, the experiment's declared target counts as targeted.
    """
    intended_components = tuple(sorted({i.component for i in state.injections}))
    if not intended_components and state.began is not None:
        intended_components = (state.experiment.target,)
    affected_components: set[str] = set()
    for incident in state.incidents.values():
        affected_components.update(incident.components)
    return intended_components, tuple(sorted(affected_components))


def describe_blast_radius(state: RunState) -> str:
    """Describe the intended and affected components in one line."""
    intended, deviated = find_blast_radius(state)
    return f"intended {', '.join(intended)}; affected {', '.join(deviated) or 'nothing'}"


def _evaluate_rollback(state: RunState, run_ending: RunEnding | None) -> _GateVerdict:
    complete = check_rollback(state.rollback).status is CheckStatus.PASS
    if run_ending is not None:
        details = "; ".join(r.detail for r in state.reverts) or "nothing was injected"
        return complete and state.steady_after is not False, f"{state.rollback}: {details}"
    if state.reverts:
        return complete, state.rollback.value
    if state.injections:
        return None, f"{len(state.injections)} injected, nothing reverted yet"
    return None, "nothing injected"


def _evaluate_data(state: RunState, run_ending: RunEnding | None) -> _GateVerdict:
    verification = state.failed_verification
    if verification is not None:
        if verification.shows_damage:
            return False, verification.summarize()
        return None, verification.summarize()

    passed, message = _evaluate_canary(state, run_ending)
    check = state.evaluate_check()
    if check is None:
        return passed, message
    is_proven_valid = not check.is_running and check.analysis.verdict is Verdict.VALID
    if check.analysis.verdict is Verdict.VIOLATED:
        passed = False
    elif passed and not is_proven_valid:
        passed = None
    return passed, f"{format_analysis(check.analysis)}; canary: {message}"


def _evaluate_canary(state: RunState, run_ending: RunEnding | None) -> _GateVerdict:
    if not state.experiment.canary:
        return True, f"{NOT_CHECKED}: canary records are disabled by the file or `--no-canary`"
    if state.canary_skip_reason:
        return True, f"{NOT_CHECKED}: {state.canary_skip_reason}"
    if run_ending is not None:
        return state.canary if state.began is not None else (True, "nothing was injected")
    passed, message = state.canary
    if state.began is not None and passed is None:
        return None, "records written; verified at the end"
    return passed, message


def _evaluate_hypothesis(
    state: RunState, verdicts: Sequence[CriterionVerdict], run_ending: RunEnding | None
) -> _GateVerdict:
    passed_count = sum(v.passed is True for v in verdicts)
    if run_ending is not None:
        criteria_text = (
            f"{passed_count} of {len(verdicts)} criteria passed" if verdicts else "based on steady state only"
        )
        is_tested = state.began is not None or not state.experiment.breaks
        problem = run_ending.stopped or run_ending.doubt
        return is_tested and not problem, problem or criteria_text
    if state.began is None:
        return None, "nothing injected yet"
    if not verdicts:
        return None, "based on steady state only"
    return None, f"{passed_count} of {len(verdicts)} criteria pass so far"


def _evaluate_measurement(state: RunState, run_ending: RunEnding | None) -> _GateVerdict:
    if run_ending is not None:
        if state.began is None:
            # A method that changes nothing passes. A method that never started is unmeasured.
            harmless = not state.experiment.breaks and not run_ending.stopped
            passed = True if harmless else None
            return passed, "not measured: nothing was injected"
        has_fault_phase = any(s.phase == "fault" for s in state.samples)
        return has_fault_phase, f"{len(state.samples)} samples per component; {describe_blast_radius(state)}"
    intended, deviated = find_blast_radius(state)
    if not intended:
        return None, "nothing injected yet"
    unintended_components = [c for c in deviated if c not in intended]
    detail = f"; unintended {', '.join(unintended_components)}" if unintended_components else ""
    return True, f"intended {', '.join(intended)}; affected {', '.join(deviated) or 'nothing yet'}{detail}"


def _evaluate_safety(run_ending: RunEnding | None) -> _GateVerdict:
    if run_ending is None:
        return None, "target container labels are rechecked at the end"
    has_production = any(label.lower() in ("production", "prod") for label in run_ending.environments)
    labels = sorted(label for label in run_ending.environments if label != "none")
    return not has_production, f"container environment labels: {', '.join(labels) or 'none is production'}"
