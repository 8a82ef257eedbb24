"""Detector over the stores' own figures: how long they wait for disk, followers and CPU, their cores, and full disks.

It uses rates between two scrapes. docs/facts/tikv.md 3.2 splits the write path: a slow append is the store's own disk;
a slow commit with a normal append is its followers or the network; waits alone are CPU.
"""

from __future__ import annotations

from typing import ClassVar

from console.model.cluster import Cluster, StoreMetrics
from console.model.cluster_level import is_host_busy
from console.model.incident import Finding, Vantage
from console.model.vocabulary import Symptom

from .open_incident import OUTRIGHT_FAILURES
from .standing_findings import Ledger
from .store_baseline import FRESH_SCRAPE_S, StoreBaseline, calculate_mean_ms, raise_store_finding

MIN_SLOWDOWN, MIN_SLOWDOWN_ON_BUSY_HOST = 3.0, 10.0  # times the usual wait
# A mean of a few writes is no measurement, unless it is extreme: a store with a hung disk completes hardly any.
MIN_COUNTED, MIN_SLOWDOWN_OF_FEW = 2.0, 20.0
# A store that was away catches up and gets its leaders back, and counts the commits that have waited for that.
CATCH_UP_S = 45.0
_ABSENCES = OUTRIGHT_FAILURES | {Symptom.PEERS_LOST}
MIN_HOST_S = 10.0  # all stores wait for so long before their host is named
# symptom -> (sum, count, minimum increase in ms, message)
WAIT_MEASURES: dict[Symptom, tuple[str, str, float, str]] = {
    Symptom.DISK_WAITS: (
        "append_s",
        "append_n",
        8.0,
        "appending to its log takes {now:.1f} ms, usually {usual:.1f} ms",
    ),
    Symptom.COMMIT_WAITS: ("commit_s", "commit_n", 8.0, "committing takes {now:.1f} ms, usually {usual:.1f} ms"),
    # A real store in order reaches 6 ms for a scrape on a busy host, and a starved one 14 ms and more.
    Symptom.CPU_WAITS: ("wait_s", "wait_n", 8.0, "requests wait {now:.1f} ms for a thread, usually {usual:.1f} ms"),
}


