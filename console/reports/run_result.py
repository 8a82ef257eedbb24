"""Builds the result document of a stored experiment or demo run."""

import re
import statistics
from collections.abc import Sequence
from itertools import pairwise

from console.model.checks import CheckResult, CheckStatus
from console.model.exit_codes import ExitCode
from console.model.experiment import CriterionVerdict, find_check_status
from console.model.fault import Outcome
from console.model.health.cluster_level import Level
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.injections.fault_record import FaultRecord
from console.model.result_summary import REVERT_STEP, ResultSummary
from console.model.results.checklist import Checklist, ScenarioChart
from console.model.results.run_facts import RunFacts
from console.model.results.run_values import Gate, RunEvent
from console.model.view import ChartMark, ResultRow
from console.monitor.impact.fault_outcome import build_outcome
from console.storage.runs import StoredRun
from console.util.formatting import compact_units, format_sentence
from console.util.safe_output import clean_line

MAX_TEXT_LENGTH = 600
MAX_ADVICE_LENGTH = 240
MAX_LISTED_FAULTS = 3  # With more, the client impact is given for the whole run.
_STATUS_BY_PASSED = {True: CheckStatus.PASS, False: CheckStatus.FAIL, None: CheckStatus.UNKNOWN}
_MARK_BY_EVENT: dict[str, str] = {RunEvent.INJECTED: ChartMark.FAULT, RunEvent.REVERT_STARTED: ChartMark.REVERTED}
# Experiment files name health levels by color, which the dashboard does not show.
_WORDS_BY_LEVEL: dict[str, str] = {
    Level.GREEN: "healthy",
    Level.YELLOW: "degraded",
    Level.ORANGE: "client impact or several incidents",
    Level.RED: "quorum lost or data inconsistent",
}


def build_run_result(run: StoredRun, records: Sequence[FaultRecord] = ()) -> Checklist:
    """Return the run's result. With the `records` of its faults, the client impact is worded as on the dashboard."""
    facts = run.facts
    status = find_check_status(run.status) or CheckStatus.UNKNOWN
    label = "REFUSED" if facts.get("exit_code") == ExitCode.REFUSED else status.label
    if status is CheckStatus.PASS and facts.get("dry"):
        label = "DRY RUN"
    if run.rollback != Outcome.COMPLETE:
        status = CheckStatus.FAIL
        label = f"REVERT {run.rollback}"
    gates = facts.get("gates", ())
    data = next((gate["said"] for gate in gates if gate["gate"] == Gate.NO_DATA_CORRUPTION), "")
    summary = ResultSummary(
        status=status,
        own_label=label,
        reason=clean_line(_name_levels(run.why), MAX_TEXT_LENGTH),
        client_impact=clean_line(_describe_client_impact(run, records), MAX_TEXT_LENGTH),
        data=clean_line(data, MAX_TEXT_LENGTH),
        next_steps=tuple(clean_line(step, MAX_TEXT_LENGTH) for step in _list_next_steps(run, status)),
    )
    durations = {"longest outage": run.outage_s, "time to detect": run.detection_s, "revert to steady": run.recovery_s}
    return Checklist(
        id=run.id,
        task=None,
        title=clean_line(run.experiment, MAX_TEXT_LENGTH),
        project=run.project,
        mode=run.mode,
        began_wall=run.began_wall,
        summary=summary,
        rollback=Outcome(run.rollback),
        highlights=tuple((caption, seconds) for caption, seconds in durations.items() if seconds is not None),
        checks=tuple(_list_checks(facts)),
        chart=build_run_chart(facts),
    )


def _list_checks(facts: RunFacts) -> list[CheckResult]:
    """Return the criteria, and the mandatory gates that were not met."""
    rows = []
    for each in facts.get("criteria", ()):
        verdict = CriterionVerdict(each["criterion"], each["actual"], each["passed"], meaning=each.get("meaning", ""))
        rows.append(describe_criterion(verdict))
    for gate in facts.get("gates", ()):
        if gate["mandatory"] and not gate["passed"]:
            rows.append((gate["gate"], gate["said"], gate["passed"]))
    return [CheckResult(name, _STATUS_BY_PASSED[passed], measured) for name, measured, passed in rows]


