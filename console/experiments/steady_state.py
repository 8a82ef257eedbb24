"""Samples every measure of the cluster, and checks whether samples keep to the steady-state limits."""

from __future__ import annotations

from collections.abc import Sequence

from console.model import measures
from console.model.cluster import Cluster
from console.model.experiment import Sample, SteadyStateLimits
from console.model.incident import Incident
from console.model.region_health import hash_placement


def take_sample(cluster: Cluster, t: float, phase: str, incidents: Sequence[Incident], level: str) -> Sample:
    """Return the present measurements of the cluster."""
    stores, members = measures.measure_cluster("stores", cluster), measures.measure_cluster("members", cluster)
    names = {c for i in incidents if i.ended is None for c in i.components}
    return Sample(
        t=t,
        phase=phase,
        ops=measures.measure_cluster("throughput", cluster),
        latency_ms=measures.measure_cluster("latency", cluster),
        errors_percent=measures.measure_cluster("errors", cluster),
        coverage_percent=measures.measure_cluster("coverage", cluster),
        stores=None if stores is None else int(stores),
        members=None if members is None else int(members),
        level=level,
        deviating=tuple(sorted(names)),
        rebalance_percent=measures.measure_cluster("rebalance", cluster),
        moving_s=measures.measure_cluster("moving", cluster),
        cpu_percent=measures.measure_cluster("cpu", cluster),
        placement=hash_placement(cluster),
        outdated_percent=measures.measure_outdated_coverage(cluster),
    )


def list_deviations(samples: Sequence[Sample], limits: SteadyStateLimits) -> list[str]:
    """Return why these samples are not a steady state, a message each; empty if they are. A measure without any value
    is one of the reasons: without a baseline there is no experiment."""
    why = [sentence for m in measures.SAMPLED_MEASURES if (sentence := m.describe_deviation(samples, limits))]
    open_ones = sorted({c for s in samples[-1:] for c in s.deviating})
    return [*why, f"an incident is open: {', '.join(open_ones)}"] if open_ones else why
