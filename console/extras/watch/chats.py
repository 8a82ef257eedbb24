"""Connects the configured chats to a watch: each has its own path, and asks the session's lookups and advisor.

The commands that the advisor proposes are not run, no file is read for a chat, and no model is paid.
"""

from __future__ import annotations

import asyncio
import logging
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path

from console.boundary.secret_reference import resolve_secret
from console.extras.advisor.prompts import DEFAULT_MODE, RESOLVE_PREFIX, TENSION_MODE, load_modes, translate_question
from console.extras.advisor.tension_facts import load_tensions
from console.model.diagnosis import Advice
from console.model.view import View
from console.session.live import Session
from console.session.offline_revert import list_injections, revert_labs
from console.settings import Settings
from console.storage import StorageError
from console.storage.audit import AuditTrail
from console.storage.database import open_database
from console.storage.watch_log import CHAT_SERVICE, ResponseTime, record_answer_time
from console.util.own_process import describe_operator

from .chat.context import ChatAdvisorApi, ChatContext, ChatRequest, LateAnswers
from .chat.discord import Discord
from .chat.slack import Slack
from .chat.slash_commands import SlashCommands
from .endpoints import RequestHandler

ASK_COMMAND = "ask"
LOG = logging.getLogger(__name__)
WEEK_S = 7 * 86400.0


def list_topics() -> Mapping[str, str]:
    """Return the modes that need no file, with their titles, and a command for each tension of the product."""
    modes = {m.name: m.title for m in load_modes().values() if m.takes != "file" and m.name != DEFAULT_MODE}
    tensions = {f"{RESOLVE_PREFIX}{n}": f"{t.title}, with metrics" for n, t in load_tensions().items()}
    return modes | tensions


class ChatAdvisor:
    """Implements `ChatAdvisorApi` of `console/extras/watch/chat`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    @property
    def topics(self) -> Mapping[str, str]:
        """The modes that need no file."""
        return list_topics()

    async def answer_question(self, topic: str, question: str, view: View) -> str:  # noqa: ARG002 - it has the session's own
        """Return the finished answer, with the proposed commands for a reader who has the console open."""
        mode, question = translate_question("" if topic == ASK_COMMAND else topic, question)
        if topic.startswith(RESOLVE_PREFIX):
            mode = TENSION_MODE
            question = topic.removeprefix(RESOLVE_PREFIX)
        last = Advice(question, mode)
        async for advice in self._session.advisor(remote=True).ask(question, mode):
            last = advice
        lines = [last.text or last.error]
        if last.proposals:
            lines.append("In the console: " + "; ".join(f":{p.line}" for p in last.proposals))
        if last.sources:
            lines.append("Sources: " + "; ".join(last.sources))
        return "\n\n".join(line for line in lines if line)


class KillSwitch:
    """Implements `ChatActions` as `chaos-console revert` does: without a session, on every cluster of the journal."""

    async def list_injected(self) -> Sequence[str]:
        """List the faults that may still be in a cluster."""
        try:
            return [f"{i.kind} on {i.component}" for i in await list_injections(everything=False)]
        except StorageError as error:
            return [f"not known: {error}"]

    async def revert_all(self) -> str:
        """Revert everything, and disarm."""
        try:
            report = await revert_labs(None, reason="kill switch, from chat")
        except StorageError as error:
            return f"Nothing was reverted: {error}"
        lines = [f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in report.results]
        lines += [*report.failed, *report.unreachable, *report.write_errors, *report.swept]
        return "\n".join(lines) or "No active faults. Injection is blocked until the console is armed."


def build_chat_context(
    session: Session, settings: Settings, home: Path, advisor: ChatAdvisorApi | None = None
) -> ChatContext:
    """Create the context that the commands of every chat share."""

    async def read_figures() -> str:
        from console.reports.period_figures import load_period_figures

        until = time.time()
        db = session.db
        if db is None:
            return "KPIs are unavailable with --pd, which uses no database."
        rows = (await load_period_figures(db, until - WEEK_S, until, session.mode.value)).kpis
        width = max(len(k.label) for k in rows)
        return "\n".join(f"{k.result.label:<7}  {k.label:<{width}}  {k.value_text or '-'}" for k in rows)

    async def record_request(request: ChatRequest, allowed: bool) -> None:
        row = {"by": request.who, "name": request.name, "command": request.command, "allowed": allowed}
        try:
            async with open_database(home, repair=True) as db:
                await AuditTrail(db, describe_operator()).append("chat", row)
        except StorageError as error:  # a revert must not depend on the log
            LOG.error("failed to write the audit log: %s", error)

    async def store_answer_time(seconds: float) -> None:
        if (db := session.db) is not None:
            answer = ResponseTime(time.time(), "", CHAT_SERVICE, seconds * 1000)
            try:
                await record_answer_time(db, session.mode.value, answer)
            except StorageError as error:
                LOG.warning("failed to save a response time: %s", error)

    def start_storing(seconds: float) -> None:
        session.start_task(f"answer time {uuid.uuid4()}", store_answer_time(seconds))  # one task runs for each name

    return ChatContext(
        session=session,
        actions=KillSwitch(),
        read_figures=read_figures,
        record_request=record_request,
        invitation=settings.discord.invitation_url,
        advisor=advisor,
        record_answer_time=start_storing,
    )


class Chats:
    """The configured chats.

    Args:
        handlers: The request handler of each path.
        usage_counts: How often each command was used.
    """

    def __init__(
        self, late_answers: LateAnswers, handlers: dict[str, RequestHandler], usage_counts: Mapping[str, int]
    ) -> None:
        self._late_answers = late_answers
        self.handlers = handlers
        self.usage_counts = usage_counts

    @staticmethod
    async def create(session: Session, settings: Settings, home: Path, advisor: ChatAdvisorApi | None = None) -> Chats:
        """Create the chats of the settings. Raises MissingSecretError if Slack's signing secret cannot be read."""
        commands = SlashCommands(build_chat_context(session, settings, home, advisor))
        late_answers = LateAnswers()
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
