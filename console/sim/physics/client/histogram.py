"""Cumulative latency histograms per operation type, with HDR percentile precision as in go-ycsb."""

import math
from collections.abc import Sequence
from functools import lru_cache
from random import Random
from statistics import NormalDist


class YcsbRun:
    """The latency histograms for one run of the go-ycsb process."""

    def __init__(self) -> None:
        self.histograms: dict[str, Histogram] = {}  # operation -> latencies
        self.first_sample_at: dict[str, float] = {}  # operation -> time of its first sample
        self._pending_operations: dict[tuple[str, float, float], float] = {}  # (op, median us, sigma) -> operations

    def get_histogram(self, op: str, now: float) -> Histogram:
        """Return the histogram for an operation type, creating it and recording its start time on first use."""
        if op not in self.histograms:
            self.histograms[op] = Histogram()
            self.first_sample_at[op] = now
        return self.histograms[op]

    def add(self, op: str, median_us: float, sigma: float, n: float) -> None:
        """Buffer `n` operations until `flush_operations` is called. This draws no random numbers."""
        key = (op, round(median_us, 1), sigma)
        self._pending_operations[key] = self._pending_operations.get(key, 0.0) + n

    def flush_operations(self, chance: Random, began: float, read_share: float) -> None:
        """Add the buffered operations to the histograms.

        Args:
            began: The start time of the first operation.
        """
        if not self._pending_operations:
            return
        self._randomize_mix(chance, read_share)
        for (op, median, sigma), n in self._pending_operations.items():
            for name in (op, "TOTAL"):
                self.get_histogram(name, began).add(n, median, sigma, chance)
        self._pending_operations.clear()
        self.align_total()

    def _find_largest_batch(self, op: str) -> tuple[str, float, float] | None:
        """Return the (operation, median, sigma) key that has the most buffered operations of this type."""
        keys = (key for key in self._pending_operations if key[0] == op)
        return max(keys, key=self._pending_operations.__getitem__, default=None)

    def _randomize_mix(self, chance: Random, read_share: float) -> None:
        """Add binomial noise to the read/update ratio, because go-ycsb picks each operation type at random."""
        read = self._find_largest_batch("READ")
        update = self._find_largest_batch("UPDATE")
        if read is None or update is None:
            return
        total = self._pending_operations[read] + self._pending_operations[update]
        noise = chance.gauss(0.0, math.sqrt(total * read_share * (1 - read_share)))
        noise = max(-self._pending_operations[read] / 2, min(self._pending_operations[update] / 2, noise))
        self._pending_operations[read] += noise
        self._pending_operations[update] -= noise

    def align_total(self) -> None:
        """Set the minimum and maximum of TOTAL from the READ and UPDATE histograms."""
        parts = [h for op, h in self.histograms.items() if op in ("READ", "UPDATE")]
        total = self.histograms.get("TOTAL")
        if total is not None and parts:
            total.largest = max(h.largest for h in parts)
            total.smallest = min(h.smallest for h in parts)


BINS_PER_OCTAVE = 16
BIN_COUNT = 28 * BINS_PER_OCTAVE  # 1 us to 268 s
SPREAD_SIGMAS = 4.5  # distributions are truncated this many sigmas from the median
_STANDARD_NORMAL = NormalDist()


@lru_cache(maxsize=4096)
def _spread_over_bins(sigma_bins: int, fraction: int) -> tuple[tuple[int, float], ...]:
    """Return the (bin offset, probability) pairs of a log-normal distribution.

    `sigma_bins` is the standard deviation, and `fraction` is the position of the median within bin 0. Both are measured
    in eighths of a bin.
    """
    sigma = sigma_bins / 8
    median = fraction / 8
    width = max(1, math.ceil(SPREAD_SIGMAS * sigma))
    cdf_at_edges = [_STANDARD_NORMAL.cdf((offset - median) / sigma) for offset in range(-width, width + 2)]
    masses = [(offset, cdf_at_edges[i + 1] - cdf_at_edges[i]) for i, offset in enumerate(range(-width, width + 1))]
    total = sum(mass for _, mass in masses)
    return tuple((offset, mass / total) for offset, mass in masses)


