"""Builds the data directory of a lab box after years of daily use, by copying the rows of one simulated test."""

import gzip
import hashlib
import hmac
import itertools
import json
import os
import sqlite3
import time
from collections.abc import Iterator, Sequence
from contextlib import closing
from pathlib import Path
from typing import Any

SEED_COMMAND = ("app", "test", "--url", "sim:sql-no-timeout", "--only", "tidb-kill,tidb-pause")
YEAR_S = 365 * 86400
LAB = "box/tikvlab"
# The amounts of one year.
RECORDINGS, TICKETS, RUNS, AUDIT_ROWS, SESSIONS, TEST_RESULTS = 1000, 5000, 3650, 25_000, 1000, 700
SESSION_S = 1800
UNPLANNED_PERIOD = 10  # Every tenth ticket has no link to an injection.
FIRST_TICKET = 1000
EMPTY_RECORDING = gzip.compress(b'{"flight_record":1}\n{"t":1,"src":"console","kind":"tick","data":{}}\n')
Row = dict[str, Any]


def grow_directory(home: Path, scale: float) -> None:
    """Add `scale` times a year's data, spread over the last year, to a directory in which `SEED_COMMAND` has run."""
    recordings = []
    for _, at_wall, _ in _spread([None], RECORDINGS * scale):
        recordings.append(str(home / "records" / f"{_format_stamp(at_wall)}-tikvlab.jsonl"))
        Path(f"{recordings[-1]}.gz").write_bytes(EMPTY_RECORDING)
        os.utime(f"{recordings[-1]}.gz", (at_wall, at_wall))
    for n, at_wall, result in _spread(sorted((home / "test-results").iterdir()), TEST_RESULTS * scale):
        os.link(result, result.with_name(f"{_format_stamp(at_wall)}-{n:06x}.json"))

    with closing(sqlite3.connect(home / "console.db")) as db, db:
        db.row_factory = sqlite3.Row
        db.execute("PRAGMA synchronous=OFF")
        _add_tickets(db, int(TICKETS * scale), recordings)
        _add_injections(db, TICKETS * scale)
        _add_runs(db, RUNS * scale)
        _add_audit_rows(db, AUDIT_ROWS * scale, bytes.fromhex(json.loads((home / "audit.key").read_text())["key"]))
        for n, at_wall, components in _spread(['["tikv0","tikv1","tikv2","pd0"]'], SESSIONS * scale):
            session = (f"s{n}", LAB, "LIVE", components, at_wall, at_wall + SESSION_S)
            db.execute("INSERT INTO watched VALUES (?, ?, ?, ?, ?, ?)", session)


def _add_tickets(db: sqlite3.Connection, count: int, recordings: Sequence[str]) -> None:
    entries = _read_rows(db, "ticket_entries")
    for n, at_wall, ticket in _spread(_read_rows(db, "tickets"), count):
        number = FIRST_TICKET + n
        links = {"record": recordings[n * len(recordings) // count]}
        if n % UNPLANNED_PERIOD == 0:
            links["injection"] = ""
        _insert(db, "tickets", _move(ticket, at_wall), id=f"T{number}", number=number, mode="LIVE", lab=LAB, **links)
        for entry in entries:
            if entry["ticket"] == ticket["id"]:
                _insert(db, "ticket_entries", entry, number=None, ticket=f"T{number}", at_wall=at_wall)


def _add_injections(db: sqlite3.Connection, count: float) -> None:
    steps = _read_rows(db, "steps")
    for n, at_wall, injection in _spread(_read_rows(db, "injections"), count):
        _insert(db, "injections", _move(injection, at_wall), id=f"{n:08x}", lab=LAB)
        for step in steps:
            if step["injection"] == injection["id"]:
                _insert(db, "steps", step, injection=f"{n:08x}", at_wall=at_wall)


def _add_runs(db: sqlite3.Connection, count: float) -> None:
    reports = {report["run"]: report for report in _read_rows(db, "reports")}
    for n, at_wall, run in _spread(_read_rows(db, "runs"), count):
        run_id = f"{_format_stamp(at_wall)}-{n:06x}"
        _insert(db, "runs", _move(run, at_wall), id=run_id, mode="LIVE")
        _insert(db, "reports", reports[run["id"]], number=None, run=run_id, at_wall=at_wall)


def _add_audit_rows(db: sqlite3.Connection, count: float, key: bytes) -> None:
    rows = _read_rows(db, "audit")
    previous = rows[-1]["hash"]
    for n, at_wall, row in _spread(rows, count):
        values = [len(rows) + 1 + n, round(at_wall, 3), row["actor"], row["action"], row["data"], previous]
        previous = hmac.new(key, json.dumps(values, separators=(",", ":")).encode(), hashlib.sha256).hexdigest()
        db.execute("INSERT INTO audit VALUES (?, ?, ?, ?, ?, ?, ?)", [*values, previous])


def _spread[T](originals: Sequence[T], count: float) -> Iterator[tuple[int, float, T]]:
    """Yield the number, the Unix time and the original of each copy. The times end an hour ago."""
    began = time.time() - YEAR_S
    for n, original in zip(range(int(count)), itertools.cycle(originals)):
        yield n, began + (YEAR_S - 3600) * n / count, original


def _move(row: Row, began_wall: float) -> Row:
    offset_s = began_wall - row["began_wall"]
    return {name: value + offset_s if name.endswith("_wall") and value else value for name, value in row.items()}


def _format_stamp(at_wall: float) -> str:
    return time.strftime("%Y%m%dT%H%M%S", time.gmtime(at_wall))


def _read_rows(db: sqlite3.Connection, table: str) -> list[Row]:
    return [dict(row) for row in db.execute(f"SELECT * FROM {table}")]


def _insert(db: sqlite3.Connection, table: str, original: Row, **changes: object) -> None:
    row = original | changes
    db.execute(f"INSERT INTO {table} ({', '.join(row)}) VALUES ({', '.join('?' * len(row))})", list(row.values()))
