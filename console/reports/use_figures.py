"""Counts what this machine's console was used for, what it refused, and the contradictions that were settled."""

from __future__ import annotations

from collections import Counter
from collections.abc import Sequence

from console.model.listed_rows import Kpi, KpiResult
from console.model.text import pluralize
from console.storage.audit_counts import CONTRADICTIONS_FOUND, CONTRADICTIONS_SETTLED, FORGED_ACTION, AuditCount

# The actions of the audit log that a person asks for, with their names for a reader.
_USES = {
    "session": "session",
    "inject": "injection",
    "run": "run",
    "rehearse": "rehearsal",
    "model": "model answer",
    "note": "note",
    "chat": "chat order",
    "notarised": "seal",
}


def count_use(since: float, until: float, counts: Sequence[AuditCount]) -> list[Kpi]:
    """Return the figures of a period, given in Unix seconds. They have no targets."""
    totals = Counter[str]()
    for count in counts:
        totals[count.name] += count.number if since <= count.at_wall < until else 0
    uses = Counter({noun: totals[action] for action, noun in _USES.items() if totals[action]})
    most_used = ", ".join(pluralize(number, noun) for noun, number in uses.most_common(2))
    figures = (
        ("recorded actions", uses.total(), most_used or "0 actions"),
        ("refused requests", totals["refused"] + totals[FORGED_ACTION], f"{totals[FORGED_ACTION]} forged"),
        ("contradictions settled", totals[CONTRADICTIONS_SETTLED], f"{totals[CONTRADICTIONS_FOUND]} found"),
    )
    return [Kpi(name, float(value), "", "-", KpiResult.COUNT, sample) for name, value, sample in figures]
