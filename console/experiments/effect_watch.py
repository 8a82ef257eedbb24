"""Follows a cluster through a run, for the effects on its stores and on the clients' connections."""

from __future__ import annotations

from collections import defaultdict

from console.model.cluster import ClientComplaint, Cluster, Store
from console.model.component import Role
from console.model.component_health import Condition, judge_components
from console.model.experiment import ConnectionErrors, RunEffects, StoreEffect, StoreUse
from console.model.measures import measure_store_cpu
from console.model.quantity import parse_size
from console.model.standing_trouble import find_troubles, is_leaving
from console.model.vocabulary import Complaint


class EffectWatch:
    """The cluster right before the fault, at the end of the fault and now, and the client's errors in between."""

    def __init__(self) -> None:
        self._before = self._under_fault = self._latest = Cluster()
        # A cluster holds only the newest burst of errors, so the earlier ones are kept here, by their start.
        self._bursts = defaultdict[tuple[str, Complaint], dict[float, ClientComplaint]](dict)

    def add_cluster(self, cluster: Cluster, *, injected: bool, reverted: bool) -> None:
        """Add the cluster of one sample."""
        self._latest = cluster
        if not injected:
            self._before = cluster
            return
        if not reverted:
            self._under_fault = cluster
        for key, burst in cluster.workload.complaints.items():
            if burst.at > self._before.t:
                self._bursts[key][burst.first] = burst

    def summarize_effects(self, began: float) -> RunEffects:
        """Return the effects so far. `began`: the time of the first injection."""
        load, counts = self._latest.workload, self._latest.regions.counts
        is_log_read = load.last_line is not None and load.last_line > self._before.t
        connections = (
            ConnectionErrors(
                *key,
                lines=sum(burst.count for burst in bursts.values()),
                first_s=max(0.0, min(bursts) - began),
                last_s=max(0.0, bursts[max(bursts)].at - began),
            )
            for key, bursts in self._bursts.items()
        )
        return RunEffects(
            stores=_compare_stores(self._before, self._under_fault),
            connections=tuple(sorted(connections, key=lambda errors: errors.first_s)),
            secret_lines=load.secret_lines - self._before.workload.secret_lines if is_log_read else None,
            # A region can be in both of PD's lists.
            short_regions=max((counts[check] for check in ("miss-peer", "down-peer") if check in counts), default=None),
        )


def _compare_stores(before: Cluster, under_fault: Cluster) -> tuple[StoreEffect, ...]:
    troubled, effects = {trouble.component for trouble in find_troubles(under_fault)}, []
    for health in judge_components(under_fault, Role.STORE):
        store = under_fault.stores.get(health.name)
        pd = store.pd if store is not None else None
        # A store never holds two replicas of one region.
        has_room = pd is not None and (pd.regions or 0) < (under_fault.regions.total or 0) and not is_leaving(pd)
        effects.append(
            StoreEffect(
                store=health.name,
                before=_measure_use(before.stores.get(health.name)),
                under_fault=_measure_use(None if health.condition is Condition.LOST else store),  # its figures are old
                condition=health.condition.value,
                spare=health.well and has_room and health.name not in troubled,
            )
        )
    return tuple(effects)


def _measure_use(store: Store | None) -> StoreUse:
    if store is None or store.pd is None:
        return StoreUse()
    free, size = parse_size(store.pd.available), parse_size(store.pd.capacity)
    disk = 100 * (1 - free / size) if free is not None and size else None
    return StoreUse(store.pd.leaders, measure_store_cpu(store), disk)
