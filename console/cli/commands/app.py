"""The `app test` command, which injects faults that commonly break clients and checks the user's app and its data."""

import contextlib
import shlex
from collections.abc import Callable, Sequence
from pathlib import Path

import click
from msgspec import Struct

from console.cli.common import CommandError, parse_name_list
from console.cli.options.application_options import (
    ApplicationArgs,
    ApplicationCommand,
    add_application,
    application_options,
    report_unready,
)
from console.cli.options.cluster_options import build_options, cluster_options, require_platform
from console.cli.options.option_groups import ClusterArgs, group_options
from console.cli.options.scratch import LabArgs, apply_to_simulator, lab_options, open_own_lab
from console.cli.output.help_text import CommandGroup
from console.cli.output.plain_output import emit_json
from console.cli.output.result_output import (
    change_option,
    collect_results,
    print_result,
    publish_if_aborted,
    result_options,
)
from console.cli.output.standard_streams import set_exit_code
from console.cli.run_harness import require_harness
from console.cli.running import run_async, run_session
from console.cli.task_launcher import build_shell_options
from console.faults.api_version import requests_api_v2
from console.faults.safety.guard import describe_disarmed
from console.faults.scratch.lifecycle import ScratchRequest
from console.faults.scratch.record import find_running_record
from console.model.exit_codes import ExitCode
from console.model.results.checklist import Checklist
from console.model.results.verdict import judge
from console.model.scratch import ScratchSpec
from console.model.session.tasks import Task
from console.reports.results import Results
from console.session.options import Options
from console.storage import Database, StorageError
from console.storage.runs import find_run
from console.suites.app.faults import API_V2_REFUSAL, APPLICATION_FAULTS, ApplicationFault
from console.suites.app.report import ApplicationResult, to_data
from console.util.structs import replace
from console.workloads.app.interface import asks_for_sql
lazy from console.cli.output.live_checklist import LiveChecklist, store_checklist
lazy from console.experiments.runs.rerun_command import list_cluster_options
lazy from console.session.clients.application_controller import NotReadyError
lazy from console.suites.app.document import add_result
lazy from console.suites.app.series import ApplicationTest, refuse_api_v2
lazy from console.suites.checklist import add_sharing_steps, create_checklist
lazy from console.suites.runner import TrialError

_FAULT_NAMES = [fault.name for fault in APPLICATION_FAULTS]
DEFAULT_TIDB_SERVERS = 2  # The minimum needed for failover.


class _TestArgs(Struct, frozen=True, kw_only=True):
    only: Sequence[str]
    change: str
    as_json: bool


@click.group(cls=CommandGroup)
def app() -> None:
    """Test whether your application survives faults."""


@app.command("test", cls=ApplicationCommand)
@application_options
@click.option(
    "--only", multiple=True, metavar="FAULT[,FAULT]", help=f"Run only these faults: {', '.join(_FAULT_NAMES)}."
)
@change_option
@lab_options
@click.option("--json", "as_json", is_flag=True, help="Print only the result, as one JSON object.")
@result_options
@cluster_options
@group_options("args", _TestArgs)
def test_application(
    junit: Path | None,
    html: Path | None,
    args: _TestArgs,
    lab_args: LabArgs,
    cluster_args: ClusterArgs,
    application_args: ApplicationArgs,
) -> int:
    """Inject faults that commonly break clients, and check that your app and its data survive each.

    Starts a scratch lab unless you specify a cluster, then runs PROGRAM. Without PROGRAM, probes a running app. A SQL
    placeholder adds two TiDB servers behind HAProxy, and four TiDB faults. A full test takes 10 to 20 minutes. To
    try it on the simulator, set --url to sim:sql-healthy, sim:sql-no-timeout or sim:sql-no-reconnect, or for a KV app,
    to sim:healthy or sim:stuck.

    \b
    Placeholders, also set as environment variables:
      {sql}       SQL_ENDPOINT  SQL endpoint (host:port)
      {sql_host}  SQL_HOST      Its host
      {sql_port}  SQL_PORT      Its port
      {pd}        PD_ENDPOINTS  PD addresses (host:port,host:port)
      {id}        PROBE_ID      Unique probe ID, for the request or --check
      {probes}    PROBE_LOG     File of probe IDs and outcomes, for --verify

    Exit 0 passed, 1 failed, 3 refused by a safety rule, 4 revert not COMPLETE, 6 not ready or inconclusive.

    \b
    Examples:
      chaos-console app test --url http://127.0.0.1:8080/order -- python shop.py
      chaos-console app test --url http://127.0.0.1:8080/order \\
        -- ./shop --dsn 'root@tcp({sql})/test'
      chaos-console app test --url http://127.0.0.1:8080/pay -d 'id={id}' \\
        --verify './audit {probes}' -- ./bank --pd '{pd}'
      chaos-console app test --tiup lab --check './order.sh' --only store-kill
    """
    return collect_results(
        "app test",
        junit,
        html,
        lambda results: _test_and_print(results, args, lab_args, cluster_args, application_args),
    )


