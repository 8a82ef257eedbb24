"""The objects that the commands of a chat work with, a user's request, and answers that take over three seconds."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from console.model.session_api import SessionApi
from console.model.view import View

MAX_IMMEDIATE_S = 2.0


class ChatAdvisorApi(Protocol):
    """Answers questions without acting on anything. Its text is treated as untrusted: cleaned and cut."""

    @property
    def topics(self) -> Mapping[str, str]:
        """Further commands beside `ask` (`review`, `security`, ...) with their descriptions. A name has at most 32
        lowercase letters, digits, `-` and `_`."""

    async def answer_question(self, topic: str, question: str, view: View) -> str:
        """Answer a question. `topic`: one of `topics`, or `ask`; `view`: the cluster's state. An error is returned as
        text."""


class LateAnswers:
    """The answers that are not finished yet. `max_immediate_s`: how long to wait before an answer is deferred."""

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
        late = asyncio.create_task(_deliver_late(work, deliver))
        self._late_tasks.add(late)
        late.add_done_callback(self._late_tasks.discard)
        return None

    async def close(self) -> None:
        """Cancel the answers that are not finished."""
        for task in list(self._late_tasks):
            task.cancel()
        await asyncio.gather(*self._late_tasks, return_exceptions=True)


async def _deliver_late(work: asyncio.Task[str], deliver: Callable[[str], Awaitable[None]]) -> None:
    await deliver(await work)


@dataclass(frozen=True, slots=True)
class ChatRequest:
    """One command from a chat. `who`: the chat and the user's id, as `discord:123`; `name`: the user's own name;
    `operator`: whether the settings allow the user to act."""

    command: str
    text: str
    who: str
    name: str
    operator: bool = False


class ChatActions(Protocol):
    """The actions that a chat may start. None of them injects."""

    async def list_injected(self) -> Sequence[str]:
        """List the faults that may still be in a cluster, as `kind on component`."""

    async def revert_all(self) -> str:
        """Revert everything and disarm; return the results, one a line."""


@dataclass(frozen=True, slots=True)
class ChatDesk:
    """The context of a command. `read_figures`: returns last week's figures as a table; `record_request`: logs a
    request and whether it was allowed; `revert_codes`: by user, the code that confirms a revert and its end (monotonic
    seconds); `record_answer_time`: is given the seconds that an answer took, and does not block."""

    session: SessionApi
    actions: ChatActions
    read_figures: Callable[[], Awaitable[str]]
    record_request: Callable[[ChatRequest, bool], Awaitable[None]]
    invitation: str = ""
    advisor: ChatAdvisorApi | None = None
    revert_codes: dict[str, tuple[str, float]] = field(default_factory=dict)
    record_answer_time: Callable[[float], None] = lambda _: None

    async def audit(self, request: ChatRequest, *, allowed: bool) -> None:
        """Write a request to the audit log."""
        await self.record_request(request, allowed)
