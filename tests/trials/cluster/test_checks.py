"""The figures and verdict of one `cluster test` scenario, from synthetic client samples."""

from __future__ import annotations

from xml.etree.ElementTree import fromstring

import pytest

from console.impact.measurement import measure_impact
from console.model.application import Period
from console.reports.result_page import build_page
from console.reports.results import Results, build_junit
from console.trials.cluster.measurement import add_rejoin, add_worst_restart, measure_fault
from console.trials.cluster.report import ClusterOverview
from console.trials.cluster.results import ClusterReport, DataResult, DataVerdict, ScenarioResult, ScenarioVerdict
from console.trials.cluster.scenarios import SCENARIOS
from console.trials.cluster.verdict import ScenarioEvidence, judge_run, judge_unfinished_run
from tests.impact.clusters import DURING_FAULT, FAULT_AT, build_cluster

TIDB_KILL = next(each for each in SCENARIOS if each.name == "tidb-kill")
INTACT = DataResult(DataVerdict.INTACT)


def measure(percents, errors=(), capacity=0.5, fault_s=None, latency_ms=1.0):
    cluster = build_cluster(percents, errors=errors, latencies_ms=[latency_ms] * len(percents))
    impact = measure_impact(cluster, DURING_FAULT)
    fault = Period(FAULT_AT, FAULT_AT + (fault_s or len(percents)))
    return add_rejoin(measure_fault(impact, fault, 100.0, capacity), impact, fault)


def judge(measurement, data=INTACT, scenario=TIDB_KILL, **facts):
    return judge_run(
        ScenarioEvidence(
            scenario=scenario, target="tidb0", rto_s=30, measurement=measurement, data=data, has_tidb=True, **facts
        )
    )


@pytest.mark.parametrize(("capacity", "verdict"), [(0.5, "PASS"), (0.9, "FAIL")])
def test_throughput_must_return_only_to_the_remaining_capacity(capacity, verdict) -> None:
    assert judge(measure([0] * 10 + [50] * 50, capacity=capacity, latency_ms=2.0)).verdict == verdict


def test_lost_capacity_does_not_excuse_clients_that_are_stuck() -> None:
    measurement = measure([50] * 60, capacity=0.5, latency_ms=1.0)
    assert (measurement.recovery_s, judge(measurement).verdict) == (None, "FAIL")


@pytest.mark.parametrize("period_s", [2, 5, 8])
def test_rare_errors_fail_if_they_keep_recurring(period_s) -> None:
    errors = [int(second % period_s == 0) for second in range(60)]
    assert judge(measure([100] * 60, errors=errors)).explanation.startswith("Requests still failed after 60s")
    stopping = [*errors[:20], *[0] * 40]
    assert judge(measure([100] * 60, errors=stopping)).verdict == "PASS"


def test_zone_with_unlocated_servers_is_not_a_plain_pass() -> None:
    judgment = judge(measure([0] * 5 + [100] * 25), unlocated=("pd0", "pd1"))
    assert (judgment.verdict, judgment.is_untestable, "pd0" in judgment.explanation) == ("INCONCLUSIVE", True, True)


@pytest.mark.parametrize(
    ("data", "crash", "unrecovered", "verdict"),
    [
        (INTACT, "", "", "INCONCLUSIVE"),
        (DataResult(DataVerdict.VIOLATED, "7 is missing"), "", "", "FAIL"),
        (INTACT, "tikv1 crashed", "", "FAIL"),
        (INTACT, "", "tikv1 is down", "FAIL"),
    ],
)
def test_unfinished_run_fails_if_it_did_damage(data, crash, unrecovered, verdict) -> None:
    assert judge_unfinished_run("tikv1 did not restart", data, crash, unrecovered).verdict == verdict


def test_rolling_restart_keeps_an_outage_that_left_the_sample_history() -> None:
    merged = add_worst_restart(measure([100] * 30), [measure([0] * 40 + [100] * 20)])
    assert (round(merged.outage_s), judge(merged).verdict) == (40, "FAIL")


