"""Folds server probes and metrics into the cluster, and derives throughput from server-side counters."""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping
from statistics import fmean

from console.boundary import caps
from console.boundary.shapes import read_mapping
from console.impact.sources import has_tidb, is_steady_traffic
from console.model.cluster import (
    MAX_UNREAD_LINES,
    NEVER_PROBED,
    Cluster,
    Interval,
    Probe,
    SqlServer,
    Store,
    StoreMetrics,
)
from console.model.component import Role
from console.model.consistency import CheckPhase, CheckState
from console.model.error_codes import read_error_codes
from console.model.health.component_health import Condition, evaluate_components, is_load_running
from console.model.observation import HttpResponse, Observation, Reach
from console.tikv.address import name_by_address
from console.tikv.names import guess_role
from console.util.structs import replace

from . import sql_traffic
from .workload import MAX_INTERVALS, start_anew

# TiKV exports these counters only after their first event, so a missing counter means zero.
_EVENT_COUNTERS = frozenset(("pd_failures", "errors", "disk_full_errors"))


def fold_metrics(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply one store's `{series: value}` metrics. Failed scrapes are reported as source errors instead."""
    if not isinstance(obs.data, Mapping):
        return cluster
    store = cluster.stores.get(obs.src) or Store(obs.src)
    store = replace(store, metrics=_read_metrics(store.metrics, obs))
    return add_served_interval(add_store(cluster, store), obs.t)


def fold_sql_metrics(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply one TiDB server's `{series: value}` metrics. Unknown servers are ignored."""
    if not isinstance(obs.data, Mapping):
        return cluster
    if obs.src not in cluster.sql_servers and obs.src not in cluster.instances:
        return cluster
    server = cluster.sql_servers.get(obs.src) or SqlServer()
    metrics = _read_metrics(server.metrics, obs)
    cluster = replace(
        cluster,
        sql_servers={**cluster.sql_servers, obs.src: replace(server, metrics=metrics)},
        sql_traffic=sql_traffic.add_scrape(cluster.sql_traffic, obs.src, server.metrics, metrics),
    )
    return add_sql_intervals(cluster, obs.t)


def fold_sql_servers(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply the TiDB server list from PD's etcd, `[{addr, status_addr, alive}]`, which includes dead servers."""
    listed_servers = HttpResponse.parse(obs.data).body
    if not isinstance(listed_servers, list):
        return cluster
    rows = {}
    for listed_server in listed_servers[: caps.MAX_STORES]:
        row = read_mapping(listed_server)
        if row.get("addr"):
            rows[str(row["addr"])] = row

    is_any_alive = any(row.get("alive") is True for row in rows.values())
    short_name_counts = Counter(map(name_by_address, rows))
    known_names = {server.address: name for name, server in cluster.sql_servers.items()}
    servers = {}
    for address, row in rows.items():
        has_lease = row.get("alive") is True
        name = known_names.get(address) or _name_sql_server(address, short_name_counts)
        before = cluster.sql_servers.get(name) or SqlServer(is_former=is_any_alive)
        servers[name] = SqlServer(
            metrics=before.metrics,
            address=address,
            status_address=str(row.get("status_addr") or ""),
            has_lease=has_lease,
            is_former=before.is_former and not has_lease,
        )

    # A server that has been probed stays listed for the rest of the session, like its probes.
    kept_servers = {}
    for name, server in cluster.sql_servers.items():
        if name in cluster.probes:
            kept_servers[name] = replace(server, has_lease=False)
    return replace(cluster, sql_servers=kept_servers | servers)


def _name_sql_server(address: str, short_name_counts: Mapping[str, int]) -> str:
    """Return the server's short name if it is unique and looks like a TiDB name, otherwise its address."""
    short_name = name_by_address(address)
    if guess_role(short_name) is Role.TIDB and short_name_counts[short_name] == 1:
        return short_name
    return address


def _read_metrics(old_metrics: StoreMetrics | None, obs: Observation) -> StoreMetrics:
    values = {}
    for series, value in obs.data.items():
        if isinstance(value, (int, float)) and not isinstance(value, bool):
            values[str(series)] = float(value)
    if old_metrics is None:
        return StoreMetrics(obs.t, values, {})
    is_restarted = values.get("process_start_time_seconds") != old_metrics.values.get("process_start_time_seconds")
    rates = {} if is_restarted else _calculate_rates(old_metrics, values, obs.t)
    return StoreMetrics(obs.t, values, rates, max(0.0, obs.t - old_metrics.at))


def _calculate_rates(old_metrics: StoreMetrics, values: Mapping[str, float], t: float) -> dict[str, float]:
    seconds = t - old_metrics.at
    if seconds <= 0:
        return dict(old_metrics.rates)
    rates = {}
    for series, value in values.items():
        if series in old_metrics.values or series in _EVENT_COUNTERS:
            rates[series] = (value - old_metrics.values.get(series, 0.0)) / seconds
    return rates


MIN_INTERVAL_S = 4.5  # stores are scraped every 5s, at staggered times
CLIENT_SILENT_S = 30.0  # clients report at least every 10s, and an interval needs two reports
SCRAPED_S = 15.0  # by this session time, every reachable store has been scraped twice
MIN_SERVED = 1.0  # requests/s that indicate traffic even though the known client has stopped
MIN_TICK_S = 0.5  # a check's first tick may be too short to give a rate


def add_sql_intervals(cluster: Cluster, t: float) -> Cluster:
    """Add workload intervals from TiDB's statement counters, unless a client is reporting throughput."""
    traffic, totals = sql_traffic.take_totals(cluster, t)
    load = cluster.workload
    for total in totals:
        seconds = total.ended - total.began
        counts = total.counts
        if not load.by_sql:
            if counts.statements < MIN_SERVED * seconds:
                continue
            if not load.by_stores and _is_client_reporting(cluster, t):
                continue
            load = start_anew(load, by_stores=True, by_sql=True)
        mean_us = 1e6 * counts.spent_s / counts.timed if counts.timed else None
        interval = _build_interval(total.ended, seconds, counts.statements / seconds, counts.errors / seconds, mean_us)
        load = replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:])
    return replace(cluster, workload=load, sql_traffic=traffic)


def add_served_interval(cluster: Cluster, t: float) -> Cluster:
    """Add a workload interval from the stores' request counters, unless a client or TiDB is reporting traffic.

    Args:
        t: The scrape time.
    """
    load = cluster.workload
    if not load.by_stores and _is_client_reporting(cluster, t):
        return cluster
    has_lost_client = not load.by_stores and not load.finished and bool(load.intervals)
    if load.by_sql:
        return cluster
    if has_lost_client and has_tidb(cluster):
        return cluster  # TiDB's background requests must not replace traffic that has stopped

    previous_end = None
    if load.by_stores and load.intervals:
        previous_end = load.intervals[-1].t
        if t - previous_end < MIN_INTERVAL_S:
            return cluster

    store_metrics = _list_current_metrics(cluster, t)
    if not store_metrics:
        return cluster
    if t < SCRAPED_S and len(store_metrics) < len(cluster.stores):
        return cluster  # wait until every store has been scraped twice

    if previous_end is None:
        interval = _sum_store_metrics(store_metrics, t, max(metrics.seconds for metrics in store_metrics))
    else:
        interval = _sum_store_metrics(store_metrics, t, t - previous_end)
    scraped_store_count = sum(store.metrics is not None for store in cluster.stores.values())
    if len(store_metrics) == scraped_store_count:
        interval = replace(interval, scraped_at=fmean(metrics.at for metrics in store_metrics))

    if not load.by_stores:
        if load.last_summary is not None and interval.ops < MIN_SERVED:
            return cluster
        load = start_anew(load, by_stores=True)
    return replace(cluster, workload=replace(load, intervals=(*load.intervals, interval)[-MAX_INTERVALS:]))


def add_check_interval(cluster: Cluster, check: CheckState, t: float) -> Cluster:
    """Add a workload interval from the consistency check's clients, unless a load generator is reporting."""
    load = cluster.workload
    was_recording = cluster.consistency is not None and cluster.consistency.phase is CheckPhase.RECORDING
    if load.by_sql and _has_sql_client(cluster):
        # The user's traffic takes precedence. TiDB also counts the check's statements, so reset the baseline.
        has_changed = was_recording != (check.phase is CheckPhase.RECORDING)
        if has_changed:
            return replace(cluster, workload=start_anew(load, by_stores=True, by_sql=True))
        return cluster
    if check.phase is not CheckPhase.RECORDING:
        if load.by_check:
            return replace(cluster, workload=replace(load, finished=True))
        return cluster

    if not check.ticks:
        return cluster
    tick = check.ticks[-1]
    seconds = tick.ended - tick.began
    if tick.served is None or not MIN_TICK_S <= seconds < math.inf:
        return cluster
    has_no_generator = load.by_stores or load.by_check or load.finished
    if not has_no_generator and _is_client_reporting(cluster, t):
        return cluster

    if not load.by_check or load.finished:
        load = replace(start_anew(load, by_stores=False), by_check=True)
    mean_us = 1e6 * tick.served_s / tick.served if tick.served else None
    interval = _build_interval(t, seconds, tick.tested / seconds, (tick.tested - tick.served) / seconds, mean_us)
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
    source = cluster.sources.get("ycsb")
    if cluster.load_tool is not None and cluster.load_tool.is_on:
        return True  # also while it restarts, so that no other source replaces its baseline
    if load.by_check and load.finished:
        return False
    if load.last_summary is not None and t - load.last_summary <= CLIENT_SILENT_S:
        return True
    if not is_load_running(cluster):
        return False
    if source is not None and not source.ok:
        return False
    if load.last_summary is not None:
        return True
    return load.not_understood < MAX_UNREAD_LINES and t < CLIENT_SILENT_S


def _list_current_metrics(cluster: Cluster, t: float) -> list[StoreMetrics]:
    """Return the current metrics of the stores that are not down."""
    store_health = evaluate_components(cluster, Role.STORE)
    lost_stores = {health.name for health in store_health if health.condition is Condition.LOST}
    current_metrics = []
    for store in cluster.stores.values():
        if store.name in lost_stores or store.metrics is None:
            continue
        if _is_current(store.metrics, t):
            current_metrics.append(store.metrics)
    return current_metrics


def _is_current(metrics: StoreMetrics, t: float) -> bool:
    return "grpc_n" in metrics.rates and t - metrics.at <= 2 * metrics.seconds


def _sum_store_metrics(store_metrics: list[StoreMetrics], t: float, seconds: float) -> Interval:
    request_rate = sum(metrics.rates.get("grpc_n", 0.0) for metrics in store_metrics)
    spent_rate = sum(metrics.rates.get("grpc_s", 0.0) for metrics in store_metrics)
    error_rate = sum(metrics.rates.get("errors", 0.0) for metrics in store_metrics)
    mean_us = 1e6 * spent_rate / request_rate if request_rate > 0 else None
    return _build_interval(t, seconds, request_rate, error_rate, mean_us)


def _build_interval(
    t: float, seconds: float, request_rate: float, error_rate: float, mean_us: float | None
) -> Interval:
    error_rate = min(request_rate, max(0.0, error_rate))
    served_ops = max(0.0, request_rate - error_rate)
    count = round(served_ops * seconds)
    return Interval(
        t=t,
        seconds=seconds,
        count=count,
        ops=served_ops,
        mean_us=mean_us if count else None,
        errors=round(error_rate * seconds),
        p99_us=None,
        spent_us=round(count * (mean_us or 0.0)),
    )


# Assumed duration of a timed-out request if the recording has none (docs/flight-record.md).
SILENCE_S = 2.0
NEW_RTT_WEIGHT = 0.05  # weight of a new sample in the round-trip time moving average
MAX_DETAIL_LENGTH = 200
_TIMED_OUT = (Reach.SILENT, Reach.UNREACHABLE)


def find_request_start(t: float, response: HttpResponse) -> float:
    """Return the time that a response applies to: the start of the request for a timeout, otherwise `t`."""
    if response.reach not in _TIMED_OUT:
        return t
    waited_s = SILENCE_S if response.rtt_ms is None else response.rtt_ms / 1000
    return t - waited_s


def add_answer(cluster: Cluster, obs: Observation, endpoint: str, response: HttpResponse) -> Cluster:
    """Record a probe response. Responses from unknown components are ignored, which bounds the number of probes."""
    known_components = (cluster.stores, cluster.members, cluster.instances, cluster.sql_servers)
    if not any(obs.src in components for components in known_components):
        return cluster
    probes = cluster.get_probes(obs.src)
    probe = update_probe(probes.get(endpoint, NEVER_PROBED), obs.t, response)
    return replace(cluster, probes={**cluster.probes, obs.src: {**probes, endpoint: probe}})


def update_probe(probe: Probe, t: float, response: HttpResponse) -> Probe:
    """Return the probe state updated with a new response."""
    if response.reach is Reach.UNKNOWN:  # no information, so keep the previous state
        return replace(probe, at=t if probe.reach is Reach.UNKNOWN else probe.at, detail=response.detail)

    start = find_request_start(t, response)
    if response.reach is probe.reach:
        since = probe.since
    elif probe.reach is Reach.UNKNOWN:
        since = start
    else:
        since = max(start, probe.since)  # a slow request may have started before the previous state began

    resent = probe.resent + response.resent
    path_ms = probe.path_ms if response.path_ms is None else response.path_ms
    if response.reach is Reach.OK:
        return Probe(
            reach=response.reach,
            since=since,
            at=t,
            last_ok=t,
            rtt_ms=response.rtt_ms,
            baseline_rtt_ms=_update_rtt_baseline(probe.baseline_rtt_ms, response.rtt_ms),
            detail="",
            misses=0,
            down_since=None,
            missed_at=probe.missed_at,
            resent=resent,
            path_ms=path_ms,
        )
    return Probe(
        reach=response.reach,
        since=since,
        at=t,
        last_ok=probe.last_ok,
        rtt_ms=probe.rtt_ms,
        baseline_rtt_ms=probe.baseline_rtt_ms,
        detail=response.detail[:MAX_DETAIL_LENGTH],
        misses=probe.misses + 1,
        down_since=start if probe.down_since is None else probe.down_since,
        missed_at=t,
        resent=resent,
        path_ms=path_ms,
    )


def _update_rtt_baseline(baseline_ms: float | None, rtt_ms: float | None) -> float | None:
    if rtt_ms is None:
        return baseline_ms
    if baseline_ms is None:
        return rtt_ms
    return baseline_ms + (rtt_ms - baseline_ms) * NEW_RTT_WEIGHT


def add_store(cluster: Cluster, store: Store) -> Cluster:
    """Add or replace a store. New stores beyond `caps.MAX_STORES` are ignored."""
    if store.name not in cluster.stores and len(cluster.stores) >= caps.MAX_STORES:
        return cluster
    return replace(cluster, stores={**cluster.stores, store.name: store})
