"""Builds advisors for live sessions, recordings and offline use. An advisor sees only what the operator can see."""

from console.extras.advisor.advisor import Advisor
from console.extras.advisor.fact import FactSources
from console.model.session.session_api import SessionApi
from console.model.view import View
from console.monitor.diagnose.llm.prompt import Looker
from console.session.history.run_reports import Reports
from console.session.history.text_search import TextSearch
from console.session.history.tickets import Tickets
from console.settings import Settings, SettingsError, get_state_dir, load_settings
from console.storage import Database
from console.util.structs import replace
lazy from console.session.resources import SessionResources

from .advisor import Conversations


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
    """Build the advisor for a live session.

    Args:
        visible_session: The session, filtered to what the user may see.
        exam: Whether the user is in a drill.
        secret: Whether a hidden game master fault is active.
        remote: Whether the question comes from a chat. Chat questions are not stored in the database.
        from_shell: Whether the session was opened read-only just for this question. If so, the answer reflects the
            configured read-only setting instead.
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
    conversations = Conversations(None if remote else resources.db, lab)
    return Advisor(ground, resources.settings, conversations, look, remote=remote)


def build_record_advisor(record_session: SessionApi) -> Advisor:
    """Build the advisor for a recording or view. No logs are available, so the model gets no tools."""
    ground = FactSources(
        record_session.view,
        record_session.lookups.tickets,
        record_session.lookups.reports,
        record_session.lookups.search,
    )
    try:
        settings = load_settings()
    except SettingsError:  # The chosen server and budget are unknown, so only the rules answer.
        return Advisor(ground, Settings(), Conversations(None, ""), remote=True)
    return Advisor(ground, settings, Conversations(None, ""))


def build_offline_advisor(db: Database, settings: Settings, no_cluster: str) -> Advisor:
    """Build an advisor that uses only the database and the manual, without a cluster."""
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
