"""Merges the periods of client traffic with those of the probes, using the best source at each point in time.

Real traffic is preferred. Read probes are used where traffic was not measured or its source can miss a stall.
"""

from collections.abc import Sequence

from console.model.application import Period
from console.model.impact_periods import (
    ImpactPeriod,
    ImpactType,
    Source,
    clip_periods,
    measure_overlap,
    subtract_periods,
)
from console.util.structs import replace

from .thresholds import HOLD_S, MAX_DETECTION_LAG_S, MAX_RETURN_S, MIN_MISSED_S, MIN_RESUMED_S

_LOSS_TYPES = (ImpactType.STALLED, ImpactType.DEGRADED)
_UNMEASURED_TYPES = (ImpactType.UNKNOWN, ImpactType.NO_TRAFFIC)


def interpret_server_periods(
    periods: Sequence[ImpactPeriod], faults: Sequence[Period], probe_stalls: Sequence[Period]
) -> list[ImpactPeriod]:
    """Convert the drops in server-side counters into client impact.

    Unless clients were seen trying, a drop may also mean that they reduced their load or finished. It is therefore
    discarded unless a fault explains it, and split if a stall lasts well beyond that fault.
    """
    interpreted = list[ImpactPeriod]()
    for period in [*_trim_idle_start(each, faults) for each in periods]:
        if period.type not in _LOSS_TYPES:
            interpreted.append(period)
            continue
        # A stall that directly follows a slowdown has the same cause, even if that fault has just ended.
        slowdowns = (each for each in interpreted if each.type is ImpactType.DEGRADED and each.ended == period.began)
        drop = Period(next(slowdowns, period).began, period.ended)
        cause = next((fault for fault in faults if measure_overlap(fault, drop)), None)
        if period.tried is not None:
            cause = Period(period.began, max(period.tried.ended, cause.ended if cause else 0.0))
        if cause is None:
            continue
        if period.began < cause.began - MAX_DETECTION_LAG_S:
            if period.type is ImpactType.STALLED:  # It may hide a stall that the fault did cause.
                interpreted.append(ImpactPeriod(ImpactType.UNKNOWN, period.source, cause.began, period.ended))
            continue
        is_overdue = period.ended - cause.ended > (HOLD_S if period.is_ongoing else MAX_RETURN_S)
        if is_overdue and period.type is ImpactType.STALLED:
            interpreted += _split_overdue_stall(period, cause, probe_stalls)
        else:
            interpreted.append(period)
    return interpreted


def _trim_idle_start(period: ImpactPeriod, faults: Sequence[Period]) -> list[ImpactPeriod]:
    """Start an outage at the first attempt, if clients had gone quiet earlier and no fault explains that.

    A fault that began long after they went quiet does not explain it. The time from that fault until the first attempt
    is unknown, because a client may have been stalled without reaching a server.
    """
    if period.tried is None or period.type is not ImpactType.STALLED:
        return [period]
    quiet = Period(period.began, period.tried.began - HOLD_S)
    cause = next((fault for fault in faults if measure_overlap(fault, quiet)), None)
    if quiet.seconds <= 0 or (cause is not None and cause.began - MAX_DETECTION_LAG_S <= period.began):
        return [period]
    span = Period(period.tried.began, period.ended)
    stall = replace(period, began=span.began, gaps=tuple(clip_periods(period.gaps, span)), mean_ops=0.0)
    if cause is None:
        return [stall]
    unknown = ImpactPeriod(ImpactType.UNKNOWN, period.source, cause.began, span.began)
    return [unknown, replace(stall, is_start_unknown=True)]


def _split_overdue_stall(period: ImpactPeriod, cause: Period, probe_stalls: Sequence[Period]) -> list[ImpactPeriod]:
    """Split a stall that outlasted its fault into two periods.

    The part that attempts or read probes confirm remains a stall, unless it is very short. The rest is `NO_TRAFFIC`.
    """
    confirmed = (stall.ended for stall in probe_stalls if stall.began < cause.ended and period.began < stall.ended)
    stalled_until = min(max([period.tried.ended if period.tried else period.began, *confirmed]), period.ended)
    no_traffic = replace(period, type=ImpactType.NO_TRAFFIC, began=stalled_until, gaps=())
    if stalled_until - period.began <= MIN_MISSED_S:
        return [no_traffic]
    span = Period(period.began, stalled_until)
    return [replace(period, ended=stalled_until, is_ongoing=False, gaps=(span,)), no_traffic]


