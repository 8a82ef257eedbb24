"""Calculates a lab's KPIs for a period and rates each against its target as PASS, FAIL or NO DATA.

Injected faults do not count as downtime or as incidents. This module does no I/O.
"""

import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from msgspec import Struct

from console.model.component import natural_sort_key
from console.model.incidents.ticket import (
    Ticket,
    TicketAct,
    TicketEntry,
    TicketEvent,
    TicketState,
    parse_lost_operations,
)
from console.model.session.listed_rows import Kpi, KpiResult
from console.model.vocabulary import Trait, list_symptoms
from console.storage.fault_times import FaultIndex, FaultTime
from console.storage.runs import StoredRun
from console.storage.watch_log import WatchedTime
from console.util.formatting import format_quantity, pluralize

DOWN_SYMPTOMS = list_symptoms(Trait.DOWNTIME)
TARGET_UPTIME = 99.9  # percent
MIN_WATCHED_S = 3600.0  # minimum monitored time for reporting uptime
TARGET_DETECTION_S = 20.0  # PD reports a store as Disconnected after this long
TARGET_RECOVERY_S = 60.0
TARGET_INTERVAL_H = 24.0
TARGET_CONFIRMED = 80.0  # percent of conclusive runs that confirm their hypothesis
_OCCURRENCE_STARTS = (TicketEvent.OPENED, TicketEvent.RECURRED, TicketEvent.REOPENED)


class UnplannedOutage(Struct, frozen=True):
    """One occurrence of a ticket that was not caused by an injection. Times are Unix seconds."""

    component: str
    symptom: str
    began: float
    ended: float
    ticket: str = ""
    lost: float | None = None  # missed operations; None if not measured
    fault: str = ""  # the diagnosed fault type
    cause: str = ""  # the diagnosis narrative
    notes: tuple[str, ...] = ()  # operator notes on the ticket
    acknowledged: float | None = None  # time of the first acknowledgment


class _Span(NamedTuple):
    began: float
    ended: float


History = tuple[Ticket, Sequence[TicketEntry]]


def list_outages(histories: Iterable[History], until: float, faults: Sequence[FaultTime] = ()) -> list[UnplannedOutage]:
    """Return every unplanned outage in the ticket histories. Open outages end at `until`.

    Args:
        faults: Injections by any process. Outages that they caused are excluded.
    """
    fault_index = FaultIndex(faults)
    outages = []
    for ticket, entries in histories:
        for outage in _list_occurrences(ticket, entries, until):
            if fault_index.find(ticket.lab, outage.component, outage.began) is None:
                outages.append(outage)
    return outages


def _list_occurrences(ticket: Ticket, entries: Sequence[TicketEntry], until: float) -> Iterator[UnplannedOutage]:
    """Yield the ticket's occurrences, except those that its history marks as injected."""
    notes = tuple(e.text for e in entries if e.what == TicketAct.NOTE)
    for start, *later_entries in split_history(entries):
        if any(entry.what == TicketEvent.INJECTED for entry in later_entries):
            continue
        ended_at = until
        lost_ops = None
        acknowledged_at = None
        for entry in later_entries:
            if entry.what == TicketEvent.ENDED:
                ended_at = entry.at_wall
                lost_ops = parse_lost_operations(entry.text)
            elif entry.what == TicketState.ACKNOWLEDGED and acknowledged_at is None:
                acknowledged_at = entry.at_wall
        yield UnplannedOutage(
            component=ticket.component,
            symptom=ticket.symptom,
            began=start.at_wall,
            ended=ended_at,
            ticket=ticket.id,
            lost=lost_ops,
            fault=str(ticket.diagnosis.get("fault") or ""),
            cause=str(ticket.diagnosis.get("narrative") or ""),
            notes=notes,
            acknowledged=acknowledged_at,
        )


def split_history(entries: Sequence[TicketEntry]) -> list[list[TicketEntry]]:
    """Split a ticket's history into occurrences, each beginning with the entry that opened or reopened the ticket."""
    occurrences: list[list[TicketEntry]] = []
    for entry in entries:
        if entry.what in _OCCURRENCE_STARTS:
            occurrences.append([entry])
        elif occurrences:
            occurrences[-1].append(entry)
    return occurrences


def _is_injected(ticket: Ticket, faults: FaultIndex) -> bool:
    """Return whether the ticket's latest occurrence was caused by an injection."""
    return bool(ticket.injection) or faults.find(ticket.lab, ticket.component, ticket.began_wall) is not None


def calculate_kpis(
    since: float,
    until: float,
    runs: Sequence[StoredRun],
    histories: Sequence[History],
    watched_times: Sequence[WatchedTime],
    faults: Sequence[FaultTime] = (),
    ticket_count: int = 0,
) -> list[Kpi]:
    """Return the uptime, detection, recovery, ticket and experiment KPIs for a period in Unix seconds.

    Args:
        ticket_count: The number of all tickets, if `histories` omits some resolved tickets.
    """
    outages = [o for o in list_outages(histories, until, faults) if o.began < until and o.ended > since]
    kpis = []
    for component in _list_components(watched_times):
        own_outages = [outage for outage in outages if component in outage.component.split(",")]
        kpis.append(_calculate_uptime(component, own_outages, watched_times, _Span(since, until)))
    kpis += _build_percentile_kpis("detection", [run.detection_s for run in runs], TARGET_DETECTION_S)
    kpis += _build_percentile_kpis("recovery", [run.recovery_s for run in runs], TARGET_RECOVERY_S)
    ticket_count = ticket_count or len(histories)
    kpis.append(_count_critical_tickets(histories, FaultIndex(faults), ticket_count, was_monitored=bool(watched_times)))

    watched_hours = sum_watched_seconds(watched_times, since, until) / 3600
    new_outage_count = sum(since <= outage.began for outage in outages)
    kpis.append(_calculate_incident_interval(watched_hours, new_outage_count))
    kpis.append(_calculate_confirmed_share(runs))
    return kpis


