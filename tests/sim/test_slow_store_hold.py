"""Test how long the simulated PD keeps a slow store's leaders evicted."""

from __future__ import annotations

from types import SimpleNamespace

from console.sim.physics.pd.stores import SlowStoreHold


def follow(hold: SlowStoreHold, now: float, *scores: int) -> int | None:
    hold.follow_scores({n: SimpleNamespace(id=n, slow_score=score) for n, score in enumerate(scores, 1)}, now)
    return hold.store


def test_store_stays_evicted_for_half_an_hour_after_its_score_has_fallen() -> None:
    hold, course = SlowStoreHold(), [(0, 99), (3, 100), (300, 2), (303, 1), (2099, 1), (2100, 1)]
    assert [follow(hold, now, 1, score) for now, score in course] == [None, 2, 2, 2, 2, None]


def test_neither_of_two_slow_stores_is_evicted() -> None:
    assert follow(SlowStoreHold(), 0, 80, 100) is None
