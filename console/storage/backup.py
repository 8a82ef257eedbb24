"""Backs up the database and the session logs to one SQLite file, and exports them with secrets redacted."""

import asyncio
import json
import math
import os
import sqlite3
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import aiosqlite
import msgspec

from console.model.fault import UNTIL_REVERTED
from console.util.safe_output import clean_structure, strip_unprintable
from console.util.secrets import redact_secrets

from .connection import StorageError, read_check_result
from .database import Database
from .session_logs import list_session_ids, pack_session_logs, read_session_log, unpack_session_logs

# All persistent data. Leases and receipts are omitted because they are transient.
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
PAGE_ROWS = 200  # rows that an export holds in memory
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
            await pack_session_logs(db.path.parent, copy)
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


async def count_exported_rows(db: Database) -> int:
    """Return the number of rows in the exported tables. Raises StorageError."""
    counts = " + ".join(f"(SELECT COUNT(*) FROM {table})" for table in EXPORTED_TABLES)  # noqa: S608 - our names
    return int((await db.fetch_rows(f"SELECT {counts}"))[0][0])


async def export_table(db: Database, table: str, *, is_printed: bool = False) -> AsyncIterator[list[dict[str, Any]]]:
    """Yield a table's rows in pages, with JSON columns decoded and secrets redacted. Raises StorageError.

    No lock is held between pages, so a slow reader never blocks a writer.

    Args:
        is_printed: Also remove unprintable characters from text columns.
    """
    sql = f"SELECT rowid, * FROM {table} WHERE rowid > ? ORDER BY rowid LIMIT {PAGE_ROWS}"  # noqa: S608 - our names
    last_id = -math.inf
    while rows := await db.fetch_rows(sql, (last_id,)):
        last_id = rows[-1][0]
        columns = rows[0].keys()[1:]
        yield [{c: _export_value(c, v, is_printed) for c, v in zip(columns, row[1:], strict=True)} for row in rows]


async def export_sessions(db: Database) -> AsyncIterator[list[dict[str, Any]]]:
    """Yield each session log as a page of its own, with secrets redacted. Raises StorageError."""
    await unpack_session_logs(db)
    home = db.path.parent
    for session_id in await asyncio.to_thread(list_session_ids, home):
        try:
            log = msgspec.to_builtins(await asyncio.to_thread(read_session_log, home, session_id))
        except ValueError as error:
            log = {"id": session_id, "error": str(error)}
        yield [clean_structure(log)]


def _export_value(column: str, value: Any, is_printed: bool) -> Any:
    if not isinstance(value, str):
        return clean_structure(value) if isinstance(value, float) else value  # JSON has no infinity.
    stored = _decode_json(value) if column in _JSON_COLUMNS else value
    if column == "undo" and isinstance(stored, dict):
        stored.pop(UNTIL_REVERTED, None)  # Patterns cannot find every secret in a command or its environment.
    exported = redact_secrets(value) if stored is value else clean_structure(stored)
    # Redaction takes most of the time, so it is repeated only if it could find something new.
    if is_printed and (exported != stored or strip_unprintable(value) != value):
        return clean_structure(exported)
    return exported


def _decode_json(text: str) -> Any:
    try:
        return json.loads(text)
    except ValueError:
        return text