def _count_critical_tickets(
    histories: Sequence[History], faults: FaultIndex, ticket_count: int, *, was_monitored: bool
) -> Kpi:
    unresolved_tickets = [t for t, _ in histories if t.severity == "critical" and t.state is not TicketState.RESOLVED]
    unplanned_tickets = [ticket for ticket in unresolved_tickets if not _is_injected(ticket, faults)]
    count = float(len(unplanned_tickets)) if ticket_count or was_monitored else None
    return build_kpi("open critical tickets", count, "", 0.0, pluralize(ticket_count, "ticket"))


def _calculate_incident_interval(watched_hours: float, incident_count: int) -> Kpi:
    if incident_count and watched_hours > 0:
        mean_hours = watched_hours / incident_count
    elif watched_hours >= TARGET_INTERVAL_H:
        mean_hours = watched_hours  # With no incidents, the monitored time is a lower bound for the mean.
    else:
        mean_hours = None
    sample = f"{incident_count} in {watched_hours:.1f}h"
    return build_kpi("mean time between incidents", mean_hours, "h", TARGET_INTERVAL_H, sample, at_least=True)


def _calculate_confirmed_share(runs: Sequence[StoredRun]) -> Kpi:
    statuses = [run.status for run in runs if run.status.startswith("HYPOTHESIS_")]
    percent = 100 * statuses.count("HYPOTHESIS_CONFIRMED") / len(statuses) if statuses else None
    sample = pluralize(len(statuses), "run")
    return build_kpi("hypotheses confirmed", percent, "%", TARGET_CONFIRMED, sample, at_least=True)


def _list_components(watched_times: Sequence[WatchedTime]) -> list[str]:
    components: set[str] = set()
    for watched in watched_times:
        components.update(watched.components)
    return sorted(components, key=natural_sort_key)


def _calculate_uptime(
    component: str,
    outages: Sequence[UnplannedOutage],
    watched_periods: Sequence[WatchedTime],
    window: _Span,
) -> Kpi:
    """Return a component's uptime as a percentage of the time it was monitored."""
    watched_times = [watched for watched in watched_periods if component in watched.components]
    watched_spans = _list_watched_spans(watched_times, window)
    down_spans = _merge_spans(_Span(o.began, o.ended) for o in outages if o.symptom in DOWN_SYMPTOMS)
    overlaps_s = []
    for down in down_spans:
        first = bisect_right(watched_spans, down.began, key=lambda span: span.ended)
        end = bisect_left(watched_spans, down.ended, key=lambda span: span.began)
        overlaps_s += [min(span.ended, down.ended) - max(span.began, down.began) for span in watched_spans[first:end]]

    watched_s = _sum_spans(watched_spans)
    percent = 100 * (1 - sum(overlaps_s) / watched_s) if watched_s >= MIN_WATCHED_S else None
    return build_kpi(f"uptime {component}", percent, "%", TARGET_UPTIME, f"{watched_s / 3600:.1f}h", at_least=True)


def _build_percentile_kpis(name: str, values: Iterable[float | None], limit: float) -> list[Kpi]:
    measured_values = sorted(v for v in values if v is not None)
    sample = pluralize(len(measured_values), "run")
    return [build_kpi(f"{name} p{p}", find_percentile(measured_values, p), "s", limit, sample) for p in (50, 95)]


def find_percentile(sorted_values: Sequence[float], p: int) -> float | None:
    """Return the nearest-rank percentile, or None if there are no values."""
    return sorted_values[math.ceil(len(sorted_values) * p / 100) - 1] if sorted_values else None


def build_kpi(name: str, value: float | None, unit: str, target: float, n: str, *, at_least: bool = False) -> Kpi:
    """Build a KPI and rate it against `target`, which is a maximum unless `at_least` is set.

    Args:
        n: The sample size as display text, such as `3 runs`.
    """
    if value is None:
        result = KpiResult.NO_DATA
    else:
        is_reached = value >= target if at_least else value <= target
        result = KpiResult.PASS if is_reached else KpiResult.FAIL
    comparison = "≥" if at_least else "≤"
    return Kpi(
        name=name,
        value=value,
        unit=unit,
        target=f"{comparison} {format_quantity(target, unit)}".rstrip(),
        result=result,
        n=n,
    )


def sum_watched_seconds(watched_times: Iterable[WatchedTime], since: float, until: float) -> float:
    """Return the seconds in a period during which at least one console was monitoring."""
    return _sum_spans(_list_watched_spans(watched_times, _Span(since, until)))


def _list_watched_spans(watched_times: Iterable[WatchedTime], window: _Span) -> list[_Span]:
    """Return the parts of the window that were monitored."""
    clipped = (_Span(max(window.began, w.began_wall), min(window.ended, w.until_wall)) for w in watched_times)
    return _merge_spans(clipped)


def _merge_spans(spans: Iterable[_Span]) -> list[_Span]:
    """Merge overlapping time spans, so that concurrent monitoring is not counted twice. Empty spans are dropped."""
    merged: list[_Span] = []
    for span in sorted(span for span in spans if span.ended > span.began):
        if merged and span.began <= merged[-1].ended:
            previous = merged.pop()
            merged.append(_Span(previous.began, max(previous.ended, span.ended)))
        else:
            merged.append(span)
    return merged


def _sum_spans(spans: Sequence[_Span]) -> float:
    return sum(span.ended - span.began for span in spans)
