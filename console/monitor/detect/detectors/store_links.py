"""Detects store-to-store and store-to-PD link problems from store metrics.

Stores probe each other ten times per second. Some TiKV versions count every probe, so missing probes indicate a lost
link. Others count only slow probes, so a high count indicates a problem (docs/facts/tikv.md 2.5).
"""

from collections import defaultdict
from collections.abc import Collection, Mapping

from console.model.cluster import Cluster
from console.model.servers.state import StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.baseline import Baseline, Tuning
from console.monitor.detect.ledger import Detector, Ledger, Samples

from .metrics import FRESH_SCRAPE_S, calculate_mean_ms, find_middle

TEST_RATE = Tuning(ratio=0.5)
TEST_DURATION = Tuning(ratio=3.0, least=5.0)
# For versions that count only slow probes: a busy host causes under 0.5/s, and a bad link 5-10/s.
MIN_LATE_RATE = 2.0
MIN_LATE_MS = 100.0
LOST_LINK_MS = 1500.0  # measured: 2-3.4s in a partition, and up to 1.3s with 30% packet loss

Link = frozenset[str]  # the names of the two stores


class StoreLinksDetector(Detector):
    """Detects lost or slow peer links, and failed requests to PD."""

    raises = (Symptom.PEERS_LOST, Symptom.PEERS_SLOW, Symptom.PD_LOST)

    def __init__(self) -> None:
        self._samples = Samples()
        self._rates: dict[tuple[str, str], Baseline] = defaultdict(lambda: Baseline(TEST_RATE))
        self._durations: dict[tuple[str, str], Baseline] = defaultdict(lambda: Baseline(TEST_DURATION))
        self._reports: dict[str, tuple[float, dict[str, Symptom]]] = {}  # by store: (time, bad links by peer)

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate every store with a new scrape."""
        new_scrapes = self._samples.take_scrapes(cluster)
        if not new_scrapes:
            return
        names = {str(store.pd.id): name for name, store in cluster.stores.items() if store.pd is not None}
        for name, metrics in new_scrapes:
            self._reports[name] = metrics.at, self._find_bad_links(name, metrics, names)
            if metrics.rates.get("pd_failures"):
                ledger.report(Symptom.PD_LOST, name, find_middle(metrics))
            else:
                ledger.clear(Symptom.PD_LOST, name, find_middle(metrics))
        _, last_scrape = new_scrapes[-1]
        for symptom in (Symptom.PEERS_LOST, Symptom.PEERS_SLOW):
            self._evaluate_links(symptom, find_middle(last_scrape), cluster, ledger)

    def _find_bad_links(self, name: str, metrics: StoreMetrics, names: Mapping[str, str]) -> dict[str, Symptom]:
        """Return the symptom of each bad link of a store, by peer name. `names` maps store IDs to names."""
        bad_links = {}
        for key in metrics.rates:
            if not key.startswith("net_n/"):
                continue
            peer_id = key.removeprefix("net_n/")
            if peer_id not in names or names[peer_id] == name:
                continue
            symptom = self._evaluate_link(name, peer_id, metrics)
            if symptom is not None:
                bad_links[names[peer_id]] = symptom
        return bad_links

    def _evaluate_link(self, name: str, peer: str, metrics: StoreMetrics) -> Symptom | None:
        """Return a link's symptom, if any, based on its probe rate and mean probe duration."""
        rate = metrics.rates[f"net_n/{peer}"]
        mean_ms = calculate_mean_ms(metrics, f"net_s/{peer}", f"net_n/{peer}")
        rates = self._rates[name, peer]
        durations = self._durations[name, peer]

        # An overloaded host also produces several slow probes per second, so only fast ones prove that all are counted.
        baseline_rate = rates.expected or 0.0
        counts_all = baseline_rate >= 1 and durations.expected is not None and durations.expected < MIN_LATE_MS
        if not counts_all and mean_ms is not None:
            has_many_slow_probes = rate >= MIN_LATE_RATE and mean_ms >= MIN_LATE_MS
            if has_many_slow_probes:
                return Symptom.PEERS_LOST if mean_ms >= LOST_LINK_MS else Symptom.PEERS_SLOW

        # Update the baselines even if `counts_all` is false, because it depends on them.
        is_lost = rates.add_value(metrics.at, rate)
        is_slow = mean_ms is not None and durations.add_value(metrics.at, mean_ms)
        if not counts_all:
            return None
        if is_lost:
            return Symptom.PEERS_LOST
        return Symptom.PEERS_SLOW if is_slow else None

    def _evaluate_links(self, symptom: Symptom, t: float, cluster: Cluster, ledger: Ledger) -> None:
        """Report the store that all bad links have in common, if at least two stores report them."""
        links = set[Link]()
        reporters = set[str]()
        for name, (reported_at, bad_links) in self._reports.items():
            if cluster.t - reported_at >= FRESH_SCRAPE_S:
                continue
            for peer, link_symptom in bad_links.items():
                if link_symptom is symptom:
                    links.add(frozenset((name, peer)))
                    reporters.add(name)

        common_store = find_common_store(links, cluster.stores) if len(reporters) > 1 else None
        if common_store is not None:
            ledger.report(symptom, common_store, t)

        if not ledger.active:  # fast path: there is no finding to clear
            return
        for name in cluster.stores:
            if name == common_store:
                continue
            # A single bad link that only the peer reports does not count against a store.
            tolerated_links = 0 if name in reporters else 1
            if sum(name in link for link in links) <= tolerated_links:
                ledger.clear(symptom, name, t)


def find_common_store(links: set[Link], stores: Collection[str]) -> str | None:
    """Return the store common to all bad links. Requires two bad links, or one in a two-store cluster."""
    required_links = min(2, len(stores) - 1)
    if not links or len(links) < required_links:
        return None
    common = frozenset.intersection(*links)
    return min(common) if len(common) == 1 else None
