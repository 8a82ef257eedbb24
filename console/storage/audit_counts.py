"""Counts what the audit log has of a period: acts by their kind, and the contradictions of sealed syntheses."""

from __future__ import annotations

from typing import NamedTuple

from .database import Database

FORGED_ACTION = "forged"
CONTRADICTIONS_FOUND, CONTRADICTIONS_SETTLED = "contradictions", "settled"
_PERIOD = "FROM audit WHERE at_wall >= ? AND at_wall < ? AND json_valid(data)"


class AuditCount(NamedTuple):
    """How often something happened. `at_wall`: Unix seconds; `name`: an action of the log, or a name above."""

    at_wall: float
    name: str
    number: int


async def list_counts(db: Database, since: float, until: float) -> list[AuditCount]:
    """Return the counts of a period, by the minute. A command that a chat was not allowed counts as `refused`; of a
    synthesis only its newest seal counts. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT min(at_wall), CASE WHEN json_extract(data, '$.allowed') = 0 THEN 'refused' ELSE action END,"
        f" total(CASE WHEN action = ? THEN json_extract(data, '$.count') ELSE 1 END) {_PERIOD}"
        " GROUP BY CAST(at_wall / 60 AS INTEGER), 2",
        (FORGED_ACTION, since, until),
    )
    counts = [AuditCount(at, name, int(number)) for at, name, number in rows]
    for name in (CONTRADICTIONS_FOUND, CONTRADICTIONS_SETTLED):
        rows = await db.fetch_rows(
            f"SELECT max(at_wall), CAST(json_extract(data, ?) AS INTEGER) {_PERIOD} AND action = 'notarised'"
            " GROUP BY json_extract(data, '$.path')",
            (f"$.{name}", since, until),
        )
        counts += [AuditCount(at, name, number) for at, number in rows if number]
    return counts
