"""Measures what a run's faults did to the stores and to client connections."""

from collections import defaultdict

from console.model.clients.workload import ClientErrorBurst
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.experiment import ConnectionErrors, RunEffects, StoreEffect, StoreUse
from console.model.health.component_health import evaluate_components, is_unable_to_lead
from console.model.health.health_problems import find_health_problems, is_leaving
from console.model.results.measures import measure_store_cpu
from console.model.servers.state import Store
from console.model.vocabulary import ClientErrorKind
from console.util.quantity import parse_size


class EffectWatch:
    """Tracks a fault's effects on stores and client connections.

    It compares three cluster snapshots: the last before the injection, the last before the revert, and the latest.
    """

    def __init__(self) -> None:
        self._cluster_before = self._cluster_under_fault = self._latest_cluster = Cluster()
        # A snapshot holds only the latest error burst, so earlier bursts are kept here, keyed by start time.
        self._bursts = defaultdict[tuple[str, ClientErrorKind], dict[float, ClientErrorBurst]](dict)

    def add_cluster(self, cluster: Cluster, *, injected: bool, reverted: bool) -> None:
        """Record the cluster snapshot for one sample."""
        self._latest_cluster = cluster
        if not injected:
            self._cluster_before = cluster
            return
        if not reverted:
            self._cluster_under_fault = cluster
        for key, burst in cluster.workload.complaints.items():
            if burst.at > self._cluster_before.t:
                self._bursts[key][burst.first] = burst

    def summarize_effects(self, began: float) -> RunEffects:
        """Return the effects so far.

        Args:
            began: The time of the first injection.
        """
        load = self._latest_cluster.workload
        secret_lines = None
        if load.last_line is not None and load.last_line > self._cluster_before.t:  # The client log is being read.
            secret_lines = load.secret_lines - self._cluster_before.workload.secret_lines

        # A region can appear in both PD lists and on several stores, so the counts must not be added up.
        counts = self._latest_cluster.regions.counts
        short_counts = [counts[check] for check in ("miss-peer", "down-peer") if check in counts]
        short_counts += _list_lost_peer_counts(self._latest_cluster)
        return RunEffects(
            stores=_compare_stores(self._cluster_before, self._cluster_under_fault),
            connections=self._summarize_connection_errors(began),
            secret_lines=secret_lines,
            short_regions=max(short_counts, default=None),
            lost_replicas=_count_lost_replicas(self._cluster_before, self._cluster_under_fault),
        )

    def _summarize_connection_errors(self, began: float) -> tuple[ConnectionErrors, ...]:
        summaries = []
        for key, burst_by_start in self._bursts.items():
            last_burst = burst_by_start[max(burst_by_start)]
            summary = ConnectionErrors(
                *key,
                lines=sum(burst.count for burst in burst_by_start.values()),
                first_s=max(0.0, min(burst_by_start) - began),
                last_s=max(0.0, last_burst.at - began),
            )
            summaries.append(summary)
        return tuple(sorted(summaries, key=lambda errors: errors.first_s))


def _compare_stores(cluster_before: Cluster, cluster_under_fault: Cluster) -> tuple[StoreEffect, ...]:
    with_problems = {problem.component for problem in find_health_problems(cluster_under_fault)}
    effects = []
    for health in evaluate_components(cluster_under_fault, Role.STORE):
        store = cluster_under_fault.stores.get(health.name)
        pd = store.pd if store is not None else None
        has_room = False
        if pd is not None and not is_leaving(pd):
            # A store never holds two replicas of one region.
            has_room = (pd.regions or 0) < (cluster_under_fault.regions.total or 0)
        effects.append(
            StoreEffect(
                store=health.name,
                before=_measure_use(cluster_before.stores.get(health.name)),
                under_fault=_measure_use(None if health.is_unresponsive else store),  # Stale if lost.
                condition=health.condition.value,
                spare=health.well and has_room and health.name not in with_problems,
            )
        )
    return tuple(effects)


def _list_lost_peer_counts(cluster: Cluster) -> list[int]:
    """Return the replica count of each lost store. PD lists those replicas as down only after several minutes."""
    counts = []
    for name, store in cluster.stores.items():
        if store.pd is not None and store.pd.regions and is_unable_to_lead(cluster, name):
            counts.append(store.pd.regions)
    return counts


def _count_lost_replicas(cluster_before: Cluster, cluster_under_fault: Cluster) -> tuple[int, int] | None:
    """Return how many replicas the lost stores held before the fault and at its end.

    Returns None if no store was lost, or if PD has no region count for one of them.
    """
    lost_stores = {h.name for h in evaluate_components(cluster_under_fault, Role.STORE) if h.is_unresponsive}
    counts_before = _list_region_counts(cluster_before, lost_stores)
    counts_under_fault = _list_region_counts(cluster_under_fault, lost_stores)
    if not lost_stores or len(counts_under_fault) != len(lost_stores):
        return None
    return sum(counts_before), sum(counts_under_fault)


def _list_region_counts(cluster: Cluster, names: set[str]) -> list[int]:
    """Return the region count of each of these stores that PD reports on."""
    return [store.pd.regions or 0 for store in cluster.stores.values() if store.name in names and store.pd]


def _measure_use(store: Store | None) -> StoreUse:
    if store is None or store.pd is None:
        return StoreUse()
    free = parse_size(store.pd.available)
    size = parse_size(store.pd.capacity)
    disk = 100 * (1 - free / size) if free is not None and size else None
    return StoreUse(store.pd.leaders, measure_store_cpu(store), disk)
