"""Opens, checks and migrates connections to the database file or to an in-memory copy.

All functions block. A connection may be opened in one thread and used in another, but never concurrently.
"""

import os
import sqlite3
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

from console.model.fault import LIVE_CONDITION
from console.util.data_folder import refuse_link

from .damage.salvage import insert_rows, salvage_rows
from .damage.snapshot import JOURNAL_SUFFIX, SHM_SUFFIX, WAL_SUFFIX, read_committed
from .folder import find_network_type
from .migrations import MIGRATION_STEPS, TRANSIENT_TABLES
from .search_index import prepare_indexes
from .transaction import hold_transaction, read_primary_code

BUSY_TIMEOUT_S = 5.0
URGENT_OPEN_S = 1.0  # The fallback is a copy of the whole file, so this outlasts another process's checkpoint.
_DAMAGE_CODES = (sqlite3.SQLITE_CORRUPT, sqlite3.SQLITE_NOTADB)
# These read every row that a revert needs, and so raise an error if one is corrupt. They take milliseconds.
_READ_REVERT_ROWS = (
    "SELECT * FROM injections WHERE rowid IN (SELECT rowid FROM injections WHERE " + LIVE_CONDITION + ")",  # noqa: S608
    *("SELECT * FROM labs", "SELECT * FROM lever", "SELECT * FROM leases", "SELECT * FROM damages"),
)


class StorageError(Exception):
    """The database cannot be used. The message names the file and the cause."""


class AlreadyWrittenError(Exception):
    """A transaction with the same receipt has been committed."""


class DatabaseDamagedError(sqlite3.DatabaseError):
    """SQLite's integrity check failed."""


def is_damage(error: BaseException) -> bool:
    """Return whether an error means that the database file is corrupt.

    A full disk, a lock or a read-only directory does not count as corruption.
    """
    if isinstance(error, DatabaseDamagedError):
        return True
    return read_primary_code(error) in _DAMAGE_CODES


def read_check_result(rows: Sequence[Sequence[object] | sqlite3.Row]) -> str:
    """Return the result of an integrity check pragma, which is `ok` or the first problem."""
    return str(rows[0][0]) if rows else "no response"


def open_file(path: Path, *, checks_all: bool, is_urgent: bool) -> sqlite3.Connection:
    """Open or create the database file. Raises OSError, sqlite3.Error, or StorageError if its schema is too new."""
    _prepare_file(path)
    connection = _open_connection(path, min(BUSY_TIMEOUT_S, URGENT_OPEN_S) if is_urgent else BUSY_TIMEOUT_S)
    return _prepare_connection(connection, path, checks_all=checks_all)


def open_copy(path: Path, *, checks_all: bool = True) -> sqlite3.Connection:
    """Return an in-memory copy of the last committed state, for a file that cannot be opened in place.

    If the file is corrupt, the copy contains the salvageable rows. Raises OSError if the file cannot be read, or
    StorageError.
    """
    try:
        image = read_committed(path)
    except FileNotFoundError:
        image = bytearray()
    if not image:
        return _prepare_connection(_open_connection(":memory:"), path)

    copy = _open_connection(":memory:")
    try:
        copy.deserialize(bytes(image))
        return _prepare_connection(copy, path, checks_all=checks_all)
    except sqlite3.DatabaseError as error:
        copy.close()
        if not is_damage(error):
            raise
        return open_salvaged(":memory:", image, kept_as="", reason=str(error))


def open_salvaged(target: Path | str, image: bytearray, kept_as: str, reason: str) -> sqlite3.Connection:
    """Create a database from the readable rows of a corrupt one, and record the damage. Raises sqlite3.Error."""
    salvaged = salvage_rows(image)
    new_connection = _prepare_connection(_open_connection(target), Path(target), use_wal=False)
    insert_rows(new_connection, salvaged)
    new_connection.execute("INSERT INTO damages VALUES (?, ?, ?, '')", (time.time(), kept_as, f"{reason}; {salvaged}"))
    return new_connection


