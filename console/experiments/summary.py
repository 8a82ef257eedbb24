"""Words an experiment's result and criteria for the run screen and `experiment run`."""

from __future__ import annotations

import re
from collections.abc import Sequence

from console.impact.fault_outcome import build_outcome
from console.model.checks import CheckStatus
from console.model.exit_codes import ExitCode
from console.model.experiment import CriterionVerdict, Run, Status
from console.model.fault import Outcome
from console.model.fault_record import FaultRecord
from console.model.health.cluster_level import Level
from console.model.result_summary import ResultSummary
from console.model.run_values import Gate
from console.model.view import ResultRow
from console.util.formatting import compact_units
from console.util.safe_output import clean_line

MAX_TEXT_LENGTH = 600
MAX_ADVICE_LENGTH = 240
MAX_LISTED_FAULTS = 3  # With more, the client impact is given for the whole run.
_VERDICT_BY_STATUS = {
    Status.CONFIRMED: (CheckStatus.PASS, "PASS (hypothesis confirmed)"),
    Status.REJECTED: (CheckStatus.FAIL, "FAIL (hypothesis rejected)"),
    Status.FAILED: (CheckStatus.UNKNOWN, "INCONCLUSIVE (experiment failed)"),
}
# Experiment files name health levels by color, which the dashboard does not show.
_WORDS_BY_LEVEL = {
    Level.GREEN: "healthy",
    Level.YELLOW: "degraded",
    Level.ORANGE: "client impact or several incidents",
    Level.RED: "quorum lost or data inconsistent",
}


def summarize_result(run: Run, records: Sequence[FaultRecord]) -> ResultSummary:
    """Summarize a run that has just ended. `records` are those of its session, and may include earlier faults."""
    status, word = _VERDICT_BY_STATUS[run.status]
    if run.exit_code is ExitCode.REFUSED:
        word = "REFUSED"
    if run.rollback is not Outcome.COMPLETE:
        status = CheckStatus.FAIL
        word = f"{word}, revert {run.rollback.value}"
    data = next((gate.message for gate in run.gates if gate.name == Gate.NO_DATA_CORRUPTION), "not checked")
    return ResultSummary(
        status=status,
        verdict=clean_line(f"{word}: {_name_levels(run.why)}", MAX_TEXT_LENGTH),
        client_impact=clean_line(_describe_client_impact(run, records), MAX_TEXT_LENGTH),
        data=clean_line(data, MAX_TEXT_LENGTH),
        next_steps=tuple(clean_line(step, MAX_TEXT_LENGTH) for step in _list_next_steps(run)),
    )


def _describe_client_impact(run: Run, records: Sequence[FaultRecord]) -> str:
    if not run.samples:
        return "not measured"
    own_records = [record for record in records if record.injections and record.began >= run.start]
    if 0 < len(own_records) <= MAX_LISTED_FAULTS:
        return "; ".join(map(_describe_fault, own_records))
    if run.outage:
        return run.outage
    return "not measured" if run.outage_s is None else "no impact"


def _describe_fault(record: FaultRecord) -> str:
    text = f"{record.title}: {build_outcome(record).clients}"
    if record.reverted is not None and record.healthy is not None:
        text += f", healthy {record.healthy - record.reverted:.1f}s after the revert"
    return text


def _list_next_steps(run: Run) -> list[str]:
    """Return what the user must do, and the most urgent advice. The report has the remaining advice."""
    steps = []
    if run.rollback is not Outcome.COMPLETE:
        steps.append("a fault may still be active: run `chaos-console revert`")
    steps += [f"manual step: {step}" for step in run.manual_steps]
    if run.advice:
        steps.append(_shorten_advice(run.advice[0]))
    if run.exit_code is not ExitCode.OK:
        if not steps:
            steps.append("fix the cause above, then run the experiment again")
        if run.experiment.on_call:
            steps.append(f"on call: {run.experiment.on_call}")
    return steps


def _shorten_advice(advice: str) -> str:
    """Reduce long advice to its goal, because settings are unsafe to apply without the rollout steps after them."""
    if len(advice) <= MAX_ADVICE_LENGTH:
        return advice
    goal, *_ = re.split(r"[:.] ", advice)
    return f"{goal}; see the report for details"


def describe_criterion(verdict: CriterionVerdict) -> ResultRow:
    """Return the criterion, its measurement with what that means, and whether it passed."""
    metric, _, _ = verdict.criterion.partition(" ")
    meaning = verdict.meaning
    if metric == "recovery" and meaning:
        meaning += ", including its verification"  # This is why it exceeds the dashboard's time until healthy.
    measured = compact_units(verdict.actual)
    if metric == "level" and verdict.passed is not None:
        measured = _WORDS_BY_LEVEL[Level(verdict.actual)]
    if meaning:
        measured += f" ({clean_line(meaning, MAX_TEXT_LENGTH)})"
    return _name_levels(compact_units(verdict.criterion)), measured, verdict.passed


def _name_levels(text: str) -> str:
    if text.startswith("level "):
        for level, words in _WORDS_BY_LEVEL.items():
            text = text.replace(level, words)
    return text
