"""Test that a criterion on coverage does not pass on PD's state from before the fault.

Coverage is the percentage of regions with a leader. `coverage` is its minimum during the fault, and `coverage_late`
its minimum in the second half. PD needs up to 20s to notice lost leaders, so its figure can be too high.
"""

import pytest

from console.experiments.criteria import parse_criterion
from console.model.experiment import Sample
from tests.support.builders import build_run_measures


@pytest.mark.parametrize(
    ("criterion", "fault_s", "outdated_s", "coverage", "passed"),
    [
        ("coverage_late >= 90%", 4, 0, 100.0, None),  # inconclusive: too short for PD to notice
        ("coverage_late >= 90%", 4, 0, 60.0, False),  # A reported loss counts even in a short fault.
        ("coverage_late >= 90%", 30, 18, 100.0, True),  # stale only early in the fault
        ("coverage_late >= 90%", 40, 40, 100.0, False),  # PD reports 100%, but the actual coverage is 67%
        ("coverage_late >= 60%", 40, 40, 100.0, True),  # 67% is enough.
        ("coverage >= 100%", 40, 18, 100.0, False),  # The early 67% is the minimum.
        ("coverage >= 100%", 40, 0, 100.0, True),
        ("coverage < 90%", 4, 4, 60.0, True),  # A figure that is too high cannot wrongly pass an upper limit.
    ],
)
def test_coverage_does_not_pass_on_stale_pd_data(criterion, fault_s, outdated_s, coverage, passed):
    """PD reports `coverage` throughout. For the first `outdated_s`, the actual coverage is 33 points lower."""
    samples = [
        Sample(t, "fault", coverage_percent=coverage - 33.0 * (t < outdated_s), reported_coverage_percent=coverage)
        for t in range(fault_s + 5)
    ]
    measures = build_run_measures(samples, revert_began=fault_s - 0.5, store_fault_s=fault_s)
    assert parse_criterion(criterion).evaluate(measures).passed is passed


def test_a_short_fault_that_hits_no_store_is_evaluated():
    samples = [Sample(t, "fault", coverage_percent=100.0) for t in range(4)]
    assert parse_criterion("coverage >= 100%").evaluate(build_run_measures(samples, store_fault_s=None)).passed
