"""Gives every fault a watchdog again, whichever command runs next, and reports it."""

import os
import sqlite3
from contextlib import closing, suppress
from pathlib import Path
from urllib.parse import quote

import click

from console.model.fault import LIVE_CONDITION
from console.settings import get_state_dir
from console.util.data_folder import BACKLOG_FOLDER, DATABASE_FILE
from console.util.safe_output import clean_line
lazy from console.cli.running import run_async
lazy from console.session.crash_recovery.unattended import attend_faults
lazy from console.storage import StorageError


def replace_lost_watchdogs() -> bool:
    """Start a watchdog for each fault that has neither one nor its console. Return whether such a fault is overdue."""
    if not _may_have_work(get_state_dir()):
        return False
    try:
        faults = run_async(attend_faults())
    except StorageError:  # Each command reports an unreadable journal in its own way.
        return False
    for fault in faults:
        injection = fault.injection
        subject = f"{injection.kind} on {injection.component}{' is overdue, and' if fault.is_overdue else ''}"
        if fault.error:
            message = f"{subject} has no watchdog ({fault.error}); run `chaos-console revert {injection.id}`"
        else:
            message = f"{subject} had no watchdog, so a new one was started"
        click.echo(f"chaos-console: {clean_line(message, 600)}", err=True)
    return any(fault.is_overdue for fault in faults)


def _may_have_work(home: Path) -> bool:
    """Return False if nothing is unfinished. Every command asks this, so it imports none of the storage code."""
    path = home / DATABASE_FILE
    if not os.path.isfile(path) or os.path.islink(path):
        return False
    with suppress(OSError):
        if os.listdir(home / BACKLOG_FOLDER):
            return True
    try:
        uri = f"file://{quote(bytes(path.absolute()))}?mode=ro"  # `Path.as_uri` imports an HTTP client.
        with closing(sqlite3.connect(uri, timeout=0, uri=True)) as db:
            return bool(db.execute(f"SELECT 1 FROM injections WHERE {LIVE_CONDITION} LIMIT 1").fetchall())  # noqa: S608
    except sqlite3.Error:
        return True
