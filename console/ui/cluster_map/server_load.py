"""Formats the request rate and latency of stores and TiDB servers for the map, based on their metrics."""

from collections.abc import Collection, Iterable

from console.model.cluster import Cluster
from console.model.servers.state import StoreMetrics
from console.ui.formatting import format_count, format_milliseconds, round_to_two_digits, shorten_number

MIN_SHOWN_MS = 0.1
MAX_METRICS_AGE_S = 60.0  # Large clusters are scraped a few stores at a time.
MAX_CURRENT_AGE_S = 15.0


def read_rate(metrics: StoreMetrics | None, name: str, now: float) -> float | None:
    """Return a counter's rate per second, or None if there is no recent measurement."""
    if metrics is None or now - metrics.at > MAX_METRICS_AGE_S:
        return None
    return metrics.rates.get(name)


def read_request_rate(cluster: Cluster, store: str) -> float | None:
    """Return a store's gRPC requests per second, or None if there is no recent measurement."""
    if store not in cluster.stores:
        return None
    return read_rate(cluster.stores[store].metrics, "grpc_n", cluster.t)


def describe_store_load(cluster: Cluster, stores: Iterable[str]) -> str:
    """Return the total request rate and mean latency, such as `1.0k req/s · 0.8ms`.

    The result is empty unless every store was measured, because a partial sum would understate the load. If a
    measurement is old, its age replaces the latency, so that the rate is not taken for the current load.
    """
    requests = 0.0
    seconds = 0.0
    age_s = 0.0
    for name in stores:
        rate = read_request_rate(cluster, name)
        if rate is None:
            return ""
        requests += rate
        metrics = cluster.stores[name].metrics
        seconds += read_rate(metrics, "grpc_s", cluster.t) or 0.0
        if metrics is not None:
            age_s = max(age_s, cluster.t - metrics.at + metrics.seconds / 2)  # A rate is a mean between two scrapes.
    text = f"{shorten_number(round_to_two_digits(requests))} req/s"
    if age_s > MAX_CURRENT_AGE_S:
        return f"{text} ({age_s:.0f}s old)"
    if not requests or not seconds:
        return text
    return f"{text} · {format_latency(1000 * seconds / requests)}"


def format_latency(latency_ms: float) -> str:
    latency_ms = round_to_two_digits(latency_ms)
    return format_milliseconds(latency_ms) if latency_ms >= MIN_SHOWN_MS else f"<{MIN_SHOWN_MS}ms"


def describe_sql_load(cluster: Cluster, names: Iterable[str]) -> str:
    """Return the total client statement rate of TiDB servers, such as `15 QPS`. Empty unless all were measured."""
    total = 0.0
    for name in names:
        server = cluster.sql_servers.get(name)
        rate = None if server is None else read_rate(server.metrics, "sql_n", cluster.t)
        if rate is None:
            return ""
        total += rate
    return f"{format_count(round_to_two_digits(total))} QPS"


def measure_sql_shares(cluster: Cluster, names: Collection[str]) -> dict[str, float]:
    """Return the fraction of their statements that each TiDB server handles, which is 0 for all if there are none.

    The result is empty unless every server has a current rate, because a missing one would inflate the other shares.
    """
    rates = {}
    for name in names:
        metrics = cluster.sql_servers[name].metrics if name in cluster.sql_servers else None
        if metrics is None or cluster.t - metrics.at > MAX_CURRENT_AGE_S or "sql_n" not in metrics.rates:
            return {}
        rates[name] = max(0.0, metrics.rates["sql_n"])
    total = sum(rates.values())
    return {name: rate / total if total else 0.0 for name, rate in rates.items()}
