"""Finds the servers that SQL load has left short of CPU, so that their delays are not taken for a fault."""

import math
from collections import defaultdict
from statistics import fmean, median_high

from console.model.cluster import Cluster
from console.model.sql.sql_evidence import WINDOW_S, SqlMetric, scale_max_age

SATURATED_SHARE = 0.8  # of a TiDB server's cores
SHARED_HOST_SHARE = 0.45  # of the cores, for all TiDB servers together, on a host that they share with the stores
BUSY_STORE_SHARE = 0.35  # of a store's cores
MIN_CPU_RISE = 1.5
MIN_LOAD_RISE = 1.1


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
    hosts = set()
    for name in (*cluster.stores, *(each.server for each in cluster.sql.samples)):
        instance = cluster.instances.get(name)
        if instance is not None and not instance.namespace:
            hosts.add(instance.host)  # empty in a single-host lab
        else:
            hosts.add(name.rpartition(":")[0] or name)
    return len(hosts) == 1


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
