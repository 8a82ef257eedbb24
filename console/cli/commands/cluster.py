"""The `cluster test` command, which checks that the cluster survives losing a server, a host or a zone."""

import asyncio
import os
import shlex
import shutil
import sys
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from pathlib import Path

import click
from msgspec import Struct

from console.cli.common import CommandError, parse_name_list
from console.cli.observation import build_unobserved_failure, wait_until_observed
from console.cli.options.cluster_options import ClusterCommand, build_options, cluster_options, require_platform
from console.cli.options.load_option import add_load_command, load_option
from console.cli.options.option_groups import ClusterArgs, group_options
from console.cli.options.quantities import Seconds
from console.cli.options.scratch import LabArgs, apply_to_simulator
from console.cli.output.cluster_result import format_plan, plan_to_data, to_data
from console.cli.output.help_text import CommandGroup, WholeNumber
from console.cli.output.live_checklist import LiveChecklist, store_checklist
from console.cli.output.plain_output import emit_json
from console.cli.output.result_output import (
    change_option,
    collect_results,
    print_result,
    publish_if_aborted,
    result_options,
)
from console.cli.run_harness import require_harness
from console.cli.running import run_async, run_session
from console.cli.task_launcher import build_shell_options
from console.experiments.runs.harness import RunHarness
from console.model.checks import CheckStatus
from console.model.exit_codes import ExitCode
from console.model.results.verdict import judge
from console.model.scratch import SETTING_FORM
from console.model.session.tasks import Task
from console.monitor.impact.thresholds import DEFAULT_RTO_S
from console.reports.results import Results
from console.session.options import Options
from console.suites.background import DASHBOARD_LINK
from console.suites.checklist import add_sharing_steps, create_checklist
from console.suites.cluster.lifecycle import ClusterTest, prepare_test, publish_report
from console.suites.cluster.results import ClusterReport
from console.suites.cluster.scenarios import MAINTENANCE, SCENARIOS, Scenario
from console.suites.runner import TrialError
from console.util.pending_input import discard_pending_input
from console.util.structs import replace
from console.util.virtual_time import stop_virtual_time
from console.workloads.tools.load_command import LoadCommand

from .history_record import raw_option

MIN_RTO_S = 1.0
MAX_RTO_S = 500.0  # A fault can last at most 600s.
MAX_REPEATS = 20
OBSERVE_TIMEOUT_S = 60.0
MAX_ANSWER_BYTES = 1024
_SCENARIO_NAMES = [scenario.name for scenario in SCENARIOS]
_Planner = Callable[[RunHarness], Awaitable[ClusterTest]]


class _TestArgs(Struct, frozen=True, kw_only=True):
    only: Sequence[str]
    location: str
    during: str | None
    rto_s: float
    client_timeout_s: float | None
    repeat: int
    change: str
    load_command: str | None
    is_raw: bool
    settings: tuple[str, ...]
    dry_run: bool
    yes: bool
    as_json: bool


@click.group(cls=CommandGroup)
def cluster() -> None:
    """Test whether your cluster survives losing a server, a host or a zone."""


