"""Stores which model servers the user has allowed, and what their requests cost."""

import json
import os
import time
from collections.abc import Mapping
from pathlib import Path
from sqlite3 import Connection

from console.storage.database import Database
from console.util.data_folder import refuse_link
from console.util.input import caps, json_text, text_file
from console.util.input.shapes import read_mapping

from . import audit

CONSENT_FILE = "model-consent.json"  # in the data directory
CONSENT_ACTION = "model consent"
REQUEST_ACTION = "model"
COST_ACTION = "model cost"
DAY_S = 86_400
# The USD spent on each UTC day since a given time. A request adds its reservation, and its cost row replaces that.
# Up to version 0.12, only the `advice` table recorded costs. It now repeats some of them, so the larger sum applies.
_DAILY_COSTS = f"""
    SELECT max(usd) AS usd FROM (
        SELECT CAST(at_wall / {DAY_S} AS INTEGER) AS day, total(usd) AS usd FROM advice WHERE at_wall >= ?1 GROUP BY 1
        UNION ALL
        SELECT CAST(at_wall / {DAY_S} AS INTEGER), total(CASE action
            WHEN '{REQUEST_ACTION}' THEN json_extract(data, '$.reserved_usd')
            ELSE json_extract(data, '$.usd') - json_extract(data, '$.reserved_usd') END)
        FROM audit WHERE at_wall >= ?1 AND action IN ('{REQUEST_ACTION}', '{COST_ACTION}') AND json_valid(data)
        GROUP BY 1
    ) GROUP BY day
"""  # noqa: S608 - only constants
_TOTAL_COST = f"SELECT total(usd) FROM ({_DAILY_COSTS})"  # noqa: S608 - only constants


class BudgetError(Exception):
    """A request could exceed the daily budget."""


def read_consent(home: Path, server: str) -> bool | None:
    """Return whether the user allowed requests to a server, or None if no answer can be read."""
    answer = _read_answers(home).get(server)
    return answer if isinstance(answer, bool) else None


def write_consent(home: Path, server: str, *, is_allowed: bool) -> None:
    """Store the user's answer for a server. Raises OSError."""
    draft = refuse_link(home / f"{CONSENT_FILE}.{os.getpid()}")
    draft.write_text(json.dumps({**_read_answers(home), server: is_allowed}), encoding="utf-8")
    draft.replace(home / CONSENT_FILE)


def _read_answers(home: Path) -> Mapping[str, object]:
    try:
        content = text_file.read_file(home / CONSENT_FILE, caps.SETTINGS_FILE)
        return read_mapping(json_text.decode_json(content, caps.SETTINGS_FILE))
    except OSError, ValueError:
        return {}


async def reserve_cost(db: Database, actor: str, details: Mapping[str, object], usd: float, budget_usd: float) -> None:
    """Audit a request that costs at most `usd`, if today's budget covers it. Raises BudgetError or StorageError."""

    def check_budget(connection: Connection) -> None:
        if usd and connection.execute(_TOTAL_COST, (_find_midnight(time.time()),)).fetchone()[0] + usd > budget_usd:
            raise BudgetError

    await audit.append(db, actor, REQUEST_ACTION, {**details, "reserved_usd": round(usd, 6)}, check=check_budget)


async def settle_cost(db: Database, actor: str, *, reserved_usd: float, usd: float) -> None:
    """Replace a reservation with the actual cost. Raises StorageError."""
    await audit.append(db, actor, COST_ACTION, {"reserved_usd": round(reserved_usd, 6), "usd": round(usd, 6)})


async def read_cost_today(db: Database, now: float) -> float:
    """Return the USD spent since midnight UTC in all labs, which share one budget. Raises StorageError."""
    return float((await db.fetch_rows(_TOTAL_COST, (_find_midnight(now),)))[0][0])


async def count_days_above(db: Database, usd: float) -> int:
    """Return the number of UTC days on which the total cost exceeded `usd`. Raises StorageError."""
    return sum(row[0] > usd for row in await db.fetch_rows(_DAILY_COSTS, (0,)))


def _find_midnight(now: float) -> float:
    return now - now % DAY_S
