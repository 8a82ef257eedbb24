"""Pin the JSON, JUnit and exit codes of `app test` and `experiment rehearse`. New JSON keys are allowed."""

import json
from pathlib import Path
from unittest.mock import AsyncMock
from xml.etree import ElementTree as ET

import pytest

from console.cli.commands import app
from console.cli.commands.experiments import rehearse
from console.cli.main import run
from console.model.exit_codes import ExitCode
from console.session.simulation.world_lab import WorldLab

from .virtual_commands import break_server_start, use_virtual_time

pytestmark = pytest.mark.thorough

APP_KEYS = "project mode application result data regions tables probe_uses_cluster faults advice record exit_code"
FAULT_KEYS = """
    fault verdict reason target began_wall reverted_s cluster_back_s application_back_s lag_s stalls error panics output
    control refused rollback run error_kind control_output data probe_uses_cluster logs hung_s driver has_missed_app
    longest_stall_s result
"""
STEP_KEYS = "step what targets undo said outcome refused"


@pytest.mark.parametrize(
    ("url", "fault", "code", "overall", "values", "junit_tags"),
    [
        ("sim:healthy", "pd-leader-transfer", ExitCode.OK, "PASS", ("PASS", "survived", "COMPLETE"), []),
        (
            "sim:stuck",
            "pd-leader-pause",
            ExitCode.CHECK_FAILED,
            "FAIL",
            ("FAIL", "only after the revert", "COMPLETE"),
            ["failure"],
        ),
        ("sim:healthy", "store-kill", ExitCode.ROLLBACK, "FAIL", ("ERROR", "not judged", "FAILED"), ["error"]),
        ("sim:healthy", "tidb-kill", ExitCode.REFUSED, "INCONCLUSIVE", ("SKIP", "not played", "COMPLETE"), ["skipped"]),
    ],
    ids=["app survives", "app without a PD timeout hangs", "revert fails", "cluster has no TiDB to kill"],
)
def test_app_test_output(tmp_path: Path, monkeypatch, capsys, *, url, fault, code, overall, values, junit_tags) -> None:
    use_virtual_time(monkeypatch, app)
    break_server_start(monkeypatch)  # This affects only store-kill, whose revert has to start the server.
    junit = tmp_path / "junit.xml"

    exit_code = run(["app", "test", "--sim", "--url", url, "--only", fault, "--json", "--junit", str(junit)])

    report = json.loads(capsys.readouterr().out)
    (row,) = report["faults"]
    assert report.keys() >= set(APP_KEYS.split())
    assert row.keys() >= set(FAULT_KEYS.split())
    assert exit_code == code
    assert report["exit_code"] == code
    assert report["result"] == overall
    assert (row["result"], row["verdict"], row["rollback"]) == values
    assert report["data"] == {"status": "not checked", "first_failed_after": None, "output": []}

    verdict, *others = ET.parse(junit).iter("testcase")
    assert verdict.get("classname") == fault
    assert verdict.get("name") == "verdict"
    assert [child.tag for child in verdict if child.tag != "system-out"] == junit_tags

    # A fault that ran adds a JUnit case per criterion. Otherwise, one case reports why nothing ran.
    names = ["app_lag <= 10 s", "verify_failures = 0"] if row["run"] else ["runs to completion"]
    assert [case.get("name") for case in others] == names


@pytest.mark.parametrize(
    ("options", "can_revert", "code", "outcome"),
    [
        pytest.param([], True, ExitCode.OK, "COMPLETE", id="reverted"),
        pytest.param([], False, ExitCode.ROLLBACK, "FAILED", id="revert fails"),
        pytest.param(["--dry"], True, ExitCode.OK, None, id="dry run reverts nothing"),
    ],
)
def test_rehearsal_output(monkeypatch, capsys, options, can_revert, code, outcome) -> None:
    use_virtual_time(monkeypatch, rehearse)
    monkeypatch.setattr(WorldLab, "take_snapshot", AsyncMock(return_value={}))  # The idempotency check sees no change.
    if not can_revert:
        break_server_start(monkeypatch)

    exit_code = run(["experiment", "rehearse", "domain-n-1", "--sim", "--json", *options])

    (step,) = json.loads(capsys.readouterr().out)

    assert step.keys() >= set(STEP_KEYS.split())
    assert exit_code == code
    assert step["outcome"] == outcome
    assert step["refused"] is None
    assert len(step["targets"]) == 1  # domain-n-1 kills one store.