@cluster.command("test", cls=ClusterCommand)
@click.option(
    "--only", multiple=True, metavar="NAME[,NAME]", help=f"Run only these scenarios: {', '.join(_SCENARIO_NAMES)}."
)
@click.option(
    "--location", default="", metavar="NAME", help="The host, zone or data center to take down, as in dc=west."
)
@click.option(
    "--during", metavar="COMMAND", help="Judge this command, such as an upgrade, instead of injecting faults."
)
@click.option(
    "--rto",
    "rto_s",
    type=Seconds(),
    default=DEFAULT_RTO_S,
    help="Recovery time objective: service must return within this time. Default: 30s.",
)
@click.option(
    "--client-timeout",
    "client_timeout_s",
    type=Seconds(),
    help="Assume that your SQL clients have this read timeout. Default: none, like common drivers.",
)
@click.option("--repeat", type=WholeNumber(1, MAX_REPEATS), default=1, help="Runs per scenario; the worst one counts.")
@change_option
@load_option
@raw_option
@click.option("--set", "settings", multiple=True, metavar=SETTING_FORM, help="Config value of the simulated cluster.")
@click.option("--dry-run", is_flag=True, help="Print the plan, and check the SQL login and the load command.")
@click.option("--yes", is_flag=True, help="Skip the confirmation prompt.")
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@result_options
@cluster_options
@group_options("args", _TestArgs)
def test_cluster(junit: Path | None, html: Path | None, args: _TestArgs, cluster_args: ClusterArgs) -> int:
    """Fail servers, a host and a zone under load, and check that service returns and no write is lost.

    Plans the scenarios from the topology, and asks once. A full test takes about 20 minutes. A scenario that would lose
    quorum fails without being run. Ctrl+C reverts the active fault and reports the results so far.

    Exit 0 passed, 1 failed, 3 refused by a safety rule, 4 revert not COMPLETE, 6 inconclusive.

    \b
    Examples:
      chaos-console cluster test --sim --tidb 2
      chaos-console cluster test --tiup lab --sql 10.0.1.5:3390 --html report.html
      chaos-console cluster test --only zone-kill --repeat 3 --rto 20s --yes
      chaos-console cluster test --tiup lab --during 'tiup cluster reload lab -y'
    """
    scenarios = _choose_scenarios(args.only) if args.during is None else [_build_maintenance(args.during, args)]
    for option, seconds in (("--rto", args.rto_s), ("--client-timeout", args.client_timeout_s)):
        if seconds is not None and not MIN_RTO_S <= seconds <= MAX_RTO_S:
            raise CommandError(f"{option} must be {MIN_RTO_S:g}s to {MAX_RTO_S:g}s, got {seconds:g}s", ExitCode.USAGE)
    will_prompt = not args.dry_run and _choose_confirmation(args, sim=cluster_args.sim) == "prompt"
    if will_prompt and not sys.stdin.isatty():
        raise CommandError("confirmation requires a terminal; pass --yes to skip it", ExitCode.USAGE)
    options = build_options(cluster_args, reverts_own_only=True, record=not args.dry_run)
    require_platform(options, "a test")
    options = add_load_command(options, args.load_command)
    options.settings.safety.raw |= args.is_raw
    if args.during is not None:  # The command runs in real time, and must not be measured on a fallback simulator.
        options = replace(options, sim=bool(options.sim), is_speed_given=True)
    if args.settings:
        if not options.sim:
            raise CommandError("--set requires --sim; for a scratch lab, pass it to `up --scratch`", ExitCode.USAGE)
        options = apply_to_simulator(options, LabArgs(settings=args.settings))
    prepare = partial(_prepare, scenarios=scenarios, args=args, cluster_args=cluster_args)
    if args.dry_run:
        return run_async(_print_plan(options, prepare, args), in_virtual_time=options.can_use_virtual_time)
    return collect_results("cluster test", junit, html, lambda results: _test(results, options, prepare, args))


def _choose_scenarios(only: Sequence[str]) -> list[Scenario]:
    names = parse_name_list(only, "scenario", _SCENARIO_NAMES)
    return [replace(each, is_named=bool(names)) for each in SCENARIOS if each.name in names or not names]


def _build_maintenance(text: str, args: _TestArgs) -> Scenario:
    if args.only or args.location or args.repeat > 1:
        raise CommandError("--during runs its command once; remove --only, --location and --repeat", ExitCode.USAGE)
    try:
        command = LoadCommand(text)
    except ValueError as error:
        raise CommandError(f"--during: {error}", ExitCode.USAGE) from error
    if shutil.which(command.executable) is None:
        raise CommandError(f"--during: {command.name} was not found or is not executable; check PATH", ExitCode.USAGE)
    return replace(MAINTENANCE, command=command)


def _list_test_options(args: _TestArgs) -> list[str]:
    values = {
        "--location": args.location,
        "--rto": "" if args.rto_s == DEFAULT_RTO_S else f"{args.rto_s:g}s",
        "--client-timeout": "" if args.client_timeout_s is None else f"{args.client_timeout_s:g}s",
        "--repeat": "" if args.repeat == 1 else str(args.repeat),
    }
    words = [word for flag, value in values.items() if value for word in (flag, value)]
    return [*words, "--raw"] if args.is_raw else words


async def _prepare(
    harness: RunHarness, scenarios: Sequence[Scenario], args: _TestArgs, cluster_args: ClusterArgs
) -> ClusterTest:
    """Wait until the cluster is observed, and plan the test. Raises CommandError."""
    if not await wait_until_observed(harness.session, OBSERVE_TIMEOUT_S, trusts_healthy_startup=True):
        raise build_unobserved_failure(harness.session)
    shell = build_shell_options(cluster_args, harness.session)
    only = tuple(each.name for each in scenarios) if args.only else ()
    try:
        return await prepare_test(
            harness,
            scenarios,
            rto_s=args.rto_s,
            client_timeout_s=args.client_timeout_s,
            location=args.location,
            repeats=args.repeat,
            change=args.change,
            shell=replace(shell, test=(*shell.test, *_list_test_options(args)), only=only),
        )
    except TrialError as error:
        raise CommandError(str(error), error.code) from error


