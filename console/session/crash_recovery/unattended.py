"""Starts a watchdog for the faults that have lost theirs, as after a power loss."""

import asyncio
import contextlib

from msgspec import Struct

from console.faults.revert.moment import read_moment
from console.faults.revert.next_step import Step, find_next_step
from console.faults.revert.undo_choice import Facts
from console.model.fault import DETACHED_OWNER, Injection
from console.storage import Database, StorageError
from console.storage.audit_log.audit import AuditTrail
from console.storage.deferred.backlogs import flush_backlogs
from console.storage.journal import Journal
from console.storage.labs import EMBEDDED_PREFIX, KnownLab, list_labs_with_live
from console.storage.leases import CONSOLE_LEASE, find_holder, has_watchdog
from console.util.own_process import describe_operator
lazy from console.faults.watchdog import ensure_watchdog_running

from .journal_access import open_journal


class Unattended(Struct, frozen=True):
    """A fault that had neither a watchdog nor its console."""

    injection: Injection
    is_overdue: bool
    error: str  # why it still has no watchdog; empty if it has one now


async def attend_faults() -> list[Unattended]:
    """Flush the backlog, and start a watchdog in each lab that needs one. Raises StorageError."""
    async with open_journal() as db:
        with contextlib.suppress(StorageError):
            await flush_backlogs(db)
        labs = [lab for lab in await list_labs_with_live(db) if not lab.id.startswith(EMBEDDED_PREFIX)]
        return [each for found in await asyncio.gather(*(_attend_lab(db, lab) for lab in labs)) for each in found]


async def _attend_lab(db: Database, lab: KnownLab) -> list[Unattended]:
    console = await find_holder(db, lab.id, CONSOLE_LEASE)
    if console is not None and console.on_duty:  # A running console starts a new watchdog.
        return []
    live = await Journal(db, lab.id).list_live()
    injections = [each for each in live if not await has_watchdog(db, lab.id, [each.console_host])]
    if not injections:
        return []
    now = read_moment()
    steps = [find_next_step(each, now, Facts(has_owner=each.owner == DETACHED_OWNER))[0] for each in injections]
    error = db.untrusted or await _start_watchdog(db, lab)
    return [
        Unattended(injection, step not in (Step.WAIT, Step.CHECK_EFFECT), error)
        for injection, step in zip(injections, steps, strict=True)
    ]


async def _start_watchdog(db: Database, lab: KnownLab) -> str:
    """Return why none could be started, or an empty string."""
    try:
        await ensure_watchdog_running(db, db.path, lab.engine_url, lab.project, lab.id)
    except (OSError, StorageError) as error:
        return str(error)
    await AuditTrail(db, describe_operator()).append("watchdog-replaced", {"lab": lab.id})
    return ""
