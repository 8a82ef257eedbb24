"""The CPU, disk and latency of each server, which the timer pane shows until there is a fault to time."""

from __future__ import annotations

from collections.abc import Mapping

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.membership import list_components
from console.ui.cluster_map.server_load import MAX_METRICS_AGE_S, format_latency, read_rate
from console.ui.formatting import CPU_NOISE, LATENCY_NOISE, SteadyFigures
from console.ui.styled_text import Line, clean_text, line
from console.ui.table import Column, fit_column, fit_grid
from console.util.quantity import parse_size

from .topology_table import MAX_NAME_WIDTH

Usage = Mapping[str, float]  # The values that were measured, by column key.
_COLUMNS = (
    Column("CPU", "CPU", width=5, right=True),
    Column("disk", "DISK USED", width=9, right=True),
    Column("latency", "MEAN LATENCY", width=12, right=True),
)


def measure_servers(cluster: Cluster, smooth: SteadyFigures) -> dict[str, Usage]:
    """Return the usage of each server that has a recent measurement, stores first."""
    servers = {}
    for role in (Role.STORE, Role.TIDB, Role.PD):
        for name in list_components(cluster, role, voters=False):
            if usage := _measure_server(cluster, name, smooth):
                servers[clean_text(name)] = usage
    return servers


def _measure_server(cluster: Cluster, name: str, smooth: SteadyFigures) -> Usage:
    usage = {}
    store = cluster.stores.get(name)
    server = store or cluster.sql_servers.get(name)
    metrics = server.metrics if server else None
    stats = cluster.instances[name].stats if name in cluster.instances else None
    if stats and stats.cpu_pct is not None and cluster.t - stats.at <= MAX_METRICS_AGE_S:
        usage["CPU"] = smooth((name, "cpu"), stats.cpu_pct, stats.at, CPU_NOISE)
    elif metrics and (cores := read_rate(metrics, "cpu_s", cluster.t)) is not None:
        usage["CPU"] = smooth((name, "cpu"), 100 * cores, metrics.at, CPU_NOISE)

    if store and store.pd:
        capacity = parse_size(store.pd.capacity)
        available = parse_size(store.pd.available)
        if capacity and available is not None:
            usage["disk"] = 100 * (1 - available / capacity)

    requests = read_rate(metrics, "grpc_n" if store else "sql_timed_n", cluster.t)
    seconds = read_rate(metrics, "grpc_s" if store else "sql_s", cluster.t)
    if metrics and requests and seconds:
        usage["latency"] = smooth((name, "latency"), 1000 * seconds / requests, metrics.at, LATENCY_NOISE)
    return usage


def draw_usage(servers: Mapping[str, Usage], columns: int) -> list[Line]:
    name_column = fit_column(Column("name", "SERVER", width=6), list(servers), MAX_NAME_WIDTH)
    measured = [column for column in _COLUMNS if any(column.key in usage for usage in servers.values())]
    grid = fit_grid((name_column, *measured), columns)
    lines = [grid.build_header()]
    for name, usage in servers.items():
        cells = {key: line(_format_value(key, value)) for key, value in usage.items()}
        lines.append(grid.build_row({"name": line(name), **cells}))
    return lines


def summarize_usage(servers: Mapping[str, Usage]) -> list[Line]:
    """Return the highest value of each column."""
    parts = []
    for column in _COLUMNS:
        if values := [usage[column.key] for usage in servers.values() if column.key in usage]:
            parts.append(line((f"max {column.key} ", "dim"), _format_value(column.key, max(values))))
    return parts


def _format_value(key: str, value: float) -> str:
    return format_latency(value) if key == "latency" else f"{value:.0f}%"
