"""Events in code repositories, shared by every console on this machine."""

from __future__ import annotations

from sqlite3 import Connection

from console.model.session_events import RepositoryEvent

from .database import Database

MAX_EVENTS = 10_000  # the newest events that are kept


async def add_event(db: Database, name: str, event: RepositoryEvent) -> bool:
    """Add an event under a unique name. Returns False if there is one of that name. Raises StorageError."""

    def add_row(connection: Connection) -> bool:
        values = (name, event.at_wall, event.repository, event.kind, event.text, event.who, event.url)
        cursor = connection.execute("INSERT OR IGNORE INTO repository_events SELECT NULL, ?, ?, ?, ?, ?, ?, ?", values)
        if cursor.rowcount < 1:
            return False
        connection.execute("DELETE FROM repository_events WHERE number <= ?", ((cursor.lastrowid or 0) - MAX_EVENTS,))
        return True

    return await db.transact(add_row)


async def find_newest_number(db: Database) -> int:
    """Return the number of the newest event, 0 if there is none. Raises StorageError."""
    rows = await db.fetch_rows("SELECT COALESCE(max(number), 0) FROM repository_events")
    return int(rows[0][0])


async def list_events_after(db: Database, number: int, most: int = 50) -> list[tuple[int, RepositoryEvent]]:
    """Return the events after a number, oldest first, with their numbers. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM repository_events WHERE number > ? ORDER BY number LIMIT ?", (number, most)
    )
    return [(r["number"], RepositoryEvent(*tuple(r)[2:])) for r in rows]


async def find_event(db: Database, number: int) -> RepositoryEvent | None:
    """Return the event of a number, or None. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM repository_events WHERE number = ?", (number,))
    return RepositoryEvent(*tuple(rows[0])[2:]) if rows else None


async def list_events_before(db: Database, wall: float, seconds: float, most: int = 8) -> list[RepositoryEvent]:
    """Return the events in the `seconds` before a moment, newest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM repository_events WHERE at_wall <= ? AND at_wall > ? ORDER BY at_wall DESC LIMIT ?",
        (wall, wall - seconds, most),
    )
    return [RepositoryEvent(*tuple(r)[2:]) for r in rows]
