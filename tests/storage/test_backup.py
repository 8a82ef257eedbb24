"""Test backups and exports: a complete, private copy while others write, and data without secrets.

The commands run on an empty temporary data directory, which an autouse fixture sets up.
"""

import asyncio
import json
import os
import sqlite3
import stat
from pathlib import Path

import pytest

from console.cli.main import run as command
from console.model.exit_codes import ExitCode
from console.model.fault import Injection, Target
from console.settings import get_state_dir
from console.storage import Database, StorageError, backup
from console.storage.audit_log import audit
from console.storage.backup import EXPORTED_TABLES, back_up
from console.storage.database import open_database
from console.storage.journal import Journal

from .builders import export_tables


def build_injection() -> Injection:
    undo = {"env": ["PATH=/bin", "DB_PASSWORD=hunter2hunter2"], "auth": {"token": "abcdef123456"}}
    return Injection("a1", "lab/1", "kill", (Target("tikv1", "c1", "lab-tikv1-1", "x"),), undo=undo, owner="console x")


async def test_backup_is_complete_private_and_never_overwrites(tmp_path: Path) -> None:
    """The copy is one file, although another connection has the database open and writes to it (WAL)."""
    db = await Database.open(tmp_path / "console.db")
    await Journal(db, "lab/1").begin(build_injection())

    with pytest.raises(StorageError, match="no such directory"):
        await back_up(db, tmp_path / "nowhere" / "copy.db")

    target = tmp_path / "new" / "copy.db"
    target.parent.mkdir()
    assert await back_up(db, target) > 0  # the size of the copy
    assert stat.S_IMODE(os.stat(target).st_mode) == 0o600
    assert [path.name for path in target.parent.iterdir()] == ["copy.db"]

    # The copy has the earlier injection, but not a later write.
    await audit.append(db, "ann", "later", {})
    with sqlite3.connect(target) as copy:
        assert copy.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
        assert copy.execute("SELECT id, state FROM injections").fetchall() == [("a1", "intent")]  # its initial state
        assert copy.execute("SELECT COUNT(*) FROM audit").fetchall() == [(0,)]

    with pytest.raises(StorageError, match="refusing to overwrite"):
        await back_up(db, target)

    restored = await Database.open(target)
    assert len(await Journal(restored, "lab/1").list_live()) == 1
    await restored.close()
    await db.close()


async def test_export_has_all_tables_and_no_secret(tmp_path: Path) -> None:
    db = await Database.open(tmp_path / "console.db")
    await Journal(db, "lab/1").begin(build_injection())
    await audit.append(db, "ann", "note", {"why": "x"})
    data = await export_tables(db)
    assert set(data) == set(EXPORTED_TABLES)
    assert data["injections"][0]["undo"]["env"] == ["PATH=/bin", "DB_PASSWORD=[redacted]"]
    text = json.dumps(data)
    assert "hunter2" not in text
    assert "abcdef123456" not in text

    tables = {row["name"] for row in await db.fetch_rows("SELECT name FROM sqlite_master WHERE type = 'table'")}
    tables = {t for t in tables if not t.startswith("search_")}  # rebuilt from the other tables
    assert tables - set(EXPORTED_TABLES) == {"leases", "lease_hosts", "receipts"}, (
        "a new table is either exported or left out on purpose"
    )
    await db.close()


def test_backup_command_writes_once(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    copy = tmp_path / "copy.db"
    assert command(["backup", str(copy)]) == ExitCode.OK
    assert command(["backup", str(copy)]) == ExitCode.USAGE
    assert "refusing to overwrite" in capsys.readouterr().err


def test_backup_command_has_a_default_path(capsys: pytest.CaptureFixture[str]) -> None:
    assert command(["backup"]) == ExitCode.OK
    assert "backups/console-" in capsys.readouterr().out


def test_export_command_writes_a_private_file_once(tmp_path: Path) -> None:
    export_file = tmp_path / "all.json"
    assert command(["export", "--out", str(export_file)]) == ExitCode.OK
    assert stat.S_IMODE(os.stat(export_file).st_mode) == 0o600
    assert set(EXPORTED_TABLES) < set(json.loads(export_file.read_text()))
    assert command(["export", "--out", str(export_file)]) == ExitCode.USAGE


@pytest.mark.thorough
def test_export_in_pages_is_one_indented_document(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    notes = ["é", "重启", "password=hunter2", "pass\x1b[0mword=hunter3", "last"]

    async def add_rows() -> None:
        async with open_database(get_state_dir()) as db:
            await Journal(db, "lab/1").begin(build_injection())
            for note in notes:
                await db.execute("INSERT INTO damages VALUES (1e-7, '', ?, '')", (note,))

    asyncio.run(add_rows())
    monkeypatch.setattr(backup, "PAGE_ROWS", 2)
    assert command(["export"]) == ExitCode.OK
    text = capsys.readouterr().out
    assert text == json.dumps(json.loads(text), indent=2) + "\n"
    assert [row["said"] for row in json.loads(text)["damages"]] == [*notes[:2], *["password=[redacted]"] * 2, "last"]

    assert command(["export", "--out", str(tmp_path / "all.json")]) == ExitCode.OK
    assert "0 campaigns, 0 campaign_items, 5 damages" in capsys.readouterr().out


def test_failed_export_leaves_no_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("console.cli.commands.backup.EXPORTED_TABLES", ("labs", "missing"))
    assert command(["export", "--out", str(tmp_path / "all.json")]) == ExitCode.NOT_RUN
    assert not (tmp_path / "all.json").exists()


def test_export_command_prints_json_by_default(capsys: pytest.CaptureFixture[str]) -> None:
    assert command(["export"]) == ExitCode.OK
    assert json.loads(capsys.readouterr().out)["runs"] == []
