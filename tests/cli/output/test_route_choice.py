"""Test which routes get the report of a run."""

import json
from types import SimpleNamespace

from console.cli.commands.experiments.experiment import load_experiment
from console.cli.output.result_output import send_run_report
from console.model.experiment import GateResult, Run, Status
from console.model.fault import Outcome
from console.settings import AlertRoute


def send_to_files(folder, *, gate_passed):
    """Return the delivery messages. `broken` points to a directory, and `pager` does not subscribe to runs."""
    routes = [
        AlertRoute(name="broken", to=f"file:{folder}", sources=["runs"]),
        AlertRoute(name="lead", to=f"file:{folder}/lead", sources=["runs"]),
        AlertRoute(name="pager", to=f"file:{folder}/pager"),
    ]
    gates = (GateResult("Rollback Complete", mandatory=True, passed=gate_passed, message=""),)
    run = Run(
        id="r1",
        experiment=load_experiment("tier-client"),  # titled "Tier failure: client"
        status=Status.CONFIRMED,
        rollback=Outcome.COMPLETE,
        why="held",
        project="lab",
        mode="LIVE",
        began_wall=0,
        ended_wall=1,
        gates=gates,
    )
    return send_run_report(run, SimpleNamespace(home=folder, settings=SimpleNamespace(alerts=routes)))


def test_a_failing_route_does_not_keep_the_report_from_the_next(tmp_path):
    failure, success = send_to_files(tmp_path, gate_passed=True)
    assert failure.startswith("failed to send the report to broken: ")
    assert success == "the report was sent to lead"
    assert json.loads((tmp_path / "lead").read_text())["title"] == "HYPOTHESIS_CONFIRMED: Tier failure: client"
    assert not (tmp_path / "pager").exists()


def test_report_with_a_failed_gate_is_not_sent(tmp_path):
    _, lead_message = send_to_files(tmp_path, gate_passed=False)
    assert "a mandatory gate did not pass" in lead_message
    assert not (tmp_path / "lead").exists()