def _test_and_print(
    results: Results, args: _TestArgs, lab_args: LabArgs, cluster_args: ClusterArgs, application_args: ApplicationArgs
) -> int:
    faults = _choose_faults(args.only)
    options = add_application(build_options(cluster_args, reverts_own_only=True), application_args, is_required=True)
    require_platform(options, "a test")
    if options.read_only:
        raise CommandError(f"READ_ONLY: cannot inject faults: {options.read_only_reason}", ExitCode.REFUSED)
    needs_sql = bool(args.only) and any(fault.needs_sql for fault in faults)
    lab = None
    if options.sim:
        options = apply_to_simulator(options, lab_args)
    else:
        lab = _request_lab(options, lab_args, needs_sql=needs_sql, has_endpoint=cluster_args.sql is not None)
    kept: list[ApplicationResult] = []

    def publish_partial(exit_code: int) -> None:
        if kept and results.document is not None:
            _print_result(kept[0], results, args, exit_code)

    with publish_if_aborted(publish_partial):
        test = _run_test(options, lab, faults, results, cluster_args, args=args, keep_result=kept.append)
        run_async(test, in_virtual_time=options.can_use_virtual_time)
    return _print_result(kept[0], results, args)


def _print_result(result: ApplicationResult, results: Results, args: _TestArgs, abort_code: int | None = None) -> int:
    assert results.document is not None
    exit_code: int = judge([results.document]).exit_code
    if abort_code is not None and exit_code != ExitCode.ROLLBACK:
        exit_code = abort_code
    set_exit_code(exit_code)
    if args.as_json:
        emit_json(to_data(result, results.document, exit_code))
    else:
        print_result(results.document)
    return exit_code


def _choose_faults(only: Sequence[str]) -> list[ApplicationFault]:
    """Return the faults selected by `--only` in their standard order, or all by default. Raises CommandError."""
    names = parse_name_list(only, "`app test` fault", _FAULT_NAMES)
    return [fault for fault in APPLICATION_FAULTS if fault.name in names or not names]


