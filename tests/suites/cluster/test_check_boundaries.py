"""Test each check of `cluster test` on both sides of its limits. The RTO is 30s, and all other evidence is healthy."""

import math

import pytest

from console.faults.cross_platform.process import PROBABLY_KILLED
from console.model.checks import CheckStatus
from console.model.fault import Injection, Target
from console.monitor.impact.recovery import Bounds
from console.suites.cluster.hung_requests import RequestWaits
from console.suites.cluster.results import CommandResult, RunConditions, ScenarioResult
from console.util.structs import replace
from tests.suites.cluster.builders import INTACT, judge, measure

HEALTHY = replace(measure([100] * 40, fault_s=30), baseline_ops=1000.0)
OVER_S = 30.5
LATE = Bounds(40, 40)
COMMAND = CommandResult("upgrade", pid=1, log="upgrade.log", exit_code=0, stopped=("tikv0",))
OVERLOADED = RunConditions(overload="the host is overloaded")
TIDB_PAUSE = {"scenario": "tidb-pause", "sql_targets": ("tidb0",)}
STILL_SLOW = {"unrecovered": "throughput is low", "are_servers_back": True, "conditions": OVERLOADED}


def judge_with(**facts: object) -> ScenarioResult:
    """Judge a run. Each fact is a field of the measurement, the data result, the request waits or the evidence."""
    parts = {"measurement": HEALTHY, "data": INTACT, "waits": RequestWaits(is_observed=True)}
    for name, part in parts.items():
        parts[name] = replace(part, **{key: facts.pop(key) for key in part.__struct_fields__ if key in facts})
    return judge(**parts | facts)


