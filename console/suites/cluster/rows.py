"""Builds the result row of one `cluster test` scenario, around the measurement that decided its verdict."""

import math

from console.model.advice import Advice
from console.model.application import Period
from console.model.checks import CheckStatus, Duration
from console.model.component import format_names
from console.model.impact_periods import ImpactType
from console.model.results.checklist import ChecklistRow, ClientFigures, Facts, ScenarioChart
from console.model.sql.error_codes import describe_error_codes
from console.monitor.impact.recovery import Bounds
from console.monitor.impact.thresholds import MIN_HUNG_S
from console.suites.checklist import add_hang
from console.util.formatting import format_duration, pluralize

from .results import ClusterReport, CommandResult, DataResult, ScenarioMeasurement, ScenarioResult
from .scenarios import get_selectable_name

NO_VALUE = "-"
SAME_OUTAGE_S = 1.5  # With one-second samples, a recovery time this close to the stall is the same measurement.


def build_row(result: ScenarioResult, report: ClusterReport) -> ChecklistRow:
    check = result.decisive
    measurement = result.measurement
    clients, measured = _find_deciding_figure(result, report.rto_s)
    return ChecklistRow(
        name=result.name,
        is_finished=True,
        skip=result.skip,
        checks=result.checks,
        rollback=result.rollback,
        target=result.target,
        location=result.location,
        command_id=result.command_id,
        rerun_as=get_selectable_name(result.name),
        measured=measured,
        figures=None if measurement is None else _collect_figures(measurement),
        chart=_draw_hang(result, report.rto_s),
        figure="" if measured is None else measured.format(report.rto_s),
        clients=clients,
        extra_cells=_list_cells(result),
        reason=result.reason,
        client_impact=_describe_impact(measurement),
        data=describe_data(result.data),
        advice=(check.advice or Advice(fix=check.next_step),) if check.next_step else (),
        details=tuple(_list_details(result)),
    )


def _collect_figures(measurement: ScenarioMeasurement) -> ClientFigures:
    stall = Duration.between(*measurement.outage)
    return ClientFigures(stall=stall, errors=measurement.all_errors, is_count_partial=bool(measurement.tool_down_s))


def _draw_hang(result: ScenarioResult, rto_s: float) -> ScenarioChart | None:
    """Return the chart. If hung requests decided the recovery time, it shows them with that figure."""
    chart = result.chart
    measurement = result.measurement
    if chart is None or measurement is None:
        return chart
    _, recovery = _measure_recovery(measurement, rto_s)
    seconds = recovery.seconds
    has_waited = _has_long_wait(measurement) and seconds == measurement.longest_wait_s and len(result.servers) == 1
    if not (measurement.hung_connections or has_waited):
        return chart
    return add_hang(
        chart, Period(chart.injected_at, chart.injected_at + seconds), is_lower_bound=recovery.at_most_s is None
    )


def _has_long_wait(measurement: ScenarioMeasurement) -> bool:
    return (measurement.longest_wait_s or 0.0) >= measurement.outage_s + MIN_HUNG_S


def _find_deciding_figure(result: ScenarioResult, rto_s: float) -> tuple[str, Duration | None]:
    """Return a few words, and a duration only if it agrees with the verdict: no row fails with a passing figure."""
    if result.skip is not None:
        return result.skip.label, None
    check = result.decisive
    has_passed = check.status is CheckStatus.PASS
    label, measured = check.label, check.measured
    if result.measurement is not None and (has_passed or (measured is not None and not label)):
        label, measured = _measure_recovery(result.measurement, rto_s)
    elif measured is not None and measured.at_most_s is not None:
        measured = Duration.exactly(measured.at_least_s)

    if measured is not None and (measured.seconds <= rto_s) == has_passed:
        return label, measured
    if check.status is CheckStatus.UNKNOWN:
        return "inconclusive", None
    return label if has_passed else check.label or "failed", None