def test_recovery_ends_with_the_last_interruption() -> None:
    measurement = measure([0] * 10 + [100] * 20 + [0] * 5 + [100] * 20)
    assert (round(measurement.outage_s), round(measurement.recovery_s), measurement.lowest_percent) == (10, 35, 0)
    assert judge(measurement).explanation.startswith("Service took 35s to return (RTO 30s)")


def test_lasting_errors_fail_at_full_throughput_and_name_the_proxy() -> None:
    measurement = measure([100] * 60, errors=[5] * 60)
    judgment = judge(measurement, sql_targets=("tidb0",), is_storage_available=True)
    assert judgment.verdict is ScenarioVerdict.FAIL
    assert "clients did not move from tidb0" in judgment.explanation
    assert "health checks" in judgment.next_step
    assert "clients did not move" not in judge(measurement, sql_targets=("tidb0",)).explanation


def test_one_late_error_does_not_delay_recovery() -> None:
    measurement = measure([100] * 60, errors=[8, *[0] * 44, 1, *[0] * 14])
    assert (measurement.errors, measurement.recovery_s, judge(measurement).verdict) == (9, 1, "PASS")


def test_service_that_returns_only_with_the_revert_fails() -> None:
    measurement = measure([0] * 20 + [100] * 30, fault_s=20)
    assert (measurement.recovery_s, judge(measurement).verdict) == (None, "FAIL")


def test_rejoin_is_reported_apart_from_the_outage() -> None:
    measurement = measure([0] * 10 + [100] * 25 + [0] * 4 + [100] * 20, fault_s=30)
    assert (round(measurement.outage_s), round(measurement.rejoin_outage_s)) == (10, 4)


@pytest.mark.parametrize(
    ("percents", "facts", "verdict", "words"),
    [
        ([100] * 30, {}, "INCONCLUSIVE", "did not depend on tidb0"),
        ([0] * 5 + [100] * 25, {"data": DataResult(detail="no consent")}, "INCONCLUSIVE", "not checked: no consent"),
        ([0] * 5 + [100] * 25, {"crash": "tikv1 crashed"}, "FAIL", "tikv1 crashed"),
        ([0] * 5 + [100] * 25, {"unrecovered": "tidb0 is down"}, "FAIL", "did not recover"),
        ([100] * 30, {"data": DataResult(DataVerdict.VIOLATED, "7 is missing")}, "FAIL", "7 is missing"),
    ],
)
def test_timely_recovery_alone_is_not_a_pass(percents, facts, verdict, words) -> None:
    judgment = judge(measure(percents), **facts)
    assert (judgment.verdict, words in judgment.explanation) == (verdict, True)


@pytest.mark.parametrize(
    ("name", "covers_all_stores", "verdict"),
    [
        ("store-disk-hang", True, "PASS"),
        ("store-disk-hang", False, "INCONCLUSIVE"),
        ("store-kill", True, "INCONCLUSIVE"),
    ],
)
def test_only_a_hung_disk_under_the_workload_can_pass_without_impact(name, covers_all_stores, verdict) -> None:
    scenario = next(each for each in SCENARIOS if each.name == name)
    judgment = judge(measure([100] * 30), scenario=scenario, covers_all_stores=covers_all_stores)
    assert judgment.verdict == verdict


def test_reports_keep_outside_text_as_text() -> None:
    result = ScenarioResult(
        name="zone-kill",
        title="Zone loss",
        verdict=ScenarioVerdict.FAIL,
        explanation="zone <script>a</script> is late.",
        next_step="Run `<b>`.",
        measurement=measure([0] * 40),
    )
    report = ClusterReport(project="<i>", mode="LIVE", began_wall=0.0, rto_s=30, runs=[result])
    results = Results("cluster test", overview=ClusterOverview(report))
    page = build_page(results)
    assert ("<script>" in page, "<code>&lt;b&gt;</code>" in page, "<polyline" in page) == (False, True, True)
    failure = fromstring(build_junit(results)).find(".//testcase[@name='zone-kill']/failure")
    assert failure.get("message").startswith(result.explanation)
