"""Assigns each period of client impact to one fault, and summarizes the impact of each fault."""

import math
from collections.abc import Iterable, Iterator, Sequence
from itertools import takewhile
from statistics import fmean
from typing import NamedTuple

from msgspec import Struct

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact, Measurement
from console.model.clients.impact_summary import NO_MEASUREMENT, ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, measure_overlap
from console.util.structs import replace

from .recovery import find_recovery, list_client_samples
from .splitting import split_period
from .thresholds import (
    CAUGHT_UP_SHARE,
    DEGRADED_SHARE,
    HOLD_S,
    IMMEDIATE_ONSET_S,
    MAX_DETECTION_LAG_S,
    MAX_MISSING_SAMPLES,
    MAX_RECURRENCE_GAP_S,
    MAX_RETURN_S,
    MIN_RESUMED_S,
    ONSET_TOLERANCE_S,
)


class FaultSpan(Struct, frozen=True):
    """A fault or incident that periods can be assigned to."""

    key: str
    began: float
    ended: float = math.inf  # when recovery finished
    rank: tuple[bool, ...] = ()  # a higher rank wins regardless of timing; for example, injected outranks observed
    is_exact: bool = False  # `began` is the injection time, so the impact cannot start earlier
    affects_pd: bool = False  # a PD member is among its targets or failing components

    @property
    def span(self) -> Period:
        return Period(self.began, self.ended)


class _OwnerScore(NamedTuple):
    """How well a fault explains a period. Scores are compared field by field, and the highest wins."""

    explains_pd_outage: bool
    began_before: bool
    rank: tuple[bool, ...]
    is_immediate: bool  # the period began right after the fault
    fit: float  # closeness of the onsets if `is_immediate`, otherwise the overlap in whole seconds
    began: float


def summarize_faults(
    impact: ClientImpact, faults: Sequence[FaultSpan], *, rivals: Sequence[FaultSpan] = ()
) -> dict[str, ImpactSummary]:
    """Return the summary of each fault, by key. Each period is assigned to at most one fault.

    Args:
        rivals: All faults that a period can be assigned to, including those with a final summary. Defaults to `faults`.
    """
    rivals = rivals or faults
    earliest = min((fault.began for fault in faults), default=math.inf)

    owned = list[tuple[ImpactPeriod, FaultSpan]]()
    for period in impact.periods:
        if period.type is ImpactType.UNKNOWN or period.ended <= earliest:
            continue
        for part in _split_at_injections(period, rivals, impact):
            owner = _find_owner(part, rivals, impact)
            if owner is not None and not _is_catch_up(part):
                owned.append((part, owner))
    summaries = {fault.key: _summarize_fault(fault, rivals, impact, owned) for fault in faults}
    if not impact.apps:
        return summaries
    by_app = {name: summarize_faults(app, faults, rivals=rivals) for name, app in sorted(impact.apps.items())}
    for fault in faults:
        apps = {
            name: each[fault.key]
            if each[fault.key].periods or _was_served(impact.apps[name], fault)
            else NO_MEASUREMENT
            for name, each in by_app.items()
        }
        summaries[fault.key] = _add_apps(summaries[fault.key], apps)
    return summaries


def _add_apps(totals: ImpactSummary, apps: dict[str, ImpactSummary]) -> ImpactSummary:
    """Add the apps to a summary. TiDB's totals can recover while an app is still stalled, but clients have not."""
    if totals.source is not Source.TIDB or totals.recovered is None:
        return replace(totals, apps=apps)
    stalls = [stall for app in apps.values() for stall in app.select(ImpactType.STALLED)]
    if any(stall.is_ongoing for stall in stalls):
        return replace(totals, apps=apps, recovered=None)
    return replace(totals, apps=apps, recovered=max([totals.recovered, *(stall.ended for stall in stalls)]))


def _was_served(app: ClientImpact, fault: FaultSpan) -> bool:
    samples = () if app.traffic is None else reversed(app.traffic.samples)
    during = takewhile(lambda sample: sample.t - sample.seconds >= fault.began, samples)
    return any(sample.count and sample.t <= fault.ended for sample in during)


def summarize_span(
    impact: ClientImpact, began: float, ended: float | None = None, *, is_exact: bool = False
) -> ImpactSummary:
    """Return the summary of a single fault, ignoring all others. See `FaultSpan` for `is_exact`."""
    fault = FaultSpan(key="", began=began, ended=math.inf if ended is None else ended, is_exact=is_exact)
    return summarize_faults(impact, [fault])[fault.key]


def is_settled(summary: ImpactSummary, fault: FaultSpan, impact: ClientImpact) -> bool:
    """Return whether a fault's impact summary is final. Store it, because its samples will be discarded."""
    if impact.t < fault.ended or summary.is_ongoing:
        return False
    measurement = impact.probes if summary.source is Source.PROBES else impact.traffic
    has_samples = (
        measurement is not None and measurement.source is summary.source and measurement.span.began < fault.ended
    )
    is_old = impact.t > max(fault.ended, summary.recovered or 0.0) + MAX_RETURN_S
    has_lost_samples = summary.source is not None and not has_samples
    return is_old or has_lost_samples


