"""Stores the results of failure mode trials for trend reports. Each trial has one row per failure mode."""

import time
from collections.abc import Iterable
from sqlite3 import Connection

from msgspec import Struct

from console.util.safe_output import clean_line

from .database import Database


class TrialResult(Struct, frozen=True):
    trial: int
    scenario: str
    at_wall: float  # Unix seconds
    seed: int
    mode: str  # data-plane or host-aware
    result: str
    said: str


async def add_trial(db: Database, seed: int, mode: str, results: Iterable[tuple[str, str, str]]) -> int:
    """Store a trial's (scenario, result, evidence) tuples, and return the trial number. Raises StorageError."""
    now = time.time()

    def add_rows(connection: Connection) -> int:
        number = int(connection.execute("SELECT COALESCE(MAX(trial), 0) + 1 FROM trials").fetchone()[0])
        connection.executemany(
            "INSERT INTO trials VALUES (?, ?, ?, ?, ?, ?, ?)",
            [
                (number, scenario, now, seed, mode, result, clean_line(message, 500))
                for scenario, result, message in results
            ],
        )
        return number

    return await db.transact(add_rows)


async def list_results(db: Database, limit: int) -> dict[str, list[TrialResult]]:
    """Return the latest `limit` results of each failure mode, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT trial, scenario, at_wall, seed, mode, result, said FROM (SELECT *, ROW_NUMBER() OVER"
        " (PARTITION BY scenario ORDER BY trial DESC) AS back FROM trials) WHERE back <= ? ORDER BY trial",
        (limit,),
    )
    results: dict[str, list[TrialResult]] = {}
    for row in rows:
        results.setdefault(row["scenario"], []).append(TrialResult(*row))
    return results
