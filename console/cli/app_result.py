"""Formats the result of `app test` as text or JSON."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import click
from msgspec import Struct, to_builtins

from console.experiments.application_advice import list_advice
from console.experiments.application_verdict import FaultTrial, Survival, choose_exit_code
from console.model.application import MAX_QUOTED_ERROR_LENGTH, DataStatus
from console.model.exit_codes import ExitCode
from console.model.view import Mode, View
from console.settings import ApplicationSettings
from console.tikv.server_ends import list_seen_crashes
from console.util.formatting import elide_middle, join_words, pluralize
from console.util.safe_output import clean_line

from .common import print_table
from .wrapped_text import wrap_text

BRIEF_OUTPUT_LINES = 5  # Shown for an app that did not crash, whose output is mostly routine.
LABEL_WIDTH = 9
MAX_FACT_LENGTH = 150
_RESULT_BY_CODE = {ExitCode.OK: "PASS", ExitCode.CHECK_FAILED: "FAIL"}
_DATA_CELLS = {DataStatus.PASSED: "ok", DataStatus.FAILED: "FAIL"}


class ApplicationResult(Struct, frozen=True, kw_only=True):
    """The complete result of one `app test` invocation."""

    application: ApplicationSettings
    trials: Sequence[FaultTrial]
    regions: int | None
    regions_text: str
    probe_uses_cluster: bool | None
    tables: Sequence[str] | None = None  # None for a KV app.
    view: View  # The session's final view.

    @property
    def exit_code(self) -> ExitCode:
        return choose_exit_code(self.trials)

    @property
    def overall(self) -> str:
        """PASS, FAIL or INCONCLUSIVE."""
        is_app_at_fault = any(trial.verdict.is_blame for trial in self.trials)
        if is_app_at_fault:  # Even if a failed revert determines the exit code.
            return "FAIL"
        return _RESULT_BY_CODE.get(self.exit_code, "INCONCLUSIVE")

    @property
    def reported_verification_trial(self) -> FaultTrial | None:
        """The trial whose data verification is reported: the first that failed, or else the last that ran."""
        verified = [trial for trial in self.trials if trial.data.status is not DataStatus.NOT_CHECKED]
        for trial in verified:
            if trial.data.status is DataStatus.FAILED:
                return trial
        return verified[-1] if verified else None


def to_data(result: ApplicationResult) -> dict[str, Any]:
    """Return the object that `--json` prints."""
    return {
        "project": result.view.project,
        "mode": result.view.mode.value,
        "application": to_builtins(result.application),
        "result": result.overall,
        "data": _verification_to_data(result.reported_verification_trial),
        "regions": result.regions,
        "tables": result.tables,
        "probe_uses_cluster": result.probe_uses_cluster,
        "faults": [
            {**to_builtins(trial), "longest_stall_s": round(trial.longest_stall_s, 1), "result": _format_result(trial)}
            for trial in result.trials
        ],
        "advice": list_advice(result.trials),
        "record": result.view.record_path or None,
        "exit_code": result.exit_code,
    }


def _verification_to_data(trial: FaultTrial | None) -> dict[str, Any]:
    status = DataStatus.NOT_CHECKED if trial is None else trial.data.status
    if trial is None or status is not DataStatus.FAILED:
        return {"status": status.value, "first_failed_after": None, "output": []}
    return {"status": status.value, "first_failed_after": trial.fault, "output": list(trial.data.output)}


def print_result(result: ApplicationResult) -> None:
    """Print the details of each problem, followed by the table and summary.

    The summary comes last so that it stays visible on a short terminal.
    """
    _print_problems(result.trials)
    if advice := list_advice(result.trials):
        click.echo("\nSuggestions")
        for sentence in advice:
            _print_wrapped(sentence, "- ")
    click.echo()
    print_table(map(_build_row, result.trials), ("fault", "cluster up", "app up", "stall", "verdict", "data", "result"))
    click.echo()
    for label, text in _list_facts(result):
        _print_wrapped(text, label.ljust(LABEL_WIDTH))


def _print_problems(trials: Sequence[FaultTrial]) -> None:
    """Print the details of each trial.

    The same panic message or skip reason often occurs for every fault, so each is printed only once.
    """
    seen_reasons = set[str]()
    seen_panics = set[str]()
    for trial in trials:
        is_skipped = trial.verdict is Survival.NOT_PLAYED
        is_repeated_skip = is_skipped and trial.reason in seen_reasons
        if not is_repeated_skip:
            new_panics = [panic for panic in trial.panics if panic not in seen_panics]
            _print_details(trial, new_panics)
        seen_reasons.add(trial.reason)
        seen_panics.update(trial.panics)


def _format_result(trial: FaultTrial) -> str:
    """Return the result label: FAIL if the app is to blame, SKIP if nothing was injected, else PASS or ERROR."""
    if trial.verdict.is_blame:
        return "FAIL"
    if trial.verdict is Survival.NOT_PLAYED:
        return "SKIP"
    return _RESULT_BY_CODE.get(trial.exit_code, "ERROR")


def _build_row(trial: FaultTrial) -> tuple[str, ...]:
    times = ("-", "-", "-")
    if trial.reverted_s is not None:
        stall = f"{trial.longest_stall_s:.0f}s" if trial.stalls else "none"
        times = (_format_recovery_time(trial.cluster_back_s), _format_recovery_time(trial.application_back_s), stall)
    return trial.fault, *times, trial.verdict.label, _DATA_CELLS.get(trial.data.status, "-"), _format_result(trial)


def _format_recovery_time(seconds: float | None) -> str:
    """Format the time from injection to recovery.

    None means that there was no recovery, and is shown as `never`. 0 means that there was no stall, and is shown as
    `always`.
    """
    if seconds is None:
        return "never"
    if seconds == 0:
        return "always"
    return f"{max(1, round(seconds))}s"


def _list_facts(result: ApplicationResult) -> list[tuple[str, str]]:
    facts = [("Data", _describe_data(result)), ("Regions", result.regions_text)]
    if result.tables:
        facts.append(("Tables", clean_line(", ".join(result.tables), MAX_FACT_LENGTH)))
    if result.probe_uses_cluster is None and result.exit_code is ExitCode.OK:
        facts.append(("Warning", "no cluster outage interrupted the probe; make sure that it uses the cluster"))
    facts += [("Crash", crash.summary) for crash in list_seen_crashes(result.view.cluster, result.view.incidents)]
    passed = sum(_format_result(trial) == "PASS" for trial in result.trials)
    cluster = "the simulator" if result.view.mode is Mode.SIMULATED else "a live cluster"
    return [
        *facts,
        ("Result", f"{result.overall}: {passed} of {pluralize(len(result.trials), 'fault')} passed on {cluster}"),
    ]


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


def _print_output(title: str, lines: Sequence[str]) -> None:
    if lines:
        click.echo("\n  | ".join((f"  {title}:", *lines)))


def _print_details(trial: FaultTrial, new_panics: Sequence[str]) -> None:
    """Print the details that do not fit in the trial's table row."""
    if trial.verdict is Survival.SURVIVED and not new_panics:
        return
    click.echo()
    reason = "the app kept running after a panic" if trial.verdict is Survival.SURVIVED else trial.reason
    restart_outcome = trial.control  # A stuck or crashed app is restarted as a control run.
    clauses = [clause for clause in (reason, restart_outcome) if clause]
    _print_wrapped(f"{trial.fault}: {'; '.join(clauses)}")
    if trial.error and trial.verdict not in (Survival.SURVIVED, Survival.VERIFY_FAILED):
        _print_wrapped(f"last failed probe: {elide_middle(trial.error, MAX_QUOTED_ERROR_LENGTH)}", "  ")
    for panic in new_panics:
        _print_wrapped(f"output: {panic}", "  ")
    app_output = trial.output if trial.verdict is Survival.CRASHED else trial.output[-BRIEF_OUTPUT_LINES:]
    _print_output("last app output", app_output)
    _print_output("output of the restarted process", trial.control_output[-BRIEF_OUTPUT_LINES:])
    if trial.data.status in (DataStatus.FAILED, DataStatus.INCONCLUSIVE):
        _print_output("verify output", trial.data.output)
    for path in trial.logs:
        click.echo(f"  log: {path}")
    if trial.run:
        click.echo(f"  report: chaos-console experiment report {trial.run}")


def _print_wrapped(text: str, indent: str = "") -> None:
    click.echo(wrap_text(text, indent))
