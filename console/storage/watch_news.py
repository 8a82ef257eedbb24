"""Passes repository events and undelivered critical alerts from `watch` to the consoles on this machine.

Undelivered alerts are stored in a file in the outbox directory, because the database itself may be the problem.
"""

import hashlib
import logging
import time
from collections.abc import Sequence
from pathlib import Path
from sqlite3 import Connection

import msgspec

from console.model.session.session_events import RepositoryEvent
from console.util.data_folder import refuse_link
from console.util.input import caps, text_file
from console.util.safe_output import clean_line

from .database import Database

MAX_EVENTS = 10_000  # only this many recent events are kept
LOG = logging.getLogger(__name__)
MAX_AGE_S = 6 * 3600.0  # older alerts are assumed to be left over from a `watch` process that died


async def add_event(db: Database, name: str, event: RepositoryEvent) -> bool:
    """Store an event under a unique name. Returns False if the name already exists. Raises StorageError."""

    def add_row(connection: Connection) -> bool:
        values = (name, event.at_wall, event.repository, event.kind, event.text, event.who, event.url)
        cursor = connection.execute("INSERT OR IGNORE INTO repository_events SELECT NULL, ?, ?, ?, ?, ?, ?, ?", values)
        if cursor.rowcount < 1:
            return False
        connection.execute("DELETE FROM repository_events WHERE number <= ?", ((cursor.lastrowid or 0) - MAX_EVENTS,))
        return True

    return await db.transact(add_row)


async def find_newest_number(db: Database) -> int:
    """Return the number of the latest event, or 0 if there are none. Raises StorageError."""
    rows = await db.fetch_rows("SELECT COALESCE(max(number), 0) FROM repository_events")
    return int(rows[0][0])


async def list_events_after(db: Database, number: int, limit: int = 50) -> list[tuple[int, RepositoryEvent]]:
    """Return the events after `number`, oldest first, paired with their numbers. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM repository_events WHERE number > ? AND kind != '' ORDER BY number LIMIT ?", (number, limit)
    )
    return [(r["number"], RepositoryEvent(*tuple(r)[2:])) for r in rows]


async def find_event(db: Database, number: int) -> RepositoryEvent | None:
    """Return an event by number, or None. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM repository_events WHERE number = ?", (number,))
    return RepositoryEvent(*tuple(rows[0])[2:]) if rows else None


async def list_events_before(db: Database, wall: float, seconds: float, limit: int = 8) -> list[RepositoryEvent]:
    """Return the events in the `seconds` before `wall`, newest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM repository_events WHERE at_wall <= ? AND at_wall > ? AND kind != '' "
        "ORDER BY at_wall DESC LIMIT ?",
        (wall, wall - seconds, limit),
    )
    return [RepositoryEvent(*tuple(r)[2:]) for r in rows]


class UnsentAlert(msgspec.Struct, frozen=True):
    """An alert that could not be delivered, and the reason."""

    title: str
    reason: str
    at: float  # Unix seconds

    def __str__(self) -> str:
        return f"alert not sent for {self.title}: {self.reason}"


def read_unsent_alerts(home: Path, lab: str) -> tuple[UnsentAlert, ...]:
    """Return a lab's undelivered alerts, oldest first. This call blocks."""
    try:
        content = text_file.read_file(_get_path(home, lab), caps.SETTINGS_FILE)
        stored = msgspec.json.decode(content, type=list[UnsentAlert])
    except OSError, ValueError:
        return ()
    recent = [a for a in stored if time.time() - a.at < MAX_AGE_S]
    return tuple(UnsentAlert(clean_line(a.title, 200), clean_line(a.reason, 300), a.at) for a in recent)


def write_unsent_alerts(home: Path, lab: str, alerts: Sequence[UnsentAlert]) -> None:
    """Replace a lab's list of undelivered alerts. This call blocks."""
    path = _get_path(home, lab)
    temporary = path.with_name(f"{path.name}.new")
    try:
        if alerts:
            refuse_link(temporary).write_bytes(msgspec.json.encode(list(alerts)))
            temporary.replace(path)
        else:
            path.unlink(missing_ok=True)
    except OSError as error:
        LOG.warning("failed to notify consoles of an unsent alert: %s", error)


def _get_path(home: Path, lab: str) -> Path:
    return home / "outbox" / f".unsent-{hashlib.sha256(lab.encode()).hexdigest()[:12]}"
