"""The `experiment runs` and `experiment compare` commands, which list all runs and compare two of them."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import click
from msgspec import to_builtins

from console.cli.common import CommandError, emit_json, print_table, query_database, run_async
from console.model.exit_codes import ExitCode
from console.model.experiment import label_status
from console.model.session.session_api import UnavailableError
from console.reports.run_comparison import to_markdown
from console.session.history.run_reports import Reports
from console.storage import started_runs
from console.storage.runs import StoredRun, list_runs
from console.storage.started_runs import BegunRun


@click.command()
@click.argument("first", metavar="RUN")
@click.argument("second", metavar="RUN")
@click.option("--all", "with_details", is_flag=True, help="Print all metrics, including unchanged ones.")
@click.option(
    "--fail-if-worse",
    is_flag=True,
    help="Exit 1 if the second RUN is worse than the first, 6 if inconclusive.",
)
@click.option("--json", "as_json", is_flag=True, help="Print one JSON object.")
def compare(first: str, second: str, with_details: bool, fail_if_worse: bool, as_json: bool) -> int:
    """Compare two runs, such as before and after an upgrade: versions, outage, recovery and significant changes.

    A RUN is an ID, which includes all its `--repeat` runs, or a run's saved directory; join others with commas. A
    change counts only with at least three runs per side, and only if it exceeds their noise. The second RUN is judged
    against the first.
    """
    try:
        comparison = run_async(query_database(lambda db: Reports(db).compare(first, second, keeps_order=True)))
    except UnavailableError as error:
        raise CommandError(f"{error}; see `chaos-console experiment runs`", ExitCode.USAGE) from error
    if as_json:
        emit_json(to_builtins(comparison))
    else:
        click.echo(to_markdown(comparison, with_details=with_details), nl=False)
    if not fail_if_worse:
        return ExitCode.OK
    if comparison.is_worse is None:
        return ExitCode.NOT_RUN
    return ExitCode.CHECK_FAILED if comparison.is_worse else ExitCode.OK


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def runs(as_json: bool) -> int:
    """List the runs on this host, newest first. INTERRUPTED means the process exited mid-run."""
    ended_runs = run_async(list_stored_runs())
    unfinished_runs = run_async(query_database(started_runs.list_unfinished_runs))
    all_runs: list[StoredRun | BegunRun] = [*ended_runs, *unfinished_runs]
    all_runs.sort(key=lambda run: run.began_wall, reverse=True)
    if as_json:
        emit_json([_to_data(run) for run in all_runs])
    else:
        print_table(map(_build_row, all_runs), ("run", "status", "rollback", "took", "mode", "experiment"))
    return ExitCode.OK


def _build_row(run: StoredRun | BegunRun) -> tuple[object, ...]:
    if isinstance(run, BegunRun):
        return run.id, run.status, "-", "-", run.place.mode, run.experiment
    return (
        run.id,
        label_status(run.status),
        run.rollback,
        f"{run.ended_wall - run.began_wall:.0f}s",
        run.mode,
        run.experiment,
    )


def _to_data(run: StoredRun | BegunRun) -> dict[str, Any]:
    if isinstance(run, StoredRun):
        return {name: value for name, value in to_builtins(run).items() if name != "journal"}
    folder = run.folder if Path(run.folder).exists() else ""
    return {
        "id": run.id,
        "experiment": run.experiment,
        "source": run.source,
        "status": run.status,
        "why": run.why,
        "project": run.place.project,
        "mode": run.place.mode,
        "began_wall": run.began_wall,
        "folder": folder,
        "record": run.place.record,
    }


async def list_stored_runs(since: float = 0.0, until: float = 1e12) -> list[StoredRun]:
    """List the finished runs that began between two Unix times, oldest first."""
    return await query_database(lambda db: list_runs(db, since, until))
