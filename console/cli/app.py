"""The command `app test`: play the faults that break clients, and say whether the user's application survives."""

from __future__ import annotations

import contextlib
import shutil
import textwrap
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import click
from msgspec import Struct, to_builtins

from console.experiments.application_verdict import (
    APPLICATION_FAULTS,
    ApplicationFault,
    FaultTrial,
    Survival,
    choose_exit_code,
    list_advice,
)
from console.faults.guard import describe_disarmed
from console.faults.scratch.lifecycle import ScratchRequest
from console.faults.scratch.record import find_running_record
from console.model.exit_codes import ExitCode
from console.model.run_values import RunEvent
from console.model.scratch import ScratchSpec
from console.model.view import View
from console.reports.results import Results
from console.session.options import Options
from console.storage import StorageError
from console.storage.runs import find_run
from console.util.safe_output import clean_line

from .application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
    build_unready_failure,
)
from .common import (
    CommandError,
    build_not_found_failure,
    build_options,
    cluster_options,
    emit_json,
    print_table,
    run_async,
    run_session,
)
from .option_groups import ClusterArgs, group_options
from .result_output import collect_results, result_options
from .run_harness import require_harness
from .scratch import build_request, open_own_lab, place_options

MAX_TEXT_COLUMNS = 100
_FAULT_NAMES = [fault.name for fault in APPLICATION_FAULTS]


class _TestArgs(Struct, frozen=True, kw_only=True):
    """The options specific to `app test`."""

    only: Sequence[str]
    programs: str | None
    in_docker: bool
    version: str
    as_json: bool


class _TestResult(Struct, frozen=True):
    trials: list[FaultTrial]
    view: View  # the last one


@click.group()
def app() -> None:
    """Test whether your application survives faults."""


@app.command("test", cls=ApplicationCommand)
@application_options
@click.option(
    "--only", multiple=True, metavar="FAULT[,FAULT]", help=f"Run only these faults: {', '.join(_FAULT_NAMES)}."
)
@place_options
@click.option("--version", metavar="V", default="", help="PD and TiKV version for the scratch lab.")
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@result_options
@cluster_options
@group_options("args", _TestArgs)
def test_application(
    junit: Path | None, html: Path | None, args: _TestArgs, cluster_args: ClusterArgs, application_args: ApplicationArgs
) -> int:
    """Inject faults that commonly break clients and report whether your app survives each.

    Starts a scratch lab unless you specify a cluster, then runs PROGRAM with the PD addresses in PD_ENDPOINTS. Without
    PROGRAM, probes a running app. A full test takes about ten minutes.

    Exit 0 passed, 1 failed, 3 refused by a safety rule, 4 revert not COMPLETE, 6 not ready or inconclusive.

    \b
    Examples:
      chaos-console app test --url http://127.0.0.1:8080/order -- python shop.py
      chaos-console app test --tiup lab --check './order.sh' --only pd-leader-pause
      chaos-console app test --url sim:stuck --speed 2     on the simulator
    """
    return collect_results(
        "app test", junit, html, lambda results: _test_and_print(results, args, cluster_args, application_args)
    )


def _test_and_print(
    results: Results, args: _TestArgs, cluster_args: ClusterArgs, application_args: ApplicationArgs
) -> int:
    faults = _choose_faults(args.only)
    options = add_application(build_options(cluster_args, own=True), application_args, is_required=True)
    if options.pd:
        raise CommandError("--pd is observe-only; a test requires a platform that can inject faults", ExitCode.USAGE)
    if options.read_only:
        raise CommandError("READ_ONLY: cannot inject faults in read-only mode", ExitCode.REFUSED)
    lab = _request_lab(options, args.programs, args.version, in_docker=args.in_docker)
    result = run_async(_run_test(options, lab, faults, results, is_chosen=bool(args.only)))
    code = choose_exit_code(result.trials)
    if args.as_json:
        emit_json(_to_data(options, result, code))
    else:
        _print_result(result)
    return code


def _choose_faults(only: Sequence[str]) -> list[ApplicationFault]:
    """Return the faults that `--only` names, in their usual order; all without it. Raises CommandError."""
    names = {name.strip() for value in only for name in value.split(",")}
    for name in sorted(names.difference(_FAULT_NAMES)):
        raise build_not_found_failure("`app test` fault", name, _FAULT_NAMES)
    return [fault for fault in APPLICATION_FAULTS if fault.name in names or not names]


def _request_lab(options: Options, programs: str | None, version: str, *, in_docker: bool) -> ScratchRequest | None:
    """Return the scratch lab to start; None for a cluster that is named, or the lab of `up --scratch`.

    Raises CommandError.
    """
    assert options.application is not None
    is_wanted = programs is not None or in_docker or bool(version)
    is_named = options.sim is not None or bool(options.project or options.wanted_address)
    if is_wanted and (options.sim is not None or options.project or options.address):
        raise CommandError("cannot specify a cluster: the test starts its own scratch lab", ExitCode.USAGE)
    if not is_wanted and (is_named or find_running_record() is not None):
        return None
    if not options.application.command:
        remedy = "specify its cluster (--live, --project, --local, --tiup, --kube), or pass its command after `--`"
        raise CommandError(f"a running app cannot use a new scratch lab: {remedy}", ExitCode.USAGE)
    return build_request(ScratchSpec(version=version), programs, in_docker=in_docker)


