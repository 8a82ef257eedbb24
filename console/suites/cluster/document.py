"""Builds the result document of `cluster test`."""

from collections.abc import Sequence

from console.model.advice import Advice, merge_advice
from console.model.checks import CheckStatus
from console.model.component import format_names
from console.model.results.checklist import Checklist, ChecklistRow, Facts, Skip
from console.model.view import Mode
from console.suites.checklist import add_advice, finish_test, list_selection_steps
from console.suites.checks import check_test_completed
from console.suites.shell_options import ShellOptions
from console.suites.topology import summarize_topology
from console.util.formatting import join_words
from console.util.structs import replace

from .plan_text import describe_assumption
from .results import ClusterReport, ScenarioResult
from .rows import build_row, describe_data

MAX_LISTED_LOCATIONS = 12


def add_report(checklist: Checklist, report: ClusterReport) -> Checklist:
    rows = tuple(_summarize_runs(scenario, report) for scenario in report.scenarios)
    is_simulated = report.mode == Mode.SIMULATED
    assumption = ("Assumes", describe_assumption(report))
    result = replace(
        checklist,
        title="Cluster test with HTTP checks" if is_simulated and report.proxy.has_http_check else "",
        rows=rows,
        checks=check_test_completed(report.stop_reason),
        limit_s=report.rto_s,
        tested=report.tested,
        other_failures=report.failed_requests - sum(row.figures.errors for row in rows if row.figures),
        facts=(*_describe_repeats(report), *(("Warning", warning) for warning in report.warnings)),
        notes=(assumption, *_explain_harmless_disk_hang(rows)),
        setup=(*_describe_setup(report), assumption),
        objective=(
            f"Service returns within {report.rto_s:g}s of a failure (the recovery time objective, or RTO), while the "
            "failed servers are still down. No request hangs for longer, and no acknowledged write is lost."
        ),
    )
    data_label, data = _summarize_data(report)
    result = finish_test(result, data=data, data_label=data_label)

    rerun = report.shell.select_failures(result)
    result = replace(result, rows=tuple(_limit_rerun(row, report, rerun) for row in result.rows))
    advice = _list_advice(result, report)
    has_fix = is_simulated and any(each.config and each.commands for each in advice)
    if has_fix:
        rerun = report.proxy.add_http_check(rerun)
    options = (*rerun.cluster, *rerun.test) if is_simulated else ()
    result = replace(result, simulator_options=options, has_simulated_fix=has_fix)
    return add_advice(result, advice, _list_next_steps(result, report))


def _summarize_runs(worst: ScenarioResult, report: ClusterReport) -> ChecklistRow:
    runs = report.list_runs(worst.name)  # An incomplete revert ends the test, so only the last run can have one.
    return replace(build_row(worst, report), duration_s=sum(run.duration_s for run in runs), rollback=runs[-1].rollback)


def _describe_repeats(report: ClusterReport) -> Facts:
    repeats = max((len(report.list_runs(run.name)) for run in report.runs), default=1)
    return (("Repeats", f"each scenario shows the worst of {repeats} runs"),) if repeats > 1 else ()


def _explain_harmless_disk_hang(rows: Sequence[ChecklistRow]) -> Facts:
    if not any(row.name == "store-disk-hang" and row.measured and not row.measured.seconds for row in rows):
        return ()
    return (("Note", "the other replicas can commit without a hung disk; a longer hang may stall clients"),)


def _limit_rerun(row: ChecklistRow, report: ClusterReport, rerun: ShellOptions) -> ChecklistRow:
    """Make the commands that test the proxy fix select the same scenarios as the rerun key."""
    commands = report.proxy.list_commands(rerun, "cluster test")
    whole_test = report.proxy.list_commands(report.shell, "cluster test")
    advice = (replace(each, commands=commands) if each.commands == whole_test else each for each in row.advice)
    return replace(row, advice=tuple(advice))


def _list_advice(result: Checklist, report: ClusterReport) -> tuple[Advice, ...]:
    """Explain the failures, and then the scenarios that were inconclusive or could not run."""
    rows = [row for row in result.ranked_rows if not row.is_settled and row.skip is not Skip.UNREACHED]
    if _has_passed(result) and report.proxy.has_http_check:
        return (report.proxy.advise_http_check("This run used HTTP health checks."),)
    return merge_advice(
        (row.name, replace(advice, why=advice.why or row.reason)) for row in rows for advice in row.advice or [Advice()]
    )


def _has_passed(result: Checklist) -> bool:
    return result.summary is not None and result.summary.status is CheckStatus.PASS


def _list_next_steps(result: Checklist, report: ClusterReport) -> list[str]:
    if report.stop_reason and all(row.rerun_as for row in result.rows):
        return [f"Run the test again: `{report.shell.format_command('cluster test')}`"]
    if _has_passed(result) and report.mode == Mode.SIMULATED:
        return ["To test a real cluster, see `chaos-console cluster test --help`"]
    return list_selection_steps(result, "cluster test", report.shell)


def _summarize_data(report: ClusterReport) -> tuple[str, str]:
    """Return the data check's label and its details. Only a complete, clean check has a label."""
    for run in report.runs:
        if run.data.status is CheckStatus.FAIL:
            return "", f"{run.name}: {describe_data(run.data)}"
    checked = [run for run in report.runs if run.data.status is CheckStatus.PASS]
    if not checked:
        return "", "not checked"
    count = f"{sum(run.data.operations for run in checked):,} operations checked{' in total' if checked[1:] else ''}"
    if unchecked := [run.name for run in report.runs if run.measurement and run.data.status is CheckStatus.UNKNOWN]:
        return "", f"no writes lost ({count}); not checked in {join_words(unchecked)}"
    return "no writes lost", count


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
