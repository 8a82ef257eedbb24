"""Test that an unsteady baseline or an overloaded host is reported, and excuses only a slowdown."""

import asyncio
from statistics import median
from unittest.mock import Mock

import pytest

from console.suites.cluster.conditions import HostWatch, check_baseline, find_drift
from console.suites.cluster.results import ClusterReport, RunConditions
from console.util.structs import replace
from tests.monitor.impact.clusters import build_cluster

from .builders import judge, judge_report, measure

OVERLOADED = RunConditions(overload="the host is overloaded")


@pytest.mark.parametrize(
    ("rates", "problem", "remedy"),
    [
        pytest.param([90, 110, 100] * 10, "", "", id="steady"),
        pytest.param([100] * 15 + [1000] * 15, "", "", id="load change"),
        pytest.param([4, 2, 5] * 10, "too sparse", "at least 20 ops/s", id="sparse"),
        pytest.param([20, 200, 100] * 10, "unstable", "about 50 ops/s", id="unstable"),
    ],
)
def test_baseline_is_checked(rates: list[int], problem: str, remedy: str) -> None:
    conditions = check_baseline(build_cluster(rates).workload.intervals, median(rates), is_overloaded=False)
    assert bool(conditions.baseline_problem) == bool(problem)
    assert problem in conditions.baseline_problem
    assert remedy in conditions.remedy


@pytest.mark.parametrize(
    ("percents", "errors", "verdicts"),
    [
        pytest.param([0] * 12 + [100] * 48, [], ("PASS", "PASS"), id="failover"),
        pytest.param([0] * 12 + [30] * 48, [], ("FAIL", "INCONCLUSIVE"), id="slowdown"),
        pytest.param([0, 0, 20, 10] * 15, [], ("FAIL", "INCONCLUSIVE"), id="reports without a commit"),
        pytest.param([0] * 45 + [100] * 15, [], ("FAIL", "FAIL"), id="total outage"),
        pytest.param([60] * 60, [40] * 60, ("FAIL", "FAIL"), id="errors"),
    ],
)
@pytest.mark.parametrize("delay_s", [0, 30], ids=["during the fault", "on rejoin"])
def test_overload_excuses_only_a_slowdown(percents: list, errors: list, verdicts: tuple, delay_s: int) -> None:
    errors = [0] * delay_s + errors if errors else []
    measurement = measure([100] * delay_s + percents, errors=errors, capacity=1.0, fault_s=delay_s or None)
    assert (judge(measurement).verdict, judge(measurement, conditions=OVERLOADED).verdict) == verdicts


def test_overload_does_not_excuse_an_outage_that_ends_after_the_rto() -> None:
    measurement = measure([100] * 8 + [0] * 27 + [100] * 25)
    assert judge(measurement, conditions=OVERLOADED).verdict == "FAIL"


def test_sparse_baseline_cannot_pass() -> None:
    result = judge(measure([100] * 30), conditions=RunConditions("the baseline is too sparse", "Run more."))
    assert (result.verdict, result.decisive.next_step) == ("INCONCLUSIVE", "Run more.")


@pytest.mark.parametrize(
    ("settled_ops", "warning"),
    [
        ([95, 90, 85], None),
        ([50, 50, 100], None),
        (
            [95, 50, 40],
            "Throughput has not returned since this scenario: 40 ops/s, against 100 at the start of the test.",
        ),
    ],
)
def test_lasting_drop_is_inconclusive(settled_ops: list[int], warning: str | None) -> None:
    measurement = measure([100] * 30)
    runs = [
        replace(judge(replace(measurement, settled_ops=ops)), name=str(number))
        for number, ops in enumerate(settled_ops, 1)
    ]
    report = ClusterReport(project="lab", mode="LIVE", began_wall=0.0, rto_s=30, runs=runs)
    if drift := find_drift(runs):
        report.add_check(*drift)
    assert [(run.name, run.reason) for run in report.runs if run.verdict != "PASS"] == (
        [("2", warning)] if warning else []
    )
    assert judge_report(report).exit_code == (6 if warning else 0)


@pytest.mark.parametrize(
    ("is_shared", "pressure", "load", "is_overloaded"),
    [(True, 90, 27, True), (True, 60, 27, False), (True, None, 27, True), (False, 90, 27, False)],
)
async def test_only_a_shared_host_counts_as_overloaded(is_shared, pressure, load, is_overloaded) -> None:
    harness = Mock()
    harness.actor.lab.shares_console_host = is_shared
    harness.session.cluster.observer = Mock(pressure=pressure, load=load)
    harness.clock.sleep.side_effect = asyncio.CancelledError
    watch = HostWatch(harness)
    await asyncio.wait([asyncio.create_task(watch.run())])
    assert ("overloaded host" in watch.describe_overload()) == is_overloaded
