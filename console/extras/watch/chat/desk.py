"""The objects that the commands of a chat work with, and the request of a user."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from dataclasses import dataclass, field
from typing import Protocol

from console.model.session_api import SessionApi

from .advisor import ChatAdvisorApi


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
