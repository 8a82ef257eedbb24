"""Holds the histograms, counters and gauges behind a store's `/metrics`."""

import math
from functools import lru_cache

STORE_PORT = 20160
STATUS_PORT = 20180


# The real tikv_grpc_msg_duration_seconds buckets double from 50us to 104s. Only a subset is kept here.
GRPC_BOUNDS = (0.00005, 0.0004, 0.0008, 0.0016, 0.0032, 0.0128, 0.1024, 0.8192, 6.5536, 104.8576)
LOG_BOUNDS = (0.0005, 0.001, 0.002, 0.004, 0.016, 0.064, 0.128, 0.512, 2.048, 16.384)
_LOGARITHMS: dict[tuple[float, ...], tuple[float, ...]] = {
    bounds: tuple(map(math.log, bounds)) for bounds in (GRPC_BOUNDS, LOG_BOUNDS)
}
SERVER_LATENCY_SHARE = 0.35  # estimated fraction of client latency spent in the store


@lru_cache(maxsize=256)  # most stores share the same medians within a second
def _calculate_shares(bounds: tuple[float, ...], median: float, sigma: float) -> tuple[float, ...]:
    """Return the cumulative probability of a log-normal distribution at each bucket bound."""
    scale = 1 / (sigma * math.sqrt(2))
    middle = math.log(max(1e-6, median))
    return tuple(0.5 * (1 + math.erf((logarithm - middle) * scale)) for logarithm in _LOGARITHMS[bounds])


class DurationHistogram:
    """A Prometheus histogram that is filled with log-normal batches. Values in seconds."""

    __slots__ = ("_counts", "_pending", "_shape", "bounds", "sum", "total")

    def __init__(self, bounds: tuple[float, ...]) -> None:
        self.bounds = bounds
        self._shape = (0.0, 1.0)  # the median and sigma of the latest samples
        self._pending = 0.0  # the number of latest samples that are not in `_counts` yet
        self.clear()

    @property
    def counts(self) -> list[float]:
        """The cumulative bucket counts."""
        self._fill_buckets()
        return self._counts

    def add(self, n: float, median: float, sigma: float = 0.6) -> None:
        """Add `n` log-normally distributed samples."""
        if n <= 0:
            return
        self.total += n
        self.sum += n * median * math.exp(sigma * sigma / 2)
        if (median, sigma) != self._shape:
            self._fill_buckets()
            self._shape = median, sigma
        self._pending += n

    def _fill_buckets(self) -> None:
        if self._pending:
            for i, share in enumerate(_calculate_shares(self.bounds, *self._shape)):
                self._counts[i] += self._pending * share
            self._pending = 0.0

    def clear(self) -> None:
        """Reset the histogram, as on a process restart."""
        self._counts = [0.0] * len(self.bounds)
        self._pending = 0.0
        self.total = self.sum = 0.0


class StoreCounters:
    def __init__(self) -> None:
        self.get = DurationHistogram(GRPC_BOUNDS)
        self.put = DurationHistogram(GRPC_BOUNDS)
        self.append = DurationHistogram(LOG_BOUNDS)
        self.commit = DurationHistogram(LOG_BOUNDS)
        self.apply = DurationHistogram(LOG_BOUNDS)
        self.wait = DurationHistogram(LOG_BOUNDS)
        self.prevotes = 0
        self.votes = 0
        self.snapshots_sent = 0
        self.snapshots_applied = 0
        self.unreachable: dict[int, int] = {}
        self.disk_full_errors = 0.0
        self.gauges: dict[str, float] = {}
        self.sizes: dict[str, float] = {}

    def reset(self) -> None:
        """Set all counters to zero, as a restart does."""
        for histogram in (self.get, self.put, self.append, self.commit, self.apply, self.wait):
            histogram.clear()
        self.prevotes = self.votes = 0
        self.snapshots_sent = self.snapshots_applied = 0
        self.unreachable.clear()
        self.disk_full_errors = 0.0
        self.gauges = {}
        self.sizes = {}

    def add_operations(
        self, reads: float, writes: float, read_s: float, write_s: float, stall_s: float, commit_s: float, sync_s: float
    ) -> None:
        """Record operations served by a leader. `read_s` and `write_s` are healthy client-side median latencies.

        Args:
            stall_s: The mean wait for CPU.
            commit_s: The mean time that a write waits for the disk and followers.
            sync_s: The duration of one fsync.
        """
        self.get.add(reads, read_s * SERVER_LATENCY_SHARE + stall_s)
        self.put.add(writes, write_s * SERVER_LATENCY_SHARE + stall_s + commit_s)
        self.append.add(writes, sync_s)
        self.commit.add(writes, sync_s + commit_s)
        self.apply.add(writes, 0.0002)
        self.wait.add(writes, 0.0001 + stall_s)
