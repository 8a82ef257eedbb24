"""The advisor's questions and answers, by ticket, and the cost of its model."""

from __future__ import annotations

import time

from msgspec import Struct

from console.model.diagnosis import Advice
from console.util.secrets import redact_known_secrets

from .database import Database

DAY_S = 86_400


class Turn(Struct, frozen=True):
    """One question and its answer."""

    at_wall: float  # Unix seconds
    ticket: str  # empty for a question about the lab itself
    mode: str
    question: str
    author: str
    text: str
    usd: float


async def add_advice(db: Database, lab: str, advice: Advice, usd: float) -> None:
    """Add a question and its answer. Raises StorageError."""
    texts = (redact_known_secrets(advice.question), advice.author, redact_known_secrets(advice.text))
    await db.execute(
        "INSERT INTO advice VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)",
        (time.time(), lab, advice.conversation, advice.mode, *texts, advice.tokens_in, advice.tokens_out, usd),
    )


async def list_turns(db: Database, lab: str, ticket: str, limit: int) -> list[Turn]:
    """Return the newest turns about one ticket, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT at_wall, ticket, mode, question, author, text, usd FROM advice WHERE lab = ? AND ticket = ?"
        " ORDER BY number DESC LIMIT ?",
        (lab, ticket, limit),
    )
    return [Turn(*row) for row in reversed(rows)]


async def find_turn(db: Database, number: int) -> Turn | None:
    """Return a question and its answer by their number, or None. Raises StorageError."""
    sql = "SELECT at_wall, ticket, mode, question, author, text, usd FROM advice WHERE number = ?"
    return next((Turn(*row) for row in await db.fetch_rows(sql, (number,))), None)


async def count_model_answers(db: Database) -> int:
    """Return how many answers a model has written. Raises StorageError."""
    rows = await db.fetch_rows("SELECT COUNT(*) FROM advice WHERE tokens_in > 0")
    return int(rows[0][0])


async def count_days_above(db: Database, usd: float) -> int:
    """Return on how many days (UTC) the answers cost more than this. Raises StorageError."""
    sql = "SELECT 1 FROM advice GROUP BY CAST(at_wall / ? AS INTEGER) HAVING SUM(usd) > ?"
    return len(await db.fetch_rows(sql, (DAY_S, usd)))


async def read_cost_today(db: Database, now: float) -> float:
    """Return the USD spent since midnight UTC in all labs, which share one budget. Raises StorageError."""
    rows = await db.fetch_rows("SELECT COALESCE(SUM(usd), 0) FROM advice WHERE at_wall >= ?", (now - now % DAY_S,))
    return float(rows[0][0])
