"""Test detecting store limits, evictions and schedulers that disrupt PD scheduling, while ignoring normal tuning."""

from typing import NamedTuple

import pytest

from console.model.cluster import Cluster
from console.model.servers.state import Store
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.pd_config import PdConfigDetector, SlowHoldDetector
from console.monitor.detect.ledger import Ledger
from tests.monitor.detect.builders import run_detector
from tests.support.builders import build_pd_store

TIKV1_ID = 7


def list_limit_findings(*rates: float | None) -> list[str]:
    """Return the findings about tikv1 after its limit had these values; None stands for a PD that gives no limits."""
    detector = PdConfigDetector()
    ledger = Ledger()
    stores = {n: Store(n, pd=build_pd_store(i, f"{n}:20160")) for i, n in enumerate(("tikv0", "tikv1"))}
    for t, rate in enumerate(rates):
        limits = {"0": {"add-peer": 15, "remove-peer": 15}, "1": {"add-peer": 15, "remove-peer": rate}}
        schedule = {"leader-schedule-limit": 4} if rate is None else {"store-limit": limits}
        run_detector(detector, ledger, Cluster(t=float(t), stores=stores, config={"schedule": schedule}))
    return [f.text for f in ledger.active.values() if f.symptom is Symptom.STORE_LIMITED and f.component == "tikv1"]


def test_store_limit_with_a_ttl_is_reported() -> None:
    detector, ledger = PdConfigDetector(), Ledger()
    stores = {"tikv1": Store("tikv1", pd=build_pd_store(1, "tikv1:20160"))}
    for t, temporary in enumerate(({}, {"add-peer-1": 0.1})):
        config = {"schedule": {"store-limit": {"1": {"add-peer": 15}}}, "temporary": temporary}
        run_detector(detector, ledger, Cluster(t=float(t), stores=stores, config=config))
    assert [each.text for each in ledger.active.values()] == ["tikv1's store limit was cut from 15 to 0.1 peers/min"]


def test_lowered_store_limit_is_reported_with_its_old_value() -> None:
    (text,) = list_limit_findings(15, 0.1)
    assert text == "tikv1's store limit was cut from 15 to 0.1 peers/min"


@pytest.mark.parametrize(
    "rates",
    [(15, 15), (15, 200, 15), (200, 15), (15, 10), (15, 0.1, 15), (0.1, 0.1), (None, None)],
    ids=["unchanged", "raised and reset", "reset", "tuned", "restored", "always low", "not reported"],
)
def test_tuned_store_limit_is_not_reported(rates: tuple[float | None, ...]) -> None:
    """A limit is a fault only while it is below both 5 peers/min and 20% of the highest value seen."""
    assert list_limit_findings(*rates) == []


def test_temporary_zero_limits_are_reported_as_scheduling_stopped() -> None:
    """Temporary limits are stored in PD's etcd and do not appear in `/config`."""
    detector = PdConfigDetector()
    ledger = Ledger()
    limits = dict.fromkeys(("leader-schedule-limit", "region-schedule-limit", "replica-schedule-limit"), 4)
    zero_limits = dict.fromkeys(limits, 0.0)
    run_detector(detector, ledger, Cluster(t=0.0, config={"schedule": limits, "temporary": {}}))

    run_detector(detector, ledger, Cluster(t=1.0, config={"schedule": limits, "temporary": zero_limits}))
    assert [finding.symptom for finding in ledger.active.values()] == [Symptom.SCHEDULING_STOPPED]

    run_detector(detector, ledger, Cluster(t=9.0, config={"schedule": limits, "temporary": {}}))
    assert not ledger.active


class StoreState(NamedTuple):
    slow_score: int
    leaders: int


HEALTHY = StoreState(slow_score=1, leaders=4)
SLOW = StoreState(slow_score=100, leaders=4)
SLOW_WITHOUT_LEADERS = StoreState(slow_score=100, leaders=0)
FAST_WITHOUT_LEADERS = StoreState(slow_score=1, leaders=0)


def list_evictions(*states: StoreState, slow_ids: list[int] | None, ledger: Ledger | None = None) -> list[str]:
    """Return the findings after tikv1 goes through these states.

    `slow_ids` lists the stores that PD reports as evicted for slowness. It is None for an old PD without that list.
    """
    detector, ledger = SlowHoldDetector(), ledger or Ledger()
    for t, (score, leaders) in enumerate(states):
        stores = {
            "tikv1": Store("tikv1", pd=build_pd_store(TIKV1_ID, "tikv1:20160", leaders=leaders, slow_score=score))
        }
        run_detector(detector, ledger, Cluster(t=float(t), stores=stores, config={"slow": {"stores": slow_ids}}))
    return [finding.text for finding in ledger.active.values() if finding.symptom is Symptom.HELD_AS_SLOW]


def test_slow_store_eviction_is_reported() -> None:
    assert list_evictions(FAST_WITHOUT_LEADERS, slow_ids=[TIKV1_ID]) == ["PD evicted tikv1 because it was slow"]
    assert list_evictions(SLOW_WITHOUT_LEADERS, slow_ids=[]) == []


def test_eviction_by_old_pd_is_inferred_from_score_and_leaders() -> None:
    findings = list_evictions(SLOW, SLOW_WITHOUT_LEADERS, FAST_WITHOUT_LEADERS, slow_ids=None)
    assert findings == ["PD has probably evicted tikv1 because it was slow"]


def test_inferred_eviction_ends_when_leaders_return() -> None:
    recovering = StoreState(slow_score=1, leaders=2)
    assert list_evictions(SLOW_WITHOUT_LEADERS, FAST_WITHOUT_LEADERS, recovering, slow_ids=None) == []


def test_eviction_is_not_inferred_if_store_was_never_slow() -> None:
    assert list_evictions(HEALTHY, FAST_WITHOUT_LEADERS, slow_ids=None) == []


def test_eviction_is_not_reported_while_its_cause_is_active() -> None:
    ledger = Ledger()
    ledger.report(Symptom.PAUSED, "tikv1", 0.0)
    assert list_evictions(SLOW_WITHOUT_LEADERS, slow_ids=[TIKV1_ID], ledger=ledger) == []


def test_each_testing_scheduler_gets_separate_finding() -> None:
    detector = PdConfigDetector()
    ledger = Ledger()
    default, merge, shuffle = "balance-leader-scheduler", "random-merge-scheduler", "shuffle-leader-scheduler"

    run_detector(detector, ledger, Cluster(t=1.0, schedulers=(default, merge, shuffle)))
    assert {finding.fault for finding in ledger.active.values()} == {"random-merge", "shuffle-leader"}

    run_detector(detector, ledger, Cluster(t=2.0, schedulers=(default, merge)))
    assert {finding.fault for finding in ledger.active.values()} == {"random-merge"}
