"""Throughput baselines for decisions at one point in time, in operations per second.

Success criteria and revert verification compare against these. `baseline.py` computes the moving
baseline with which samples are classified.
"""

from collections.abc import Sequence
from statistics import median

from console.model.application import Period
from console.model.clients.workload import TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.experiment import Sample
from console.util.finite_number import parse_int

from .thresholds import (
    BASELINE_INTERVALS,
    MAX_STUCK_SHARE,
    MIN_BASELINE_INTERVALS,
    MIN_BASELINE_S,
    RELEARN_S,
)


def list_load_changes(cluster: Cluster) -> tuple[float, ...]:
    """Return when each data check began to create its keys, and when it began to send requests, oldest first."""
    times = []
    for check in filter(None, (*cluster.earlier_checks, cluster.consistency)):
        if check.launched is not None:
            times.append(check.launched)
        if check.recorded is not None:
            times.append(check.recorded[0])
    return tuple(sorted(times))


def is_check_in_baseline(cluster: Cluster) -> bool:
    """Return whether the data check, if one is running, has run for long enough to be part of a baseline."""
    check = cluster.consistency
    if check is None or not check.is_running:
        return True
    return check.recorded is not None and cluster.t - check.recorded[0] >= RELEARN_S


def select_baseline(
    samples: Sequence[TrafficSample], window: Period, load_changes: Sequence[float]
) -> list[TrafficSample]:
    """Return the samples in the window. Those from before the last load change are used only if no later one exists."""
    inside = [sample for sample in samples if window.began < sample.t <= window.ended]
    changed = max((t for t in load_changes if t <= window.ended - MIN_BASELINE_S), default=window.began)
    return [sample for sample in inside if sample.t > changed] or inside


def measure_baseline_before(load: Workload, t: float) -> float | None:
    """Return the client's median throughput before time `t`, or None if there are too few samples."""
    rates = [interval.ops for interval in load.intervals if interval.t < t][-BASELINE_INTERVALS:]
    return median(rates) if len(rates) >= MIN_BASELINE_INTERVALS else None


def measure_run_baseline(samples: Sequence[Sample]) -> float | None:
    """Return the median throughput in an experiment's baseline phase."""
    rates = [sample.ops for sample in samples if sample.phase == "baseline" and sample.ops is not None]
    return median(rates) if rates else None


def find_target_rate(load: Workload) -> float | None:
    """Return the client's target rate. If its startup output was missed, use its average rate instead."""
    if load.by_stores:
        return None
    if load.properties:
        return parse_int(load.properties.get("target", ""))
    return _calculate_average(load)


def limit_to_average(rate: float, load: Workload) -> float:
    """Cap a rate at the run's average, because a rate-limited client exceeds its target while catching up."""
    average = _calculate_average(load)
    return rate if average is None else min(rate, average)


def choose_recovery_rate(current: float, average: float) -> float:
    """Return the client's current rate, or the run's average if the client is stuck or catching up."""
    is_stuck = current < MAX_STUCK_SHARE * average
    return average if is_stuck else min(current, average)


def _calculate_average(load: Workload) -> float | None:
    counters = load.counters
    return counters.count / counters.takes_s if counters.count and counters.takes_s > 0 else None
