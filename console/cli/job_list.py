"""The command `schedule`: list the jobs that `watch` repeats."""

from __future__ import annotations

import time
from dataclasses import asdict

import click

from console.model.exit_codes import ExitCode
from console.model.text import format_utc

from .common import build_options, emit_json, print_table, run_async
from .offline import query_database


@click.command("schedule")
@click.option("--json", "as_json", is_flag=True, help="A JSON list.")
def show_schedule(as_json: bool) -> int:
    """List the jobs that `watch` repeats. They stand in [schedule] of the settings, and run while a watch does."""
    from console.extras.watch.scheduled_jobs import list_jobs

    settings = build_options().settings.schedule
    jobs = run_async(query_database(lambda db: list_jobs(db, settings)))
    if as_json:
        emit_json([asdict(job) for job in jobs])
    elif jobs:
        rows = [
            (
                job.name,
                format_utc(job.due_wall)[:16] if job.due_wall > time.time() else "due",
                format_utc(job.last.at_wall)[:16] if job.last else "never",
                job.last.message if job.last else "-",
            )
            for job in jobs
        ]
        print_table(rows, ("job", "next (utc)", "last (utc)", "result"))
    else:
        click.echo("not configured: set failure_modes or weekly_report in [schedule] of the settings")
    return ExitCode.OK
