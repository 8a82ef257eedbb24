"""Opens the database for the commands that must not be delayed."""

from contextlib import AbstractAsyncContextManager

from console.settings import get_state_dir
from console.storage.database import Database, open_database


def open_journal(*, repair: bool = False) -> AbstractAsyncContextManager[Database]:
    """Open the database without its integrity check, and without a long wait for a lock. Raises StorageError."""
    return open_database(get_state_dir(), repair=repair, checks_all=False, is_urgent=True)
