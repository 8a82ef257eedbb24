"""The `experiment` commands, which validate, list, run and report on experiments."""

import statistics
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

import click
from msgspec import Struct

from console.cli.commands.history_record import raw_option
from console.cli.commands.verify import verify
from console.cli.common import CommandError
from console.cli.options.application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
    require_ready,
)
from console.cli.options.cluster_options import build_options, cluster_options, read_only_option, require_platform
from console.cli.options.load_option import add_load_command, load_option
from console.cli.options.option_groups import ClusterArgs, group_options
from console.cli.options.option_types import FREE_TEXT
from console.cli.options.scratch import LabArgs, lab_options, open_own_lab, request_own_lab
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.plain_output import emit_json, print_table
from console.cli.output.result_output import pass_results, print_result, send_run_report
from console.cli.run_harness import require_harness
from console.cli.running import close_session, query_database, run_async, start_session
from console.experiments import library
from console.experiments.analysis import MANUAL_MARK, is_marked_manual, list_manual_steps
from console.experiments.chaoslib.chaoslib_journal import build_journal
from console.experiments.run_state import RunState
from console.faults.scratch.lifecycle import ScratchRequest
from console.model.exit_codes import ExitCode
from console.model.experiment import EXPERIMENT_SCOPES, EXPERIMENT_TYPES, Experiment, Run, Status
from console.model.fault import Refusal
from console.model.injections.fault_record import FaultRecord, list_injected_since
from console.model.injections.refusal_code import RefusalCode
from console.model.results.run_values import RunEvent
from console.reports.finding_archive import ARCHIVE_NAME
from console.reports.results import Results
from console.reports.run_result import build_run_result
from console.session.options import Options
from console.settings import get_state_dir
from console.storage import StorageError, started_runs
from console.storage.checklists import find_checklist
from console.storage.runs import StoredRun, find_run
from console.util.safe_output import clean_line
from console.util.structs import replace
lazy from console.experiments.runs.experiment import audit_refusal, find_disarmed_refusal, run_experiment

from .campaign import campaign
from .experiment_authoring import import_experiment, print_brief, write_draft
from .experiment_compare import compare
from .experiment_files import ask_for_approval, load_experiment, record_refusal
from .experiment_runs import runs
from .experiment_runtime import RuntimeArgs, build_runtime_fields, runtime_options, variable_options
from .explore import explore
from .rehearse import rehearse
from .tune import tune

_CODES_THAT_END_SERIES = (ExitCode.REFUSED, ExitCode.ROLLBACK)  # The remaining `--repeat` runs are skipped.


class _RunArgs(Struct, frozen=True, kw_only=True):
    repeat: int
    limit: int | None
    approve: str
    no_canary: bool
    consistency: bool
    load_command: str | None
    is_raw: bool
    as_json: bool
    read_only: bool


class _Series(NamedTuple):
    """The runs of one `experiment run` command, of which there are several with `--repeat`."""

    runs: list[Run]
    refusal_message: str | None = None  # Set if the next run was refused.


@click.group(cls=CommandGroup)
def experiment() -> None:
    """Run and check experiments. Each is a Chaos Toolkit file with a hypothesis, steady state, fault and evidence."""


@experiment.command("validate")
@click.argument("files", nargs=-1, required=True)
@variable_options
def validate_files(files: Sequence[str], runtime_args: RuntimeArgs) -> int:
    """Validate FILES. Exit 0 all valid, 2 invalid, 3 refused by a safety rule.

    Includes all `chaos validate` checks, which import the modules that a file references.
    """
    worst = ExitCode.OK
    runtime_fields = build_runtime_fields(runtime_args)
    for name in files:
        try:
            chosen_experiment = load_experiment(name, runtime_fields, with_library_checks=True)
        except CommandError as failure:
            click.echo(f"chaos-console: {failure.message}", err=True)
            worst = max(worst, ExitCode(failure.exit_code))
        else:
            click.echo(f"{name}: {chosen_experiment.title}: valid")
            for step in list_manual_steps(chosen_experiment):
                if not is_marked_manual(step):
                    remedy = f"reference an activity in `rollbacks`, or prefix the step with {MANUAL_MARK!r}"
                    click.echo(
                        f"{name}: rollback_plan: no activity implements {clean_line(step, 200)!r}; {remedy}", err=True
                    )
    return worst


