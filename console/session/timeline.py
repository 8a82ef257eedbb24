"""Builds a session's timeline by merging logged events with the events of the fault records."""

import math
from collections import Counter, defaultdict, deque
from collections.abc import Callable, Sequence
from operator import attrgetter
from typing import NamedTuple

from console.model.application import APPLICATION, ApplicationPhase, ApplicationState, DataStatus
from console.model.clients.client_impact import ClientImpact
from console.model.cluster import Cluster, is_instance_source
from console.model.component import Role
from console.model.crash import CRASH_LOG_KIND
from console.model.fault import InjectionState, Outcome
from console.model.injections.fault_record import FaultRecord
from console.model.injections.user_command import COMMAND
from console.model.load_tool import STATE_KIND, LoadToolState, ToolFailure, ToolPhase
from console.model.observation import CONSOLE, LOAD_TOOL, PLATFORM_SOURCES, Observation
from console.model.servers.state import EngineEvent
from console.model.session.session_events import (
    FaultRemoved,
    Noted,
    Refused,
    RevertBegun,
    Reverted,
    RunEnded,
    SessionEvent,
)
from console.model.view import SIMULATED_SOURCE, TimelineEvent
from console.model.vocabulary import Symptom
from console.monitor.impact.lag import (
    describe_lag,
)
from console.util.error_text import describe_failure
from console.util.formatting import pluralize
from console.util.input.shapes import read_mapping
from console.util.private_text import hide_private
from console.util.safe_output import clean_line
from console.util.structs import replace

from .fault_records.events import FINDING_SOURCE, list_record_events

MAX_EVENTS = 1000
MAX_LINE_LENGTH = 1000  # long enough for a revert result that ends with a command to copy
_TONE_BY_OUTCOME = {Outcome.COMPLETE: "good", Outcome.PARTIAL: "warn", Outcome.FAILED: "bad"}
MAX_REPEATED_PANICS = 5  # skip a panic line that matches one of this many recent ones
MAX_RECORDS = 100  # only the latest records are shown
MAX_REPEAT_GAP_S = 120.0  # between two failures of a source that share a line
SOURCE_TOLERANCE_S = 5.0  # polled sources fail and recover slightly out of step with their fault
PD_SOURCE = "pd"
_REPEATED_ACTIONS = ("start", "connect", "disconnect")  # the engine may report one event several times
# The engine's `stop` and `restart` only follow its `die` and `start`.
WORDING_BY_ACTION = {
    "die": ("exited", "bad"),
    "kill": ("received signal {signal}", "warn"),
    "pause": ("paused", "warn"),
    "unpause": ("resumed", "good"),
    "start": ("started", "good"),
    "oom": ("ran out of memory", "bad"),
    "update": ("had its limits changed", "warn"),
    "destroy": ("removed", "bad"),
    "disconnect": ("left a network", "warn"),
    "connect": ("joined a network", "good"),
}


class _RenderedRecord(NamedTuple):
    record: FaultRecord
    lines: list[TimelineEvent]


