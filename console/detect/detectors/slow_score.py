"""Detects slow disks and slow links from the TiKV slow scores that PD reports.

A score doubles within seconds while a store's health checks are slow, but takes minutes to fall (docs/facts/tikv.md
2.5). It therefore shows when a problem began, not whether it continues. If store metrics are available, the score is
only a hint.
"""

from __future__ import annotations

import math

from console.detect.ledger import Detector, Ledger, Samples
from console.detect.symptoms import Signal
from console.model.cluster import Cluster, PdStore, Store
from console.model.vocabulary import Symptom

from .metrics import FRESH_SCRAPE_S, WAIT_TUNING, calculate_mean_ms
from .pd_stores import HEARTBEAT_PERIOD_S
from .store_links import Link, find_common_store

MIN_SCORE = 8  # a healthy store has a score of 1
MAX_SCORE = 100
RECENT_RISE_S = 25.0  # two heartbeats; a score with no rise in this time reflects past slowness
MIN_APPENDS = 5.0  # appends/s; this rate at normal latency shows that the disk is healthy


class SlowScoreDetector(Detector):
    """Detects rising disk and network slow scores."""

    raises = (Symptom.SLOW_SCORE, Symptom.NETWORK_SCORE)
    reads = (Symptom.DISK_WAITS,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._scores: dict[
            tuple[str, int | None], tuple[int, float]
        ] = {}  # by (store, peer): (score, time of the last rise)
        self._healthy_at: dict[str, float] = {}  # when each disk's score was last low
        self._slow_links: dict[str, set[Link]] = {}  # by reporting store

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate recently risen scores. If all disk scores rise, the host is slow rather than any one disk."""
        if ledger.noise.is_void(Signal.PD):
            return
        pd_stores = {n: s.pd for n, s in cluster.stores.items() if s.pd is not None}
        fresh = [(name, pd) for name, pd in pd_stores.items() if self._samples.take(name, pd.at)]
        if not fresh:
            return
        rising_stores = {n for n, pd in pd_stores.items() if self._has_risen((n, None), pd.slow_score or 0, pd.at)}
        for name, pd in pd_stores.items():
            is_rising = name in rising_stores and not len(rising_stores) == len(pd_stores) > 1
            self._evaluate_disk(cluster, cluster.stores[name], pd, is_rising, ledger)
        names = {pd.id: name for name, pd in pd_stores.items()}
        for name, pd in fresh:
            is_first = name not in self._slow_links
            scores = {peer: score for peer, score in pd.network_scores.items() if names.get(peer, name) != name}
            if not is_first:  # PD omits the scores of healthy links
                for peer in scores:
                    self._scores.setdefault((name, peer), (1, -math.inf))
            slow = (p for p, score in scores.items() if self._has_risen((name, p), score, pd.at) and score >= MIN_SCORE)
            self._slow_links[name] = {frozenset((name, names[peer])) for peer in slow}
        links = set[Link]().union(*self._slow_links.values())
        if (centre := find_common_store(links, cluster.stores)) is not None:
            is_standalone = not _is_scraped(cluster.stores[centre], cluster.t, "net_n/")
            ledger.report(Symptom.NETWORK_SCORE, centre, cluster.t - HEARTBEAT_PERIOD_S, alone=is_standalone)
        ledger.clear_all((Symptom.NETWORK_SCORE,), but=frozenset[str]().union(*links))

    def _has_risen(self, key: tuple[str, int | None], score: int, reported_at: float) -> bool:
        """Record a score and return whether it rose within two heartbeats. The first score seen never counts."""
        before, rose_at = self._scores.get(key, (score, -math.inf))
        self._scores[key] = score, reported_at if score > before else rose_at
        return reported_at - self._scores[key][1] <= RECENT_RISE_S

    def _evaluate_disk(self, cluster: Cluster, store: Store, pd: PdStore, is_rising: bool, ledger: Ledger) -> None:
        name = store.name
        score = pd.slow_score or 0
        is_scraped = _is_scraped(store, pd.at, "append_n")
        if score < MIN_SCORE:
            self._healthy_at[name] = pd.at
        writes = store.metrics is not None and is_scraped and store.metrics.rates.get("append_n", 0.0) >= MIN_APPENDS
        is_healthy = score < MIN_SCORE or (writes and not _has_slow_writes(store, cluster, ledger))
        if not is_healthy and (is_rising or (score >= MAX_SCORE and ledger.find(Symptom.SLOW_SCORE, name))):
            # A score that is already high rises on any brief delay, so it is weak evidence. A store that is not probed
            # runs on another host, so local CPU load cannot explain its score.
            is_standalone = not is_scraped or pd.at - self._healthy_at.get(name, -math.inf) <= RECENT_RISE_S
            onset = pd.at - HEARTBEAT_PERIOD_S
            ledger.report(
                Symptom.SLOW_SCORE,
                name,
                onset,
                value=score,
                alone=is_standalone,
                is_extreme=not cluster.get_port_probe(name).at,
            )
        else:
            ledger.clear(Symptom.SLOW_SCORE, name, pd.at)


def _has_slow_writes(store: Store, cluster: Cluster, ledger: Ledger) -> bool:
    """Return whether a store's writes are slower than its baseline, or than those of all other stores.

    The second check covers a store that was already slow when the session began.
    """
    waits = {n: calculate_mean_ms(s.metrics, "append_s", "append_n") for n, s in cluster.stores.items() if s.metrics}
    own_wait = waits.pop(store.name, None) or 0.0
    longest_other_wait = max(filter(None, waits.values()), default=math.inf)
    is_slowest = own_wait >= max(longest_other_wait * WAIT_TUNING.ratio, longest_other_wait + WAIT_TUNING.least)
    return is_slowest or ledger.find(Symptom.DISK_WAITS, store.name) is not None


def _is_scraped(store: Store, t: float, series: str) -> bool:
    metrics = store.metrics
    return (
        metrics is not None and t - metrics.at <= FRESH_SCRAPE_S and any(n.startswith(series) for n in metrics.values)
    )
