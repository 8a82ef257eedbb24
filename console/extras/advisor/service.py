"""The advisor over a session; it sees only what the operator sees."""

from __future__ import annotations

from typing import TYPE_CHECKING

from console.diagnose.llm.prompt import Looker
from console.extras.advisor.advisor import Advisor
from console.extras.advisor.fact import FactSources
from console.model.session_api import SessionApi
from console.model.view import View
from console.session.run_reports import Reports
from console.session.text_search import TextSearch
from console.session.tickets import Tickets
from console.settings import Settings, get_state_dir
from console.storage import Database
from console.util.structs import replace

from .advisor import Conversations

if TYPE_CHECKING:
    from console.session.resources import SessionResources


def build_advisor(
    visible_session: SessionApi,
    resources: SessionResources,
    look: Looker,
    *,
    lab: str,
    secret: bool,
    exam: bool,
    remote: bool,
    from_shell: bool = False,
) -> Advisor:
    """Build the advisor of a live session.

    Args:
        visible_session: The session as the asking person may see it.
        exam: That person is in a drill.
        secret: The game master keeps a secret.
        remote: The question comes from a chat, whose questions are not stored with the operator's.
        from_shell: The session was opened read-only for this question, which is about the operator's console.
    """

    def get_view() -> View:
        view = visible_session.view()
        if not from_shell or resources.actor is None:
            return view
        reason = (
            "`read_only` is set under `[safety]` in the config file." if resources.settings.safety.read_only else ""
        )
        return replace(view, read_only=bool(reason), read_only_reason=reason)

    lookups = (visible_session.lookups.tickets, visible_session.lookups.reports, visible_session.lookups.search)
    ground = FactSources(
        get_view,
        *lookups,
        has_secret=secret,
        in_drill=exam,
        db=resources.db,
        lab=lab,
        read_details=visible_session.inspect_component,
        invitation=resources.settings.discord.invitation_url,
        document_folder=None if remote or exam else get_state_dir(),
    )
    audit = resources.actor.record_action if resources.actor is not None else None
    conversations = Conversations(None if remote else resources.db, lab)
    return Advisor(ground, resources.settings, conversations, look, audit, remote=remote)


def build_record_advisor(record_session: SessionApi) -> Advisor:
    """Build the advisor of a record or a view. It has no log to read, so the model makes no looks of its own."""
    ground = FactSources(
        record_session.view,
        record_session.lookups.tickets,
        record_session.lookups.reports,
        record_session.lookups.search,
    )
    return Advisor(ground, Settings(), Conversations(None, ""))


def build_offline_advisor(db: Database, settings: Settings, no_cluster: str) -> Advisor:
    """Build an advisor without a cluster, over stored data and texts."""
    ground = FactSources(
        lambda: None,
        Tickets(db),
        Reports(db),
        TextSearch(db),
        no_cluster=no_cluster,
        db=db,
        invitation=settings.discord.invitation_url,
    )
    return Advisor(ground, settings, Conversations(db, ""))
