"""Wraps a session for a drill, exposing all measurements but hiding the console's diagnoses."""

from console.model.observation import DOCKER
from console.model.session.session_api import AdvisorApi, Demo, Live, LookupsApi, ModelConsent, Transport, TrialsApi
from console.model.view import View
from console.session.game_master import remove_opinion
from console.session.history.lookups import AuditReader, Lookups
from console.session.history.text_search import TextSearch
from console.session.history.tickets import Tickets
from console.util.structs import replace
lazy from console.session.live import Session

lazy from .drill_attempt import DrillAttempt

_REVEALING_ACTIONS = ("pause", "unpause", "disconnect", "connect", "update")


def _remove_engine_details(view: View) -> View:
    """Hide pause and network state from the view, because they would reveal the answer.

    The learner can still find them with `docker ps` and `docker inspect` in another terminal.
    """
    instances = {}
    for name, instance in view.cluster.instances.items():
        state = "running" if instance.state == "paused" else instance.state
        instances[name] = replace(instance, state=state, networks=None)
    events = tuple(e for e in view.timeline if not (e.source == DOCKER and e.action in _REVEALING_ACTIONS))
    return replace(view, cluster=replace(view.cluster, instances=instances), timeline=events)


class _LearnerLookups:
    """Session lookups with the tickets, audit log and stored search results hidden, since they reveal the fault."""

    def __init__(self, lookups: Lookups) -> None:
        self._lookups = lookups
        self.tickets = Tickets(why_none="tickets are hidden until you answer the drill")
        self.audit = AuditReader(why_none="the audit log is hidden until you answer the drill")
        self.search = TextSearch()
        self.reports = lookups.reports
        self.figures = lookups.figures
        self.check_services = lookups.check_services

    @property
    def trials(self) -> TrialsApi:
        return self._lookups.trials


class LearnerSession:
    """The session as seen in a drill. Members are allowlisted, so that new session methods cannot leak the answer."""

    def __init__(self, session: Session, drill: DrillAttempt) -> None:
        self._session = session
        self._drill = drill
        self.now = session.now
        self.relax_polling = session.relax_polling
        self.defer_for_key = session.defer_for_key
        self.wait_for_news = session.wait_for_news
        self.watch_regions = session.watch_regions
        self.set_own_reads = session.set_own_reads
        self.cancel_diagnosis = session.cancel_diagnosis
        self.run_deciding_test = session.run_deciding_test
        self.inspect_component = session.inspect_component
        self.note = session.note
        self.close = session.close

    @property
    def version(self) -> int:
        return self._session.version

    @property
    def news(self) -> int:
        return self._session.news

    @property
    def live(self) -> Live | None:
        return self._session.live

    @property
    def transport(self) -> Transport | None:
        return self._session.transport

    @property
    def demo(self) -> Demo | None:
        return self._session.demo

    def view(self) -> View:
        """Return the view with the drill's state added.

        Incidents and diagnoses are hidden until the learner answers.
        """
        view = replace(self._session.view(), drill=self._drill.build_sheet())
        return _remove_engine_details(remove_opinion(view)) if self._drill.hidden else view

    @property
    def lookups(self) -> LookupsApi:
        """The session's lookups, restricted until the learner answers."""
        return _LearnerLookups(self._session.lookups) if self._drill.hidden else self._session.lookups

    def advisor(self) -> AdvisorApi:
        """Return an advisor that sees only what the learner sees, and does not name the fault."""
        return self._session.advisor(self, exam=self._drill.hidden)

    @property
    def model_consent(self) -> ModelConsent:
        return self._session.model_consent

    def diagnose(self, incident: str = "") -> str:
        """Request a diagnosis, which is refused until the learner answers."""
        if self._drill.hidden:
            return "in a drill, you diagnose: :answer KIND COMPONENT"
        return self._session.diagnose(incident)
