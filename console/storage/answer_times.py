"""How long answers took: each command of a chat, and one request to PD in each watched minute."""

from __future__ import annotations

from typing import NamedTuple

from .client_minutes import MINUTE_S
from .database import Database

CHAT_SERVICE, PD_SERVICE = "chat", "PD"


class AnswerTime(NamedTuple):
    """One answer. `at_wall`: Unix seconds; `lab`: empty if the answer does not depend on a cluster's health."""

    at_wall: float
    lab: str
    service: str
    answer_ms: float

    @property
    def minute(self) -> int:
        """The minute of the answer, since 1970."""
        return int(self.at_wall // MINUTE_S)


async def record_answer_time(db: Database, mode: str, answer: AnswerTime) -> None:
    """Write the time of an answer. Raises StorageError."""
    await db.execute(
        "INSERT INTO answer_times (at_wall, lab, service, answer_ms, mode) VALUES (?, ?, ?, ?, ?)", (*answer, mode)
    )


async def list_answer_times(db: Database, since: float, until: float, mode: str) -> list[AnswerTime]:
    """Return the answers of a time span. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT at_wall, lab, service, answer_ms FROM answer_times WHERE at_wall >= ? AND at_wall < ? AND mode = ?",
        (since, until, mode),
    )
    return [AnswerTime(*row) for row in rows]
