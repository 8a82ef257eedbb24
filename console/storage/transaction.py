"""A context manager for transactions on an autocommit SQLite connection."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterator
from contextlib import contextmanager, suppress


@contextmanager
def hold_transaction(connection: sqlite3.Connection) -> Iterator[None]:
    """Run the block in a write transaction, and roll it back if the block raises. Raises sqlite3.Error."""
    connection.execute("BEGIN IMMEDIATE")
    try:
        yield
        connection.execute("COMMIT")
    except BaseException:
        with suppress(sqlite3.Error):  # SQLite rolls back automatically when the disk is full
            connection.execute("ROLLBACK")
        raise
