"""Sums the statement counters of the TiDB servers into intervals.

Servers are scraped at different times, and a failed server cannot be scraped at all. Each server's traffic is therefore
stored as time spans: one per scrape, and an empty one while it is down. An interval is complete once the spans of all
servers cover it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from itertools import pairwise

from console.model.cluster import Cluster, SqlCounts, SqlHistory, SqlSpan, SqlTraffic, StoreMetrics
from console.model.component import Role
from console.model.health.component_health import Condition, evaluate_component, is_down
from console.util.structs import replace

MIN_INTERVAL_S = 0.75  # servers are scraped once per second, with some jitter
MAX_SCRAPE_AGE_S = 25.0  # servers with older metrics are skipped so that they do not block the others
_COUNTERS = ("sql_n", "sql_errors", "sql_timed_n", "sql_s")  # in the order of `SqlCounts`


def add_scrape(traffic: SqlTraffic, name: str, before: StoreMetrics | None, after: StoreMetrics) -> SqlTraffic:
    """Add a span with the statements that one server ran between two scrapes."""
    history = traffic.servers.get(name)
    if history is None or before is None:
        spans: tuple[SqlSpan, ...] = (SqlSpan(after.at, after.at, SqlCounts()),)
    elif after.at <= history.spans[-1].ended:
        return traffic
    else:
        counts = _read_counts(after)
        start_time = "process_start_time_seconds"
        if after.values.get(start_time) == before.values.get(start_time):  # otherwise the counters were reset
            counts = counts.add(_read_counts(before), factor=-1)
            counts = counts.add(history.estimated, factor=-1)  # already counted by `_add_downtime`
        spans = (*history.spans, SqlSpan(history.spans[-1].ended, after.at, counts))
    return replace(traffic, servers={**traffic.servers, name: SqlHistory(spans)})


def take_totals(cluster: Cluster, now: float) -> tuple[SqlTraffic, list[SqlSpan]]:
    """Sum the intervals that are now complete. Return the remaining traffic and those totals."""
    traffic = cluster.sql_traffic
    servers = dict[str, SqlHistory]()
    for name, history in traffic.servers.items():
        probe = cluster.get_port_probe(name)
        # An unreachable server may still be serving, so its traffic is unknown until it is scraped or found down.
        is_lost = probe.lost and evaluate_component(cluster, name, Role.TIDB).condition is Condition.LOST
        if is_lost or is_down(cluster, name):
            history = _add_downtime(history, probe.down_since or now, now)
        if now - history.spans[-1].ended <= MAX_SCRAPE_AGE_S:
            servers[name] = history
    if not servers:
        return SqlTraffic(), []

    began = traffic.summed_until or max(history.spans[0].began for history in servers.values())
    ended = min(history.spans[-1].ended for history in servers.values())
    if ended - began < MIN_INTERVAL_S:
        return replace(traffic, servers=servers), []

    spans: list[SqlSpan] = []
    for history in servers.values():
        spans.extend(history.spans)
    edges = _list_edges(spans, began, ended)
    totals = [_sum_spans(spans, start, end) for start, end in pairwise(edges)]
    return SqlTraffic(_drop_spans(servers, until=ended), summed_until=ended), totals


def _read_counts(metrics: StoreMetrics) -> SqlCounts:
    return SqlCounts(*(metrics.values.get(name, 0.0) for name in _COUNTERS))


def _add_downtime(history: SqlHistory, down_since: float, now: float) -> SqlHistory:
    """Extend a failed TiDB server's traffic history until `now`.

    The server is assumed to have kept its last measured rate until `down_since`, and to have had no traffic since.
    """
    last = history.spans[-1]
    if now <= last.ended:
        return history
    if last.is_down:
        return replace(history, spans=(*history.spans[:-1], replace(last, ended=now)))
    failed_at = max(down_since, last.ended)
    estimated = SqlCounts()
    if last.ended > last.began:
        estimated = estimated.add(last.counts, (failed_at - last.ended) / (last.ended - last.began))
    spans = (SqlSpan(last.ended, failed_at, estimated), SqlSpan(failed_at, now, SqlCounts(), is_down=True))
    return SqlHistory((*history.spans, *spans), estimated)


def _list_edges(spans: Iterable[SqlSpan], began: float, ended: float) -> list[float]:
    """Split an interval at the times when a server failed or recovered."""
    change_times: list[float] = []
    for span in spans:
        if span.is_down:
            change_times += (span.began, span.ended)

    edges = [began]
    for t in sorted(change_times):
        if edges[-1] + MIN_INTERVAL_S <= t <= ended - MIN_INTERVAL_S:
            edges.append(t)
    return [*edges, ended]


def _sum_spans(spans: Iterable[SqlSpan], began: float, ended: float) -> SqlSpan:
    total = SqlCounts()
    for span in spans:
        overlap_s = min(ended, span.ended) - max(began, span.began)
        if overlap_s > 0:
            total = total.add(span.counts, overlap_s / (span.ended - span.began))
    return SqlSpan(began, ended, total)


def _drop_spans(servers: Mapping[str, SqlHistory], until: float) -> dict[str, SqlHistory]:
    """Drop the spans that have been summed. Each server keeps at least one, which marks where the next begins."""
    remaining = dict[str, SqlHistory]()
    for name, history in servers.items():
        spans = tuple(span for span in history.spans if span.ended > until)
        remaining[name] = replace(history, spans=spans or history.spans[-1:])
    return remaining