@experiment.command("list")
@click.option("--scope", type=click.Choice(EXPERIMENT_SCOPES), help="Filter experiments by scope.")
@click.option("--type", "kind", type=click.Choice(EXPERIMENT_TYPES), help="Filter experiments by type.")
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def list_experiments(scope: str | None, kind: str | None, as_json: bool) -> int:
    """List built-in experiments."""
    rows = []
    for path in (*library.list_files(), *library.list_finding_files()):
        entry = load_experiment(str(path))
        if scope in (None, entry.scope) and kind in (None, entry.type):
            rows.append((path.stem, entry.type, entry.scope, entry.failure_type, entry.max_targets, entry.title))
    head = ("name", "type", "scope", "failure", "targets", "title")
    if as_json:
        emit_json([dict(zip(head, row, strict=True)) for row in rows])
    else:
        print_table(rows, head)
    return ExitCode.OK


@experiment.command("show")
@click.argument("name")
def show_experiment(name: str) -> int:
    """Print an experiment file."""
    click.echo(read_clean_text(Path(load_experiment(name).source)), nl=False)
    return ExitCode.OK


def read_clean_text(path: Path) -> str:
    """Return a file's text with escape sequences removed and line breaks preserved."""
    lines = path.read_text(encoding="utf-8", errors="replace").splitlines()
    return "".join(f"{clean_line(line, 2000)}\n" for line in lines)


@experiment.command("run", cls=ApplicationCommand)
@click.argument("name")
@load_option
@application_options
@read_only_option
@click.option(
    "--repeat",
    type=WholeNumber(1, 100),
    default=1,
    help="Number of runs; also reports how much the results vary.",
)
@click.option("--limit", type=WholeNumber(1, 50), help="Maximum number of concurrent fault targets.")
@click.option(
    "--approve",
    type=FREE_TEXT,
    metavar="NAME",
    default="",
    help="Approver of an experiment that modifies data. Recorded in the audit log.",
)
@click.option(
    "--no-canary",
    is_flag=True,
    help="Skip the data-integrity canary records, which require a go-ycsb container.",
)
@click.option("--consistency", is_flag=True, help="Check for lost writes and stale reads during the run.")
@raw_option
@lab_options
@cluster_options
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list with the journal of each run.")
@pass_results("name")
@runtime_options
@group_options("args", _RunArgs)
def run_named_experiment(
    name: str,
    results: Results,
    args: _RunArgs,
    lab_args: LabArgs,
    runtime_args: RuntimeArgs,
    cluster_args: ClusterArgs,
    application_args: ApplicationArgs,
) -> int:
    """Run an experiment from a FILE or the library, with all protocol steps.

    If the file or an option requests a scratch lab, each run creates and removes its own.

    Exit 0 confirmed, 1 rejected, 6 failed and rolled back, 4 rollback not COMPLETE, 3 refused by a safety rule.
    """
    unapproved_experiment = _load_for_run(name, args, runtime_args)
    results.title = unapproved_experiment.title
    options = _build_run_options(args, cluster_args, application_args)
    own_lab = request_own_lab(unapproved_experiment, options, lab_args)
    # A dedicated scratch lab has no other users, so only the file limits the targets there.
    default_limit = options.settings.safety.limit if own_lab is None else unapproved_experiment.max_targets
    options.settings.safety.limit = args.limit or default_limit
    chosen_experiment = _obtain_approval(unapproved_experiment, options, args)

    if own_lab is None:
        work = _execute_runs(options, chosen_experiment, results, repeat=args.repeat, quiet=args.as_json)
    else:
        work = _execute_in_own_labs(
            own_lab, options, chosen_experiment, results, repeat=args.repeat, quiet=args.as_json
        )
    series = run_async(work)

    for run in series.runs:
        for message in send_run_report(run, options):
            click.echo(message, err=True)
    if args.as_json:
        emit_json([build_journal(run) for run in series.runs])
    elif args.repeat > 1 and series.runs:
        _print_variance(series.runs)

    codes = [run.exit_code for run in series.runs]
    if series.refusal_message:
        raise CommandError(series.refusal_message, _choose_worst_code([*codes, ExitCode.REFUSED]))
    return _choose_worst_code(codes)


