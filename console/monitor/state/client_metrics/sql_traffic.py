"""Sums the statement counters of the TiDB servers into intervals.

Servers are scraped at different times, and a failed server cannot be scraped at all. Each server's traffic is therefore
stored as time spans: one per scrape, and an empty one while it is down. An interval is complete once the spans of all
servers cover it.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from itertools import pairwise

from console.model.clients.workload import SqlSessions, TrafficSample
from console.model.cluster import Cluster, SqlHistory, SqlSpan, SqlTraffic
from console.model.component import Role
from console.model.health.component_health import Condition, evaluate_component, is_down
from console.model.servers.state import StoreMetrics
from console.model.sql.error_codes import read_error_codes
from console.model.sql.sql_evidence import SqlMetric
from console.util.finite_number import is_in_counter_range
from console.util.structs import replace

MIN_INTERVAL_S = 0.75  # servers are scraped once per second, with some jitter
MAX_SCRAPE_AGE_S = 25.0  # servers with older metrics are skipped so that they do not block the others
_COUNTERS = (
    SqlMetric.STATEMENTS,
    SqlMetric.ERRORS,
    SqlMetric.TIMED,
    SqlMetric.SECONDS,
    SqlMetric.BEGINS_AND_ROLLBACKS,
    SqlMetric.FAILED_LOGINS,
)
_LABELED_COUNTERS = (SqlMetric.ERRORS_BY_CODE, SqlMetric.READ_SECONDS, SqlMetric.THROTTLED_SECONDS)
_Counts = Mapping[str, float]


def add_scrape(
    traffic: SqlTraffic, name: str, before: StoreMetrics | None, after: StoreMetrics, in_flight: float
) -> SqlTraffic:
    """Add a span with what one server did between two scrapes."""
    history = traffic.servers.get(name)
    if history is None or before is None:
        return replace(traffic, servers={**traffic.servers, name: SqlHistory((SqlSpan(after.at, after.at),))})
    if after.at <= history.spans[-1].ended:
        return traffic
    counts = _read_counts(after)
    start_time = "process_start_time_seconds"
    if after.values.get(start_time) == before.values.get(start_time):  # otherwise the counters were reset
        counts = _subtract(counts, before.values)
        counts = _subtract(counts, history.estimated)  # already counted by `_add_downtime`
    polls = min(history.polls, max(0.0, counts.get(SqlMetric.STATEMENTS, 0.0) - counts.get(SqlMetric.ERRORS, 0.0)))
    if polls:
        counts = _subtract(
            counts, {SqlMetric.STATEMENTS: polls, SqlMetric.TIMED: polls, SqlMetric.SECONDS: polls * history.poll_s}
        )
    began = history.spans[-1].ended
    counts[SqlMetric.IN_FLIGHT] = in_flight * (after.at - began)
    counts[SqlMetric.CONNECTIONS] = after.values.get(SqlMetric.CONNECTIONS, 0.0) * (after.at - began)
    spans = (*history.spans, SqlSpan(began, after.at, counts))
    history = SqlHistory(spans, polls=history.polls - polls, poll_s=history.poll_s)
    return replace(traffic, servers={**traffic.servers, name: history})


def discount_polls(traffic: SqlTraffic, polls: float, poll_s: float) -> SqlTraffic:
    """Leave the statements with which consoles poll every server out of its next scrapes.

    Another console's poll is known only afterward, so it offsets the next one.
    """
    servers = {
        name: replace(history, polls=min(history.polls, polls - 1) + polls, poll_s=poll_s)
        for name, history in traffic.servers.items()
    }
    return replace(traffic, servers=servers)


def is_server_lost(cluster: Cluster, name: str) -> bool:
    """Return whether a TiDB server is known to serve nobody. One that is only unreachable may still be serving."""
    is_lost = (
        cluster.get_port_probe(name).lost and evaluate_component(cluster, name, Role.TIDB).condition is Condition.LOST
    )
    return is_lost or is_down(cluster, name)


def take_intervals(cluster: Cluster, now: float) -> tuple[SqlTraffic, list[TrafficSample]]:
    """Sum the intervals that are now complete. Return the remaining traffic and those intervals."""
    traffic = cluster.sql_traffic
    servers = dict[str, SqlHistory]()
    for name, history in traffic.servers.items():
        if is_server_lost(cluster, name):
            history = _add_downtime(history, cluster.get_port_probe(name).down_since or now, now)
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
    intervals = []
    unreported = dict(traffic.unreported_errors)
    for start, end in pairwise(_list_edges(spans, began, ended)):
        counts = _sum_spans(spans, start, end)
        errors = {}
        for name, count in counts.items():
            if count and name.startswith((SqlMetric.ERRORS, SqlMetric.ERRORS_BY_CODE)):
                total = count + unreported.get(name, 0.0)
                errors[name] = round(total)
                unreported[name] = total - errors[name]
        intervals.append(_build_interval(end, end - start, counts, errors))
    return SqlTraffic(_drop_spans(servers, until=ended), ended, unreported), intervals


def _build_interval(t: float, seconds: float, counts: _Counts, errors: Mapping[str, int]) -> TrafficSample:
    failed = counts[SqlMetric.ERRORS]
    # The BEGIN and ROLLBACK around a failed statement succeed, but get no work done.
    wasted = min(counts[SqlMetric.BEGINS_AND_ROLLBACKS], 2 * failed)
    successes = max(0.0, counts[SqlMetric.STATEMENTS] - failed - wasted)
    count = round(successes)
    timed = counts[SqlMetric.TIMED]
    mean_us = 1e6 * counts[SqlMetric.SECONDS] / timed if count and timed else None

    in_flight = counts[SqlMetric.IN_FLIGHT] / seconds
    unfinished = max(0.0, in_flight - counts[SqlMetric.SECONDS] / seconds)  # by Little's law
    working_metrics = (SqlMetric.READ_SECONDS, SqlMetric.THROTTLED_SECONDS)
    working = sum(value for name, value in counts.items() if name.startswith(working_metrics)) / seconds
    sessions = SqlSessions(
        connected=counts[SqlMetric.CONNECTIONS] / seconds,
        in_flight=in_flight,
        unfinished=unfinished,
        waiting=max(0.0, min(unfinished, in_flight - working)),
        failed_logins=counts[SqlMetric.FAILED_LOGINS],
    )
    return TrafficSample(
        t=t,
        seconds=seconds,
        count=count,
        ops=successes / seconds,
        mean_us=mean_us,
        errors=errors.get(SqlMetric.ERRORS, 0),
        p99_us=None,
        spent_us=round(count * (mean_us or 0.0)),
        error_codes=read_error_codes({name.removeprefix(SqlMetric.ERRORS_BY_CODE): n for name, n in errors.items()}),
        sessions=sessions,
    )


def _read_counts(metrics: StoreMetrics) -> dict[str, float]:
    counters = (name for name in metrics.values if name in _COUNTERS or name.startswith(_LABELED_COUNTERS))
    return {name: metrics.values[name] for name in counters if is_in_counter_range(metrics.values[name])}


def _subtract(counts: _Counts, other: _Counts) -> dict[str, float]:
    return {name: max(0.0, count - other.get(name, 0.0)) for name, count in counts.items()}


def _add_downtime(history: SqlHistory, down_since: float, now: float) -> SqlHistory:
    """Extend a failed TiDB server's traffic history until `now`.

    The server is assumed to have kept its last measured rate until `down_since`, and to have had no traffic since.
    Errors are never estimated.
    """
    last = history.spans[-1]
    if now <= last.ended:
        return history
    if last.is_down:
        return replace(history, spans=(*history.spans[:-1], replace(last, ended=now)))
    failed_at = max(down_since, last.ended)
    share = (failed_at - last.ended) / (last.ended - last.began) if last.ended > last.began else 0.0
    has_errors = last.counts.get(SqlMetric.ERRORS) or last.counts.get(SqlMetric.FAILED_LOGINS)
    estimated = {} if has_errors else {name: share * count for name, count in last.counts.items()}
    spans = (SqlSpan(last.ended, failed_at, estimated), SqlSpan(failed_at, now, is_down=True))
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


def _sum_spans(spans: Iterable[SqlSpan], began: float, ended: float) -> _Counts:
    totals = defaultdict[str, float](float)
    for span in spans:
        overlap_s = min(ended, span.ended) - max(began, span.began)
        if overlap_s > 0:
            share = overlap_s / (span.ended - span.began)
            for name, count in span.counts.items():
                totals[name] += share * count
    return totals


def _drop_spans(servers: Mapping[str, SqlHistory], until: float) -> dict[str, SqlHistory]:
    """Drop the spans that have been summed. Each server keeps at least one, which marks where the next begins."""
    remaining = dict[str, SqlHistory]()
    for name, history in servers.items():
        spans = tuple(span for span in history.spans if span.ended > until)
        remaining[name] = replace(history, spans=spans or history.spans[-1:])
    return remaining
