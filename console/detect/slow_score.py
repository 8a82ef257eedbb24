"""Detectors of slow disks and slow links by TiKV's slow scores, which PD shows for every store.

A score doubles within seconds while a store's tests are late, and takes minutes to fall afterwards
(docs/facts/tikv.md 2.5). So it dates a beginning and never tells the present: the store's own figures do.
"""

from __future__ import annotations

import math
from collections.abc import Mapping
from typing import ClassVar, Generic, TypeVar

from console.model.cluster import Cluster, PdStore, Store
from console.model.cluster_level import is_console_delayed, is_host_busy
from console.model.component_health import FIRST_SCRAPE_S
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .detector import is_pd_answering
from .standing_findings import Ledger
from .store_baseline import FRESH_SCRAPE_S
from .store_links import find_common_store

MIN_SCORE, MAX_SCORE = 8, 100  # 1 is healthy
HEARTBEAT_S = 10.0  # PD learns the score with a heartbeat
RECENT_RISE_S = 25.0  # two heartbeats; a score that has not risen for longer comes from an earlier slowness
MIN_APPENDS = 5.0  # a second; a store that appends so often without waiting has a healthy disk
_BAD_LINKS = (Symptom.PEERS_SLOW, Symptom.PEERS_LOST)


_Key = TypeVar("_Key")


class _ScoreHistory(Generic[_Key]):
    """When each score last rose. The first score of a session may be old."""

    def __init__(self) -> None:
        self._scores: dict[_Key, tuple[int, float]] = {}

    def has_risen_lately(self, key: _Key, score: int, at: float) -> bool:
        """Note a score, and return whether it rose within two heartbeats."""
        before, rose = self._scores.get(key, (score, -math.inf))
        rose = at if score > before else rose
        self._scores[key] = score, rose
        return at - rose <= RECENT_RISE_S


class SlowScoreDetector:
    """Detector over the slow scores in PD's list of stores."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.SLOW_SCORE,)

    def __init__(self) -> None:
        self._history = _ScoreHistory[str]()
        self._healthy_at: dict[str, float] = {}  # when the score was last that of a healthy disk

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the score of every store. If all rise together, their host is slow and none of them is the cause."""
        if not is_pd_answering(cluster) or is_console_delayed(cluster):
            return
        described = {n: s.pd for n, s in cluster.stores.items() if s.pd is not None}
        rising = {n for n, pd in described.items() if self._history.has_risen_lately(n, pd.slow_score or 0, pd.at)}
        is_common = len(rising) == len(described) >= 2
        for name, pd in described.items():
            score, is_rising = pd.slow_score or 0, name in rising and not is_common
            if score < MIN_SCORE or name not in self._healthy_at:
                self._healthy_at[name] = pd.at if score < MIN_SCORE else -math.inf
            is_slow = _is_disk_slow(name, cluster, ledger)
            if is_slow is None:  # at its maximum the score cannot rise any more
                is_slow = is_rising or score >= MAX_SCORE
            if score >= MIN_SCORE and is_slow and (is_rising or ledger.has_finding(*_key(name))):
                text = f"{name} reports a slow score of {score} (1 is healthy, 100 the worst)"
                onset, alone = pd.at - HEARTBEAT_S, self._justifies_incident(name, pd, cluster)
                ledger.raise_finding(Finding(*_key(name), onset, pd.at, text, alone=alone, value=float(score)))
            else:
                ledger.clear_finding(*_key(name), pd.at)

    def _justifies_incident(self, name: str, pd: PdStore, cluster: Cluster) -> bool:
        """Return whether a rise needs no second witness. A busy host raises a score that is high already with every
        hiccup, and any score of a store that has no CPU time left even for its page of metrics."""
        metrics = cluster.stores[name].metrics
        if metrics is None:
            return not (is_host_busy(cluster) and cluster.t < FIRST_SCRAPE_S)
        is_starved = is_host_busy(cluster) and (not metrics.rates or cluster.t - metrics.at > FRESH_SCRAPE_S)
        return not is_starved and pd.at - self._healthy_at[name] <= RECENT_RISE_S


class NetworkScoreDetector:
    """Detector over the scores that stores give their links to each other: the one that all slow links have in common
    cannot talk to its peers as usual. Where the stores' own figures tell about the links, the scores only confirm
    them."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.NETWORK_SCORE,)

    def __init__(self) -> None:
        self._history = _ScoreHistory[tuple[str, str]]()  # by link
        self._scored_peers: dict[str, set[int]] = {}  # by store: the peers whose link ever had a score
        self._judged: dict[str, tuple[float, set[frozenset[str]]]] = {}  # when PD described a store, and its slow links

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge the links whose scores rose a moment ago."""
        if not is_pd_answering(cluster) or is_console_delayed(cluster):
            return
        names = {s.pd.id: n for n, s in cluster.stores.items() if s.pd is not None}
        slow = {
            link
            for name, s in cluster.stores.items()
            if s.pd is not None
            for link in self._find_slow(name, s.pd, names)
        }
        centre = find_common_store(slow, set(cluster.stores))
        linked = {name for link in slow for name in link}
        alone = not any(_has_link_figures(cluster.stores[name], cluster.t) for name in linked)
        for name in cluster.stores:
            key = Vantage.PD, Symptom.NETWORK_SCORE, name
            is_slow = name in linked and (alone or any(ledger.has_finding(Vantage.PROBE, s, name) for s in _BAD_LINKS))
            if is_slow and name == centre:
                text = f"the stores' scores of their links to {name} rise"
                ledger.raise_finding(
                    Finding(*key, cluster.t - HEARTBEAT_S, cluster.t, text, alone=alone, value=float(len(slow)))
                )
            elif not is_slow:
                ledger.clear_finding(*key, cluster.t)

    def _find_slow(self, name: str, pd: PdStore, names: Mapping[int, str]) -> set[frozenset[str]]:
        """Return the links of a store whose scores rose a moment ago. Each answer of PD is judged once: with many
        stores there are very many links."""
        if self._judged.get(name, (None,))[0] != pd.at:
            scored = self._scored_peers.setdefault(name, set())
            for peer in (pd.network_scores.keys() & names.keys()) - scored:
                scored.add(peer)
                if name in self._judged:  # the link was healthy until now
                    self._history.has_risen_lately((name, names[peer]), 1, pd.at)
            scores = ((names[p], pd.network_scores.get(p, 1)) for p in scored if names.get(p, name) != name)
            rising = [
                o
                for o, score in scores
                if self._history.has_risen_lately((name, o), score, pd.at) and score >= MIN_SCORE
            ]
            self._judged[name] = pd.at, {frozenset((name, other)) for other in rising}
        return self._judged[name][1]


def _has_link_figures(store: Store, t: float) -> bool:
    metrics = store.metrics
    return (
        metrics is not None and t - metrics.at <= RECENT_RISE_S and any(n.startswith("net_n/") for n in metrics.values)
    )


def _key(name: str) -> tuple[Vantage, Symptom, str]:
    return Vantage.PD, Symptom.SLOW_SCORE, name


def _is_disk_slow(name: str, cluster: Cluster, ledger: Ledger) -> bool | None:
    """Return whether the store's own figures show a slow disk; None if it does not tell, or has nothing to write."""
    if ledger.has_finding(Vantage.PROBE, Symptom.DISK_WAITS, name):
        return True
    metrics = cluster.stores[name].metrics
    if metrics is None or cluster.t - metrics.at > FRESH_SCRAPE_S:
        return None
    return False if metrics.rates.get("append_n", 0.0) >= MIN_APPENDS else None
