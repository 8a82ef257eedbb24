"""Derives throughput from other sources while no load generator reports it.

The workload holds the intervals of one source at a time, and `switch_source` discards them when the source changes.

| Source | Workload flags | Takes over when |
| --- | --- | --- |
| `CLIENT` | none | a load generator prints a report (`workload.py`) |
| `CHECK` | `by_check` | no client reports, a consistency check is recording, and TiDB had no steady traffic |
| `TIDB` | `by_stores`, `by_sql` | no client or check reports, and TiDB has clients |
| `STORES` | `by_stores` | none of the above applies |

`by_stores` therefore means "counted on the server side". `finished` means that the client or check has ended.
"""

import math
from statistics import fmean

from console.model.clients.traffic_source import has_tidb
from console.model.clients.workload import MAX_UNREAD_LINES, TrafficSample
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.consistency import CheckPhase, CheckState, CheckTick
from console.model.health.component_health import evaluate_components, is_load_running
from console.model.servers.state import StoreMetrics
from console.model.sql.error_codes import read_error_codes
from console.monitor.impact.floor import shows_failing_clients
from console.monitor.impact.sources import is_steady_traffic
from console.monitor.impact.thresholds import MAX_INTERVALS
from console.util.structs import replace

from . import sql_traffic
from .workload import ThroughputSource, switch_source

MIN_INTERVAL_S = 4.5  # stores are scraped every 5s, at staggered times
CLIENT_SILENT_S = 30.0  # clients report at least every 10s, and an interval needs two reports
ALL_SCRAPED_S = 15.0  # by this session time, every reachable store has been scraped twice
MIN_TRAFFIC_OPS = 1.0  # requests/s that indicate traffic even though the known client has stopped
MIN_TICK_S = 0.5  # a check's first tick may be too short to give a rate


def add_sql_intervals(cluster: Cluster, t: float) -> Cluster:
    """Add workload intervals from TiDB's statement counters, unless a client is reporting throughput."""
    traffic, intervals = sql_traffic.take_intervals(cluster, t)
    load = cluster.workload
    for interval in intervals:
        if not load.by_sql:
            if interval.ops < MIN_TRAFFIC_OPS and not shows_failing_clients(interval):
                continue  # TiDB is idle
            if not load.by_stores and _is_client_reporting(cluster, t):
                continue  # a client takes precedence
            load = switch_source(load, ThroughputSource.TIDB)
        load = replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:])
    return replace(cluster, workload=load, sql_traffic=traffic)


def add_store_interval(cluster: Cluster, t: float) -> Cluster:
    """Add a workload interval from the stores' request counters, after a scrape at time `t`."""
    if not _can_use_store_counters(cluster, t):
        return cluster
    interval = _measure_store_interval(cluster, t)
    if interval is None:
        return cluster

    load = cluster.workload
    if not load.by_stores:
        if load.last_summary is not None and interval.ops < MIN_TRAFFIC_OPS:
            return cluster  # the client has stopped and nothing replaced it, so keep its history
        load = switch_source(load, ThroughputSource.STORES)
    return replace(cluster, workload=replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:]))


def _can_use_store_counters(cluster: Cluster, t: float) -> bool:
    """Return whether no source with a higher precedence than the stores is in use."""
    load = cluster.workload
    if load.by_sql:
        return False
    if load.by_stores:
        return True  # they are already the source
    if _is_client_reporting(cluster, t):
        return False
    has_lost_client = not load.finished and bool(load.intervals)
    # TiDB's background requests must not replace traffic that has stopped.
    return not (has_lost_client and has_tidb(cluster))


def _measure_store_interval(cluster: Cluster, t: float) -> TrafficSample | None:
    """Return the traffic of all stores since the previous interval, or None if it is too early to measure it."""
    load = cluster.workload
    previous_end = None
    if load.by_stores and load.intervals:
        previous_end = load.intervals[-1].t
        if t - previous_end < MIN_INTERVAL_S:
            return None

    store_metrics = _list_current_metrics(cluster, t)
    if not store_metrics:
        return None
    if t < ALL_SCRAPED_S and len(store_metrics) < len(cluster.stores):
        return None  # wait until every store has been scraped twice

    if previous_end is None:
        interval = _sum_store_metrics(store_metrics, t, max(metrics.seconds for metrics in store_metrics))
    else:
        interval = _sum_store_metrics(store_metrics, t, t - previous_end)
    scraped_store_count = sum(store.metrics is not None for store in cluster.stores.values())
    if len(store_metrics) == scraped_store_count:
        return replace(interval, scraped_at=fmean(metrics.at for metrics in store_metrics))
    return interval


