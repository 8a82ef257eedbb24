"""Detects slow disks, slow commits, CPU waits, reduced CPU quotas and full disks from store metrics.

The detector uses rates between two scrapes. A slow Raft log append points to the store's disk. A slow commit with a
normal append points to followers or the network. A long thread wait with neither points to the CPU (docs/facts/tikv.md
3.2).
"""

from collections import defaultdict

from console.model.cluster import Cluster
from console.model.servers.state import StoreMetrics
from console.model.vocabulary import Symptom
from console.monitor.detect.baseline import Baseline, Tuning
from console.monitor.detect.ledger import Detector, Ledger, Samples

FRESH_SCRAPE_S = 16.0  # stores are scraped every 5s, or less often while the console is idle
# On a busy host, a healthy store waits up to 6ms for a thread. A CPU-starved store waits 14ms or more.
WAIT_TUNING = Tuning(ratio=3.2, least=8.0)
CORES_TUNING = Tuning(ratio=0.6, adapts=True)
MIN_COUNTED = 2.0  # events/s
FEW_FACTOR = 7.0  # stricter threshold for means based on fewer events, as with a hung disk
MIN_HOST_S = 10.0  # all stores must be slow this long before the host is blamed
_MEASURE_BY_WAIT = {Symptom.DISK_WAITS: "append", Symptom.COMMIT_WAITS: "commit", Symptom.CPU_WAITS: "wait"}


class MetricsDetector(Detector):
    """Detects anomalies in the metrics scraped from the stores' status ports.

    If all stores slow down together, the shared host is blamed. A store gets a finding only if it is slower than the
    others.
    """

    raises = (*_MEASURE_BY_WAIT, Symptom.HOST_WAITS, Symptom.FEWER_CORES, Symptom.DISK_FULL)

    def __init__(self) -> None:
        self._samples = Samples()
        self._waits: dict[tuple[Symptom, str], Baseline] = defaultdict(lambda: Baseline(WAIT_TUNING))
        self._cores: dict[str, Baseline] = defaultdict(lambda: Baseline(CORES_TUNING))
        # By symptom and store: the scrape time, and the wait as a multiple of the baseline.
        self._slowdowns: dict[Symptom, dict[str, tuple[float, float]]] = defaultdict(dict)
        self._host_slow_since: float | None = None

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate every store with a new scrape."""
        new_scrapes = self._samples.take_scrapes(cluster)
        for name, metrics in new_scrapes:
            for symptom in _MEASURE_BY_WAIT:
                self._evaluate_wait(symptom, name, metrics, ledger)
            if (cores := metrics.values.get("cores")) is not None:
                self._cores[name].add_value(find_middle(metrics), cores)
                ledger.report_series(Symptom.FEWER_CORES, name, self._cores[name])
            has_no_space = bool(metrics.rates) and metrics.values.get("available") == 0
            if metrics.rates.get("disk_full_errors") or has_no_space:
                ledger.report(Symptom.DISK_FULL, name, find_middle(metrics))
            else:
                ledger.clear(Symptom.DISK_FULL, name, find_middle(metrics))
        if new_scrapes:
            self._evaluate_host(cluster, ledger)

    def _evaluate_wait(self, symptom: Symptom, name: str, m: StoreMetrics, ledger: Ledger) -> None:
        measure = _MEASURE_BY_WAIT[symptom]
        series = self._waits[symptom, name]
        t = find_middle(m)
        self._slowdowns[symptom].pop(name, None)
        ms = calculate_mean_ms(m, f"{measure}_s", f"{measure}_n")
        if ms is None:
            if symptom is not Symptom.DISK_WAITS:  # only leaders count these; no disk samples may mean a hang
                ledger.clear(symptom, name, t)
            return
        common = min(self._list_slowdowns(symptom, m.at), default=1.0)
        self._slowdowns[symptom][name] = m.at, ms / (series.expected or ms) if series.add_value(t, ms) else 1.0
        factor = common * (1 if m.rates[f"{measure}_n"] >= MIN_COUNTED else FEW_FACTOR)
        if series.deviates(ms, factor):
            is_extreme = series.deviates(ms, common * WAIT_TUNING.ratio)
            ledger.report(symptom, name, t, value=ms, baseline=series.expected, is_extreme=is_extreme)
        else:
            ledger.clear(symptom, name, t)

    def _list_slowdowns(self, symptom: Symptom, t: float) -> list[float]:
        return [factor for measured_at, factor in self._slowdowns[symptom].values() if t - measured_at < FRESH_SCRAPE_S]

    def _evaluate_host(self, cluster: Cluster, ledger: Ledger) -> None:
        by_wait = (self._list_slowdowns(symptom, cluster.t) for symptom in _MEASURE_BY_WAIT)
        slowest = max((min(factors) for factors in by_wait if len(factors) == len(cluster.stores) > 1), default=1.0)
        if slowest <= 1:
            self._host_slow_since = None
            ledger.clear(Symptom.HOST_WAITS, None, cluster.t)
            return
        since = self._host_slow_since = self._host_slow_since or cluster.t
        if cluster.t - since >= MIN_HOST_S:
            ledger.report(Symptom.HOST_WAITS, None, since, value=slowest)


def find_middle(m: StoreMetrics) -> float:
    """Estimate when a change first seen in this scrape occurred: the midpoint since the previous scrape."""
    return m.at - min(m.seconds, FRESH_SCRAPE_S) / 2


def calculate_mean_ms(m: StoreMetrics, total: str, count: str) -> float | None:
    """Return the mean in ms between two scrapes; None if nothing was counted."""
    n = m.rates.get(count, 0.0)
    return m.rates.get(total, 0.0) / n * 1000 if n > 0 else None
