"""A context manager for transactions on an autocommit SQLite connection, and SQLite's result codes."""

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress

_PRIMARY_CODE_MASK = 0xFF  # the low byte of an extended result code is its primary code


def read_primary_code(error: BaseException) -> int:
    """Return SQLite's result code, or 0 for another type of error."""
    return getattr(error, "sqlite_errorcode", 0) & _PRIMARY_CODE_MASK


def is_busy(error: BaseException) -> bool:
    """Return whether an error means that another connection holds a lock."""
    return read_primary_code(error) == sqlite3.SQLITE_BUSY


@contextmanager
def hold_transaction(connection: sqlite3.Connection) -> Iterator[None]:
    """Run the block in a write transaction, and roll it back if the block raises. Raises sqlite3.Error."""
    connection.execute("BEGIN EXCLUSIVE")  # Without a WAL, IMMEDIATE would leave COMMIT waiting for readers.
    try:
        yield
        connection.execute("COMMIT")
    except BaseException:
        with suppress(sqlite3.Error):  # SQLite rolls back automatically when the disk is full
            connection.execute("ROLLBACK")
        raise
