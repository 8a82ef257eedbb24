"""Calculates the periodically updated gauges in a store's `/metrics`."""

from collections import Counter
from typing import Protocol

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import ClusterSpec, SimKernel

from .disk import Disk
from .numbers import StoreCounters
from .region import Region

GAUGE_PERIOD_S = 10.0  # docs/facts/tikv.md 3.2: region_count and leader_missing every 10 s
SIZE_PERIOD_S = 60.0  # store size gauges are updated every 60s
MAX_COUNTED_REGIONS = 2000  # in larger clusters, use PD's region count instead of counting


class RaftGroups(Protocol):
    """The Raft state that a store needs to read."""

    kernel: SimKernel
    regions: dict[int, Region]
    leaders: Counter[int]


class GaugedStore(Protocol):
    """The store attributes needed to calculate its gauges."""

    id: int
    container: SimContainer
    disk: Disk
    counters: StoreCounters


def write_gauges(node: GaugedStore, raft: RaftGroups, pd_regions: int, spec: ClusterSpec, now: float) -> None:
    """Update a store's gauges. Called every 10s.

    Args:
        pd_regions: The store's region count according to PD.
    """
    counters = node.counters
    counters.gauges = _collect_gauges(node, raft, pd_regions, spec)
    if not counters.sizes or now - counters.sizes["at"] >= SIZE_PERIOD_S - 0.5:
        counters.sizes = _collect_sizes(node.disk, now)


def _collect_gauges(node: GaugedStore, raft: RaftGroups, pd_regions: int, spec: ClusterSpec) -> dict[str, float]:
    own_regions = []
    if len(raft.regions) <= MAX_COUNTED_REGIONS:
        own_regions = [region for region in raft.regions.values() if node.id in region.peers]
    now = raft.kernel.now
    leaderless_count = sum(1 for region in own_regions if not region.leader)
    hibernated_count = sum(1 for region in own_regions if region.healthy and not region.is_awake(now))
    return {
        "leader": float(max(0, raft.leaders[node.id])),
        "region": float(len(own_regions) or pd_regions),
        "leader_missing": float(leaderless_count),
        "cores": node.container.limits.calculate_cores(spec.host_cores),
        "memory_quota": float(node.container.limits.memory or spec.host_memory),
        "awake": float(len(own_regions) - hibernated_count),
        "hibernated": float(hibernated_count),
    }


def _collect_sizes(disk: Disk, now: float) -> dict[str, float]:
    return {
        "at": now,
        "capacity": float(disk.capacity),
        "available": float(disk.available),
        "used": float(disk.data),
    }
