"""The objects that the commands of a chat work with, a user's request, and answers that take over three seconds."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Protocol

from msgspec import Struct, field

from console.model.session_api import SessionApi
from console.model.view import View

MAX_IMMEDIATE_S = 2.0


class ChatAdvisorApi(Protocol):
    """Answers questions without acting on anything. Its text is treated as untrusted: cleaned and cut."""

    @property
    def topics(self) -> Mapping[str, str]:
        """Further commands beside `ask` (`review`, `security`, ...) with their descriptions.

        A name has at most 32 lowercase letters, digits, `-` and `_`.
        """

    async def answer_question(self, topic: str, question: str, view: View) -> str:
        """Answer a question. An error is returned as text.

        Args:
            topic: One of `topics`, or `ask`.
            view: The cluster's state.
        """


class LateAnswers:
    """The answers that are not finished yet.

    Args:
        max_immediate_s: How long to wait before an answer is deferred.
    """

    def __init__(self, max_immediate_s: float = MAX_IMMEDIATE_S) -> None:
        self._max_immediate_s = max_immediate_s
        self._late_tasks: set[asyncio.Task[None]] = set()

    async def wait_or_defer(
        self, answer: Coroutine[None, None, str], deliver: Callable[[str], Awaitable[None]]
    ) -> str | None:
        """Return the answer, or None if it takes longer: then `deliver` is called with it."""
        work = asyncio.create_task(answer)
        done, _ = await asyncio.wait({work}, timeout=self._max_immediate_s)
        if done:
            return work.result()
        late_task = asyncio.create_task(_deliver_late(work, deliver))
        self._late_tasks.add(late_task)
        late_task.add_done_callback(self._late_tasks.discard)
        return None

    async def close(self) -> None:
        """Cancel the answers that are not finished."""
        for task in list(self._late_tasks):
            task.cancel()
        await asyncio.gather(*self._late_tasks, return_exceptions=True)


async def _deliver_late(work: asyncio.Task[str], deliver: Callable[[str], Awaitable[None]]) -> None:
    await deliver(await work)


class ChatRequest(Struct, frozen=True):
    """One command from a chat."""

    command: str
    text: str
    who: str  # the chat and the user's id, as `discord:123`
    name: str  # the user's own name
    operator: bool = False  # whether the settings allow the user to act


class ChatActions(Protocol):
    """The actions that a chat may start. None of them injects."""

    async def list_injected(self) -> Sequence[str]:
        """List the faults that may still be in a cluster, as `kind on component`."""

    async def revert_all(self) -> str:
        """Revert everything and disarm; return the results, one a line."""


class ChatContext(Struct, frozen=True):
    """The context of a command."""

    session: SessionApi
    actions: ChatActions
    read_figures: Callable[[], Awaitable[str]]  # returns last week's figures as a table
    record_request: Callable[[ChatRequest, bool], Awaitable[None]]  # logs a request and whether it was allowed
    invitation: str = ""
    advisor: ChatAdvisorApi | None = None
    # By user, the code that confirms a revert and its end (monotonic seconds).
    revert_codes: dict[str, tuple[str, float]] = field(default_factory=dict)
    # Is given the seconds that an answer took, and does not block.
    record_answer_time: Callable[[float], None] = lambda _: None

    async def audit(self, request: ChatRequest, *, allowed: bool) -> None:
        """Write a request to the audit log."""
        await self.record_request(request, allowed)
