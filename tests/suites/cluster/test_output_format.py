"""The released JSON keys and JUnit structure of `cluster test`."""

from xml.etree.ElementTree import fromstring

import pytest

from console.cli.output.cluster_result import to_data
from console.model.application import Period
from console.model.checks import CheckResult, CheckStatus
from console.model.exit_codes import ExitCode
from console.model.fault import Outcome
from console.model.results.checklist import Skip
from console.model.results.verdict import judge
from console.reports.results import Results, build_junit
from console.suites.cluster.document import add_report
from console.suites.cluster.measurement import measure_fault
from console.suites.cluster.results import ClusterReport, DataResult, ScenarioResult
from tests.monitor.impact.clusters import DURING_FAULT, FAULT_AT, build_cluster
from tests.support.impact import measure_impact
from tests.ui.checklists import RUNNING

from . import builders


def build_report(verdict: str, **fields) -> ClusterReport:
    status = next(each for each in CheckStatus if each.label == verdict)
    run = ScenarioResult(name="store-kill", checks=(CheckResult("failover-within-rto", status, "Why."),), **fields)
    return ClusterReport(project="lab", mode="LIVE", began_wall=0.0, rto_s=30, runs=[run])


def test_json_keeps_its_keys() -> None:
    ops_per_second = [0] * 10 + [100] * 20  # from the injection at FAULT_AT: a 10s outage in a 30s fault
    impact = measure_impact(build_cluster(ops_per_second), DURING_FAULT)
    measurement = measure_fault(impact, Period(FAULT_AT, FAULT_AT + 30), baseline_ops=100, capacity=0.5)
    report = build_report("PASS", measurement=measurement)
    data = to_data(report, add_report(RUNNING, report), exit_code=0)
    (scenario,) = data["scenarios"]

    assert data.keys() >= {"project", "mode", "rto_s", "workload", "servers"}
    assert data.keys() >= {"result", "stopped", "report", "record", "exit_code"}
    assert scenario["name"] == "store-kill"
    for run in (scenario, *scenario["runs"]):
        assert run.keys() >= {"explanation", "next_step", "target", "servers"}
        # The rollback and data results are the defaults.
        assert (run["result"], run["rollback"]) == ("PASS", "COMPLETE")
        assert run["data"] == {"status": "not-checked", "detail": "", "operations": 0}

    released_impact = {
        "outage_s": 10,
        "recovery_s": 10,
        "blocked_s": 0,
        "fault_s": 30,
        "baseline_ops": 100,
        "lowest_ops": 0,
        "tool_down_s": 0,
        "capacity": 0.5,
        "errors": 0,
        "errors_by_code": {},
        "rejoin": None,
    }
    assert {key: scenario["impact"][key] for key in released_impact} == released_impact
    assert "rejoin_outage_s" in scenario["impact"]


@pytest.mark.parametrize(
    ("verdict", "fields", "element", "exit_code"),
    [
        ("PASS", {}, "system-out", ExitCode.OK),
        ("FAIL", {}, "failure", ExitCode.CHECK_FAILED),
        ("INCONCLUSIVE", {}, "error", ExitCode.NOT_RUN),
        ("INCONCLUSIVE", {"skip": Skip.UNAVAILABLE}, "error", ExitCode.NOT_RUN),
        ("INCONCLUSIVE", {"skip": Skip.NOT_APPLICABLE}, "skipped", ExitCode.NOT_RUN),
        ("FAIL", {"rollback": Outcome.PARTIAL}, "error", ExitCode.ROLLBACK),
    ],
    ids=["passed", "failed", "inconclusive", "setup cannot test it", "nothing ran", "failed revert outranks failure"],
)
def test_junit_has_one_case_per_scenario_and_one_for_the_verdict(verdict, fields, element, exit_code) -> None:
    result = add_report(RUNNING, build_report(verdict, **fields))

    junit = build_junit(Results("cluster test", document=result))

    scenario, overall = fromstring(junit).iter("testcase")

    assert scenario.get("classname") == "cluster test"
    assert scenario.get("name") == "store-kill"
    assert scenario[0].tag == element
    assert overall.get("name") == "verdict"
    assert judge([result]).exit_code == exit_code
    assert [each.get("type") for each in overall if each.tag != "system-out"] == (
        [f"exit {exit_code}"] if exit_code else []
    )


def test_result_says_what_totals_and_storage_checks_cover() -> None:
    run = builders.judge(builders.measure([100] * 40), data=DataResult(CheckStatus.PASS, operations=5))
    result = add_report(RUNNING, ClusterReport(project="lab", mode="LIVE", began_wall=0.0, rto_s=30, runs=[run, run]))
    assert "10 operations checked in total" in result.summary.data
    assert "not client requests" in next(e.explanation for e in result.rows[0].checks if e.name == "reads-within-rto")


def test_row_counts_errors_at_the_baseline_rate_and_after_the_revert() -> None:
    errors = [5] + [0] * 44 + [2] + [0] * 14
    run = builders.judge(builders.measure([100] * 60, errors=errors, fault_s=40))
    report = ClusterReport(project="lab", mode="LIVE", began_wall=0.0, rto_s=30, runs=[run], failed_requests=10)
    result = add_report(RUNNING, report)
    assert (run.measurement.errors, result.rows[0].figures.errors, result.other_failures) == (5, 7, 3)
