"""Compares database time, the time spent in SQL statements per second, with its baseline.

Its unit is sessions: four sessions that wait all the time add 4 seconds per second.
"""

from __future__ import annotations

import math
from collections import defaultdict
from collections.abc import Mapping
from statistics import fmean, median_high
from typing import NamedTuple

from .cluster import Cluster
from .sql_causes import Layer
from .sql_evidence import LATENCY_LIMITS, WINDOW_S, SqlMetric, SqlRates, scale_max_age

LARGE_RISE = 3.0  # of the time per statement
NORMAL_LATENCY_SHARE = 0.9  # of the baseline's statements finish within their normal latency
MIN_TYPE_RATE = 1.0  # Rarer statement types are too noisy to compare.
SATURATED_SHARE = 0.8  # of a TiDB server's cores
SHARED_HOST_SHARE = 0.45  # of the cores, for all TiDB servers together, on a host that they share with the stores
BUSY_STORE_SHARE = 0.35  # of a store's cores
MIN_CPU_RISE = 1.5
MIN_LOAD_RISE = 1.1


class Wait(NamedTuple):
    """One destination of the extra database time."""

    seconds: float  # per second
    layer: Layer | None
    name: str  # Completes the phrase "statements wait for".


def measure_latency(rates: SqlRates, statement_type: str = "") -> float:
    """Return the mean latency of the finished statements of one type, or of all. It is 0 without any."""
    count = rates.get(SqlMetric.STATEMENTS)
    seconds = rates.get(SqlMetric.SECONDS)
    if statement_type:
        count = rates.get(SqlMetric.COUNT_BY_TYPE + statement_type)
        seconds = rates.get(SqlMetric.SECONDS_BY_TYPE + statement_type)
    return seconds / count if count else 0.0


def list_statement_types(baseline: SqlRates) -> list[str]:
    return [name for name, rate in baseline.list_by_label(SqlMetric.COUNT_BY_TYPE) if rate >= MIN_TYPE_RATE]


def measure_rise_by_type(rates: SqlRates, baseline: SqlRates) -> dict[str, float]:
    """Return the extra time of each statement type whose latency has had a large rise."""
    extra_by_type = {}
    for name in list_statement_types(baseline):
        latency_s = measure_latency(rates, name)
        normal_s = measure_latency(baseline, name)
        if latency_s >= LARGE_RISE * normal_s:
            extra_by_type[name] = rates.get(SqlMetric.COUNT_BY_TYPE + name) * (latency_s - normal_s)
    return extra_by_type


def measure_extra_time(rates: SqlRates, baseline: SqlRates) -> float:
    """Return the database time that a large rise in latency has added, for all statements or for some types."""
    expected = rates.get(SqlMetric.STATEMENTS) * measure_latency(baseline)
    actual = rates.database_time - baseline.unfinished
    if actual >= LARGE_RISE * expected:
        return actual - expected
    partial = sum(measure_rise_by_type(rates, baseline).values()) + rates.unfinished - baseline.unfinished
    return max(0.0, min(actual, partial))


def measure_timely_share(rates: SqlRates, baseline: SqlRates, recent: SqlRates) -> float:
    """Return the rate of statements that finish on time, relative to the `recent` healthy rate, for the worst type.

    A batch job adds slow statements, and leaves this at 1. In an outage, the slow statements replace timely ones.
    """
    shares = []
    for name in list_statement_types(baseline):
        metric = _choose_timely_bucket(baseline, name)
        if (normal := recent.get(metric)) >= MIN_TYPE_RATE:
            margin = math.sqrt(normal) / 2  # Arrivals are random, which matters at low rates.
            shares.append((rates.get(metric) + margin) / normal)
    if not shares and measure_latency(rates) >= LARGE_RISE * measure_latency(baseline):
        return 0.0 if recent.successes >= MIN_TYPE_RATE else 1.0
    return min([*shares, rates.successes / recent.successes if recent.successes >= MIN_TYPE_RATE else 1.0])


def _choose_timely_bucket(baseline: SqlRates, statement_type: str) -> str:
    """Return the metric that counts the statements within four times their normal latency."""
    total = SqlMetric.COUNT_BY_TYPE + statement_type
    buckets = [f"{SqlMetric.FINISHED_WITHIN}{statement_type}/{limit}" for limit in LATENCY_LIMITS]
    normal = [each for each in buckets if baseline.get(each) >= NORMAL_LATENCY_SHARE * baseline.get(total)]
    return normal[1] if len(normal) > 1 else total


def subtract_baseline(rates: SqlRates, baseline: SqlRates | None, metric: str) -> float:
    """Return the part of a rate that the statements would not have caused at the baseline."""
    if baseline is None:
        return rates.get(metric)
    load = rates.get(SqlMetric.STATEMENTS) / max(1.0, baseline.get(SqlMetric.STATEMENTS))
    return max(0.0, rates.get(metric) - load * baseline.get(metric))


