"""Stores the known labs (test clusters) with their addresses and arming state. A disarmed lab blocks injections."""

import time
from sqlite3 import Row

from msgspec import Struct

from console.model.fault import LIVE_CONDITION, InjectionEvent

from .database import Database
from .deferred.backlog import Backlog
from .journal import Journal
from .leases import CONSOLE_LEASE, RUN_LEASE, find_holder

EMBEDDED_PREFIX = "embedded "  # ID prefix of simulated labs that run inside a console process


class Arming(Struct, frozen=True):
    """Whether fault injection is blocked in a lab (disarmed), and who last changed that, when and why."""

    disarmed: bool  # whether injection is blocked
    reason: str
    who: str
    at_wall: float


class _ArmingChange(Struct, frozen=True):
    lab: str
    arming: Arming


async def read_arming(db: Database, lab: str) -> Arming:
    """Return a lab's arming state. An unknown lab is armed. Raises StorageError."""
    if changes := [change for change in ARMING_BACKLOG.read(db) if change.lab == lab]:
        return changes[-1].arming
    rows = await db.fetch_rows("SELECT engaged, reason, who, at_wall FROM lever WHERE lab=?", (lab,))
    if not rows:
        return Arming(disarmed=False, reason="", who="", at_wall=0.0)
    row = rows[0]
    return Arming(bool(row["engaged"]), row["reason"], row["who"], row["at_wall"])


async def set_disarmed(db: Database, lab: str, disarmed: bool, reason: str, actor: str) -> None:
    """Durably disarm or arm a lab. A lock does not delay disarming. Raises StorageError."""
    change = _ArmingChange(lab, Arming(disarmed, reason, actor, time.time()))
    if disarmed:
        await ARMING_BACKLOG.write(db, change)
    else:
        await ARMING_BACKLOG.flush(db, is_urgent=False)
        await _write_arming(db, change, is_urgent=False)


async def _write_arming(db: Database, change: _ArmingChange, receipt: str = "", *, is_urgent: bool = True) -> None:
    arming = change.arming
    row = (change.lab, int(arming.disarmed), arming.reason, arming.who, arming.at_wall)
    sql = "REPLACE INTO lever VALUES (?, ?, ?, ?, ?)"
    await db.transact(lambda connection: connection.execute(sql, row).rowcount, is_urgent=is_urgent, receipt=receipt)


ARMING_BACKLOG = Backlog("arming", _ArmingChange, _write_arming, get_subject=lambda change: change.lab)


class KnownLab(Struct, frozen=True):
    """A lab that this machine has opened before."""

    id: str  # the engine ID and the project name
    engine_url: str  # the address used to reach the engine
    project: str


async def remember_lab(db: Database, lab: str, engine_url: str, project: str, *, is_urgent: bool = False) -> None:
    """Save a lab's address and project, so that other processes can reopen it. Raises StorageError."""
    sql = (
        "INSERT INTO labs VALUES (?, ?, ?, ?) ON CONFLICT (lab) DO UPDATE SET engine_url=excluded.engine_url,"
        " project=excluded.project, seen_wall=excluded.seen_wall"
    )
    row = (lab, engine_url, project, time.time())
    await db.transact(lambda connection: connection.execute(sql, row).rowcount, is_urgent=is_urgent)


async def list_labs(db: Database) -> list[KnownLab]:
    """Return all known labs. Raises StorageError."""
    return _parse_labs(await db.fetch_rows("SELECT lab, engine_url, project FROM labs"))


async def list_labs_with_live(db: Database) -> list[KnownLab]:
    """Return the labs in which an injection from any process may still be active. Raises StorageError."""
    return _parse_labs(
        await db.fetch_rows(
            "SELECT lab, engine_url, project FROM labs WHERE lab IN "  # noqa: S608 - the condition is a constant
            f"(SELECT lab FROM injections WHERE {LIVE_CONDITION})"
        )
    )


async def has_run_in_progress(db: Database, lab: str) -> bool:
    """Return whether a console is running a test, experiment or demo in a lab. Raises StorageError."""
    console = await find_holder(db, lab, CONSOLE_LEASE)
    run = await find_holder(db, lab, RUN_LEASE)
    return console is not None and run is not None and run.name == console.name and console.alive


async def list_disarmed_labs(db: Database) -> list[KnownLab]:
    """Return the disarmed labs. Raises StorageError."""
    await ARMING_BACKLOG.flush(db, is_urgent=False)
    return _parse_labs(
        await db.fetch_rows(
            "SELECT labs.lab, engine_url, project FROM labs JOIN lever USING (lab) WHERE lever.engaged = 1"
        )
    )


async def find_engine_url(db: Database, lab: str, project: str) -> str | None:
    """Return the most recently used engine address of a lab or its project, or None. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT engine_url FROM labs WHERE lab = ? OR project = ? ORDER BY seen_wall", (lab, project)
    )
    return str(rows[-1]["engine_url"]) if rows else None


async def is_ended_simulation(db: Database, lab: KnownLab) -> bool:
    """Return whether the lab was simulated inside a console process that has since exited.

    The simulated cluster ended with that process, so none of its faults can still be active.
    """
    console = await find_holder(db, lab.id, CONSOLE_LEASE)
    return lab.id.startswith(EMBEDDED_PREFIX) and not (console is not None and console.alive)


async def close_ended_simulations(db: Database) -> int:
    """Close the injections of embedded simulations whose console has exited.

    Returns the number of closed injections. Raises StorageError.
    """
    closed_count = 0
    for lab in await list_labs_with_live(db):
        if not await is_ended_simulation(db, lab):
            continue
        journal = Journal(db, lab.id)
        for injection in await journal.list_live():
            await journal.transition(
                injection, InjectionEvent.TARGET_REMOVED, "the simulated cluster ended with its console"
            )
            closed_count += 1
    return closed_count


def _parse_labs(rows: list[Row]) -> list[KnownLab]:
    return [KnownLab(row["lab"], row["engine_url"], row["project"]) for row in rows]
