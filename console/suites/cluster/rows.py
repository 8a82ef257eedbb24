"""Builds the result row of one `cluster test` scenario, around the measurement that decided its verdict."""

from __future__ import annotations

import math
from typing import NamedTuple

from console.model.application import Period
from console.model.checks import CRASH_CHECK, DATA_CHECK, CheckResult, CheckStatus, merge_results
from console.model.fault import Outcome
from console.model.result_summary import Advice, ResultSummary
from console.model.results.checklist import ChecklistRow, Facts, ScenarioChart, format_figure
from console.model.sql.error_codes import describe_error_codes
from console.monitor.impact.recovery import Bounds
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.suites.checklist import add_hang
from console.util.formatting import pluralize
from console.util.structs import replace

from .checks import HANG_CHECK, READS_CHECK, RECOVERY_CHECK, REJOIN_CHECK, TRANSACTIONS_CHECK, WRITES_CHECK
from .results import STATUS_BY_VERDICT, ClusterReport, DataResult, DataVerdict, ScenarioMeasurement, ScenarioResult
from .scenarios import get_selectable_name
from .summary import list_details

NO_VALUE = "-"
SAME_OUTAGE_S = 1.5  # With one-second samples, a recovery time this close to the stall is the same measurement.
_FAILURE_BY_CHECK = {
    DATA_CHECK: "writes lost",
    "revert-completed": "not reverted",
    "command-succeeded": "command failed",
    CRASH_CHECK: "server crashed",
    REJOIN_CHECK: "not recovered",
}
_SCOPE_BY_CHECK = {
    TRANSACTIONS_CHECK: "PD timestamps, not client requests",
    WRITES_CHECK: "the data check's writes, not client requests",
    READS_CHECK: "read probes to the stores, not client requests",
    HANG_CHECK: "counts only requests that hung beyond the RTO",
}


class _Figure(NamedTuple):
    clients: str
    seconds: float | None = None  # None if no duration decided the verdict.
    is_lower_bound: bool = False


def build_row(result: ScenarioResult, report: ClusterReport) -> ChecklistRow:
    status = STATUS_BY_VERDICT.get(result.verdict)
    verdict = result.verdict.value if result.rollback is Outcome.COMPLETE else f"REVERT {result.rollback.value}"
    advice = result.advice or Advice(fix=result.next_step)
    summary = ResultSummary(
        status=status,
        verdict=f"{verdict}: {result.explanation.removesuffix(advice.why).rstrip()}",
        client_impact=_describe_impact(result.measurement),
        data=describe_data(result.data),
        advice=(advice,) if result.next_step else (),
    )
    clients, seconds, is_lower_bound = _find_deciding_figure(result, report.rto_s)
    bound = ">" if is_lower_bound else ""
    return ChecklistRow(
        name=result.name,
        figure="" if seconds is None else bound + format_figure(seconds, report.rto_s),
        figure_s=seconds,
        clients=clients,
        columns=_list_columns(result),
        verdict=verdict,
        status=status,
        target=result.target,
        summary=summary,
        details=tuple(list_details(result, with_impact=False)),
        checks=tuple(_add_scope(_omit_repeated_hang(check, result)) for check in result.checks),
        chart=_draw_hang(result, report.rto_s),
        is_unreached=result.is_unreached,
        rerun_as=get_selectable_name(result.name),
    )


def _add_scope(check: CheckResult) -> CheckResult:
    """Say what a check measures, because it can pass while clients are down."""
    return replace(check, explanation=check.explanation or _SCOPE_BY_CHECK.get(check.name, ""))


def _omit_repeated_hang(check: CheckResult, result: ScenarioResult) -> CheckResult:
    """A hang with the same fix as the verdict is the same outage, so it needs no second figure."""
    is_repeated = check.name == HANG_CHECK and check.status is CheckStatus.FAIL and check.next_step == result.next_step
    return replace(check, explanation="") if is_repeated else check


def _draw_hang(result: ScenarioResult, rto_s: float) -> ScenarioChart | None:
    """Return the chart. If hung requests decided the recovery time, it shows them with that figure."""
    chart = result.chart
    measurement = result.measurement
    if chart is None or measurement is None:
        return chart
    _, seconds, is_lower_bound = _measure_recovery(measurement, rto_s)
    has_waited = _has_long_wait(measurement) and seconds == measurement.longest_wait_s and len(result.servers) == 1
    if seconds is None or not (measurement.hung_connections or has_waited):
        return chart
    return add_hang(chart, Period(chart.injected_at, chart.injected_at + seconds), is_lower_bound=is_lower_bound)


def _has_long_wait(measurement: ScenarioMeasurement) -> bool:
    return (measurement.longest_wait_s or 0.0) >= measurement.outage_s + MIN_HUNG_S


