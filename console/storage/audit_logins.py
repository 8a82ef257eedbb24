"""Lists the people who did something, by the audit log."""

from __future__ import annotations

from dataclasses import dataclass

from .database import Database

HOUR_S = 3600


@dataclass(frozen=True, slots=True)
class LoginHour:
    """An hour in which a person did something that the audit log has. `at_wall`: its start, in Unix seconds."""

    at_wall: float
    login: str


async def list_login_hours(db: Database, since: float, until: float) -> list[LoginHour]:
    """Return every hour of every person in a time span, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT DISTINCT CAST(at_wall / ? AS INTEGER) * ?,"
        " coalesce(json_extract(data, '$.login.sudo'), json_extract(data, '$.login.user')) FROM audit"
        " WHERE at_wall >= ? AND at_wall < ? AND json_valid(data) ORDER BY 1, 2",
        (HOUR_S, HOUR_S, since, until),
    )
    return [LoginHour(float(at), str(login)) for at, login in rows if login]
