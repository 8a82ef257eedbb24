"""Stores finished experiment runs, one immutable row each, and finds the recordings that stored data needs."""

import json
import os
import time
from collections.abc import Mapping, Sequence
from sqlite3 import Connection, Row
from typing import Any, cast

from msgspec import Struct

from console.model.experiment import Run
from console.model.results.experiment_titles import resolve_title
from console.model.results.run_facts import RunFacts
from console.util.secrets import redact_known_secrets, redact_known_secrets_in

from .database import Database

FOLDER = "experiments"  # in the data directory, with one subdirectory per run
# The start time is in the 32-bit `application_id` header field, in seconds since this Unix time. A table would need a
# new schema version, which consoles and watchdogs that are still running could not open.
_EPOCH = 1_500_000_000
_FIRST_ROW = "SELECT min(at) FROM (SELECT min(at_wall) AS at FROM audit UNION ALL SELECT min(began_wall) FROM watched)"


async def list_record_uses(db: Database) -> dict[str, bool]:
    """Map the file name of each recording that a ticket or run refers to, to whether one still needs it.

    Those are the runs of real clusters, and their tickets that are open, have a user's text, or have an issue. Raises
    StorageError.
    """
    rows = await db.fetch_rows(
        "SELECT record, max(is_needed AND mode != 'SIMULATED') FROM"
        " (SELECT record, mode, 1 AS is_needed FROM runs_begun"
        " UNION ALL SELECT record, mode, state != 'resolved' OR EXISTS (SELECT 1 FROM ticket_entries WHERE ticket = id"
        " AND what IN ('note', 'acknowledged', 'held', 'resolved', 'issue') AND text != '') FROM tickets)"
        " WHERE record != '' GROUP BY record ORDER BY 2"  # A moved data directory gives one name two paths.
    )
    return {record.rpartition("/")[2]: bool(is_needed) for record, is_needed in rows}


async def read_complete_since(db: Database) -> float:
    """Return the Unix time since which the database has seen every use of a recording. Raises StorageError."""
    ((stored_start,),) = await db.fetch_rows("PRAGMA application_id")
    ((last_damage,),) = await db.fetch_rows("SELECT coalesce(max(at_wall), 0) FROM damages")
    if stored_start:
        return float(max(_EPOCH + stored_start, last_damage))
    ((first_row,),) = await db.fetch_rows(_FIRST_ROW)
    return float(max(first_row or time.time(), last_damage))


async def store_start(db: Database) -> None:
    """Store when the database began, if that is missing. Call this before a recording begins. Raises StorageError."""
    if not (await db.fetch_rows("PRAGMA application_id"))[0][0]:
        await db.execute(f"PRAGMA application_id = {int(await read_complete_since(db)) - _EPOCH}")


class StoredRun(Struct, frozen=True):
    """A row of the `runs` table, as used by listings and period reports."""

    id: str
    experiment: str
    source: str
    type: str
    scope: str
    max_targets: int
    status: str
    rollback: str
    why: str
    project: str
    mode: str
    began_wall: float
    ended_wall: float
    detection_s: float | None
    recovery_s: float | None
    folder: str
    journal: dict[str, Any]  # the full Chaos Toolkit journal

    @property
    def facts(self) -> RunFacts:
        """The `chaos-console` section of the run's result document (`journal`). Empty if another tool wrote it."""
        block = self.journal.get("chaos-console")
        return cast("RunFacts", block) if isinstance(block, Mapping) else {}

    @property
    def outage(self) -> str:
        """A sentence that describes the outage, or an empty string if none was recorded."""
        return str(self.facts.get("outage", ""))

    @property
    def outage_s(self) -> float | None:
        """The longest time without a completed operation, or None if it was not recorded."""
        return self.facts.get("outage_s")


_SUMMARY_COLUMNS = ", ".join(name for name in StoredRun.__struct_fields__ if name != "journal")


async def add_run(db: Database, run: Run, folder: str, journal: dict[str, Any], report: str = "") -> None:
    """Store a run, along with its report text for full-text search. Raises StorageError."""
    e = run.experiment

    def add_rows(connection: Connection) -> None:
        connection.execute(
            "INSERT INTO runs VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
            (
                run.id,
                e.title,
                e.source,
                e.type,
                e.scope,
                e.max_targets,
                run.status.value,
                run.rollback.value,
                run.why,
                run.project,
                run.mode,
                run.began_wall,
                run.ended_wall,
                run.detection_s,
                run.recovery_s,
                folder,
                json.dumps(redact_known_secrets_in(journal)),
            ),
        )
        connection.execute(
            "INSERT INTO reports VALUES (NULL, ?, ?, ?, ?)",
            (run.id, e.title, run.ended_wall, redact_known_secrets(report or f"{run.status.value}: {run.why}")),
        )

    await db.transact(add_rows)


