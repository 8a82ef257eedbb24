"""The earlier turns of a conversation and today's cost of the model, from the database or, without one, from memory."""

from __future__ import annotations

import logging
import time

from console.diagnose.llm.message import TokenUsage
from console.diagnose.llm.model_client import HIGHEST_PRICE, estimate_cost
from console.model.diagnosis import Advice
from console.storage import Database, StorageError
from console.storage.advice import Turn, add_advice, list_turns, read_cost_today

LOG = logging.getLogger(__name__)
MAX_TURNS = 6  # turns that a model is told


class Conversations:
    """The conversations of one lab. Without a database they last as long as this object."""

    def __init__(self, db: Database | None, lab: str) -> None:
        self._db, self._lab = db, lab
        self._turns: list[Turn] = []

    async def list_earlier(self, ticket: str) -> list[Turn]:
        """Return the newest turns of a ticket, oldest first, or none if they cannot be read."""
        if self._db is not None:
            try:
                return await list_turns(self._db, self._lab, ticket, MAX_TURNS)
            except StorageError:
                return []
        return [t for t in self._turns if t.ticket == ticket][-MAX_TURNS:]

    async def save_answer(self, advice: Advice) -> None:
        """Store an answer. An error is only logged."""
        usd = calculate_price(advice)
        self._turns.append(_build_turn(advice, usd))
        if self._db is None:
            return
        try:
            await add_advice(self._db, self._lab, advice, usd)
        except StorageError as error:
            LOG.warning("an answer of the advisor could not be written: %s", error)

    async def get_spent_usd(self) -> float:
        """Return today's cost in USD; if it cannot be read, the cost of this process."""
        if self._db is not None:
            try:
                return await read_cost_today(self._db, time.time())
            except StorageError:
                pass
        return sum(t.usd for t in self._turns)


def calculate_price(advice: Advice) -> float:
    """Return the cost in USD. A model with an unknown price counts as the most expensive one, to keep the budget."""
    if advice.cost_usd is not None:
        return advice.cost_usd
    return estimate_cost(advice.author, TokenUsage(advice.tokens_in, advice.tokens_out), HIGHEST_PRICE) or 0.0


def _build_turn(advice: Advice, usd: float) -> Turn:
    return Turn(time.time(), advice.conversation, advice.mode, advice.question, advice.author, advice.text, usd)
