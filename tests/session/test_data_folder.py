"""Test that the console follows no symlink out of its data or temporary directory.

An autouse fixture points `get_state_dir()`, the data directory, to a path in `tmp_path` that does not exist yet.
"""

import asyncio
import logging
import os
import socket
import tempfile
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

import pytest

from console import log
from console.cli.console_screen import save_theme
from console.cli.main import run
from console.faults import watchdog
from console.session.diagnosis.diagnoser import save_tool_calls
from console.session.history.flight_recorder import Recording
from console.settings import get_state_dir
from console.sim.server import _remove_leftovers
from console.storage import Database, StorageError


def start_record() -> None:
    Recording(get_state_dir() / "records", "lab", {}, megabytes=1)


def start_log() -> None:
    root = logging.getLogger()
    before = root.handlers[:]
    root.handlers.clear()
    try:
        log.start_logging(get_state_dir())
    finally:
        root.handlers[:] = before


def open_database_file() -> None:
    asyncio.run(Database.open_in(get_state_dir()))


# Each entry of the data directory, and a call that writes to it.
WRITERS: dict[str, Callable[[], object]] = {
    "records": start_record,
    "console.log": start_log,
    "console.db": open_database_file,
    "console.db-wal": open_database_file,
    "console.db-shm": open_database_file,
    "watchdog.log": lambda: watchdog.spawn_watchdog(get_state_dir() / "console.db", "unix:///x", "x", "x"),
    "theme": lambda: save_theme("dark"),
    "backups": lambda: run(["backup"]),
    "prompt-x-looks.json": lambda: save_tool_calls(get_state_dir(), "x", []),
}
DIRECTORIES = ("records", "backups")  # The other entries are files.


@pytest.mark.parametrize("name", WRITERS)
@pytest.mark.parametrize("target_exists", [True, False], ids=["existing target", "dangling link"])
def test_symlinks_in_the_data_directory_are_not_followed(tmp_path: Path, name: str, target_exists: bool) -> None:
    outside = tmp_path / "outside"
    if target_exists and name in DIRECTORIES:
        outside.mkdir()
    elif target_exists:
        outside.write_text("theirs")
    get_state_dir().mkdir()
    (get_state_dir() / name).symlink_to(outside)
    with suppress(OSError, StorageError):  # A writer may fail, but must leave the link's target untouched.
        WRITERS[name]()

    assert outside.exists() == target_exists
    if outside.is_dir():
        assert list(outside.iterdir()) == []
    elif target_exists:
        assert outside.read_text() == "theirs"


def test_simulation_removes_only_its_own_files(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The cleanup deletes `chaos-sim-*` directories with a stale socket, unless either of the two is a symlink."""
    with tempfile.TemporaryDirectory(dir="/tmp") as short:  # the path of a socket must be short
        temporary, foreign_directory = Path(short, "t"), Path(short, "theirs")
        monkeypatch.setattr(tempfile, "tempdir", str(temporary))
        for folder in (foreign_directory, temporary / "chaos-sim-dead"):
            folder.mkdir(parents=True)
            with socket.socket(socket.AF_UNIX) as stale_socket:
                stale_socket.bind(os.fspath(folder / "docker.sock"))
        (temporary / "chaos-sim-link").symlink_to(foreign_directory)
        (temporary / "chaos-sim-inner").mkdir()
        (temporary / "chaos-sim-inner" / "docker.sock").symlink_to(foreign_directory / "docker.sock")

        _remove_leftovers()
        assert (foreign_directory / "docker.sock").exists()
        assert not (temporary / "chaos-sim-dead").exists()
        assert (temporary / "chaos-sim-inner" / "docker.sock").is_symlink()


def test_cleanup_ignores_a_simulator_that_exits_meanwhile(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    exiting = tmp_path / "chaos-sim-exiting"
    exiting.mkdir()
    scandir = os.scandir

    def remove_before_listing(path):
        if Path(path) == exiting:
            exiting.rmdir()
        return scandir(path)

    with monkeypatch.context() as patch:
        patch.setattr(tempfile, "tempdir", str(tmp_path))
        patch.setattr(os, "scandir", remove_before_listing)
        _remove_leftovers()
    assert not exiting.exists()


@pytest.mark.thorough
def test_doctor_warns_about_directory_writable_by_others(capsys: pytest.CaptureFixture[str]) -> None:
    """Whoever can write the journal decides how a fault is reverted."""
    get_state_dir().mkdir(mode=0o700)
    for mode, is_warned in ((0o700, False), (0o770, True), (0o703, True), (0o755, False)):
        get_state_dir().chmod(mode)
        run(["doctor", "--docker-host", "unix:///nowhere"])
        assert ("writable by other users" in capsys.readouterr().out) == is_warned, oct(mode)
