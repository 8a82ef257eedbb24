"""Test that the command of `--during` is out of the terminal's reach, and that its logs are bounded."""

import fcntl
import os
from pathlib import Path

import pytest

from console.suites.cluster import detached_command
from console.suites.cluster.detached_command import MAX_LOGS, start_detached
from console.workloads.tools.load_command import LoadCommand


def run_to_end(command: str, folder: Path) -> str:
    """Run a command that must succeed, and return its log."""
    process, path = start_detached(LoadCommand(command), folder)
    assert os.getsid(process.pid) != os.getsid(0)
    assert process.wait(30) == 0
    with open(path) as log:
        fcntl.flock(log, fcntl.LOCK_EX)  # Waits for the writer.
        return log.read()


def test_command_is_out_of_reach_of_the_terminal(tmp_path: Path) -> None:
    """Its own session shields it from Ctrl+C. Its stdin is empty, so `cat` returns immediately."""
    assert run_to_end("sh -c 'cat; echo done; echo error >&2'", tmp_path) == "done\nerror\n"


def test_large_log_keeps_its_end(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(detached_command, "MAX_LOG_BYTES", 1000)
    text = run_to_end("seq 100000", tmp_path)
    assert len(text) <= 1000
    assert text.startswith("[earlier output was dropped]\n")
    assert text.endswith("\n99999\n100000\n")


def test_old_logs_are_deleted_but_results_and_active_logs_are_kept(tmp_path: Path) -> None:
    names = ["report.html", "during-active.log", *(f"during-{number}.log" for number in range(MAX_LOGS))]
    for age, name in enumerate(names):
        (tmp_path / name).touch()
        os.utime(tmp_path / name, (age, age))
    with (tmp_path / "during-active.log").open() as active:
        fcntl.flock(active, fcntl.LOCK_EX)
        run_to_end("true", tmp_path)
    assert set(names).difference(os.listdir(tmp_path)) == {"during-0.log"}
