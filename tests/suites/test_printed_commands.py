"""Runs each task in the README, and then the commands that its result prints.

Tuning is slow, so it is covered by the run in tests/sim/test_tasks.py.
"""

import re
import shlex
from pathlib import Path

import pytest

from console.cli.main import run
from console.model.exit_codes import ExitCode

pytestmark = [pytest.mark.thorough, pytest.mark.timeout(900)]
README = (Path(__file__).parents[2] / "README.md").read_text()


def find_task(command):
    return re.search(rf"\| `(chaos-console {command} [^`]+)` \|", README)[1]


@pytest.fixture
def follow(capsys, monkeypatch):
    """Return a function that runs a command at 80 columns, and returns its output and the commands in it."""
    monkeypatch.setenv("COLUMNS", "80")

    def run_command(command, expected_code=ExitCode.OK):
        code = run(shlex.split(command)[1:])
        output = capsys.readouterr().out
        assert code == expected_code, output
        return output, re.findall(r"^\w* +(chaos-console .*)$", output, re.MULTILINE)

    return run_command


@pytest.mark.longest
def test_demo_leads_to_the_cluster_test(follow):
    _, commands = follow(find_task("demo") + " --auto")
    assert commands[-1] == find_task("cluster test")


@pytest.mark.longest
def test_fix_of_the_cluster_test_passes(follow):
    """Two scenarios suffice here, because tests/sim/test_tasks.py runs the full plan with and without the fix."""
    command = find_task("cluster test") + " --yes --only tidb-kill,tidb-pause"
    output, (_, fix) = follow(command, ExitCode.CHECK_FAILED)  # tests/sim/test_sign_off.py follows the replay.
    assert re.findall(r"^✖ (\S+)", output, re.MULTILINE) == ["tidb-pause"]
    output, (_, usage) = follow(fix + " --yes")
    assert "PASS   1 of 1 scenario met the 30s RTO" in output
    assert "--tiup" in follow(usage)[0]


@pytest.mark.longest
def test_fix_of_the_app_test_passes(follow):
    _, (report, _, *fixes) = follow(find_task("app test"), ExitCode.CHECK_FAILED)
    assert "hung until the revert" in follow(report)[0]
    assert ["PASS   2 of 2 scenarios" in follow(fix)[0] for fix in fixes] == [True, True]
