"""Builds the result document of `experiment tune`: both outages, the cost, the settings and their rollout."""

import statistics

from console.model.advice import Advice
from console.model.checks import Duration
from console.model.fault import Outcome
from console.model.result_summary import REVERT_STEP, ResultSummary
from console.model.results.checklist import Checklist, ChecklistRow
from console.model.session.listed_rows import ComparisonRow
from console.reports.run_comparison import OUTAGE_METRIC, RECOVERY_METRIC, WRITE_STALL_METRIC, Metric
from console.reports.run_result import build_run_chart
from console.storage.runs import StoredRun
from console.suites.checklist import finish_checklist
from console.util.formatting import pluralize
from console.util.structs import replace

from .report import TuningReport, describe_consistency, format_snippet
from .verdict import OUTAGE_METRICS, TuningSide, TuningVerdict, format_outage

_NEXT_STEP_BY_VERDICT = {
    TuningVerdict.NO_DIFFERENCE: "Keep the current settings, or test another candidate with --set.",
    TuningVerdict.WORSE: "Keep the current settings.",
    TuningVerdict.UNSAFE: "Do not use the candidate's settings.",
    TuningVerdict.INCONCLUSIVE: "Keep the current settings, and run the comparison again.",
}
_SUFFIX_BY_CHANGE = {True: " (better)", False: " (worse)", None: ""}


def build_row(name: str, run: StoredRun) -> ChecklistRow:
    """Return the progress row of one run. It has no verdict of its own, because only the comparison is judged."""
    figure = "-" if run.outage_s is None else format_outage(run.outage_s)
    measured = None if run.outage_s is None else Duration.exactly(run.outage_s)
    return ChecklistRow(name=name, figure=figure, measured=measured, is_finished=True, chart=build_run_chart(run.facts))


def add_comparison(checklist: Checklist, report: TuningReport) -> Checklist:
    """Finish the checklist, with one row for each side."""
    status = report.verdict.status
    is_improved = report.verdict is TuningVerdict.IMPROVED
    has_plain_reason = is_improved or report.verdict is TuningVerdict.INCONCLUSIVE
    reason = report.reason if has_plain_reason else f"{report.verdict.label}: {report.reason}"
    steps = [] if is_improved else [_NEXT_STEP_BY_VERDICT[report.verdict]]
    summary = ResultSummary(
        status=status,
        reason=reason,
        data=f"baseline {_describe_data(report.baseline)}; candidate {_describe_data(report.candidate)}",
        advice=(_build_advice(report),),
        next_steps=tuple(steps if report.rollback is Outcome.COMPLETE else [REVERT_STEP, *steps]),
    )
    costs = [row for row in report.cost_rows if row.first != row.second]
    costs += [row for row in report.rows if row.better is False]
    facts = [("Fault", run.experiment) for run in report.baseline.runs[:1]]
    facts += [("Cost", _describe_change(row)) for row in costs]
    if report.cost_rows and not costs:
        facts.append(("Cost", "none found"))
    facts += [("Crash", crash) for cost in report.candidate.costs for crash in cost.crashes]
    others = [row for row in (*report.rows, *report.cost_rows) if row not in costs and row.name != report.metric.name]
    durations = {metric.name for metric in (*OUTAGE_METRICS, RECOVERY_METRIC)}
    changes = [row for row in others if row.name not in durations and row.first != row.second]
    notes = [("Medians", _describe_change(row)) for row in changes]
    details = [("Compared", _describe_change(row)) for row in others if row not in changes]
    if any(row.name == WRITE_STALL_METRIC.name for row in others):
        details.append(("Write stall", "of the data check, a separate client with its own keys and retries"))
    if any(row.name == RECOVERY_METRIC.name for row in report.rows):
        details.append(("Recovery", "from the revert until the cluster is steady again; it is not a client outage"))
    return replace(
        finish_checklist(checklist, summary, [report.rollback]),
        title=f"Tune {checklist.project}",
        rows=tuple(_build_side(side, report.metric) for side in (report.baseline, report.candidate) if side.runs),
        figure_title=report.metric.name.removeprefix("longest "),
        facts=tuple(facts),
        setup=tuple(details),
        notes=(("Tested", "" if is_improved else " ".join(report.candidate.settings)), *notes),
    )


def _build_side(side: TuningSide, metric: Metric) -> ChecklistRow:
    values = metric.list_values(side.runs)
    row = ChecklistRow(
        name=side.name, is_finished=True, clients="not measured", runs=tuple(run.id for run in side.runs)
    )
    if not values:
        return row
    caption = f"{side.median_run.outage or 'No client outage'} in the median run."
    if metric is WRITE_STALL_METRIC:
        caption += " The write stall is measured separately, by the data check."
    spread = f"{format_outage(min(values), metric)}–{format_outage(max(values), metric)}"
    median_s = statistics.median(values)
    return replace(
        row,
        figure=format_outage(median_s, metric),
        measured=Duration.exactly(median_s),
        extra_cells=(
            (
                "range",
                f"{spread} in {pluralize(len(values), 'run')}",
            ),
        ),
        clients=_describe_clients(side),
        reason=caption,
        chart=build_run_chart(side.median_run.facts),
    )


def _describe_clients(side: TuningSide) -> str:
    outages = OUTAGE_METRIC.list_values(side.runs)
    if not outages:
        return "not measured"
    outage_s = statistics.median(outages)
    tail_s = statistics.median(run.facts.get("slow_tail_s") or 0.0 for run in side.runs)
    tail = f", slowed {tail_s:.0f}s" if tail_s else ""
    return f"stalled {outage_s:.0f}s{tail}" if outage_s else "no stall"


def _build_advice(report: TuningReport) -> Advice:
    run_ids = [side.runs[0].id for side in (report.baseline, report.candidate) if side.runs]
    command = f"chaos-console experiment report {' '.join(run_ids)}"
    config = format_snippet(report.candidate.settings, has_steps=bool(report.rollout)) if report.snippet else ""
    return Advice(
        config=config,
        rollout=tuple(report.rollout),
        risk="".join(report.rollout_warnings[:1]),
        commands=(command,) if run_ids and not report.rows else (),
    )


def _describe_change(row: ComparisonRow) -> str:
    before, after = row.labels
    return (
        f"{row.name}: {before}" if before == after else f"{row.name}: {before} → {after}{_SUFFIX_BY_CHANGE[row.better]}"
    )


def _describe_data(side: TuningSide) -> str:
    if side.has_unstored_violation:
        return "violated consistency"
    return describe_consistency(side) or "not checked"