def _measure_recovery(measurement: ScenarioMeasurement, rto_s: float) -> tuple[str, Duration]:
    clients = _list_effects(measurement)[0]
    if measurement.recovery_s is None:
        return clients, Duration(max(measurement.failover.at_least_s, measurement.longest_wait_s or 0.0))
    # A longer TSO outage either fails its own check, or has affected only the console.
    blocked_s = measurement.blocked_s if measurement.blocked_s <= rto_s else 0.0
    seconds = max(measurement.recovery_s, measurement.failover.at_least_s, blocked_s)
    impact_s = measurement.longest_wait_s if _has_long_wait(measurement) else measurement.outage_s
    if impact_s and max(seconds, impact_s) <= rto_s and abs(seconds - impact_s) <= SAME_OUTAGE_S:
        is_bound = impact_s == measurement.outage_s > measurement.outage.at_least_s
        return clients, Duration.exactly(min(rto_s, math.ceil(impact_s)) if is_bound else impact_s)
    if impact_s and seconds > impact_s + SAME_OUTAGE_S:  # The stall began late, or other impact followed it.
        clients += f" of {Duration.exactly(seconds).format(rto_s)}"
    return clients, Duration.exactly(seconds)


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
    if measurement.all_errors:
        effects.append(("≥" if measurement.tool_down_s else "") + pluralize(measurement.all_errors, "error"))
    return effects or ["slowed" if measurement.has_impact or measurement.failover.at_least_s else "no impact"]


def _describe_impact(measurement: ScenarioMeasurement | None) -> str:
    if measurement is None:
        return "not measured"
    text = ", ".join(_list_effects(measurement))
    if codes := describe_error_codes(measurement.error_codes):
        text += f" ({codes})"
    return f"{text}; after the revert: {measurement.rejoin}" if measurement.rejoin else text


def _list_cells(result: ScenarioResult) -> Facts:
    measurement = result.measurement
    if measurement is None:
        return ()
    lowest = measurement.lowest_percent
    if lowest and measurement.unmeasured_s:  # It may have been lower in that time.
        lowest = None
    return (
        ("target", result.target),
        ("min rate", NO_VALUE if lowest is None else f"{lowest:.0f}%"),
        ("stall after revert", _format_rejoin(measurement)),
    )


def _format_outage(outage: Bounds) -> str:
    return Duration.between(*outage).format()


def _format_rejoin(measurement: ScenarioMeasurement) -> str:
    if measurement.rejoin_outage.at_most_s:
        return _format_outage(measurement.rejoin_outage)
    if measurement.rejoin_interruption.at_least_s:
        return "partial"
    return "minor" if measurement.rejoin else "none"


def describe_data(data: DataResult) -> str:
    if data.status is CheckStatus.PASS:
        return f"no writes lost ({data.operations:,} operations checked)"
    word = "consistency violated" if data.status is CheckStatus.FAIL else "not checked"
    return f"{word}: {data.detail}" if data.detail else word


def _list_details(result: ScenarioResult) -> list[str]:
    """Return notes that do not fit in a table cell, such as further failed checks."""
    failures = [check for check in result.checks if check.status is CheckStatus.FAIL]
    # Failures with the same fix are symptoms of one problem.
    details = [failure.explanation for failure in failures if failure.next_step != result.decisive.next_step]
    for reason in dict.fromkeys(result.repeated_for):
        is_same = reason == result.explanation
        details.append(
            "An attempt was repeated, with the same result." if is_same else f"An attempt was repeated: {reason}"
        )
    details += result.forced_restarts
    if result.command is not None:
        details += _describe_command(result.command)
    if result.measurement is not None and result.measurement.tool_failure:
        downtime = format_duration(result.measurement.tool_down_s)
        details.append(f"Not measured for {downtime}: {result.measurement.tool_failure}, and was restarted.")
    return details


def _describe_command(command: CommandResult) -> list[str]:
    sentences = [f"Command: {command.command}."]
    if command.exit_code is None:
        sentences.append(f"It is still running as PID {command.pid}, with its output in {command.log}.")
    for outage in command.outages:
        effect = "stalled" if outage.type is ImpactType.STALLED else "got errors"
        servers = f"{format_names(outage.servers) if outage.servers else 'no server'} down"
        tail = f", and were slow for another {format_duration(outage.slow_tail_s)}" if outage.slow_tail_s else ""
        sentences.append(
            f"At {outage.began_s:.0f}s, clients {effect} for {format_duration(outage.seconds)} ({servers}){tail}."
        )
    return sentences
