"""Test that a row of an app test's result agrees with its chart."""

import pytest

from console.model.application import ProbeErrorKind
from console.model.impact_periods import Source
from console.model.results.checklist import ScenarioChart
from console.monitor.impact.impact_text import label_period
from console.suites.app.result import FaultTrial, Survival
from console.suites.app.rows import build_row


@pytest.mark.parametrize(
    ("verdict", "back_s", "marked_at"),
    [
        (Survival.SURVIVED, 2.0, [102.0]),
        (Survival.LATE, 35.0, [135.0]),
        (Survival.AFTER_REVERT, 35.0, []),
        (Survival.NEVER, None, []),
    ],
)
def test_recovery_is_marked_when_the_app_is_back(verdict, back_s, marked_at):
    marks = ((100.0, "fault"), (102.0, "recovered"))  # Throughput returns after 2s, even if a request hangs.
    chart = ScenarioChart(source=Source.APPLICATION, baseline_ops=4, rates=(), periods=(), marks=marks, injected_at=100)
    row = build_row(FaultTrial("tidb-pause", verdict, application_back_s=back_s), chart, within_s=10)
    assert [t for t, mark in row.chart.marks if mark == "recovered"] == marked_at


def test_hung_request_is_counted_from_the_marked_cluster_recovery():
    chart = ScenarioChart(source=Source.APPLICATION, baseline_ops=4, rates=(), periods=(), marks=(), injected_at=100)
    times = {"cluster_back_s": 3, "application_back_s": 33, "lag_s": 30, "hung_s": 33, "hung_until_s": 33}
    trial = FaultTrial("tidb-pause", Survival.AFTER_REVERT, error="timeout", error_kind=ProbeErrorKind.TIMEOUT, **times)
    row = build_row(trial, chart, within_s=10)
    (hang,) = row.chart.periods
    assert row.chart.marks == ((hang.began, "cluster recovered"),)
    assert label_period(hang) == "a request hung >30s"
    assert "the probe's own limit" in row.details[0]
    assert row.data == "not checked"