def _open_connection(target: Path | str, timeout_s: float = 0.0) -> sqlite3.Connection:
    return sqlite3.connect(target, timeout=timeout_s, isolation_level=None, check_same_thread=False)


def _prepare_file(path: Path) -> None:
    """Create the file with owner-only permissions if it is missing. Raises OSError or StorageError.

    An existing file must not be opened here. Closing any descriptor for it would drop all of this process's locks on
    it, and another process could then delete the WAL while it is in use.
    """
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    _refuse_links(path)
    with suppress(FileExistsError):
        os.close(os.open(path, os.O_CREAT | os.O_EXCL | os.O_RDWR, 0o600))
    if not path.is_file():
        problem = "is a directory, not a file" if path.is_dir() else "is not a regular file"
        raise IsADirectoryError(f"{path.name} {problem}")
    if not os.access(path, os.R_OK | os.W_OK):
        raise PermissionError(f"{path.name} must be readable and writable")


def _refuse_links(path: Path) -> None:
    """Raise StorageError if the database or one of its auxiliary files is a symlink."""
    try:
        for suffix in ("", WAL_SUFFIX, SHM_SUFFIX, JOURNAL_SUFFIX):
            refuse_link(path.with_name(path.name + suffix))
    except OSError as error:
        raise StorageError(f"{error.filename}: {error.strerror}") from error


def _prepare_connection(
    connection: sqlite3.Connection, path: Path, *, use_wal: bool = True, checks_all: bool = True
) -> sqlite3.Connection:
    """Configure a connection, check the database's integrity, and migrate its schema.

    Args:
        use_wal: Enable WAL mode, if the file system supports it.
        checks_all: Check the whole file, which takes seconds with years of data. Otherwise, read what reverts need.
    """
    try:
        connection.row_factory = sqlite3.Row
        if use_wal:
            _choose_journal_mode(connection, path)
        connection.execute("PRAGMA synchronous=FULL")
        connection.execute("PRAGMA foreign_keys=ON")
        connection.execute("PRAGMA secure_delete=ON")  # deleted journal data may contain secrets
        if checks_all and (result := read_check_result(connection.execute("PRAGMA quick_check(1)").fetchall())) != "ok":
            raise DatabaseDamagedError(f"integrity check failed: {result}")
        _migrate_schema(connection, path)
        for sql in (*(() if checks_all else _READ_REVERT_ROWS), *TRANSIENT_TABLES):
            connection.execute(sql).fetchall()
        prepare_indexes(connection)
    except BaseException:
        connection.close()
        raise
    return connection


def _choose_journal_mode(connection: sqlite3.Connection, path: Path) -> None:
    """Enable WAL mode for concurrent reads, except on a network file system, where it is unsafe.

    Raises sqlite3.Error.
    """
    network_type = find_network_type(path.parent)
    if not network_type:
        connection.execute("PRAGMA journal_mode=WAL")
        return
    try:
        connection.execute("PRAGMA journal_mode=DELETE")
    except sqlite3.OperationalError as error:  # another process is still using WAL mode
        raise sqlite3.OperationalError(
            f"{error}: the data directory is on a network drive ({network_type}) and may be locked by an older console "
            "or one on another host; close that console"
        ) from error


def _migrate_schema(connection: sqlite3.Connection, path: Path) -> None:
    if connection.execute("PRAGMA user_version").fetchone()[0] == len(MIGRATION_STEPS):
        return  # avoid an unnecessary write, which could fail on a full disk
    with hold_transaction(connection):
        # Read it again, because another process may have migrated the schema.
        version = int(connection.execute("PRAGMA user_version").fetchone()[0])
        if version > len(MIGRATION_STEPS):
            raise StorageError(
                f"{path} was written by a newer console (schema {version}, "
                f"this version supports {len(MIGRATION_STEPS)})"
            )
        for step in MIGRATION_STEPS[version:]:
            for statement in step.split(";"):
                if statement.strip():
                    connection.execute(statement)
        connection.execute(f"PRAGMA user_version={len(MIGRATION_STEPS)}")
