"""Formats the plan of `cluster test` as text or JSON, and its result as JSON."""

import math
from collections.abc import Sequence
from typing import Any

from msgspec import to_builtins

from console.model.checks import CheckStatus
from console.model.results.checklist import Checklist
from console.session.options import Options
from console.suites.checklist import summarize_test
from console.suites.cluster.plan import PlannedScenario
from console.suites.cluster.plan_text import describe_role, describe_step, list_cautions, list_facts
from console.suites.cluster.results import (
    ClusterReport,
    ScenarioMeasurement,
    ScenarioResult,
)
from console.util.formatting import pluralize

from .wrapped_text import wrap_text

LABEL_WIDTH = 10
NAME_WIDTH = 21
_DATA_STATUS_NAMES = {CheckStatus.PASS: "intact", CheckStatus.FAIL: "violated", CheckStatus.UNKNOWN: "not-checked"}


def _estimate_s(plan: Sequence[PlannedScenario], repeats: int) -> float:
    return repeats * sum(planned.estimate_s for planned in plan)


def format_plan(report: ClusterReport, plan: Sequence[PlannedScenario], repeats: int, options: Options) -> str:
    """Format the plan that the user is asked to confirm."""
    lines = [
        *(wrap_text(text, label.ljust(LABEL_WIDTH)) for label, text in list_facts(report)),
        "",
        *(wrap_text(describe_step(each), each.scenario.name.ljust(NAME_WIDTH)) for each in plan),
        "",
        *map(wrap_text, list_cautions(report, plan)),
    ]
    faults = [each for each in plan if each.result is None and each.scenario.command is None]
    if faults:
        minutes = max(1, round(_estimate_s(plan, repeats) / options.speed / 60))
        duration = pluralize(minutes, "simulated minute" if options.can_use_virtual_time else "minute")
        lines.append(f"{pluralize(repeats * len(faults), 'run')}, about {duration}.")
    return "\n".join(lines).rstrip()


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
        **({} if command is None else {"command": command.summary}),
        "role": describe_role(planned.scenario),
        "target": target.title if target else None,
        "servers": list(target.servers) if target else [],
        "result": result.verdict if result else None,
        "explanation": result.explanation if result else None,
    }


def to_data(report: ClusterReport, document: Checklist, exit_code: int) -> dict[str, Any]:
    """Return the object that `--json` prints."""
    scenarios = []
    for worst_run in report.scenarios:
        runs = [_run_to_data(run) for run in report.list_runs(worst_run.name)]
        scenarios.append({"name": worst_run.name, **_run_to_data(worst_run), "runs": runs})
    return {
        **_describe_test(report),
        **summarize_test(document),
        "stopped": report.stop_reason or None,
        "scenarios": scenarios,
        "report": document.page or None,
        "record": report.record or None,
        "exit_code": exit_code,
    }


def _run_to_data(run: ScenarioResult) -> dict[str, Any]:
    return {
        "result": run.verdict,
        "explanation": run.explanation,
        "next_step": run.decisive.next_step or None,
        "target": run.target or None,
        "location": run.location or None,
        "servers": list(run.servers),
        "impact": None if run.measurement is None else _measurement_to_data(run.measurement),
        "data": {
            "status": _DATA_STATUS_NAMES[run.data.status],
            "detail": run.data.detail,
            "operations": run.data.operations,
        },
        "rollback": run.rollback.value,
        "checks": to_builtins(run.checks),
        "conditions": to_builtins(run.conditions),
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
        "slow_tail_s": _round_optional(measurement.slow_tail_s),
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
        "all_errors": measurement.all_errors,
        "errors_by_code": dict(measurement.error_codes),
        "rejoin": measurement.rejoin or None,
    }


def _round_optional(value: float | None) -> float | None:
    return None if value is None else round(value, 1)
