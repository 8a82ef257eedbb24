"""Flushes the backlogs of all types."""

from console.storage.audit_log.audit import AUDIT_BACKLOG
from console.storage.database import Database
from console.storage.labs import ARMING_BACKLOG
from console.storage.leases import LEASE_BACKLOG

from .injection_change import JOURNAL_BACKLOG

_RECORDS = (JOURNAL_BACKLOG, ARMING_BACKLOG, AUDIT_BACKLOG)


def has_backlog(db: Database) -> bool:
    """Return whether a record is waiting for the database. Leases do not count, because they expire."""
    return any(backlog.read(db) for backlog in _RECORDS)


async def flush_backlogs(db: Database) -> None:
    """Write what has been waiting for the database, unless it is still locked. Raises StorageError."""
    for backlog in (*_RECORDS, LEASE_BACKLOG):
        await backlog.flush(db)
