"""Measures how long a run served less than half of its baseline, or nothing at all, and the operations lost."""

from __future__ import annotations

import math
from collections.abc import Sequence
from itertools import pairwise

from msgspec import Struct

from console.model.client_stats import MIN_STALL_S, measure_load_stall
from console.model.cluster import Interval
from console.model.experiment import Sample
from console.model.run_behaviour import format_number

from . import criteria

MAX_LOW_SHARE = 0.5  # of the baseline
MIN_OUTAGE_S = 1.0  # samples are too coarse for a shorter outage


class RunOutage(Struct, frozen=True):
    """Seconds without any operation, seconds below half of the baseline (including those), and the operations lost
    against the baseline in that time.
    """

    none_s: float
    low_s: float
    lost: float
    baseline: float  # operations/s before the injection
    longest_s: float = 0.0  # the longest outage, from its first second to its last
    longest_gap_s: float = 0.0  # the longest time without any operation
    is_by_reads: bool = False  # it is a stall of the console's own reads, and nobody counted operations


def measure_outage(samples: Sequence[Sample]) -> RunOutage | None:
    """Return the outage from the injection until the end of the recovery, by the best source; None if none can tell."""
    if not criteria.is_load_heard(samples) and (stall := _measure_read_stall(samples)) is not None:
        return stall
    before = criteria.measure_baseline(samples)
    if not before or not criteria.is_counted_by_client(samples):
        return None
    none = low = lost_ops = gap = longest_gap = 0.0
    intervals = list[Interval]()
    for a, b in pairwise(s for s in samples if s.phase != "baseline" and s.ops is not None):
        ops = a.ops or 0.0
        seconds = b.t - a.t
        gap = gap + seconds if ops == 0 else 0.0
        longest_gap = max(longest_gap, gap)
        intervals.append(Interval(b.t, seconds, round(ops * seconds), ops, mean_us=None, errors=0, p99_us=None))
        if ops < MAX_LOW_SHARE * before:
            low = low + seconds
            lost_ops = lost_ops + (before - ops) * seconds
            none += seconds if ops == 0 else 0.0
    return RunOutage(
        none_s=none,
        low_s=low,
        lost=lost_ops,
        baseline=before,
        longest_s=measure_load_stall(intervals, before).longest_s,
        longest_gap_s=longest_gap,
    )


def _measure_read_stall(samples: Sequence[Sample]) -> RunOutage | None:
    """Return the stall of the console's own reads; None if they had none. Each sample has the length of it so far."""
    lengths = list[float]()
    stalled_until = -math.inf
    for sample in samples:
        if sample.phase == "baseline" or not sample.stalled_s:
            continue
        is_same_outage = sample.t - sample.stalled_s < stalled_until  # it began before the last one was sampled
        if is_same_outage:
            lengths[-1] = max(lengths[-1], sample.stalled_s)
        else:
            lengths.append(sample.stalled_s)
        stalled_until = sample.t
    if not lengths:
        return None
    return RunOutage(
        none_s=sum(lengths),
        low_s=sum(lengths),
        lost=0.0,
        baseline=0.0,
        longest_s=max(lengths),
        longest_gap_s=max(lengths),
        is_by_reads=True,
    )


def find_outage(samples: Sequence[Sample]) -> RunOutage | None:
    """Return the outage of a run; None if its throughput never fell below half of the baseline."""
    outage = measure_outage(samples)
    return outage if outage is not None and outage.low_s >= MIN_OUTAGE_S else None


def summarize_outage(samples: Sequence[Sample]) -> tuple[float | None, str]:
    """Return the seconds of the longest outage, None if it was not measured, and the sentence that stands beside the
    verdict. The sentence is empty if nothing was injected, or if throughput stayed above half of the baseline."""
    later_ops = [s.ops for s in samples if s.phase != "baseline"]
    outage = measure_outage(samples)
    if outage is None or (all(ops is None for ops in later_ops) and not outage.is_by_reads):
        return None, _describe_unmeasured(samples) if later_ops else ""
    message = ""
    if outage.longest_s - outage.longest_gap_s > MIN_STALL_S:
        message = f"The longest outage lasted {outage.longest_s:.0f}s"
        if outage.longest_gap_s >= MIN_OUTAGE_S:
            message += f"; the longest full stall lasted {outage.longest_gap_s:.0f}s"
    elif outage.longest_s >= MIN_OUTAGE_S:
        total = f" ({outage.none_s:.0f}s in total)" if round(outage.none_s) > round(outage.longest_s) else ""
        subject = "Read probes stalled" if outage.is_by_reads else "Clients stalled"
        message = f"{subject} for {outage.longest_s:.0f}s{total}"
        if outage.low_s > 2 * outage.none_s:
            message += f"; throughput was below 50% of baseline for {outage.low_s:.0f}s"
    elif outage.low_s >= MIN_OUTAGE_S:
        message = f"Throughput was below 50% of baseline for {outage.low_s:.0f}s"
    return round(outage.longest_s, 1), message


def _describe_unmeasured(samples: Sequence[Sample]) -> str:
    if any(s.stalled_s is not None for s in samples if s.phase == "fault"):
        return "Read probes did not stall; other clients were not measured"
    if criteria.is_counted_by_client(samples):
        return "Throughput was not measured, so an outage would go undetected"
    return "Client impact was not measured: server-side counters can miss an outage"


def describe_outage(samples: Sequence[Sample]) -> list[str]:
    """Return one line about the outage in a list, or an empty list."""
    outage = find_outage(samples)
    if outage is None:
        return []
    if outage.is_by_reads:
        return [f"read probes stalled for {outage.none_s:.0f}s; client operations were not counted"]
    cost = (
        f"about {format_number(float(round(outage.lost)))} missed operations against a baseline of "
        f"{format_number(outage.baseline)} ops/s"
    )
    if outage.none_s >= MIN_OUTAGE_S:
        detail = f", with {outage.low_s:.0f}s in total below 50% of baseline" if outage.low_s > outage.none_s else ""
        return [f"clients stalled for {outage.none_s:.0f}s (0 ops/s){detail}: {cost}"]
    return [f"throughput was below 50% of baseline for {outage.low_s:.0f}s: {cost}"]
