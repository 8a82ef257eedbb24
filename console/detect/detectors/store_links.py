"""Detector over the stores' reports on their links: to each other, and to PD.

Stores test their links to each other ten times a second. Depending on its version, TiKV counts every test, so that
missing ones show a lost link, or only the late ones, so that a row of them shows problem (docs/facts/tikv.md 2.5).
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Mapping

from console.detect.baseline import Baseline, Tuning
from console.detect.ledger import Detector, Ledger, Samples
from console.model.cluster import Cluster, StoreMetrics
from console.model.vocabulary import Symptom

from .metrics import FRESH_SCRAPE_S, calculate_mean_ms, find_middle

TEST_RATE = Tuning(ratio=0.5)
TEST_DURATION = Tuning(ratio=3.0, least=5.0)
# Where only late tests are counted: a busy host causes less than one in two seconds, a bad link five to ten a second.
MIN_LATE_RATE = 2.0
MIN_LATE_MS = 100.0
LOST_LINK_MS = 1500.0  # measured: 2 to 3.4 s for a link that is cut, up to 1.3 s under a loss of 30 %

Link = frozenset[str]


class StoreLinksDetector(Detector):
    """Detector over the links that the stores' own metrics report."""

    raises = (Symptom.PEERS_LOST, Symptom.PEERS_SLOW, Symptom.PD_LOST)

    def __init__(self) -> None:
        self._samples = Samples()
        self._rates: dict[tuple[str, str], Baseline] = defaultdict(lambda: Baseline(TEST_RATE))
        self._durations: dict[tuple[str, str], Baseline] = defaultdict(lambda: Baseline(TEST_DURATION))
        self._reports: dict[str, tuple[float, dict[str, Symptom]]] = {}  # by store: when, and its bad links by peer

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate every store with a new scrape."""
        new_scrapes = self._samples.take_scrapes(cluster)
        names = {str(s.pd.id): n for n, s in cluster.stores.items() if s.pd is not None} if new_scrapes else {}
        for name, m in new_scrapes:
            self._reports[name] = m.at, self._find_bad_links(name, m, names)
            if m.rates.get("pd_failures"):
                ledger.report(Symptom.PD_LOST, name, find_middle(m))
            else:
                ledger.clear(Symptom.PD_LOST, name, find_middle(m))
        if new_scrapes:
            for symptom in (Symptom.PEERS_LOST, Symptom.PEERS_SLOW):
                self._evaluate_links(symptom, find_middle(new_scrapes[-1][1]), cluster, ledger)

    def _find_bad_links(self, name: str, m: StoreMetrics, names: Mapping[str, str]) -> dict[str, Symptom]:
        peers = (key.removeprefix("net_n/") for key in m.rates if key.startswith("net_n/"))
        evaluated_links = (
            (names[peer], self._evaluate_link(name, peer, m)) for peer in peers if names.get(peer, name) != name
        )
        return {peer: symptom for peer, symptom in evaluated_links if symptom is not None}

    def _evaluate_link(self, name: str, peer: str, m: StoreMetrics) -> Symptom | None:
        """Return what is wrong with one link, by the tests a second and their mean duration."""
        rate = m.rates[f"net_n/{peer}"]
        ms = calculate_mean_ms(m, f"net_s/{peer}", f"net_n/{peer}")
        rates = self._rates[name, peer]
        durations = self._durations[name, peer]
        # A starved host makes several tests a second late, so only tests that were in time show that all are counted.
        counts_all = (rates.expected or 0.0) >= 1 and (durations.expected or 0.0) < MIN_LATE_MS
        if not counts_all and ms is not None and rate >= MIN_LATE_RATE and ms >= MIN_LATE_MS:
            return Symptom.PEERS_LOST if ms >= LOST_LINK_MS else Symptom.PEERS_SLOW
        is_lost = rates.add_value(m.at, rate)
        is_slow = ms is not None and durations.add_value(m.at, ms)
        if not counts_all:
            return None
        if is_lost:
            return Symptom.PEERS_LOST
        return Symptom.PEERS_SLOW if is_slow else None

    def _evaluate_links(self, symptom: Symptom, t: float, cluster: Cluster, ledger: Ledger) -> None:
        """Report the store that all bad links have in common, if two stores say so."""
        fresh = {
            name: links
            for name, (reported_at, links) in self._reports.items()
            if cluster.t - reported_at < FRESH_SCRAPE_S
        }
        bad = {name: [peer for peer, s in links.items() if s is symptom] for name, links in fresh.items()}
        links = {frozenset((name, peer)) for name, peers in bad.items() for peer in peers}
        centre = find_common_store(links, cluster.stores) if sum(map(bool, bad.values())) > 1 else None
        if centre is not None:
            ledger.report(symptom, centre, t)
        if ledger.active:
            for name in cluster.stores:
                if name != centre and sum(name in link for link in links) <= (0 if bad.get(name) else 1):
                    ledger.clear(symptom, name, t)


def find_common_store(links: set[Link], stores: Collection[str]) -> str | None:
    """Return the store in every bad link, if it has at least two of them (or the only one that it can have)."""
    common = frozenset.intersection(*links) if links else frozenset()
    return min(common) if len(common) == 1 and len(links) >= min(2, len(stores) - 1) else None
