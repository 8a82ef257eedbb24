"""Prints the result of `app test` for a terminal."""

from __future__ import annotations

from collections.abc import Sequence

import click

from console.model.application import MAX_QUOTED_ERROR_LENGTH, DataStatus
from console.tikv.server_ends import list_seen_crashes
from console.trials.app.report import ApplicationResult, format_result
from console.trials.app.result import FaultTrial, Survival
from console.trials.app.summary import MAX_FACT_LENGTH, summarize_result
from console.util.formatting import elide_middle
from console.util.safe_output import clean_line

from .result_summary import format_row, print_summary
from .wrapped_text import print_fitted_table, wrap_text

BRIEF_OUTPUT_LINES = 5  # Shown for an app that did not crash, whose output is mostly routine.
_DATA_CELLS = {DataStatus.PASSED: "ok", DataStatus.FAILED: "FAIL"}


def print_result(result: ApplicationResult) -> None:
    """Print the details of each problem, followed by the table and summary.

    The summary comes last so that it stays visible on a short terminal.
    """
    _print_problems(result.trials)
    click.echo()
    print_fitted_table(
        map(_build_row, result.trials), ("fault", "cluster up", "app up", "stall", "verdict", "data", "result")
    )
    click.echo()
    for label, text in _list_facts(result):
        click.echo(format_row(label, text))
    click.echo()
    print_summary(summarize_result(result))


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


def _build_row(trial: FaultTrial) -> tuple[str, ...]:
    times = ("-", "-", "-")
    if trial.is_cut_short:
        times = ("-", "-", f"{trial.longest_stall_s:.0f}s+" if trial.stalls else "-")
    elif trial.reverted_s is not None:
        stall = f"{trial.longest_stall_s:.0f}s" if trial.stalls else "none"
        times = (_format_recovery_time(trial.cluster_back_s), _format_recovery_time(trial.application_back_s), stall)
    return trial.fault, *times, trial.verdict.label, _DATA_CELLS.get(trial.data.status, "-"), format_result(trial)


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
    facts = [("Regions", result.regions_text)]
    if result.tables:
        facts.append(("Tables", clean_line(", ".join(result.tables), MAX_FACT_LENGTH)))
    facts += [("Crash", crash.summary) for crash in list_seen_crashes(result.view.cluster, result.view.incidents)]
    return facts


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
