"""Builds the result document of `app test`."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from console.experiments.runs.session_application import list_application_options
from console.model.application import (
    MAX_QUOTED_ERROR_LENGTH,
    NOT_VERIFIED,
    SIMULATED_SCHEME,
    DataStatus,
    Period,
    ProbeErrorKind,
    SimulatedKind,
)
from console.model.checks import CheckStatus
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.result_summary import REVERT_STEP, Advice, ResultSummary, merge_advice
from console.model.results.checklist import Checklist, ChecklistRow, ScenarioChart, format_figure
from console.model.view import ChartMark
from console.settings import ApplicationSettings
from console.suites.checklist import add_hang, count_verdicts, finish_checklist, limit_rerun_to_failures
from console.suites.shell_options import ShellOptions
from console.tikv.server_ends import list_seen_crashes
from console.util.formatting import elide_middle, format_sentence, join_words
from console.util.structs import replace

from .advice import build_advice, list_warnings
from .report import ApplicationResult
from .result import FaultTrial, Survival

MAX_FACT_LENGTH = 150
BRIEF_OUTPUT_LINES = 5  # Shown for an app that did not crash, whose output is mostly routine.
_STATUS_BY_RESULT = {"PASS": CheckStatus.PASS, "FAIL": CheckStatus.FAIL}
_TIMED_VERDICTS = (Survival.SURVIVED, Survival.LATE, Survival.AFTER_REVERT, Survival.NEVER)


def build_row(trial: FaultTrial, chart: ScenarioChart | None, within_s: float) -> ChecklistRow:
    status = None if trial.verdict is Survival.SKIPPED else trial.verdict.status
    verdict = "SKIP" if status is None else status.label
    if trial.rollback is not Outcome.COMPLETE:
        verdict = f"REVERT {trial.rollback.value}"
        status = CheckStatus.FAIL
    summary = ResultSummary(
        status=status,
        verdict=f"{verdict}: {format_sentence(trial.reason)}",
        client_impact=_describe_impact(trial),
        data="not checked" if trial.data == NOT_VERIFIED else trial.data.summarize(),
        advice=(replace(build_advice(trial), why=""),),
    )
    clients = trial.verdict.label if trial.rollback is Outcome.COMPLETE else "not reverted"
    lag_s = _find_deciding_lag(trial, within_s)
    return ChecklistRow(
        name=trial.fault,
        clients=clients if lag_s is None else summary.client_impact,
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
    if trial.reverted_s is not None and not trial.is_cut_short and not _is_lag_a_hang(trial):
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


def _is_lag_a_hang(trial: FaultTrial) -> bool:
    is_late = trial.verdict in (Survival.LATE, Survival.AFTER_REVERT)
    return is_late and trial.hung_s > trial.longest_stall_s and trial.hung_until_s == trial.application_back_s


def _measure_hang(trial: FaultTrial) -> tuple[float, bool]:
    """Return how long a request hung, and whether that is a lower bound. If it decided the verdict, this is the lag."""
    if trial.lag_s is not None and _is_lag_a_hang(trial):
        return trial.lag_s, trial.verdict is Survival.AFTER_REVERT
    return trial.hung_s, False


def _format_recovery(seconds: float | None) -> str:
    if seconds is None:
        return "never"
    return f"{max(1, round(seconds))}s" if seconds else "stayed up"


def _describe_impact(trial: FaultTrial) -> str:
    if trial.outage_s is None:
        return "not measured"
    if trial.verdict is Survival.NEVER:
        return "stayed down"
    if trial.hung_s > trial.longest_stall_s:
        return "a request hung" if _is_lag_a_hang(trial) else f"a request hung {trial.hung_s:.0f}s"
    if not trial.stalls:
        return "some errors" if trial.error else "no stall"
    is_open = trial.is_cut_short or trial.application_back_s is None
    return f"stalled {'>' if is_open else ''}{trial.longest_stall_s:.0f}s"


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


def add_result(checklist: Checklist, result: ApplicationResult, shell: ShellOptions) -> Checklist:
    """Finish the checklist with the result of the test. `shell` must not include the app's options."""
    application = result.application
    fixed = _fix_sample_app(application) if result.overall == "FAIL" else application
    shell = replace(shell, test=(*shell.test, *shlex.split(" ".join(list_application_options(fixed)))))
    outcome = count_verdicts(checklist.rows, passed="passed", failed="failed")
    summary = ResultSummary(
        status=_STATUS_BY_RESULT.get(result.overall, CheckStatus.UNKNOWN),
        verdict=f"{result.overall}: {outcome}",
        data=_describe_data(result),
        data_label="" if application.verify else "data not checked",
        advice=_list_advice(result, shell.format_command("app test")),
        next_steps=tuple(_list_next_steps(result)),
    )
    skip_reasons = dict.fromkeys(trial.reason for trial in result.trials if trial.verdict is Survival.SKIPPED)
    crashes = list_seen_crashes(result.view.cluster, result.view.incidents)
    facts = [("Crash", crash.summary) for crash in crashes]
    if checklist.earlier_figures and application.is_simulated and application == _fix_sample_app(application):
        facts.append(("Fix", "This run used the sample app that times out its requests, and then reconnects."))
    finished = replace(
        finish_checklist(checklist, summary, [trial.rollback for trial in result.trials]),
        limit_s=application.within,
        facts=tuple(facts),
        notes=(
            ("App lag", "how long the app stayed down, or a request hung, after the cluster recovered"),
            *(("Skipped", reason) for reason in skip_reasons),
            ("App", application.url if application.is_simulated else ""),
            ("Regions", result.regions_text),
            ("Tables", elide_middle(", ".join(result.tables or ()), MAX_FACT_LENGTH)),
        ),
        simulator_options=(*shell.cluster, *shell.test) if application.is_simulated else (),
        has_simulated_fix=fixed != application,
    )
    return limit_rerun_to_failures(finished, "app test", shell)


