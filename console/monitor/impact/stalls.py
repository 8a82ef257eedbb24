"""Detection of stalls, which are periods in which clients completed almost no operations.

Sample boundaries rarely coincide with a stall, so its start and end are estimated from the missing operations. For
example, 5s samples at 100%, 60%, 0%, 20% and 100% of the baseline are missing 2s, 5s and 4s of work, which gives a
stall of 11s.

A sample's `share` is its fraction of the baseline throughput. A sample is *low* below `STALL_SHARE`. A *gap* is a
period at or below `GAP_SHARE`, in which clients count as not served at all. It does not mean missing data.
"""

from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from itertools import accumulate, pairwise
from operator import attrgetter

from msgspec import Struct

from console.model.application import Period
from console.model.impact_periods import ImpactType, measure_overlap
from console.util.structs import replace

from .baseline import RatedSample
from .thresholds import (
    DEGRADED_SHARE,
    GAP_SHARE,
    HOLD_S,
    MAX_BRIDGED_S,
    MAX_TRICKLE_S,
    MIN_COARSE_SAMPLE_S,
    MIN_MISSED_OPERATIONS,
    MIN_MISSED_S,
    MIN_RESUMED_S,
    OUTAGE_S,
    STALL_SHARE,
)

Samples = Sequence[RatedSample]


class Stall(Struct, frozen=True):
    """One outage. It can contain several gaps, separated by brief recoveries."""

    span: Period
    gaps: tuple[Period, ...]
    served: tuple[Period, ...] = ()  # those recoveries
    is_start_unknown: bool = False


def find_stalls(samples: Samples, probe_stalls: Sequence[Period]) -> list[Stall]:
    """Return the stalls in consecutive samples, oldest first, including those that may be noise.

    Args:
        probe_stalls: The periods in which probes were not served. They locate stalls that are shorter than a sample.
    """
    stalls = list[Stall]()
    previous = range(0)  # indexes of the previous run of low samples, if it included a gap
    for low in _list_low_runs(samples):
        gaps = _list_gaps(samples[low.start : low.stop])
        span = _estimate_span(samples, low)
        between = samples[previous.stop : low.start]
        if previous and not _has_resumed(between, is_gap_next=bool(gaps)):  # extend the previous stall
            last = stalls[-1]
            served = (*last.served, *_list_served(between))
            stalls[-1] = Stall(Period(last.span.began, span.ended), (*last.gaps, *gaps), served)
        elif gaps or _is_brief_dip(samples, low):
            stalls.append(Stall(span, gaps))
        previous = low if gaps else range(0)

    for probe_stall in probe_stalls:
        if not any(measure_overlap(stall.span, probe_stall) for stall in stalls):
            stalls += _find_hidden_stall(samples, probe_stall)

    return sorted(stalls, key=lambda stall: stall.span)


def bridge_stalls(runs: Sequence[Samples], restarts: Sequence[float]) -> list[Samples]:
    """Join each run that ends in a stall to the next one, because only observed success ends a stall.

    An empty sample fills the time between them. Runs stay apart if the load tool was down, since it sent no requests.
    """
    joined = list(runs[:1])
    for earlier, later in pairwise(runs):
        began = earlier[-1].ended
        ended = later[0].began
        was_restarted = any(began <= t < later[0].ended for t in restarts)
        if was_restarted or ended - began > MAX_BRIDGED_S or not _is_stall_open(joined[-1], later[0]):
            joined.append(later)
            continue
        filler = replace(earlier[-1], began=began, ended=ended, ops=0.0, share=0.0, errors=0, error_codes=())
        joined[-1] = [*joined[-1], filler, *later]
    return joined


def _is_stall_open(run: Samples, following: RatedSample) -> bool:
    if run[-1].share >= STALL_SHARE:
        return False
    if _is_gap(run[-1]) and _is_gap(following):
        return True
    return any(each.span.ended >= run[-1].ended and is_significant(each, run) for each in find_stalls(run, ()))


def select_overlapping(samples: Samples, span: Period) -> Samples:
    """Return the part of a run that overlaps the span."""
    start = bisect_right(samples, span.began, key=attrgetter("ended"))
    return samples[start : bisect_left(samples, span.ended, key=attrgetter("began"))]


def select_inside(samples: Samples, span: Period) -> Samples:
    """Return the part of a run that lies entirely within the span."""
    start = bisect_left(samples, span.began, key=attrgetter("began"))
    return samples[start : bisect_right(samples, span.ended, key=attrgetter("ended"))]


def _is_gap(sample: RatedSample) -> bool:
    return sample.share <= GAP_SHARE or (sample.settled_as is ImpactType.STALLED and sample.share < STALL_SHARE)


def find_runs(indexes: Iterable[int]) -> Iterator[range]:
    """Group ascending indexes into ranges of consecutive ones."""
    start = stop = 0
    for index in indexes:
        if index != stop:
            if start < stop:
                yield range(start, stop)
            start = index
        stop = index + 1
    if start < stop:
        yield range(start, stop)


def _list_low_runs(samples: Samples) -> Iterator[range]:
    """Yield the index ranges of consecutive samples whose throughput is below `STALL_SHARE` of the baseline.

    Stretches in which throughput stays above `GAP_SHARE` for longer than `MAX_TRICKLE_S` are excluded, because clients
    were still being served. After a lasting gap, however, only reaching `STALL_SHARE` ends the stall.
    """
    for low in find_runs(index for index, sample in enumerate(samples) if sample.share < STALL_SHARE):
        start = low.start
        for trickle in find_runs(index for index in low if not _is_gap(samples[index])):
            if len(trickle) > 1 and samples[trickle[-1]].ended - samples[trickle[0]].began > MAX_TRICKLE_S:
                if any(gap.seconds >= HOLD_S for gap in _list_gaps(samples[start : trickle.start])):
                    break
                if start < trickle.start:
                    yield range(start, trickle.start)
                start = trickle.stop
        if start < low.stop:
            yield range(start, low.stop)


