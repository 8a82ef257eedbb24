"""The chats that are configured in the settings, each with its own path."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from pathlib import Path

from console.boundary.secret_reference import resolve_secret
from console.session.live import Session
from console.settings import Settings

from .chat.desk import ChatAdvisorApi, LateAnswers
from .chat.discord import Discord
from .chat.slack import Slack
from .chat.slash_commands import SlashCommands
from .chat_desk import build_desk
from .endpoints import RequestHandler


class Chats:
    """The configured chats. `handlers`: the request handler of each path; `usage_counts`: how often each command was
    used."""

    def __init__(
        self, late_answers: LateAnswers, handlers: dict[str, RequestHandler], usage_counts: Mapping[str, int]
    ) -> None:
        self._late_answers, self.handlers, self.usage_counts = late_answers, handlers, usage_counts

    @staticmethod
    async def create(session: Session, settings: Settings, home: Path, advisor: ChatAdvisorApi | None = None) -> Chats:
        """Create the chats of the settings. Raises NoSecret if Slack's signing secret cannot be read."""
        commands, late_answers = SlashCommands(build_desk(session, settings, home, advisor)), LateAnswers()
        handlers: dict[str, RequestHandler] = {}
        if settings.discord.application:
            handlers["/discord"] = Discord(settings.discord, commands, late_answers).handle_request
        if settings.slack.secret:
            secret = await asyncio.to_thread(resolve_secret, settings.slack.secret)
            handlers["/slack"] = Slack(settings.slack, secret, commands, late_answers).handle_request
        return Chats(late_answers, handlers, commands.usage_counts)

    async def close(self) -> None:
        """Cancel the answers that are not finished."""
        await self._late_answers.close()
