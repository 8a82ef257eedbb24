"""Run each written plan against the console. A simulation changes its process for good, so each gets a new one."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from .written_plans import PLANS


@pytest.mark.thorough
@pytest.mark.parametrize("name", PLANS)
def test_mishap_keeps_the_promises(name: str) -> None:
    command = [sys.executable, "-m", "tests.sim.promises.written_plans", name]
    subprocess.run(command, check=True, env={**os.environ, "PYTHONHASHSEED": "0"})
