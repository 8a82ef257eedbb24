"""Recognizes from its reaction to a fault that a load tool or app depends on the cluster."""

from collections.abc import Sequence

from console.model.application import Period
from console.model.clients.client_impact import ClientImpact, Measurement
from console.model.impact_periods import ImpactPeriod, ImpactType, measure_overlap

from .thresholds import BASELINE_S, IMMEDIATE_ONSET_S, MAX_DETECTION_LAG_S, MIN_MISSED_S, MIN_UNEXPLAINED_ERRORS


def has_reacted(impact: ClientImpact, injected: Sequence[Period]) -> bool:
    """Return whether a client that had been healthy broke down together with a fault or a cluster outage.

    A slowdown does not count, because a fault can also slow down whatever else runs on the same host.
    """
    traffic = impact.traffic
    if traffic is None:
        return False
    probe_periods = () if impact.probes is None else impact.probes.periods
    outages = [each for each in probe_periods if each.type in (ImpactType.STALLED, ImpactType.BLOCKED)]
    breakdowns = [each for each in impact.periods if each.source is traffic.source and _is_breakdown(each)]
    for breakdown in breakdowns:
        follows_fault = any(-MIN_MISSED_S <= breakdown.began - each.began <= IMMEDIATE_ONSET_S for each in injected)
        shares_outage = any(
            measure_overlap(breakdown.span, each.span) and abs(breakdown.began - each.began) <= MAX_DETECTION_LAG_S
            for each in outages
        )
        if (follows_fault or shares_outage) and _was_healthy_before(breakdown.began, traffic, breakdowns):
            return True
    return False


def _is_breakdown(period: ImpactPeriod) -> bool:
    if period.tool_failure is not None:
        return not period.tool_failure.is_finished
    is_failing = period.type is ImpactType.FAILING and period.errors >= MIN_UNEXPLAINED_ERRORS
    return is_failing or period.type is ImpactType.STALLED


def _was_healthy_before(t: float, traffic: Measurement, breakdowns: Sequence[ImpactPeriod]) -> bool:
    before = Period(t - BASELINE_S, t - IMMEDIATE_ONSET_S)
    has_errors = any(sample.errors for sample in traffic.samples if before.began < sample.t <= before.ended)
    return not has_errors and not any(measure_overlap(each.span, before) for each in breakdowns)