def _list_gaps(samples: Samples) -> tuple[Period, ...]:
    runs = find_runs(index for index, sample in enumerate(samples) if _is_gap(sample))
    return tuple(Period(samples[run[0]].began, samples[run[-1]].ended) for run in runs)


def _list_served(samples: Samples) -> Iterator[Period]:
    """Yield the time in which clients were served. A coarse sample also includes a part of the stall."""
    for sample in samples:
        if sample.seconds >= MIN_COARSE_SAMPLE_S:
            yield Period(sample.began + sample.missed_s, sample.ended)
        elif sample.share >= STALL_SHARE:
            yield Period(sample.began, sample.ended)


def _has_resumed(samples: Samples, *, is_gap_next: bool) -> bool:
    """Return whether these samples separate a stall from the low samples that follow them."""
    if not is_gap_next and sum(sample.seconds for sample in samples) >= HOLD_S:
        return True  # a dip in the slow tail
    return any(work_s >= MIN_RESUMED_S for work_s in accumulate(each.seconds - each.missed_s for each in samples))


def _is_brief_dip(samples: Samples, low: range) -> bool:
    """Return whether throughput was normal just before and after the low samples.

    Such a dip suggests a complete stall that was too short to fill a whole sample.
    """
    before = samples[max(0, low.start - 2) : low.start]
    after = samples[low.stop : low.stop + 2]
    was_normal_before = any(sample.share > DEGRADED_SHARE for sample in before)
    is_normal_after = any(sample.share > DEGRADED_SHARE for sample in after)
    return was_normal_before and is_normal_after


def _estimate_span(samples: Samples, low: range) -> Period:
    """Estimate the start and end of a stall from a run of low-throughput samples.

    The period from the first gap to the last is extended on each side by the missed work in the adjacent samples.
    """
    gap_indexes = [index for index in low if _is_gap(samples[index])]
    if gap_indexes:
        first = gap_indexes[0]
        last = gap_indexes[-1]
        began = samples[first].began
    else:  # without a gap, place the missed work at the end of the lowest sample
        first = min(low, key=lambda index: samples[index].share)
        last = first
        began = samples[first].ended - samples[first].missed_s

    before = samples[max(0, low.start - 2) : low.start]
    began -= sum(sample.missed_s for sample in samples[low.start : first])
    lead_s = measure_edge(list(reversed(before)))
    began -= lead_s
    if low.stop == len(samples):  # the stall is ongoing
        return Period(began, samples[-1].ended)

    after = samples[low.stop : low.stop + 2]
    final = samples[low[-1]]
    if samples[last].is_in_outage and 0 < final.ended - samples[last].ended <= HOLD_S:
        return Period(began, samples[last].ended + samples[last + 1].missed_s)  # An outage ends with its first success.
    ended = final.ended if last == low[-1] else final.began + final.missed_s
    tail_s = measure_edge(after)
    if not gap_indexes and len(low) == 1:  # A stall across both edges would have left this sample empty.
        return Period(began, ended) if lead_s >= tail_s else Period(began + lead_s, ended + tail_s)
    return Period(began, ended + tail_s)


def measure_edge(outward: Samples) -> float:
    """Estimate the stalled seconds in the sample next to a stall by comparing it with the sample beyond it.

    `outward` holds up to two samples, starting with the one next to the stall.
    """
    if not outward:
        return 0.0
    edge = outward[0]
    if edge.baseline.ops is None and len(outward) > 1 and outward[1].ops:
        return edge.seconds * max(0.0, 1 - edge.ops / outward[1].ops)
    level = min(1.0, outward[1].share) if len(outward) > 1 else 1.0
    if level <= max(edge.share, STALL_SHARE):
        return 0.0
    return edge.seconds * (1 - edge.share / level)


def _find_hidden_stall(samples: Samples, probe_stall: Period) -> list[Stall]:
    """Return a stall that the read probes detected, but that was too short to fill a whole traffic sample.

    The result is empty unless the traffic confirms the stall: at the baseline rate, the missing operations must account
    for at least half of its duration.
    """
    overlapping = select_overlapping(samples, probe_stall)
    if not overlapping or any(sample.seconds < MIN_COARSE_SAMPLE_S for sample in overlapping):
        return []
    missed_s = sum(sample.missed_s for sample in overlapping)
    if missed_s < probe_stall.seconds / 2:
        return []
    began = max(probe_stall.began, overlapping[0].began)  # Probes can stall before the first sample.
    ended = min(began + missed_s, overlapping[-1].ended)
    return [Stall(Period(ended - missed_s, ended), gaps=())]


def is_significant(stall: Stall, samples: Samples) -> bool:
    """Return whether a stall is too long for a chance gap between the client's requests."""
    seconds = stall.span.seconds
    if seconds <= MIN_MISSED_S:
        return False
    baseline = select_overlapping(samples, stall.span)[0].baseline
    if baseline.ops is None or seconds >= OUTAGE_S:
        return True
    return baseline.ops * seconds >= MIN_MISSED_OPERATIONS * (baseline.dispersion if baseline.has_lulls else 1.0)