class Timeline:
    """A sink that logs events and merges them with those of the fault records. Views display `events`.

    Injection, detection, client impact, revert and recovery events come from the records, so their times always match
    the other panes.
    """

    def __init__(self) -> None:
        self._log: deque[TimelineEvent] = deque(maxlen=MAX_EVENTS)
        self._records: tuple[FaultRecord, ...] = ()
        self._lines_by_record: dict[str, _RenderedRecord] = {}
        self._events: tuple[TimelineEvent, ...] = ()
        self._is_outdated = False
        self._is_presented = False
        self._mask_output: Callable[[str], str] = str
        self._leader: str | None = None
        self._sources: dict[str, bool] = {}  # whether each source was available at its last report
        self._failure_counts = Counter[str]()  # by source
        self._pd_members: frozenset[str] = frozenset()  # the member names, and `PD_SOURCE`
        self._last_actions: dict[str, str] = {}  # last engine action, by component
        self._last_engine_event: EngineEvent | None = None
        self._application: ApplicationState | None = None  # as of its latest report
        self._is_application_late = False
        self._tool: LoadToolState | None = None

    @property
    def events(self) -> tuple[TimelineEvent, ...]:
        """The newest events, oldest first. The same tuple is returned until they change."""
        if self._is_outdated:
            self._is_outdated = False
            merged = self._merge_events()
            if merged != self._events:
                self._events = merged
        return self._events

    def set_records(self, records: tuple[FaultRecord, ...]) -> None:
        """Set the fault records whose events are merged into the timeline."""
        self._is_outdated |= records is not self._records
        self._records = records

    def _merge_events(self) -> tuple[TimelineEvent, ...]:
        self._lines_by_record = self._render_records()
        events = [event for event in self._log if not self._is_explained(event)]
        for rendered in self._lines_by_record.values():
            events += rendered.lines
        return tuple(sorted(events, key=attrgetter("t"))[-MAX_EVENTS:])

    def _render_records(self) -> dict[str, _RenderedRecord]:
        """Return the lines of the latest records by key, reusing those of records that have not changed."""
        failures = [event for event in self._log if event.action and event.tone in ("warn", "bad")]
        rendered_by_key = {}
        for record in self._records[-MAX_RECORDS:]:
            earlier = self._lines_by_record.get(record.key)
            if earlier is not None and earlier.record is record:  # records are immutable
                rendered_by_key[record.key] = earlier
                continue
            lines = [replace(each, text=self._clean(each.text)) for each in list_record_events(record, failures)]
            if earlier is not None:
                lines = _keep_first_wording(lines, earlier.lines)
            rendered_by_key[record.key] = _RenderedRecord(record, lines)
        return rendered_by_key

    def _is_explained(self, event: TimelineEvent) -> bool:
        """Return whether a PD source failed or recovered during a PD fault, which already has its own events.

        While PD has no leader, requests to every member fail although only one member is at fault.
        """
        if event.source_name not in self._pd_members:
            return False
        for record in self._records:
            ended = math.inf if record.running else max(record.ended or record.began, record.healthy or 0.0)
            is_during = record.began - SOURCE_TOLERANCE_S <= event.t <= ended + SOURCE_TOLERANCE_S
            if is_during and self._affects_pd(record):
                return True
        return False

    def _affects_pd(self, record: FaultRecord) -> bool:
        for each in record.incidents:
            for finding in each.incident.findings:
                if finding.component in self._pd_members or finding.symptom is Symptom.LEADER_LOST:
                    return True
        return False

    def add_event(self, t: float, source: str, text: str, tone: str = "info") -> None:
        self._log_event(TimelineEvent(t, source, text, tone))

    def _log_event(self, event: TimelineEvent) -> None:
        """Sanitize and log an event."""
        self._log.append(replace(event, text=self._clean(event.text), refusal=self._clean(event.refusal)))
        self._is_outdated = True

    def _clean(self, text: str) -> str:
        text = clean_line(text, MAX_LINE_LENGTH)
        return hide_private(text) if self._is_presented else text

    def present(self, mask_output: Callable[[str], str] = str) -> None:
        """Enable presentation mode, which removes private details from all past and future events.

        Args:
            mask_output: Applies to the result of a revert, which can quote a user's command.
        """
        self._mask_output = mask_output
        self._is_presented = True
        logged = list(self._log)
        self._log.clear()
        self._lines_by_record.clear()
        self._is_outdated = True
        for event in logged:
            is_simulator_detail = event.source == SIMULATED_SOURCE and event.tone == "info"
            if not is_simulator_detail:
                self._log_event(event)

    def observe(self, obs: Observation, cluster: Cluster, measure_impact: Callable[[], ClientImpact]) -> None:
        """Add timeline events for any platform, PD leader, source, app or load tool change in an observation."""
        if obs.src == APPLICATION and cluster.application is not None:
            self._add_application_changes(cluster, cluster.application, measure_impact())
        elif obs.src == LOAD_TOOL and obs.kind == STATE_KIND and cluster.load_tool is not None:
            self._add_tool_changes(obs.t, cluster.load_tool)

        # The first three cases cannot change the PD leader, so it is compared only after other observations.
        if obs.src in PLATFORM_SOURCES and obs.kind == "event":
            self._add_engine_event(obs.src, cluster)
        elif obs.kind == CRASH_LOG_KIND and "error" in read_mapping(obs.data):
            text = f"cannot determine whether {obs.data.get('service')} crashed: {obs.data['error']}"
            self.add_event(obs.t, obs.src, text, "warn")
        elif obs.src == CONSOLE and obs.kind.startswith("source/"):
            self._add_source_changes(obs.t, cluster)
        elif cluster.leader != self._leader:
            self._add_leader_change(obs.t, cluster.leader)

    def _add_leader_change(self, t: float, leader: str | None) -> None:
        previous_leader = self._leader
        self._leader = leader
        if previous_leader:
            self.add_event(t, "pd", f"PD leader is {leader}, was {previous_leader}", "warn")
        else:
            self.add_event(t, "pd", f"PD leader is {leader}")

    def _add_engine_event(self, source: str, cluster: Cluster) -> None:
        if not cluster.events or cluster.events[-1] is self._last_engine_event:
            return  # The new event was dropped, as most are in data-plane mode.
        event = cluster.events[-1]
        self._last_engine_event = event
        if event.action not in WORDING_BY_ACTION:
            return

        instance = cluster.instances.get(event.service)
        is_running = instance is not None and instance.state == "running"
        if event.action in ("connect", "disconnect") and not is_running:
            return  # only a consequence of the instance starting or exiting
        if event.action == "kill" and event.signal_name in ("9", "KILL"):
            return  # an exit event follows immediately
        if event.action in _REPEATED_ACTIONS and self._last_actions.get(event.service) == event.action:
            return
        self._last_actions[event.service] = event.action

        template, tone = WORDING_BY_ACTION[event.action]
        line = f"{event.service} {template.format(signal=event.signal or '?')}"
        if event.exit_code == 0 and instance is not None and instance.role is Role.LOAD:
            line = f"{event.service} stopped"
            tone = "info"
        elif event.exit_code is not None:
            line += f" with code {event.exit_code}"
        if instance is not None and instance.host:
            line += f" on {instance.host}"
        self._log_event(TimelineEvent(event.t, source, line, tone, action=event.action))

    def _add_application_changes(self, cluster: Cluster, application: ApplicationState, impact: ClientImpact) -> None:
        """Log app readiness, verification results, slow recovery, panics and exits."""
        before = self._application or replace(application, phase=ApplicationPhase.STARTING, panics=())
        self._application = application
        t = application.t
        for panic in application.panics:
            # A panic is new if it has the time of this report.
            if panic.t == t and all(panic.text != earlier.text for earlier in before.panics[-MAX_REPEATED_PANICS:]):
                self.add_event(t, "app", f"output: {panic.text}", "warn")
        if application.is_paused and not before.is_paused:
            self.add_event(t, "app", "probes paused for verification", "info")
        if application.verifications:
            result = application.verifications[-1]
            if not before.verifications or result != before.verifications[-1]:
                tone = "good" if result.status is DataStatus.PASSED else "bad"
                self.add_event(result.t, "app", result.summarize(), tone)

        if application.phase is not before.phase:
            if application.phase is ApplicationPhase.ENDED:
                self.add_event(t, "app", f"app exited with {application.end}", "bad")
            elif application.phase is ApplicationPhase.RUNNING:
                self.add_event(t, "app", "app ready", "good")

        lag = describe_lag(cluster, impact) if application.phase is ApplicationPhase.RUNNING else ""
        if lag and not self._is_application_late:
            self.add_event(t, "app", lag, "bad")
        self._is_application_late = bool(lag)

    def _add_tool_changes(self, t: float, tool: LoadToolState) -> None:
        """Log that the load tool has started, finished or failed."""
        before = self._tool or tool
        self._tool = tool
        if tool.failure is not None:
            self._add_tool_failure(t, tool, tool.failure, before)
        elif tool.phase is ToolPhase.RUNNING:
            verb = "restarted" if before.is_down else "started"
            self.add_event(t, "load", f"{tool.name} {verb}", "good")
        elif tool.phase is ToolPhase.FINISHED:
            self.add_event(t, "load", f"{tool.name} finished; `y` starts it again", "warn")

    def _add_tool_failure(self, t: float, tool: LoadToolState, failure: ToolFailure, before: LoadToolState) -> None:
        """Log a new failure with the tool's last output. Log a failed restart only if its cause has changed."""
        is_failed_restart = before.is_down
        if not is_failed_restart:
            for line in failure.output:
                self.add_event(t, "load", f"| {line}")
            text = f"{failure.summary}; restarting it" if tool.is_down else failure.summary
            self.add_event(t, "load", text, "bad")
        elif before.failure is None or before.failure.cause != failure.cause:
            self.add_event(t, "load", f"restart failed: {failure.cause or failure.summary}", "warn")

    def _add_source_changes(self, t: float, cluster: Cluster) -> None:
        self._pd_members = frozenset((PD_SOURCE, *cluster.members))
        for source in cluster.sources.values():
            before = self._sources.get(source.name)
            if source.ok == before:
                continue
            self._sources[source.name] = source.ok
            host = source.name.partition("@")[2]
            subject = f"host {host}" if host and is_instance_source(source.name) else f"source {source.name}"
            if not source.ok:
                count = self._collapse_failures(source.name, t)
                repeats = f" ({count} times)" if count > 1 else ""
                text = f"{subject} unavailable{repeats}: {describe_failure(source.error)}"
                self._log_event(TimelineEvent(t, "console", text, "warn", source_name=source.name))
            elif before is not None:
                self._log_event(TimelineEvent(t, "console", f"{subject} restored", "good", source_name=source.name))

    def _collapse_failures(self, name: str, t: float) -> int:
        """Remove the lines of a source's previous failure if it was recent. Return the number of failures in a row."""
        previous = [event for event in self._log if event.source_name == name][-2:]
        if previous and t - previous[-1].t <= MAX_REPEAT_GAP_S:
            for event in previous:
                self._log.remove(event)
        else:
            self._failure_counts[name] = 0
        self._failure_counts[name] += 1
        return self._failure_counts[name]

    def take(self, event: SessionEvent) -> None:
        """Log a session event, if it belongs on the timeline."""
        match event:
            case Noted():
                self.add_event(event.t, event.source, event.text, event.tone)
            case Refused():
                reason = self._mask_output(event.refusal.reason) if event.kind == COMMAND else event.refusal.reason
                refusal = f"{event.kind} {event.selector}".strip() + f": {reason}"
                self._log_event(
                    TimelineEvent(event.t, "guard", f"{event.refusal.label} {refusal}", "warn", refusal=refusal)
                )
            case RevertBegun() if event.source and event.injections:
                text = f"reverting {pluralize(len(event.injections), 'fault')}: {event.reason}"
                self.add_event(event.t, event.source, text, "act")
            case FaultRemoved(t, injection) if event.revealed:
                self.add_event(t, "reveal", f"hidden fault: {injection.kind} on {injection.place}", "act")
            case FaultRemoved(_, injection) if event.verified is not None:
                is_forgotten = injection.state is InjectionState.FORGOTTEN
                result = "forgotten, and not verified" if is_forgotten else "revert verified by another process"
                text = f"{injection.kind} on {injection.component}: {result}"
                self.add_event(event.verified, "external", text, "warn" if is_forgotten else "good")
            case Reverted(t, result):
                detail = self._mask_output(result.detail) if result.kind == COMMAND else result.detail
                text = f"{result.kind} on {result.component}: {result.outcome.value}, {detail}"
                self.add_event(t, "revert", text, _TONE_BY_OUTCOME[result.outcome])
            case RunEnded(t, run):
                self.add_event(t, "operator", f"experiment {run.experiment.name}: {run.status.value}", "act")
            case _:
                return


def _keep_first_wording(lines: Sequence[TimelineEvent], earlier: Sequence[TimelineEvent]) -> list[TimelineEvent]:
    """Keep each finding's text as first displayed, although its values and tense change later."""
    # The earlier versions of the findings, oldest first. Each one replaces at most one line.
    first_versions = defaultdict[tuple[float, str], list[TimelineEvent]](list)
    for event in earlier:
        if event.source == FINDING_SOURCE:
            first_versions[event.t, event.tone].append(event)

    kept = list[TimelineEvent]()
    for event in lines:
        versions = first_versions[event.t, event.tone] if event.source == FINDING_SOURCE else []
        kept.append(versions.pop(0) if versions else event)
    return kept
