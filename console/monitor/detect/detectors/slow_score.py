"""Detects slow disks and slow links from the TiKV slow scores that PD reports.

A score doubles within seconds while a store's health checks are slow, but takes minutes to fall (docs/facts/tikv.md
2.5). It therefore shows when a problem began, not whether it continues. If store metrics are available, the score is
only a hint.
"""

import math
from collections.abc import Mapping

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.servers.state import PdStore, Store
from console.model.vocabulary import Symptom
from console.monitor.detect.ledger import Detector, Ledger, Samples
from console.monitor.detect.symptoms import Signal

from .metrics import FRESH_SCRAPE_S, WAIT_TUNING, calculate_mean_ms
from .pd_stores import HEARTBEAT_PERIOD_S
from .store_links import Link, find_common_store

HEALTHY_SCORE = 1
MIN_SCORE = 8  # lower scores are not reported
MAX_SCORE = 100
RECENT_RISE_S = 25.0  # two heartbeats; a score with no rise in this time reflects past slowness
MIN_APPENDS = 5.0  # appends/s; this rate at normal latency shows that the disk is healthy


_ScoreKey = tuple[str, int | None]  # a store name, and a peer's store ID for a link or None for the disk


class _Score(Struct, frozen=True):
    value: int
    rose_at: float = -math.inf  # time of the last rise


class SlowScoreDetector(Detector):
    raises = (Symptom.SLOW_SCORE, Symptom.NETWORK_SCORE)
    reads = (Symptom.DISK_WAITS,)

    def __init__(self) -> None:
        self._samples = Samples()
        self._scores: dict[_ScoreKey, _Score] = {}
        self._healthy_at: dict[str, float] = {}  # when each disk's score was last low
        self._slow_links: dict[str, set[Link]] = {}  # by reporting store

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate recently risen scores. If all disk scores rise, the host is slow rather than any one disk."""
        if ledger.noise.is_unusable(Signal.PD):
            return
        pd_stores = {name: store.pd for name, store in cluster.stores.items() if store.pd is not None}
        updated_stores = [(name, pd) for name, pd in pd_stores.items() if self._samples.take(name, pd.at)]
        if not updated_stores:
            return

        rising_stores = set()
        for name, pd in pd_stores.items():
            if self._record_score((name, None), pd.slow_score or 0, pd.at):
                rising_stores.add(name)
        is_host_slow = len(pd_stores) > 1 and len(rising_stores) == len(pd_stores)
        for name, pd in pd_stores.items():
            is_rising = name in rising_stores and not is_host_slow
            self._evaluate_disk(cluster, cluster.stores[name], pd, is_rising, ledger)

        name_by_id = {pd.id: name for name, pd in pd_stores.items()}
        for name, pd in updated_stores:
            self._update_slow_links(name, pd, name_by_id)
        self._evaluate_links(cluster, ledger)

    def _update_slow_links(self, name: str, pd: PdStore, name_by_id: Mapping[int, str]) -> None:
        """Record the links of one store whose scores are high and have risen recently."""
        is_first_report = name not in self._slow_links
        slow_links = set[Link]()
        for peer_id, score in pd.network_scores.items():
            peer = name_by_id.get(peer_id)
            if peer is None or peer == name:
                continue
            if not is_first_report:  # PD omits the scores of healthy links
                self._scores.setdefault((name, peer_id), _Score(HEALTHY_SCORE))
            has_risen = self._record_score((name, peer_id), score, pd.at)
            if has_risen and score >= MIN_SCORE:
                slow_links.add(frozenset((name, peer)))
        self._slow_links[name] = slow_links

    def _evaluate_links(self, cluster: Cluster, ledger: Ledger) -> None:
        """Report the store that all slow links have in common, and clear the stores that have no slow link."""
        links = set[Link]().union(*self._slow_links.values())
        common_store = find_common_store(links, cluster.stores)
        if common_store is not None:
            is_strong = not _is_scraped(cluster.stores[common_store], cluster.t, "net_n/")
            ledger.report(Symptom.NETWORK_SCORE, common_store, cluster.t - HEARTBEAT_PERIOD_S, is_strong=is_strong)
        linked_stores = frozenset[str]().union(*links)
        ledger.clear_all((Symptom.NETWORK_SCORE,), but=linked_stores)

    def _record_score(self, key: _ScoreKey, score: int, reported_at: float) -> bool:
        """Record a slow score, and return whether it has increased within the last `RECENT_RISE_S`.

        The first score for a key does not count as an increase.
        """
        before = self._scores.get(key) or _Score(score)
        rose_at = reported_at if score > before.value else before.rose_at
        self._scores[key] = _Score(score, rose_at)
        return reported_at - rose_at <= RECENT_RISE_S

    def _evaluate_disk(self, cluster: Cluster, store: Store, pd: PdStore, is_rising: bool, ledger: Ledger) -> None:
        name = store.name
        score = pd.slow_score or 0
        if score < MIN_SCORE:
            self._healthy_at[name] = pd.at
            ledger.clear(Symptom.SLOW_SCORE, name, pd.at)
            return

        is_scraped = _is_scraped(store, pd.at, "append_n")
        is_writing = (
            is_scraped and store.metrics is not None and store.metrics.rates.get("append_n", 0.0) >= MIN_APPENDS
        )
        writes_normally = is_writing and not _has_slow_writes(store, cluster, ledger)
        # A score at the maximum cannot rise, so an active finding continues.
        stays_at_max = score >= MAX_SCORE and ledger.find(Symptom.SLOW_SCORE, name) is not None
        is_slow = is_rising or stays_at_max
        if writes_normally or not is_slow:
            ledger.clear(Symptom.SLOW_SCORE, name, pd.at)
            return

        # A score that is already high rises on any brief delay, so it is weak evidence.
        is_strong = not is_scraped or pd.at - self._healthy_at.get(name, -math.inf) <= RECENT_RISE_S
        # A store that is not probed runs on another host, so local CPU load cannot explain its score.
        is_remote = not cluster.get_port_probe(name).at
        onset = pd.at - HEARTBEAT_PERIOD_S
        ledger.report(Symptom.SLOW_SCORE, name, onset, value=score, is_strong=is_strong, is_extreme=is_remote)


def _has_slow_writes(store: Store, cluster: Cluster, ledger: Ledger) -> bool:
    """Return whether a store's writes are slower than its baseline, or than those of all other stores.

    The second check covers a store that was already slow when the session began.
    """
    waits = {}
    for name, each in cluster.stores.items():
        if each.metrics:
            waits[name] = calculate_mean_ms(each.metrics, "append_s", "append_n")
    own_wait = waits.pop(store.name, None) or 0.0
    longest_other_wait = max(filter(None, waits.values()), default=math.inf)
    is_slowest = own_wait >= max(longest_other_wait * WAIT_TUNING.ratio, longest_other_wait + WAIT_TUNING.least)
    return is_slowest or ledger.find(Symptom.DISK_WAITS, store.name) is not None


def _is_scraped(store: Store, t: float, series_prefix: str) -> bool:
    """Return whether a store has recent metrics that include a series with this prefix."""
    metrics = store.metrics
    if metrics is None or t - metrics.at > FRESH_SCRAPE_S:
        return False
    return any(series.startswith(series_prefix) for series in metrics.values)