def _find_deciding_figure(result: ScenarioResult, rto_s: float) -> _Figure:
    """Return a duration only if it agrees with the verdict, so that a row never fails with a passing figure."""
    measurement = result.measurement
    status = STATUS_BY_VERDICT.get(result.verdict)
    if status is None and not result.is_unreached:
        return _Figure("unsupported" if result.is_untestable else "not applicable")
    if status is None or not result.checks:
        return _Figure("not run")
    check = merge_results(result.checks)
    has_passed = status is CheckStatus.PASS
    if measurement is not None:
        recovery = _measure_recovery(measurement, rto_s)
        figures = {
            RECOVERY_CHECK: recovery,
            HANG_CHECK: recovery,
            TRANSACTIONS_CHECK: _Figure("txns blocked", max(measurement.blocked_s, measurement.rejoin_blocked_s)),
            WRITES_CHECK: _Figure("writes stalled", result.data.write_gap_s),
            READS_CHECK: _Figure("reads stalled", measurement.probe_stall_s),
            REJOIN_CHECK: _Figure("down after revert", measurement.rejoin_interruption.at_least_s),
        }
        figure = recovery if has_passed else figures.get(check.name)
        if figure is not None and figure.seconds is not None and (figure.seconds <= rto_s) == has_passed:
            return figure
        if has_passed:
            return _Figure(recovery.clients)
    return _Figure(_FAILURE_BY_CHECK.get(check.name, "failed") if status is CheckStatus.FAIL else "inconclusive")


def _measure_recovery(measurement: ScenarioMeasurement, rto_s: float) -> _Figure:
    clients = _list_effects(measurement)[0]
    if measurement.recovery_s is None:
        return _Figure(
            clients, max(measurement.failover.at_least_s, measurement.longest_wait_s or 0.0), is_lower_bound=True
        )
    # A longer TSO outage either fails its own check, or has affected only the console.
    blocked_s = measurement.blocked_s if measurement.blocked_s <= rto_s else 0.0
    seconds = max(measurement.recovery_s, measurement.failover.at_least_s, blocked_s)
    impact_s = measurement.longest_wait_s if _has_long_wait(measurement) else measurement.outage_s
    if impact_s and max(seconds, impact_s) <= rto_s and abs(seconds - impact_s) <= SAME_OUTAGE_S:
        is_bound = impact_s == measurement.outage_s > measurement.outage.at_least_s
        return _Figure(clients, min(rto_s, math.ceil(impact_s)) if is_bound else impact_s)
    if impact_s and seconds > impact_s + SAME_OUTAGE_S:  # The stall began late, or other impact followed it.
        clients += f" of {format_figure(seconds, rto_s)}"
    return _Figure(clients, seconds)


def _list_effects(measurement: ScenarioMeasurement) -> list[str]:
    """Return what clients experienced during the fault, worst first."""
    effects = []
    wait_s = measurement.longest_wait_s or 0.0
    if measurement.hung_connections is not None:
        hung, total = measurement.hung_connections
        effects.append(f"{hung} of {total} hung")
    elif _has_long_wait(measurement):
        effects.append(f"hung {wait_s:.0f}s")
    if measurement.is_failing_at_end:
        effects.append("still failing")
    if measurement.outage_s:
        effects.append(f"stalled {_format_outage(measurement.outage)}")
    if measurement.slow_tail_s:
        effects.append(f"slowed {measurement.slow_tail_s:.0f}s")
    if measurement.blocked_s:
        effects.append(f"txns blocked {measurement.blocked_s:.0f}s")
    if measurement.errors:
        effects.append(("≥" if measurement.tool_down_s else "") + pluralize(measurement.errors, "error"))
    return effects or ["slowed" if measurement.has_impact or measurement.failover.at_least_s else "no impact"]


def _describe_impact(measurement: ScenarioMeasurement | None) -> str:
    if measurement is None:
        return "not measured"
    text = ", ".join(_list_effects(measurement))
    if codes := describe_error_codes(measurement.error_codes):
        text += f" ({codes})"
    return f"{text}; after the revert: {measurement.rejoin}" if measurement.rejoin else text


def _list_columns(result: ScenarioResult) -> Facts:
    measurement = result.measurement
    if measurement is None:
        return ()
    lowest = measurement.lowest_percent
    if lowest and measurement.unmeasured_s:  # It may have been lower in that time.
        lowest = None
    return (
        ("target", result.target),
        ("errors", _format_errors(measurement)),
        ("min rate", NO_VALUE if lowest is None else f"{lowest:.0f}%"),
        ("stall after revert", _format_rejoin(measurement)),
    )


def _format_errors(measurement: ScenarioMeasurement) -> str:
    """A load tool counts no errors while it is down, so its count is then only a lower bound."""
    if not measurement.tool_down_s:
        return f"{measurement.errors:,}"
    return f"≥{measurement.errors:,}" if measurement.errors else "unknown"


def _format_outage(outage: Bounds) -> str:
    if math.isinf(outage.at_most_s):
        return f">{outage.at_least_s:.0f}s" if outage.at_least_s else NO_VALUE
    if not outage.at_most_s:
        return "none"
    return f"≤{math.ceil(outage.at_most_s)}s" if outage.at_least_s < outage.at_most_s else f"{outage.at_most_s:.0f}s"


def _format_rejoin(measurement: ScenarioMeasurement) -> str:
    if measurement.rejoin_outage.at_most_s:
        return _format_outage(measurement.rejoin_outage)
    if measurement.rejoin_interruption.at_least_s:
        return "partial"
    return "minor" if measurement.rejoin else "none"


def describe_data(data: DataResult, *, is_total: bool = False) -> str:
    if data.verdict is DataVerdict.INTACT:
        return f"no writes lost ({data.operations:,} operations checked{' in total' if is_total else ''})"
    word = "consistency violated" if data.verdict is DataVerdict.VIOLATED else "not checked"
    return f"{word}: {data.detail}" if data.detail else word
