"""The `experiment runs` command, which lists all runs and saved tests."""

from pathlib import Path
from typing import Any

import click
from msgspec import to_builtins

from console.cli.output.plain_output import emit_json, print_table
from console.cli.running import query_database, run_async
from console.model.exit_codes import ExitCode
from console.model.experiment import label_status
from console.settings import get_state_dir
from console.storage import Database, started_runs
from console.storage.checklists import list_checklist_files, read_checklist
from console.storage.runs import StoredRun, list_run_summaries
from console.storage.started_runs import BegunRun


@click.command()
@click.option("--json", "as_json", is_flag=True, help="Print a JSON list.")
def runs(as_json: bool) -> int:
    """List the runs and tests on this host, newest first. INTERRUPTED means the process exited mid-run."""
    all_runs = run_async(query_database(_list_all_runs))
    all_runs.sort(key=lambda run: run.began_wall, reverse=True)
    if as_json:
        emit_json([_to_data(run) for run in all_runs])
    else:
        print_table(map(_build_row, all_runs), ("run", "status", "rollback", "took", "mode", "experiment"))
        tests = [each for each in map(read_checklist, list_checklist_files(get_state_dir())) if each.is_test]
        if tests:
            click.echo()
            rows = [(each.id, each.verdict, each.mode, each.task, each.subject) for each in tests]
            print_table(rows, ("test", "verdict", "mode", "type", "subject"))
    return ExitCode.OK


def _build_row(run: StoredRun | BegunRun) -> tuple[object, ...]:
    if isinstance(run, BegunRun):
        return run.id, run.status, "-", "-", run.place.mode, run.experiment
    return (
        run.id,
        "DRY RUN" if run.facts.get("dry") else label_status(run.status),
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


async def _list_all_runs(db: Database) -> list[StoredRun | BegunRun]:
    return [*await list_run_summaries(db, facts=["dry"]), *await started_runs.list_unfinished_runs(db)]