def measure_lock_time(rates: SqlRates, baseline: SqlRates | None) -> float:
    """Return the extra time spent on locks. Each waiter also counts one lock wait per second."""
    blocked = min(rates.database_time, subtract_baseline(rates, baseline, SqlMetric.LOCK_WAITS))
    return (
        subtract_baseline(rates, baseline, SqlMetric.LOCK_SECONDS) if SqlMetric.LOCK_SECONDS in rates.rates else blocked
    )


def list_waits(rates: SqlRates, baseline: SqlRates | None, store_names: Mapping[str, str]) -> list[Wait]:
    """Return where the extra time goes, largest first. The time that no request accounts for is TiDB's own.

    Args:
        store_names: By store ID.
    """

    def measure(metric: str) -> float:
        return subtract_baseline(rates, baseline, metric)

    waits = [
        Wait(measure(SqlMetric.PD_SECONDS), Layer.PD, "PD timestamps"),
        Wait(measure_lock_time(rates, baseline), Layer.TRANSACTIONS, "row locks"),
        Wait(measure(SqlMetric.STORE_SECONDS), Layer.STORES, "store requests"),
    ]
    for reason, _ in rates.list_by_label(SqlMetric.BACKOFF_SECONDS):
        waits.append(Wait(measure(SqlMetric.BACKOFF_SECONDS + reason), Layer.STORES, f"{reason} backoffs"))
    for prefix, requests in ((SqlMetric.READ_SECONDS, "reads from"), (SqlMetric.WRITE_SECONDS, "writes to")):
        for store_id, _ in rates.list_by_label(prefix):
            if store_id != "0":  # This ID stands for the system tables of other TiDB servers.
                store = store_names.get(store_id, f"store {store_id}")
                waits.append(Wait(measure(prefix + store_id), Layer.STORES, f"{requests} {store}"))
    extra = rates.database_time if baseline is None else measure_extra_time(rates, baseline)
    remainder = extra - sum(wait.seconds for wait in waits)
    if SqlMetric.STORE_SECONDS in rates.rates:  # Older recordings omit scans and lock requests.
        waits.append(Wait(remainder, None, "unrecorded waits"))
    else:
        waits.append(Wait(remainder, Layer.TIDB, "TiDB itself"))
    return sorted((wait for wait in waits if wait.seconds > 0), key=lambda wait: -wait.seconds)


def find_saturated_servers(cluster: Cluster) -> dict[str, float]:
    """Return the cores in use on each TiDB server that has run out of CPU.

    Such a server is late to read every response, so its waits for PD and the stores say nothing about those.
    """
    usage = defaultdict[str, list[float]](list)
    cores = {}
    for sample in cluster.sql.samples:
        if sample.cores and cluster.t - sample.t < scale_max_age(WINDOW_S, sample.seconds):
            usage[sample.server].append(sample.increases.get(SqlMetric.CPU_SECONDS, 0.0) / sample.seconds)
            cores[sample.server] = sample.cores
    used = {name: max(median_high(values), fmean(values[-2:])) for name, values in usage.items()}
    total = sum(used.values())
    baseline = cluster.sql.baseline
    has_risen = baseline is not None and total >= MIN_CPU_RISE * baseline.get(SqlMetric.CPU_SECONDS)
    if cores and has_risen and total >= SHARED_HOST_SHARE * max(cores.values()) and _is_host_shared(cluster):
        return {name: each for name, each in used.items() if each >= max(used.values()) / 2}
    return {name: each for name, each in used.items() if each >= SATURATED_SHARE * cores[name]}


def _is_host_shared(cluster: Cluster) -> bool:
    """Return whether TiDB competes with the other servers for CPU, as it does in a lab."""
    hosts = {
        name.rpartition(":")[0] or name for name in (*cluster.stores, *(each.server for each in cluster.sql.samples))
    }
    return len(hosts) == 1 or cluster.observer.is_host_busy


def find_busy_stores(cluster: Cluster, since: float) -> list[str]:
    """Return the stores that work hard while statements are slow. A network fault would leave them idle instead."""
    return [
        name
        for name, store in cluster.stores.items()
        if (metrics := store.metrics) is not None
        and metrics.at - metrics.seconds >= since
        and metrics.rates.get("cpu_s", 0.0) >= BUSY_STORE_SHARE * (metrics.values.get("cores") or math.inf)
    ]


def has_load_surged(cluster: Cluster) -> bool:
    """Return whether more statements finish than at the baseline, and more run than it had connections."""
    baseline = cluster.sql.baseline
    if baseline is None or (rates := cluster.sql.measure_rates(cluster.t)) is None:
        return False
    return rates.in_flight > baseline.connections > 0 and rates.successes >= MIN_LOAD_RISE * baseline.successes