def _request_lab(options: Options, lab_args: LabArgs, *, needs_sql: bool, has_endpoint: bool) -> ScratchRequest | None:
    """Return the scratch lab to start, or None to use a specified cluster or the lab from `up --scratch`.

    Raises CommandError if the options conflict.

    Args:
        needs_sql: Whether the user selected a TiDB fault.
        has_endpoint: Whether `--sql` was given, which implies an existing cluster.
    """
    assert options.application is not None
    needs_sql = needs_sql or asks_for_sql(options.application)
    is_lab_requested = lab_args.is_given
    has_cluster_option = options.sim is not None or has_endpoint or bool(options.project)
    if is_lab_requested and (has_cluster_option or options.address):
        raise CommandError("cannot specify a cluster: the test starts its own scratch lab", ExitCode.USAGE)

    has_cluster = has_cluster_option or bool(options.wanted_address)
    running_lab = find_running_record()
    can_use_running_lab = running_lab is not None and (running_lab.spec.tidb > 0 or not needs_sql)
    if not is_lab_requested and (has_cluster or can_use_running_lab):
        return None

    if not options.application.command and not asks_for_sql(options.application):
        remedy = "specify its cluster (--live, --project, --local, --tiup, --kube), or pass its command after `--`"
        raise CommandError(f"a running app cannot use a new scratch lab: {remedy}", ExitCode.USAGE)
    request = lab_args.build_request(ScratchSpec(tidb=DEFAULT_TIDB_SERVERS if needs_sql else 0))
    if needs_sql and not request.spec.tidb:
        raise CommandError("a SQL placeholder or TiDB fault requires --tidb 1 or more", ExitCode.USAGE)
    if requests_api_v2(request.spec):
        raise CommandError(API_V2_REFUSAL, ExitCode.NOT_RUN)
    return request


async def _run_test(
    options: Options,
    lab: ScratchRequest | None,
    faults: Sequence[ApplicationFault],
    results: Results,
    cluster_args: ClusterArgs,
    *,
    args: _TestArgs,
    keep_result: Callable[[ApplicationResult], None],
) -> None:
    """Run the test, in a new scratch lab if `lab` is set. Raises CommandError.

    Args:
        keep_result: Receives the result before the session closes, even after an interrupt.
    """
    async with contextlib.AsyncExitStack() as stack:
        if lab is not None:
            options = await stack.enter_async_context(open_own_lab(lab, options))
        session = await stack.enter_async_context(run_session(options, "test finished"))
        harness = require_harness(session, options.home)
        if disarmed := session.view().disarmed:
            raise CommandError(f"DISARMED: {describe_disarmed(disarmed)}", ExitCode.REFUSED)

        shell = build_shell_options(cluster_args, session)
        if lab is not None:
            lab_words = list_cluster_options(harness, await harness.find_scratch())
            shell = replace(shell, cluster=tuple(shlex.split(" ".join(lab_words))))
        shell = replace(shell, only=tuple(fault.name for fault in faults) if args.only else ())
        checklist = create_checklist(Task.APP_TEST, session.project, session.mode, session.clock.speed)
        display = LiveChecklist(checklist, session.now, is_virtual=options.can_use_virtual_time)
        test = ApplicationTest(harness, display.handle_event, args.change)
        try:
            await refuse_api_v2(harness.actor.lab)
            await test.prepare()
            try:
                with display.show(), display.share_view(session.view):
                    await test.run_faults(faults, is_chosen=bool(args.only))
            finally:
                result = test.build_result()
                keep_result(result)
                finished = add_result(display.checklist, result, shell)
                results.document = add_sharing_steps(finished, options.home, result.view.record_path)
                store_checklist(results.document, options.home)
                await _add_runs(results, harness.db, results.document)
        except TrialError as error:
            raise CommandError(str(error), error.code) from error
        except NotReadyError as error:
            if lab is not None and not lab.spec.tidb:
                click.echo("this lab has no TiDB; for a SQL app, use {sql} in its command, or pass --tidb 2", err=True)
            raise await report_unready(session, options.home, error) from error
        except (StorageError, OSError) as error:
            raise CommandError(f"failed to save the test: {error}", ExitCode.NOT_RUN) from error


async def _add_runs(results: Results, db: Database, test: Checklist) -> None:
    """Add each fault's stored run for JUnit. If a fault without one keeps the test from passing, that is an error."""
    for row in test.rows:
        if row.runs and (stored_run := await find_run(db, row.runs[0])):
            results.add_run(stored_run, row.name)
        else:
            results.left_out.append((row.name, row.reason))
    verdict = judge([test])
    if verdict.exit_code and not any(row.runs and not row.is_settled for row in test.rows):
        results.problem, results.problem_code = verdict.reason, verdict.exit_code
