"""Formats the plan and the result of `cluster test` as text or JSON."""

from __future__ import annotations

import math
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click
from msgspec import to_builtins

from console.model.component import Role
from console.model.view import Mode
from console.reports.result_page import build_page
from console.reports.results import Results
from console.session.options import Options
from console.trials.cluster.plan import PlannedScenario
from console.trials.cluster.report import ClusterOverview
from console.trials.cluster.results import (
    REPORTS_FOLDER,
    ClusterReport,
    ScenarioMeasurement,
    ScenarioResult,
    ScenarioVerdict,
)
from console.trials.cluster.scenarios import TARGET_ROLE_BY_SCOPE, Scenario, Scope, estimate_duration_s
from console.trials.cluster.summary import (
    describe_assumption,
    format_verdict,
    list_details,
    list_figures,
    summarize_counts,
    summarize_topology,
)
from console.util.data_folder import make_private_folder
from console.util.formatting import join_words, pluralize

from .common import print_table
from .wrapped_text import wrap_text

LABEL_WIDTH = 10
NAME_WIDTH = 21
_COLUMNS = ("scenario", "outage", "recovery", "lowest", "errors", "rejoin", "lost", "result")
_DOMAIN_SCOPES = (Scope.HOST, Scope.ZONE)


def _estimate_s(plan: Sequence[PlannedScenario], repeats: int) -> float:
    durations = []
    for planned in plan:
        if planned.result is None and planned.target:
            durations.append(estimate_duration_s(planned.scenario, planned.target))
    return repeats * sum(durations)


def _describe_cluster(report: ClusterReport) -> str:
    name = f"{report.project} (simulated)" if report.mode == Mode.SIMULATED else report.project
    return f"{name}: {summarize_topology(report.servers)}"


def _format_fact(label: str, text: str) -> str:
    return wrap_text(text, label.ljust(LABEL_WIDTH))


def _format_notes(report: ClusterReport) -> list[str]:
    assumption = describe_assumption(report)
    notes = [_format_fact("Assumes", assumption)] if assumption else []
    return notes + [_format_fact("Warning", warning) for warning in report.warnings]


def format_plan(report: ClusterReport, plan: Sequence[PlannedScenario], repeats: int, options: Options) -> str:
    """Format the plan that the user is asked to confirm."""
    lines = [
        _format_fact("Cluster", _describe_cluster(report)),
        _format_fact("Workload", f"{report.workload}, and a consistency check on its own test data"),
        _format_fact("Pass", f"service returns within {report.rto_s:g}s, also on rejoin, and no write is lost"),
        *_format_notes(report),
        "",
        *(wrap_text(_describe_step(each), each.scenario.name.ljust(NAME_WIDTH)) for each in plan),
        "",
    ]
    running = [each for each in plan if each.result is None]
    if any(each.scenario.scope in _DOMAIN_SCOPES for each in running):
        lines.append(wrap_text("Host and zone scenarios may exceed safety.limit."))
        if any(server.role == Role.TIPROXY.value for server in report.servers):
            lines.append(wrap_text("A killed TiProxy server leaves its virtual IP on the host until the revert."))
    if any(each.scenario.command for each in running):
        lines.append(wrap_text("The console cannot revert this command, and never stops it, even on Ctrl+C."))
        if report.mode == Mode.SIMULATED:
            lines.append(wrap_text("The command really runs, but the test measures only the simulator."))
    elif running:
        minutes = max(1, round(_estimate_s(plan, repeats) / options.speed / 60))
        duration = pluralize(minutes, "simulated minute" if options.can_use_virtual_time else "minute")
        lines.append(f"{pluralize(repeats * len(running), 'run')}, about {duration}.")
    return "\n".join(lines).rstrip()


def _describe_step(planned: PlannedScenario) -> str:
    if planned.result is not None:
        return f"{planned.result.verdict.value}: {planned.result.explanation}"
    if planned.scenario.command is not None:
        return f"run {planned.scenario.command.redacted}"
    target = planned.target
    assert target is not None
    if planned.scenario.scope is Scope.EVERY_SERVER:
        return f"restart {target.title} one at a time, evicting leaders first"
    return f"{planned.scenario.kind} on {_describe_role(planned.scenario)}"


def _describe_role(scenario: Scenario) -> str:
    candidates = [domain for domain in scenario.domains if domain.title not in scenario.excluded]
    if len(candidates) == 1:
        return candidates[0].title
    role = TARGET_ROLE_BY_SCOPE[scenario.scope]
    if candidates and candidates[0].label:
        role = role.replace("zone", candidates[0].label)
    return f"{role}, except {join_words(sorted(scenario.excluded))}" if scenario.excluded else role


def print_result(report: ClusterReport, page: Path | None) -> None:
    """Print the result. Details come first, so that the table and verdict stay visible on a short terminal."""
    scenarios = report.scenarios
    for scenario in scenarios:
        _print_details(scenario)
    click.echo()
    print_table([(each.name, *list_figures(each), format_verdict(each)) for each in scenarios], _COLUMNS, gap=" ")
    click.echo()
    for note in _format_notes(report):
        click.echo(note)
    if report.stop_reason:
        click.echo(_format_fact("Stopped", report.stop_reason))
    if page is not None:
        click.echo(_format_fact("Report", str(page)))
    cluster = "the simulator" if report.mode == Mode.SIMULATED else report.project
    repeats = max((len(report.list_runs(each.name)) for each in scenarios), default=1)
    conditions = f"RTO {report.rto_s:g}s"
    if repeats > 1:
        conditions += f", worst of {repeats} runs"
    summary = f"{report.verdict.label}: {summarize_counts(report)} on {cluster} ({conditions})"
    click.echo(_format_fact("Result", summary))


