"""Test that recommended election settings are complete, derived from the current ones, and valid.

`RaftSettings()` has TiKV's defaults: a 1s tick, a heartbeat every 2 ticks, an election after 10–20 ticks, a 9s lease.
`PdSettings()` has PD's: a 0.5s tick, a 3s election interval and a 5s lease. `TUNED` has the recommended values.
"""

import math
from random import Random

import pytest

from console.model.scratch import ScratchSpec
from console.model.servers.election_advice import (
    RESTART_WARNING,
    ElectionSettings,
    advise_on_leases,
    describe_rollout,
    list_intermediate_ticks,
    recommend_for_pd,
    recommend_for_stores,
)
from console.model.servers.election_settings import PdSettings, RaftSettings

DEFAULTS = ElectionSettings({"tikv0": RaftSettings()}, PdSettings())
TUNED = ElectionSettings(
    {"tikv0": RaftSettings(tick_s=0.2, lease_s=1.8)}, PdSettings(tick_s=0.1, election_s=1.0, lease_s=2.0)
)


def read_numbers(settings: tuple[str, ...]) -> list[int]:
    return [int(setting.partition("=")[2].removesuffix("ms")) for setting in settings]


def test_advice_for_defaults_has_settings_trade_off_and_order() -> None:
    """The target is a 2s election timeout, which is 10 ticks of 200ms. The longest valid lease is 9 ticks."""
    stores = recommend_for_stores(DEFAULTS)
    pd = recommend_for_pd(DEFAULTS)
    assert stores.settings == (
        "raftstore.raft-base-tick-interval=200ms",
        "raftstore.raft-store-max-leader-lease=1800ms",
    )
    assert pd.settings == ("pd:election-interval=1000ms", "pd:tick-interval=100ms", "pd:lease=2")

    ScratchSpec(settings=(*stores.settings, *pd.settings)).check()  # raises if `--set` would reject them
    for words in ("from 10–20s to 2–4s", "Trade-off", "restart with the lease at 1800ms", "finding-stale-read"):
        assert words in stores.describe()


@pytest.mark.parametrize("settings", [TUNED, ElectionSettings()], ids=["already short", "not read"])
def test_no_advice_without_benefit_or_known_settings(settings: ElectionSettings) -> None:
    assert recommend_for_stores(settings) is None
    assert recommend_for_pd(settings) is None


@pytest.mark.parametrize("seed", range(20))
def test_every_step_of_the_rollout_passes_the_checks_of_tikv(seed: int) -> None:
    rng = Random(seed)
    ticks = rng.choice((5, 10, 20, 60))
    tick_s = rng.choice((1.0, 2.0, 5.0))
    lease_s = round((ticks - 1) * tick_s * rng.uniform(0.05, 1), 1)
    current = RaftSettings(
        tick_s,
        heartbeat_ticks=2,
        election_ticks=ticks,
        min_election_ticks=ticks + rng.randrange(3),
        max_election_ticks=2 * ticks,
        lease_s=lease_s,
    )

    tick_ms, lease_ms = read_numbers(recommend_for_stores(ElectionSettings({"tikv0": current})).settings)

    # TiKV rejects a lease above the election timeout minus one tick. The lease must be valid with both ticks.
    assert 0 < lease_ms <= min((ticks - 1) * tick_ms, round(1000 * lease_s))
    assert 100 <= tick_ms < 1000 * tick_s  # a tick below 100ms costs too much CPU


@pytest.mark.parametrize(
    "current",
    [
        PdSettings(),
        PdSettings(tick_s=0.5, election_s=3.0, lease_s=3.0),
        PdSettings(tick_s=0.05, election_s=0.5, lease_s=30.0),
    ],
)
def test_pd_settings_pass_the_checks_of_etcd(current: PdSettings) -> None:
    """In etcd, an election interval is at least 5 ticks, and a lease is at least 1.5 election intervals."""
    election_ms, tick_ms, lease_s = read_numbers(recommend_for_pd(ElectionSettings(pd=current)).settings)
    assert election_ms >= 5 * tick_ms
    assert lease_s >= math.ceil(1.5 * election_ms / 1000)