def _fix_sample_app(application: ApplicationSettings) -> ApplicationSettings:
    """Return the sample app that follows the advice. Any other app is returned unchanged."""
    if not application.is_simulated:
        return application
    kind = SimulatedKind(application.url.removeprefix(SIMULATED_SCHEME))
    return replace(
        application, url=SIMULATED_SCHEME + (SimulatedKind.SQL_HEALTHY if kind.uses_sql else SimulatedKind.HEALTHY)
    )


def _list_advice(result: ApplicationResult, rerun_command: str) -> tuple[Advice, ...]:
    """Explain each problem once, and end with the command that tests the fixes."""
    advice_by_fault = []
    for trial in sorted(result.trials, key=lambda trial: not trial.verdict.is_failure):
        advice = build_advice(trial)
        if advice.fix or trial.verdict not in (Survival.SURVIVED, Survival.SKIPPED):
            advice_by_fault.append((trial.fault, advice))
    merged = merge_advice(advice_by_fault)
    if result.exit_code == ExitCode.OK:
        return merged
    *others, last = merged or [Advice()]
    return (*others, replace(last, risk="".join(list_warnings(result.trials)), commands=(rerun_command,)))


def _describe_data(result: ApplicationResult) -> str:
    trial = result.reported_verification_trial
    if not result.application.verify:
        return "not checked; pass --verify COMMAND to check the app's invariants"
    if trial is None:
        return "not checked after any fault"
    if trial.data.status is DataStatus.PASSED:
        retried = [each.fault for each in result.trials if each.data.attempts > 1]
        caveat = f", but only on a retry after {join_words(retried)}" if retried else ""
        return f"verify passed before the first fault and after each recovery{caveat}"
    outcome = "first failed" if trial.data.status is DataStatus.FAILED else "was inconclusive"
    return f"verify {outcome} after {trial.fault}: {elide_middle(trial.data.describe(), MAX_FACT_LENGTH)}"


def _list_next_steps(result: ApplicationResult) -> list[str]:
    steps = [REVERT_STEP] if result.exit_code == ExitCode.ROLLBACK else []
    if result.exit_code == ExitCode.OK and result.application.is_simulated:
        steps.append("To test your own app, see `chaos-console app test --help`")
    elif result.exit_code == ExitCode.OK and result.probe_uses_cluster is None:
        steps.append("No cluster outage interrupted the probe; make sure that it uses the cluster.")
    return steps
