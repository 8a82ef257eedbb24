"""Keeps recent cluster snapshots, so that the model can see how a measurement has changed."""

from collections import deque
from collections.abc import Callable, Mapping
from statistics import median

from console.model.cluster import Cluster

MAX_SNAPSHOTS = 120  # of each kind
SNAPSHOT_PERIOD_S = 1.0
BASELINE_SNAPSHOTS = 30


class ClusterHistory:
    """The latest snapshots, and the latest ones without an open incident.

    Snapshots are immutable and share most of their data, so nothing is computed until a request needs it.
    """

    def __init__(self) -> None:
        self._recent: deque[Cluster] = deque(maxlen=MAX_SNAPSHOTS)
        self._healthy: deque[Cluster] = deque(maxlen=MAX_SNAPSHOTS)

    def add(self, cluster: Cluster, *, is_healthy: bool) -> None:
        if self._recent and cluster.t - self._recent[-1].t < SNAPSHOT_PERIOD_S:
            return
        self._recent.append(cluster)
        if is_healthy:
            self._healthy.append(cluster)

    def list_since(self, t: float) -> list[Cluster]:
        return [each for each in self._recent if each.t >= t]

    def find_baseline(self, began: float, measure: Callable[[Cluster], Mapping[str, float]]) -> dict[str, float]:
        """Return the median of each measurement in the last healthy snapshots before `began`."""
        snapshots = [each for each in self._healthy if each.t < began][-BASELINE_SNAPSHOTS:]
        samples = [measure(each) for each in snapshots]
        labels = {label for sample in samples for label in sample}
        return {label: median(sample[label] for sample in samples if label in sample) for label in labels}
