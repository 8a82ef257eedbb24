"""Test that the stores' counters show other clients and where they go, with figures of a real TiKV."""

from __future__ import annotations

import pytest

from console.detect.foreign_requests import ForeignRequestsDetector
from console.detect.fusion import Fusion
from console.detect.standing_findings import Ledger
from console.diagnose.evidence import gather_evidence
from console.model.cluster import Cluster, Interval, Store, StoreMetrics, Workload
from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Clue, Symptom

Scrape = tuple[int, tuple[int, ...]]  # operations a second of the client, and requests a second of each store
USUAL: Scrape = 150, (145, 75, 0)


def find_load(
    *scrapes: Scrape, usual: Scrape = USUAL, outage: range = range(0), is_confirmed: bool = False
) -> str | None:
    """Return the hot store after a quiet minute and these scrapes: "" for a general load, None for none.

    `outage`: the numbers of the scrapes during which tikv1 is paused. `is_confirmed`: the engine shows the load too.
    """
    detector, ledger = ForeignRequestsDetector(), Ledger()
    if is_confirmed:
        ledger.raise_finding(Finding(Vantage.DOCKER, Symptom.FOREIGN_LOAD, None, 60, 60, "more bytes"))
    intervals: list[Interval] = []
    for number, (ops, requests) in enumerate((*(usual,) * 12, *scrapes), 1):
        t = 5.0 * number
        intervals += [Interval(t - ago, 1.0, ops, ops, None, 0, None) for ago in (4, 3, 2, 1, 0)]
        stores = [Store(f"tikv{n}", metrics=StoreMetrics(t, {}, {"grpc_n": r}, 5.0)) for n, r in enumerate(requests)]
        if number in outage:
            ledger.raise_finding(Finding(Vantage.DOCKER, Symptom.PAUSED, "tikv1", t, t, "paused"))
        else:
            ledger.clear_finding(Vantage.DOCKER, Symptom.PAUSED, "tikv1", t)
        load = Workload(intervals=tuple(intervals))
        detector.update_findings(Cluster(t=t, stores={s.name: s for s in stores}, workload=load), ledger)
    return next((f.attrs["hot_store"] for f in ledger.active.values() if f.attrs), None)


@pytest.mark.parametrize(
    ("scrapes", "expected"),
    [
        pytest.param([(150, (759, 83, 0))], "tikv0", id="hot keys"),
        pytest.param([(100, (698, 449, 0))], "", id="overload"),
        pytest.param([(150, (738, 80, 0)), (100, (698, 449, 0))], "", id="overload that one store reports first"),
        pytest.param([(150, (290, 75, 0))], None, id="one burst of a counter"),
        pytest.param([(150, (290, 75, 0))] * 3, "tikv0", id="a small excess that lasts"),
        pytest.param([(600, (604, 311, 0))] * 3, None, id="the client catches up"),
        pytest.param([(5, (100, 60, 0))] * 3, None, id="a slow client repeats requests"),
        pytest.param([(150, (20, 76, 124))] * 3, None, id="leaders move"),
        pytest.param([(150, (759, 83, 0)), USUAL], None, id="ended"),
    ],
)
def test_only_requests_beyond_those_of_the_client_are_a_load(scrapes: list[Scrape], expected: str | None) -> None:
    assert find_load(*scrapes) == expected


@pytest.mark.parametrize(("requests", "expected"), [((812, 50, 0), "tikv0"), ((676, 142, 0), "")])
def test_a_store_with_most_leaders_is_hot_only_if_the_others_get_no_more(
    requests: tuple[int, ...], expected: str
) -> None:
    assert find_load((120, requests), usual=(120, (150, 35, 0))) == expected


def test_a_store_that_always_serves_everything_is_not_hot() -> None:
    assert find_load((150, (900, 0, 0)), usual=(150, (220, 0, 0))) == ""


def test_a_store_that_got_all_leaders_in_an_outage_is_not_hot() -> None:
    alone = [(150, (220, 0, 0))] * 5
    assert find_load(*alone, *[(150, (900, 0, 0))] * 2, outage=range(13, 17)) == ""


@pytest.mark.parametrize(("onset", "beginnings"), [(38, [30]), (125, [30, 125])])
def test_a_load_does_not_take_the_beginning_of_an_older_slowness(onset: float, beginnings: list[float]) -> None:
    fusion = Fusion()
    fusion.update_incidents(35, [Finding(Vantage.WORKLOAD, Symptom.FALLEN, None, 30, 35, "throughput fell")])
    fusion.update_incidents(onset, [Finding(Vantage.PROBE, Symptom.FOREIGN_LOAD, None, onset, onset, "other clients")])
    assert [i.began for i in fusion.incidents] == beginnings


def test_a_small_excess_need_not_last_if_the_engine_shows_it_too() -> None:
    assert find_load((150, (290, 75, 0)), is_confirmed=True) == "tikv0"


@pytest.mark.parametrize(("hot_store", "counts"), [("", False), ("tikv0", True)])
def test_the_cpu_of_one_store_does_not_outrank_the_counters(hot_store: str, counts: bool) -> None:
    load = Finding(Vantage.PROBE, Symptom.FOREIGN_LOAD, None, 10, 12, "more requests", attrs={"hot_store": hot_store})
    cpu = Finding(Vantage.PROBE, Symptom.ONE_BUSY, None, 20, 22, "more CPU", alone=False, attrs={"store": "tikv0"})
    evidence = gather_evidence(Incident("i1", 10, 12, (load, cpu)), Cluster(t=30), "ycsb", blind=False)
    assert (Clue.BUSY_ONE_BUSY in evidence.clues) is counts
