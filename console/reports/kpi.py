"""Calculates a lab's KPIs for a period and rates each against its target as PASS, FAIL or NO DATA.

Injected faults do not count as downtime or as incidents. This module does no I/O.
"""

from __future__ import annotations

import math
from collections.abc import Iterable, Iterator, Sequence

from msgspec import Struct

from console.model.component import natural_sort_key
from console.model.listed_rows import Kpi, KpiResult
from console.model.ticket import Ticket, TicketAct, TicketEntry, TicketEvent, TicketState, parse_lost_operations
from console.model.vocabulary import Trait, list_symptoms
from console.storage.fault_times import FaultTime, find_fault
from console.storage.runs import StoredRun
from console.storage.tickets import INJECTED_ENTRY
from console.storage.watch_log import WatchedTime
from console.util.formatting import format_quantity, pluralize

DOWN_SYMPTOMS = list_symptoms(Trait.DOWNTIME)
TARGET_UPTIME = 99.9  # percent
MIN_WATCHED_S = 3600.0  # minimum monitored time for reporting uptime
TARGET_DETECTION_S = 20.0  # PD reports a store as Disconnected after this long
TARGET_RECOVERY_S = 60.0
TARGET_INTERVAL_H = 24.0
TARGET_CONFIRMED = 80.0  # percent of conclusive runs that confirm their hypothesis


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


History = tuple[Ticket, Sequence[TicketEntry]]


def list_outages(histories: Iterable[History], until: float, faults: Sequence[FaultTime] = ()) -> list[UnplannedOutage]:
    """Return every unplanned outage in the ticket histories. Open outages end at `until`.

    Args:
        faults: Injections by any process. Outages that they caused are excluded.
    """
    return [
        outage
        for ticket, entries in histories
        for outage in _list_occurrences(ticket, entries, until)
        if find_fault(faults, ticket.lab, outage.component, outage.began) is None
    ]


def _list_occurrences(ticket: Ticket, entries: Sequence[TicketEntry], until: float) -> Iterator[UnplannedOutage]:
    """Yield the ticket's occurrences, except those that its history marks as injected."""
    notes = tuple(e.text for e in entries if e.what == TicketAct.NOTE)
    fault, cause = (str(ticket.diagnosis.get(name) or "") for name in ("fault", "narrative"))
    began: float | None = None
    ended_at = until
    is_injected = False
    lost_ops = None
    acknowledged_at = None
    for entry in (*entries, None):
        if entry is None or entry.what in (TicketEvent.OPENED, TicketEvent.RECURRED, TicketEvent.REOPENED):
            if began is not None and not is_injected:
                yield UnplannedOutage(
                    component=ticket.component,
                    symptom=ticket.symptom,
                    began=began,
                    ended=ended_at,
                    ticket=ticket.id,
                    lost=lost_ops,
                    fault=fault,
                    cause=cause,
                    notes=notes,
                    acknowledged=acknowledged_at,
                )
            if entry is not None:
                began = entry.at_wall
                ended_at = until
                is_injected = False
                lost_ops = None
                acknowledged_at = None
        elif entry.what == TicketEvent.ENDED:
            ended_at = entry.at_wall
            lost_ops = parse_lost_operations(entry.text)
        elif entry.what == INJECTED_ENTRY:
            is_injected = True
        elif entry.what == TicketState.ACKNOWLEDGED and acknowledged_at is None:
            acknowledged_at = entry.at_wall


def _is_injected(ticket: Ticket, faults: Sequence[FaultTime]) -> bool:
    """Return whether the ticket's latest occurrence was caused by an injection."""
    return bool(ticket.injection) or find_fault(faults, ticket.lab, ticket.component, ticket.began_wall) is not None


