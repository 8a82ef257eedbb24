"""Test that a row of an app test's result agrees with its chart."""

import pytest

from console.model.checklist import ScenarioChart
from console.model.impact_periods import Source
from console.trials.app.document import build_row
from console.trials.app.result import FaultTrial, Survival


@pytest.mark.parametrize(
    ("verdict", "back_s", "marked_at"),
    [(Survival.SURVIVED, 2.0, [102.0]), (Survival.AFTER_REVERT, 35.0, [135.0]), (Survival.NEVER, None, [])],
)
def test_recovery_is_marked_when_the_app_is_back(verdict, back_s, marked_at):
    marks = ((100.0, "fault"), (102.0, "recovered"))  # Throughput returns after 2s, even if a request hangs.
    chart = ScenarioChart(source=Source.APPLICATION, baseline_ops=4, rates=(), periods=(), marks=marks, injected_at=100)
    row = build_row(FaultTrial("tidb-pause", verdict, application_back_s=back_s), chart, within_s=10)
    assert [t for t, mark in row.chart.marks if mark == "recovered"] == marked_at