class MetricsDetector:
    """Detector over the metrics at the stores' status ports.

    Stores that all slow down together wait for the host that they share. Only a store that is slower than the others by
    itself is a finding of its own.
    """

    raises: ClassVar[tuple[Symptom, ...]] = (
        *WAIT_MEASURES,
        Symptom.HOST_WAITS,
        Symptom.FEWER_CORES,
        Symptom.DISK_FULL,
    )

    def __init__(self) -> None:
        self._baselines: dict[str, StoreBaseline] = {}
        self._slowdowns: dict[tuple[Symptom, str], tuple[float, float]] = {}  # time, and waits as a multiple of usual
        self._host_slow_since: float | None = None
        self._absent_at: dict[str | None, float] = {}

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Judge every store with a new scrape."""
        has_news = False
        self._absent_at.update((name, cluster.t) for _, symptom, name in ledger.active if symptom in _ABSENCES)
        for name, store in cluster.stores.items():
            metrics, baseline = store.metrics, self._baselines.setdefault(name, StoreBaseline())
            if metrics is None or metrics.at <= baseline.at:
                continue
            baseline.at = metrics.at
            if metrics.rates:
                has_news = True
                least = MIN_SLOWDOWN_ON_BUSY_HOST if is_host_busy(cluster) else MIN_SLOWDOWN
                self._judge_waits(name, baseline, metrics, least, ledger)
                _judge_cores(name, baseline, metrics, ledger)
                _judge_disk(name, metrics, ledger)
        if has_news:
            self._judge_host(cluster, ledger)

    def _judge_waits(
        self, name: str, baseline: StoreBaseline, m: StoreMetrics, min_slowdown: float, ledger: Ledger
    ) -> None:
        for symptom, (total, count, least, template) in WAIT_MEASURES.items():
            now, usual = calculate_mean_ms(m.rates, total, count), baseline.find_usual(symptom)
            if now is None:
                self._slowdowns.pop((symptom, name), None)
                if symptom is not Symptom.DISK_WAITS:  # only leaders count these; a disk that counts nothing may hang
                    ledger.clear_finding(Vantage.PROBE, symptom, name, m.at)
                continue
            is_slow = usual is not None and now > MIN_SLOWDOWN * usual and now > usual + least
            self._slowdowns[symptom, name] = m.at, now / usual if is_slow and usual else 1.0
            needed = min_slowdown if m.rates[count] >= MIN_COUNTED else max(min_slowdown, MIN_SLOWDOWN_OF_FEW)
            if usual is not None and is_slow and now > needed * usual * self._find_common_slowdown(symptom, name):
                text = f"{name} says: {template.format(now=now, usual=usual)}"
                is_catching_up = (
                    symptom is Symptom.COMMIT_WAITS and m.at - self._absent_at.get(name, -CATCH_UP_S) < CATCH_UP_S
                )
                raise_store_finding(ledger, symptom, name, m.at, text, now, alone=not is_catching_up)
                continue
            ledger.clear_finding(Vantage.PROBE, symptom, name, m.at)
            if not is_slow:
                baseline.add_value(symptom, now)

    def _find_common_slowdown(self, symptom: Symptom, name: str) -> float:
        """Return the multiple of their usual waits that every other store has too; 1 if any of them waits as usual."""
        at = self._slowdowns[symptom, name][0]
        others = [
            s for (w, n), (t, s) in self._slowdowns.items() if w is symptom and n != name and at - t < FRESH_SCRAPE_S
        ]
        return min(others, default=1.0)

    def _judge_host(self, cluster: Cluster, ledger: Ledger) -> None:
        """Raise one finding for the host while all stores wait far longer than usual."""
        slowest = max(self._find_shared_slowdown(s, cluster) for s in WAIT_MEASURES)
        if slowest <= 1.0:
            self._host_slow_since = None
            ledger.clear_finding(Vantage.PROBE, Symptom.HOST_WAITS, None, cluster.t)
            return
        if self._host_slow_since is None:
            self._host_slow_since = cluster.t
        if cluster.t - self._host_slow_since >= MIN_HOST_S:
            text = (
                f"all stores wait at least {slowest:.0f} times as long as usual: the host that they share is overloaded"
            )
            onset = self._host_slow_since - 2.5
            ledger.raise_finding(
                Finding(Vantage.PROBE, Symptom.HOST_WAITS, None, onset, cluster.t, text, value=slowest)
            )

    def _find_shared_slowdown(self, symptom: Symptom, cluster: Cluster) -> float:
        fresh = {n: s for (w, n), (t, s) in self._slowdowns.items() if w is symptom and cluster.t - t < FRESH_SCRAPE_S}
        return min(fresh.values()) if len(fresh) == len(cluster.stores) >= 2 else 1.0


def _judge_cores(name: str, baseline: StoreBaseline, m: StoreMetrics, ledger: Ledger) -> None:
    cores, usual = m.values.get("cores"), baseline.find_usual("cores")
    if cores is None:
        return
    if usual is not None and cores < 0.6 * usual:
        text = f"{name} says: {cores:g} cores are its quota, {usual:g} before"
        raise_store_finding(ledger, Symptom.FEWER_CORES, name, m.at, text, cores)
    else:
        baseline.add_value("cores", cores)
        ledger.clear_finding(Vantage.PROBE, Symptom.FEWER_CORES, name, m.at)


def _judge_disk(name: str, m: StoreMetrics, ledger: Ledger) -> None:
    refused, left = m.rates.get("disk_full_errors", 0.0), m.values.get("available")
    if refused > 0 or left == 0:
        text = f"{name} says: its disk is full" + (f", {refused:.0f} writes a second refused" if refused else "")
        raise_store_finding(ledger, Symptom.DISK_FULL, name, m.at, text, refused)
    else:
        ledger.clear_finding(Vantage.PROBE, Symptom.DISK_FULL, name, m.at)