def round_up_to_hdr(us: float) -> int:
    """Round up to the top of the value's bucket in an HDR histogram with 3 significant digits.

    HDR histograms report this value for percentiles and the maximum.
    """
    value = max(0, int(us))
    if value < 2048:
        return value
    unit = 1 << (value.bit_length() - 11)  # the bucket width: only the top 11 bits (2048 values) are kept
    return value | (unit - 1)


class Histogram:
    """A latency histogram with logarithmic bins, in microseconds."""

    __slots__ = ("count", "counts", "high", "largest", "low", "smallest", "total_us")

    def __init__(self) -> None:
        self.counts = [0.0] * BIN_COUNT
        self.count = 0.0
        self.total_us = 0.0
        self.smallest = math.inf
        self.largest = 0.0
        # Only the bins from `low` to `high` are in use.
        self.low = BIN_COUNT
        self.high = 0

    def add(self, n: float, median_us: float, sigma: float, chance: Random) -> None:
        """Add `n` operations with a log-normal latency. `sigma` is the standard deviation of its natural logarithm.

        The bins receive their expected, fractional counts. Only the minimum and maximum are random.
        """
        if n <= 0:
            return

        # Convert the distribution to bins. `_spread_over_bins` takes eighths of a bin, so its results can be cached.
        median_position = math.log2(max(1.0, median_us)) * BINS_PER_OCTAVE
        median_bin = int(median_position)
        sigma_eighths = max(1, round(sigma / math.log(2) * BINS_PER_OCTAVE * 8))
        counts = self.counts
        last_bin = BIN_COUNT - 1
        masses = _spread_over_bins(sigma_eighths, int((median_position - median_bin) * 8))
        for offset, mass in masses:
            index = median_bin + offset
            if index < 0:
                index = 0
            elif index > last_bin:
                index = last_bin
            counts[index] += n * mass
        self.low = max(0, min(self.low, median_bin + masses[0][0]))
        self.high = min(last_bin, max(self.high, median_bin + masses[-1][0]))
        self.count += n
        self.total_us += n * median_us * math.exp(sigma * sigma / 2)  # n times the log-normal mean

        # Draw the slowest of the `n` operations directly: the maximum of n uniform values is distributed as U^(1/n).
        # The fastest is its mirror image around the median.
        max_quantile = chance.random() ** (1 / max(1.0, n))
        max_z_score = _STANDARD_NORMAL.inv_cdf(min(1 - 1e-9, max(1e-9, max_quantile)))
        self.largest = max(self.largest, median_us * math.exp(sigma * max_z_score))
        self.smallest = min(self.smallest, max(38.0, median_us * math.exp(-sigma * abs(max_z_score))))

    def add_one(self, us: float) -> None:
        """Add one operation with a known latency."""
        at = min(BIN_COUNT - 1, max(0, int(math.log2(max(1.0, us)) * BINS_PER_OCTAVE)))
        self.counts[at] += 1
        self.low = min(self.low, at)
        self.high = max(self.high, at)
        self.count += 1
        self.total_us += us
        self.largest = max(self.largest, us)
        self.smallest = min(self.smallest, us)

    def get_percentiles(self, percents: Sequence[float]) -> list[int]:
        """Return the latency in microseconds at each percentile, with HDR rounding. `percents` must be ascending."""
        latencies_us: list[int] = []
        seen_count = 0.0
        index = self.low - 1
        for percent in percents:
            rank = min(self.count, max(1.0, math.ceil(self.count * percent / 100)))
            bin_count = 0.0
            while seen_count < rank - 1e-6 and index < self.high:
                index += 1
                bin_count = self.counts[index]
                seen_count += bin_count
            latencies_us.append(self._interpolate_value(index, rank, seen_count))
        return latencies_us

    def _interpolate_value(self, at: int, need: float, seen: float) -> int:
        """Return the latency of the operation with rank `need`, interpolated within bin `at`.

        `seen` is the number of operations up to and including that bin.
        """
        bin_count = self.counts[max(0, min(at, BIN_COUNT - 1))] or 1.0
        part = 1 - max(0.0, seen - need) / bin_count
        us = 2 ** ((max(0, at) + min(1.0, max(0.0, part))) / BINS_PER_OCTAVE)
        return round_up_to_hdr(min(self.largest, max(self.smallest, us)))
