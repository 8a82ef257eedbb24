"""Test the pass rate of repeated drills."""

from console.reports.period_figures import count_people
from tests.support.builders import build_attempt

DAY_S = 86400.0


def test_repeat_counts_only_for_same_learner_days_later():
    """An attempt passes with 60 points. It is a repeat if the learner passed that drill at least three days earlier."""
    attempts = [
        build_attempt("ann", points=90, at_wall=0),  # first pass
        build_attempt("ann", points=10, at_wall=1 * DAY_S),  # too soon to be a repeat
        build_attempt("bo", points=10, at_wall=4 * DAY_S),  # another learner
        build_attempt("ann", points=10, at_wall=4 * DAY_S),  # failed repeat
        build_attempt("ann", points=90, at_wall=5 * DAY_S),  # passed repeat
    ]
    kpis = {kpi.name: (kpi.value, kpi.n) for kpi in count_people(since=0, until=1e9, logins=[], attempts=attempts)}
    assert kpis["drills passed again"] == (50, "2 repeats")  # percent passed, and the sample size
