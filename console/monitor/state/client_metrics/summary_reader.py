"""Converts go-ycsb's cumulative summaries into per-interval statistics."""

from collections.abc import Sequence

from console.model.clients.workload import SummaryCounters, TrafficSample, YcsbRow
from console.tikv.ycsb_output import TOTAL_OPERATION, SummaryRow
from console.util.structs import replace

MIN_INTERVAL_S = 0.05  # summaries closer together than this are duplicates
MAX_MEAN_INTERVALS = 300
MAX_MEAN_ERROR_US = 500.0  # absolute error allowed in a mean latency
MAX_MEAN_ERROR = 0.2  # relative error allowed, if that is larger


class SummaryReader:
    """Consumes summary rows and appends an interval to `intervals` for each complete summary.

    A summary ends with its TOTAL line. Older clients print no TOTAL line, so their summary ends once all operations of
    the previous summary have appeared, or when the next summary begins.
    """

    def __init__(self, counters: SummaryCounters, intervals: tuple[TrafficSample, ...]) -> None:
        self.counters = counters
        self.intervals = intervals
        self._has_completed = False

    def read(self, rows: Sequence[SummaryRow], t: float) -> bool:
        """Process the rows of one line printed at `t`. Return whether they completed a summary."""
        self._has_completed = False
        for row in rows:
            is_loading = row.operation == "INSERT"
            if is_loading != self.counters.is_loading and not row.failed and row.operation != TOTAL_OPERATION:
                self.counters = replace(self.counters, is_loading=is_loading)
            if row.failed:
                error_counts = {**self.counters.error_counts, row.operation: row.count}
                self.counters = replace(self.counters, error_counts=error_counts)
            elif row.operation == TOTAL_OPERATION:
                self.counters = replace(self.counters, has_total_lines=True, rows={})
                self._complete(row, t)
            elif not self.counters.has_total_lines:
                self._add_row(row, t)
        if len(rows) > 1 and not self.counters.has_total_lines:
            self._complete_from_rows(t)
        return self._has_completed

    def _add_row(self, row: SummaryRow, t: float) -> None:
        if row.operation in self.counters.rows:
            self._complete_from_rows(t)
        read = {**self.counters.rows, row.operation: YcsbRow(row.takes_s, row.count, row.avg_us, row.p99_us)}
        self.counters = replace(self.counters, rows=read)
        if self.counters.operations and self.counters.operations <= set(read):
            self._complete_from_rows(t)

    def _complete_from_rows(self, t: float) -> None:
        """Sum the rows into a total. The highest p99 is used, because it is an upper bound for all operations."""
        rows = self.counters.rows
        if not rows:
            return
        count = sum(row.count for row in rows.values())
        spent_us = sum(row.count * row.avg_us for row in rows.values())
        takes_s = max(row.takes_s for row in rows.values())
        avg_us = round(spent_us / count) if count else 0
        p99_us = max((row.p99_us for row in rows.values() if row.p99_us is not None), default=None)
        total = SummaryRow(TOTAL_OPERATION, takes_s=takes_s, count=count, avg_us=avg_us, p99_us=p99_us)
        self.counters = replace(self.counters, rows={}, operations=frozenset(rows))
        self._complete(total, t)

    def _complete(self, total: SummaryRow, t: float) -> None:
        self._has_completed = True
        before = self.counters
        self.counters = replace(
            before,
            count=total.count,
            takes_s=total.takes_s,
            spent_us=total.count * total.avg_us,
            errors=sum(before.error_counts.values()),
        )
        if before.count is None:
            return
        if total.count < before.count or total.takes_s < before.takes_s:
            self.counters = replace(self.counters, restarts=before.restarts + 1, error_counts={}, errors=0)
            return
        seconds = total.takes_s - before.takes_s
        if seconds > MIN_INTERVAL_S:
            self._append_interval(before, total, t, seconds)

    def _append_interval(self, old_counters: SummaryCounters, total: SummaryRow, t: float, seconds: float) -> None:
        count = total.count - (old_counters.count or 0)
        spent_us = self.counters.spent_us - old_counters.spent_us
        interval = TrafficSample(
            t=t,
            seconds=seconds,
            count=count,
            ops=count / seconds,
            mean_us=self._calculate_mean(count, spent_us, total.count) if count else None,
            errors=max(0, self.counters.errors - old_counters.errors),
            p99_us=total.p99_us,
            spent_us=spent_us,
            average_ops=total.count / total.takes_s,
        )
        self.intervals = (*self.intervals, interval)

    def _calculate_mean(self, count: int, spent_us: int, total: int) -> float | None:
        """Return the mean latency over the shortest recent window that is precise enough, or None.

        Avg is cumulative and rounded to microseconds, so the mean of the last n of `total` operations has an error of
        up to total / n microseconds.
        """
        for interval in (None, *self.intervals[: -MAX_MEAN_INTERVALS - 1 : -1]):
            if interval is not None:
                count += interval.count
                spent_us += interval.spent_us
            if count > 0 and total / count <= max(MAX_MEAN_ERROR_US, MAX_MEAN_ERROR * spent_us / count):
                return max(0.0, spent_us / count)
        return None