def add_probe_periods(
    periods: Sequence[ImpactPeriod], probe_periods: Sequence[ImpactPeriod], source: Source, covered: Period
) -> list[ImpactPeriod]:
    """Merge the traffic periods, which were measured during `covered`, with the probe periods, oldest first."""
    merged = list(periods)
    for probed in probe_periods:
        if probed.type is ImpactType.UNKNOWN:
            continue
        overlapping = [period for period in periods if measure_overlap(period.span, probed.span)]
        if _adds_information(probed, overlapping, source, covered):
            merged = _add_probed(merged, probed)
        elif probed.type not in (ImpactType.BLOCKED, ImpactType.HIGH_LATENCY) and not source.is_conclusive:
            merged = _replace_losses(merged, probed)  # the probes time a stall better than this source does
    return sorted(merged, key=lambda period: period.began)


def _add_probed(periods: Sequence[ImpactPeriod], probed: ImpactPeriod) -> list[ImpactPeriod]:
    """Add a probe period. If a client resumed reporting during a probe stall and was stalled too, that is one stall.

    It remains the client's, because its reports are the better evidence. The time without reports is `unmeasured`.
    """
    parts = [
        each
        for each in periods
        if each.type is probed.type is ImpactType.STALLED
        and each.source is Source.CLIENT
        and each.is_start_unknown
        and probed.began < each.began < probed.ended
    ]
    if not parts or not all(each.is_end_unknown for each in parts[:-1]):
        return [*periods, probed]
    # The client may have stalled right after its last report, before the probes noticed.
    holes = (
        each.began for each in periods if each.type in _UNMEASURED_TYPES and each.began < probed.began < each.ended
    )
    span = Period(max(min(holes, default=probed.began), probed.began - MIN_MISSED_S), parts[-1].ended)
    stall = replace(
        parts[-1],
        began=span.began,
        is_start_unknown=False,
        gaps=tuple(gap for each in parts for gap in each.gaps),
        served=tuple(served for each in parts for served in each.served),
        unmeasured=tuple(subtract_periods([span], (seen for each in parts for seen in each.observed))),
    )
    return [*(each for each in periods if each not in parts), stall]


def _adds_information(
    probed: ImpactPeriod, overlapping: Sequence[ImpactPeriod], source: Source, covered: Period
) -> bool:
    """Return whether a probe period shows something that the overlapping traffic periods do not."""
    is_unmeasured = any(period.type in _UNMEASURED_TYPES and period.began <= probed.began for period in overlapping)
    is_covered = measure_overlap(covered, probed.span) > 0 and not is_unmeasured
    if not is_covered:
        return True
    has_losses = any(period.type in _LOSS_TYPES for period in overlapping)
    if probed.type is ImpactType.BLOCKED:
        # SQL needs timestamps, so if SQL traffic continued, PD was unreachable only for the console.
        return source is not Source.TIDB or has_losses or probed.is_ongoing
    if probed.type is ImpactType.HIGH_LATENCY:
        return source is Source.STORES and not has_losses  # the other sources measure latency themselves
    return False


def _replace_losses(periods: Sequence[ImpactPeriod], probed: ImpactPeriod) -> list[ImpactPeriod]:
    """Replace the stalls and slowdowns that overlap or just precede a read probe stall with a single stall."""
    nearby = Period(probed.began - MIN_RESUMED_S, probed.ended)
    losses = [period for period in periods if period.type in _LOSS_TYPES and measure_overlap(period.span, nearby)]
    stalls = [period for period in losses if period.type is ImpactType.STALLED]
    others = [period for period in periods if period not in losses]
    return [*others, _merge_stalls(probed, stalls)]


def _merge_stalls(probed: ImpactPeriod, counted: Sequence[ImpactPeriod]) -> ImpactPeriod:
    """Merge a read probe stall with the matching stalls from the store counters or the consistency check.

    Neither source shows the whole stall. The probes miss its start, because reads keep working for one leader lease
    after writes have stalled. The counters miss its end, because a client that is catching up inflates them.
    """
    if not counted:
        return probed
    began = min(probed.began, counted[0].began)
    ended = max(probed.ended, counted[-1].ended)
    if ended - began <= probed.seconds + MIN_MISSED_S:
        return probed
    is_ongoing = probed.is_ongoing or counted[-1].is_ongoing
    last = max(probed, counted[-1], key=lambda period: period.ended)
    return replace(
        counted[0], began=began, ended=ended, is_ongoing=is_ongoing, is_end_unknown=last.is_end_unknown, served=()
    )
