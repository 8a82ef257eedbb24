"""Backs up the database with SQLite's online backup, and exports its rows with secrets redacted."""

from __future__ import annotations

import json
import os
import sqlite3
from pathlib import Path
from typing import Any

import aiosqlite

from console.util.safe_output import clean_structure
from console.util.secrets import redact_secrets

from .connection import StorageError, read_check_result
from .database import Database

# All persistent data. Leases are omitted because they are transient.
EXPORTED_TABLES = (
    "labs",
    "lever",
    "injections",
    "steps",
    "check_keys",
    "audit",
    "runs",
    "runs_begun",
    "campaigns",
    "campaign_items",
    "damages",
    "tickets",
    "ticket_entries",
    "reports",
    "watched",
    "repository_events",
    "advice",
    "store_space",
    "client_minutes",
    "answer_times",
    "drill_attempts",
    "trials",
)
_JSON_COLUMNS = {
    "targets",
    "params",
    "undo",
    "verified",
    "journal",
    "budget",
    "stop_on",
    "options",
    "axes",
    "raw",
    "evidence",
    "diagnosis",
    "components",
}


async def back_up(db: Database, target: Path) -> int:
    """Copy the database to a new private file without blocking writers, and return the file's size in bytes.

    An existing file is never overwritten. On failure, the new file is removed and StorageError is raised.
    """
    create_private_file(target)
    try:
        copy = await aiosqlite.connect(target, isolation_level=None)
        try:
            await db.copy_into(copy)
            await copy.execute("PRAGMA journal_mode=DELETE")  # a single file, without a WAL
            check_rows = list(await copy.execute_fetchall("PRAGMA integrity_check(1)"))
        finally:
            await copy.close()
        result = read_check_result(check_rows)
        if result != "ok":
            raise sqlite3.DatabaseError(f"the backup failed its integrity check: {result}")
    except BaseException as error:
        _delete_file(target)
        if isinstance(error, (sqlite3.Error, OSError)):
            raise StorageError(f"{target}: {error}") from error
        raise
    return _read_size(target)


def _delete_file(target: Path) -> None:
    target.unlink(missing_ok=True)


def _read_size(target: Path) -> int:
    return target.stat().st_size


def create_private_file(target: Path) -> None:
    """Create an empty file that only its owner can read. Raises StorageError if it exists."""
    if not target.parent.is_dir():
        raise StorageError(f"{target.parent}: no such directory")
    try:
        os.close(os.open(target, os.O_CREAT | os.O_EXCL | os.O_WRONLY, 0o600))
    except FileExistsError as error:
        raise StorageError(f"{target} already exists; refusing to overwrite it") from error
    except OSError as error:
        raise StorageError(f"{target}: {error.strerror}") from error


async def export_tables(db: Database) -> dict[str, list[dict[str, Any]]]:
    """Return every row of every table, with JSON columns decoded and secrets redacted. Raises StorageError."""
    rows_by_table: dict[str, list[dict[str, Any]]] = {}
    for table in EXPORTED_TABLES:
        rows = await db.fetch_rows(f"SELECT * FROM {table} ORDER BY rowid")  # noqa: S608 - names of our own
        rows_by_table[table] = [_export_row(row) for row in rows]
    return rows_by_table


def _export_row(row: sqlite3.Row) -> dict[str, Any]:
    return {column: _export_value(column, value) for column, value in dict(row).items()}


def _export_value(column: str, value: Any) -> Any:
    if not isinstance(value, str):
        return value
    if column not in _JSON_COLUMNS:
        return redact_secrets(value)
    try:
        return clean_structure(json.loads(value))
    except ValueError:
        return redact_secrets(value)