# Each case has the facts, the status of the check (None if it does not apply), and a part of its message.
CASES_BY_CHECK = {
    "failover-within-rto": [
        ({"failover": Bounds(30, 30)}, "pass", ""),
        ({"failover": Bounds(OVER_S, OVER_S)}, "fail", "Service took"),
        ({"failover": Bounds(30, OVER_S)}, "unknown", "The fault ended before"),
        ({"failover": Bounds(20, 40), "unmeasured_s": 20}, "unknown", "did not report for 20s"),
        ({"baseline_ops": 0}, "unknown", "not measured"),
        ({"measurement": None}, "unknown", "not measured"),
        ({"failover": LATE, "command": COMMAND}, "fail", "40s during the command"),
        ({"failover": LATE, "scenario": "rolling-restart"}, "fail", "One restart"),
        ({"failover": LATE, "recovery_s": None}, "fail", "had not recovered after 40s"),
        ({"conditions": OVERLOADED}, "pass", ""),
        ({"failover": Bounds(), "conditions": OVERLOADED}, "unknown", "The fault ended before"),
        ({"failover": LATE, "conditions": OVERLOADED, "failure_s": 30}, "unknown", "about 500 ops/s"),
        ({"failover": LATE, "conditions": RunConditions("sparse", "Run more.")}, "unknown", "Run more."),
        ({"failover": LATE, "conditions": OVERLOADED, "failure_s": OVER_S}, "fail", ""),
        ({"failover": LATE, "conditions": OVERLOADED, "is_failing_at_end": True}, "fail", "still failed"),
    ],
    "transactions-within-rto": [
        ({"blocked_s": 30, "max_blocked_s": 30}, "pass", ""),
        ({"blocked_s": OVER_S}, "fail", "blocked"),
        ({"rejoin_blocked_s": OVER_S}, "fail", "blocked"),
        ({"max_blocked_s": OVER_S}, "unknown", "TSO probe"),
        ({"blocked_s": 40, "write_gap_s": 1}, "pass", ""),
        ({"blocked_s": 40, "write_gap_s": 30}, "pass", ""),
        ({"blocked_s": 40, "write_gap_s": 1, "unwritten_s": OVER_S}, "fail", ""),
        ({"blocked_s": 40, "write_gap_s": 1, "has_tidb": False}, "fail", ""),
        ({"scenario": "pd-leader-kill"}, "unknown", "TSO probe"),
        ({"scenario": "pd-leader-kill", "is_tso_probed": True}, "pass", ""),
        ({"measurement": None}, "unknown", "not measured"),
    ],
    "writes-within-rto": [
        ({"write_gap_s": 30, "unwritten_s": 30}, "pass", ""),
        ({"write_gap_s": 1}, "pass", ""),
        ({"write_gap_s": float("inf")}, "pass", ""),  # `data-intact` reports a check that did not run.
        ({"write_gap_s": OVER_S}, "fail", "committed no write"),
        ({"write_gap_s": 22, "unwritten_s": OVER_S}, "unknown", "too few writes"),
    ],
    "reads-within-rto": [
        ({"probe_stall_s": 30}, "pass", ""),
        ({"probe_stall_s": OVER_S}, "unknown", "stalled"),
    ],
    "no-hung-requests": [
        ({"longest_s": 30}, "pass", ""),
        ({"longest_s": OVER_S}, "fail", "A request still hung"),
        ({"longest_s": OVER_S, "hung_count": 2}, "fail", "2 connections still hung"),
        ({"hung_count": 1}, "unknown", "still waiting"),
        ({"hung_count": 1, "client_timeout_s": 30}, "pass", ""),
        ({"ended_by": "a restart"}, "pass", ""),
        (TIDB_PAUSE, "pass", ""),
        ({**TIDB_PAUSE, "ended_by": "a restart"}, "unknown", "ended by a restart"),
        ({"is_observed": False, **TIDB_PAUSE}, "unknown", "not visible"),
        ({"is_observed": False, **TIDB_PAUSE, "command": COMMAND}, "unknown", "not visible"),
        ({"is_observed": False, **TIDB_PAUSE, "client_timeout_s": 30}, None, ""),
        ({"is_observed": False, "sql_targets": ("tidb0",)}, None, ""),  # A kill closes the connections.
        ({"is_observed": False, "scenario": "store-pause"}, None, ""),
        ({"is_observed": False, "command": COMMAND}, "unknown", "not visible"),
        ({"is_observed": False, "command": COMMAND, "has_tidb": False}, None, ""),
    ],
    "rejoin-within-rto": [
        ({"rejoin_wait_s": 30, "rejoin_interruption": Bounds(30, 30)}, "pass", ""),
        ({"rejoin_wait_s": OVER_S}, "fail", "A request hung"),
        ({"rejoin_wait_s": OVER_S, "client_timeout_s": 30}, "pass", ""),
        ({"rejoin_interruption": Bounds(OVER_S, OVER_S)}, "fail", "down or unstable"),
        ({"rejoin_interruption": Bounds(30, OVER_S)}, "unknown", "not measured"),
        ({"measurement": None}, "unknown", "not measured"),
        (STILL_SLOW, "unknown", "overloaded"),
        ({**STILL_SLOW, "are_servers_back": False}, "fail", "after the revert"),
        ({**STILL_SLOW, "measurement": None}, "fail", "after the revert"),
        ({**STILL_SLOW, "rejoin_wait_s": OVER_S, "command": COMMAND}, "fail", "after the command"),
    ],
    "target-in-use": [
        ({"target_requests_per_s": 1}, "pass", ""),
        ({"target_requests_per_s": 0.9}, "unknown", "depend on tidb0"),
        ({"target_requests_per_s": 0, "sql_targets": ("tidb1",)}, "unknown", "depend on tidb1"),
        ({"target_requests_per_s": None}, "unknown", "the run ended early"),
        ({"target_requests_per_s": None, "requests_error": "timeout"}, "unknown", "counted: timeout"),
        ({"target_requests_per_s": 0, "scenario": "pd-leader-kill"}, None, ""),
        ({"is_tool_external": True, "outage": Bounds(0.5, 0.5)}, "pass", ""),
        ({"is_tool_external": True, "outage": Bounds(0, math.inf)}, "unknown", "did not depend"),
        ({"is_tool_external": True, "measurement": None}, "unknown", "did not depend"),
        ({"is_tool_external": True, "scenario": "rolling-restart"}, "pass", ""),
    ],
    "command-succeeded": [
        ({"command": COMMAND}, "pass", ""),
        ({"command": replace(COMMAND, exit_code=None)}, "unknown", "not finished"),
        ({"command": replace(COMMAND, exit_code=1)}, "fail", "exit code 1"),
        ({"command": replace(COMMAND, exit_code=-9)}, "fail", "exit code -9"),
    ],
    "data-intact": [
        ({"status": CheckStatus.UNKNOWN}, "unknown", "the check did not finish"),
        ({"status": CheckStatus.FAIL, "detail": "key 7."}, "fail", "reordered: key 7. Keep"),
    ],
    "trial-completed": [
        ({"is_interrupted": True}, "unknown", "interrupted"),
        ({"is_complete": False}, "unknown", "unknown cause"),
        ({"is_complete": False, "gap": "refused"}, "unknown", "finish: refused"),
    ],
}