def _print_details(scenario: ScenarioResult) -> None:
    needs_attention = scenario.verdict in (ScenarioVerdict.FAIL, ScenarioVerdict.INCONCLUSIVE)
    sentences = [scenario.explanation] if needs_attention else []
    sentences += list_details(scenario)
    if not sentences:
        return
    click.echo()
    click.echo(wrap_text(f"{scenario.name}: {' '.join(sentences)}"))
    if scenario.next_step:
        click.echo(wrap_text(scenario.next_step, "  Next: "))


def save_page(report: ClusterReport, home: Path) -> Path | None:
    """Save the HTML report in the data directory, and return its path, or None if the write fails.

    The report is saved even without `--html`, so that getting it never requires a rerun.
    """
    results = Results("cluster test", overview=ClusterOverview(report))
    timestamp = time.strftime("%Y%m%d-%H%M%S", time.gmtime(report.began_wall))
    path = home / REPORTS_FOLDER / f"{timestamp}.html"
    try:
        make_private_folder(path.parent)
        path.write_text(build_page(results), encoding="utf-8")
    except OSError as error:
        click.echo(f"chaos-console: failed to write {path}: {error.strerror or error}", err=True)
        return None
    return path


def _describe_test(report: ClusterReport) -> dict[str, Any]:
    return {
        "project": report.project,
        "mode": report.mode,
        "rto_s": report.rto_s,
        "client_timeout_s": report.client_timeout_s,
        "warnings": report.warnings,
        "workload": report.workload,
        "servers": to_builtins(report.servers),
    }


def plan_to_data(report: ClusterReport, plan: Sequence[PlannedScenario], repeats: int) -> dict[str, Any]:
    """Return the object that `--dry-run --json` prints."""
    scenarios = [_planned_to_data(planned) for planned in plan]
    return {**_describe_test(report), "estimate_s": _estimate_s(plan, repeats), "scenarios": scenarios}


def _planned_to_data(planned: PlannedScenario) -> dict[str, Any]:
    target = planned.target
    result = planned.result
    command = planned.scenario.command
    return {
        "name": planned.scenario.name,
        "fault": planned.scenario.kind if command is None else None,
        **({} if command is None else {"command": command.redacted}),
        "role": _describe_role(planned.scenario),
        "target": target.title if target else None,
        "servers": list(target.servers) if target else [],
        "result": result.verdict.value if result else None,
        "explanation": result.explanation if result else None,
    }


def to_data(report: ClusterReport, page: Path | None, exit_code: int) -> dict[str, Any]:
    """Return the object that `--json` prints."""
    scenarios = []
    for worst_run in report.scenarios:
        runs = [_run_to_data(run) for run in report.list_runs(worst_run.name)]
        scenarios.append({"name": worst_run.name, **_run_to_data(worst_run), "runs": runs})
    return {
        **_describe_test(report),
        "result": report.verdict.value,
        "stopped": report.stop_reason or None,
        "scenarios": scenarios,
        "report": None if page is None else str(page),
        "record": report.record or None,
        "exit_code": exit_code,
    }


def _run_to_data(run: ScenarioResult) -> dict[str, Any]:
    return {
        "result": run.verdict.value,
        "explanation": run.explanation,
        "next_step": run.next_step or None,
        "target": run.target or None,
        "servers": list(run.servers),
        "impact": None if run.measurement is None else _measurement_to_data(run.measurement),
        "data": {"status": run.data.verdict.value, "detail": run.data.detail, "operations": run.data.operations},
        "rollback": run.rollback.value,
        "checks": to_builtins(run.checks),
        "repeated_for": list(run.repeated_for),
        **({} if run.command is None else {"during": to_builtins(run.command)}),
    }


def _measurement_to_data(measurement: ScenarioMeasurement) -> dict[str, Any]:
    rejoin = measurement.rejoin_outage
    rejoin_outage_s: float | None = rejoin.at_most_s
    if math.isinf(rejoin.at_most_s):  # Its end was not observed.
        rejoin_outage_s = rejoin.at_least_s or None
    return {
        "outage_s": _round_optional(measurement.outage_s),
        "recovery_s": _round_optional(measurement.recovery_s),
        "blocked_s": _round_optional(measurement.blocked_s),
        "fault_s": _round_optional(measurement.reverted_s),
        "baseline_ops": _round_optional(measurement.baseline_ops),
        "lowest_ops": _round_optional(measurement.lowest_ops),
        "tool_down_s": _round_optional(measurement.tool_down_s),
        "rejoin_outage_s": _round_optional(rejoin_outage_s),
        "unmeasured_s": _round_optional(measurement.unmeasured_s),
        "longest_wait_s": _round_optional(measurement.longest_wait_s),
        "capacity": round(measurement.capacity, 2),
        "errors": measurement.errors,
        "errors_by_code": dict(measurement.error_codes),
        "rejoin": measurement.rejoin or None,
    }


def _round_optional(value: float | None) -> float | None:
    return None if value is None else round(value, 1)
