"""Test deriving the rebalancing time from a run's samples."""

import pytest

from console.experiments.criterion_metrics import _find_longest_move
from console.model.experiment import Sample
from tests.support.builders import build_run_measures


@pytest.mark.parametrize(
    ("change_times", "seconds"),
    [((), 0), ((3, 5), 0), ((13,), 3), ((13, 20, 28), 18), ((13, 50), 3), ((50, 56), 7), ((12, 85), 5)],
    ids=["no change", "baseline only", "one change", "close changes", "distant changes", "late changes", "in recovery"],
)
def test_moves_count_even_if_no_operator_was_seen(change_times, seconds):
    phases = ["baseline"] * 11 + ["fault"] * 70 + ["recovery"] * 10  # one sample per second
    samples = []
    for second, phase in enumerate(phases):
        changes_so_far = sum(second >= changed_at for changed_at in change_times)
        samples.append(Sample(second, phase, moving_s=0.0, placement=changes_so_far))

    assert _find_longest_move(build_run_measures(samples)) == seconds
