"""The objects that commands from a chat work with: the watch's session, the kill switch and the audit log."""

from __future__ import annotations

import logging
import time
import uuid
from collections.abc import Sequence
from pathlib import Path

from console.session.factory import describe_operator
from console.session.live import Session
from console.session.offline_revert import list_injections, revert_labs
from console.settings import Settings
from console.storage import StorageError
from console.storage.audit import AuditTrail
from console.storage.database import open_database
from console.storage.diary import CHAT_SERVICE, AnswerTime, record_answer_time

from .chat.desk import ChatAdvisorApi, ChatDesk, ChatRequest

LOG = logging.getLogger(__name__)
WEEK_S = 7 * 86400.0


class KillSwitch:
    """Implements `ChatActions` as `chaos-console revert` does: without a session, on every cluster of the journal."""

    async def list_injected(self) -> Sequence[str]:
        """List the faults that may still be in a cluster."""
        try:
            return [f"{i.kind} on {i.component}" for i in await list_injections(False)]
        except StorageError as error:
            return [f"not known: {error}"]

    async def revert_all(self) -> str:
        """Revert everything, and disarm."""
        try:
            report = await revert_labs(None, reason="kill switch, from a chat")
        except StorageError as error:
            return f"Nothing was reverted: {error}"
        lines = [f"{r.kind} on {r.component}: {r.outcome.value}, {r.detail}" for r in report.results]
        lines += [*report.failed, *report.unreachable, *report.write_errors, *report.swept]
        return "\n".join(lines) or "Nothing was injected. No fault can be injected until the console is armed."


def build_desk(session: Session, settings: Settings, home: Path, advisor: ChatAdvisorApi | None = None) -> ChatDesk:
    """Create the desk that the commands of every chat share."""

    async def read_figures() -> str:
        from console.reports.kept_figures import load_period_figures

        until, db = time.time(), session.components.db
        if db is None:
            return "There are no figures with --pd, because it uses no database."
        rows = (await load_period_figures(db, until - WEEK_S, until, session.components.mode.value)).kpis
        width = max(len(k.name) for k in rows)
        return "\n".join(f"{k.result.value:<7}  {k.name:<{width}}  {k.value_text or '-'}" for k in rows)

    async def record_request(request: ChatRequest, allowed: bool) -> None:
        row = {"by": request.who, "name": request.name, "command": request.command, "allowed": allowed}
        try:
            async with open_database(home, repair=True) as db:
                await AuditTrail(db, describe_operator()).append("chat", row)
        except StorageError as error:  # a revert must not depend on the log
            LOG.error("the audit log could not be written: %s", error)

    async def store_answer_time(seconds: float) -> None:
        if (db := session.components.db) is not None:
            answer = AnswerTime(time.time(), "", CHAT_SERVICE, seconds * 1000)
            try:
                await record_answer_time(db, session.components.mode.value, answer)
            except StorageError as error:
                LOG.warning("the time of an answer could not be written: %s", error)

    def start_storing(seconds: float) -> None:
        session.start_task(f"answer time {uuid.uuid4()}", store_answer_time(seconds))  # one task runs for each name

    return ChatDesk(
        session,
        KillSwitch(),
        read_figures,
        record_request,
        settings.discord.invitation_url,
        advisor,
        record_answer_time=start_storing,
    )
