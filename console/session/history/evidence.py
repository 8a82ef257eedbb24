"""Decides which parts of a recording hold evidence, so that rotation must keep them."""

from collections.abc import Iterable

from console.model.consistency import CheckState
from console.model.injections.fault_record import FaultRecord
from console.monitor.diagnose.pipeline import DiagnosedIncident

MARGIN_S = 300.0  # covers the baseline before an event, and the recovery after it
MAX_SPAN_S = 86_400.0  # Only the first day and the end of a longer incident are kept, or it could fill the disk.


def holds_evidence(
    start: float,
    end: float,
    diagnosed: Iterable[DiagnosedIncident],
    faults: Iterable[FaultRecord],
    check: CheckState | None,
) -> bool:
    """Return whether the session time from `start` to `end` overlaps an incident, a fault or a violation."""
    spans = [(each.incident.began, each.incident.ended) for each in diagnosed if each.incident.is_confirmed]
    spans += [(fault.began, fault.ended) for fault in faults if fault.injections]
    if check is not None and check.violated_at is not None:
        spans.append((check.violated_at, check.violated_at))

    def overlaps(first: float, last: float) -> bool:
        return first - MARGIN_S <= end and start <= last + MARGIN_S

    return any(
        overlaps(began, began + MAX_SPAN_S)
        if ended is None
        else overlaps(began, min(ended, began + MAX_SPAN_S)) or overlaps(ended, ended)
        for began, ended in spans
    )
