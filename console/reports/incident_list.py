"""Summarizes a period's unplanned incidents: duration, impact, cause, response times and lessons learned."""

import datetime
from collections.abc import Sequence
from itertools import groupby
from statistics import median
from string.templatelib import Template

from console.util.formatting import pluralize
from console.util.markdown import build_list, join_lines

from .kpi import UnplannedOutage

MAX_INCIDENTS = 20
WORKING_HOURS = range(8, 18)
WAKING_HOURS = range(8, 22)
_FRIDAY = 5  # As an ISO weekday.


def list_incidents(outages: Sequence[UnplannedOutage], until: float) -> Template:
    """Return a Markdown list of incidents, grouped by ticket, with the highest impact first."""
    by_ticket = sorted(outages, key=lambda outage: (outage.ticket, outage.began))
    groups = []
    for _, group in groupby(by_ticket, key=lambda outage: (outage.ticket, outage.component, outage.symptom)):
        groups.append(list(group))
    groups.sort(key=lambda group: (-_sum_lost_operations(group), -_sum_seconds(group)))

    items = [_describe_incident(occurrences, until) for occurrences in groups[:MAX_INCIDENTS]]
    if len(groups) > MAX_INCIDENTS:
        items.append(t"and {len(groups) - MAX_INCIDENTS} more with lower impact")
    return build_list(items)


def summarize_outages(outages: Sequence[UnplannedOutage]) -> str:
    """Return a summary such as `2 incidents, 14min total, about 41,300 missed operations`."""
    if not outages:
        return "no incidents"
    lost_ops = _sum_lost_operations(outages)
    cost = f", about {format_count(lost_ops)} missed operations" if lost_ops else ""
    return f"{pluralize(len(outages), 'incident')}, {format_length(_sum_seconds(outages))} total{cost}"


def describe_response(outages: Sequence[UnplannedOutage], until: float) -> Template:
    """Return a Markdown list of acknowledgment times, durations and off-hours incident counts."""
    acknowledge_times = [o.acknowledged - o.began for o in outages if o.acknowledged is not None]
    durations = [o.ended - o.began for o in outages if o.ended < until]
    starts = [datetime.datetime.fromtimestamp(o.began, datetime.UTC).astimezone() for o in outages]
    off_hours_count = sum(start.isoweekday() > _FRIDAY or start.hour not in WORKING_HOURS for start in starts)
    at_night = sum(start.hour not in WAKING_HOURS for start in starts)

    def describe_times(times: Sequence[float]) -> str:
        spread = f", after {format_length(median(times))} (median; max {format_length(max(times))})" if times else ""
        return f"{len(times)} of {len(outages)}{spread}"

    hours = f"{WORKING_HOURS.start}:00 to {WORKING_HOURS.stop}:00"
    return join_lines(
        t"- Acknowledged: {describe_times(acknowledge_times)}",
        t"- Ended: {describe_times(durations)}",
        t"- Started outside working hours (Monday to Friday, {hours} local time): {off_hours_count}",
        t"- Started at night ({WAKING_HOURS.stop}:00 to {WAKING_HOURS.start}:00): {at_night}",
    )


def format_length(seconds: float) -> str:
    """Format a duration, such as `43s`, `14min` or `3.5h`."""
    if seconds < 100:
        return f"{seconds:.0f}s"
    if seconds < 2 * 3600:
        return f"{seconds / 60:.0f}min"
    return f"{seconds / 3600:.1f}h"


def format_count(value: float) -> str:
    """Format a count rounded to three significant digits, such as `41,300`."""
    digits = max(0, len(str(int(value))) - 3)
    return f"{round(value, -digits):,.0f}"


def _sum_lost_operations(outages: Sequence[UnplannedOutage]) -> float:
    return sum(o.lost or 0.0 for o in outages)


def _sum_seconds(outages: Sequence[UnplannedOutage]) -> float:
    return sum(o.ended - o.began for o in outages)


def _describe_incident(group: Sequence[UnplannedOutage], until: float) -> Template:
    newest = group[-1]
    times = f"{len(group)} times, last " if len(group) > 1 else ""
    lost_ops = _sum_lost_operations(group)
    parts = [
        f"{times}{_format_weekday_time(newest.began)}",
        "still open" if newest.ended >= until else format_length(_sum_seconds(group)),
    ]
    if lost_ops:
        parts.append(f"about {format_count(lost_ops)} missed operations")
    if newest.ticket:
        parts.append(f"ticket {newest.ticket}")
    name = f"{newest.fault} of {newest.component}" if newest.fault else f"{newest.component} {newest.symptom}".strip()
    lessons = "; ".join(newest.notes) or t"no notes yet: `chaos-console tickets note {newest.ticket or 'ID'} TEXT`"
    lines = [t"**{name}**: {', '.join(parts)}"]
    if newest.cause:
        lines.append(t"  - cause: {newest.cause}")
    return join_lines(*lines, t"  - lessons learned: {lessons}")


def _format_weekday_time(wall: float) -> str:
    return datetime.datetime.fromtimestamp(wall, datetime.UTC).strftime("%a %d %b %H:%M UTC")
