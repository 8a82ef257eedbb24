"""Connections to the database file, or to an in-memory copy of it, each checked and migrated.

Every function blocks. A connection is opened in one thread and used in another, but never in two at once.
"""

from __future__ import annotations

import os
import sqlite3
import time
from contextlib import suppress
from pathlib import Path

from console.util.data_folder import refuse_link

from .folder import find_network_type
from .migrations import MIGRATION_STEPS
from .salvage import insert_rows, salvage_rows
from .search_index import ensure_indexes
from .snapshot import JOURNAL_SUFFIX, SHM_SUFFIX, WAL_SUFFIX, read_committed
from .transaction import hold_transaction

BUSY_TIMEOUT_S = 5.0
_DAMAGE_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)


class StorageError(Exception):
    """The database cannot be used; the message says which file and why."""


class DatabaseDamagedError(sqlite3.DatabaseError):
    """SQLite's own integrity check has failed."""


def is_damage(error: BaseException) -> bool:
    """Return whether SQLite calls the file malformed or not a database.

    A full disk, a lock or a folder without write permission says nothing about the file.
    """
    code = getattr(error, "sqlite_errorcode", None)
    return isinstance(error, DatabaseDamagedError) or (code is not None and code & 0xFF in _DAMAGE_CODES)


def open_file(path: Path) -> sqlite3.Connection:
    """Open or create the file. Raises OSError, sqlite3.Error, and StorageError for a newer schema."""
    _prepare_file(path)
    return _prepare_connection(_open_connection(path), path)


def open_copy(path: Path) -> sqlite3.Connection:
    """Return an in-memory copy of what was committed last, for a file that cannot be opened where it is.

    The copy of a damaged file holds what can still be read. Raises OSError if the file cannot be read, StorageError.
    """
    try:
        image = read_committed(path)
    except FileNotFoundError:
        image = bytearray()
    if image:
        copy = _open_connection(":memory:")
        try:
            copy.deserialize(bytes(image))
            return _prepare_connection(copy, path)
        except sqlite3.DatabaseError as error:
            copy.close()
            if not is_damage(error):
                raise
            return open_salvaged(":memory:", image, "", str(error))
    return _prepare_connection(_open_connection(":memory:"), path)


def open_salvaged(target: Path | str, image: bytearray, kept_as: str, reason: str) -> sqlite3.Connection:
    """Return a new database with the readable rows of a damaged one, and a note of the damage. Raises sqlite3.Error."""
    salvaged = salvage_rows(image)
    new_connection = _prepare_connection(_open_connection(target), Path(target), log=False)
    insert_rows(new_connection, salvaged)
    new_connection.execute("INSERT INTO damages VALUES (?, ?, ?, '')", (time.time(), kept_as, f"{reason}; {salvaged}"))
    return new_connection


def _open_connection(target: Path | str) -> sqlite3.Connection:
    return sqlite3.connect(target, timeout=BUSY_TIMEOUT_S, isolation_level=None, check_same_thread=False)


def _prepare_file(path: Path) -> None:
    """Create the file if it is missing, readable by its owner only. Raises OSError, StorageError.

    An existing file is never opened directly: closing any descriptor of it drops all locks that this process has on it,
    and the next process to close the database would then remove SQLite's log while it is in use.
    """
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    _refuse_links(path)
    with suppress(FileExistsError):
        os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
    if not path.is_file():
        raise IsADirectoryError(
            f"{path.name} is a directory, not a file" if path.is_dir() else f"{path.name} is not a regular file"
        )
    if not os.access(path, os.R_OK | os.W_OK):
        raise PermissionError(f"{path.name} must be readable and writable")


def _refuse_links(path: Path) -> None:
    """Refuse links in place of the file or of SQLite's files beside it. Raises StorageError."""
    try:
        for suffix in ("", WAL_SUFFIX, SHM_SUFFIX, JOURNAL_SUFFIX):
            refuse_link(path.with_name(path.name + suffix))
    except OSError as error:
        raise StorageError(f"{error.filename}: {error.strerror}") from error


def _prepare_connection(connection: sqlite3.Connection, path: Path, *, log: bool = True) -> sqlite3.Connection:
    """Check and migrate the database and return its connection.

    Args:
        log: Let others read while one writes (WAL).
    """
    try:
        connection.row_factory = sqlite3.Row
        if log:
            _choose_journal_mode(connection, path)
        connection.execute("PRAGMA synchronous=FULL")
        connection.execute("PRAGMA foreign_keys=ON")
        connection.execute("PRAGMA secure_delete=ON")  # what the journal drops may be a secret
        check = connection.execute("PRAGMA quick_check(1)").fetchall()
        if not check or check[0][0] != "ok":
            raise DatabaseDamagedError(f"integrity check failed: {check[0][0] if check else 'no response'}")
        _migrate_schema(connection, path)
        ensure_indexes(connection)
    except BaseException:
        connection.close()
        raise
    return connection


def _choose_journal_mode(connection: sqlite3.Connection, path: Path) -> None:
    """Write ahead, so that others can read meanwhile, except on a network drive, where that is unsafe.

    Raises sqlite3.Error.
    """
    kind = find_network_type(path.parent)
    if not kind:
        connection.execute("PRAGMA journal_mode=WAL")
        return
    try:
        connection.execute("PRAGMA journal_mode=DELETE")
    except sqlite3.OperationalError as error:  # another process still writes ahead
        raise sqlite3.OperationalError(
            f"{error}: the data directory is on a network drive ({kind}) and may be locked by an older console or one "
            "on another host; close that console"
        ) from error


def _migrate_schema(connection: sqlite3.Connection, path: Path) -> None:
    if connection.execute("PRAGMA user_version").fetchone()[0] == len(MIGRATION_STEPS):
        return  # a write could fail on a full disk, so none is made without need
    with hold_transaction(connection):
        have = int(connection.execute("PRAGMA user_version").fetchone()[0])  # another process may have migrated it
        if have > len(MIGRATION_STEPS):
            raise StorageError(
                f"{path} was written by a newer console (schema {have}, this version supports {len(MIGRATION_STEPS)})"
            )
        for step in MIGRATION_STEPS[have:]:
            for statement in step.split(";"):
                if statement.strip():
                    connection.execute(statement)
        connection.execute(f"PRAGMA user_version={len(MIGRATION_STEPS)}")
