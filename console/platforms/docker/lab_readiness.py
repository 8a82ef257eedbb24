"""Determines what a starting lab is still waiting for."""

from enum import IntEnum, auto
from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES
from console.model.health.component_health import evaluate_components, is_load_running
from console.model.servers.placement import DEFAULT_REPLICAS
from console.util.finite_number import parse_int

WORKING_INTERVALS = 2  # consecutive; the first interval after the load phase may still count its last records
MIN_TRAFFIC_SHARE = 0.1  # of all requests, for each of the three stores


class LabStage(IntEnum):
    """The stages of a lab's startup, in order."""

    PD_LEADER = auto()
    SERVERS = auto()
    CLIENT = auto()
    LOADING = auto()
    WARM_UP = auto()
    REPLICAS = auto()


class LabWait(NamedTuple):
    """The current stage, its progress line, and a counter that increases with progress within the stage."""

    stage: LabStage
    text: str
    done: int = 0


def find_wait(cluster: Cluster) -> LabWait | None:
    """Return the first incomplete stage, or None if the lab is ready."""
    if not cluster.leader:
        return LabWait(LabStage.PD_LEADER, "Waiting for a PD leader")
    servers_up = 0
    for role in SERVER_ROLES:
        components = evaluate_components(cluster, role)
        healthy = sum(health.well for health in components)
        servers_up += healthy
        if healthy < (wanted := max(role.traits.votes, len(components))):
            return LabWait(LabStage.SERVERS, f"Waiting for {role.plural}: {healthy}/{wanted} up", servers_up)
    return _find_client_wait(cluster) or _find_replica_wait(cluster)


def list_idle_stores(cluster: Cluster, since: float) -> list[str]:
    """Return the stores whose latest metrics do not show a fair part of the client requests after `since`."""
    rates = {
        name: store.metrics.rates.get("grpc_n", 0.0)
        for name, store in cluster.stores.items()
        if store.metrics and store.metrics.at - store.metrics.seconds >= since
    }
    min_rate = MIN_TRAFFIC_SHARE * sum(rates.values())
    return [name for name in cluster.stores if rates.get(name, 0.0) <= min_rate]


def _find_client_wait(cluster: Cluster) -> LabWait | None:
    load = cluster.workload
    is_running = is_load_running(cluster)
    if is_running is None:
        return None
    if not is_running or load.counters.count is None:
        return LabWait(LabStage.CLIENT, "Waiting for the workload to start")
    if load.finished or load.counters.is_loading:
        total = parse_int(load.properties.get("recordcount", ""))
        records = f"{load.counters.count:,}/{total:,}" if total else f"{load.counters.count:,}"
        return LabWait(LabStage.LOADING, f"Loading data: {records} records", load.counters.count)
    latest = load.intervals[-WORKING_INTERVALS:]
    is_working = len(latest) == WORKING_INTERVALS and all(i.count and not i.errors for i in latest)
    return None if is_working else LabWait(LabStage.WARM_UP, "Waiting for steady throughput")


def _find_replica_wait(cluster: Cluster) -> LabWait | None:
    """Return the replication progress, or None once all regions are fully replicated.

    Replicas are counted from the stores' region counts, because PD reports a missing replica only after the region's
    next heartbeat.
    """
    regions = cluster.regions
    stores = [s.pd for s in cluster.stores.values() if s.pd is not None and not s.pd.engine]
    if not regions.total:
        return LabWait(LabStage.REPLICAS, "Waiting for region heartbeats")
    replicas = cluster.config.get("replicate", {}).get("max-replicas")
    wanted = regions.total * min(replicas if isinstance(replicas, int) else DEFAULT_REPLICAS, len(stores))
    present = sum(store.regions or 0 for store in stores) - regions.counts.get("pending-peer", 0)
    if present < wanted:
        return LabWait(LabStage.REPLICAS, f"Waiting for replicas: {present:,}/{wanted:,}", present)
    if regions.leaderless or any("promote" in operator for operator in cluster.operators):
        return LabWait(LabStage.REPLICAS, "Waiting for learners to become voters", present)
    return None
