"""Stores monitoring history: session periods, per-minute client metrics, response times and store disk usage."""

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
    """The period in which a session monitored a lab, in Unix seconds, and the components that it saw."""

    session: str
    lab: str
    mode: str
    components: tuple[str, ...]
    began_wall: float
    until_wall: float


async def record_watched_time(db: Database, w: WatchedTime) -> None:
    """Insert or update a session's monitoring period. Raises StorageError."""
    await db.execute(
        "INSERT OR REPLACE INTO watched VALUES (?, ?, ?, ?, ?, ?)",
        (w.session, w.lab, w.mode, json.dumps(w.components), w.began_wall, w.until_wall),
    )


async def list_watched_times(db: Database, since: float, until: float, modes: Sequence[str]) -> list[WatchedTime]:
    """Return the monitoring periods that overlap a time range. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM watched WHERE until_wall > ? AND began_wall < ?", (since, until))
    watched_times = [
        WatchedTime(
            session=r[0], lab=r[1], mode=r[2], components=tuple(json.loads(r[3])), began_wall=r[4], until_wall=r[5]
        )
        for r in rows
    ]
    return [w for w in watched_times if w.mode in modes]


class ClientMinute(Struct, frozen=True):
    """The client metrics of one lab for one minute."""

    lab: str
    minute: int  # minutes since the Unix epoch
    answer_ms: float  # the mean latency
    operations: int  # the request count
    failed: int  # the failed request count

    @property
    def at_wall(self) -> float:
        """The start of the minute, in Unix seconds."""
        return float(self.minute * MINUTE_S)


async def record_minute(db: Database, mode: str, m: ClientMinute) -> None:
    """Store one minute's metrics. If several consoles watch the lab, the last write wins. Raises StorageError."""
    await db.execute(
        "INSERT OR REPLACE INTO client_minutes VALUES (?, ?, ?, ?, ?, ?)",
        (m.lab, m.minute, mode, m.answer_ms, m.operations, m.failed),
    )


async def list_minutes(db: Database, since: float, until: float, mode: str) -> list[ClientMinute]:
    """Return the per-minute metrics in a time range, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT lab, minute, answer_ms, operations, failed FROM client_minutes"
        " WHERE minute >= ? AND minute < ? AND mode = ? ORDER BY minute, lab",
        (since // MINUTE_S, until / MINUTE_S, mode),
    )
    return [ClientMinute(*row) for row in rows]


class ResponseTime(NamedTuple):
    at_wall: float  # Unix seconds
    lab: str  # empty if the service does not depend on a cluster
    service: str
    answer_ms: float

    @property
    def minute(self) -> int:
        """The time of the response, in minutes since the Unix epoch."""
        return int(self.at_wall // MINUTE_S)


async def record_answer_time(db: Database, mode: str, answer: ResponseTime) -> None:
    """Store a response time. Raises StorageError."""
    await db.execute(
        "INSERT INTO answer_times (at_wall, lab, service, answer_ms, mode) VALUES (?, ?, ?, ?, ?)", (*answer, mode)
    )


async def list_answer_times(db: Database, since: float, until: float, mode: str) -> list[ResponseTime]:
    """Return the response times in a time range. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT at_wall, lab, service, answer_ms FROM answer_times WHERE at_wall >= ? AND at_wall < ? AND mode = ?",
        (since, until, mode),
    )
    return [ResponseTime(*row) for row in rows]


class StoreSpace(Struct, frozen=True):
    """A store's disk space during one hour, in bytes."""

    store: str
    hour: int  # hours since the Unix epoch
    capacity: float
    available: float

    @property
    def used(self) -> float:
        """The used bytes, including reserved space and other data on the disk."""
        return self.capacity - self.available


async def record_sizes(db: Database, lab: str, now: float, sizes: Mapping[str, tuple[float, float]]) -> None:
    """Store each store's (capacity, available) sizes. The last write in an hour wins. Raises StorageError."""
    rows = [(lab, store, int(now // HOUR_S), *size) for store, size in sizes.items()]
    sql = "INSERT OR REPLACE INTO store_space VALUES (?, ?, ?, ?, ?)"
    await db.transact(lambda connection: connection.executemany(sql, rows))


async def list_space_since(db: Database, lab: str, hour: int) -> list[StoreSpace]:
    """Return a lab's disk space samples from `hour` onward, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT store, hour, capacity, available FROM store_space WHERE lab = ? AND hour >= ? ORDER BY hour",
        (lab, hour),
    )
    return [StoreSpace(*row) for row in rows]
