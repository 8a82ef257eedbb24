"""Test that broken links between stores are attributed to the partitioned store.

Stores probe each other. The metric `net_n/ID` counts the probes to a peer, and `net_s/ID` sums their seconds. If only
slow probes are counted, a link is slow from 2 probes/s, and lost if they also average at least 1.5s.
"""

from console.model.cluster import Cluster
from console.model.observation import Reach
from console.model.servers.state import Probe, Store, StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.detectors.store_links import StoreLinksDetector
from console.monitor.detect.ledger import Ledger
from console.util.structs import replace
from tests.monitor.detect.builders import run_detector
from tests.support.builders import build_pd_store

STORE_NAMES = ("tikv0", "tikv1", "tikv2")
REFUSED_PROBE = Probe(reach=Reach.REFUSED, misses=5, at=1.0)


def scrape_stores(t: float, isolated: str, has_exited: bool = False) -> Cluster:
    """Return a scrape in which the links of the `isolated` store carry no traffic."""
    stores = {}
    probes = {}
    for n, name in enumerate(STORE_NAMES):
        links = {f"net_n/{m}": 0.0 if isolated in (name, STORE_NAMES[m]) else 20.0 for m in range(3) if m != n}
        down = has_exited and name == isolated
        metrics = None if down else StoreMetrics(t, {}, links)
        probes[name] = {"status": REFUSED_PROBE if down else Probe(reach=Reach.OK, at=t)}
        stores[name] = Store(name, build_pd_store(n, name, slow_score=None), metrics)
    return Cluster(t=t, stores=stores, probes=probes)


def list_reported(*clusters: Cluster, symptom: Symptom = Symptom.PEERS_LOST) -> list[bool]:
    """Return, after each cluster, whether the links of tikv1 are reported as lost, or with this symptom."""
    detector = StoreLinksDetector()
    ledger = Ledger()
    reported = []
    for cluster in clusters:
        run_detector(detector, ledger, cluster)
        reported.append(bool(ledger.find(symptom, "tikv1")))
    return reported


def is_reported_after(*clusters: Cluster, symptom: Symptom = Symptom.PEERS_LOST) -> bool:
    return list_reported(*clusters, symptom=symptom)[-1]


HEALTHY_CLUSTERS = [scrape_stores(t=5.0 * n, isolated="nobody") for n in range(6)]


def test_silent_links_locate_the_isolated_store() -> None:
    partitioned = [scrape_stores(t, isolated="tikv1") for t in (30, 35)]
    assert is_reported_after(*HEALTHY_CLUSTERS, *partitioned)


def test_store_that_restarts_isolated_is_reported() -> None:
    down = [scrape_stores(t=30.0 + 5 * n, isolated="tikv1", has_exited=True) for n in range(4)]
    restarted = [scrape_stores(t=50.0 + 5 * n, isolated="tikv1") for n in range(4)]
    assert is_reported_after(*HEALTHY_CLUSTERS, *down, *restarted)


def scrape_slow_probes(t: float, rate: float, latency_ms: float) -> Cluster:
    """Return a scrape with `rate` slow probes per second on tikv1's links. TiKV 8.5.8 counts only slow ones."""
    stores = {}
    for n, name in enumerate(STORE_NAMES):
        rates = {}
        for m in (m for m in range(3) if m != n):
            count = rate if "tikv1" in (name, STORE_NAMES[m]) else 0.0
            rates |= {f"net_n/{m}": count, f"net_s/{m}": count * latency_ms / 1000}
        stores[name] = Store(name, build_pd_store(n, name, slow_score=None), StoreMetrics(t, {}, rates))
    return Cluster(t=t, stores=stores, probes={name: {"status": Probe(reach=Reach.OK, at=t)} for name in stores})


QUIET_LINKS = [scrape_slow_probes(t=5.0 * n, rate=0.0, latency_ms=0.0) for n in range(6)]


def test_slow_link_probes_distinguish_partition_from_slow_link() -> None:
    """Measured on TiKV 8.5.8: 9.7 probes/s taking 3.2s in a partition, and 5.9/s taking 1.2s at 30% loss."""
    isolated = scrape_slow_probes(t=30, rate=9.7, latency_ms=3200)
    slow = scrape_slow_probes(t=30, rate=5.9, latency_ms=1200)
    assert is_reported_after(*QUIET_LINKS, isolated, symptom=Symptom.PEERS_LOST)
    assert not is_reported_after(*QUIET_LINKS, slow, symptom=Symptom.PEERS_LOST)
    assert is_reported_after(*QUIET_LINKS, slow, symptom=Symptom.PEERS_SLOW)


def test_occasional_slow_link_probes_are_ignored() -> None:
    occasional = scrape_slow_probes(t=30, rate=0.4, latency_ms=160)
    assert not is_reported_after(*QUIET_LINKS, occasional, symptom=Symptom.PEERS_SLOW)


def test_fewer_slow_link_probes_after_overload_is_not_a_partition() -> None:
    """A falling count means a lost link only if every probe is counted. Here it means recovery."""
    starved = [scrape_slow_probes(t=5.0 * n, rate=1.6, latency_ms=250) for n in range(6)]
    assert not any(list_reported(*starved, scrape_slow_probes(t=30, rate=0.2, latency_ms=160)))


def test_stale_peer_report_does_not_prolong_partition() -> None:
    isolated = scrape_slow_probes(t=30, rate=9.7, latency_ms=3200)
    healed = scrape_slow_probes(t=35, rate=0.0, latency_ms=0.0)
    # tikv2 has not been scraped again, so it still reports the partition.
    healed = replace(healed, stores={**healed.stores, "tikv2": isolated.stores["tikv2"]})

    assert is_reported_after(*QUIET_LINKS, isolated)
    assert not is_reported_after(*QUIET_LINKS, isolated, healed)