def calculate_kpis(
    since: float,
    until: float,
    runs: Sequence[StoredRun],
    histories: Sequence[History],
    watched_times: Sequence[WatchedTime],
    faults: Sequence[FaultTime] = (),
) -> list[Kpi]:
    """Return the uptime, detection, recovery, ticket and experiment KPIs for a period in Unix seconds."""
    in_window = [o for o in list_outages(histories, until, faults) if o.began < until and o.ended > since]
    rows = [
        _calculate_uptime(c, [o for o in in_window if c in o.component.split(",")], watched_times, (since, until))
        for c in _list_components(watched_times)
    ]
    unresolved_tickets = [t for t, _ in histories if t.severity == "critical" and t.state is not TicketState.RESOLVED]
    critical = [t for t in unresolved_tickets if not _is_injected(t, faults)]
    hours = sum_watched_seconds(watched_times, since, until) / 3600
    begun = sum(since <= o.began for o in in_window)
    confirmations = [r.status == "HYPOTHESIS_CONFIRMED" for r in runs if r.status.startswith("HYPOTHESIS_")]
    return [
        *rows,
        *_build_percentile_kpis("detection", [r.detection_s for r in runs], TARGET_DETECTION_S),
        *_build_percentile_kpis("recovery", [r.recovery_s for r in runs], TARGET_RECOVERY_S),
        build_kpi(
            "open critical tickets",
            float(len(critical)) if histories or watched_times else None,
            "",
            0.0,
            pluralize(len(histories), "ticket"),
        ),
        # With no incidents, the monitored time is a lower bound for the mean.
        build_kpi(
            "mean time between incidents",
            hours / max(1, begun) if _is_conclusive(hours, begun) else None,
            "h",
            TARGET_INTERVAL_H,
            f"{begun} in {hours:.1f}h",
            at_least=True,
        ),
        build_kpi(
            "hypotheses confirmed",
            100 * sum(confirmations) / len(confirmations) if confirmations else None,
            "%",
            TARGET_CONFIRMED,
            pluralize(len(confirmations), "run"),
            at_least=True,
        ),
    ]


def _is_conclusive(hours: float, begun_count: int) -> bool:
    """Return whether there is enough data: at least one incident, or monitoring for the whole target interval."""
    return hours > 0 and (begun_count > 0 or hours >= TARGET_INTERVAL_H)


def _list_components(watched_times: Sequence[WatchedTime]) -> list[str]:
    return sorted({c for w in watched_times for c in w.components}, key=natural_sort_key)


def _calculate_uptime(
    component: str,
    outages: Sequence[UnplannedOutage],
    watched_periods: Sequence[WatchedTime],
    window: tuple[float, float],
) -> Kpi:
    """Return a component's uptime as a percentage of the time it was monitored."""
    watched_times = (w for w in watched_periods if component in w.components)
    spans = _merge_spans((max(window[0], w.began_wall), min(window[1], w.until_wall)) for w in watched_times)
    down_spans = _merge_spans((o.began, o.ended) for o in outages if o.symptom in DOWN_SYMPTOMS)
    total = _sum_spans(spans)
    lost_s = sum(max(0.0, min(b, d) - max(a, c)) for a, b in spans for c, d in down_spans)
    value = 100 * (1 - lost_s / total) if total >= MIN_WATCHED_S else None
    return build_kpi(f"uptime {component}", value, "%", TARGET_UPTIME, f"{total / 3600:.1f}h", at_least=True)


def _build_percentile_kpis(name: str, values: Iterable[float | None], limit: float) -> list[Kpi]:
    measured_values = sorted(v for v in values if v is not None)
    n = pluralize(len(measured_values), "run")
    return [build_kpi(f"{name} p{p}", find_percentile(measured_values, p), "s", limit, n) for p in (50, 95)]


def find_percentile(sorted_values: Sequence[float], p: int) -> float | None:
    """Return the nearest-rank percentile, or None if there are no values."""
    return sorted_values[math.ceil(len(sorted_values) * p / 100) - 1] if sorted_values else None


def build_kpi(name: str, value: float | None, unit: str, target: float, n: str, *, at_least: bool = False) -> Kpi:
    """Build a KPI and rate it against `target`, which is a maximum unless `at_least` is set.

    Args:
        n: The sample size as display text, such as `3 runs`.
    """
    is_reached = value is not None and (value >= target if at_least else value <= target)
    if value is None:
        result = KpiResult.NO_DATA
    elif is_reached:
        result = KpiResult.PASS
    else:
        result = KpiResult.FAIL
    return Kpi(
        name=name,
        value=value,
        unit=unit,
        target=f"{'≥' if at_least else '≤'} {format_quantity(target, unit)}".rstrip(),
        result=result,
        n=n,
    )


def sum_watched_seconds(watched_times: Iterable[WatchedTime], since: float, until: float) -> float:
    """Return the seconds in a period during which at least one console was monitoring."""
    return _sum_spans(_merge_spans((max(since, w.began_wall), min(until, w.until_wall)) for w in watched_times))


def _merge_spans(spans: Iterable[tuple[float, float]]) -> list[tuple[float, float]]:
    """Merge overlapping time spans, so that concurrent monitoring is not counted twice."""
    joined_spans: list[tuple[float, float]] = []
    for began, ended in sorted(s for s in spans if s[1] > s[0]):
        if joined_spans and began <= joined_spans[-1][1]:
            joined_spans[-1] = (joined_spans[-1][0], max(joined_spans[-1][1], ended))
        else:
            joined_spans.append((began, ended))
    return joined_spans


def _sum_spans(spans: Sequence[tuple[float, float]]) -> float:
    return sum(ended - began for began, ended in spans)
