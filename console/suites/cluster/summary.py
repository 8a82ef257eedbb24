"""Sentences about a `cluster test`, shared by its plan, its result document and JUnit."""

from __future__ import annotations

from console.model.checks import CheckStatus
from console.model.component import format_names
from console.model.impact_periods import ImpactType
from console.model.sql.error_codes import describe_error_codes
from console.util.formatting import format_duration

from .results import ClusterReport, CommandResult, ScenarioResult, ScenarioVerdict

_WORD_BY_VERDICT = {
    ScenarioVerdict.PASS: "passed",
    ScenarioVerdict.FAIL: "failed",
    ScenarioVerdict.INCONCLUSIVE: "inconclusive",
    ScenarioVerdict.SKIP: "skipped",
}


def summarize_counts(report: ClusterReport) -> str:
    """Return text such as `13 passed, 1 failed, 1 skipped`."""
    counts = ((report.count(verdict), word) for verdict, word in _WORD_BY_VERDICT.items())
    return ", ".join(f"{count} {word}" for count, word in counts if count) or "no scenarios ran"


def list_details(result: ScenarioResult, *, with_impact: bool = True) -> list[str]:
    """Return notes that do not fit in a table cell, such as further failed checks and, `with_impact`, errors."""
    failures = [check for check in result.checks if check.status is CheckStatus.FAIL]
    # Failures with the same fix are symptoms of one problem.
    details = [failure.explanation for failure in failures if failure.next_step != result.next_step]
    for reason in dict.fromkeys(result.repeated_for):
        is_same = reason == result.explanation
        details.append(
            "An attempt was repeated, with the same result." if is_same else f"An attempt was repeated: {reason}"
        )
    details += result.forced_restarts
    if result.command is not None:
        details += _describe_command(result.command)
    measurement = result.measurement
    if measurement is None:
        return details
    if with_impact and (codes := describe_error_codes(measurement.error_codes)):
        details.append(f"Failed requests ({codes}).")
    if measurement.tool_failure:
        downtime = format_duration(measurement.tool_down_s)
        details.append(f"Not measured for {downtime}: {measurement.tool_failure}, and was restarted.")
    if with_impact and measurement.rejoin:
        details.append(f"After the revert: {measurement.rejoin}.")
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


def describe_assumption(report: ClusterReport) -> str:
    """State the client timeout that the verdicts assume. Empty for RawKV, whose clients all have timeouts."""
    if not report.through_sql:
        return ""
    if report.client_timeout_s is None:
        return "SQL clients have no read timeout (--client-timeout sets one)"
    return f"SQL clients time out after {report.client_timeout_s:g}s (--client-timeout)"
