"""Classifies the samples of any source into periods of client impact."""

from collections.abc import Callable, Iterator, Sequence
from itertools import accumulate, dropwhile, pairwise, takewhile
from statistics import median

from console.model.application import Period
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, clip_periods, subtract_periods
from console.model.sql.error_codes import count_errors, sum_error_codes
from console.util.structs import replace

from .apps.app_stalls import find_app_stalls, list_doubtful_silences
from .baseline import RatedSample
from .stalls import Samples, Stall, bridge_stalls, find_stalls, is_significant, select_inside, select_overlapping
from .thresholds import (
    CAUGHT_UP_SHARE,
    DEGRADED_SHARE,
    HIGH_LATENCY_MARGIN_MS,
    HIGH_LATENCY_RATIO,
    HOLD_S,
    MAX_ERROR_GAP_S,
    MIN_MISSED_S,
    MIN_MISSED_SIGMAS,
    MIN_UNEXPLAINED_ERRORS,
    RECOVERED_SHARE,
    UNEXPLAINED_SHARE,
)


def classify_samples(
    samples: Samples, source: Source, probe_stalls: Sequence[Period] = (), restarts: Sequence[float] = ()
) -> list[ImpactPeriod]:
    """Return the periods of impact, oldest first. Periods that have not ended by the last sample are ongoing.

    Args:
        samples: The time between two runs of them is classified as unknown.
        restarts: The times at which the load tool failed.
    """
    periods = list[ImpactPeriod]()
    starts = [index for index, sample in enumerate(samples) if sample.starts_run or not index]
    runs = [samples[start:stop] for start, stop in pairwise([*starts, len(samples)])]
    holes = [Period(earlier[-1].ended, later[0].began) for earlier, later in pairwise(runs)]
    joined = bridge_stalls(runs, restarts)
    for run in joined:
        run_periods = [_mark_unmeasured(period, holes) for period in _classify_run(run, source, probe_stalls)]
        if run is not joined[-1]:
            run_periods = [period.cut_off() for period in run_periods]
        periods += run_periods
    periods += [ImpactPeriod(ImpactType.UNKNOWN, source, *hole) for hole in holes]
    return sorted(periods, key=lambda period: period.began)


def _mark_unmeasured(period: ImpactPeriod, holes: Sequence[Period]) -> ImpactPeriod:
    unmeasured = tuple(clip_periods(holes, period.span))
    gaps = tuple(subtract_periods(period.gaps, unmeasured))
    is_start_unknown = period.is_start_unknown or any(hole.ended == period.began for hole in holes)
    return replace(period, unmeasured=unmeasured, gaps=gaps, is_start_unknown=is_start_unknown)


def _classify_run(samples: Samples, source: Source, probe_stalls: Sequence[Period]) -> list[ImpactPeriod]:
    """Return the impact periods in a series of consecutive samples.

    Stalls take precedence over slowdowns, and both over high latency, so these types never overlap. Periods with errors
    can overlap any type.
    """
    periods = _find_stall_periods(samples, source, probe_stalls)
    periods += _find_slowdowns(samples, source, excluded=periods)
    periods += _find_high_latency(samples, source, excluded=periods)
    periods += _find_failures(samples, source)
    return periods


def _find_stall_periods(samples: Samples, source: Source, probe_stalls: Sequence[Period]) -> list[ImpactPeriod]:
    if source is Source.SQL_APP:
        stalls = [_build_stall_period(stall, source, samples) for stall in find_app_stalls(samples)]
        return stalls + [ImpactPeriod(ImpactType.UNKNOWN, source, *span) for span in list_doubtful_silences(samples)]
    periods = []
    for stall in find_stalls(samples, probe_stalls):
        if is_significant(stall, samples):
            periods.append(_build_stall_period(stall, source, samples))
        elif stall.span.seconds > HOLD_S and select_overlapping(samples, stall.span)[-1].is_in_fault:
            periods.append(ImpactPeriod(ImpactType.UNKNOWN, source, *stall.span))  # too little traffic to tell
    return periods


