"""Test watchdog startup: retries, failures and process lifetime.

The watchdog is a separate process that reverts faults if the console dies. It counts as running once it holds its lease
in the database.
"""

import asyncio
import os
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

import psutil
import pytest

from console.faults import watchdog
from console.faults.revert import watchdog_process
from console.storage import Database
from console.storage.leases import acquire_lease
from tests.faults.journal_file import find_watchdog


async def _ensure_running(db: Database) -> None:
    await watchdog.ensure_watchdog_running(db, db.path, "unix:///nowhere", "lab", "lab")


async def test_new_watchdog_starts_after_one_that_yielded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Exit code 0 means that a watchdog yielded to one that was about to exit, so another must be started."""
    db = await Database.open(tmp_path / "console.db")
    loop = asyncio.get_running_loop()
    started: list[subprocess.Popen[bytes]] = []

    def spawn(*_: object) -> subprocess.Popen[bytes]:
        """Start a process that exits immediately. The second call also takes the lease, as a real watchdog would."""
        if started:
            acquire = acquire_lease(db, "lab", watchdog.WATCHDOG_LEASE, holder="watchdog", seconds=60)
            assert asyncio.run_coroutine_threadsafe(acquire, loop).result() is None
        started.append(subprocess.Popen([sys.executable, "-c", ""]))
        return started[-1]

    monkeypatch.setattr(watchdog, "spawn_watchdog", spawn)
    await _ensure_running(db)
    await db.close()
    assert len(started) == 2


async def test_watchdog_start_failure_raises(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The message includes the exit code and the log path."""
    db = await Database.open(tmp_path / "console.db")
    failing = [sys.executable, "-c", "raise SystemExit(3)"]
    monkeypatch.setattr(watchdog, "spawn_watchdog", lambda *_: subprocess.Popen(failing))
    with pytest.raises(OSError, match=r"the watchdog exited with code 3; see .*watchdog\.log"):
        await _ensure_running(db)
    await db.close()


FORKING_COMMAND = """
import asyncio, os, sys
from pathlib import Path
from console.faults import watchdog
from console.faults.revert import watchdog_process
from console.storage import Database

async def hand_over():
    db = await Database.open(Path(sys.argv[1]))
    await watchdog.ensure_watchdog_running(db, db.path, "unix:///nowhere", "lab", "lab")
    await db.close()

with watchdog_process.keep_watchdog_ready(watchdog.main):
    print(*(each.pid for each in watchdog_process._standby), flush=True)
    if "hand over" in sys.argv:
        asyncio.run(hand_over())
    if "die" in sys.argv:
        os.killpg(0, 9)
"""


def fork_watchdog(database: Path, *steps: str) -> int:
    """Run a command that forks a standby watchdog, and return the watchdog's PID.

    The step "hand over" gives it a lab to watch. The step "die" sends SIGKILL to the command's process group.
    """
    command = [sys.executable, "-c", FORKING_COMMAND, str(database), *steps]
    return int(subprocess.run(command, stdout=subprocess.PIPE, start_new_session=True, check=False).stdout)


def wait_until_ended(pid: int) -> None:
    with suppress(psutil.NoSuchProcess):
        while psutil.Process(pid).status() != psutil.STATUS_ZOMBIE:
            time.sleep(0.05)


@pytest.mark.thorough
@pytest.mark.skipif(sys.platform != "linux", reason="a watchdog is forked only on Linux")
class TestForkedWatchdog:
    def test_watchdog_outlives_the_killed_process_group(self, tmp_path: Path) -> None:
        pid = fork_watchdog(tmp_path / "console.db", "hand over", "die")
        process = psutil.Process(pid)
        assert find_watchdog(tmp_path / "console.db") == pid
        # It is fully detached. Its own process title keeps `killall chaos-console` from matching it.
        assert process.cmdline()[0].split()[0] == watchdog_process.MODULE
        assert process.cwd() == "/"
        assert os.getsid(pid) == pid
        assert os.readlink(f"/proc/{pid}/fd/2") == str(tmp_path / "watchdog.log")

        process.terminate()
        wait_until_ended(pid)
        assert (tmp_path / "watchdog.log").read_text() == ""

    @pytest.mark.parametrize("variable", ["RUNNER_TRACKING_ID", "JENKINS_NODE_COOKIE"])
    def test_ci_runner_does_not_count_the_watchdog_as_part_of_its_job(self, tmp_path: Path, variable: str) -> None:
        command = [sys.executable, "-c", FORKING_COMMAND, str(tmp_path / "console.db"), "hand over"]
        subprocess.run(command, stdout=subprocess.DEVNULL, env={**os.environ, variable: "job-7"}, check=True)
        process = psutil.Process(find_watchdog(tmp_path / "console.db"))
        initial_environment = process.environ()
        process.terminate()
        wait_until_ended(process.pid)
        assert "PATH" in initial_environment
        assert variable not in initial_environment

    @pytest.mark.parametrize("steps", [(), ("die",)], ids=["command exits", "command is killed"])
    def test_watchdog_without_a_lab_ends(self, tmp_path: Path, steps: tuple[str, ...]) -> None:
        wait_until_ended(fork_watchdog(tmp_path / "console.db", *steps))
        assert not (tmp_path / "console.db").exists()