async def _print_plan(options: Options, prepare: _Planner, args: _TestArgs) -> int:
    async with run_session(options, "plan printed") as session:
        test = await prepare(require_harness(session, options.home))
    if args.as_json:
        emit_json({**plan_to_data(test.report, test.plan, args.repeat), "problem": test.problem or None})
    else:
        click.echo(format_plan(test.report, test.plan, args.repeat, options))
        if command := test.plan[0].scenario.command:  # A pipe may be a CI log.
            click.echo(f"\nCommand: {shlex.join(command.words) if sys.stdout.isatty() else command.redacted}")
    has_failure = any(each.result and each.result.status is CheckStatus.FAIL for each in test.plan)
    if test.problem:
        raise CommandError(test.problem, ExitCode.CHECK_FAILED if has_failure else ExitCode.NOT_RUN)
    return ExitCode.CHECK_FAILED if has_failure else ExitCode.OK


def _test(results: Results, options: Options, prepare: _Planner, args: _TestArgs) -> int:
    """Run the test. Once it has started, the result is printed however it ends."""
    started: list[tuple[ClusterReport, LiveChecklist]] = []

    def publish(abort_code: int | None = None) -> int:
        report, display = started[0]
        result = add_sharing_steps(publish_report(display.checklist, report, options.home), options.home, report.record)
        results.document = result
        store_checklist(result, options.home)
        exit_code = judge([result]).exit_code if abort_code is None else abort_code
        if args.as_json:
            emit_json(to_data(report, result, exit_code))
        else:
            print_result(result)
        return exit_code

    with publish_if_aborted(lambda code: started and publish(code)):
        run_async(_run_test(options, prepare, args, started.append), in_virtual_time=options.can_use_virtual_time)
    return publish()


async def _run_test(
    options: Options,
    prepare: _Planner,
    args: _TestArgs,
    note_start: Callable[[tuple[ClusterReport, LiveChecklist]], None],
) -> None:
    async with run_session(options, "test finished") as session:
        test = await prepare(require_harness(session, options.home))
        click.echo(format_plan(test.report, test.plan, args.repeat, options) + "\n", err=True)
        if test.running_names and test.problem:
            raise CommandError(test.problem, ExitCode.NOT_RUN)
        confirmed_by = _choose_confirmation(args, sim=options.sim)
        if (
            test.running_names
            and confirmed_by == "prompt"
            and not await _confirm(_build_question(test.plan[0].scenario.command))
        ):
            raise CommandError("nothing was run", ExitCode.USAGE)

        if (link := DASHBOARD_LINK.get()) is not None:
            test.keep_results(link.finished)
        session.sources.set_operator_idle(idle=True)  # Polling would otherwise take CPU time from a small lab.
        checklist = create_checklist(Task.CLUSTER_TEST, session.project, session.mode, session.clock.speed)
        display = LiveChecklist(
            replace(checklist, limit_s=args.rto_s), session.now, is_virtual=options.can_use_virtual_time
        )
        try:
            with display.show(), display.share_view(session.view):
                await test.start(display.handle_event, confirmed_by=confirmed_by)
                note_start((test.report, display))
                await test.run(display.handle_event)
        except TrialError as error:
            raise CommandError(str(error), error.code) from error


def _choose_confirmation(args: _TestArgs, *, sim: bool | None) -> str:
    """A simulated test can harm nothing, unless it runs the user's maintenance command."""
    if args.yes:
        return "--yes"
    return "--sim" if sim and args.during is None else "prompt"


def _build_question(command: LoadCommand | None) -> str:
    """Return the prompt. It shows the whole command of `--during`, because any hidden word could be its target."""
    return "Run the test?" if command is None else f"Command: {shlex.join(command.words)}\n\nRun this command?"


async def _confirm(question: str) -> bool:
    """Ask a yes/no question without blocking the event loop, so that monitoring and Ctrl+C keep working."""
    with stop_virtual_time():
        await asyncio.to_thread(discard_pending_input)
    click.echo(f"{question} [y/N]: ", err=True, nl=False)
    loop = asyncio.get_running_loop()
    has_input = asyncio.Event()
    loop.add_reader(sys.stdin, has_input.set)
    try:
        with stop_virtual_time():
            await has_input.wait()
    finally:
        loop.remove_reader(sys.stdin)
    return os.read(sys.stdin.fileno(), MAX_ANSWER_BYTES).strip().lower() in (b"y", b"yes")