def test_a_tick_rolled_out_before_the_lease_is_a_conflict() -> None:
    """An old store's 9s lease outlasts a new store's 2s election timeout, so a deposed leader can serve reads."""
    old = RaftSettings()
    lease_only = RaftSettings(lease_s=1.8)
    new = TUNED.stores["tikv0"]
    assert ElectionSettings({"a": old, "b": new}).has_lease_conflict
    assert not ElectionSettings({"a": old, "b": lease_only}).has_lease_conflict
    assert not ElectionSettings({"a": lease_only, "b": new}).has_lease_conflict


def test_the_order_of_a_rollout_depends_on_its_direction() -> None:
    """To shorten elections, the lease changes first. To lengthen them, it changes last."""
    shorter = [step.partition(" with the ")[2] for step in describe_rollout(DEFAULTS, TUNED)[:3]]
    longer = [step.partition(" with the ")[2] for step in describe_rollout(TUNED, DEFAULTS)[:3]]
    assert shorter == ["lease at 1800ms.", "tick interval at 500ms.", "tick interval at 200ms."]
    assert longer == ["tick interval at 500ms.", "tick interval at 1000ms.", "lease at 9000ms."]
    assert describe_rollout(DEFAULTS, DEFAULTS) == []


def test_a_lease_change_always_names_the_restart() -> None:
    lease_only = ElectionSettings({"tikv0": RaftSettings(lease_s=1.8)}, PdSettings())
    assert describe_rollout(DEFAULTS, lease_only) == ["Do a rolling restart with the lease at 1800ms."]
    # The short lease may have been set online, so the advice still includes it.
    assert RESTART_WARNING in recommend_for_stores(lease_only).rollout


def test_a_reported_lease_does_not_prove_that_mixed_timeouts_are_safe() -> None:
    """If store a's lease was changed online, it reports 1.8s while its existing regions keep 9s."""
    new = TUNED.stores["tikv0"]
    (advice,) = advise_on_leases(ElectionSettings({"a": RaftSettings(lease_s=1.8), "b": new}))
    assert "was started with its lease" in advice


def test_lease_conflict_gets_advice_to_shorten_the_lease() -> None:
    new = TUNED.stores["tikv0"]
    assert advise_on_leases(ElectionSettings({"a": RaftSettings(), "b": new}))[0].startswith("shorten")


def test_uniform_settings_get_no_lease_advice() -> None:
    assert advise_on_leases(DEFAULTS) == advise_on_leases(TUNED) == []


@pytest.mark.parametrize("remote_stores", [1, 2, 3])
def test_stores_that_are_configured_not_to_lead_do_not_decide_the_advice(remote_stores: int) -> None:
    remote = RaftSettings(min_election_ticks=50, max_election_ticks=60)
    stores = {f"remote{n}": remote for n in range(remote_stores)} | {"a": RaftSettings(), "b": RaftSettings()}
    assert recommend_for_stores(ElectionSettings(stores)) == recommend_for_stores(DEFAULTS)
    assert ElectionSettings(stores).slowest_store == RaftSettings()

    del stores["b"]
    assert ElectionSettings(stores).slowest_store == remote, "if the only local store fails, a remote one must lead"


@pytest.mark.parametrize(
    ("old", "new", "intermediate_ticks_ms"),
    [(1, 0.2, [500]), (1, 0.5, []), (5, 0.2, [2500, 1250, 625, 312]), (0.2, 1, [500])],
)
def test_a_rollout_keeps_heartbeats_within_the_election_timeout(
    old: float, new: float, intermediate_ticks_ms: list[int]
) -> None:
    """An election timeout (10 ticks) must span two heartbeats (4 ticks) of a store with the longer tick.

    Ticks may therefore differ by a factor of 2.5. The longer one is halved until the shorter one is that close.
    """
    assert list_intermediate_ticks(RaftSettings(tick_s=old), RaftSettings(tick_s=new)) == intermediate_ticks_ms


def test_etcd_raises_a_short_pd_lease() -> None:
    """The minimum lease is 1.5 election intervals, rounded up. A failover takes 2–3 intervals plus the lease."""
    assert PdSettings(lease_s=3).min_failover_s == 2 * 3 + 5  # 3s intervals raise the lease to 5s
    assert PdSettings(lease_s=3).max_failover_s == 3 * 3 + 5
    assert TUNED.pd.effective_lease_s == 2
    assert PdSettings(lease_s=8).effective_lease_s == 8
