"""A console waits for its watchdog: one that gives way is followed by another, one that fails is an error."""

from __future__ import annotations

import asyncio
import os
import subprocess
import sys
from pathlib import Path

import pytest

from console.faults import watchdog, watchdog_process
from console.storage import Database
from console.storage.leases import acquire_lease

from .journal_file import find_watchdog


async def _ensure_running(db: Database) -> None:
    await watchdog.ensure_watchdog_running(db, db.path, "unix:///nowhere", "lab", "lab")


async def test_another_one_is_started_after_one_that_gave_way(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The first one finds the lease of a watchdog that is about to end, and ends too."""
    db = await Database.open(tmp_path / "console.db")
    loop = asyncio.get_running_loop()
    started: list[subprocess.Popen[bytes]] = []

    def spawn(*_: object) -> subprocess.Popen[bytes]:
        if started:
            taking = acquire_lease(db, "lab", watchdog.WATCHDOG_LEASE, "watchdog", 60)
            assert asyncio.run_coroutine_threadsafe(taking, loop).result() is None
        started.append(subprocess.Popen([sys.executable, "-c", ""]))
        return started[-1]

    monkeypatch.setattr(watchdog, "spawn_watchdog", spawn)
    await _ensure_running(db)
    await db.close()
    assert len(started) == 2


async def test_one_that_fails_is_an_error_at_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The message has the exit code and the place of the log."""
    db = await Database.open(tmp_path / "console.db")
    failing = [sys.executable, "-c", "raise SystemExit(3)"]
    monkeypatch.setattr(watchdog, "spawn_watchdog", lambda *_: subprocess.Popen(failing))
    with pytest.raises(OSError, match=r"the watchdog ended with code 3; see .*watchdog\.log"):
        await _ensure_running(db)
    await db.close()


@pytest.mark.thorough
async def test_one_that_stands_by_takes_the_lab(tmp_path: Path) -> None:
    db = await Database.open(tmp_path / "console.db")
    with watchdog_process.keep_watchdog_ready(db.path):
        (process,) = watchdog_process._spare_watchdogs
        await _ensure_running(db)
    await db.close()
    assert find_watchdog(db.path) == process.pid
    assert os.readlink(f"/proc/{process.pid}/fd/2") == str(tmp_path / "watchdog.log")
    process.terminate()
    assert process.wait() == 0


def test_one_that_gets_no_lab_is_ended(tmp_path: Path) -> None:
    with watchdog_process.keep_watchdog_ready(tmp_path / "console.db"):
        (process,) = watchdog_process._spare_watchdogs
    assert process.returncode is not None


@pytest.mark.thorough
def test_one_whose_command_dies_ends_by_itself(tmp_path: Path) -> None:
    with watchdog_process.keep_watchdog_ready(tmp_path / "console.db"):
        (process,) = watchdog_process._spare_watchdogs
        process.stdin.close()
        assert process.wait() == 2
    assert not (tmp_path / "console.db").exists()
