"""Folds the metrics of stores and TiDB servers, and the TiDB server list, into the cluster."""

from collections import Counter
from collections.abc import Mapping

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.observation import HttpResponse, Observation, Reach
from console.model.servers.state import SqlServer, Store, StoreMetrics
from console.tikv.address import name_by_address
from console.tikv.names import guess_role
from console.util.input import caps
from console.util.input.shapes import read_mapping
from console.util.structs import replace

from . import sql_evidence
from .client_metrics import sql_traffic
from .client_metrics.fallback_throughput import add_sql_intervals, add_store_interval
from .probes import record_contact

# TiKV exports these counters only after their first event, so a missing counter means zero.
_EVENT_COUNTERS = frozenset(
    (
        "pd_failures",
        "errors",
        "disk_full_errors",
        "busy_writes_n",
        "read_pool_full_n",
        "read_quota_full_n",
        "quota_delay_us",
        "flow_control_s",
        "flow_control_n",
    )
)


def fold_metrics(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply one store's `{series: value}` metrics. Failed scrapes are reported as source errors instead."""
    if not isinstance(obs.data, Mapping):
        return cluster
    cluster = record_contact(cluster, obs.t, Reach.OK)
    store = cluster.stores.get(obs.src) or Store(obs.src)
    store = replace(store, metrics=_read_metrics(store.metrics, obs))
    return add_store_interval(add_store(cluster, store), obs.t)


def fold_sql_metrics(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply one TiDB server's `{series: value}` metrics. Unknown servers are ignored."""
    if not isinstance(obs.data, Mapping):
        return cluster
    if obs.src not in cluster.sql_servers and obs.src not in cluster.instances:
        return cluster
    cluster = record_contact(cluster, obs.t, Reach.OK)
    server = cluster.sql_servers.get(obs.src) or SqlServer()
    metrics = _read_metrics(server.metrics, obs)
    evidence = sql_evidence.add_sample(cluster.sql, obs.src, server.metrics, metrics)
    in_flight = 0.0 if evidence is cluster.sql else evidence.samples[-1].in_flight
    cluster = replace(
        cluster,
        sql_servers={**cluster.sql_servers, obs.src: replace(server, metrics=metrics)},
        sql=evidence,
        sql_traffic=sql_traffic.add_scrape(cluster.sql_traffic, obs.src, server.metrics, metrics, in_flight),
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
        before = cluster.sql_servers.get(name) or SqlServer(is_scaled_in=is_any_alive)
        servers[name] = SqlServer(
            metrics=before.metrics,
            address=address,
            status_address=str(row.get("status_addr") or ""),
            has_lease=has_lease,
            is_scaled_in=before.is_scaled_in and not has_lease,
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


def add_store(cluster: Cluster, store: Store) -> Cluster:
    """Add or replace a store. New stores beyond `caps.MAX_STORES` are ignored."""
    if store.name not in cluster.stores and len(cluster.stores) >= caps.MAX_STORES:
        return cluster
    return replace(cluster, stores={**cluster.stores, store.name: store})
