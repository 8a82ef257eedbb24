"""Test the released `chaos` command on the console's files: they are valid, and use its guard, journal and watchdog."""

import asyncio
import json
import os
import sqlite3
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from console.experiments import library
from console.sim.server import SimServer

ROOT = Path(__file__).parents[2]
CHAOS_COMMAND = Path(sys.executable).parent / "chaos"


@pytest.fixture
def cluster(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Iterator[SimServer]:
    """A simulated cluster where the docker CLI would find it, and a state directory of its own."""
    server = SimServer(seed=3, speed=5, warmup=60)
    monkeypatch.setenv("DOCKER_HOST", server.start().docker_host)
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    yield server
    server.close()


@pytest.mark.thorough
def test_every_file_is_valid_for_chaos_toolkit(monkeypatch: pytest.MonkeyPatch) -> None:
    """Chaos Toolkit's own check imports every provider and validates every argument."""
    from chaoslib.experiment import ensure_experiment_is_valid, load_experiment

    for path in library.list_files():
        ensure_experiment_is_valid(load_experiment(str(path)))


def test_discovery_lists_actions_and_probes() -> None:
    from console.experiments import chaostoolkit

    found = chaostoolkit.discover()
    names = {activity["name"] for activity in found["activities"]}
    assert {"inject", "revert_all", "stores_up", "throughput", "coverage_percent"} <= names


async def run_chaos(*args: str, cwd: Path) -> tuple[int, str]:
    process = await asyncio.create_subprocess_exec(
        str(CHAOS_COMMAND),
        "--no-version-check",
        *args,
        cwd=cwd,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.STDOUT,
    )
    out, _ = await process.communicate()
    return process.returncode or 0, out.decode()


@pytest.mark.longest
async def test_chaos_run_goes_through_our_journal(cluster: SimServer, tmp_path: Path) -> None:
    """`chaos run` checks the steady state before and after, and its fault is in the console's journal, reverted."""
    path = library.find_experiment("tier-control-plane")  # one action, which stops a PD follower, and one rollback
    assert path is not None
    code, output = await run_chaos("run", "--journal-path", str(tmp_path / "journal.json"), str(path), cwd=tmp_path)
    assert code == 0, output

    journal = json.loads((tmp_path / "journal.json").read_text())
    assert journal["status"] == "completed"
    assert journal["deviated"] is False
    assert [r["status"] for r in (*journal["run"], *journal["rollbacks"])] == ["succeeded", "succeeded"]

    with sqlite3.connect(Path(os.environ["CHAOS_CONSOLE_HOME"]) / "console.db") as db:
        assert db.execute("SELECT kind, state FROM injections").fetchall() == [("stop", "reverted")]


@pytest.mark.longest
def test_guard_refusal_fails_the_activity(cluster: SimServer) -> None:
    """Stopping all three PD members exceeds the default limit of one target, so there is nothing to revert."""
    from chaoslib.exceptions import ActivityFailed

    from console.experiments.chaostoolkit.actions import inject, revert_all

    with pytest.raises(ActivityFailed, match="BLAST_RADIUS"):
        inject("stop", "all-pd", duration=10)
    assert revert_all() == []
