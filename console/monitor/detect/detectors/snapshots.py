"""Detects a store that was down so long that it needs snapshots to catch up (docs/facts/tikv.md 3.6)."""

import math

from console.model.cluster import Cluster
from console.model.servers.state import StoreMetrics
from console.model.vocabulary import FaultType, Symptom, Trait, list_symptoms
from console.monitor.detect.ledger import Detector, Ledger, Samples

from .metrics import FRESH_SCRAPE_S, find_middle

RETURN_S = 30.0  # snapshots later than this after recovery are attributed to rebalancing


class SnapshotDetector(Detector):
    """Detects snapshots that a store applies shortly after an outage."""

    raises = (Symptom.SNAPSHOTS_NEEDED,)
    reads = list_symptoms(Trait.MISSES_RAFT_LOG)

    def __init__(self) -> None:
        self._samples = Samples()
        self._unreachable_at: dict[str | None, float] = {}  # by component: when it was last unreachable
        self._last_metrics: dict[str, StoreMetrics] = {}  # by store: the previous scrape
        self._applied_counts: dict[str, float] = {}  # by store: snapshot count of the active finding

    def update_findings(self, cluster: Cluster, ledger: Ledger) -> None:
        """Evaluate every store with a new scrape."""
        self._unreachable_at.update(
            (name, cluster.t) for _, symptom, name in ledger.active if symptom.has(Trait.MISSES_RAFT_LOG)
        )
        for name, metrics in self._samples.take_scrapes(cluster):
            gain = _count_gain(self._last_metrics.get(name), metrics)
            self._last_metrics[name] = metrics
            is_back = cluster.t - self._unreachable_at.get(name, -math.inf) <= RETURN_S
            is_catching_up = is_back or name in self._applied_counts
            if gain > 0 and is_catching_up:
                self._applied_counts[name] = self._applied_counts.get(name, 0.0) + gain
                onset = max(find_middle(metrics), self._unreachable_at[name])
                count = self._applied_counts[name]
                ledger.report(Symptom.SNAPSHOTS_NEEDED, name, onset, value=count, fault=FaultType.LONG_ABSENCE)
            else:
                self._end_finding(name, ledger, metrics.at - metrics.seconds)
        for name in [name for name in self._applied_counts if cluster.t - self._last_metrics[name].at > FRESH_SCRAPE_S]:
            self._end_finding(name, ledger, cluster.t)

    def _end_finding(self, name: str, ledger: Ledger, t: float) -> None:
        self._applied_counts.pop(name, None)
        ledger.clear(Symptom.SNAPSHOTS_NEEDED, name, t)


def _count_gain(old_metrics: StoreMetrics | None, now: StoreMetrics) -> float:
    """Return the number of snapshots applied between two scrapes. The counter restarts at zero with the process."""
    if old_metrics is None:
        return 0.0
    applied_count = now.values.get("snapshots_applied", 0.0)
    if old_metrics.values.get("process_start_time_seconds") != now.values.get("process_start_time_seconds"):
        return applied_count
    return applied_count - old_metrics.values.get("snapshots_applied", 0.0)
