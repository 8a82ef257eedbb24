"""Test a journal that cannot be written: its rows can still be read, and it does not count as damaged.

The journal is the SQLite table of injected faults. If the file is unwritable, an in-memory copy is opened so that
faults can still be reverted. `db.unwritable` is then the reason, and `db.attach()` retries the file.
`small_disk` is a file system that tests can fill or make read-only.
"""

import sqlite3
from pathlib import Path

import pytest

from console.storage import Database, StorageError, connection
from console.storage import database as opening
from console.storage.deferred.backlogs import flush_backlogs, has_backlog
from console.storage.journal import Journal, list_unacknowledged_damages
from tests.conftest import SmallDisk

from .builders import build_injection

DATABASE_NAME = "console.db"


async def create_journal(folder: Path, *ids: str) -> None:
    """Create a journal with these injections."""
    db = await Database.open_in(folder)
    for id_ in ids:
        await Journal(db, "lab/1").begin(build_injection(id_))
    await db.close()


async def add_to_wal(folder: Path, id_: str) -> None:
    """Add an injection that is only in the WAL, as after a crash, by restoring the files from before `close`."""
    db = await Database.open_in(folder)
    await Journal(db, "lab/1").begin(build_injection(id_))
    kept = {path: path.read_bytes() for path in (folder / DATABASE_NAME, folder / f"{DATABASE_NAME}-wal")}
    await db.close()
    for path, content in kept.items():
        path.write_bytes(content)


def map_files(folder: Path) -> dict[str, int]:
    """Map the files to their inode numbers, without those that SQLite keeps beside the database."""
    return {path.name: path.stat().st_ino for path in folder.iterdir() if not path.name.endswith(("-shm", "-wal"))}


async def open_unwritable(folder: Path, *ids: str, repair: bool = True) -> Database:
    """Open the journal. Assert that it has exactly these injections, reports no damage and rejects a new one."""
    before = map_files(folder)
    db = await Database.open_in(folder, repair=repair)
    assert sorted(injection.id for injection in await Journal(db, "lab/1").list_live()) == sorted(ids)
    assert await list_unacknowledged_damages(db) == []
    with pytest.raises(StorageError):
        await Journal(db, "lab/1").begin(build_injection("new"))
    assert map_files(folder) == before, "no file was moved or recreated"
    return db


@pytest.mark.parametrize("repair", [True, False])
async def test_full_disk_is_not_treated_as_corruption(small_disk: SmallDisk, repair: bool) -> None:
    """`repair` allows rebuilding a corrupt file, which must not happen here."""
    await create_journal(small_disk.folder, "a")
    await add_to_wal(small_disk.folder, "b")
    small_disk.fill()
    db = await open_unwritable(small_disk.folder, "a", "b", repair=repair)
    assert "the disk is full" in db.unwritable
    assert not await db.attach()

    small_disk.free()
    assert await db.attach()
    assert db.unwritable == ""

    await Journal(db, "lab/1").begin(build_injection("new"))
    assert sorted(injection.id for injection in await Journal(db, "lab/1").list_live()) == ["a", "b", "new"]
    await db.close()


async def test_disk_that_fills_later_keeps_the_journal_readable(small_disk: SmallDisk) -> None:
    db = await Database.open_in(small_disk.folder)
    journal = Journal(db, "lab/1")
    await journal.begin(build_injection("a"))
    small_disk.fill()
    assert "the disk is full" in db.unwritable, "new faults are refused even if the WAL has room"
    assert [injection.id for injection in await journal.list_live()] == ["a"]

    small_disk.free()
    assert db.unwritable == ""
    await db.close()


async def test_read_only_folder_is_reported_unwritable(small_disk: SmallDisk) -> None:
    await create_journal(small_disk.folder, "a")
    await add_to_wal(small_disk.folder, "b")
    small_disk.read_only()
    db = await open_unwritable(small_disk.folder, "a", "b")
    assert db.unwritable
    await db.close()


async def test_unwritable_folder_without_a_database_can_be_opened(small_disk: SmallDisk) -> None:
    small_disk.read_only()
    await (await open_unwritable(small_disk.folder)).close()


async def test_locked_journal_can_still_be_read(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A revert needs the rows even if another process hangs with the file locked."""
    monkeypatch.setattr(connection, "BUSY_TIMEOUT_S", 0.05)
    monkeypatch.setattr(opening, "BUSY_TIMEOUT_S", 0.05)
    await create_journal(tmp_path, "a")
    hanging = sqlite3.connect(tmp_path / DATABASE_NAME, isolation_level=None)
    hanging.execute("PRAGMA locking_mode=EXCLUSIVE")
    hanging.execute("BEGIN EXCLUSIVE")
    db = await open_unwritable(tmp_path, "a")

    assert "locked" in db.unwritable
    hanging.close()
    assert await db.attach()
    await db.close()


async def test_revert_result_is_kept_until_it_can_be_written(small_disk: SmallDisk) -> None:
    """The process that reverted remembers it, and writes it as soon as there is room."""
    from console.model.fault import InjectionEvent

    await create_journal(small_disk.folder, "a")
    small_disk.fill()
    db = await Database.open_in(small_disk.folder)
    journal = Journal(db, "lab/1")
    (live,) = await journal.list_live()
    with pytest.raises(StorageError, match="the disk is full"):
        await journal.transition(live, InjectionEvent.RECOVERED, "put back")
    assert await journal.list_live() == []
    assert has_backlog(db)

    small_disk.free()
    assert await db.attach()

    await flush_backlogs(db)
    assert not has_backlog(db)
    assert await Journal(db, "lab/1").list_live() == []  # A new Journal knows only what is stored.
    await db.close()
