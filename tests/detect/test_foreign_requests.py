"""Test detecting other clients and hot stores from store counters, using rates measured on real TiKV."""

from __future__ import annotations

import pytest

from console.detect.detectors.load import ForeignLoadDetector
from console.detect.fusion import Fusion
from console.detect.ledger import Ledger
from console.model.cluster import Cluster, Store, StoreMetrics, TrafficSample, Workload
from console.model.consistency import CheckPhase, CheckState, CheckTick
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom
from tests.support.builders import build_traffic

from .builders import run_detector

Scrape = tuple[int, tuple[int, ...]]  # operations a second of the client, and requests a second of each store
EVEN_LOAD = ""  # foreign load without a hot store
BASELINE: Scrape = 150, (145, 75, 0)


def find_foreign_load(*scrapes: Scrape, baseline: Scrape = BASELINE, outage: range = range(0)) -> str | None:
    """Return the hot store after 12 baseline scrapes and these: EVEN_LOAD if none is hot, None if no load.

    `outage`: the numbers of the scrapes during which tikv1 is paused.
    """
    detector, ledger = ForeignLoadDetector(), Ledger()
    intervals: list[TrafficSample] = []
    for number, (ops, requests) in enumerate((*(baseline,) * 12, *scrapes), 1):
        t = 5.0 * number
        intervals += [build_traffic(t=t - ago, ops=ops) for ago in (4, 3, 2, 1, 0)]
        stores = [Store(f"tikv{n}", metrics=StoreMetrics(t, {}, {"grpc_n": r}, 5.0)) for n, r in enumerate(requests)]
        if number in outage:
            ledger.report(Symptom.PAUSED, "tikv1", t)
        else:
            ledger.clear(Symptom.PAUSED, "tikv1", t)
        load = Workload(intervals=tuple(intervals))
        run_detector(detector, ledger, Cluster(t=t, stores={s.name: s for s in stores}, workload=load))
    hot = ledger.find(Symptom.ONE_BUSY, None)
    return None if not ledger.find(Symptom.FOREIGN_LOAD, None) else hot.other if hot else EVEN_LOAD


@pytest.mark.parametrize(
    ("scrapes", "expected"),
    [
        pytest.param([(150, (759, 83, 0))] * 2, "tikv0", id="hot keys"),
        pytest.param([(100, (698, 449, 0))] * 2, EVEN_LOAD, id="overload"),
        pytest.param(
            [(150, (738, 80, 0)), (100, (698, 449, 0))], EVEN_LOAD, id="overload that one store reports first"
        ),
        pytest.param([(150, (590, 75, 0))], None, id="one burst of a counter"),
        pytest.param([(150, (290, 75, 0))] * 3, "tikv0", id="a small excess that lasts"),
        pytest.param([(600, (604, 311, 0))] * 3, None, id="the client catches up"),
        pytest.param([(5, (100, 60, 0))] * 3, None, id="a slow client repeats requests"),
        pytest.param([(150, (20, 76, 124))] * 3, None, id="leaders move"),
        pytest.param([*[(150, (759, 83, 0))] * 2, BASELINE, BASELINE], None, id="ended"),
    ],
)
def test_only_requests_above_client_rate_count_as_foreign_load(scrapes: list[Scrape], expected: str | None) -> None:
    assert find_foreign_load(*scrapes) == expected


@pytest.mark.parametrize(("requests", "expected"), [((812, 50, 0), "tikv0"), ((676, 142, 0), EVEN_LOAD)])
def test_busiest_store_is_hot_only_if_other_stores_stay_near_baseline(requests: tuple[int, ...], expected: str) -> None:
    assert find_foreign_load(*[(120, requests)] * 2, baseline=(120, (150, 35, 0))) == expected


@pytest.mark.parametrize(("check_ops", "is_foreign"), [(50, False), (20, True)])
def test_a_sql_check_that_speeds_up_is_not_another_client(check_ops: int, is_foreign: bool) -> None:
    detector, ledger = ForeignLoadDetector(), Ledger()
    intervals, ticks = [], []
    for number, (ops, requests) in enumerate([(20, 110)] * 12 + [(check_ops, 230)] * 3, 1):
        t = 5.0 * number
        intervals += [build_traffic(t=t - ago, ops=14) for ago in (4, 3, 2, 1, 0)]
        ticks.append(CheckTick(t - 5, t, sent={"10.0.1.5:3390": 5 * ops}))
        cluster = Cluster(
            t=t,
            stores={"tikv0": Store("tikv0", metrics=StoreMetrics(t, {}, {"grpc_n": requests}, 5.0))},
            workload=Workload(intervals=tuple(intervals)),
            consistency=CheckState("a", phase=CheckPhase.RECORDING, ticks=tuple(ticks)),
        )
        run_detector(detector, ledger, cluster)
    assert (ledger.find(Symptom.FOREIGN_LOAD, None) is not None) == is_foreign


def test_a_store_that_always_serves_everything_is_not_hot() -> None:
    assert find_foreign_load(*[(150, (900, 0, 0))] * 2, baseline=(150, (220, 0, 0))) == EVEN_LOAD


def test_a_store_that_got_all_leaders_in_an_outage_is_not_hot() -> None:
    alone = [(150, (220, 0, 0))] * 5
    assert find_foreign_load(*alone, *[(150, (900, 0, 0))] * 2, outage=range(13, 17)) == EVEN_LOAD


@pytest.mark.parametrize(("onset", "beginnings"), [(38, [30]), (125, [30, 125])])
def test_foreign_load_does_not_inherit_start_of_much_older_slowdown(onset: float, beginnings: list[float]) -> None:
    fusion = Fusion()
    fusion.update_incidents(
        35, [Finding(Vantage.WORKLOAD, Symptom.FALLEN, component=None, onset=30, seen=35, text="throughput fell")]
    )
    fusion.update_incidents(onset, [Finding(Vantage.PROBE, Symptom.FOREIGN_LOAD, None, onset, onset, "other clients")])
    assert [i.began for i in fusion.incidents] == beginnings
