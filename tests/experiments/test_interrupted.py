"""Test a run whose process is killed in the middle: it is listed, and its fault is reverted."""

import json
import sqlite3
from pathlib import Path

import pytest
import yaml

from console.experiments.parser import parse_document
from console.experiments.validation import check_experiment
from console.model.exit_codes import ExitCode
from console.model.experiment import Experiment
from console.storage import Database, started_runs
from console.util.host_identity import ProcessIdentity, identify_this_process
from console.util.structs import replace

from .served import build_short_experiment, serve_cluster, wait_until

THIS_PROCESS = identify_this_process()


@pytest.mark.thorough
def test_a_killed_run_is_listed_and_reverted(tmp_path: Path) -> None:
    """After SIGKILL during the fault, the watchdog reverts it, and `experiment runs` says INTERRUPTED."""
    home, file = tmp_path / "state", tmp_path / "hang.yaml"
    file.write_text(yaml.safe_dump(build_short_experiment("infra-dependency-timeout", duration=60)))
    with serve_cluster(home) as runner:
        console = runner.start("experiment", "run", str(file), "--live")
        runner.kill_at(console, "injected")  # sends SIGKILL once this word is printed

        def list_states() -> list[str]:
            with sqlite3.connect(home / "console.db") as db:
                return [s for (s,) in db.execute("SELECT state FROM injections")]

        assert list_states() != ["reverted"]

        # The run is listed as interrupted, and has no report.
        code, output = runner.run("experiment", "runs", "--json")
        (listed,) = json.loads(output)
        assert code == ExitCode.OK
        assert listed["status"] == "INTERRUPTED"
        assert listed["folder"] == ""
        assert f"process {console.pid} exited before the run finished" in listed["why"]
        assert Path(listed["record"]).exists()

        code, output = runner.run("experiment", "report", listed["id"])
        assert code == ExitCode.NOT_RUN
        assert "INTERRUPTED" in output

        # The watchdog reverts the fault, and the cluster passes verification.
        wait_until(lambda: list_states() == ["reverted"], "end of the injection")
        code, output = runner.run("verify", listed["id"], "--json")
        verified = json.loads(output)

        assert verified["healthy"] is True, output

        checks = {check["check"]: check["passed"] for check in verified["checks"]}
        assert code == ExitCode.OK, output
        assert checks["injections"] is True, output
        assert checks["files"] is None, output  # skipped, because no report files were written
        assert checks["traces"] is True, output  # The fault left nothing behind.
        assert all(checks[name] for name in ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2"))


def load_short_experiment() -> Experiment:
    experiment = check_experiment(
        parse_document(yaml.safe_dump(build_short_experiment("domain-n-1", duration=5)).encode(), "x.yaml")
    )
    assert isinstance(experiment, Experiment)
    return experiment


@pytest.mark.parametrize(
    ("process", "alive", "status"),
    [
        pytest.param(THIS_PROCESS, True, "RUNNING", id="running"),
        pytest.param(replace(THIS_PROCESS, start="1"), False, "INTERRUPTED", id="PID reused"),
        pytest.param(replace(THIS_PROCESS, boot="another boot"), False, "INTERRUPTED", id="rebooted"),
        pytest.param(replace(THIS_PROCESS, pid=2**22 - 3, start=""), False, "INTERRUPTED", id="exited"),
    ],
)
async def test_run_status_follows_its_process(
    tmp_path: Path, process: ProcessIdentity, alive: bool, status: str
) -> None:
    """A process counts as alive only if its PID, start time and boot ID all match."""
    db = await Database.open(tmp_path / "console.db")
    location = started_runs.RunLocation("lab", "LIVE", "lab/1", "console 1", "")
    await started_runs.add_begun_run(db, "r1", load_short_experiment(), location, 1.0, "/nowhere")
    await db.execute("UPDATE runs_begun SET pid=?, process=?, boot=?", (process.pid, process.start, process.boot))
    (run,) = await started_runs.list_unfinished_runs(db)

    assert run.process.alive == alive
    assert run.status == status

    # A recorded failure ends the run, even if its process is alive.
    await started_runs.record_failure(db, "r1", "interrupted")
    (run,) = await started_runs.list_unfinished_runs(db)
    assert (run.status, run.why) == ("INTERRUPTED", "interrupted")
    assert run == await started_runs.find_begun_run(db, "r")  # by ID prefix
    await db.close()
