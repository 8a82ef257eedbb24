"""Helpers that build clusters from client samples and measure their client impact."""

import math
from collections.abc import Sequence
from typing import NamedTuple

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.clients.reads import READER
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.observation import Observation
from console.monitor.impact.attribution import summarize_span
from console.monitor.state import fold
from tests.support.builders import build_traffic
from tests.support.impact import measure_impact

FAULT_AT = 30  # `build_cluster` generates a steady baseline until this time
DURING_FAULT = (Period(FAULT_AT, math.inf),)


def build_cluster(
    percents: Sequence[float],
    *,
    seconds: int = 1,
    calm_ops: float = 100,
    latencies_ms: Sequence[float] = (),
    errors: Sequence[int] = (),
    **load,
) -> Cluster:
    """Return a cluster whose client runs at `calm_ops` and 1ms until `FAULT_AT`, then follows the given samples."""
    calm = FAULT_AT // seconds
    rates = [*[calm_ops] * calm, *percents]
    latencies = [*[1.0] * calm, *(latencies_ms or [1.0] * len(percents))]
    failures = [*[0] * calm, *(errors or [0] * len(percents))]
    intervals = tuple(
        build_traffic(
            t=number * seconds, seconds=seconds, count=round(ops * seconds), ops=ops, mean_us=1000 * ms, errors=failed
        )
        for number, (ops, ms, failed) in enumerate(zip(rates, latencies, failures, strict=True), start=1)
    )
    return Cluster(t=intervals[-1].t, workload=Workload(intervals, **load))


class RelativePeriod(NamedTuple):
    type: str
    after_s: float  # start time, relative to `FAULT_AT`
    seconds: float


def list_periods(impact: ClientImpact) -> list[RelativePeriod]:
    return [
        RelativePeriod(period.type.value, round(period.began - FAULT_AT, 1), round(period.seconds, 1))
        for period in impact.periods
    ]


def summarize(cluster: Cluster, began: float = FAULT_AT, ended: float | None = None) -> ImpactSummary:
    """Return the impact summary for a fault that is active from `began` to `ended`."""
    return summarize_span(measure_impact(cluster, (Period(began, ended or math.inf),)), began, ended)


def fold_rounds(rounds: dict[int, dict], cluster: Cluster | None = None) -> Cluster:
    """Fold read probe rounds into a cluster. `rounds` maps each time to the fields that differ from a healthy round."""
    cluster = cluster or Cluster()
    for t, fields in rounds.items():
        data = {"seconds": 1.0, "regions": 9, "served": [[1, 2.0]], **fields}
        cluster = fold(cluster, Observation(t, READER, "round", data))
    return cluster


def build_stall(first: int, last: int) -> dict[int, dict]:
    """Return stalled rounds for seconds `first` through `last`, as input for `fold_rounds`."""
    return {t: {"stalled": [1, 1, 1], "waited_s": t - first + 1} for t in range(first, last + 1)}
