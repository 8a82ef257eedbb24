"""The CPU, disk and latency of each server, which the timer pane shows until there is a fault to time."""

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
_COLUMNS = (Column("CPU", "", width=8), Column("disk", "", width=9), Column("latency", "", width=14, keep=0))
_PRODUCT_BY_ROLE = {Role.STORE: "TiKV", Role.TIDB: "TiDB", Role.PD: "PD"}
Servers = Mapping[tuple[Role, str], Usage]  # By role and name.


def measure_servers(cluster: Cluster, smooth: SteadyFigures) -> Servers:
    """Return the usage of each server that has a recent measurement, stores first."""
    servers = {}
    for role in _PRODUCT_BY_ROLE:
        for name in list_components(cluster, role, voters=False):
            if usage := _measure_server(cluster, name, smooth):
                servers[role, clean_text(name)] = usage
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


def draw_usage(servers: Servers, columns: int, height: int) -> list[Line]:
    """Draw one line for each server. While they do not fit, a role shares one line, starting with PD."""
    rows = list(servers.items())
    for role in reversed(_PRODUCT_BY_ROLE):
        group = [(key, usage) for key, usage in rows if key[0] is role]
        if len(rows) > height and len(group) > 1:
            first = rows.index(group[0])
            rows[first : first + len(group)] = [((role, f"max of {len(group)}"), _find_highest(dict(group)))]
    name_column = fit_column(Column("name", "", width=6), [name for (_, name), _ in rows], MAX_NAME_WIDTH)
    widest = {key: f"{key} {_format_value(key, value)}" for key, value in _find_highest(servers).items()}
    measured = [fit_column(each, [widest[each.key]], columns) for each in _COLUMNS if each.key in widest]
    grid = fit_grid((Column("role", "", width=4), name_column, *measured), columns)
    lines = []
    for (role, name), usage in rows:
        cells = {key: line((f"{key} ", "dim"), _format_value(key, value)) for key, value in usage.items()}
        lines.append(grid.build_row({"role": line((_PRODUCT_BY_ROLE[role], "dim")), "name": line(name), **cells}))
    return lines


def summarize_usage(servers: Servers) -> list[Line]:
    return [line((f"max {key} ", "dim"), _format_value(key, value)) for key, value in _find_highest(servers).items()]


def _find_highest(servers: Servers) -> Usage:
    values = {each.key: [usage[each.key] for usage in servers.values() if each.key in usage] for each in _COLUMNS}
    return {key: max(values[key]) for key in values if values[key]}


def _format_value(key: str, value: float) -> str:
    return format_latency(value) if key == "latency" else f"{value:.0f}%"
