"""Run each written plan against the console. A simulation changes its process for good, so each gets a new one."""

import os
import re
import subprocess
import sys

import pytest

from .written_plans import PLANS


@pytest.mark.thorough
@pytest.mark.parametrize("name", PLANS)
def test_written_plan_keeps_the_promises(name: str) -> None:
    command = [sys.executable, "-m", "tests.sim.promises.written_plans", name]
    subprocess.run(command, check=True, env={**os.environ, "PYTHONHASHSEED": "0"})


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("condition", "counts", "violation"),
    [
        pytest.param("True", "successes=1", r"not told that billing is down since \S+", id="names nobody"),
        pytest.param(
            "count(*args).successes > 60",
            "errors={'1142': 5}",
            r"wrongly told that \w+ is down",
            id="names a served app",
        ),
    ],
)
def test_planted_bug_in_counting_apps_is_found(condition: str, counts: str, violation: str) -> None:
    code = (
        "from console.tidb import app_counter\n"
        "from tests.sim.promises.written_plans import main\n"
        "count = app_counter._sum_tallies\n"
        f"app_counter._sum_tallies = lambda *args: app_counter.AppCounts({counts}) if {condition} else count(*args)\n"
        "main(['one-app-fails-as-another-stops'])"
    )
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    result = subprocess.run([sys.executable, "-c", code], check=True, capture_output=True, text=True, env=environment)
    assert re.search(f"check_down_apps: oncall was {violation} in model", result.stdout)