def _load_for_run(name: str, args: _RunArgs, runtime_args: RuntimeArgs) -> Experiment:
    """Load the experiment and apply the options that override it. A refusal is audited. Raises CommandError."""
    runtime_fields = build_runtime_fields(runtime_args)
    try:
        loaded = load_experiment(name, runtime_fields, with_library_checks=True, approved_by=args.approve)
    except CommandError as error:
        if error.exit_code == ExitCode.REFUSED:
            record_refusal(name, error.message)
        raise
    canary = loaded.canary and not args.no_canary
    consistency = loaded.consistency or args.consistency
    return replace(loaded, canary=canary, consistency=consistency)


def _build_run_options(args: _RunArgs, cluster_args: ClusterArgs, application_args: ApplicationArgs) -> Options:
    options = build_options(cluster_args, read_only=args.read_only, reverts_own_only=True)
    options = add_application(options, application_args)
    options = add_load_command(options, args.load_command)
    options.settings.safety.raw |= args.is_raw
    require_platform(options, "an experiment")
    return options


def _obtain_approval(chosen_experiment: Experiment, options: Options, args: _RunArgs) -> Experiment:
    """Prompt for approval if it is needed, and return the experiment with the approver added.

    `--approve` skips the prompt, unless `safety.ask_person` is set.
    """
    needs_interactive_approval = options.settings.safety.ask_person
    if args.approve and not needs_interactive_approval:
        return chosen_experiment
    approver = ask_for_approval([chosen_experiment], required=needs_interactive_approval)
    return chosen_experiment.add_approver(approver)


def _choose_worst_code(codes: Sequence[ExitCode]) -> ExitCode:
    """Return the highest exit code, except that an incomplete rollback outranks all others."""
    if ExitCode.ROLLBACK in codes:
        return ExitCode.ROLLBACK
    return max(codes, default=ExitCode.NOT_RUN)


async def _execute_in_own_labs(
    request: ScratchRequest,
    options: Options,
    chosen_experiment: Experiment,
    results: Results,
    *,
    repeat: int,
    quiet: bool,
) -> _Series:
    """Like `_execute_runs`, but with a new scratch lab for each run."""
    finished_runs: list[Run] = []
    for _ in range(repeat):
        async with open_own_lab(request, options) as session_options:
            in_this_lab = await _execute_runs(
                session_options, chosen_experiment, results, repeat=1, quiet=quiet, earlier_runs=finished_runs
            )
        finished_runs += in_this_lab.runs
        if in_this_lab.refusal_message or in_this_lab.runs[-1].exit_code in _CODES_THAT_END_SERIES:
            return _Series(finished_runs, in_this_lab.refusal_message)
    return _Series(finished_runs)


async def _execute_runs(
    options: Options,
    chosen_experiment: Experiment,
    results: Results,
    *,
    repeat: int,
    quiet: bool,
    earlier_runs: Sequence[Run] = (),
) -> _Series:
    """Run the experiment up to `repeat` times in one session. Raises CommandError.

    Args:
        results: Receives each run as it ends, so that `--junit` and `--html` include it even if a later run raises.
        quiet: Print no steps or results.
        earlier_runs: Runs of the same series from other sessions.
    """
    session = await start_session(options)
    finished_runs: list[Run] = []
    latest_state: RunState | None = None

    def note_state(state: RunState) -> None:
        nonlocal latest_state
        latest_state = state

    def print_step(what: str, detail: str) -> None:
        """Print a step with the same time as in the report, measured from the run's first event."""
        if quiet:
            return
        marks = [] if latest_state is None else latest_state.marks
        elapsed_s = marks[-1].t - marks[0].t if marks else 0.0
        label = RunEvent.find_label(what)
        click.echo(f"{elapsed_s:8.1f}  {label:<14} {clean_line(detail, 500)}")

    try:
        actor = session.operations.actor
        if actor is not None and actor.read_only:
            await audit_refusal(actor, chosen_experiment, Refusal(RefusalCode.READ_ONLY, actor.read_only))
        harness = require_harness(session, options.home)
        await require_ready(session, options.home)
        for _ in range(repeat):
            if (refusal := find_disarmed_refusal(harness.actor, chosen_experiment)) is not None:
                await audit_refusal(harness.actor, chosen_experiment, refusal)
                return _Series(finished_runs, f"{refusal.code}: {refusal.reason}")
            runs_so_far = [*earlier_runs, *finished_runs]
            first_run_id = runs_so_far[0].id if runs_so_far else ""
            ended_run = await run_experiment(
                harness, chosen_experiment, print_step, on_sample=note_state, first_run_id=first_run_id
            )
            finished_runs.append(ended_run)
            stored_run = await find_run(harness.db, ended_run.id)
            assert stored_run is not None, "a run that has ended is stored"
            results.add_run(stored_run)
            if not quiet:
                _print_result(ended_run, stored_run, session.view().fault_records)
            if ended_run.exit_code in _CODES_THAT_END_SERIES:
                break
    except StorageError as error:
        raise CommandError(f"failed to save the run: {error}", ExitCode.NOT_RUN) from error
    finally:
        await close_session(session, "experiment finished")
    return _Series(finished_runs)


