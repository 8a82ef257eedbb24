"""Warns about faults that no process will revert, because their watchdog has died."""

from __future__ import annotations

import click

from console.cli.common import run_async
from console.faults.revert.next_step import Step, find_next_step
from console.model.fault import DETACHED_OWNER, Injection
from console.settings import get_state_dir
from console.storage import StorageError
from console.storage.database import DATABASE_FILE, open_database
from console.storage.journal import Journal
from console.storage.labs import EMBEDDED_PREFIX, list_labs_with_live
from console.storage.leases import CONSOLE_LEASE, find_holder, has_watchdog, read_boot_clock, read_boot_id
from console.util.safe_output import clean_line


def warn_about_unattended() -> bool:
    """Print a warning for each fault that has neither a watchdog nor its console. Return whether one is overdue."""
    try:
        injections = run_async(_list_unattended()) if (get_state_dir() / DATABASE_FILE).exists() else []
    except StorageError:  # Each command reports an unreadable journal in its own way.
        return False
    has_overdue = False
    for injection in injections:
        has_owner = injection.owner == DETACHED_OWNER
        step, _ = find_next_step(injection, boot=read_boot_id(), now=read_boot_clock(), has_owner=has_owner)
        is_overdue = step not in (Step.WAIT, Step.CHECK_EFFECT)
        has_overdue |= is_overdue
        problem = "is overdue, and has no watchdog" if is_overdue else "has no watchdog to revert it when it expires"
        message = f"{injection.kind} on {injection.component} {problem}; run `chaos-console revert {injection.id}`"
        click.echo(f"chaos-console: {clean_line(message, 600)}", err=True)
    return has_overdue


async def _list_unattended() -> list[Injection]:
    injections = []
    async with open_database(get_state_dir()) as db:
        for lab in await list_labs_with_live(db):
            if not lab.id.startswith(EMBEDDED_PREFIX) and not await has_watchdog(db, lab.id):
                console = await find_holder(db, lab.id, CONSOLE_LEASE)
                if console is None or not console.on_duty:  # A running console starts a new watchdog.
                    injections += await Journal(db, lab.id).list_live()
    return injections
