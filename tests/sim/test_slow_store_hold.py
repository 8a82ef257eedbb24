"""Test how long the simulated PD keeps a slow store's leaders evicted."""

from __future__ import annotations

from types import SimpleNamespace

from console.sim.physics.pd.stores import SlowStoreHold


def report_scores(hold: SlowStoreHold, now: float, *scores: int) -> int | None:
    """Report the slow scores of stores 1, 2, ... (1 is healthy, 100 is slowest). Return the evicted store's ID."""
    hold.follow_scores({n: SimpleNamespace(id=n, slow_score=score) for n, score in enumerate(scores, 1)}, now)
    return hold.store


def test_store_stays_evicted_for_half_an_hour_after_its_score_has_fallen() -> None:
    """Store 2 is last slow at 300s, so it is released at 2100s."""
    hold = SlowStoreHold()
    times_and_scores = [(0, 99), (3, 100), (300, 2), (303, 1), (2099, 1), (2100, 1)]
    assert [report_scores(hold, now, 1, score) for now, score in times_and_scores] == [None, 2, 2, 2, 2, None]


def test_neither_of_two_slow_stores_is_evicted() -> None:
    assert report_scores(SlowStoreHold(), 0, 80, 100) is None
