"""Builds the result row of one `app test` fault."""

from __future__ import annotations

from collections.abc import Iterator

from console.model.application import (
    MAX_QUOTED_ERROR_LENGTH,
    NOT_VERIFIED,
    DataStatus,
    Period,
    ProbeErrorKind,
)
from console.model.checks import CheckStatus
from console.model.fault import Outcome
from console.model.result_summary import ResultSummary
from console.model.results.checklist import ChecklistRow, ScenarioChart, format_figure
from console.model.view import ChartMark
from console.suites.checklist import add_hang
from console.suites.proxy_advice import UNKNOWN_PROXY, SqlProxy
from console.util.formatting import elide_middle, format_sentence
from console.util.structs import replace

from .advice import advise_on_hang, build_advice
from .result import FaultTrial, Survival

BRIEF_OUTPUT_LINES = 5  # Shown for an app that did not crash, whose output is mostly routine.
_TIMED_VERDICTS = (Survival.SURVIVED, Survival.LATE, Survival.AFTER_REVERT, Survival.NEVER)


def build_row(
    trial: FaultTrial, chart: ScenarioChart | None, within_s: float, proxy: SqlProxy = UNKNOWN_PROXY
) -> ChecklistRow:
    status = None if trial.verdict is Survival.SKIPPED else trial.verdict.status
    verdict = "SKIP" if status is None else status.label
    if trial.rollback is not Outcome.COMPLETE:
        verdict = f"REVERT {trial.rollback.value}"
        status = CheckStatus.FAIL
    effects = trial.list_effects()
    summary = ResultSummary(
        status=status,
        verdict=f"{verdict}: {format_sentence(trial.reason)}",
        client_impact=", ".join(effects),
        data="not checked" if trial.data == NOT_VERIFIED else trial.data.summarize(),
        advice=(replace(build_advice(trial), why=""), *advise_on_hang(trial, proxy)),
    )
    clients = trial.verdict.label if trial.rollback is Outcome.COMPLETE else "not reverted"
    lag_s = _find_deciding_lag(trial, within_s)
    return ChecklistRow(
        name=trial.fault,
        clients=clients if lag_s is None else effects[0],
        figure="" if lag_s is None else _format_lag(trial, lag_s, within_s),
        figure_s=lag_s,
        columns=tuple(_list_columns(trial)),
        verdict=verdict,
        status=status,
        target=trial.target,
        summary=summary,
        details=tuple(_list_details(trial)),
        checks=trial.checks,
        chart=chart and _mark_recovery(chart, trial),
        runs=(trial.run,) if trial.run else (),
        rerun_as=trial.fault,
    )


def _find_deciding_lag(trial: FaultTrial, within_s: float) -> float | None:
    """Return the app's lag, unless something else decided the verdict, such as a crash or a missed failover."""
    if trial.lag_s is None or trial.verdict not in _TIMED_VERDICTS:
        return None
    if trial.verdict is Survival.SURVIVED and trial.rollback is Outcome.COMPLETE:
        return trial.lag_s if trial.lag_s <= within_s else None
    return trial.lag_s if trial.lag_s > within_s else None


def _format_lag(trial: FaultTrial, lag_s: float, within_s: float) -> str:
    is_lower_bound = trial.verdict in (Survival.AFTER_REVERT, Survival.NEVER)
    return (">" if is_lower_bound else "") + format_figure(lag_s, within_s)


def _list_columns(trial: FaultTrial) -> Iterator[tuple[str, str]]:
    if trial.reverted_s is not None:
        yield "errors", f"{trial.errors:,}"
        yield "timeouts", f"{trial.timeouts:,}"
    if trial.reverted_s is not None and not trial.is_cut_short and not trial.is_lag_a_hang:
        yield "cluster back", _format_recovery(trial.cluster_back_s)
        yield "app back", _format_recovery(trial.application_back_s)
    if trial.data.status is not DataStatus.NOT_CHECKED:
        yield "verify", trial.data.status.label


def _mark_recovery(chart: ScenarioChart, trial: FaultTrial) -> ScenarioChart:
    """Throughput can return while a request still hangs, so the mark follows the time that decided the verdict."""
    marks = [(t, mark) for t, mark in chart.marks if mark not in (ChartMark.RECOVERED, ChartMark.CLUSTER_RECOVERED)]
    if trial.cluster_back_s and trial.lag_s:  # The lag is counted from here.
        marks.append((chart.injected_at + trial.cluster_back_s, ChartMark.CLUSTER_RECOVERED))
    if trial.application_back_s and trial.verdict is not Survival.AFTER_REVERT:
        marks.append((chart.injected_at + trial.application_back_s, ChartMark.RECOVERED))
    if trial.hung_s > trial.longest_stall_s:
        ended = chart.injected_at + trial.hung_until_s
        seconds, is_lower_bound = _measure_hang(trial)
        chart = add_hang(chart, Period(ended - seconds, ended), is_lower_bound=is_lower_bound)
    return replace(chart, marks=tuple(sorted(marks)))


def _measure_hang(trial: FaultTrial) -> tuple[float, bool]:
    """Return how long a request hung, and whether that is a lower bound. If it decided the verdict, this is the lag."""
    if trial.lag_s is not None and trial.is_lag_a_hang:
        return trial.lag_s, trial.verdict is Survival.AFTER_REVERT
    return trial.hung_s, False


def _format_recovery(seconds: float | None) -> str:
    if seconds is None:
        return "never"
    return f"{max(1, round(seconds))}s" if seconds else "stayed up"


def _list_details(trial: FaultTrial) -> list[str]:
    details = [f"Panic: {panic}" for panic in trial.panics]
    if trial.verdict is Survival.SURVIVED and not details:
        return []
    if trial.control:
        details.append(format_sentence(trial.control))
    if trial.error and trial.verdict not in (Survival.SURVIVED, Survival.VERIFY_FAILED):
        has_outlasted_probe = trial.hung_s and trial.error_kind is ProbeErrorKind.TIMEOUT
        caveat = " (the probe's own limit; the app kept waiting)" if has_outlasted_probe else ""
        details.append(f"Last failed probe: {elide_middle(trial.error, MAX_QUOTED_ERROR_LENGTH)}{caveat}")
    outputs = {
        "Last app output": trial.output if trial.verdict is Survival.CRASHED else trial.output[-BRIEF_OUTPUT_LINES:],
        "Output of the restarted process": trial.control_output[-BRIEF_OUTPUT_LINES:],
        "Verify output": trial.data.output if trial.data.status in (DataStatus.FAILED, DataStatus.INCONCLUSIVE) else (),
    }
    details += ["\n| ".join((f"{title}:", *lines)) for title, lines in outputs.items() if lines]
    details += [f"Log: {path}" for path in trial.logs]
    return [*details, f"Report: `chaos-console experiment report {trial.run}`"] if trial.run else details