def _print_result(run: Run, stored_run: StoredRun, records: Sequence[FaultRecord]) -> None:
    result = build_run_result(stored_run, list_injected_since(records, run.start) if run.samples else [])
    notes = [("Report", str(Path(stored_run.folder, "report.md")))]
    if run.status is Status.REJECTED:
        notes.append(("Archive", f"for TiKV maintainers: {Path(stored_run.folder, ARCHIVE_NAME)}"))
    print_result(replace(result, notes=tuple(notes)))


def _print_variance(finished_runs: Sequence[Run]) -> None:
    confirmed_count = sum(run.exit_code == ExitCode.OK for run in finished_runs)
    click.echo(f"{len(finished_runs)} runs: {confirmed_count} passed")
    _print_spread("detection", [run.detection_s for run in finished_runs])
    _print_spread("recovery", [run.recovery_s for run in finished_runs])
    _print_spread("longest outage", [run.outage_s for run in finished_runs])


def _print_spread(name: str, measurements: Sequence[float | None]) -> None:
    values = [seconds for seconds in measurements if seconds is not None]
    if values:
        spread = statistics.stdev(values) if len(values) > 1 else 0.0
        click.echo(f"{name}: mean {statistics.mean(values):.2f}s, deviation {spread:.2f}s, n = {len(values)}")


@experiment.command("report")
@click.argument("run_id", metavar="RUN")
@click.option("--json", "as_json", is_flag=True, help="Print the run journal instead, as Chaos Toolkit JSON.")
@pass_results("run_id")
def print_report(run_id: str, as_json: bool, results: Results) -> int:
    """Print the report for a RUN (ID or ID prefix)."""
    stored_run = run_async(query_database(lambda db: find_run(db, run_id)))
    if stored_run is None:
        raise _build_no_report_failure(run_id)
    results.title = stored_run.experiment
    results.add_run(stored_run)
    if as_json:
        emit_json(stored_run.journal)
        return ExitCode.OK
    path = Path(stored_run.folder) / "report.md"
    if not path.exists():
        raise CommandError(f"{path} no longer exists; `--json` still prints the journal", ExitCode.NOT_RUN)
    click.echo(read_clean_text(path), nl=False)
    return ExitCode.OK


def _build_no_report_failure(run_id: str) -> CommandError:
    if (test := find_checklist(get_state_dir(), run_id)) is not None and test.is_test:
        command = f"chaos-console experiment compare {run_id} --html report.html"
        return CommandError(f"{run_id} is a test, not a run; for its report, run `{command}`", ExitCode.USAGE)
    begun_run = run_async(query_database(lambda db: started_runs.find_begun_run(db, run_id)))
    if begun_run is None:
        return CommandError(f"run {run_id!r} not found; see `chaos-console experiment runs`", ExitCode.USAGE)
    record = f"; recording: {begun_run.place.record}" if begun_run.place.record else ""
    return CommandError(
        f"{begun_run.id} is {begun_run.status} and has no report: {begun_run.why}{record}", ExitCode.NOT_RUN
    )


experiment.add_command(print_brief)
experiment.add_command(write_draft)
experiment.add_command(import_experiment)
experiment.add_command(runs)
experiment.add_command(compare)
experiment.add_command(tune)
experiment.add_command(rehearse)
experiment.add_command(explore)
experiment.add_command(campaign)
experiment.add_command(verify)
