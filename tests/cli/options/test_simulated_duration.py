"""Test that `inject` ends a simulated fault on time, or on its abort condition."""

import json
import sqlite3
from contextlib import closing
from pathlib import Path

import pytest

from console.cli.main import run as run_command
from console.model.fault import DURATION_OVER
from tests.support.relaxed_timeouts import relax_deadlines


@pytest.mark.thorough
def test_fast_simulation_reverts_before_the_real_time_deadline(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    relax_deadlines(monkeypatch.setattr)  # A busy test host must not cause probe timeouts.
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))
    # Disable the real-time deadline, so that only simulated time can end the fault.
    monkeypatch.setattr("console.faults.revert.moment.read_boot_clock", lambda: 0.0)

    code = run_command(["inject", "pause", "tikv1", "--sim", "--watch", "--speed", "5", "--for", "10s", "--json"])

    assert code == 0
    (injection,) = json.loads(capsys.readouterr().out)
    assert injection["state"] == "reverted"

    with closing(sqlite3.connect(tmp_path / "console.db")) as db:
        assert DURATION_OVER in "".join(db.iterdump())  # the recorded reason for the revert


@pytest.mark.thorough
def test_relative_abort_condition_waits_for_the_baseline(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    relax_deadlines(monkeypatch.setattr)
    monkeypatch.setenv("CHAOS_CONSOLE_HOME", str(tmp_path))

    assert run_command(["inject", "pause", "tikv1", "30s", "--sim", "--abort-if", "throughput < 30%"]) == 1

    with closing(sqlite3.connect(tmp_path / "console.db")) as db:
        reverts = [row for row in db.iterdump() if "'revert'" in row]
    assert "throughput < 30%" in "".join(reverts)
