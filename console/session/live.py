"""The live session, which observes a real or simulated cluster, provides views and injects faults."""

import asyncio
from collections.abc import Callable, Coroutine, Sequence
from dataclasses import dataclass, field
from typing import Any, cast

from console.extras import load_extra
from console.model.crash import Crash
from console.model.fault import Revert
from console.model.injections.fault_record import list_injected_since
from console.model.observation import Observation
from console.model.results.disruption import Origin
from console.model.servers.election_settings import RaftSettings
from console.model.session.session_api import AdvisorApi, Demo, ModelConsent, SessionApi
from console.model.session.session_events import Noted
from console.model.view import Chapter, ComponentDetails, View
from console.monitor.detect.crashes import ExpectedExit, list_crashes, list_expected_exits
from console.util.own_process import BEAT_S
from console.util.private_text import hide_private
from console.util.safe_output import clean_line
from console.util.structs import replace

from .game_master import remove_opinion
from .history.session_log import Activity
from .ingestion import Ingestion
from .lifecycle import close_parts, start_background_tasks
from .operations import Operations
from .parts import SessionParts
from .resources import Experiments
from .sql_aliases import SqlAliases
from .view_builder import build_view

FIRST_FRAME_TIMEOUT_S = 1.0  # after this, draw the cluster even without a PD leader


