"""Checks whether a run's measurements are reliable: the load was stable and monitoring was not degraded."""

from collections.abc import Sequence
from statistics import median

from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.experiment import Sample
from console.model.health.cluster_level import (
    STARVED_S,
    UNKNOWN_STATE,
    describe_console_delay,
    find_reasons,
    is_console_starved,
    is_unobservable,
)
from console.monitor.impact.reference_rates import find_target_rate
from console.monitor.impact.thresholds import MAX_RATE_RATIO, MIN_BASELINE_SAMPLES


def describe_drift(samples: Sequence[Sample]) -> str | None:
    """Describe a significant throughput change between the first and last samples, or return None."""
    rates = [sample.ops for sample in samples if sample.ops is not None]
    if not rates:
        return None
    earlier_rate = median(rates[:MIN_BASELINE_SAMPLES])
    later_rate = median(rates[-MIN_BASELINE_SAMPLES:])
    if max(earlier_rate, later_rate) <= MAX_RATE_RATIO * min(earlier_rate, later_rate):
        return None
    return f"throughput went from {earlier_rate:,.0f} to {later_rate:,.0f} ops/s"


def describe_catch_up(samples: Sequence[Sample], load: Workload) -> str | None:
    """Describe a client that is running well above its normal rate, or return None.

    After a stall, go-ycsb runs unthrottled until it has caught up, which can look like a steady state for a long time.
    """
    baseline = find_target_rate(load)
    rates = [sample.ops for sample in samples if sample.ops is not None]
    if not baseline or not rates:
        return None
    rate = median(rates[:MIN_BASELINE_SAMPLES])
    if rate <= MAX_RATE_RATIO * baseline:
        return None
    return f"throughput is {rate:,.0f} ops/s (baseline {baseline:,.0f})"


def describe_unreliable_monitoring(cluster: Cluster) -> str:
    """Return why the console's view of the cluster is currently unreliable, or an empty string."""
    if is_console_starved(cluster):
        return describe_console_delay(cluster)
    if is_unobservable(cluster):
        reasons = [reason.text for reason in find_reasons(cluster, ()) if reason.kind == UNKNOWN_STATE]
        return reasons[0]
    return ""


def describe_blindness(samples: Sequence[Sample]) -> str | None:
    """Describe how long and why monitoring was degraded during a run, or return None if it was only brief."""
    seconds = 0.0
    for index in range(1, len(samples)):
        gap_s = samples[index].t - samples[index - 1].t
        # After a stall, the console may take one sample before it detects its own delay.
        was_stalled = gap_s >= STARVED_S and any(sample.bad_sight for sample in samples[index : index + 2])
        if samples[index].bad_sight or was_stalled:
            seconds += gap_s
    if seconds < STARVED_S:
        return None
    reasons = [sample.bad_sight for sample in samples if sample.bad_sight]
    return f"monitoring was degraded for {seconds:.0f}s ({reasons[0]})"


def list_lost_majorities(samples: Sequence[Sample], baseline: Sequence[Sample]) -> list[str]:
    """Return reasons to reject a recovery even if the client metrics are normal.

    These are degraded monitoring, and half or more of the stores or PD members being unhealthy.
    """
    reasons = []
    for sample in samples:
        if sample.bad_sight:
            reasons.append(sample.bad_sight)
            break

    for field, label in (("stores", "stores"), ("members", "PD members")):
        baseline_count = max((getattr(sample, field) or 0 for sample in baseline), default=0)
        counts = [getattr(sample, field) for sample in samples]
        lowest_count = min((count for count in counts if count is not None), default=None)
        if baseline_count and lowest_count is not None and 2 * lowest_count <= baseline_count:
            reasons.append(f"only {lowest_count} of {baseline_count} {label} are healthy")
    return reasons
