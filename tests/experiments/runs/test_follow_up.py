"""Test the generated CI script, and that a report reaches the outbox only if its mandatory gates pass."""

import asyncio
import subprocess
from pathlib import Path

import pytest

from console.experiments.runs.follow_up import SHARED_FILES, build_ci_script, copy_to_outbox
from console.model.experiment import GateResult, Run
from console.util.structs import replace
from tests.experiments.fake_world import FakeWorld, run_experiment


@pytest.fixture
def run() -> Run:
    """A finished run on a mock cluster. Its gates are the pass/fail checks on the run itself, such as its rollback."""
    return asyncio.run(run_experiment(FakeWorld()))


def test_ci_script_propagates_exit_code(run: Run, tmp_path: Path) -> None:
    """A mock command echoes its arguments. A newline in the title must not add a line to the script."""
    mock_command = tmp_path / "chaos-console"
    mock_command.write_text('#!/bin/sh\necho "$@"\nexit 1\n')
    mock_command.chmod(0o755)
    experiment = replace(run.experiment, title="a\nrm -rf /")
    script = build_ci_script(
        replace(run, experiment=experiment, rerun_command="chaos-console experiment run 'my file.yaml' --sim")
    )
    env = {"PATH": f"{tmp_path}:/usr/bin:/bin"}
    process = subprocess.run(["/bin/sh"], input=script, env=env, capture_output=True, text=True, check=False)

    assert (process.returncode, process.stdout) == (1, "experiment run my file.yaml --sim\n")
    assert "\nrm" not in script

    # Without the mock on PATH, the script says what is missing.
    bare = {"PATH": "/usr/bin:/bin"}
    not_installed = subprocess.run(["/bin/sh"], input=script, env=bare, capture_output=True, text=True, check=False)
    assert (not_installed.returncode, not_installed.stderr) == (127, "chaos-console is not installed\n")


def test_only_reports_with_passed_gates_reach_the_outbox(run: Run, tmp_path: Path) -> None:
    folder = tmp_path / "experiments" / run.id
    folder.mkdir(parents=True)
    for name in SHARED_FILES:
        (folder / name).write_text(name)
    failed_run = replace(run, gates=(GateResult("rollback", mandatory=True, passed=False, message="it is not back"),))

    assert not copy_to_outbox(failed_run, folder, tmp_path / "outbox")
    assert not copy_to_outbox(replace(run, gates=()), folder, tmp_path / "outbox"), "an unchecked run has not passed"
    assert not (tmp_path / "outbox").exists()

    passed_run = replace(
        run,
        gates=(
            GateResult("rollback", mandatory=True, passed=True, message=""),
            GateResult("other", mandatory=False, passed=False, message=""),
        ),
    )
    assert copy_to_outbox(passed_run, folder, tmp_path / "outbox")
    assert {p.name for p in (tmp_path / "outbox" / run.id).iterdir()} == set(SHARED_FILES)