def _split_at_injections(
    period: ImpactPeriod, faults: Sequence[FaultSpan], impact: ClientImpact
) -> Iterator[ImpactPeriod]:
    """Split a period at each injection within it, unless another fault explains it.

    Otherwise, one error shortly before an injection would hide all the errors that follow it. An outage stays
    whole with the fault that caused it, because its first part would look like a recovery. So does the silence of a
    stopped client, which a later fault cannot stop again.
    """
    injected = sorted(fault.began for fault in faults if fault.is_exact and period.began < fault.began < period.ended)
    for t in injected:
        owner = _find_owner(period, faults, impact)
        is_outage = period.type in (ImpactType.STALLED, ImpactType.BLOCKED) or _is_client_stopped(period)
        is_explained = owner is not None and (is_outage or owner.ended > t or period.ended <= owner.ended + HOLD_S)
        if period.began < t and not is_explained:
            earlier, period = split_period(period, t, impact)
            yield earlier
    yield period


def _is_catch_up(part: ImpactPeriod) -> bool:
    """Return whether a part of a slowdown has only the bursts that followed it, and so was not slow itself."""
    if part.type is not ImpactType.DEGRADED or part.baseline_ops is None:
        return False
    return part.mean_ops > CAUGHT_UP_SHARE * part.baseline_ops


def _is_client_stopped(period: ImpactPeriod) -> bool:
    return period.type is ImpactType.NO_TRAFFIC and period.tool_failure is None


def _is_pd_outage(period: ImpactPeriod, impact: ClientImpact) -> bool:
    """Return whether a period is a TSO outage, or a stall of SQL clients that began together with one."""
    if period.type is ImpactType.BLOCKED:
        return True
    if not impact.has_tidb or period.type is not ImpactType.STALLED or period.source is Source.PROBES:
        return False
    onsets = (other.began for other in impact.periods if other.type is ImpactType.BLOCKED)
    return any(abs(period.began - onset) <= ONSET_TOLERANCE_S for onset in onsets)


def _find_owner(period: ImpactPeriod, faults: Iterable[FaultSpan], impact: ClientImpact) -> FaultSpan | None:
    """Return the fault that best explains a period, or None if no fault overlaps it.

    A PD outage goes to a fault that affects PD, if there is one. Next, faults that began before the period are
    preferred, and among those the highest `rank` wins. Ties go to a fault that began just before the period, and then
    to the fault with the largest overlap.
    """
    is_pd_outage = _is_pd_outage(period, impact)

    def score(fault: FaultSpan) -> _OwnerScore:
        delay_s = period.began - fault.began
        began_before = delay_s >= -ONSET_TOLERANCE_S
        is_immediate = began_before and delay_s <= IMMEDIATE_ONSET_S
        fit = -abs(delay_s) if is_immediate else round(measure_overlap(period.span, fault.span))
        return _OwnerScore(is_pd_outage and fault.affects_pd, began_before, fault.rank, is_immediate, fit, fault.began)

    candidates = list[FaultSpan]()
    for fault in faults:
        # The onset of an incident is an estimate, which can be much later than the first stalled write.
        earliest = fault.began - (ONSET_TOLERANCE_S if fault.is_exact else MAX_DETECTION_LAG_S)
        if earliest <= period.began < fault.ended and fault.began < period.ended:
            candidates.append(fault)
    return max(candidates, key=score, default=None)


def _summarize_fault(
    fault: FaultSpan, faults: Sequence[FaultSpan], impact: ClientImpact, owned: Sequence[tuple[ImpactPeriod, FaultSpan]]
) -> ImpactSummary:
    own = [period for period, owner in owned if owner is fault]
    if fault.is_exact:
        own = [replace(period, began=max(period.began, fault.began)) for period in own]
    is_active = fault.ended == math.inf

    # Ignore periods that end just as the fault begins.
    affected = Period(fault.began + ONSET_TOLERANCE_S, fault.ended)
    is_elsewhere = not own and any(measure_overlap(period.span, affected) for period in _list_impact(impact))
    is_stalled = impact.find_ongoing(ImpactType.STALLED) is not None
    other_spans = [other.span for other in faults if other is not fault and other.is_exact]
    other_spans += [period.span for period, owner in owned if owner is not fault and not _is_client_stopped(period)]

    source = None
    is_complete = False
    latest_ops = None
    baseline_ops = None
    measurement = _choose_measurement(impact, fault, own)
    if measurement is not None:
        source = measurement.source
        is_complete = _covers(measurement, fault, impact)
        if is_active and measurement is impact.shown:
            latest_ops = measurement.latest.ops
            baseline_ops = measurement.baseline_ops

    return ImpactSummary(
        source=source,
        periods=tuple(own),
        is_complete=is_complete,
        is_shared=any(measure_overlap(period.span, span) > HOLD_S for period in own for span in other_spans),
        is_elsewhere=is_elsewhere,
        is_stalled_elsewhere=is_elsewhere and is_stalled and is_active,
        recovered=_confirm_recovery(own, fault, impact),
        has_tidb=impact.has_tidb,
        latest_ops=latest_ops,
        baseline_ops=baseline_ops,
        unmeasured_s=_measure_lost_time(measurement, fault, impact),
    )


