"""Connects the configured chat platforms to a watch session. Each platform has a separate HTTP endpoint.

For chat requests, the advisor does not run its proposed commands, read files, or call a paid model.
"""

import asyncio
import logging
import time
import uuid
from collections.abc import Mapping, Sequence
from pathlib import Path

from console.extras.advisor.prompts import DEFAULT_MODE, RESOLVE_PREFIX, TENSION_MODE, load_modes, translate_question
from console.extras.advisor.tension_facts import load_trade_offs
from console.model.incidents.diagnosis import RULES_AUTHOR, Advice
from console.model.view import View
from console.session.crash_recovery.offline_check import check_labs
from console.session.crash_recovery.offline_revert import list_injections, revert_labs
from console.session.live import Session
from console.settings import Settings
from console.storage import StorageError
from console.storage.audit_log.audit import AuditTrail
from console.storage.database import open_database
from console.storage.watch_log import CHAT_SERVICE, ResponseTime, record_answer_time
from console.util.input.secret_reference import resolve_secret
from console.util.markdown import unescape
from console.util.own_process import describe_operator
lazy from console.reports.period_figures import load_period_figures

from .chat.context import ChatAdvisorApi, ChatContext, ChatRequest, LateAnswers
from .chat.discord import Discord
from .chat.slack import Slack
from .chat.slash_commands import SlashCommands
from .endpoints import RequestHandler

ASK_COMMAND = "ask"
LOG = logging.getLogger(__name__)
WEEK_S = 7 * 86400.0


def list_topics() -> Mapping[str, str]:
    """Return the advisor's chat topics: the modes that need no file, and the design trade-offs it can discuss."""
    modes = {m.name: m.title for m in load_modes().values() if m.takes != "file" and m.name != DEFAULT_MODE}
    tensions = {f"{RESOLVE_PREFIX}{n}": f"{t.title}, with metrics" for n, t in load_trade_offs().items()}
    return modes | tensions


class ChatAdvisor:
    """Implements `ChatAdvisorApi` with the session's advisor."""

    def __init__(self, session: Session) -> None:
        self._session = session

    @property
    def topics(self) -> Mapping[str, str]:
        """The advisor topics available in chat."""
        return list_topics()

    async def answer_question(self, topic: str, question: str, view: View) -> str:  # noqa: ARG002 - protocol argument
        """Return the complete answer, followed by any suggested console commands and sources."""
        mode, question = translate_question("" if topic == ASK_COMMAND else topic, question)
        if topic.startswith(RESOLVE_PREFIX):
            mode = TENSION_MODE
            question = topic.removeprefix(RESOLVE_PREFIX)
        last = Advice(question, mode)
        async for advice in self._session.advisor(remote=True).ask(question, mode):
            last = advice
        text = unescape(last.text) if last.author == RULES_AUTHOR else last.text  # Chats show it in a code block.
        lines = [text or last.error]
        if last.proposals:
            lines.append("In the console: " + "; ".join(f":{p.line}" for p in last.proposals))
        if last.sources:
            lines.append("Sources: " + "; ".join(last.sources))
        return "\n\n".join(line for line in lines if line)


class KillSwitch:
    """Implements `ChatActions`. Like `chaos-console revert`, it covers every cluster in the journal."""

    async def list_injected(self) -> Sequence[str]:
        """List the faults that may still be active."""
        try:
            return [f"{i.kind} on {i.component}" for i in await list_injections(everything=False)]
        except StorageError as error:
            return [f"not known: {error}"]

    async def revert_all(self) -> str:
        """Revert all faults and disarm the console."""
        try:
            report = await revert_labs(None, reason="kill switch, from chat")
        except StorageError as error:
            return f"Nothing was reverted: {error}"
        lines = [f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in report.results]
        lines += [*report.failed, *report.unreachable, *report.write_errors, *report.swept, *report.unchecked]
        try:
            lines += (await check_labs(report)).list_messages()
        except StorageError as error:
            lines.append(f"Failed to check for other users' faults: {error}")
        return "\n".join(lines) or "No active faults. Injection is blocked until the console is armed."


def build_chat_context(
    session: Session, settings: Settings, home: Path, advisor: ChatAdvisorApi | None = None
) -> ChatContext:
    """Create the command context shared by all chat platforms."""

    async def read_figures() -> str:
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
        except StorageError as error:  # an audit log failure must not block a revert
            LOG.error("failed to write the audit log: %s", error)

    async def store_answer_time(seconds: float) -> None:
        if (db := session.db) is not None:
            answer = ResponseTime(time.time(), "", CHAT_SERVICE, seconds * 1000)
            try:
                await record_answer_time(db, session.mode.value, answer)
            except StorageError as error:
                LOG.warning("failed to save a response time: %s", error)

    def start_storing(seconds: float) -> None:
        session.start_task(f"answer time {uuid.uuid4()}", store_answer_time(seconds))  # task names must be unique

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
    """The configured chat integrations.

    Args:
        handlers: Request handlers, keyed by URL path.
        usage_counts: Number of uses per command.
    """

    def __init__(
        self, late_answers: LateAnswers, handlers: dict[str, RequestHandler], usage_counts: Mapping[str, int]
    ) -> None:
        self._late_answers = late_answers
        self.handlers = handlers
        self.usage_counts = usage_counts

    @staticmethod
    async def create(session: Session, settings: Settings, home: Path, advisor: ChatAdvisorApi | None = None) -> Chats:
        """Create the integrations from the settings. Raises MissingSecretError if the Slack secret is unavailable."""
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
        """Cancel all pending responses."""
        await self._late_answers.close()