@dataclass(eq=False, kw_only=True)
class Session(SessionParts):
    """One running console, which observes a cluster and injects faults into it. Implements `SessionApi`.

    `open_session` creates it for the lifetime of a command. `start` reverts the leftovers of a crashed console and
    begins observing. Always call `close`, which reverts the faults that this session owns::

        session = await open_session(Options(sim=True))
        try:
            await session.start()
            await session.wait_until(lambda: bool(session.view().cluster.stores), 10)
            result = await session.operations.inject(InjectionRequest("kill", "tikv1"))
        finally:
            await session.close("test finished")

    All methods run on one event loop. `wiring.py` creates and connects the parts, which `SessionParts` lists.

    In the names of `SessionApi`, *news* means session events, *own reads* are the read probes, and the console's
    *opinion* is its incidents and diagnoses.
    """

    why_simulated: str = ""  # set if the simulator is a fallback
    _ingestion: Ingestion = field(init=False)
    _view: View | None = None
    _chapter: Chapter | None = None
    _result_chapter: tuple[float, Chapter] | None = None  # The last demo's verdict, and when it was shown.
    _demo: Demo | None = None
    _aliases: SqlAliases | None = None  # set in presentation mode: a demo is running or has run
    _are_incidents_hidden: bool = False  # True while participants are guessing the fault
    _closing: asyncio.Task[tuple[Revert, ...]] | None = None

    def __post_init__(self) -> None:
        self._ingestion = Ingestion(self)

    # -- start and close ----------------------------------------------------------------------------------------------

    async def start(self, *, draws_first: bool = False) -> None:
        """Revert faults left by a crashed console, then start observing.

        Args:
            draws_first: Defer nonessential startup work until the UI has drawn its first frame. Injections wait until
                the preflight and the first sweep have finished.
        """
        self.operations.list_faults()  # also subscribes to the actor's changes
        if self.resources.supervisor is not None:
            await self.resources.supervisor.revert_leftovers(self)
            self.tasks.start("supervisor", self.resources.supervisor.run(self))
        if not self.resources.is_virtual:
            self.sources.start()
        if not draws_first:
            self._start_background_tasks()
            return
        if self.resources.actor is not None:
            self.resources.actor.is_ready.clear()
        self.tasks.start("start", self._start_after_first_frame())

    async def _start_after_first_frame(self) -> None:
        try:
            await self.wait_until(lambda: self.cluster.leader is not None, FIRST_FRAME_TIMEOUT_S)
            await asyncio.sleep(BEAT_S)  # let the UI draw
            self._start_background_tasks()
            await self.tasks.wait("preflight", "first sweep")
        finally:
            if self.resources.actor is not None:
                self.resources.actor.is_ready.set()

    def _start_background_tasks(self) -> None:
        start_background_tasks(self)
        if self.resources.supervisor is not None and not self.resources.embedded:
            self.tasks.start("watchdog", self.resources.supervisor.keep_watchdog_running())
            self.tasks.start("first sweep", self.resources.supervisor.sweep_leftovers(self))
            self.tasks.start("sweep", self.resources.supervisor.keep_sweeping(self))

    def start_task(self, name: str, work: Coroutine[Any, Any, object]) -> None:
        """Run a background task, which is canceled when the session closes."""
        self.tasks.start(name, work)

    def collect_due_reverts(self) -> Sequence[Coroutine[Any, Any, object]]:
        """Return the reverts for met abort conditions, as coroutines to be started."""
        return self.operations.collect_due_reverts()

    @property
    def has_run_in_progress(self) -> bool:
        """Whether a test, experiment or demo is running. The session of such a command exists only for its run."""
        if self.actor is not None and self.actor.policy.reverts_only_own:
            return True
        checklist = self.operations.launcher.checklist
        experiment = self.resources.experiments.run if self.resources.experiments else None
        is_testing = checklist is not None and checklist.is_running
        is_experimenting = experiment is not None and experiment.running
        return is_testing or is_experimenting or self._demo is not None

    @property
    def activity(self) -> Activity:
        """What a fault that is injected now belongs to."""
        if self._demo is not None:
            return Activity(Origin.DEMO, is_presented=True, app_legend=self.app_legend)
        if self.resources.is_inject_command:
            return Activity(Origin.INJECT)
        origin = Origin.RUN if self.has_run_in_progress else Origin.CONSOLE
        return Activity(origin, self._aliases is not None, self.app_legend)

    @property
    def is_closing(self) -> bool:
        return self._closing is not None

    async def close(self, reason: str) -> tuple[Revert, ...]:
        """Revert active injections, stop the sources and finish the recording. Repeated calls await the first."""
        if self._closing is None:
            self._closing = asyncio.create_task(close_parts(self, reason))
        return await asyncio.shield(self._closing)

    # -- observe -------------------------------------------------------------------------------------------------------

    def feed(self, obs: Observation) -> None:
        """Process one observation from a source."""
        self._ingestion.feed(obs)

    @property
    def simulator_options(self) -> tuple[str, ...]:
        """The command-line options that describe the simulated cluster."""
        return self.resources.simulator_options

    async def wait_until(self, condition: Callable[[], bool], seconds: float) -> bool:
        """Wait until a condition is true; return False if it is still false after `seconds` of real time."""
        return await self.changes.wait_until(condition, seconds)

    # -- view ---------------------------------------------------------------------------------------------------------

    @property
    def version(self) -> int:
        """A counter that increases on every change."""
        return self.changes.version

    @property
    def news(self) -> int:
        """A counter that increases on every event."""
        return self.changes.news

    def relax_polling(self, relaxed: bool) -> None:
        """Poll less often while the user is idle and the cluster is healthy."""
        self.sources.set_operator_idle(relaxed)

    def defer_for_key(self) -> None:
        """Briefly defer observation processing so that a key press is handled first."""
        self.sources.defer_for_key()

    async def wait_for_news(self, timeout_s: float) -> None:
        """Wait for the next event, or for `timeout_s` wall-clock seconds."""
        await self.changes.wait_for_news(timeout_s)

    def watch_regions(self, is_watching: bool) -> None:
        """Start or stop watching regions. PD is polled while there is at least one watcher."""
        self.sources.watch_regions(is_watching)

    def set_own_reads(self, is_wanted: bool) -> str:
        """Start or stop the read probes, and return a one-line reply."""
        self.reading.set_wanted(is_wanted)
        reply = "read probes on" if is_wanted else "read probes off"
        self.note(reply)
        return reply

    def is_probed(self, component: str) -> bool:
        """Return whether a store's status port is probed at least every few seconds."""
        return self.sources.is_probed(component)

    @property
    def has_instances(self) -> bool:
        """Whether a platform lists the instances. False in a PD-only session."""
        return self.resources.plan.instances is not None

    def view(self) -> View:
        """Return the current view, cached until the next change."""
        if self._view is not None and self._view.seq == self.changes.version:
            return self._view
        self.pipeline.measure_impact()  # first, so that the records show the same moment
        self.update_records()
        mask_output = None if self._aliases is None else self.mask_output
        view = build_view(self, why_simulated=self.why_simulated, chapter=self._chapter, mask_output=mask_output)
        if self._result_chapter is not None and not list_injected_since(view.fault_records, self._result_chapter[0]):
            view = replace(view, result_chapter=self._result_chapter[1])
        self._view = remove_opinion(view) if self._are_incidents_hidden else view
        return self._view

    async def inspect_component(self, component: str) -> ComponentDetails:
        """Return a component's platform description and log tail, sanitized and redacted."""
        return await self.inspector.inspect_component(component)

    async def list_crashes(
        self, since: float, ordered: Sequence[ExpectedExit] = (), *, allows_kills: bool
    ) -> tuple[Crash, ...]:
        """Wait for pending crash logs, then return the server crashes from `since` onward.

        Args:
            ordered: The process exits that the caller's faults are expected to cause. The exits expected from the
                faults of other consoles are read from the journal.
        """
        await self.sources.wait_for_crash_log()
        expected_exits = [*ordered]
        actor = self.resources.actor
        if actor is not None:
            for injection in actor.injections:
                if not injection.is_called_here:
                    began = self.resources.clock.to_session_time(injection.began_wall)
                    expires = self.resources.clock.to_session_time(injection.expires_wall)
                    expected_exits += list_expected_exits(injection, began, expires)
        incidents = [diagnosed.incident for diagnosed in self.diagnosed]
        return list_crashes(
            self.resources.pipeline.cluster, incidents, since, expected_exits, allows_kills=allows_kills
        )

    async def run_deciding_test(self) -> str:
        """Run the deciding test for the current ambiguity, add its result to the timeline and return it."""
        ambiguous = self.policy.find_ambiguity()
        if ambiguous is None:
            return "no conflicting hypotheses to test"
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
        """Build an advisor for this session.

        Args:
            visible_session: The restricted session that a learner sees in a drill.
            remote: Whether the questions come from a chat.
        """
        secret = self.operations.game_master.keeps_secret
        lab = self.lookups.tickets.lab
        asking_session = visible_session or cast("SessionApi", self)
        advisor: AdvisorApi = load_extra("build_advisor")(
            asking_session,
            self.resources,
            self.model_tools.run_tool,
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
        """Add a user action to the timeline without writing it to the audit log."""
        self.emit(Noted(self.now(), "operator", text, "act"))

    @property
    def model_consent(self) -> ModelConsent:
        return self.policy.gate

    def diagnose(self, incident: str = "", *, is_automatic: bool = False) -> str:
        """Start a diagnosis with the model if it is enabled, or else with the rules. Return a one-line reply."""
        if self._are_incidents_hidden:
            return "diagnosis hidden until you answer (:answer KIND COMPONENT)"
        return self.policy.diagnose_now(incident, is_automatic=is_automatic)

    def cancel_diagnosis(self) -> bool:
        return self.diagnoser.cancel()

    # -- capabilities -------------------------------------------------------------------------------------------------

    @property
    def live(self) -> Operations | None:
        """The operations that only a live cluster supports, such as fault injection. None in a PD-only session."""
        return self.operations if self.resources.actor is not None else None

    @property
    def transport(self) -> None:
        """Always None, because a live session has no playback controls."""
        return

    @property
    def demo(self) -> Demo | None:
        """The guided demo in progress, if any."""
        return self._demo

    def set_experiments(self, experiments: Experiments) -> None:
        self.resources.experiments = experiments

    async def tune_simulator(self, settings: RaftSettings) -> None:
        """Change the Raft settings of all stores. Only an embedded cluster supports this."""
        assert self.resources.tune_simulator is not None
        await self.resources.tune_simulator(settings)

    def set_demo(self, demo: Demo | None) -> None:
        """Route the presenter's keys to a demo, or to none. Setting a demo enables presentation mode permanently."""
        self._demo = demo
        if demo is not None:
            self.present()

    def present(self, shown_apps: Sequence[str] = ()) -> None:
        """Enable presentation mode, which masks all SQL apps but these. Later calls change nothing."""
        if self._aliases is None:
            self._aliases = SqlAliases(shown_apps)
            self.timeline.present(self.mask_output)
            self._ingestion.present(self._aliases)
            self.changes.note_change()

    @property
    def app_legend(self) -> dict[str, str]:
        """The real name of each masked app."""
        return {} if self._aliases is None else self._aliases.legend

    def mask_output(self, text: str) -> str:
        """Prepare text that quotes a user's command for the audience."""
        return text if self._aliases is None else hide_private(self._aliases.mask_text(text))

    def hide_opinion(self, hidden: bool) -> None:
        """Hide or show incidents and diagnoses, for when participants are guessing the fault."""
        if hidden != self._are_incidents_hidden:
            self._are_incidents_hidden = hidden
            self.changes.note_change()

    def wake_waiting(self) -> None:
        """Make `wait_until` recheck its condition."""
        self.changes.wake_waiting()

    def set_chapter(self, chapter: Chapter | None) -> None:
        """Set or clear the displayed demo chapter."""
        self._chapter = chapter
        if chapter is not None:
            self._result_chapter = None if chapter.result is None else (self.now(), chapter)
        self.changes.note_change()
