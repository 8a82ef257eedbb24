"""Builds the result row of one `app test` fault."""

from collections.abc import Iterator, Sequence

from console.model.application import (
    MAX_QUOTED_ERROR_LENGTH,
    NOT_VERIFIED,
    DataStatus,
    Period,
    ProbeErrorKind,
)
from console.model.checks import CheckStatus, merge_results
from console.model.results.checklist import ChecklistRow, ClientFigures, ScenarioChart
from console.model.view import ChartMark
from console.suites.checklist import add_hang
from console.suites.checks import check_not_run
from console.suites.proxy_advice import UNKNOWN_PROXY, SqlProxy
from console.util.formatting import elide_middle, format_sentence
from console.util.structs import replace

from .advice import advise_on_hang, build_advice
from .result import FaultTrial, Survival

BRIEF_OUTPUT_LINES = 5  # Shown for an app that did not crash, whose output is mostly routine.


def build_row(
    trial: FaultTrial,
    chart: ScenarioChart | None,
    within_s: float,
    proxy: SqlProxy = UNKNOWN_PROXY,
    command: Sequence[str] = (),
) -> ChecklistRow:
    checks = trial.checks or (check_not_run(trial.reason),)
    decisive = merge_results(checks)
    lag = decisive.measured
    if lag is not None and (lag.seconds <= within_s) != (decisive.status is CheckStatus.PASS):
        lag = None  # Something else decided the verdict, such as errors that went on.
    effects = trial.list_effects()
    label = trial.skip.label if trial.skip else decisive.label or trial.verdict.label
    figures = ClientFigures(stall=trial.stall, errors=trial.errors, timeouts=trial.timeouts)
    return ChecklistRow(
        name=trial.fault,
        is_finished=True,
        skip=trial.skip,
        checks=checks,
        rollback=trial.rollback,
        target=trial.target,
        rerun_as=trial.fault,
        runs=(trial.run,) if trial.run else (),
        measured=lag,
        figures=None if trial.reverted_s is None else figures,
        chart=chart and _mark_recovery(chart, trial),
        figure="" if lag is None else lag.format(within_s),
        clients=label if lag is None else effects[0],
        extra_cells=tuple(_list_cells(trial)),
        reason=format_sentence(trial.reason),
        client_impact=", ".join(effects),
        data="not checked" if trial.data == NOT_VERIFIED else trial.data.summarize(),
        advice=(replace(build_advice(trial), why=""), *advise_on_hang(trial, proxy, command)),
        details=tuple(_list_details(trial)),
        diagnostics=tuple(_list_diagnostics(trial)),
    )


def _list_cells(trial: FaultTrial) -> Iterator[tuple[str, str]]:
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
    if trial.control:
        details.append(format_sentence(trial.control))
    if trial.error and trial.verdict not in (Survival.SURVIVED, Survival.VERIFY_FAILED):
        has_outlasted_probe = trial.hung_s and trial.error_kind is ProbeErrorKind.TIMEOUT
        caveat = " (the probe's own limit; the app kept waiting)" if has_outlasted_probe else ""
        details.append(f"Last failed probe: {elide_middle(trial.error, MAX_QUOTED_ERROR_LENGTH)}{caveat}")
    return details


def _list_diagnostics(trial: FaultTrial) -> list[str]:
    if trial.verdict is Survival.SURVIVED and not (trial.panics or trial.errors or trial.timeouts):
        return []
    outputs = {
        "Last app output": trial.output if trial.verdict is Survival.CRASHED else trial.output[-BRIEF_OUTPUT_LINES:],
        "Output of the restarted process": trial.control_output[-BRIEF_OUTPUT_LINES:],
        "Verify output": trial.data.output if trial.data.status in (DataStatus.FAILED, DataStatus.INCONCLUSIVE) else (),
    }
    details = ["\n| ".join((f"{title}:", *lines)) for title, lines in outputs.items() if lines]
    details += [f"Log: {path}" for path in trial.logs]
    return [*details, f"Report: `chaos-console experiment report {trial.run}`"] if trial.run else details
