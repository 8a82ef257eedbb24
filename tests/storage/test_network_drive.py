"""Test detecting a data directory on a network file system, and using its database safely.

SQLite's WAL mode needs shared memory, which does not work over a network, so the journal mode must be "delete".
"""

import asyncio
import os
import sqlite3
from pathlib import Path

import pytest

from console.storage import connection
from console.storage.database import Database
from console.storage.folder import find_network_type
from console.util.data_folder import DATABASE_FILE

MOUNTS = """\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw
40 22 0:40 / /home rw,relatime shared:20 - nfs4 files:/home rw,vers=4.2
41 40 8:2 / /home/ann/fast rw - xfs /dev/sdb1 rw
42 22 0:41 / /mnt/my\\040share rw - cifs //nas/share rw
43 22 0:42 / /mnt/ssh rw - fuse.sshfs ann@host:/ rw
44 22 0:43 / /mnt/over rw - nfs4 files:/over rw
45 44 0:44 / /mnt/over rw - tmpfs tmpfs rw
a line of another kind
"""


@pytest.mark.parametrize(
    ("folder", "kind"),
    [
        pytest.param("/var/lib", "", id="local"),
        pytest.param("/home/ann/state", "nfs4", id="below an NFS mount"),
        pytest.param("/home", "nfs4", id="the mount point"),
        pytest.param("/homes", "", id="only a similar name"),
        pytest.param("/home/ann/fast/state", "", id="local mount inside NFS"),
        pytest.param("/mnt/my share/x", "cifs", id="escaped space"),
        pytest.param("/mnt/ssh", "fuse.sshfs", id="FUSE"),
        pytest.param("/mnt/over/x", "", id="tmpfs mounted over NFS"),
    ],
)
def test_nearest_mount_determines_file_system_type(folder: str, kind: str, tmp_path: Path) -> None:
    mounts = tmp_path / "mountinfo"
    mounts.write_text(MOUNTS)
    assert find_network_type(Path(folder), mounts) == kind
    assert find_network_type(Path(folder), tmp_path / "nothing") == "", "only Linux has a mountinfo file"


@pytest.fixture
def on_nfs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(connection, "find_network_type", lambda _: "nfs4")


async def read_mode(db: Database) -> str:
    return str((await db.fetch_rows("PRAGMA journal_mode"))[0][0])


async def test_network_drive_uses_no_wal(tmp_path: Path, on_nfs: None) -> None:
    first, second = await Database.open_in(tmp_path), await Database.open_in(tmp_path)
    assert await read_mode(first) == "delete"

    async def add_rows(db: Database, name: str) -> None:
        for n in range(20):
            await db.execute("INSERT INTO damages VALUES (?, ?, 'x', '')", (n, name))  # Any table would do.
            await db.fetch_rows("SELECT * FROM damages")

    await asyncio.gather(add_rows(first, "a"), add_rows(second, "b"))
    assert len(await second.fetch_rows("SELECT * FROM damages")) == 40
    await first.close()
    await second.close()
    assert not {f"{DATABASE_FILE}-wal", f"{DATABASE_FILE}-shm"} & set(os.listdir(tmp_path))


async def test_wal_database_is_converted_once_it_is_unused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    older = await Database.open_in(tmp_path)
    assert await read_mode(older) == "wal"

    # The mode cannot change while `older` is open, so the second connection gets an in-memory copy.
    monkeypatch.setattr(connection, "find_network_type", lambda _: "nfs4")
    monkeypatch.setattr(connection, "BUSY_TIMEOUT_S", 0.05)
    db = await Database.open_in(tmp_path)
    assert "on a network drive (nfs4)" in db.unwritable

    await older.close()
    assert await db.attach()  # retries the file
    assert await read_mode(db) == "delete"
    await db.close()


def test_rebuild_removes_stale_sqlite_journal(tmp_path: Path) -> None:
    from console.storage.database import rebuild_database

    path = tmp_path / DATABASE_FILE
    sqlite3.connect(path).close()
    journal = tmp_path / f"{DATABASE_FILE}-journal"
    journal.write_bytes(b"of the damaged file")
    rebuild_database(path, "damaged")
    assert not journal.exists(), "SQLite would apply the stale journal to the new file"
