"""Test the pass rate of repeated drills."""

from console.reports.period_figures import count_people
from console.storage.drill_attempts import Attempt


def test_repeat_counts_only_for_same_learner_days_later():
    tries = [("ann", 90, 0), ("ann", 10, 1), ("bo", 10, 4), ("ann", 10, 4), ("ann", 90, 5)]
    attempts = [Attempt(who, "dead-store", 1, 1, points, 0, 20.0, "", day * 86400.0) for who, points, day in tries]
    figures = {k.name: (k.value, k.n) for k in count_people(0, 1e9, [], attempts)}
    assert figures["drills passed again"] == (50, "2 repeats")
