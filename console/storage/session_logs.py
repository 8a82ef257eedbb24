"""Stores the log of each session in the data directory, one JSON file each.

They are not in the database, because a new table would lock out the older consoles and watchdogs that share it. Only
a backup has them in a table, from which they are unpacked once it has been restored.
"""

import asyncio
import calendar
import contextlib
import os
import time
from pathlib import Path
from typing import NamedTuple

import aiosqlite
import msgspec

from console.model.results.disruption import SessionLog
from console.model.view import Mode
from console.util.data_folder import make_private_folder, refuse_link
from console.util.input import caps, text_file

from .checklists import MAX_UNIX_TIME
from .connection import StorageError
from .database import Database

FOLDER = "sessions"
MAX_CLOCK_LEAD_S = 86400.0  # A session in virtual time logs times that are later than its file.
_BACKUP_TABLE = "backup_session_logs"
_STAMP_FORMAT = "%Y%m%dT%H%M%S"


class StoredLogs(NamedTuple):
    logs: list[SessionLog]
    problems: list[str]  # one for each file that could not be read


def save_session_log(home: Path, log: SessionLog) -> None:
    """Write the file atomically. Raises OSError."""
    _write_file(home, log.id, msgspec.json.encode(log))


def _write_file(home: Path, session_id: str, content: bytes) -> None:
    partial = refuse_link(make_private_folder(home / FOLDER) / f"{session_id}.part")
    partial.write_bytes(content)
    partial.replace(partial.with_suffix(".json"))


def list_session_ids(home: Path) -> list[str]:
    """Return the IDs of the stored sessions, oldest first."""
    return sorted(path.stem for path in (home / FOLDER).glob("*.json"))


def read_session_log(home: Path, session_id: str) -> SessionLog:
    """Raises ValueError, with the file name and the reason."""
    try:
        log = msgspec.json.decode(text_file.read_file(_build_path(home, session_id), caps.OWN_FILE), type=SessionLog)
    except (OSError, ValueError, msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"failed to read {FOLDER}/{session_id}.json: {error}") from error
    times = [log.began_wall, log.until_wall, *(t for e in log.disruptions for t in (e.began_wall, e.until_wall))]
    if not all(0 <= t <= MAX_UNIX_TIME for t in times):
        raise ValueError(f"failed to read {FOLDER}/{session_id}.json: it has an invalid time")
    return log


def list_session_logs(home: Path, since: float, until: float) -> StoredLogs:
    """Return the logs that overlap a period in Unix seconds. Other files are not opened."""
    stored = StoredLogs([], [])
    for session_id in list_session_ids(home):
        with contextlib.suppress(OSError, ValueError):  # Reading it reports the problem.
            began = calendar.timegm(time.strptime(session_id.partition("-")[0], _STAMP_FORMAT))
            if began >= until or os.stat(_build_path(home, session_id)).st_mtime + MAX_CLOCK_LEAD_S < since:
                continue
        try:
            log = read_session_log(home, session_id)
        except ValueError as error:
            stored.problems.append(str(error))
        else:
            stored.logs.extend([log] if log.until_wall >= since else [])
    return stored


def remove_simulated_logs(home: Path, before: float) -> None:
    """Delete the logs and pages of simulated sessions that were last written before a Unix time. Raises OSError.

    A real session's log stays, because the report of its day has no other source for the measurements.
    """
    for session_id in list_session_ids(home):
        path = _build_path(home, session_id)
        with contextlib.suppress(FileNotFoundError, ValueError):  # A damaged log may be a real one.
            if path.stat().st_mtime < before and read_session_log(home, session_id).mode == Mode.SIMULATED:
                path.with_suffix(".html").unlink(missing_ok=True)
                path.unlink()


async def pack_session_logs(home: Path, backup: aiosqlite.Connection) -> None:
    """Add the files to a backup as they are, even damaged ones. Raises OSError and sqlite3.Error."""
    await backup.execute("BEGIN")
    for session_id in await asyncio.to_thread(list_session_ids, home):
        with contextlib.suppress(FileNotFoundError):  # It has just expired.
            content = await asyncio.to_thread(_build_path(home, session_id).read_bytes)
            await backup.execute(f"CREATE TABLE IF NOT EXISTS {_BACKUP_TABLE} (id TEXT PRIMARY KEY, log BLOB) STRICT")
            await backup.execute(f"REPLACE INTO {_BACKUP_TABLE} VALUES (?, ?)", (session_id, content))  # noqa: S608
    await backup.execute("COMMIT")


async def unpack_session_logs(db: Database) -> None:
    """If the database is a restored backup, move its logs to files. Existing files are newer. Raises StorageError."""
    if not await db.fetch_rows("SELECT 1 FROM sqlite_schema WHERE name = ?", (_BACKUP_TABLE,)):
        return
    home = db.path.parent
    existing = set(await asyncio.to_thread(list_session_ids, home))
    for session_id, content in await db.fetch_rows(f"SELECT id, log FROM {_BACKUP_TABLE}"):  # noqa: S608 - our name
        if session_id not in existing and Path(session_id).name == session_id:
            try:
                await asyncio.to_thread(_write_file, home, session_id, content)
            except OSError as error:
                problem = f"failed to unpack the backup's session logs to {home / FOLDER}: {error.strerror}"
                raise StorageError(f"{problem}; make the data directory writable") from error
    with contextlib.suppress(StorageError):  # A read-only database keeps its copies.
        await db.execute(f"DROP TABLE IF EXISTS {_BACKUP_TABLE}")


def _build_path(home: Path, session_id: str) -> Path:
    return home / FOLDER / f"{session_id}.json"
