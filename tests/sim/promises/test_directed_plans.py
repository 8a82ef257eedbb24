"""Plant a false PASS in the console, and check that the default seeds find it."""

import os
import subprocess
import sys

import pytest

LATE_RECOVERY_PASSES = """
from console.suites.cluster import trial
build = trial.ScenarioEvidence
trial.ScenarioEvidence = lambda **fields: build(**{**fields, "rto_s": fields["rto_s"] + 10})
"""
LENIENT_RECOVERY_CHECK = """
import dataclasses
from console.suites.cluster import checks
check = checks._check_failover
checks._check_failover = lambda evidence: check(dataclasses.replace(evidence, rto_s=evidence.rto_s + 10))
"""
HUNG_REQUEST_PASSES = """
from console.suites.cluster import checks
checks._check_hung_requests = checks._check_transactions
"""
SEARCH = """
from tests.sim.promises.__main__ import find_violations, generate_directed_plans, preload_console, run_plans
preload_console()
for plan, history in run_plans(generate_directed_plans({seed})):
    print(*find_violations(history, plan.setup))
"""


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("bug", "seed", "checker"),
    [
        (LATE_RECOVERY_PASSES, 40, "check_near_misses check_recovery_bounds"),
        (LENIENT_RECOVERY_CHECK, 40, "check_recovery_bounds"),
        (HUNG_REQUEST_PASSES, 60, "check_long_disruptions"),
    ],
    ids=["late recovery", "lenient recovery check", "hung request"],
)
def test_planted_false_pass_is_found(bug: str, seed: int, checker: str) -> None:
    command = [sys.executable, "-c", bug + SEARCH.format(seed=seed)]
    environment = {**os.environ, "PYTHONHASHSEED": "0"}
    result = subprocess.run(command, check=True, capture_output=True, text=True, env=environment)
    assert result.stdout.split() == checker.split()
