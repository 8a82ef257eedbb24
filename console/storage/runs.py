"""Stores finished experiment runs. Each run has one row, which is never modified."""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from sqlite3 import Connection, Row
from typing import Any, cast

from msgspec import Struct
from msgspec.structs import fields

from console.model.experiment import Run
from console.model.results.experiment_titles import resolve_title
from console.model.results.run_facts import RunFacts
from console.util.secrets import redact_known_secrets, redact_known_secrets_in

from .database import Database

FOLDER = "experiments"  # in the data directory, with one subdirectory per run


async def list_needed_records(db: Database) -> frozenset[str]:
    """Return the file names of the recordings that a ticket or a run refers to. Raises StorageError."""
    rows = await db.fetch_rows("SELECT record FROM tickets UNION SELECT record FROM runs_begun")
    return frozenset(Path(row["record"]).name for row in rows if row["record"])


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


async def list_newest_runs(db: Database, limit: int) -> list[StoredRun]:
    """Return the latest runs, newest first, omitting their large journals. Raises StorageError."""
    columns = ", ".join(f.name for f in fields(StoredRun) if f.name != "journal")
    rows = await db.fetch_rows(
        f"SELECT {columns}, '{{}}' AS journal FROM runs ORDER BY began_wall DESC, id DESC LIMIT ?",  # noqa: S608 - ours
        (limit,),
    )
    return [_parse_run(db, r) for r in rows]


async def find_run(db: Database, run_id: str) -> StoredRun | None:
    """Return the run with this ID or unique ID prefix, or None. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT * FROM runs WHERE id = ? OR id LIKE ? ORDER BY id LIMIT 2", (run_id, f"{run_id}%")
    )
    exact = [r for r in rows if r["id"] == run_id]
    matching_rows = exact or (rows if len(rows) == 1 else [])
    return _parse_run(db, matching_rows[0]) if matching_rows else None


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
    values = {k: row[k] for k in row.keys()}  # noqa: SIM118 - a Row iterates over values
    values["experiment"] = resolve_title(values["experiment"])
    if Path(values["folder"]).parent.name == FOLDER:  # The data directory may have been moved or restored.
        values["folder"] = str(db.path.parent / FOLDER / Path(values["folder"]).name)
    return StoredRun(**{**values, "journal": json.loads(values["journal"])})


async def remove_run(db: Database, run_id: str) -> None:
    """Remove a run and its report text. Raises StorageError."""

    def remove_rows(connection: Connection) -> None:
        connection.execute("DELETE FROM reports WHERE run = ?", (run_id,))
        connection.execute("DELETE FROM runs WHERE id = ?", (run_id,))

    await db.transact(remove_rows)
