"""Test that recommended election settings are complete, derived from the current ones, and valid."""

from __future__ import annotations

import math
from random import Random

import pytest

from console.model.election_advice import (
    LONGER_ROLLOUT,
    SHORTER_ROLLOUT,
    ElectionSettings,
    describe_rollout,
    recommend_for_pd,
    recommend_for_stores,
)
from console.model.election_settings import PdSettings, RaftSettings
from console.model.scratch import ScratchSpec

DEFAULTS = ElectionSettings({"tikv0": RaftSettings()}, PdSettings())
TUNED = ElectionSettings({"tikv0": RaftSettings(tick_s=0.2, lease_s=1.8)}, PdSettings(0.1, 1.0, 2.0))


def read_numbers(settings: tuple[str, ...]) -> list[int]:
    return [int(setting.partition("=")[2].removesuffix("ms")) for setting in settings]


def test_the_defaults_get_all_keys_with_the_trade_off_and_a_safe_order() -> None:
    stores, pd = recommend_for_stores(DEFAULTS), recommend_for_pd(DEFAULTS)
    assert stores.settings == (
        "raftstore.raft-base-tick-interval=200ms",
        "raftstore.raft-store-max-leader-lease=1800ms",
    )
    assert pd.settings == ("pd:election-interval=1000ms", "pd:tick-interval=100ms", "pd:lease=2")
    ScratchSpec(settings=(*stores.settings, *pd.settings)).check()
    for words in ("from 10–20s to 2–4s", "Trade-off", "lease to all stores first", "finding-stale-read"):
        assert words in stores.describe()


@pytest.mark.parametrize("settings", [TUNED, ElectionSettings()], ids=["already short", "not read"])
def test_nothing_is_recommended_without_a_gain_or_a_basis(settings: ElectionSettings) -> None:
    assert (recommend_for_stores(settings), recommend_for_pd(settings)) == (None, None)


@pytest.mark.parametrize("seed", range(20))
def test_every_step_of_the_rollout_passes_the_checks_of_tikv(seed: int) -> None:
    chance = Random(seed)
    ticks, tick_s = chance.choice((5, 10, 20, 60)), chance.choice((1.0, 2.0, 5.0))
    lease_s = round((ticks - 1) * tick_s * chance.uniform(0.05, 1), 1)
    current = RaftSettings(tick_s, 2, ticks, ticks + chance.randrange(3), 2 * ticks, lease_s)
    tick_ms, lease_ms = read_numbers(recommend_for_stores(ElectionSettings({"tikv0": current})).settings)
    assert 0 < lease_ms <= min((ticks - 1) * tick_ms, round(1000 * lease_s))
    assert 100 <= tick_ms < 1000 * tick_s


@pytest.mark.parametrize("current", [PdSettings(), PdSettings(0.5, 3.0, 3.0), PdSettings(0.05, 0.5, 30.0)])
def test_pd_settings_pass_the_checks_of_etcd(current: PdSettings) -> None:
    election_ms, tick_ms, lease_s = read_numbers(recommend_for_pd(ElectionSettings(pd=current)).settings)
    assert election_ms >= 5 * tick_ms
    assert lease_s >= math.ceil(1.5 * election_ms / 1000)


def test_a_tick_rolled_out_before_the_lease_is_a_conflict() -> None:
    old, lease_only, new = RaftSettings(), RaftSettings(lease_s=1.8), TUNED.stores["tikv0"]
    assert ElectionSettings({"a": old, "b": new}).has_lease_conflict
    assert not ElectionSettings({"a": old, "b": lease_only}).has_lease_conflict
    assert not ElectionSettings({"a": lease_only, "b": new}).has_lease_conflict


def test_the_order_of_a_rollout_depends_on_its_direction() -> None:
    assert describe_rollout(DEFAULTS, TUNED)[0] == SHORTER_ROLLOUT
    assert describe_rollout(TUNED, DEFAULTS)[0] == LONGER_ROLLOUT
    assert describe_rollout(DEFAULTS, DEFAULTS) == []
