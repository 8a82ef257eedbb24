"""The `experiment tune` command, which compares two sets of settings by repeating an experiment in scratch labs."""

import contextlib
import time
from collections.abc import AsyncIterator, Iterator, Sequence
from functools import partial
from itertools import count
from pathlib import Path

import click
from msgspec import Struct

from console.cli.common import CommandError
from console.cli.options.cluster_options import build_options
from console.cli.options.option_groups import group_options
from console.cli.options.option_types import UserPath
from console.cli.options.scratch import (
    LabArgs,
    apply_to_simulator,
    build_request,
    lab_options,
    lab_size_options,
    open_own_lab,
)
from console.cli.output.help_text import WholeNumber
from console.cli.output.plain_output import emit_json
from console.cli.output.result_output import collect_results, print_result, publish_if_aborted
from console.cli.output.standard_streams import SIGNAL_CODE_BASE, set_exit_code
from console.cli.run_harness import require_harness
from console.cli.running import run_async, run_session
from console.faults.scratch.lifecycle import ScratchRequest
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.model.scratch import ScratchSpec
from console.model.session.session_api import RefusedError
from console.model.session.tasks import Task
from console.model.view import Mode
from console.reports.results import Results
from console.reports.run_comparison import MIN_RUNS
from console.session.options import Options
from console.storage import StorageError
from console.suites.tuning.document import add_comparison
from console.suites.tuning.verdict import MAX_UNCLEAR_RUNS
from console.util.safe_output import clean_line
from console.util.structs import replace
lazy from console.cli.output.live_checklist import LiveChecklist, store_checklist
lazy from console.experiments.runs.harness import RunHarness
lazy from console.suites.checklist import create_checklist
lazy from console.suites.runner import TrialError
lazy from console.suites.tuning.tuner import LabOpener, Tuner

from .experiment_files import ask_for_approval, load_experiment

MAX_RUNS = 20
_REPEAT_HELP = f"Runs per side (default {MIN_RUNS}). An unclear result adds runs, up to {MAX_UNCLEAR_RUNS}."


class _TuneArgs(Struct, frozen=True, kw_only=True):
    repeat: int
    as_json: bool
    html: Path | None
    is_simulated: bool


@click.command()
@click.argument("name")
@click.option("--repeat", type=WholeNumber(MIN_RUNS, MAX_RUNS), default=MIN_RUNS, help=_REPEAT_HELP)
@lab_options
@lab_size_options
@click.option("--sim", "is_simulated", is_flag=True, help="Use simulated clusters instead of scratch labs.")
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@click.option("--html", type=UserPath(dir_okay=False, path_type=Path), help="Also write an HTML report.")
@group_options("args", _TuneArgs)
def tune(name: str, args: _TuneArgs, lab_args: LabArgs) -> int:
    """Measure whether other settings shorten an experiment's outage, and what they cost.

    The baseline is the defaults plus --config and --pd-config. The candidate adds --set, or else the recommended
    election settings. Runs alternate in scratch labs and take about 15 minutes, or up to 40 if the result
    is unclear. Your cluster is never changed.

    Exit 0 improved, 1 no significant difference, worse or unsafe, 6 inconclusive or failed to start, 4 rollback not
    COMPLETE, 3 refused by a safety rule.

    \b
    Examples:
      chaos-console experiment tune domain-n-1
      chaos-console experiment tune domain-n-1 --sim
      chaos-console experiment tune infra-pd-leader-killed --html tune.html
      chaos-console experiment tune domain-n-1 --config tikv.toml \\
        --set raftstore.raft-base-tick-interval=500ms \\
        --set raftstore.raft-store-max-leader-lease=4500ms
    """
    return collect_results(name, None, args.html, lambda results: _tune_and_print(results, name, args, lab_args))