@pytest.mark.parametrize(
    ("name", "facts", "status", "message"), [(name, *case) for name, cases in CASES_BY_CHECK.items() for case in cases]
)
def test_check(name: str, facts: dict, status: str | None, message: str) -> None:
    checks = [check for check in judge_with(**facts).checks if check.name == name]
    assert [check.status.value for check in checks] == ([status] if status else [])
    assert all(message in f"{check.explanation} {check.next_step}" for check in checks)


@pytest.mark.parametrize(
    ("facts", "recovery_s", "longest_wait_s", "hung_connections"),
    [
        ({"is_observed": False}, 10, None, None),
        ({"longest_s": 8}, 10, 8, None),
        ({"longest_s": 20}, 20, 20, None),
        ({"longest_s": 20, "hung_count": 2, "connections": 8}, None, 20, (2, 8)),
        ({"longest_s": 20, "hung_count": 2, "client_timeout_s": 15}, 15, 20, None),
    ],
)
def test_recovery_time_includes_hung_requests(facts, recovery_s, longest_wait_s, hung_connections) -> None:
    measurement = judge_with(recovery_s=10, **facts).measurement
    assert (measurement.recovery_s, measurement.longest_wait_s) == (recovery_s, longest_wait_s)
    assert measurement.hung_connections == hung_connections


@pytest.mark.parametrize(
    ("facts", "has_advice"),
    [({"failover": LATE}, True), ({"failover": Bounds()}, False), ({"rejoin_wait_s": 40}, False)],
)
def test_failover_advice_requires_a_missed_rto(facts: dict, has_advice: bool) -> None:
    result = judge_with(**TIDB_PAUSE, is_storage_available=True, **facts)
    assert (result.decisive.advice is not None) == has_advice
    assert ("clients stayed on a failed TiDB server" in result.explanation) == has_advice


def test_lost_write_is_reported_before_an_unverified_revert() -> None:
    restart = Injection("x1", "lab", "restart", (Target("tikv0", "c0", "tikv0", ""),), note=PROBABLY_KILLED)
    result = judge_with(injections=[restart], status=CheckStatus.FAIL)
    assert result.explanation.startswith("Acknowledged writes were lost")
    assert result.forced_restarts == (f"tikv0 {PROBABLY_KILLED} during its restart.",)


def test_interruption_is_reported_before_the_unchecked_data_that_it_causes() -> None:
    assert judge_with(is_interrupted=True, status=CheckStatus.UNKNOWN).explanation == "The run was interrupted."


@pytest.mark.parametrize(
    ("facts", "is_untestable"),
    [
        ({}, True),
        ({"is_voteless": False}, False),
        ({"is_interrupted": True}, False),
        ({"status": CheckStatus.FAIL}, False),
    ],
)
def test_target_without_voters_explains_only_unchecked_data(facts: dict, is_untestable: bool) -> None:
    result = judge_with(**{"is_voteless": True, "status": CheckStatus.UNKNOWN, **facts})
    assert result.decisive.is_final == is_untestable
    assert ("holds voters" in result.decisive.next_step) == is_untestable
