"""Test that shell completion offers the values that each command accepts, without heavy imports."""

import os
import subprocess
import sys
from pathlib import Path

import pytest

from console.cli.commands import completion
from console.demo.script import load_scripts
from console.extras.drills.drill import load_drills
from console.model.fault_types import FAULTS
from console.session import game_master
from console.sim.scenarios import load_scenarios

ROOT = Path(__file__).resolve().parents[3]


def complete_line(line: str) -> list[str]:
    """Return click's completions for the last word of a line: `plain,VALUE`, or `file,PREFIX` to complete a path."""
    env = {
        **os.environ,
        "PYTHONPATH": str(ROOT),
        "_CHAOS_CONSOLE_COMPLETE": "bash_complete",
        "COMP_WORDS": f"chaos-console {line}",
        "COMP_CWORD": str(len(f"chaos-console {line}".split(" ")) - 1),
    }
    result = subprocess.run([sys.executable, "-m", "console"], env=env, capture_output=True, text=True, check=False)
    assert result.stderr == ""
    return result.stdout.split()


def test_completions_match_accepted_values() -> None:
    assert completion.list_demo_scenarios() == list(load_scripts())
    assert completion.list_failure_modes() == list(load_scenarios())
    assert completion.list_drills() == list(load_drills())
    assert set(completion.list_kinds()) == {*FAULTS, game_master.GAME_MASTER}  # the pseudo-type for a secret fault


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("line", "values"),
    [
        ("demo --scenario store-p", ["plain,store-partition", "plain,store-pause"]),
        ("demo --scenario ./mi", ["file,./mi"]),
        ("inject pa", ["plain,pause", "plain,partition"]),
        ("inject kill pd-", ["plain,pd-leader", "plain,pd-follower"]),
        ("run --theme p", ["plain,projector"]),
        ("catalogue run al", ["plain,all"]),
        ("catalogue show store-paus", ["plain,store-paused"]),
        ("drill run dead", ["plain,dead-store"]),
    ],
)
def test_a_value_is_completed(line: str, values: list[str]) -> None:
    assert sorted(complete_line(line)) == sorted(values)
