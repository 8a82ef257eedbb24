"""The log of watching sessions: when they watched, how clients were served, answer times, and the stores' space."""

from __future__ import annotations

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from .database import Database

MINUTE_S = 60
CHAT_SERVICE = "chat"
PD_SERVICE = "PD"
HOUR_S = 3600


class WatchedTime(Struct, frozen=True):
    """One session's time over one lab, in Unix seconds, and the components that it saw."""

    session: str
    lab: str
    mode: str
    components: tuple[str, ...]
    began_wall: float
    until_wall: float


async def record_watched_time(db: Database, w: WatchedTime) -> None:
    """Write a session's period, or its new length. Raises StorageError."""
    await db.execute(
        "INSERT OR REPLACE INTO watched VALUES (?, ?, ?, ?, ?, ?)",
        (w.session, w.lab, w.mode, json.dumps(w.components), w.began_wall, w.until_wall),
    )


async def list_watched_times(db: Database, since: float, until: float, modes: Sequence[str]) -> list[WatchedTime]:
    """Return the watched periods that overlap a time span. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM watched WHERE until_wall > ? AND began_wall < ?", (since, until))
    watched_times = [
        WatchedTime(
            session=r[0], lab=r[1], mode=r[2], components=tuple(json.loads(r[3])), began_wall=r[4], until_wall=r[5]
        )
        for r in rows
    ]
    return [w for w in watched_times if w.mode in modes]


class ClientMinute(Struct, frozen=True):
    """One minute of one lab."""

    lab: str
    minute: int  # minutes since 1970
    answer_ms: float  # the mean time until an answer
    operations: int  # numbers of requests
    failed: int  # numbers of requests

    @property
    def at_wall(self) -> float:
        """When the minute began, in Unix seconds."""
        return float(self.minute * MINUTE_S)


async def record_minute(db: Database, mode: str, m: ClientMinute) -> None:
    """Write a minute. Of several consoles that watch the same lab the last one counts. Raises StorageError."""
    await db.execute(
        "INSERT OR REPLACE INTO client_minutes VALUES (?, ?, ?, ?, ?, ?)",
        (m.lab, m.minute, mode, m.answer_ms, m.operations, m.failed),
    )


async def list_minutes(db: Database, since: float, until: float, mode: str) -> list[ClientMinute]:
    """Return the minutes of a time span, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT lab, minute, answer_ms, operations, failed FROM client_minutes"
        " WHERE minute >= ? AND minute < ? AND mode = ? ORDER BY minute, lab",
        (since // MINUTE_S, until / MINUTE_S, mode),
    )
    return [ClientMinute(*row) for row in rows]


class ResponseTime(NamedTuple):
    """The time that a service took to answer one check."""

    at_wall: float  # Unix seconds
    lab: str  # empty if the answer does not depend on a cluster's health
    service: str
    answer_ms: float

    @property
    def minute(self) -> int:
        """The minute of the answer, since 1970."""
        return int(self.at_wall // MINUTE_S)


async def record_answer_time(db: Database, mode: str, answer: ResponseTime) -> None:
    """Write the time of an answer. Raises StorageError."""
    await db.execute(
        "INSERT INTO answer_times (at_wall, lab, service, answer_ms, mode) VALUES (?, ?, ?, ?, ?)", (*answer, mode)
    )


async def list_answer_times(db: Database, since: float, until: float, mode: str) -> list[ResponseTime]:
    """Return the answers of a time span. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT at_wall, lab, service, answer_ms FROM answer_times WHERE at_wall >= ? AND at_wall < ? AND mode = ?",
        (since, until, mode),
    )
    return [ResponseTime(*row) for row in rows]


class StoreSpace(Struct, frozen=True):
    """The disk space of one store in one hour. Sizes in bytes."""

    store: str
    hour: int  # hours since 1970
    capacity: float
    available: float

    @property
    def used(self) -> float:
        """Return the used bytes, including the reserve and other users of the disk."""
        return self.capacity - self.available


async def record_sizes(db: Database, lab: str, now: float, sizes: Mapping[str, tuple[float, float]]) -> None:
    """Write (capacity, available) of each store; within an hour the last call counts. Raises StorageError."""
    rows = [(lab, store, int(now // HOUR_S), *size) for store, size in sizes.items()]
    sql = "INSERT OR REPLACE INTO store_space VALUES (?, ?, ?, ?, ?)"
    await db.transact(lambda connection: connection.executemany(sql, rows))


async def list_space_since(db: Database, lab: str, hour: int) -> list[StoreSpace]:
    """Return all rows of a lab since an hour, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT store, hour, capacity, available FROM store_space WHERE lab = ? AND hour >= ? ORDER BY hour",
        (lab, hour),
    )
    return [StoreSpace(*row) for row in rows]
