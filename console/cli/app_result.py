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
from console.util.structs import replace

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
        has_failed = any(trial.verdict.is_blame for trial in self.trials)
        return "FAIL" if has_failed else _RESULT_BY_CODE.get(self.exit_code, "INCONCLUSIVE")

    @property
    def decisive_trial(self) -> FaultTrial | None:
        """The trial whose data verification is reported: the first that failed, or else the last that ran."""
        verified = [trial for trial in self.trials if trial.data.status is not DataStatus.NOT_CHECKED]
        failed = (trial for trial in verified if trial.data.status is DataStatus.FAILED)
        return next(failed, verified[-1] if verified else None)


def to_data(result: ApplicationResult) -> dict[str, Any]:
    """Return the object that `--json` prints."""
    decisive = result.decisive_trial
    status = DataStatus.NOT_CHECKED if decisive is None else decisive.data.status
    failed = decisive if status is DataStatus.FAILED else None
    return {
        "project": result.view.project,
        "mode": result.view.mode.value,
        "application": to_builtins(result.application),
        "result": result.overall,
        "data": {
            "status": status.value,
            "first_failed_after": failed and failed.fault,
            "output": [] if failed is None else list(failed.data.output),
        },
        "regions": result.regions,
        "tables": result.tables,
        "probe_uses_cluster": result.probe_uses_cluster,
        "faults": [
            {**to_builtins(trial), "longest_stall_s": round(trial.longest_stall_s, 1), "result": _name_result(trial)}
            for trial in result.trials
        ],
        "advice": list_advice(result.trials),
        "record": result.view.record_path or None,
        "exit_code": result.exit_code,
    }


def print_result(result: ApplicationResult) -> None:
    """Print the details of each problem, followed by the table and summary.

    The summary comes last so that it stays visible on a short terminal.
    """
    printed = set[str]()  # A panic or a reason to skip often repeats under every fault.
    for trial in result.trials:
        if trial.verdict is not Survival.NOT_PLAYED or trial.reason not in printed:
            _print_details(replace(trial, panics=tuple(panic for panic in trial.panics if panic not in printed)))
        printed.update((trial.reason, *trial.panics))
    if advice := list_advice(result.trials):
        click.echo("\nSuggestions")
        for sentence in advice:
            _print_wrapped(sentence, "- ")
    click.echo()
    print_table(map(_build_row, result.trials), ("fault", "cluster up", "app up", "stall", "verdict", "data", "result"))
    click.echo()
    for label, text in _list_facts(result):
        _print_wrapped(text, label.ljust(LABEL_WIDTH))


def _name_result(trial: FaultTrial) -> str:
    if trial.verdict.is_blame:
        return "FAIL"
    if trial.verdict is Survival.NOT_PLAYED:
        return "SKIP"
    return _RESULT_BY_CODE.get(trial.exit_code, "ERROR")


def _build_row(trial: FaultTrial) -> tuple[str, ...]:
    times = ("-", "-", "-")
    if trial.reverted_s is not None:
        stall = f"{trial.longest_stall_s:.0f}s" if trial.stalls else "none"
        times = (_format_return(trial.cluster_back_s), _format_return(trial.application_back_s), stall)
    return trial.fault, *times, trial.verdict.label, _DATA_CELLS.get(trial.data.status, "-"), _name_result(trial)


def _format_return(seconds: float | None) -> str:
    if seconds is None:
        return "never"
    return f"{max(1, round(seconds))}s" if seconds else "always"


def _list_facts(result: ApplicationResult) -> list[tuple[str, str]]:
    facts = [("Data", _describe_data(result)), ("Regions", result.regions_text)]
    if result.tables:
        facts.append(("Tables", clean_line(", ".join(result.tables), MAX_FACT_LENGTH)))
    if result.probe_uses_cluster is None and result.exit_code is ExitCode.OK:
        facts.append(("Warning", "no cluster outage interrupted the probe; make sure that it uses the cluster"))
    facts += [("Crash", crash.summary) for crash in list_seen_crashes(result.view.cluster, result.view.incidents)]
    passed = sum(_name_result(trial) == "PASS" for trial in result.trials)
    cluster = "the simulator" if result.view.mode is Mode.SIMULATED else "a live cluster"
    return [
        *facts,
        ("Result", f"{result.overall}: {passed} of {pluralize(len(result.trials), 'fault')} passed on {cluster}"),
    ]


def _describe_data(result: ApplicationResult) -> str:
    trial = result.decisive_trial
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


def _print_details(trial: FaultTrial) -> None:
    """Print the details that do not fit in the trial's table row."""
    if trial.verdict is Survival.SURVIVED and not trial.panics:
        return
    click.echo()
    reason = "the app kept running after a panic" if trial.verdict is Survival.SURVIVED else trial.reason
    _print_wrapped(f"{trial.fault}: {'; '.join(filter(None, (reason, trial.control)))}")
    if trial.error and trial.verdict not in (Survival.SURVIVED, Survival.VERIFY_FAILED):
        _print_wrapped(f"last failed probe: {elide_middle(trial.error, MAX_QUOTED_ERROR_LENGTH)}", "  ")
    for panic in trial.panics:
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
