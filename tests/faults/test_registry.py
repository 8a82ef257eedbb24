"""Test journal reads that race with writes: injections keep their owner, and reverted ones stay reverted.

The registry is a console's in-memory copy of the journal, which all processes share. `read_journal` refreshes it.
"""

from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from console.faults.registry import MAX_JOURNAL_ROWS, Registry
from console.model.fault import Injection, InjectionEvent, Target
from console.storage import Database
from console.storage.journal import Journal

INJECTION = Injection("a1", "lab/1", "kill", (Target("tikv1", "c" * 64, "lab-tikv1-1", "2026-01-01T00:00:00Z"),))


class ReadDuringWriteJournal(Journal):
    """A journal that triggers a refresh in the middle of a write."""

    registry: Registry

    async def begin(self, injection: Injection) -> None:
        """Write to disk, and read the journal before the writer knows the injection."""
        await super().begin(injection)
        await self.registry.read_journal()


class LaggingJournal(Journal):
    """A journal whose answer is outdated when it arrives."""

    registry: Registry

    async def list_recent(self, limit: int = MAX_JOURNAL_ROWS) -> list[Injection]:
        """Read the rows, mark the injection as reverted, and return the now outdated rows."""
        rows = await super().list_recent(limit)
        await self.registry.transition(self.registry[INJECTION.id], InjectionEvent.RECOVERED)
        return rows


@pytest.fixture
async def db(tmp_path: Path) -> AsyncIterator[Database]:
    database = await Database.open(tmp_path / "console.db")
    yield database
    await database.close()


def record_changes(registry: Registry) -> list[tuple[Injection | None, Injection]]:
    """Return a list that collects the (before, after) changes attributed to other processes."""
    reported: list[tuple[Injection | None, Injection]] = []
    registry.elsewhere = lambda before, after, _: reported.append((before, after))
    return reported


async def test_own_injection_is_not_reported_as_foreign(db: Database) -> None:
    journal = ReadDuringWriteJournal(db, "lab/1")
    journal.registry = registry = Registry(journal)
    reported = record_changes(registry)
    await registry.begin(INJECTION)
    assert reported == []
    assert registry.live == (INJECTION,)


async def test_injection_reverted_concurrently_stays_reverted(db: Database) -> None:
    journal = LaggingJournal(db, "lab/1")
    journal.registry = registry = Registry(journal)
    reported = record_changes(registry)
    await registry.begin(INJECTION)
    await registry.read_journal()

    assert registry.live == ()
    assert reported == []


async def test_injection_of_another_process_is_reported(db: Database) -> None:
    registry = Registry(Journal(db, "lab/1"))
    reported = record_changes(registry)
    other_process = Journal(db, "lab/1")
    await other_process.begin(INJECTION)
    await registry.read_journal()
    assert [(before, after.id) for before, after in reported] == [(None, INJECTION.id)]
