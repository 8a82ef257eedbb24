"""Describes a run's client impact: the longest outage, a one-line summary, and the number of missed operations."""

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source, merge_periods
from console.model.results.run_behaviour import format_number
from console.monitor.impact.apps.app_text import list_affected
from console.monitor.impact.impact_text import APPS_NOT_MEASURED, describe_impact, format_length
from console.monitor.impact.recovery import Bounds, find_longest_s
from console.monitor.impact.thresholds import MIN_MISSED_S, UNEXPLAINED_SHARE


def find_outage(impact: ImpactSummary) -> ImpactPeriod | None:
    """Return the longest stall or drop below half of the baseline.

    With short election timeouts, some regions recover before all client threads have blocked, so an outage can appear
    as only a drop in throughput.
    """
    return max(_list_outages(impact), key=lambda period: period.seconds, default=None)


def _list_outages(impact: ImpactSummary, *, includes_drops: bool = True) -> list[ImpactPeriod]:
    slowdowns = impact.select(ImpactType.DEGRADED) if includes_drops else []
    drops = [period for period in slowdowns if period.mean_ops < UNEXPLAINED_SHARE * (period.baseline_ops or 0.0)]
    return [*impact.select(ImpactType.STALLED), *drops]


def _list_app_stalls(impact: ImpactSummary) -> list[ImpactPeriod]:
    return [stall for app in impact.apps.values() for stall in app.select(ImpactType.STALLED)]


def measure_outage(impact: ImpactSummary, *, includes_drops: bool = True) -> Bounds:
    """Return the longest outage of the clients or of one SQL app. Unmeasured time adds only to the upper bound."""
    if impact.source is None:
        return Bounds()
    outages = _list_outages(impact, includes_drops=includes_drops)
    measured = [*outages, *_list_app_stalls(impact)]
    at_least_s = max((each.seconds - each.unmeasured_s for each in measured), default=0.0)
    downtimes = [each.span for each in impact.tool_downtimes]
    spans = merge_periods([*downtimes, *(each.span for each in outages)], MIN_MISSED_S)
    with_downtime = (span for span in spans if any(span.began <= each.began <= span.ended for each in downtimes))
    return Bounds(at_least_s, max(at_least_s, find_longest_s(with_downtime)) + impact.unmeasured_s)


def state_outage(impact: ImpactSummary | None) -> str:
    """Return a clause about the longest outage for the verdict line, or an empty string if none was measured."""
    outages = [] if impact is None else [*_list_outages(impact), *_list_app_stalls(impact)]
    longest = max(outages, key=lambda period: period.seconds, default=None)
    return "" if longest is None else f"the longest outage was {format_length(longest)}"


def summarize_outage(impact: ImpactSummary | None) -> tuple[float | None, str]:
    """Return the longest outage in seconds, or None if it was not measured, and a one-line summary.

    The summary is empty if clients were unaffected or nothing was injected.

    Args:
        impact: None if nothing was injected.
    """
    if impact is None:
        return None, ""
    outage = find_outage(impact)
    is_measured = impact.stalled_s is not None and impact.source is not Source.PROBES
    outage_s = None
    if outage is not None:
        is_bound = outage.is_end_unknown or impact.unmeasured_s > MIN_MISSED_S
        outage_s = None if is_bound else round(outage.seconds, 1)
    elif is_measured:
        outage_s = 0.0
    if is_measured and not impact.periods and not list_affected(impact):
        return outage_s, ""
    description = describe_impact(impact, is_open=False)
    if impact.source is Source.TIDB and not impact.apps:
        description += f" {APPS_NOT_MEASURED}"
    return outage_s, description.removesuffix(".")


def describe_outage(impact: ImpactSummary | None) -> list[str]:
    """Return a line with the outage's duration and missed operations, or an empty list if there was no outage."""
    if impact is None:
        return []
    outage = find_outage(impact) or impact.find_longest(ImpactType.DEGRADED)
    if outage is None:
        return []
    effect = "stalled" if outage.type is ImpactType.STALLED else "slowed"
    line = f"{outage.source.subject} {effect} for {format_length(outage)}"
    if impact.slow_tail_s:
        line += f", then slowed for {impact.slow_tail_s:.0f}s"
    if not impact.missed_operations or not outage.baseline_ops:
        return [f"{line}; client operations were not counted"]
    missed = format_number(float(round(impact.missed_operations)))
    return [
        f"{line}: about {missed} missed operations against a baseline of {format_number(outage.baseline_ops)} ops/s"
    ]


def list_tool_failures(impact: ImpactSummary | None) -> list[str]:
    """Return one line for each failure of the user's load tool, with its last output."""
    periods = () if impact is None else impact.periods
    return [period.tool_failure.describe() for period in periods if period.tool_failure is not None]
