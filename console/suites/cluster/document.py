"""Builds the result document of `cluster test`."""

from __future__ import annotations

from collections.abc import Sequence

from console.model.checks import CheckStatus
from console.model.component import format_names
from console.model.result_summary import Advice, ResultSummary, merge_advice
from console.model.results.checklist import Checklist, ChecklistRow, Facts
from console.model.view import Mode
from console.suites.checklist import count_verdicts, finish_checklist, limit_rerun_to_failures
from console.suites.series import INTERRUPTED
from console.suites.topology import summarize_topology
from console.util.formatting import join_words
from console.util.structs import replace

from .results import ClusterReport, DataResult, DataVerdict, ScenarioVerdict
from .rows import build_row, describe_data
from .summary import describe_assumption

MAX_LISTED_LOCATIONS = 12


def add_report(checklist: Checklist, report: ClusterReport) -> Checklist:
    rows = tuple(build_row(scenario, report) for scenario in report.scenarios)
    summary = _summarize_report(report, rows)
    is_simulated = report.mode == Mode.SIMULATED
    has_fix = is_simulated and any(each.config and each.commands for each in summary.advice)
    rerun = report.proxy.add_http_check(report.shell) if has_fix else report.shell
    facts = [("Stopped", _describe_stop(report))] if report.stop_reason else []
    facts += [("Warning", warning) for warning in report.warnings]
    finished = replace(
        finish_checklist(checklist, summary, [run.rollback for run in report.runs]),
        title="Cluster test with HTTP checks" if is_simulated and report.proxy.has_http_check else "",
        rows=rows,
        limit_s=report.rto_s,
        facts=tuple(facts),
        notes=(("Assumes", describe_assumption(report)), *_explain_harmless_disk_hang(rows)),
        setup=_describe_setup(report),
        subject=report.project,
        objective=(
            f"Service returns within {report.rto_s:g}s of a failure (the recovery time objective, or RTO), while the "
            "failed servers are still down. No request hangs for longer, and no acknowledged write is lost."
        ),
        simulator_options=(*rerun.cluster, *rerun.test) if is_simulated else (),
        has_simulated_fix=has_fix,
    )
    return limit_rerun_to_failures(finished, "cluster test", rerun)


def _describe_stop(report: ClusterReport) -> str:
    """Name the scenario instead of the reason, if its own explanation gives that reason."""
    event, _, cause = report.stop_reason.partition(": ")
    for scenario in report.scenarios:
        if cause and cause in scenario.explanation and scenario.name in event:
            return event
        if event != INTERRUPTED and report.stop_reason in scenario.explanation:
            return f"at {scenario.name}"
    return report.stop_reason


def _explain_harmless_disk_hang(rows: Sequence[ChecklistRow]) -> Facts:
    if not any(row.name == "store-disk-hang" and row.figure_s == 0 for row in rows):
        return ()
    return (("Note", "the other replicas can commit without a hung disk; a longer hang may stall clients"),)


def _summarize_report(report: ClusterReport, rows: Sequence[ChecklistRow]) -> ResultSummary:
    rto = f"the {report.rto_s:g}s RTO"
    are_all_late = all(row.figure_s is not None for row in rows if row.status is CheckStatus.FAIL)
    headline = count_verdicts(rows, passed=f"met {rto}", failed=f"missed {rto}" if are_all_late else "failed")
    if (repeats := max((len(report.list_runs(row.name)) for row in rows), default=1)) > 1:
        headline += f" (worst of {repeats} runs)"
    data_label, data = _summarize_data(report)
    return ResultSummary(
        status=report.status,
        verdict=f"{report.verdict.label}: {headline}",
        data=data,
        data_label=data_label,
        advice=_list_advice(report),
        next_steps=_list_next_steps(report, rows),
    )


def _list_advice(report: ClusterReport) -> tuple[Advice, ...]:
    """Explain the failures, and then the inconclusive scenarios."""
    advice_by_name = []
    for verdict in (ScenarioVerdict.FAIL, ScenarioVerdict.INCONCLUSIVE):
        for scenario in report.scenarios:
            if scenario.verdict is verdict:
                advice = scenario.advice or Advice(fix=scenario.next_step)
                advice_by_name.append((scenario.name, replace(advice, why=advice.why or scenario.explanation)))
    if report.status is CheckStatus.PASS and report.proxy.has_http_check and not advice_by_name:
        return (report.proxy.advise_http_check("This run used HTTP health checks."),)
    return merge_advice(advice_by_name)


def _list_next_steps(report: ClusterReport, rows: Sequence[ChecklistRow]) -> tuple[str, ...]:
    if report.stop_reason and all(row.rerun_as for row in rows):
        return (f"Run the test again: `{report.shell.format_command('cluster test')}`",)
    if report.status is CheckStatus.PASS and report.mode == Mode.SIMULATED:
        return ("To test a real cluster, see `chaos-console cluster test --help`",)
    return ()


def _summarize_data(report: ClusterReport) -> tuple[str, str]:
    """Return the data check's label and its details. Only a complete, clean check has a label."""
    for run in report.runs:
        if run.data.verdict is DataVerdict.VIOLATED:
            return "", f"{run.name}: {describe_data(run.data)}"
    checked = [run for run in report.runs if run.data.verdict is DataVerdict.INTACT]
    if not checked:
        return "", "not checked"
    total = DataResult(DataVerdict.INTACT, operations=sum(run.data.operations for run in checked))
    text = describe_data(total, is_total=len(checked) > 1)
    unchecked = [run.name for run in report.runs if run.measurement and run.data.verdict is DataVerdict.NOT_CHECKED]
    return ("", f"{text}; not checked in {join_words(unchecked)}") if unchecked else ("no writes lost", text)


def _describe_setup(report: ClusterReport) -> Facts:
    """Describe the workload, and the servers in each zone, or on each host if there are no zones."""
    has_zones = any(server.zone for server in report.servers)
    names_by_location: dict[str, list[str]] = {}
    for server in report.servers:
        location = f"zone {server.zone or 'unknown'}" if has_zones else server.host
        names_by_location.setdefault(location, []).append(server.name)
    facts = [("Workload", report.workload), ("Cluster", f"{report.project}: {summarize_topology(report.servers)}")]
    if 1 < len(names_by_location) <= MAX_LISTED_LOCATIONS:
        facts += [("", f"{location}: {format_names(names)}") for location, names in sorted(names_by_location.items())]
    return (*facts, ("Proxy", report.proxy.describe())) if report.through_sql else tuple(facts)
