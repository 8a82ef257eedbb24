"""Test deriving the rebalancing time from a run's samples."""

import pytest

from console.experiments.criterion_metrics import _find_longest_move
from console.model.experiment import Sample
from tests.support.builders import build_run_measures

INJECTED_AT = 10  # the last baseline sample
REVERTED_AT = 80  # the last fault sample


@pytest.mark.parametrize(
    ("change_times", "seconds"),
    [
        pytest.param((), 0, id="no change"),
        pytest.param((3, 5), 0, id="baseline changes are ignored"),
        pytest.param((13,), 13 - INJECTED_AT, id="timed from the injection"),
        pytest.param((13, 20, 28), 28 - INJECTED_AT, id="close changes are one move"),
        pytest.param((13, 50), 13 - INJECTED_AT, id="distant change is a separate move"),
        pytest.param((50, 56), 56 - 49, id="late move is timed from the previous sample"),
        pytest.param((12, 85), 85 - REVERTED_AT, id="timed from the revert"),
    ],
)
def test_moves_count_even_if_no_operator_was_seen(change_times, seconds):
    """`placement` is a hash of leader and region counts. A move lasts until it stops changing for 10s."""
    phases = ["baseline"] * 11 + ["fault"] * 70 + ["recovery"] * 10  # one sample per second, from 0
    samples = []
    for second, phase in enumerate(phases):
        changes_so_far = sum(second >= changed_at for changed_at in change_times)
        samples.append(Sample(second, phase, moving_s=0.0, placement=changes_so_far))

    assert _find_longest_move(build_run_measures(samples)) == seconds