def _measure_lost_time(measurement: Measurement | None, fault: FaultSpan, impact: ClientImpact) -> float:
    """Return how much of a fault has no samples. The load tool's downtime is reported separately."""
    periods = measurement.periods if measurement is not None and measurement is impact.probes else impact.periods
    holes = [period for period in periods if period.type is ImpactType.UNKNOWN or _is_client_stopped(period)]
    return sum(measure_overlap(hole.span, fault.span) for hole in holes)


def _list_impact(impact: ClientImpact) -> list[ImpactPeriod]:
    return [period for period in impact.periods if period.type is not ImpactType.UNKNOWN]


def _choose_measurement(impact: ClientImpact, fault: FaultSpan, own: Sequence[ImpactPeriod]) -> Measurement | None:
    """Choose the data from which a fault's impact is reported, or return None if nothing was measured.

    Client traffic is preferred, and the read probes are the fallback. Store counters are used only if they are the
    source of one of the fault's impact periods (`own`).
    """
    traffic = impact.traffic
    if traffic is not None:
        if any(period.source is traffic.source for period in own):
            return traffic
        is_current = impact.is_traffic_live and fault.ended == math.inf
        is_measured = is_current or measure_overlap(traffic.span, fault.span) > 0
        if is_measured and traffic.source is not Source.STORES:
            return traffic
    if impact.probes is not None and measure_overlap(impact.probes.span, fault.span):
        return impact.probes
    return None


def _covers(measurement: Measurement, fault: FaultSpan, impact: ClientImpact) -> bool:
    """Return whether a source has a baseline from before the fault and samples for its whole duration so far."""
    if measurement.source is Source.STORES or (measurement is impact.traffic and impact.is_client_unproven):
        return False
    slack_s = MAX_MISSING_SAMPLES * measurement.latest.seconds
    end = min(fault.ended, impact.t)
    # The last `slack_s` may lack samples, but the first `MIN_RESUMED_S` of the fault must always be covered.
    required_until = max(end - slack_s, min(end, fault.began + MIN_RESUMED_S))
    has_baseline = measurement.span.began <= fault.began + ONSET_TOLERANCE_S
    has_samples = measurement.span.ended >= required_until
    periods = [*measurement.periods, *(each for each in impact.periods if each.source is measurement.source)]
    holes = (each.span for each in periods if each.type is ImpactType.UNKNOWN and each.began < measurement.latest.t)
    has_hole = any(measure_overlap(hole, fault.span) for hole in holes)
    stops = filter(_is_client_stopped, periods)
    was_stopped = any(stop.began + MAX_DETECTION_LAG_S < fault.began < stop.ended for stop in stops)
    return has_baseline and has_samples and not has_hole and not was_stopped


def _confirm_recovery(own: Sequence[ImpactPeriod], fault: FaultSpan, impact: ClientImpact) -> float | None:
    """Return when clients recovered from these periods, or None if they have not or were not affected."""
    if not own:
        return None
    ended = find_recovery(own, impact, fault.began)
    if any(period.is_ongoing and period.ended <= ended for period in own):
        return None
    if any(
        period.is_end_unknown and period.ended <= ended and not _is_measured_again(period, impact) for period in own
    ):
        return None
    is_disrupted = any(period.type is not ImpactType.HIGH_LATENCY for period in own)
    for period in _list_impact(impact):  # The impact may continue under another fault.
        is_minor = is_disrupted and period.type in (ImpactType.HIGH_LATENCY, ImpactType.FAILING)
        if period.began <= ended + HOLD_S and period.ended > ended and not is_minor:
            if period.is_ongoing:
                return None
            ended = period.ended
    return ended if _is_service_back(impact, ended) else None


def _is_measured_again(period: ImpactPeriod, impact: ClientImpact) -> bool:
    """Return whether a period's source came back after its samples had stopped."""
    measurement = impact.probes if period.source is Source.PROBES else impact.traffic
    if measurement is None or measurement.source is not period.source:
        return False
    return any(each.type is ImpactType.UNKNOWN and each.ended > period.ended for each in measurement.periods)


def _is_service_back(impact: ClientImpact, since: float) -> bool:
    """Return False if a request hangs, or if throughput is low but has not been for long enough to be a slowdown."""
    reports = list_client_samples(impact)
    if reports and reports[-1].hung and reports[-1].t <= since:
        return False
    shown = impact.shown
    if shown is None or shown.latest.t - shown.latest.seconds - since >= MAX_RECURRENCE_GAP_S:
        return True
    rates = [sample.ops for sample in shown.samples if sample.t - sample.seconds >= since]
    if not rates or not shown.baseline_ops or shown.source is Source.APPLICATION:
        return shown.share > DEGRADED_SHARE
    return fmean(rates) > DEGRADED_SHARE * shown.baseline_ops
