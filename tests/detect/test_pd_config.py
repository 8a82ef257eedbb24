"""Test detecting store limits, evictions and schedulers that disrupt PD scheduling, while ignoring normal tuning."""

from __future__ import annotations

import pytest

from console.detect.detectors.pd_config import PdConfigDetector, SlowHoldDetector
from console.detect.ledger import Ledger
from console.model.cluster import Cluster, Store
from console.model.vocabulary import Symptom
from tests.support.builders import build_pd_store

from .builders import run_detector

TIKV1_ID = 7


def list_limit_findings(*rates: float | None) -> list[str]:
    """Return the findings about tikv1 after its limit had these values; None stands for a PD that gives no limits."""
    detector, ledger = PdConfigDetector(), Ledger()
    stores = {n: Store(n, pd=build_pd_store(i, f"{n}:20160")) for i, n in enumerate(("tikv0", "tikv1"))}
    for t, rate in enumerate(rates):
        limits = {"0": {"add-peer": 15, "remove-peer": 15}, "1": {"add-peer": 15, "remove-peer": rate}}
        schedule = {"leader-schedule-limit": 4} if rate is None else {"store-limit": limits}
        run_detector(detector, ledger, Cluster(t=float(t), stores=stores, config={"schedule": schedule}))
    return [f.text for f in ledger.active.values() if f.symptom is Symptom.STORE_LIMITED and f.component == "tikv1"]


def test_lowered_store_limit_is_reported_with_its_old_value() -> None:
    (text,) = list_limit_findings(15, 0.1)
    assert text == "tikv1's store limit was cut from 15 to 0.1 peers/min"


@pytest.mark.parametrize(
    "rates",
    [(15, 15), (15, 200, 15), (200, 15), (15, 10), (15, 0.1, 15), (0.1, 0.1), (None, None)],
    ids=["unchanged", "raised and reset", "reset", "tuned", "restored", "always low", "not reported"],
)
def test_tuned_store_limit_is_not_reported(rates: tuple[float | None, ...]) -> None:
    assert list_limit_findings(*rates) == []


def test_temporary_zero_limits_are_reported_as_scheduling_stopped() -> None:
    """Temporary limits are stored in PD's etcd and do not appear in `/config`."""
    detector, ledger = PdConfigDetector(), Ledger()
    limits = dict.fromkeys(("leader-schedule-limit", "region-schedule-limit", "replica-schedule-limit"), 4)
    for t, temporary in enumerate(({}, dict.fromkeys(limits, 0.0))):
        run_detector(detector, ledger, Cluster(t=float(t), config={"schedule": limits, "temporary": temporary}))
    assert [f.symptom for f in ledger.active.values()] == [Symptom.SCHEDULING_STOPPED]
    run_detector(detector, ledger, Cluster(t=9.0, config={"schedule": limits, "temporary": {}}))
    assert not ledger.active


def list_evictions(slow_ids: list[int] | None, *states: tuple[int, int], ledger: Ledger | None = None) -> list[str]:
    """Return the findings after tikv1's (slow score, leaders) states. Old PD versions report no `slow_ids`."""
    detector, ledger = SlowHoldDetector(), ledger or Ledger()
    for t, (score, leaders) in enumerate(states):
        stores = {
            "tikv1": Store("tikv1", pd=build_pd_store(TIKV1_ID, "tikv1:20160", leaders=leaders, slow_score=score))
        }
        run_detector(detector, ledger, Cluster(t=float(t), stores=stores, config={"slow": {"stores": slow_ids}}))
    return [f.text for f in ledger.active.values() if f.symptom is Symptom.HELD_AS_SLOW]


def test_slow_store_eviction_is_reported() -> None:
    assert list_evictions([TIKV1_ID], (1, 0)) == ["PD evicted tikv1 because it was slow"]
    assert list_evictions([], (100, 0)) == []


def test_old_pd_evicts_a_slow_store_until_leaders_return() -> None:
    assert list_evictions(None, (100, 4), (100, 0), (1, 0)) == ["PD has probably evicted tikv1 because it was slow"]
    assert list_evictions(None, (100, 0), (1, 0), (1, 2)) == []
    assert list_evictions(None, (1, 4), (1, 0)) == []


def test_eviction_is_not_reported_while_its_cause_is_active() -> None:
    ledger = Ledger()
    ledger.report(Symptom.PAUSED, "tikv1", 0.0)
    assert list_evictions([TIKV1_ID], (100, 0), ledger=ledger) == []


def test_each_testing_scheduler_gets_separate_finding() -> None:
    detector, ledger = PdConfigDetector(), Ledger()
    added = ("balance-leader-scheduler", "random-merge-scheduler", "shuffle-leader-scheduler")
    run_detector(detector, ledger, Cluster(t=1.0, schedulers=added))
    assert {f.fault for f in ledger.active.values()} == {"random-merge", "shuffle-leader"}
    run_detector(detector, ledger, Cluster(t=2.0, schedulers=added[:2]))
    assert {f.fault for f in ledger.active.values()} == {"random-merge"}
