"""Detector of busy stores: all alike (more load from clients), or a single one (a hot region)."""

from __future__ import annotations

from collections import deque
from collections.abc import Mapping
from statistics import fmean, median
from typing import ClassVar

from console.model.cluster import Cluster, Store
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .standing_findings import Ledger

MAX_SAMPLES = 40
MIN_SAMPLES = 4
RECENT_SAMPLES = 2  # requests come in bursts
MIN_GROWTH = 1.5  # times the usual load
MIN_INCREASE_CORES = 0.03
MIN_INCREASE_REQUESTS = 20.0  # per second
MAX_UNEVENNESS = 1.4
MIN_EVEN_GROWTH = 1.15  # times the usual load, while the clients' throughput has fallen
MIN_GROWTH_EXCESS = 1.7  # times the growth of any other store
MIN_SERVING_SHARE = 0.05  # of all requests; a store with less leads no region in use


class StoreLoads:
    """One measure of the load of each store: its usual value, and how far the newest samples exceed it."""

    def __init__(self, noun: str, min_increase: float, recent_samples: int = 1) -> None:
        self.noun = noun
        self._min_increase = min_increase
        self._recent_samples = recent_samples
        self._past: dict[str, deque[float]] = {}
        self._recent: dict[str, deque[float]] = {}
        self._has_increased: dict[str, bool] = {}
        self.growth: dict[str, float] = {}

    def add_sample(self, name: str, value: float, learn: bool) -> None:
        """Compare a store's new sample with its past; `learn`: the sample belongs to the usual load."""
        past = self._past.setdefault(name, deque(maxlen=MAX_SAMPLES))
        recent = self._recent.setdefault(name, deque(maxlen=self._recent_samples))
        recent.append(value)
        usual = median(past) if len(past) >= MIN_SAMPLES else None
        self.growth[name] = 1.0 if usual is None or usual <= 0 else fmean(recent) / usual
        self._has_increased[name] = usual is not None and fmean(recent) >= usual + self._min_increase
        if learn:  # a load that stays becomes the usual one
            past.append(value)

    def forget_past(self) -> None:
        """Learn the usual load of every store anew."""
        self._past.clear()

    def is_busier(self, name: str) -> bool:
        """Return whether a store has clearly more load than usual."""
        return self.growth[name] >= MIN_GROWTH and self._has_increased[name]

    def list_serving(self) -> list[str]:
        """List the stores that usually have a share of the load worth comparing."""
        usual = {name: median(past) for name, past in self._past.items() if len(past) >= MIN_SAMPLES}
        return [name for name, load in usual.items() if load > MIN_SERVING_SHARE * sum(usual.values())]


class BusyDetector:
    """Detector over the requests that stores serve; without them over their CPU. Opens no incident.

    Requests tell a hot region from a general load: CPU rises on every store that keeps a copy of a region.
    """

    raises: ClassVar[tuple[Symptom, ...]] = (Symptom.ALL_BUSY, Symptom.ONE_BUSY)

    def __init__(self) -> None:
        self._at: dict[str, float] = {}
        self._cores = StoreLoads("CPU", MIN_INCREASE_CORES)
        self._requests = StoreLoads("requests", MIN_INCREASE_REQUESTS, RECENT_SAMPLES)
        self._vantage = Vantage.PROBE
        self._had_leaderless = False

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Compare the newest sample of every store with its past."""
        news = False
        suffering = any(ledger.has_finding(Vantage.WORKLOAD, s, None) for s in (Symptom.FALLEN, Symptom.STALLED))
        has_leaderless = any(symptom is Symptom.LEADERS_LEFT for _, symptom, _ in ledger.active)
        if has_leaderless and not self._had_leaderless:  # the requests follow the leaders to other stores
            self._requests.forget_past()
        self._had_leaderless = has_leaderless
        for name, store in cluster.stores.items():
            sample = _read_cores(name, store, cluster)
            if sample is None or sample[0] <= self._at.get(name, -1.0):
                continue
            self._at[name], news = sample[0], True
            self._vantage = sample[2]
            self._cores.add_sample(name, sample[1], not suffering)
            if store.metrics is not None and "grpc_n" in store.metrics.rates:
                self._requests.add_sample(name, store.metrics.rates["grpc_n"], not suffering)
        if news and suffering:
            self._judge_stores(cluster, ledger)
        elif news:  # more load that harms nobody is no finding
            for vantage in (Vantage.PROBE, Vantage.DOCKER):
                ledger.clear_finding(vantage, Symptom.ALL_BUSY, None, cluster.t)
                ledger.clear_finding(vantage, Symptom.ONE_BUSY, None, cluster.t)

    def _judge_stores(self, cluster: Cluster, ledger: Ledger) -> None:
        serving = [n for n in self._requests.list_serving() if n in cluster.stores]
        if len(serving) >= 2:  # a store that serves all of it is busy with a hot region and with a general load alike
            self._compare_stores(self._requests, serving, cluster.t, ledger)
        else:
            self._compare_stores(self._cores, [n for n in self._cores.growth if n in cluster.stores], cluster.t, ledger)

    def _compare_stores(self, loads: StoreLoads, names: list[str], t: float, ledger: Ledger) -> None:
        growth = {n: loads.growth[n] for n in names}
        first = max(names, key=lambda n: growth[n])
        least = min(growth.values())
        even = growth[first] < MAX_UNEVENNESS * least
        busier = [n for n in names if loads.is_busier(n)]
        if first in busier and _is_outlier(first, growth) and (loads is self._cores or len(busier) == 1):
            text = f"only {first} has more load: {growth[first]:.1f} times its usual {loads.noun}"
            self._raise_finding(Symptom.ONE_BUSY, text, {"store": first}, t, ledger)
        elif len(names) >= 2 and (len(busier) == len(names) or (least >= MIN_EVEN_GROWTH and even)):
            # A single slow store would leave the others idle: all busy at low throughput means load from elsewhere.
            text = f"all stores have more load: at least {least:.1f} times their usual {loads.noun}"
            self._raise_finding(Symptom.ALL_BUSY, text, {}, t, ledger)

    def _raise_finding(self, symptom: Symptom, text: str, attrs: Mapping[str, str], t: float, ledger: Ledger) -> None:
        ledger.clear_finding(
            self._vantage, Symptom.ONE_BUSY if symptom is Symptom.ALL_BUSY else Symptom.ALL_BUSY, None, t
        )
        ledger.raise_finding(Finding(self._vantage, symptom, None, t - 2.5, t, text, alone=False, attrs=attrs))


def _is_outlier(name: str, growth: Mapping[str, float]) -> bool:
    others = [g for n, g in growth.items() if n != name]
    return bool(others) and growth[name] >= MIN_GROWTH_EXCESS * max(others)


def _read_cores(name: str, store: Store, cluster: Cluster) -> tuple[float, float, Vantage] | None:
    """Return time, cores in use and vantage point of the newest sample."""
    if store.metrics is not None and "cpu_s" in store.metrics.rates:
        return store.metrics.at, store.metrics.rates["cpu_s"], Vantage.PROBE
    container = cluster.containers.get(name)
    if container is not None and container.stats is not None and container.stats.cpu_pct is not None:
        return container.stats.at, container.stats.cpu_pct / 100, Vantage.DOCKER
    return None
