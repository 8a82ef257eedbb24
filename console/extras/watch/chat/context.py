"""Shared types for chat commands: the request, the command context, and deferred responses."""

import asyncio
from collections.abc import Awaitable, Callable, Coroutine, Mapping, Sequence
from typing import Protocol

from msgspec import Struct, field

from console.model.session.session_api import SessionApi
from console.model.view import View

MAX_IMMEDIATE_S = 2.0


class ChatAdvisorApi(Protocol):
    """A read-only advisor for chat questions. Its output is untrusted, so the caller sanitizes and truncates it."""

    @property
    def topics(self) -> Mapping[str, str]:
        """Additional commands besides `ask`, such as `review` and `security`, mapped to their descriptions.

        A name can have up to 32 characters, using lowercase letters, digits, `-`, and `_`.
        """

    async def answer_question(self, topic: str, question: str, view: View) -> str:
        """Answer a question. Errors are returned as text rather than raised.

        Args:
            topic: A key of `topics`, or `ask`.
            view: The current cluster state.
        """


class LateAnswers:
    """Defers responses that take too long to return in the HTTP reply.

    Args:
        max_immediate_s: Seconds to wait for a response before deferring it.
    """

    def __init__(self, max_immediate_s: float = MAX_IMMEDIATE_S) -> None:
        self._max_immediate_s = max_immediate_s
        self._late_tasks: set[asyncio.Task[None]] = set()

    async def wait_or_defer(
        self, answer: Coroutine[None, None, str], deliver: Callable[[str], Awaitable[None]]
    ) -> str | None:
        """Return the response if it is ready in time. Otherwise, return None and pass it to `deliver` later."""
        work = asyncio.create_task(answer)
        done, _ = await asyncio.wait({work}, timeout=self._max_immediate_s)
        if done:
            return work.result()
        late_task = asyncio.create_task(_deliver_late(work, deliver))
        self._late_tasks.add(late_task)
        late_task.add_done_callback(self._late_tasks.discard)
        return None

    async def close(self) -> None:
        """Cancel all pending responses."""
        for task in list(self._late_tasks):
            task.cancel()
        await asyncio.gather(*self._late_tasks, return_exceptions=True)


async def _deliver_late(work: asyncio.Task[str], deliver: Callable[[str], Awaitable[None]]) -> None:
    await deliver(await work)


class ChatRequest(Struct, frozen=True):
    command: str
    text: str
    who: str  # platform and user ID, such as `discord:123`
    name: str  # username on the platform
    operator: bool = False  # whether the user is configured as an operator


class ChatActions(Protocol):
    """Actions available to chat commands. Fault injection is not among them."""

    async def list_injected(self) -> Sequence[str]:
        """List the faults that may still be active, formatted as `kind on component`."""

    async def revert_all(self) -> str:
        """Revert all faults and disarm the console. Returns one result per line."""


class ChatContext(Struct, frozen=True):
    session: SessionApi
    actions: ChatActions
    read_figures: Callable[[], Awaitable[str]]  # returns a table of the past week's KPIs
    record_request: Callable[[ChatRequest, bool], Awaitable[None]]  # logs a request and whether it was allowed
    invitation: str = ""
    advisor: ChatAdvisorApi | None = None
    # Maps each user to a revert confirmation code and its expiration time (monotonic seconds).
    revert_codes: dict[str, tuple[str, float]] = field(default_factory=dict)
    # Called with each command's response time in seconds. Must not block.
    record_answer_time: Callable[[float], None] = lambda _: None

    async def audit(self, request: ChatRequest, *, allowed: bool) -> None:
        await self.record_request(request, allowed)
