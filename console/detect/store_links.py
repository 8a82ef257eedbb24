"""Detector over the stores' reports on their links: to each other, and to PD.

Stores test their links to each other ten times a second. Depending on its version, TiKV counts every test, so that
missing ones show a lost link, or only the late ones, so that a row of them shows trouble (docs/facts/tikv.md 2.5).
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import ClassVar

from console.model.cluster import Cluster, StoreMetrics
from console.model.component import Role
from console.model.incident import Vantage
from console.model.observation import Reach
from console.model.vocabulary import Symptom
from console.tikv.names import find_role

from .detector import is_pd_answering, is_pd_view_outdated
from .probe import is_lateness_expected, is_scrape_silence
from .standing_findings import Ledger
from .store_baseline import StoreBaseline, calculate_mean_ms, raise_store_finding

MAX_PD_REQUEST_GAP_S = 11.0  # a store sends a request to PD at least this often
PD_CONFIRMED_S = 3.0  # when a PD leader dies, one store fails first; after this time PD's own failure is visible
RETURN_GRACE_S = 12.0  # after a store's return, two scrapes of its peers still cover the time without it
MIN_LINK_RATE = 1.0  # tests of a link a second; with fewer there is no usual rate
MIN_SLOWDOWN = 3.0
MIN_DELAY_MS = 5.0
# Where only late tests are counted: a busy host causes less than one in two seconds, a bad link five to ten a second.
MIN_LATE_RATE = 2.0
MIN_LATE_MS = 100.0
LOST_LINK_MS = 1500.0  # measured: 2 to 3.4 s for a link that is cut, up to 1.3 s under a loss of 30 %


class StoreLinksDetector:
    """Detector over the links that the stores' own metrics report."""

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.PEERS_LOST, Symptom.PEERS_SLOW, Symptom.PD_LOST)

    def __init__(self) -> None:
        self._baselines: dict[str, StoreBaseline] = {}
        self._lost: dict[str, set[str]] = {}  # store -> stores that it cannot reach
        self._slow: dict[str, set[str]] = {}
        self._failed: dict[str, float] = {}
        self._failing: dict[str, float] = {}  # store -> time since which its requests to PD fail
        self._last_lost: dict[str, float] = {}  # store -> time at which its status port was last lost
        self._last_refused: dict[str, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge every store with a new scrape."""
        names = {str(s.pd.id): n for n, s in cluster.stores.items() if s.pd is not None}
        has_news = False
        for name, store in cluster.stores.items():
            metrics, baseline = store.metrics, self._baselines.setdefault(name, StoreBaseline())
            is_only_late = store.status.reach is Reach.SILENT and is_scrape_silence(name, store.status, cluster, ledger)
            if store.status.lost and not is_only_late:
                self._last_lost[name] = cluster.t
            if store.status.reach is Reach.REFUSED:
                self._last_refused[name] = cluster.t
            if metrics is None or metrics.at <= baseline.at:
                continue
            baseline.at, has_news = metrics.at, True
            if metrics.rates:
                self._note_links(name, baseline, metrics, names)
                self._note_pd_requests(name, metrics)
        if has_news:
            self._judge_links(cluster, ledger)
        if has_news or self._failing:
            self._judge_pd_requests(cluster, ledger)

    def _note_links(self, name: str, baseline: StoreBaseline, m: StoreMetrics, names: Mapping[str, str]) -> None:
        self._lost[name], self._slow[name] = set(), set()
        for key, rate in m.rates.items():
            family, _, peer = key.partition("/")
            target = names.get(peer)
            if family != "net_n" or target is None:
                continue
            latency = calculate_mean_ms(m.rates, f"net_s/{peer}", key)
            state = _judge_link(rate, latency, baseline.find_usual(key), baseline.find_usual(f"net/{peer}"))
            if state is not None:
                (self._lost if state is Symptom.PEERS_LOST else self._slow)[name].add(target)
                continue
            baseline.add_value(key, rate)
            if latency is not None:
                baseline.add_value(f"net/{peer}", latency)

    def _note_pd_requests(self, name: str, m: StoreMetrics) -> None:
        if m.rates.get("pd_failures", 0.0) > 0:
            self._failing.setdefault(name, m.at)
            self._failed[name] = m.at
        elif m.at - self._failed.get(name, -1.0) > MAX_PD_REQUEST_GAP_S:
            self._failing.pop(name, None)

    def _judge_links(self, cluster: Cluster, ledger: Ledger) -> None:
        """Raise a finding for the store that all broken links have in common; a single link does not identify one."""
        has_work = not ledger.has_finding(Vantage.WORKLOAD, Symptom.STALLED, None)
        for symptom, links, what in (
            (Symptom.PEERS_LOST, self._lost, "and its peers cannot reach each other"),
            (Symptom.PEERS_SLOW, self._slow, "and its peers exchange messages far more slowly than usual"),
        ):
            # A frozen store loses its links. Slow ones show that it lives, even where its port is silent at times.
            downtimes = self._last_lost if symptom is Symptom.PEERS_LOST else self._last_refused
            up = {n for n in cluster.stores if cluster.t - downtimes.get(n, -RETURN_GRACE_S) >= RETURN_GRACE_S}
            broken = {a: {b for b in targets if a != b and b in up} for a, targets in links.items() if a in up}
            pairs = {frozenset((a, b)) for a, targets in broken.items() for b in targets}
            witnesses = sum(bool(targets) for targets in broken.values())
            centre = find_common_store(pairs, set(cluster.stores)) if witnesses > 1 else None
            for name in cluster.stores:
                if symptom is Symptom.PEERS_SLOW and has_work and is_lateness_expected(name, cluster):
                    ledger.clear_finding(Vantage.PROBE, symptom, name, cluster.t)
                    continue
                if name == centre:
                    text = f"the stores say: {name} {what}"
                    raise_store_finding(ledger, symptom, name, cluster.t, text, float(len(pairs)))
                    continue
                # A peer that cannot be scraped any more keeps its last report, so the store's own report outranks one.
                tolerated = 1 if symptom is Symptom.PEERS_LOST and not broken.get(name) else 0
                if sum(name in p for p in pairs) <= tolerated:
                    ledger.clear_finding(Vantage.PROBE, symptom, name, cluster.t)

    def _judge_pd_requests(self, cluster: Cluster, ledger: Ledger) -> None:
        """Raise a finding if a single store cannot reach a healthy PD; if all fail, the cause is PD."""
        pd_has_trouble = any(find_role(cluster, c) is Role.PD for _, _, c in ledger.active if c) or ledger.has_finding(
            Vantage.PD, Symptom.LEADER_LOST, None
        )
        pd_is_well = is_pd_answering(cluster) and not is_pd_view_outdated(cluster) and not pd_has_trouble
        for name in cluster.stores:
            if name not in self._failing:
                ledger.clear_finding(Vantage.PROBE, Symptom.PD_LOST, name, cluster.t)
            elif (
                pd_is_well
                and len(self._failing) == 1 < len(cluster.stores)
                and cluster.t - self._failing[name] >= PD_CONFIRMED_S
            ):
                text = f"{name} says: its requests to PD fail"
                raise_store_finding(ledger, Symptom.PD_LOST, name, cluster.t, text, 1.0)


def _judge_link(
    rate: float, latency: float | None, usual_rate: float | None, usual_latency: float | None
) -> Symptom | None:
    """Return what is wrong with one link, by the tests a second and their mean in ms; None for a healthy one."""
    # A starved host makes several tests a second late, so only tests that were in time show that every test is counted.
    if usual_rate is not None and usual_rate >= MIN_LINK_RATE and (usual_latency or 0.0) < MIN_LATE_MS:
        if rate < 0.5 * usual_rate:
            return Symptom.PEERS_LOST
        if latency is None or usual_latency is None:
            return None
        is_slow = latency > MIN_SLOWDOWN * usual_latency and latency > usual_latency + MIN_DELAY_MS
        return Symptom.PEERS_SLOW if is_slow else None
    if latency is None or rate < MIN_LATE_RATE or latency < MIN_LATE_MS:
        return None
    return Symptom.PEERS_LOST if latency >= LOST_LINK_MS else Symptom.PEERS_SLOW


def find_common_store(pairs: set[frozenset[str]], stores: set[str]) -> str | None:
    """Return the store in every broken pair, if it is cut from at least two others (or from the only other one)."""
    if not pairs:
        return None
    common = frozenset.intersection(*pairs)
    return min(common) if len(common) == 1 and len(pairs) >= min(2, len(stores) - 1) else None
