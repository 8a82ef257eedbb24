"""Stores drill attempts and their scores."""

import time
from collections.abc import Sequence

from msgspec import Struct
from msgspec.structs import astuple

from .database import Database

PASSING_POINTS = 60  # out of 100
REPEAT_AFTER_S = 3 * 86400.0  # an attempt this long after a pass counts as a repeat


class Attempt(Struct, frozen=True):
    who: str  # the login name
    drill: str
    level: int
    seed: int
    points: int  # out of 100
    hints: int
    seconds: float  # from the drill's event to the answer
    answer: str
    at_wall: float = 0.0  # Unix seconds

    @property
    def passed(self) -> bool:
        return self.points >= PASSING_POINTS


def list_repeats(attempts: Sequence[Attempt]) -> list[Attempt]:
    """Return the attempts made at least `REPEAT_AFTER_S` after the same learner first passed that drill.

    Args:
        attempts: The attempts, oldest first.
    """
    first_passes = {(a.who, a.drill): a.at_wall for a in reversed(attempts) if a.passed}
    return [a for a in attempts if a.at_wall - first_passes.get((a.who, a.drill), a.at_wall) >= REPEAT_AFTER_S]


async def add_attempt(db: Database, attempt: Attempt) -> None:
    """Store an attempt, using the current time unless `at_wall` is set. Raises StorageError."""
    *values, at = astuple(attempt)
    await db.execute(
        "INSERT INTO drill_attempts VALUES (NULL, ?, ?, ?, ?, ?, ?, ?, ?, ?)", (*values, at or time.time())
    )


async def list_attempts(db: Database, learner: str = "") -> list[Attempt]:
    """Return one learner's attempts, or everyone's by default, oldest first. Raises StorageError."""
    rows = await db.fetch_rows(
        "SELECT who, drill, level, seed, points, hints, seconds, answer, at_wall FROM drill_attempts"
        " WHERE ? IN ('', who) ORDER BY number",
        (learner,),
    )
    return [Attempt(*row) for row in rows]


async def delete_attempts(db: Database, learner: str, drill: str) -> int:
    """Delete a learner's attempts at one drill, or at all if `drill` is empty. Returns the number deleted.

    Raises StorageError.
    """
    return await db.execute("DELETE FROM drill_attempts WHERE who = ? AND ? IN ('', drill)", (learner, drill))
