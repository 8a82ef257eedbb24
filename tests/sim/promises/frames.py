"""Reads what the header, the chart, the timer and the diagnoses of a dashboard say about failures and client impact."""

from __future__ import annotations

import re

from console.model.health.cluster_level import Level
from console.model.impact_periods import ImpactType
from console.model.view import View
from console.monitor.impact.cluster_status import Impact, build_cluster_status

from .history import Frame, ShownPeriod

_HEADER_STALL = re.compile(r"(?:stalled|failing) for (?:(\d+)m ?)?(\d+)s")


def read_frame(user: str, opened: float, now: float, view: View) -> Frame:
    zero = now - view.now
    status = build_cluster_status(view)
    stall = view.impact.find_ongoing(ImpactType.STALLED)
    header = _HEADER_STALL.search(status.client_state.summary if status.client_state else "")
    stalled_s_by_view = {
        "chart": stall and stall.seconds,
        "header": header and 60 * int(header[1] or 0) + int(header[2]),
    }
    # The timer and the Faults pane show a record, whose stall may have been split at a later injection.
    recorded = [each for record in view.fault_records for each in record.impact.select(ImpactType.STALLED)]
    for period in recorded:
        if period.is_ongoing and not period.is_continuation:
            stalled_s_by_view["timer"] = period.seconds
    return Frame(
        user,
        opened,
        now,
        periods=[
            ShownPeriod(
                each.type.value,
                zero + each.began,
                zero + each.ended,
                each.errors,
                each.is_ongoing,
                each.ended - each.began - each.seconds,
            )
            for each in view.impact.periods
        ],
        stalled_s_by_view={} if status.is_unknown else stalled_s_by_view,
        severities=tuple(cause.diagnosis.severity for cause in status.causes),
        named=frozenset(name for cause in status.causes for name in cause.incident.components),
        is_header_critical=status.state.impact >= Impact.STALLED,
        is_green=view.level is Level.GREEN,
        is_blind=status.is_unknown,
    )