async def _run_test(
    options: Options,
    lab: ScratchRequest | None,
    faults: Sequence[ApplicationFault],
    results: Results,
    *,
    is_chosen: bool,
) -> _TestResult:
    """Raises CommandError."""
    from console.experiments.runs.application_runner import ApplicationTest
    from console.session.application_controller import NotReadyError

    async with contextlib.AsyncExitStack() as stack:
        if lab is not None:
            options = await stack.enter_async_context(open_own_lab(lab, options))
        session = await stack.enter_async_context(run_session(options, "test finished"))
        harness = require_harness(session, options.home)
        if disarmed := session.view().disarmed:
            raise CommandError(f"DISARMED: {describe_disarmed(disarmed)}", ExitCode.REFUSED)

        def print_step(step: str, detail: str) -> None:
            minutes, seconds = divmod(int(session.now()), 60)
            click.echo(f"{minutes:3}:{seconds:02}  {RunEvent.find_label(step):<12} {clean_line(detail, 500)}", err=True)

        test = ApplicationTest(harness, print_step)
        trials = list[FaultTrial]()
        try:
            print_step("waiting", f"for the app on the {harness.mode.value} cluster")
            await test.prepare()
            async for trial in test.play_faults(faults, is_chosen=is_chosen):
                print_step("verdict", f"{trial.verdict.label}: {trial.reason}")
                trials.append(trial)
                if trial.run and (stored_run := await find_run(harness.db, trial.run)):
                    results.add_run(stored_run, trial.fault)
                else:
                    _add_unplayed(results, trial)
        except NotReadyError as error:
            raise build_unready_failure(error) from error
        except StorageError as error:
            raise CommandError(f"failed to save the test: {error}", ExitCode.NOT_RUN) from error
        return _TestResult(trials, session.view())


def _add_unplayed(results: Results, trial: FaultTrial) -> None:
    results.left_out.append((trial.fault, trial.reason))
    if trial.exit_code != ExitCode.OK:
        results.problem = f"{trial.fault}: {trial.reason}"
        results.problem_code = trial.exit_code


def _to_data(options: Options, result: _TestResult, code: ExitCode) -> dict[str, Any]:
    assert options.application is not None
    return {
        "project": result.view.project,
        "mode": result.view.mode.value,
        "application": to_builtins(options.application),
        "faults": [{**to_builtins(each), "longest_stall_s": round(each.longest_stall_s, 1)} for each in result.trials],
        "advice": list_advice(result.trials),
        "record": result.view.record_path or None,
        "exit_code": code,
    }


def _print_result(result: _TestResult) -> None:
    from console.ui.closing_card import ClosingCard

    columns = shutil.get_terminal_size().columns
    if (card := ClosingCard(result.view)).has_content:
        click.echo(f"\n{card.format_text(columns)}\n")
    print_table(map(_build_row, result.trials), ("fault", "cluster up", "app up", "app stall", "verdict"))
    for trial in result.trials:
        _print_details(trial, columns)
    if advice := list_advice(result.trials):
        click.echo("\nSuggestions")
        for sentence in advice:
            _print_wrapped(sentence, columns, "- ")


def _build_row(trial: FaultTrial) -> tuple[str, ...]:
    verdict = trial.verdict.label + (", panicked" if trial.panics and trial.verdict is Survival.SURVIVED else "")
    if trial.reverted_s is None:
        return trial.fault, "-", "-", "-", verdict
    stall = f"{trial.longest_stall_s:.0f}s" if trial.stalls else "none"
    return trial.fault, _format_return(trial.cluster_back_s), _format_return(trial.application_back_s), stall, verdict


def _format_return(seconds: float | None) -> str:
    if seconds is None:
        return "still down"
    return f"after {max(1, round(seconds))}s" if seconds else "no outage"


def _print_details(trial: FaultTrial, columns: int) -> None:
    """Print what the row of a fault cannot tell."""
    if trial.verdict is Survival.SURVIVED and not trial.panics:
        return
    click.echo()
    reason = "it kept running after a panic" if trial.verdict is Survival.SURVIVED else trial.reason
    _print_wrapped(f"{trial.fault}: {'; '.join(filter(None, (reason, trial.control)))}.", columns)
    if trial.error and trial.verdict.is_blame and not trial.output:
        _print_wrapped(f"last failed probe: {trial.error}", columns, "  ")
    for panic in trial.panics:
        _print_wrapped(f"output: {panic}", columns, "  ")
    if trial.output:
        click.echo("\n  | ".join(("  last output:", *trial.output)))
    if trial.run:
        click.echo(f"  report: chaos-console experiment report {trial.run}")


def _print_wrapped(text: str, columns: int, indent: str = "") -> None:
    width = min(columns, MAX_TEXT_COLUMNS)
    later_indent = " " * len(indent) + ("" if indent.strip() else "  ")
    lines = textwrap.wrap(
        text,
        width,
        initial_indent=indent,
        subsequent_indent=later_indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    click.echo("\n".join(lines))