def build_run_chart(facts: RunFacts) -> ScenarioChart | None:
    """Return the throughput chart of a run, or None if it has no samples."""
    series = facts.get("series", {})
    samples = zip(series.get("t", ()), series.get("ops", ()), strict=False)
    rates = [(t, t - before, ops) for (before, _), (t, ops) in pairwise(samples) if ops is not None and t > before]
    if not rates:
        return None
    events = [event for event in facts.get("timeline", ()) if event["what"] in _MARK_BY_EVENT]
    marks = tuple((event["t"], _MARK_BY_EVENT[event["what"]]) for event in events)
    began, ended = (marks[0][0], marks[-1][0]) if marks else (rates[-1][0], rates[-1][0])
    baseline = [ops for t, _, ops in rates if t <= began]
    periods = tuple(
        ImpactPeriod(ImpactType(each["type"]), Source(each["source"]), each["began_s"], each["ended_s"])
        for each in facts.get("periods", ())
        if each["type"] in (ImpactType.STALLED, ImpactType.DEGRADED)
    )
    return ScenarioChart(
        source=Source.CLIENT,
        baseline_ops=statistics.median(baseline) if baseline else None,
        rates=tuple(rates),
        periods=periods,
        marks=marks,
        injected_at=began,
        fault_s=ended - began,
    )


def _describe_client_impact(run: StoredRun, records: Sequence[FaultRecord]) -> str:
    if 0 < len(records) <= MAX_LISTED_FAULTS:
        return "; ".join(map(_describe_fault, records))
    return run.outage or ("not measured" if run.outage_s is None else "no impact")


def _describe_fault(record: FaultRecord) -> str:
    text = f"{record.title}: {build_outcome(record).clients}"
    if record.reverted is not None and record.healthy is not None:
        text += f", healthy {record.healthy - record.reverted:.1f}s after the revert"
    return text


def _list_next_steps(run: StoredRun, status: CheckStatus) -> list[str]:
    """Return what the user must do, and the most urgent advice. The report has the remaining advice."""
    steps = [] if run.rollback == Outcome.COMPLETE else [REVERT_STEP]
    steps += [f"Manual step: {step}" for step in run.facts.get("manual_steps", ())]
    if advice := run.facts.get("advice"):
        steps.append(format_sentence(_shorten_advice(advice[0])))
    if status is not CheckStatus.PASS and (on_call := run.facts.get("on_call")):
        steps.append(f"On call: {on_call}")
    return [*steps, f"Read the report: `chaos-console experiment report {run.id}`"]


def _shorten_advice(advice: str) -> str:
    """Reduce long advice to its goal, because settings are unsafe to apply without the rollout steps after them."""
    if len(advice) <= MAX_ADVICE_LENGTH:
        return advice
    goal, *_ = re.split(r"[:.] ", advice)
    return str(goal)


def describe_criterion(verdict: CriterionVerdict) -> ResultRow:
    """Return the criterion, its measurement with what that means, and whether it passed."""
    metric, _, _ = verdict.criterion.partition(" ")
    meaning = verdict.meaning
    if metric == "recovery" and meaning:
        meaning += ", including its verification"  # This is why it exceeds the dashboard's time until healthy.
    measured = compact_units(verdict.actual)
    if metric == "level" and verdict.passed is not None:
        measured = _WORDS_BY_LEVEL.get(verdict.actual, measured)
    if meaning:
        measured += f" ({clean_line(meaning, MAX_TEXT_LENGTH)})"
    return _name_levels(compact_units(verdict.criterion)), measured, verdict.passed


def _name_levels(text: str) -> str:
    if text.startswith("level "):
        for level, words in _WORDS_BY_LEVEL.items():
            text = text.replace(level, words)
    return text
