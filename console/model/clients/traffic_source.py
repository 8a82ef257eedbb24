"""Identifies where a cluster's client traffic was counted."""

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.impact_periods import Source


def find_traffic_source(cluster: Cluster) -> Source | None:
    """Return where the samples in `cluster.workload` were counted, or None if they do not represent client traffic."""
    source = Source(cluster.workload.counted_by)
    if not cluster.workload.intervals:
        return None
    if source is Source.STORES and has_tidb(cluster):
        return None  # an idle TiDB server sends the stores dozens of requests per second
    return source


def has_tidb(cluster: Cluster) -> bool:
    """Return whether the cluster has TiDB servers, running or not."""
    return bool(cluster.sql_servers) or any(instance.role is Role.TIDB for instance in cluster.instances.values())