def _build_stall_period(stall: Stall, source: Source, samples: Samples) -> ImpactPeriod:
    # A probe that passes shows no throughput, so it does not shorten a stall.
    served = () if source in (Source.PROBES, Source.APPLICATION) else stall.served
    period = ImpactPeriod(
        ImpactType.STALLED, source, *stall.span, gaps=stall.gaps, served=served, is_start_unknown=stall.is_start_unknown
    )
    return replace(sum_samples(period, samples), is_ongoing=stall.span.ended >= samples[-1].ended)


def _find_slowdowns(samples: Samples, source: Source, excluded: Sequence[ImpactPeriod]) -> list[ImpactPeriod]:
    now = samples[-1].ended
    periods = []
    for part, limits in _split_around(samples, excluded):
        for group in _list_slow_groups(part, follows_stall=limits.began > samples[0].began):
            # A sample at the edge of a stall belongs to neither period, so extend the slowdown over it.
            began = limits.began if group[0] is part[0] else group[0].began
            ended = limits.ended if group[-1] is part[-1] else group[-1].ended
            period = sum_samples(ImpactPeriod(ImpactType.DEGRADED, source, began, ended), group)
            is_ongoing = limits.ended >= now and now - ended < HOLD_S
            periods.append(replace(period, is_ongoing=is_ongoing))
    return periods


def _list_slow_groups(samples: Samples, *, follows_stall: bool) -> Iterator[Samples]:
    """Yield the samples of each slowdown. The slow tail of a stall counts even if it would be noise on its own."""
    for series in _group_samples(samples, lambda sample: sample.share <= RECOVERED_SHARE, HOLD_S):
        for group in _split_at_catch_ups(series):
            if _is_slowdown(group):
                yield group
            elif follows_stall and group[0] is samples[0]:
                tail = list(takewhile(lambda sample: sample.share <= DEGRADED_SHARE, group))
                if len(tail) > 1:
                    yield tail


def _split_at_catch_ups(samples: Samples) -> Iterator[Samples]:
    """Yield the parts whose mean stays below `CAUGHT_UP_SHARE` of their first baseline.

    If bursts make up for the missed work, the part ends where the most work was missing.
    """
    while samples := list(dropwhile(lambda sample: sample.share > RECOVERED_SHARE, samples)):
        caught_up_ops = CAUGHT_UP_SHARE * (samples[0].baseline.ops or 0.0)
        backlogs = accumulate(sample.seconds * (caught_up_ops - sample.ops) for sample in samples)
        missing = list(takewhile(lambda operations: operations > 0, backlogs))
        if len(missing) == len(samples):
            yield samples
            return
        count = missing.index(max(missing)) + 1 if missing else 0
        if count:
            yield samples[:count]
        samples = samples[max(1, count) :]


def _find_high_latency(samples: Samples, source: Source, excluded: Sequence[ImpactPeriod]) -> list[ImpactPeriod]:
    now = samples[-1].ended
    periods = []
    for part, limits in _split_around(samples, excluded):
        # Skip the first sample after a stall. Its latency comes from requests that waited during the stall.
        settled = part if part[0] is samples[0] else part[1:]
        for streak in _group_samples(settled, _has_high_latency, HOLD_S):
            # High latency counts only from its first sample during a fault.
            group = list(dropwhile(lambda sample: not sample.is_in_fault, streak))
            high_latency_s = sum(sample.seconds for sample in group if _has_high_latency(sample))
            if len(group) > 1 and high_latency_s >= HOLD_S:
                period = _build_period(ImpactType.HIGH_LATENCY, source, group)
                is_ongoing = limits.ended >= now and now - period.ended < HOLD_S
                periods.append(replace(period, is_ongoing=is_ongoing))
    return periods


def _find_failures(samples: Samples, source: Source) -> list[ImpactPeriod]:
    now = samples[-1].ended
    outage_edges = {t for each in samples if each.is_in_outage for t in (each.began, each.ended)}

    def has_failed(sample: RatedSample) -> bool:
        if sample.baseline.errors_per_s is None and not outage_edges.isdisjoint((sample.began, sample.ended)):
            return sample.errors > 0 or sample.has_excess_errors  # An outage begins and ends within a sample.
        return sample.has_excess_errors

    periods = []
    # An outage joins the errors of a client that backs off.
    for series in _group_samples(samples, lambda each: each.is_in_outage or has_failed(each), MAX_ERROR_GAP_S):
        failed = list(filter(has_failed, series))
        if not failed:
            continue
        group = select_overlapping(series, Period(failed[0].began, failed[-1].ended))
        period = _build_period(ImpactType.FAILING, source, group)
        if period.errors >= MIN_UNEXPLAINED_ERRORS or any(each.is_in_fault or each.is_in_outage for each in group):
            periods.append(replace(period, is_ongoing=now - period.ended < MAX_ERROR_GAP_S))
    return periods


