"""Helpers for testing that the current code can revert a journal written by a released version."""

import contextlib
import json
import sqlite3
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

from console.faults.actor import Actor
from console.faults.lab import Lab
from console.faults.lab_control import Policy
from console.faults.revert.revert_procedure import RevertPace
from console.model.fault import Injection, InjectionRequest, Outcome
from console.storage import Database

from .journal_file import map_states

SCRIPT = Path(__file__).with_name("released_journal.sql").read_text(encoding="utf-8")
Row = dict[str, Any]


def map_rows_by_kind(*, on_pods: bool) -> dict[str, list[Row]]:
    """Return one platform's released journal rows, grouped by fault type. There is one row per target."""
    rows_by_kind: dict[str, list[Row]] = {}
    with contextlib.closing(sqlite3.connect(":memory:")) as db:
        db.executescript(SCRIPT)
        db.row_factory = sqlite3.Row
        for row in db.execute("SELECT * FROM injections ORDER BY rowid"):
            if row["lab"].startswith("http") == on_pods:
                rows_by_kind.setdefault(row["kind"], []).append(dict(row))
    return rows_by_kind


def _read_target(row: Row) -> dict[str, str]:
    (target,) = json.loads(row["targets"])
    return dict(target)


def build_same_request(lab: Lab, rows: Sequence[Row]) -> InjectionRequest:
    """Return a request that reproduces the fault in `rows`, and patch the lab to reuse their injection IDs."""
    lab.create_id = iter([row["id"] for row in rows]).__next__  # type: ignore[method-assign]
    selector = ",".join(_read_target(row)["service"] for row in rows)
    return InjectionRequest(rows[0]["kind"], selector, json.loads(rows[0]["params"]), allow_quorum_loss=True)


def write_released_database(path: Path, rows: Sequence[Row], injections: Sequence[Injection]) -> None:
    """Write the released database with only `rows`, updating the lab ID and start times to match the new cluster."""
    with contextlib.closing(sqlite3.connect(path)) as db, db:
        db.executescript(SCRIPT)
        for row, injection in zip(rows, injections, strict=True):
            start_times = (_read_target(row)["started_at"], injection.targets[0].started_at)
            db.execute(
                "UPDATE injections SET lab=?, targets=replace(targets, ?, ?), undo=replace(undo, ?, ?) WHERE id=?",
                (injection.lab, *start_times, *start_times, row["id"]),
            )
        kept_ids = json.dumps([row["id"] for row in rows])
        db.execute("DELETE FROM injections WHERE id NOT IN (SELECT value FROM json_each(?))", (kept_ids,))


async def revert_released(lab: Lab, path: Path, pace: RevertPace | None = None) -> None:
    """Revert every injection in the database as a new console would, and assert that all reverts complete."""
    ids = set(map_states(path))
    db = await Database.open(path)
    try:
        actor = Actor(lab, db, Policy("tester", "a later console"), clock=time.monotonic, pace=pace)
        results = await actor.revert_all("after an upgrade", disarm=False)
    finally:
        await db.close()
    assert {result.injection: result.outcome for result in results} == dict.fromkeys(ids, Outcome.COMPLETE), results
    assert map_states(path) == dict.fromkeys(ids, "reverted")
