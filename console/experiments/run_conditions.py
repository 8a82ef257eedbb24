"""Whether the measurements of a run can be trusted: the load had settled, and the console could see."""

from __future__ import annotations

from collections.abc import Sequence
from statistics import median

from console.model.cluster import Cluster, Workload
from console.model.experiment import Sample
from console.model.health.cluster_level import (
    STARVED_S,
    UNKNOWN_STATE,
    describe_console_delay,
    find_reasons,
    is_console_starved,
    is_unobservable,
)
from console.util.finite_number import parse_int

EDGE_SAMPLES = 3  # the fewest whose median is not one odd second
MAX_RATE_RATIO = 1.25  # between two rates that count as the same


def describe_drift(samples: Sequence[Sample]) -> str | None:
    """Return how the throughput changed from the first of these samples to the last, if it did."""
    rates = [sample.ops for sample in samples if sample.ops is not None]
    if not rates:
        return None
    earlier_rate = median(rates[:EDGE_SAMPLES])
    later_rate = median(rates[-EDGE_SAMPLES:])
    if max(earlier_rate, later_rate) <= MAX_RATE_RATIO * min(earlier_rate, later_rate):
        return None
    return f"throughput went from {earlier_rate:,.0f} to {later_rate:,.0f} ops/s"


def describe_catch_up(samples: Sequence[Sample], load: Workload) -> str | None:
    """Return how far a client was above its usual rate.

    After a stall go-ycsb runs flat out until it has caught up, which can look steady for a long time.
    """
    baseline = _find_baseline_rate(load)
    rates = [sample.ops for sample in samples if sample.ops is not None]
    if not baseline or not rates:
        return None
    rate = median(rates[:EDGE_SAMPLES])
    if rate <= MAX_RATE_RATIO * baseline:
        return None
    return f"throughput is {rate:,.0f} ops/s (baseline {baseline:,.0f})"


def _find_baseline_rate(load: Workload) -> float | None:
    """Return the client's target. Where its first lines were not heard, the average of its run stands in."""
    if load.by_stores:
        return None
    if load.properties:
        return parse_int(load.properties.get("target", ""))
    counters = load.counters
    return counters.count / counters.takes_s if counters.count and counters.takes_s else None


def describe_bad_sight(cluster: Cluster) -> str:
    """Return why the console's view of the cluster cannot be trusted now; empty if it can."""
    if is_console_starved(cluster):
        return describe_console_delay(cluster)
    if is_unobservable(cluster):
        return next(reason.text for reason in find_reasons(cluster, ()) if reason.kind == UNKNOWN_STATE)
    return ""


def describe_blindness(samples: Sequence[Sample]) -> str | None:
    """Return for how long and why the console saw badly during a run, unless that was only a moment."""
    seconds = 0.0
    for index in range(1, len(samples)):
        gap_s = samples[index].t - samples[index - 1].t
        # A console that stood still may take one sample before it learns of its own delay.
        stood_still = gap_s >= STARVED_S and any(sample.bad_sight for sample in samples[index : index + 2])
        if samples[index].bad_sight or stood_still:
            seconds += gap_s
    if seconds < STARVED_S:
        return None
    reason = next(sample.bad_sight for sample in samples if sample.bad_sight)
    return f"monitoring was degraded for {seconds:.0f}s ({reason})"


def list_lost_majorities(samples: Sequence[Sample], baseline: Sequence[Sample]) -> list[str]:
    """Return why samples are no recovery, whatever the clients do: they were not seen, or most servers are not well."""
    reasons = [sample.bad_sight for sample in samples if sample.bad_sight][:1]
    for field, words in (("stores", "stores"), ("members", "PD members")):
        before = max((getattr(sample, field) or 0 for sample in baseline), default=0)
        counts = [count for sample in samples if (count := getattr(sample, field)) is not None]
        if before and counts and 2 * min(counts) <= before:
            reasons.append(f"only {min(counts)} of {before} {words} are healthy")
    return reasons