async def list_runs(db: Database, since: float = 0.0, until: float = 1e12) -> list[StoredRun]:
    """Return the runs that began in a period (Unix seconds), oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM runs WHERE began_wall >= ? AND began_wall < ? ORDER BY began_wall, id", (since, until)
    )
    return [_parse_run(db, r) for r in rows]


async def list_run_summaries(
    db: Database, since: float = 0.0, until: float = 1e12, *, facts: Sequence[str] = ()
) -> list[StoredRun]:
    """Like `list_runs`, but omit the large journals, except for the named `facts`. Raises StorageError."""
    pairs = ", ".join(f"""'{name}', json_extract(journal, '$."chaos-console".{name}')""" for name in facts)
    extract = f"CASE WHEN json_valid(journal) THEN json_object('chaos-console', json_object({pairs})) ELSE journal END"
    journal = extract if facts else "'{}'"
    rows = await db.fetch_rows(
        f"SELECT {_SUMMARY_COLUMNS}, {journal} AS journal FROM runs"  # noqa: S608 - ours
        " WHERE began_wall >= ?1 AND began_wall < ?2 ORDER BY began_wall, id",
        (since, until),
    )
    return [_parse_run(db, r) for r in rows]


async def list_newest_runs(db: Database, limit: int) -> list[StoredRun]:
    """Return the latest runs, newest first, omitting their large journals. Raises StorageError."""
    rows = await db.fetch_rows(
        f"SELECT {_SUMMARY_COLUMNS}, '{{}}' AS journal FROM runs ORDER BY began_wall DESC, id DESC LIMIT ?",  # noqa: S608
        (limit,),
    )
    return [_parse_run(db, r) for r in rows]


async def find_run(db: Database, run_id: str) -> StoredRun | None:
    """Return the run with this ID or unique ID prefix, or None. Raises StorageError."""
    rows = await db.fetch_rows("SELECT * FROM runs WHERE id = ?", (run_id,))
    rows = rows or await db.fetch_rows("SELECT * FROM runs WHERE id LIKE ? ORDER BY id LIMIT 2", (f"{run_id}%",))
    return _parse_run(db, rows[0]) if len(rows) == 1 else None


async def list_series(db: Database, run: StoredRun) -> list[StoredRun]:
    """Return all runs in the same `--repeat` series as this one, oldest first. Raises StorageError."""
    first_id = run.facts.get("repeats") or run.id  # each repetition holds the ID of the first run
    rows = await db.fetch_rows(
        "SELECT * FROM runs WHERE id = ? OR json_extract(journal, '$.\"chaos-console\".repeats') = ?"
        " ORDER BY began_wall",
        (first_id, first_id),
    )
    return [_parse_run(db, r) for r in rows]


async def is_confirmed(db: Database, experiment: str, max_targets: int) -> bool:
    """Return whether a run with at most `max_targets` targets has confirmed the experiment's hypothesis.

    Dry runs do not count. Raises StorageError.
    """
    rows = await db.fetch_rows(
        "SELECT DISTINCT experiment FROM runs WHERE max_targets <= ? AND status = 'HYPOTHESIS_CONFIRMED'"
        " AND rollback = 'COMPLETE' AND COALESCE(json_extract(journal, '$.\"chaos-console\".dry'), '') = ''",
        (max_targets,),
    )
    return resolve_title(experiment) in {resolve_title(row["experiment"]) for row in rows}


def _parse_run(db: Database, row: Row) -> StoredRun:
    values = dict(zip(row.keys(), row, strict=True))
    values["experiment"] = resolve_title(values["experiment"])
    parent, name = os.path.split(values["folder"])  # `pathlib` would take most of the time of a long listing.
    if os.path.basename(parent) == FOLDER:  # The data directory may have been moved or restored.
        values["folder"] = os.path.join(os.path.dirname(db.path), FOLDER, name)
    return StoredRun(**{**values, "journal": json.loads(values["journal"])})


async def remove_run(db: Database, run_id: str) -> None:
    """Remove a run and its report text. Raises StorageError."""

    def remove_rows(connection: Connection) -> None:
        connection.execute("DELETE FROM reports WHERE run = ?", (run_id,))
        connection.execute("DELETE FROM runs WHERE id = ?", (run_id,))

    await db.transact(remove_rows)
