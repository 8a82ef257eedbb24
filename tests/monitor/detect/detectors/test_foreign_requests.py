"""Test detecting other clients and hot stores from store counters, using rates measured on real TiKV.

Load is foreign if store requests per client operation exceed 1.5 times the baseline for two scrapes, and total requests
grow too. A store is hot if it gets far more than its normal share of the extra requests.
"""

from typing import NamedTuple

import pytest

from console.model.clients.workload import TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.consistency import CheckPhase, CheckState, CheckTick
from console.model.incidents.incident import DetectionSource, Finding
from console.model.load_tool import LoadToolState, ToolPhase
from console.model.servers.state import Store, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.load import ForeignLoadDetector
from console.monitor.detect.fusion import Fusion
from console.monitor.detect.ledger import Ledger
from console.monitor.diagnose.rules import rank_hypotheses
from tests.monitor.detect.builders import run_detector
from tests.support.builders import build_traffic


class Scrape(NamedTuple):
    client_ops: int  # ops/s that the known client reports
    store_rps: tuple[int, ...]  # requests/s on tikv0, tikv1 and tikv2


EVEN_LOAD = ""  # foreign load without a hot store
BASELINE = Scrape(client_ops=150, store_rps=(145, 75, 0))
HOT_TIKV0 = Scrape(client_ops=150, store_rps=(759, 83, 0))
OVERLOAD = Scrape(client_ops=100, store_rps=(698, 449, 0))
ONLY_TIKV0 = Scrape(client_ops=150, store_rps=(220, 0, 0))
ONLY_TIKV0_OVERLOADED = Scrape(client_ops=150, store_rps=(900, 0, 0))


def find_foreign_load(*scrapes: Scrape, baseline: Scrape = BASELINE, outage: range = range(0)) -> str | None:
    """Return the hot store after 12 baseline scrapes and these: EVEN_LOAD if none is hot, None if no load.

    `outage`: the numbers of the scrapes during which tikv1 is paused.
    """
    detector = ForeignLoadDetector()
    ledger = Ledger()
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
    if not ledger.find(Symptom.FOREIGN_LOAD, None):
        return None
    hot = ledger.find(Symptom.ONE_BUSY, None)
    return hot.other if hot else EVEN_LOAD


@pytest.mark.parametrize(
    ("scrapes", "expected"),
    [
        pytest.param([HOT_TIKV0] * 2, "tikv0", id="hot keys"),
        pytest.param([OVERLOAD] * 2, EVEN_LOAD, id="overload"),
        pytest.param(
            [Scrape(client_ops=150, store_rps=(738, 80, 0)), OVERLOAD],
            EVEN_LOAD,
            id="overload that one store reports first",
        ),
        pytest.param([Scrape(client_ops=150, store_rps=(590, 75, 0))], None, id="one burst of a counter"),
        pytest.param([Scrape(client_ops=150, store_rps=(290, 75, 0))] * 3, "tikv0", id="a small excess that lasts"),
        pytest.param([Scrape(client_ops=600, store_rps=(604, 311, 0))] * 3, None, id="the client catches up"),
        pytest.param([Scrape(client_ops=5, store_rps=(100, 60, 0))] * 3, None, id="a slow client repeats requests"),
        pytest.param([Scrape(client_ops=150, store_rps=(20, 76, 124))] * 3, None, id="leaders move"),
        pytest.param([HOT_TIKV0, HOT_TIKV0, BASELINE, BASELINE], None, id="ended"),
    ],
)
def test_only_requests_above_client_rate_count_as_foreign_load(scrapes: list[Scrape], expected: str | None) -> None:
    assert find_foreign_load(*scrapes) == expected


@pytest.mark.parametrize(
    ("requests", "expected"),
    [((812, 50, 0), "tikv0"), ((676, 142, 0), EVEN_LOAD)],
    ids=["tikv1 barely rises", "tikv1 quadruples too"],
)
def test_busiest_store_is_hot_only_if_other_stores_stay_near_baseline(requests: tuple[int, ...], expected: str) -> None:
    baseline = Scrape(client_ops=120, store_rps=(150, 35, 0))
    loaded = Scrape(client_ops=120, store_rps=requests)
    assert find_foreign_load(loaded, loaded, baseline=baseline) == expected