def _tune_and_print(results: Results, name: str, args: _TuneArgs, lab_args: LabArgs) -> int:
    experiment = load_experiment(name, with_library_checks=True)
    results.title = f"Tuning: {experiment.title}"
    if not any(step.injects for step in experiment.method):
        raise CommandError(f"{name} injects no fault, so it has no outage to shorten; try domain-n-1", ExitCode.USAGE)
    options = build_options(reverts_own_only=True)
    if options.read_only:
        raise CommandError(f"READ_ONLY: cannot start a scratch lab: {options.read_only_reason}", ExitCode.REFUSED)
    options.settings.safety.limit = experiment.max_targets  # These labs have no other users.
    approver = ask_for_approval([experiment], required=options.settings.safety.ask_person)
    experiment = experiment.add_approver(approver)

    baseline = replace(lab_args, settings=()).build_request(experiment.lab or ScratchSpec())
    experiment = replace(experiment, consistency=True, canary=False)
    open_lab: LabOpener = partial(_open_lab, baseline, options)
    if args.is_simulated:
        open_lab = partial(_open_simulated_lab, baseline, _select_simulator(options, baseline), count(1))
        experiment = replace(experiment, lab=None)
    checklist = create_checklist(Task.TUNE, name, Mode.SIMULATED if args.is_simulated else Mode.LIVE)
    display = LiveChecklist(checklist, time.monotonic, is_virtual=args.is_simulated)
    tuner = Tuner(experiment, baseline.spec.settings, open_lab, display.handle_event, results)

    def publish(stop_reason: str = "") -> int:
        report = tuner.build_report(stop_reason)
        results.document = add_comparison(display.checklist, report)
        store_checklist(results.document, options.home)
        if report.exit_code is ExitCode.ROLLBACK:
            set_exit_code(report.exit_code)
        if args.as_json:
            emit_json(report.to_data())
        else:
            print_result(results.document)
        return report.exit_code

    def publish_partial(exit_code: int) -> None:
        if exit_code > SIGNAL_CODE_BASE:
            publish("the comparison was interrupted")
        elif tuner.has_results:
            publish("the comparison ended with an error")

    with publish_if_aborted(publish_partial):
        try:
            with display.show():
                run_async(tuner.compare(lab_args.settings, args.repeat), in_virtual_time=args.is_simulated)
        except (CommandError, TrialError) as error:
            if not tuner.is_candidate_unsafe():
                raise CommandError(str(error), error.code) from error
            # The error is often a side effect, so report the crash or violation.
            click.echo(f"  {clean_line(error, 1000)}", err=True)
    return publish()


@contextlib.asynccontextmanager
async def _open_lab(
    baseline: ScratchRequest, options: Options, side: str, changes: Sequence[str]
) -> AsyncIterator[RunHarness]:
    request = baseline
    if changes:
        request = build_request(replace(baseline.spec, settings=(*baseline.spec.settings, *changes)), like=baseline)
    async with (
        open_own_lab(request, options, purpose=side, is_quiet=True) as session_options,
        _open_harness(session_options, side) as harness,
    ):
        yield harness


def _select_simulator(options: Options, baseline: ScratchRequest) -> Options:
    spec = baseline.spec
    if baseline.platform or spec.version:
        raise CommandError("--sim cannot be combined with --programs, --docker or a server version", ExitCode.USAGE)
    return replace(options, sim=True, stores=spec.stores, zones=spec.zones, tidb=spec.tidb)


def _open_simulated_lab(
    baseline: ScratchRequest, options: Options, seeds: Iterator[int], side: str, changes: Sequence[str]
) -> contextlib.AbstractAsyncContextManager[RunHarness]:
    """Open a simulated cluster. Each run has its own seed, or all runs of a side would be identical."""
    options = apply_to_simulator(options, LabArgs(settings=(*baseline.spec.settings, *changes)))
    return _open_harness(replace(options, seed=next(seeds)), side)


@contextlib.asynccontextmanager
async def _open_harness(options: Options, side: str) -> AsyncIterator[RunHarness]:
    async with run_session(options, "tuning run finished") as session:
        try:
            yield require_harness(session, options.home)
        except (RefusedError, PlatformError, StorageError) as error:
            raise CommandError(f"the {side} run failed: {error}", ExitCode.NOT_RUN) from error
