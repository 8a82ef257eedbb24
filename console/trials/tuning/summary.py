"""Summarizes the result of `experiment tune`: verdict, client impact, data and next steps."""

from __future__ import annotations

from console.model.checklist import ChecklistRow
from console.model.fault import Outcome
from console.model.result_summary import ResultSummary
from console.storage.runs import StoredRun

from .report import TuningReport, describe_consistency
from .verdict import OUTAGE_METRICS, TuningSide, TuningVerdict

_NEXT_STEP_BY_VERDICT = {
    TuningVerdict.IMPROVED: "weigh the cost, then apply the candidate's settings",
    TuningVerdict.NO_DIFFERENCE: "keep the current settings, or test another candidate",
    TuningVerdict.WORSE: "keep the current settings",
    TuningVerdict.UNSAFE: "do not use the candidate's settings",
    TuningVerdict.INCONCLUSIVE: "keep the current settings, and run the comparison again",
}


def summarize_result(report: TuningReport) -> ResultSummary:
    steps = [_NEXT_STEP_BY_VERDICT[report.verdict], " ".join(report.rollout)]
    if report.rollback is not Outcome.COMPLETE:
        steps.insert(0, "a fault may still be active: run `chaos-console revert`")
    return ResultSummary(
        status=report.verdict.status,
        verdict=f"{report.headline}: {report.reason}",
        client_impact=_describe_client_impact(report),
        data=f"baseline {_describe_data(report.baseline)}; candidate {_describe_data(report.candidate)}",
        next_steps=tuple(filter(None, steps)),
    )


def _describe_client_impact(report: TuningReport) -> str:
    names = {metric.name for metric in OUTAGE_METRICS}
    outages = [f"{row.name}: baseline {row.first}, candidate {row.second}" for row in report.rows if row.name in names]
    return "; ".join(outages) or "not compared"


def _describe_data(side: TuningSide) -> str:
    if side.has_unstored_violation:
        return "violated consistency"
    return describe_consistency(side) or "not checked"


def build_row(name: str, run: StoredRun) -> ChecklistRow:
    """Return the checklist row of one run. It has no verdict of its own, because only the comparison is judged."""
    outage = "-"
    if run.outage_s is not None:
        outage = f"{run.outage_s:.1f}s" if run.outage_s else "none"
    details = (f"Full report: chaos-console experiment report {run.id}",)
    return ChecklistRow(name=name, outage=outage, verdict="done", details=details)