def _split_around(samples: Samples, periods: Sequence[ImpactPeriod]) -> Iterator[tuple[Samples, Period]]:
    """Yield each group of samples that lies entirely between the periods, with the bounds of that gap."""
    gaps = []
    gap_began = samples[0].began
    for period in sorted(periods, key=lambda period: period.began):
        gaps.append(Period(gap_began, period.began))
        gap_began = period.ended
    gaps.append(Period(gap_began, samples[-1].ended))

    for gap in gaps:
        if part := select_inside(samples, gap):
            yield part, gap


def _group_samples(samples: Samples, is_member: Callable[[RatedSample], bool], max_gap_s: float) -> Iterator[Samples]:
    """Yield groups of matching samples, including any interruptions shorter than `max_gap_s`."""
    indexes = [index for index, sample in enumerate(samples) if is_member(sample)]
    if not indexes:
        return
    first = indexes[0]
    for current, following in pairwise(indexes):
        if samples[following].began - samples[current].ended >= max_gap_s:
            yield samples[first : current + 1]
            first = following
    yield samples[first : indexes[-1] + 1]


def _is_slowdown(samples: Samples) -> bool:
    """Return whether throughput stayed low enough, for long enough, that random noise cannot explain it."""
    seconds = 0.0
    missed_s = 0.0
    for sample in samples:
        if sample.settled_as is ImpactType.DEGRADED:
            return True
        seconds += sample.seconds
        missed_s += sample.seconds * (1 - sample.share)
        if missed_s <= 0:  # clients have caught up, so start counting again
            seconds = 0.0
            missed_s = 0.0
        if missed_s < MIN_MISSED_S:
            continue
        max_share = DEGRADED_SHARE if sample.is_in_fault else UNEXPLAINED_SHARE
        mean_share = 1 - missed_s / seconds
        if mean_share <= max_share and sample.baseline.exceeds_noise(missed_s, seconds, MIN_MISSED_SIGMAS):
            return True
    return False


def _has_high_latency(sample: RatedSample) -> bool:
    baseline_ms = sample.baseline.latency_ms
    if sample.latency_ms is None or baseline_ms is None:
        return False
    return (
        sample.latency_ms > HIGH_LATENCY_RATIO * baseline_ms
        and sample.latency_ms > baseline_ms + HIGH_LATENCY_MARGIN_MS
    )


def _build_period(impact_type: ImpactType, source: Source, samples: Samples) -> ImpactPeriod:
    return sum_samples(ImpactPeriod(impact_type, source, samples[0].began, samples[-1].ended), samples)


def sum_samples(period: ImpactPeriod, samples: Samples) -> ImpactPeriod:
    """Return the period with the totals of the samples within it."""
    overlapping = select_overlapping(samples, period.span)
    if not overlapping or period.type is ImpactType.UNKNOWN:
        return replace(period, errors=0, error_codes=())
    served_ends = {each.ended for each in period.served}
    inside = [sample for sample in select_inside(overlapping, period.span) if sample.ended not in served_ends]
    latencies = [sample.latency_ms for sample in inside if sample.latency_ms is not None]
    operations = sum(sample.ops * sample.seconds for sample in inside)
    attempts = [sample for sample in overlapping if sample.is_in_outage]
    errors = sum(sample.errors for sample in overlapping)
    error_codes = sum_error_codes((sample.error_codes for sample in overlapping), total=errors)
    return replace(
        period,
        baseline_ops=overlapping[0].baseline.ops,
        mean_ops=operations / sum(sample.seconds for sample in inside) if inside else 0.0,
        errors=max(errors, count_errors(error_codes)),
        error_codes=error_codes,
        baseline_ms=overlapping[0].baseline.latency_ms,
        latency_ms=median(latencies) if latencies else None,
        tried=Period(attempts[0].began, attempts[-1].ended) if attempts else None,
    )