@pytest.mark.parametrize(
    ("check_ops", "is_foreign"),
    [(50, False), (20, True)],
    ids=["faster check explains the rise", "check rate unchanged"],
)
def test_a_sql_check_that_speeds_up_is_not_another_client(check_ops: int, is_foreign: bool) -> None:
    """Store requests rise from 110/s to 230/s, while the consistency check goes from 20 ops/s to `check_ops`."""
    detector = ForeignLoadDetector()
    ledger = Ledger()
    intervals = []
    ticks = []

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


@pytest.mark.parametrize(
    ("client_ops", "growth", "expected"), [(3, 1.6, None), (3, 2.5, EVEN_LOAD), (30, 1.6, EVEN_LOAD)]
)
def test_few_client_operations_need_a_larger_excess(client_ops: int, growth: float, expected: str | None) -> None:
    """At 3 tps, sysbench alone raised the ratio 1.6 times for two scrapes."""
    baseline = Scrape(client_ops, store_rps=(8 * client_ops,) * 3)
    loaded = Scrape(client_ops, store_rps=(round(8 * client_ops * growth),) * 3)
    assert find_foreign_load(loaded, loaded, baseline=baseline) == expected


@pytest.mark.parametrize(("final_rps", "is_foreign"), [(200, False), (600, True)], ids=["alone", "second client"])
def test_scrapes_from_before_the_client_started_are_not_a_baseline(final_rps: int, is_foreign: bool) -> None:
    """A client starts 14s into the session, at 200 ops/s. Its first report is compared with an earlier scrape."""
    detector = ForeignLoadDetector()
    ledger = Ledger()

    for number, requests in enumerate([0, 40, 200, 200, 200, final_rps, final_rps], 2):
        t = 5.0 * number
        intervals = tuple(build_traffic(t=float(second), ops=200) for second in range(15, int(t) + 6))
        store = Store("tikv0", metrics=StoreMetrics(t, {}, {"grpc_n": requests}, 5.0))
        run_detector(
            detector, ledger, Cluster(t=t + 5, stores={"tikv0": store}, workload=Workload(intervals=intervals))
        )

    assert (ledger.find(Symptom.FOREIGN_LOAD, None) is not None) == is_foreign


def test_a_store_that_always_serves_everything_is_not_hot() -> None:
    assert find_foreign_load(ONLY_TIKV0_OVERLOADED, ONLY_TIKV0_OVERLOADED, baseline=ONLY_TIKV0) == EVEN_LOAD


def test_a_store_that_got_all_leaders_in_an_outage_is_not_hot() -> None:
    scrapes = [ONLY_TIKV0] * 5 + [ONLY_TIKV0_OVERLOADED] * 2
    first_four_scrapes = range(13, 17)  # They follow 12 baseline scrapes.
    assert find_foreign_load(*scrapes, outage=first_four_scrapes) == EVEN_LOAD


@pytest.mark.parametrize(
    ("onset", "beginnings"), [(38, [30]), (125, [30, 125])], ids=["8s later: one incident", "95s later: two incidents"]
)
def test_foreign_load_does_not_inherit_start_of_much_older_slowdown(onset: float, beginnings: list[float]) -> None:
    fusion = Fusion()
    slowdown = Finding(
        DetectionSource.WORKLOAD, Symptom.FALLEN, component=None, onset=30, seen=35, text="throughput fell"
    )
    load = Finding(
        DetectionSource.PROBE, Symptom.FOREIGN_LOAD, component=None, onset=onset, seen=onset, text="other clients"
    )

    fusion.update_incidents(slowdown.seen, [slowdown])
    fusion.update_incidents(load.seen, [load])

    assert [incident.began for incident in fusion.incidents] == beginnings


@pytest.mark.parametrize("tool", ["sysbench", "run.sh", "tidb-bench"])
def test_overload_names_the_load_tool(tool: str) -> None:
    findings = [
        Finding(DetectionSource.PROBE, symptom, component=None, onset=30, seen=35, text="other clients")
        for symptom in (Symptom.FOREIGN_LOAD, Symptom.ALL_BUSY)
    ]
    fusion = Fusion()
    fusion.update_incidents(35, findings)

    best, *_ = rank_hypotheses(fusion.incidents[0], Cluster(t=40, load_tool=LoadToolState(tool, ToolPhase.RUNNING)))

    assert (best.fault, best.component) == ("overload", tool)
