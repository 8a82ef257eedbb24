"""Queries on the audit log: row data, related rows, action counts, user activity and scheduled job results."""

import json
from itertools import starmap
from typing import Any, NamedTuple

from msgspec import Struct

from console.storage.database import Database
from console.util.safe_output import clean_structure

from . import audit
from .audit import AuditRow

FORGED_ACTION = "forged"
CONTRADICTIONS_FOUND = "contradictions"
CONTRADICTIONS_SETTLED = "settled"
_PERIOD = "FROM audit WHERE at_wall >= ? AND at_wall < ? AND json_valid(data)"
HOUR_S = 3600
JOB_ACTION = "scheduled"


class AuditCount(NamedTuple):
    """The number of occurrences of an action at a point in time."""

    at_wall: float  # Unix seconds
    name: str  # an audit action, or one of the constants above
    number: int


async def list_counts(db: Database, since: float, until: float) -> list[AuditCount]:
    """Return per-minute action counts for a period. Raises StorageError.

    A denied chat command counts as `refused`. The result also includes how many contradictions the session synthesis
    (`extras/synthesis`) found and settled. Those counts come from the `notarised` row that it writes for a checksum
    file. Only the latest row for each file is used.
    """
    rows = await db.fetch_rows(
        "SELECT min(at_wall), CASE WHEN json_extract(data, '$.allowed') = 0 THEN 'refused' ELSE action END,"
        f" total(CASE WHEN action = ? THEN json_extract(data, '$.count') ELSE 1 END) {_PERIOD}"
        " GROUP BY CAST(at_wall / 60 AS INTEGER), 2",
        (FORGED_ACTION, since, until),
    )
    counts = [AuditCount(wall_time, name, int(number)) for wall_time, name, number in rows]
    for name in (CONTRADICTIONS_FOUND, CONTRADICTIONS_SETTLED):
        rows = await db.fetch_rows(
            f"SELECT max(at_wall), CAST(json_extract(data, ?) AS INTEGER) {_PERIOD} AND action = 'notarised'"
            " GROUP BY json_extract(data, '$.path')",
            (f"$.{name}", since, until),
        )
        counts += [AuditCount(wall_time, name, number) for wall_time, number in rows if number]
    return counts


class LoginHour(Struct, frozen=True):
    """An hour in which a user has at least one audit log entry."""

    at_wall: float  # the start of the hour, in Unix seconds
    login: str


async def list_login_hours(db: Database, since: float, until: float) -> list[LoginHour]:
    """Return each user's active hours in a period, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT DISTINCT CAST(at_wall / ? AS INTEGER) * ?,"
        " coalesce(json_extract(data, '$.login.sudo'), json_extract(data, '$.login.user')) FROM audit"
        " WHERE at_wall >= ? AND at_wall < ? AND json_valid(data) ORDER BY 1, 2",
        (HOUR_S, HOUR_S, since, until),
    )
    return [LoginHour(float(wall_time), str(login)) for wall_time, login in rows if login]


class JobResult(Struct, frozen=True):
    at_wall: float  # Unix seconds
    exit_code: int
    message: str  # the last line of the command's output


async def add_job_result(db: Database, job: str, exit_code: int, message: str) -> None:
    """Record the result of a scheduled job. Raises StorageError."""
    await audit.append(db, "watch", JOB_ACTION, {"job": job, "exit_code": exit_code, "why": message})


async def find_last_result(db: Database, job: str) -> JobResult | None:
    """Return the newest result of a job, or None if it never ran. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT at_wall, json_extract(data, '$.exit_code'), json_extract(data, '$.why') FROM audit"
        " WHERE action = ? AND json_valid(data) AND json_extract(data, '$.job') = ? ORDER BY seq DESC LIMIT 1",
        (JOB_ACTION, job),
    )
    return JobResult(*rows[0]) if rows else None


def parse_data(row: AuditRow) -> dict[str, Any]:
    """Parse a row's data. Anything other than a JSON object is returned under the key `unreadable`."""
    try:
        data = json.loads(row.data)
    except ValueError:
        return {"unreadable": row.data}
    return data if isinstance(data, dict) else {"unreadable": data}


def format_brief(row: AuditRow) -> str:
    """Return the row's data on one line, without the login."""
    data = clean_structure({key: value for key, value in parse_data(row).items() if key != "login"})
    return json.dumps(data, separators=(",", ":"), ensure_ascii=False)


def format_details(row: AuditRow) -> str:
    """Return the row's data as indented JSON, with readable text instead of escapes."""
    return json.dumps(clean_structure(parse_data(row)), indent=2, ensure_ascii=False)


async def list_action_rows(db: Database, action: str, limit: int = -1, *, text: str = "") -> list[AuditRow]:
    """Return the latest rows of an action whose data contains `text`, oldest first. Raises StorageError."""
    sql = "SELECT * FROM audit WHERE action = ? AND instr(data, ?) ORDER BY seq DESC LIMIT ?"
    return [AuditRow(*row) for row in reversed(await db.fetch_rows(sql, (action, text, limit)))]


async def list_period_data(db: Database, action: str, since: float, until: float) -> list[tuple[float, dict[str, Any]]]:
    """Return the time and the data of an action's rows in a period, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(f"SELECT * {_PERIOD} AND action = ? ORDER BY seq", (since, until, action))
    return [(row.at_wall, parse_data(row)) for row in starmap(AuditRow, rows)]


async def find_row(db: Database, seq: int) -> AuditRow | None:
    """Return the row with this number, or None. Raises StorageError."""
    rows = await audit.read_rows_after(db, seq - 1.0, 1)  # A float cannot overflow SQLite's integers.
    return rows[0] if rows and rows[0].seq == seq else None


async def list_related(db: Database, row: AuditRow) -> list[AuditRow]:
    """Return the other rows that share a correlation ID, injection ID or run ID with this row. Raises StorageError."""
    names = _list_ids(row)
    spellings = {json.dumps(name, ensure_ascii=is_ascii)[1:-1] for name in names for is_ascii in (True, False)}
    candidates = await db.fetch_rows(
        "SELECT DISTINCT audit.* FROM json_each(?) CROSS JOIN audit WHERE instr(data, value) AND seq != ? ORDER BY seq",
        (json.dumps(sorted(spellings)), row.seq),
    )
    return [other for other in starmap(AuditRow, candidates) if _list_ids(other) & names]


def _list_ids(row: AuditRow) -> set[str]:
    data = parse_data(row)
    ids = [data.get("correlation"), data.get("id")]
    if isinstance(data.get("ids"), list):
        ids += data["ids"]
    return {str(each) for each in ids if each}