def add_check_interval(cluster: Cluster, check: CheckState, t: float) -> Cluster:
    """Add a workload interval from the consistency check's clients, unless the user's own traffic is measured.

    Args:
        check: The new state of the check. `cluster.consistency` still holds the previous one.
    """
    load = cluster.workload
    was_recording = cluster.consistency is not None and cluster.consistency.phase is CheckPhase.RECORDING
    is_recording = check.phase is CheckPhase.RECORDING
    if load.by_sql and _has_sql_client(cluster):
        if was_recording == is_recording:
            return cluster
        # TiDB stays the source. It also counts the check's statements, so reset the baseline when they start or stop.
        return replace(cluster, workload=switch_source(load, ThroughputSource.TIDB))
    if is_recording:
        return _add_check_tick(cluster, check.ticks[-1], t) if check.ticks else cluster
    if load.by_check:
        return replace(cluster, workload=replace(load, finished=True))
    return cluster


def _add_check_tick(cluster: Cluster, tick: CheckTick, t: float) -> Cluster:
    load = cluster.workload
    seconds = tick.ended - tick.began
    if tick.served is None or not MIN_TICK_S <= seconds < math.inf:
        return cluster  # the tick gives no rate
    has_no_generator = load.by_stores or load.by_check or load.finished
    if not has_no_generator and _is_client_reporting(cluster, t):
        return cluster  # a load generator takes precedence

    if not load.by_check or load.finished:
        load = switch_source(load, ThroughputSource.CHECK)
    request_count = tick.tested
    error_count = request_count - tick.served
    mean_us = 1e6 * tick.served_s / tick.served if tick.served else None
    interval = _build_interval(t, seconds, request_count / seconds, error_count / seconds, mean_us)
    interval = replace(interval, error_codes=read_error_codes(tick.error_codes))
    load = replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:], last_summary=t)
    return replace(cluster, workload=load)


def _has_sql_client(cluster: Cluster) -> bool:
    """Return whether TiDB had steady traffic before the check began adding its own statements."""
    check = cluster.consistency
    if check is not None and check.phase is CheckPhase.RECORDING:
        return True  # the check would otherwise have replaced TiDB as the source
    return is_steady_traffic(cluster.workload.intervals)


def _is_client_reporting(cluster: Cluster, t: float) -> bool:
    """Return whether a client has reported recently, or may be about to start reporting."""
    load = cluster.workload
    output_source = cluster.sources.get("ycsb")
    if cluster.load_tool is not None and cluster.load_tool.is_on:
        return True  # also while it restarts, so that no other source replaces its baseline
    if load.by_check and load.finished:
        return False  # the latest report came from a check that has ended
    if load.last_summary is not None and t - load.last_summary <= CLIENT_SILENT_S:
        return True

    # There is no recent report. Keep waiting only for a running generator whose output is readable.
    is_output_unavailable = output_source is not None and not output_source.ok
    if not is_load_running(cluster) or is_output_unavailable:
        return False
    if load.last_summary is not None:
        return True  # it has reported before, so it is probably stalled
    # Wait for its first report only early in the session, and only while its output is recognized.
    return load.not_understood < MAX_UNREAD_LINES and t < CLIENT_SILENT_S


def _list_current_metrics(cluster: Cluster, t: float) -> list[StoreMetrics]:
    """Return the current metrics of the stores that are not down."""
    store_health = evaluate_components(cluster, Role.STORE)
    lost_stores = {health.name for health in store_health if health.is_unresponsive}
    current_metrics = []
    for store in cluster.stores.values():
        if store.name in lost_stores or store.metrics is None:
            continue
        if _is_current(store.metrics, t):
            current_metrics.append(store.metrics)
    return current_metrics


def _is_current(metrics: StoreMetrics, t: float) -> bool:
    return "grpc_n" in metrics.rates and t - metrics.at <= 2 * metrics.seconds


def _sum_store_metrics(store_metrics: list[StoreMetrics], t: float, seconds: float) -> TrafficSample:
    request_rate = sum(metrics.rates.get("grpc_n", 0.0) for metrics in store_metrics)
    spent_rate = sum(metrics.rates.get("grpc_s", 0.0) for metrics in store_metrics)
    error_rate = sum(metrics.rates.get("errors", 0.0) for metrics in store_metrics)
    mean_us = 1e6 * spent_rate / request_rate if request_rate > 0 else None
    return _build_interval(t, seconds, request_rate, error_rate, mean_us)


def _build_interval(
    t: float, seconds: float, request_rate: float, error_rate: float, mean_us: float | None
) -> TrafficSample:
    error_rate = min(request_rate, max(0.0, error_rate))
    served_ops = max(0.0, request_rate - error_rate)
    count = round(served_ops * seconds)
    return TrafficSample(
        t=t,
        seconds=seconds,
        count=count,
        ops=served_ops,
        mean_us=mean_us if count else None,
        errors=round(error_rate * seconds),
        p99_us=None,
        spent_us=round(count * (mean_us or 0.0)),
    )
