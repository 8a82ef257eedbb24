"""Test how long the simulated PD keeps a slow store's leaders evicted."""

from types import SimpleNamespace

from console.sim.physics.pd.stores import SlowStoreHold


def report_scores(hold: SlowStoreHold, *, now: float, scores: list[int]) -> int | None:
    """Report the slow scores of stores 1, 2, ... (1 is healthy, 100 is slowest). Return the evicted store's ID."""
    hold.follow_scores({n: SimpleNamespace(id=n, slow_score=score) for n, score in enumerate(scores, 1)}, now)
    return hold.store


def test_store_stays_evicted_for_half_an_hour_after_its_score_has_fallen() -> None:
    """Eviction requires a score of 100. Store 2 is last above 1 at 300s, so it is released 1800s later."""
    hold = SlowStoreHold()
    assert report_scores(hold, now=0, scores=[1, 99]) is None
    assert report_scores(hold, now=3, scores=[1, 100]) == 2
    assert report_scores(hold, now=300, scores=[1, 2]) == 2
    assert report_scores(hold, now=303, scores=[1, 1]) == 2
    assert report_scores(hold, now=2099, scores=[1, 1]) == 2
    assert report_scores(hold, now=2100, scores=[1, 1]) is None


def test_neither_of_two_slow_stores_is_evicted() -> None:
    """PD evicts a store only if it is the only one with a score of 80 or more."""
    assert report_scores(SlowStoreHold(), now=0, scores=[80, 100]) is None
