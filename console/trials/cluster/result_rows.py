"""Presents the results of `cluster test` in the shared result layout and as checklist rows."""

from __future__ import annotations

from console.model.checklist import ChecklistRow
from console.model.checks import CheckStatus
from console.model.result_summary import ResultSummary
from console.model.view import Mode
from console.util.formatting import format_duration, join_words, pluralize

from .results import STATUS_BY_VERDICT, ClusterReport, DataResult, DataVerdict, ScenarioResult
from .scenarios import get_selectable_name
from .summary import NO_VALUE, SLOWED, format_verdict, label_outage, list_details, list_figures, summarize_counts


def build_row(result: ScenarioResult) -> ChecklistRow:
    status = STATUS_BY_VERDICT.get(result.verdict)
    summary = ResultSummary(
        status=status or CheckStatus.UNKNOWN,
        verdict=f"{format_verdict(result)}: {result.explanation}",
        client_impact=_describe_impact(result),
        data=_describe_data(result.data),
        next_steps=(result.next_step,),
    )
    return ChecklistRow(
        name=result.name,
        outage=list_figures(result)[0],
        verdict=format_verdict(result),
        status=status,
        target=result.target,
        summary=summary,
        details=tuple(list_details(result)),
        chart=result.chart,
        rerun_as=get_selectable_name(result.name),
    )


def _describe_impact(result: ScenarioResult) -> str:
    measurement = result.measurement
    if measurement is None:
        return "not measured"
    outage, recovery, lowest, errors, _, _ = list_figures(result)
    parts = [f"stalled {outage}" if measurement.outage_s else "no stall"]
    if measurement.blocked_s:
        parts.append(f"transactions blocked {format_duration(measurement.blocked_s)}")
    if lowest != NO_VALUE:
        parts.append(f"lowest throughput {lowest}")
    if measurement.recovery_s is None:
        parts.append("no recovery seen before the revert")
    elif measurement.recovery_s:
        parts.append(f"back after {recovery}")
    return ", ".join([*parts, "1 error" if errors == "1" else f"{errors} errors"])


def _describe_data(data: DataResult) -> str:
    if data.verdict is DataVerdict.INTACT:
        return f"no write lost ({data.operations:,} operations checked)"
    word = "consistency violated" if data.verdict is DataVerdict.VIOLATED else "not checked"
    return f"{word}: {data.detail}" if data.detail else word


def summarize_report(report: ClusterReport) -> ResultSummary:
    """Summarize the whole test. Each piece of advice is given once, with the scenarios that it applies to."""
    cluster = "the simulator" if report.mode == Mode.SIMULATED else report.project
    conditions = f"RTO {report.rto_s:g}s"
    repeats = max((len(report.list_runs(each.name)) for each in report.scenarios), default=1)
    if repeats > 1:
        conditions += f", worst of {repeats} runs"

    names_by_step: dict[str, list[str]] = {}
    for scenario in report.scenarios:
        if scenario.next_step:
            names_by_step.setdefault(scenario.next_step, []).append(scenario.name)
    next_steps = [f"{join_words(names)}: {step}" for step, names in names_by_step.items()]
    if report.stop_reason and not next_steps:
        next_steps.append("Run the test again, because it stopped early.")
    return ResultSummary(
        status=report.status,
        verdict=f"{report.verdict.label}: {summarize_counts(report)} on {cluster} ({conditions})",
        client_impact=_summarize_impact(report),
        data=_summarize_data(report),
        next_steps=tuple(next_steps),
    )


def _summarize_impact(report: ClusterReport) -> str:
    measured = [(run, run.measurement) for run in report.runs if run.measurement is not None]
    if not measured:
        return "not measured"
    worst, measurement = max(measured, key=lambda pair: pair[1].outage.at_most_s)
    parts = [f"longest outage {list_figures(worst)[0]} ({worst.name})" if measurement.outage_s else "no stall"]
    if slowed := [run.name for run, each in measured if label_outage(each) == SLOWED]:
        parts.append(f"slowed in {join_words(slowed)}")
    blocked_s = max(each.blocked_s for _, each in measured)
    if blocked_s > measurement.outage_s:
        parts.append(f"transactions blocked for up to {format_duration(blocked_s)}")
    if rejoin_s := max(each.rejoin_outage.at_least_s for _, each in measured):
        parts.append(f"up to {rejoin_s:.0f}s on rejoin")
    wait_s = max(each.longest_wait_s or 0.0 for _, each in measured)
    if wait_s > max(report.rto_s, measurement.outage_s):
        parts.append(f"requests hung for up to {wait_s:.0f}s")
    errors = pluralize(sum(each.errors for _, each in measured), "error")
    is_partial = any(each.tool_down_s for _, each in measured)
    return ", ".join([*parts, f"at least {errors}" if is_partial else errors])


def _summarize_data(report: ClusterReport) -> str:
    for run in report.runs:
        if run.data.verdict is DataVerdict.VIOLATED:
            return f"{run.name}: {_describe_data(run.data)}"
    checked = [run for run in report.runs if run.data.verdict is DataVerdict.INTACT]
    if not checked:
        return "not checked"
    text = _describe_data(DataResult(DataVerdict.INTACT, operations=sum(run.data.operations for run in checked)))
    unchecked = [run.name for run in report.runs if run.measurement and run.data.verdict is DataVerdict.NOT_CHECKED]
    return f"{text}; not checked in {join_words(unchecked)}" if unchecked else text
