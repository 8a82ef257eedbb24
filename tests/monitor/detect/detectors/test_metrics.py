"""Test that store latency metrics distinguish a slow store from a busy shared host.

A store is slow above 3.2 times its baseline latency. Only a strong finding can open an incident.
"""

from collections.abc import Mapping

from console.model.cluster import Cluster, Observer
from console.model.incidents.incident import DetectionSource
from console.model.servers.state import Store, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.metrics import MetricsDetector
from console.monitor.detect.ledger import Ledger
from tests.monitor.detect.builders import run_detector

STORE_NAMES = ("tikv0", "tikv1", "tikv2")
BASELINE_MS = 4.0
SLOW_DISK_ON_TIKV1 = {(Symptom.DISK_WAITS, "tikv1")}


def scrape_appends(t: float, append_ms: Mapping[str, float], *, count: float = 70.0, pressure: float = 0.0) -> Cluster:
    """Return a scrape with `count` appends per second. Stores that are not in `append_ms` take 4ms."""
    stores = {}
    for name in STORE_NAMES:
        rates = {"append_n": count, "append_s": count * append_ms.get(name, BASELINE_MS) / 1000}
        stores[name] = Store(name, metrics=StoreMetrics(t, {}, rates))
    return Cluster(t=t, stores=stores, observer=Observer(pressure=pressure))


BASELINE_SCRAPES = [scrape_appends(t=5.0 * n, append_ms={}) for n in range(6)]


def list_findings(*clusters: Cluster) -> set[tuple[Symptom, str | None]]:
    """Return the strong findings after six baseline scrapes (0s to 25s) and these ones."""
    detector = MetricsDetector()
    ledger = Ledger()
    for cluster in (*BASELINE_SCRAPES, *clusters):
        run_detector(detector, ledger, cluster)
    return {
        (symptom, component) for _, symptom, component in ledger.active if ledger.find(symptom, component).is_strong
    }


def test_slow_appends_on_one_store_indicate_slow_disk() -> None:
    assert list_findings(scrape_appends(t=30, append_ms={"tikv1": 40})) == SLOW_DISK_ON_TIKV1


def test_slow_appends_on_all_stores_indicate_busy_host() -> None:
    append_ms = {"tikv0": 40.0, "tikv1": 50.0, "tikv2": 45.0}
    clusters = [scrape_appends(t=30.0 + 5 * n, append_ms=append_ms) for n in range(4)]
    assert list_findings(*clusters) == {(Symptom.HOST_WAITS, None)}
    assert not list_findings(*clusters, scrape_appends(t=50, append_ms={}))


def test_store_far_slower_than_its_busy_host_is_named() -> None:
    append_ms = {"tikv0": 40.0, "tikv1": 1100.0, "tikv2": 45.0}
    assert (Symptom.DISK_WAITS, "tikv1") in list_findings(scrape_appends(t=30, append_ms=append_ms))


def test_busy_host_raises_the_slow_disk_threshold() -> None:
    """Above 50% CPU pressure, the threshold is about 10 times the baseline, or 41ms."""
    assert not list_findings(scrape_appends(t=30, append_ms={"tikv1": 30}, pressure=80))
    assert list_findings(scrape_appends(t=30, append_ms={"tikv1": 80}, pressure=80)) == SLOW_DISK_ON_TIKV1


def test_sparse_writes_are_ignored_unless_extremely_slow() -> None:
    """Below 2 appends/s, the mean is unreliable, so the threshold is 7 times higher, or 90ms."""
    assert not list_findings(scrape_appends(t=30, append_ms={"tikv1": 30}, count=0.5))
    assert list_findings(scrape_appends(t=30, append_ms={"tikv1": 4600}, count=0.2)) == SLOW_DISK_ON_TIKV1


def test_slow_disk_finding_gives_the_write_latency() -> None:
    detector = MetricsDetector()
    ledger = Ledger()
    for cluster in (*BASELINE_SCRAPES, scrape_appends(t=30, append_ms={"tikv1": 40})):
        run_detector(detector, ledger, cluster)

    finding = ledger.active[DetectionSource.PROBE, Symptom.DISK_WAITS, "tikv1"]
    assert finding.text == "tikv1's Raft log writes take 40ms (baseline 4ms)"


def test_slow_commit_finding_ends_when_store_stops_committing() -> None:
    """Only leaders commit, so a store that lost its leaders would never report a normal latency again."""

    def scrape_commits(t: float, count: float, ms: float) -> Cluster:
        metrics = StoreMetrics(t, {}, {"commit_n": count, "commit_s": count * ms / 1000})
        return Cluster(t=t, stores={"tikv1": Store("tikv1", metrics=metrics)})

    slowed = [
        *(scrape_commits(t=30.0 + 5 * n, count=50, ms=30) for n in range(4)),
        scrape_commits(t=50, count=50, ms=2500),
    ]
    assert list_findings(*slowed) == {(Symptom.COMMIT_WAITS, "tikv1")}
    assert not list_findings(*slowed, scrape_commits(t=55, count=0, ms=0))
