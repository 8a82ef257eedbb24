"""A live or simulated session: it takes observations, offers a frozen view, and acts on the cluster."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from console.detect.crashes import OrderedEnd, list_crashes, list_ordered_ends
from console.diagnose.pipeline import DiagnosedIncident
from console.extras import load_extra
from console.model.cluster import REGION_LIST_KIND, Cluster
from console.model.crash import Crash
from console.model.fault import Injection, Revert
from console.model.health.cluster_level import evaluate_level
from console.model.health.component_health import is_load_running
from console.model.health.region_health import have_moved
from console.model.incident import Incident
from console.model.observation import Observation
from console.model.platform import PlatformError
from console.model.session_api import AdvisorApi, Demo, SessionApi
from console.model.session_events import Noted, SessionEvent
from console.model.view import Chapter, ComponentDetails, View
from console.observe.plan import Sources
from console.observe.record import TIME_DIGITS
from console.observe.supervised_source import Tasks, clean_observation
from console.util.own_process import BEAT_S
from console.util.private_text import hide_private
from console.util.safe_output import clean_line

from .application_controller import ApplicationController
from .change_counter import ChangeCounter
from .check_controller import CheckController
from .deciding_tests import DecidingTests
from .detection_timer import DetectionTiming
from .diagnoser import Diagnoser, ModelTools
from .diagnosis_policy import DiagnosisPolicy
from .game_master import remove_opinion
from .instance_details import ComponentInspector, UsageHistory
from .load_controller import LoadController
from .lookups import Lookups
from .operations import Operations
from .own_reads import ReadingSupervisor
from .resources import SessionResources
from .sinks import IncidentChanges, Sinks
from .stuck_client import ClientRestarter
from .ticket_writer import TicketWriter
from .timeline import Timeline
from .verdict import find_earlier_start
from .watch_feeds import RepositoryFeed, UnsentAlertFeed
from .watch_log import WatchLog

YOUNG_INCIDENT_S = 120.0  # an older one may stand for days, and its regions are not asked for all the time
MAX_START_S = 10.0  # after this time without any data, the session reports that there is no cluster
FIRST_PICTURE_TIMEOUT_S = 1.0  # a cluster whose PD is silent is shown without its leader
MAX_MARKS = 60
CLEANUP_TIMEOUT_S = 8.0  # for this console's helper containers to be removed


@dataclass(eq=False, kw_only=True)
class Session:
    """One running console: it observes a cluster and acts on it; implements `SessionApi`.

    All methods run on one event loop. `wiring.py` makes and connects the parts.
    """

    resources: SessionResources
    changes: ChangeCounter
    tasks: Tasks
    timeline: Timeline
    sinks: Sinks
    ticket_writer: TicketWriter
    sources: Sources
    reading: ReadingSupervisor
    usage: UsageHistory
    inspector: ComponentInspector
    timing: DetectionTiming
    diagnoser: Diagnoser
    operations: Operations
    stuck_client: ClientRestarter
    consistency: CheckController
    own_load: LoadController
    application: ApplicationController
    repositories: RepositoryFeed
    unsent_alerts: UnsentAlertFeed
    tools: ModelTools
    policy: DiagnosisPolicy
    deciding_tests: DecidingTests
    lookups: Lookups

    why_simulated: str = ""  # why a simulated cluster is used although none was requested
    _incidents: IncidentChanges = field(default_factory=IncidentChanges)
    _fed_t: float = 0.0  # of the last observation
    _view: View | None = None
    _chapter: Chapter | None = None
    _demo: Demo | None = None
    _is_presented: bool = False  # a demo plays, or has played
    _opinion_hidden: bool = False  # True while an audience guesses
    _closing: asyncio.Task[tuple[Revert, ...]] | None = None

    # -- start and close ----------------------------------------------------------------------------------------------

    async def start(self, *, draws_first: bool = False) -> None:
        """Revert what a crashed console left, then begin to observe.

        Args:
            draws_first: A screen waits for the cluster. All that its first picture does not need begins after it, and
                no fault is injected before the preflight and the sweep have ended.
        """
        self.operations.list_faults()
        if self.resources.supervisor is not None:
            await self.resources.supervisor.revert_leftovers(self)
            self.tasks.start("supervisor", self.resources.supervisor.run(self))
        self.sources.start()
        if not draws_first:
            self._start_background_tasks()
            return
        if self.resources.actor is not None:
            self.resources.actor.is_ready.clear()
        self.tasks.start("start", self._start_after_first_picture())

    async def _start_after_first_picture(self) -> None:
        try:
            await self.wait_until(lambda: self.cluster.leader is not None, FIRST_PICTURE_TIMEOUT_S)
            await asyncio.sleep(BEAT_S)  # the screen draws meanwhile
            self._start_background_tasks()
            await self.tasks.wait("preflight", "first sweep")
        finally:
            if self.resources.actor is not None:
                self.resources.actor.is_ready.set()

    def _start_background_tasks(self) -> None:
        self.sources.start_load_log()
        self.application.begin()
        if not self.resources.is_short:
            self.tasks.start("reads", self.reading.run())
        if self.resources.actor is not None and not self.resources.embedded:
            self.tasks.start("load of others", self.own_load.hear_others())
        if self.resources.owns_injections and self.resources.actor is not None:
            self.tasks.start(
                "begun", self.resources.actor.record_action("session", **self.resources.build_audit_data())
            )
            self.tasks.start("abandoned keys", self.consistency.remove_abandoned_keys())
            self.tasks.start("stuck client", self.stuck_client.run())
            self.tasks.start("preflight", self.operations.check_availability())  # it may start a helper container
        if self.resources.db is not None and self.resources.keeps_history:
            self.tasks.start("tickets", self.ticket_writer.run())
            self.tasks.start("repositories", self.repositories.run())
            self.tasks.start("unsent alerts", self.unsent_alerts.run())
            self.tasks.start("watch log", WatchLog(self.resources, self.lookups.tickets.lab).run())
        if self.resources.supervisor is not None and not self.resources.embedded:
            self.tasks.start("first sweep", self.resources.supervisor.sweep_leftovers(self))
            self.tasks.start("sweep", self.resources.supervisor.keep_sweeping(self))

    def emit(self, event: SessionEvent) -> None:
        """Pass an event to every sink."""
        self.sinks.emit(event)

    def start_task(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        """Run a task beside the session, at most until the session closes."""
        self.tasks.start(name, work)

    def collect_due_reverts(self) -> list[Coroutine[Any, Any, object]]:
        """Return the reverts that are due now, as coroutines to be started."""
        return self.operations.collect_due_reverts()

    async def close(self, reason: str) -> tuple[Revert, ...]:
        """Revert live injections, stop the sources, finish the record. A second call waits for the first."""
        if self._closing is None:
            self._closing = asyncio.create_task(self._close(reason))
        return await asyncio.shield(self._closing)

    async def _close(self, reason: str) -> tuple[Revert, ...]:
        resources = self.resources
        results: tuple[Revert, ...] = ()
        if resources.owns_injections and not self.operations.detached:
            results = await self.operations.revert_all(reason, disarm=False)
        await asyncio.gather(self.consistency.close(), self.own_load.close(), self.application.close())
        await self.policy.close()
        await self.tasks.close(CLEANUP_TIMEOUT_S)
        await self.sources.close()
        await self.ticket_writer.close()
        if resources.actor is not None:
            await resources.actor.lab.close()
        if resources.supervisor is not None:
            await resources.supervisor.release_lease()
        if resources.recording is not None:
            resources.recording.close()
        for closer in resources.closers:
            with contextlib.suppress(OSError, PlatformError, TimeoutError):
                await closer()
        return results

    # -- observe and evaluate
    # --------------------------------------------------------------------------------------------

    def feed(self, obs: Observation) -> None:
        """Take one observation from a source through record, fold, detection and rules.

        Its text is made printable and loses its secrets here, so that all later code may show, send and store it.
        """
        # The session evaluates the times that its record has, in their order, so that a replay finds the same
        # incidents.
        self._fed_t = max(self._fed_t, round(obs.t, TIME_DIGITS))
        obs = clean_observation(obs, self._fed_t)
        if self.resources.recording is not None:
            self.resources.recording.write(obs, cleaned=True)
        pipeline = self.resources.pipeline
        earlier_events = self.timeline.events
        earlier_regions = pipeline.cluster.region_list
        has_changed = pipeline.feed(obs)
        if obs.kind.startswith("stats/"):
            self.usage.add_sample(pipeline.cluster, obs.kind.removeprefix("stats/"))
        self.timeline.observe(obs, pipeline.cluster, pipeline.detection.incidents)
        if has_changed:
            self._report_incidents()
        if has_changed or obs.kind == "tick":
            self._follow_incidents()
        have_regions_moved = obs.kind == REGION_LIST_KIND and have_moved(earlier_regions, pipeline.cluster.region_list)
        self.changes.note_change(news=have_regions_moved or self.timeline.events is not earlier_events)

    def _report_incidents(self) -> None:
        """Pass the changes of the incidents to the sinks."""
        for change in self._incidents.find_changes(self.now(), (j.incident for j in self.diagnosed)):
            self.emit(change)
            if change.incident.began_before_session and change.incident.ended is None:
                self.tasks.start(f"start of {change.incident.id}", self._date_incident(change.incident))

    async def _date_incident(self, incident: Incident) -> None:
        """Date an incident from before the session by what an earlier process has stored."""
        began_wall = await find_earlier_start(self.resources, self.lookups.tickets.lab, incident)
        if began_wall is not None:
            self.resources.pipeline.set_known_start(incident.id, self._to_session_time(began_wall))
            self.changes.note_change()

    def _follow_incidents(self) -> None:
        """Start the diagnoses and deciding tests that are due, and update the detection timer."""
        for diagnosed in self.policy.follow_incidents(self.now()):
            self.operations.marks.append((diagnosed.incident.opened, "detected"))
        self.deciding_tests.start_due_test(self.now())
        self._update_timer()
        if not self.resources.is_short:
            running = (timer for timer in self.timing.timers if timer.running)
            is_eventful = any(timer.injection or self.now() - timer.zero < YOUNG_INCIDENT_S for timer in running)
            self.sources.follow_regions(self.resources.pipeline.cluster, is_eventful=is_eventful)

    def _update_timer(self) -> None:
        injections = self._list_shown_injections()
        self.timeline.add_begun_injections(injections)
        self.timing.update(injections, self.diagnosed, self.diagnoser.run, self.resources.pipeline.cluster)

    def _list_shown_injections(self) -> tuple[Injection, ...]:
        actor = self.resources.actor
        return tuple(self.operations.master.mask_secret(i) for i in actor.injections) if actor else ()

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until a condition is true; return False if it is still false after `seconds` of real time."""
        return await self.changes.wait_until(condition, seconds)

    # -- view ---------------------------------------------------------------------------------------------------------

    @property
    def version(self) -> int:
        """A number that rises with every change."""
        return self.changes.version

    @property
    def news(self) -> int:
        """A number that rises with every event."""
        return self.changes.news

    def now(self) -> float:
        """Return the session clock in seconds."""
        return self.resources.clock.now()

    def relax_polling(self, relaxed: bool) -> None:
        """Poll less often while the operator is idle and the cluster healthy."""
        self.sources.set_operator_idle(relaxed)

    def defer_for_key(self) -> None:
        """Let a key that the operator has pressed go before the observations."""
        self.sources.defer_for_key()

    async def wait_for_news(self, timeout_s: float) -> None:
        """Wait for the next event, at most so many real seconds."""
        await self.changes.wait_for_news(timeout_s)

    def watch_regions(self, is_watching: bool) -> None:
        """Begin or end to watch the regions; PD is asked for them while anybody does."""
        self.sources.watch_regions(is_watching)

    def set_own_reads(self, is_wanted: bool) -> str:
        """Start or stop the console's own reads, and return one line of reply."""
        self.reading.set_wanted(is_wanted)
        reply = f"the console's own reads are {'on' if is_wanted else 'off'}"
        self.note(reply)
        return reply

    def is_probed(self, component: str) -> bool:
        """Return whether a store's own port is probed within seconds."""
        return self.sources.is_probed(component)

    @property
    def cluster(self) -> Cluster:
        """The present state of the cluster."""
        return self.resources.pipeline.cluster

    @property
    def has_instances(self) -> bool:
        """Whether a platform lists the instances; else only PD is known."""
        return self.resources.plan.instances is not None

    @property
    def diagnosed(self) -> tuple[DiagnosedIncident, ...]:
        """The incidents, each with the rules' diagnosis."""
        return self.resources.pipeline.diagnosed

    def view(self) -> View:
        """Return the present state."""
        if self._view is not None and self._view.seq == self.changes.version:
            return self._view
        self._update_timer()
        self._view = remove_opinion(self._build_view()) if self._opinion_hidden else self._build_view()
        return self._view

    def _build_view(self) -> View:
        resources = self.resources
        cluster = self.resources.pipeline.cluster
        actor = resources.actor
        incidents = tuple(j.incident for j in self.diagnosed)
        injections = self._list_shown_injections()
        return View(
            seq=self.changes.version,
            now=self.now(),
            wall=self.resources.clock.wall(),
            mode=resources.mode,
            why_simulated=self.why_simulated,
            project=resources.project,
            cluster=cluster,
            level=evaluate_level(cluster, incidents),
            blind=self.resources.pipeline.detection.blind,
            read_only=actor is None or bool(actor.policy.read_only),
            read_only_reason=resources.no_actor_reason if actor is None else actor.policy.read_only,
            disarmed=self._describe_disarming(),
            is_presented=self._is_presented,
            journal=resources.supervisor.journal_error if resources.supervisor else "",
            unsent_alert=self.unsent_alerts.message,
            injections=injections,
            limit=actor.policy.limit if actor else 0,
            faults=self.operations.faults,
            incidents=incidents,
            verdicts={j.incident.id: j.diagnosis for j in self.diagnosed},
            causes=self.timing.find_causes(injections, self.diagnosed),
            looks=self.deciding_tests.results,
            timers=self.timing.timers,
            diagnosis=self.diagnoser.run,
            earlier=self.diagnoser.earlier,
            timeline=self.timeline.events,
            revert=self.operations.progress,
            chapter=self._chapter,
            marks=tuple(sorted([*self.operations.marks, *self.timing.list_fault_marks()])[-MAX_MARKS:]),
            load_on=is_load_running(cluster),
            starting="" if self._has_begun(cluster) else "the first answers",
            record_path=str(resources.recording.path) if resources.recording else "",
            experiment=resources.experiments.run if resources.experiments else None,
        )

    def _describe_disarming(self) -> str:
        """Return why the console is disarmed, and who did it unless that was this console."""
        actor = self.resources.actor
        reason = "" if actor is None else actor.disarmed.removesuffix(f" (by {actor.policy.who})")
        return hide_private(reason) if self._is_presented else reason

    def _has_begun(self, cluster: Cluster) -> bool:
        """Return whether there is anything to evaluate: before that, the state of the cluster is unknown."""
        has_components = bool(cluster.stores or cluster.members or cluster.instances)
        return has_components or cluster.t > MAX_START_S

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return the engine's description and the end of the log of one component, cleaned and redacted."""
        return await self.inspector.inspect_component(component)

    async def list_crashes(
        self, since: float, ordered: Sequence[OrderedEnd] = (), *, allows_kills: bool
    ) -> tuple[Crash, ...]:
        """Return the crashes of servers from `since` on, once the logs of all that have ended are read.

        Args:
            ordered: The ends that the caller's own faults order. Those of other consoles are taken from the journal.
        """
        await self.sources.wait_for_crash_log()
        ordered = [*ordered]
        actor = self.resources.actor
        if actor is not None:
            for injection in actor.injections:
                if injection.called is None:
                    began = self._to_session_time(injection.began_wall)
                    ordered += list_ordered_ends(injection, began, self._to_session_time(injection.expires_wall))
        incidents = [diagnosed.incident for diagnosed in self.diagnosed]
        return list_crashes(self.resources.pipeline.cluster, incidents, since, ordered, allows_kills=allows_kills)

    def _to_session_time(self, wall: float) -> float:
        clock = self.resources.clock
        return self.now() - (clock.wall() - wall) * clock.speed

    async def run_deciding_test(self) -> str:
        """Run the deciding test of the present contradiction, add its result to the timeline and return it."""
        ambiguous = self.policy.find_ambiguity()
        if ambiguous is None:
            return "no two explanations contradict each other"
        result = await self.deciding_tests.run_test(*ambiguous)
        self.note(result)
        return result

    def advisor(
        self,
        visible_session: SessionApi | None = None,
        *,
        exam: bool = False,
        remote: bool = False,
        from_shell: bool = False,
    ) -> AdvisorApi:
        """Return the advisor.

        Args:
            visible_session: This session as a learner in a drill sees it.
            remote: For a chat.
        """
        secret = self.operations.master.keeps_secret
        lab = self.lookups.tickets.lab
        asking_session = visible_session or cast("SessionApi", self)
        advisor: AdvisorApi = load_extra("build_advisor")(
            asking_session,
            self.resources,
            self.tools.run_tool,
            lab=lab,
            secret=secret,
            exam=exam,
            remote=remote,
            from_shell=from_shell,
        )
        return advisor

    def note(self, text: str) -> None:
        """Add the operator's note to the timeline and to the audit log."""
        self.report_action(text)
        if self.resources.actor is not None:
            self.tasks.start(
                f"note {self.changes.version}", self.resources.actor.record_action("note", text=clean_line(text))
            )

    def report_action(self, text: str) -> None:
        """Add to the timeline, and only there, what is done in the operator's name."""
        self.emit(Noted(self.now(), "operator", text, "act"))

    def diagnose(self, incident: str = "") -> str:
        """Start a diagnosis: by the model if there is one, else by the rules, and the answer says so."""
        if self._opinion_hidden:
            return "the diagnosis comes after the guess (:answer KIND COMPONENT)"
        return self.policy.diagnose_now(incident)

    def cancel_diagnosis(self) -> bool:
        """Cancel the streaming diagnosis."""
        return self.diagnoser.cancel()

    # -- capabilities -------------------------------------------------------------------------------------------------

    @property
    def live(self) -> Operations | None:
        """The capability to act on the cluster; None if only PD is known."""
        return self.operations if self.resources.actor is not None else None

    @property
    def transport(self) -> None:
        """None: a live session cannot move in time."""
        return

    @property
    def demo(self) -> Demo | None:
        """The guided demo that is presented here."""
        return self._demo

    def set_demo(self, demo: Demo | None) -> None:
        """Direct the presenter's keys to this demo, or to none. From the first one on, nothing private is shown."""
        self._demo = demo
        if demo is not None and not self._is_presented:
            self._is_presented = True
            self.timeline.present()
            self.changes.note_change()

    def hide_opinion(self, hidden: bool) -> None:
        """Hide incidents and diagnoses while an audience guesses, or show them again."""
        if hidden != self._opinion_hidden:
            self._opinion_hidden = hidden
            self.changes.note_change()

    def wake_waiting(self) -> None:
        """Let `wait_until` check its condition again."""
        self.changes.wake_waiting()

    def set_chapter(self, chapter: Chapter | None) -> None:
        """Show a caption."""
        self._chapter = chapter
        self.changes.note_change()
