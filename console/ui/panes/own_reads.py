"""The lines of the Throughput pane while no client counts for itself, and the console's own reads tell most."""

from __future__ import annotations

from console.model.client_account import measure_present_stall
from console.model.cluster import Cluster, Interval
from console.model.measures import find_last_interval
from console.model.reads import ReadRound
from console.model.text import pluralize
from console.ui.formatting import format_count, format_milliseconds
from console.ui.styled_text import EMPTY_LINE, Line, line

WHOSE_READS = "by the console's own reads"


def list_plotted_intervals(cluster: Cluster) -> list[Interval]:
    """Return the rounds as intervals for the plot: the percentage of regions that serve, red while some do not."""
    return [
        Interval(
            t=result.t,
            seconds=result.seconds,
            count=len(result.served),
            ops=result.serving_percent,
            mean_us=None if result.slowest_ms is None else 1000 * result.slowest_ms,
            errors=len(result.stalled),
            p99_us=None,
        )
        for result in cluster.reads.rounds
    ]


def build_share_words(latest: ReadRound) -> Line:
    """Return the words behind the percentage."""
    return line((f"% of {pluralize(latest.regions, 'region')} serve", "bad" if latest.is_stall else "strong"))


def build_wait_words(cluster: Cluster, steady_ms: float | None) -> Line:
    """Return for how long reads have been stalled, or else how long one takes at the slowest store."""
    if stalled_s := measure_present_stall(cluster):
        return line((f"stalled for {stalled_s:.0f} s", "bad"))
    return line(("a read takes ", "dim"), format_milliseconds(steady_ms))


def build_counter_words(cluster: Cluster) -> Line:
    """Return the load by the servers' counters; empty if they count none."""
    last = find_last_interval(cluster)
    if last is None or not last.count or not cluster.workload.by_stores:
        return EMPTY_LINE
    counter, unit = ("TiDB counts", "statements/s") if cluster.workload.by_sql else ("stores count", "requests/s")
    return line((f"{counter} ", "dim"), format_count(last.ops), (f" {unit}", "dim"))
