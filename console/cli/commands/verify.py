"""The `verify` command, which checks that the cluster has recovered after a run and prints one line per check."""

import time
from typing import Any

import click

from console.cli.common import CommandError
from console.cli.observation import wait_until_observed
from console.cli.options.cluster_options import build_options
from console.cli.options.option_groups import ClusterArgs
from console.cli.output.plain_output import emit_json
from console.cli.running import query_database, run_async, run_session
from console.experiments.runs.verification import (
    check_cluster,
    check_evidence,
    check_logs,
    check_traces,
    to_data,
)
from console.model.checks import CheckResult, CheckStatus
from console.model.exit_codes import ExitCode
from console.model.platform import PlatformError
from console.storage import Database, runs, started_runs
from console.storage.audit_log import audit
from console.storage.labs import EMBEDDED_PREFIX, find_engine_url
from console.storage.runs import StoredRun
from console.storage.started_runs import BegunRun
from console.util.own_process import describe_operator
from console.util.safe_output import clean_line
lazy from console.session.live import Session

REGION_COUNT_TIMEOUT_S = 15.0  # PD updates its region counts only periodically.
_RESULT_WORDS = {CheckStatus.PASS: "PASS", CheckStatus.FAIL: "FAIL", CheckStatus.UNKNOWN: "NOT CHECKED"}


@click.command()
@click.argument("run_id", metavar="RUN")
@click.option("--docker-host", metavar="URL", help="Docker engine address, if it changed since the run.")
@click.option("--confirm", is_flag=True, help="If no check fails, sign off on the rollback in the audit log.")
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def verify(run_id: str, docker_host: str | None, confirm: bool, as_json: bool) -> int:
    """Verify recovery after a RUN. RUN is an ID or ID prefix.

    Checks cluster components, fault leftovers, errors logged since the run started, and the run's files, rows and
    hashes. Exit 0 no failures, 1 a check failed, 5 cluster unreachable.
    """
    lines = run_async(query_database(lambda db: _check_run(db, run_id, docker_host)))
    failed = sum(x.status is CheckStatus.FAIL for x in lines)
    unknown = sum(x.status is CheckStatus.UNKNOWN for x in lines)
    is_confirmed = confirm and not failed
    if is_confirmed:
        run_async(query_database(lambda db: _confirm_rollback(db, run_id, unknown)))
    if as_json:
        emit_json({"run": run_id, "healthy": not failed, "confirmed": is_confirmed, "checks": to_data(lines)})
    else:
        for x in lines:
            click.echo(f"{_RESULT_WORDS[x.status]:<11}  {x.name:<14} {clean_line(x.explanation, 400)}")
        click.echo(f"{len(lines)} checks: {failed} failed, {unknown} not checked")
        if confirm:
            click.echo("confirmed in the audit log" if is_confirmed else "not confirmed: a check failed")
    return ExitCode.CHECK_FAILED if failed else ExitCode.OK


async def _confirm_rollback(db: Database, run_id: str, unchecked: int) -> None:
    run = await runs.find_run(db, run_id)
    await audit.append(db, describe_operator(), "confirm", {"id": run.id if run else run_id, "unchecked": unchecked})


async def _check_run(db: Database, run_id: str, docker_host: str | None) -> list[CheckResult]:
    run = await runs.find_run(db, run_id)
    begun = await started_runs.find_begun_run(db, run.id if run is not None else run_id)
    if run is None and begun is None:
        raise CommandError(f"run {run_id!r} not found; see `chaos-console experiment runs`", ExitCode.USAGE)
    lines = await check_evidence(db, run, begun)

    # A simulated cluster in a separate process can still be queried, but an embedded one ended with its console.
    has_lab_ended = (
        begun.place.lab.startswith(EMBEDDED_PREFIX) if begun is not None else run is None or run.mode != "LIVE"
    )
    if has_lab_ended:
        return [*lines, CheckResult("cluster", CheckStatus.UNKNOWN, "the simulated cluster no longer exists")]
    return [*lines, *await _check_cluster(db, run, begun, docker_host)]


async def _check_cluster(
    db: Database, run: StoredRun | None, begun: BegunRun | None, docker_host: str | None
) -> list[CheckResult]:
    if run is not None:
        project = run.project
    elif begun is not None:
        project = begun.place.project
    else:
        project = ""
    lab = begun.place.lab if begun is not None else ""

    address = docker_host or await find_engine_url(db, lab, project)
    options = build_options(ClusterArgs(project=project, docker_host=address, sim=False), read_only=True, record=False)
    async with run_session(options, "a run was verified") as session:
        return await _check_session(db, session, run, begun)


async def _check_session(
    db: Database, session: Session, run: StoredRun | None, begun: BegunRun | None
) -> list[CheckResult]:
    actor = session.actor
    assert actor is not None, "a session on an engine has an actor, if only to look"
    if begun is not None and begun.place.lab != actor.lab.id:
        return [
            CheckResult(
                "cluster", CheckStatus.UNKNOWN, f"the run used a different engine ({clean_line(begun.place.lab, 80)})"
            )
        ]
    complete = await wait_until_observed(session)
    await session.wait_until(lambda: session.view().cluster.regions.total is not None, REGION_COUNT_TIMEOUT_S)
    cluster = session.view().cluster
    lines: list[Any] = check_cluster(cluster)
    if not complete:
        lines.append(CheckResult("cluster", CheckStatus.FAIL, "some components did not respond within 15s"))
    if run is not None:
        began = run.began_wall
    elif begun is not None:
        began = begun.began_wall
    else:
        began = 0.0
    now = time.time()
    try:
        lines.append(await check_traces(db, actor.lab))
        lines += await check_logs(actor.lab, began, run.ended_wall if run is not None else now, now)
    except PlatformError as error:
        raise CommandError(f"failed to query the engine: {error}", ExitCode.UNREACHABLE) from error
    return lines
