"""The event timeline of a session: one short line for each event, up to `MAX_EVENTS`."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Sequence

from console.boundary.shapes import read_mapping
from console.model.application import APPLICATION, ApplicationPhase, ApplicationState, DataStatus
from console.model.application_stats import describe_lag, measure_silence
from console.model.client_stats import measure_present_timestamp_stall
from console.model.cluster import Cluster
from console.model.consistency import CHECKED_COMPONENT
from console.model.crash import CRASH_LOG_KIND
from console.model.failure_words import describe_failure
from console.model.fault import HIDDEN_TITLE, Injection, Outcome
from console.model.incident import Incident, Vantage
from console.model.observation import CONSOLE, PLATFORM_SOURCES, Observation
from console.model.reads import READER
from console.model.session_events import (
    FaultRemoved,
    IncidentChanged,
    Injected,
    Noted,
    Refused,
    RevertBegun,
    Reverted,
    RunEnded,
    SessionEvent,
)
from console.model.throughput_series import Loss, build_throughput_series
from console.model.view import SIMULATED_SOURCE, TimelineEvent
from console.model.vocabulary import Symptom
from console.util.formatting import format_duration, pluralize
from console.util.private_text import hide_private
from console.util.safe_output import clean_line
from console.util.structs import replace

MAX_EVENTS = 1000
MAX_LINE_LENGTH = 1000  # characters; the result of a revert may end with a command to copy
_TONE_BY_OUTCOME = {Outcome.COMPLETE: "good", Outcome.PARTIAL: "warn", Outcome.FAILED: "bad"}
MAX_REPEATED_PANICS = 5  # a line that is among so many earlier ones is not added again
SAME_EVENT_S = 5.0  # reports on one component that lie so close together are of one event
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


class Timeline:
    """A sink that keeps the newest events; a view shows `events`."""

    def __init__(self) -> None:
        self._events: deque[TimelineEvent] = deque()
        self._frozen: tuple[TimelineEvent, ...] | None = ()
        self._is_presented = False
        self._leader: str | None = None
        self._sources: dict[str, bool] = {}
        self._seen: set[tuple[str, str]] = set()
        self._ended: set[str] = set()
        self._last_actions: dict[str, str] = {}  # of the engine, by component
        self._engine_warnings: dict[str, float] = {}  # the time of the engine's latest bad news, by component
        self._first_signs: dict[str, TimelineEvent] = {}  # the latest line that opened an incident, by component
        self._loss: Loss | None = None  # that clients suffer now
        self._stall_t = 0.0  # of the latest line about a stall
        self._return_line: TimelineEvent | None = None  # about the end of that stall
        self._clients_t = 0.0  # of the latest count of what clients got
        self._timestamp_stall_s = 0.0  # for how long no transaction has been able to begin
        self._application: ApplicationState | None = None  # as of its latest report
        self._is_application_late = False
        self._faulty: dict[str, set[str]] = {}  # the targets of each fault that is in force, unless it is secret
        self._injection_lines: dict[str, TimelineEvent] = {}  # by injection
        self._client_sign: TimelineEvent | None = None  # the latest line that opened an incident by what clients got

    @property
    def events(self) -> tuple[TimelineEvent, ...]:
        """The events, oldest first."""
        if self._frozen is None:
            self._frozen = tuple(self._events)
        return self._frozen

    def add_event(
        self, t: float, source: str, text: str, tone: str = "info", *, action: str = "", refusal: str = ""
    ) -> TimelineEvent:
        """Add one line and return it; untrusted text is cleaned here."""
        event = TimelineEvent(t, source, self._clean(text), tone, action=action, refusal=self._clean(refusal))
        position = 0  # an event that is reported late is inserted at its own time
        while position < min(50, len(self._events)) and self._events[-1 - position].t > t:
            position += 1
        if len(self._events) == MAX_EVENTS:
            self._events.popleft()
        self._events.insert(max(0, len(self._events) - position), event)
        self._frozen = None
        return event

    def _clean(self, text: str) -> str:
        text = clean_line(text, MAX_LINE_LENGTH)
        return hide_private(text) if self._is_presented else text

    def present(self) -> None:
        """Remove what an audience should not read from all events, now and later."""
        self._is_presented = True
        kept_events = (event for event in self._events if (event.source, event.tone) != (SIMULATED_SOURCE, "info"))
        self._events = deque(
            replace(event, text=hide_private(event.text), refusal=hide_private(event.refusal)) for event in kept_events
        )
        self._frozen = None

    def observe(self, obs: Observation, cluster: Cluster, incidents: Sequence[Incident] = ()) -> None:
        """Add the lines that follow from an observation: of the cluster, of its open incidents, and of clients."""
        open_incidents = [incident for incident in incidents if incident.ended is None]
        for incident in open_incidents:
            self._add_response(incident)
        if obs.src == APPLICATION and cluster.application is not None:
            self._add_application_changes(cluster, cluster.application)
        if (open_incidents or self._loss is not None) and not cluster.workload.by_application:
            self._add_client_changes(obs.t, cluster, incidents)
        if obs.src == READER:
            self._add_transaction_changes(obs.t, cluster)
        if obs.src in PLATFORM_SOURCES and obs.kind == "event":
            self._add_engine_event(obs.src, cluster)
        elif obs.kind == CRASH_LOG_KIND and "error" in read_mapping(obs.data):
            text = f"cannot determine whether {obs.data.get('service')} crashed: {obs.data['error']}"
            self.add_event(obs.t, obs.src, text, "warn")
        elif obs.src == CONSOLE and obs.kind.startswith("source/"):
            self._add_source_changes(obs.t, cluster)
        elif cluster.leader != self._leader:
            before = self._leader
            self._leader = cluster.leader
            text = f"PD leader is {cluster.leader}" + (f", was {before}" if before else "")
            self.add_event(obs.t, "pd", text, "warn" if before else "info")

    def _add_engine_event(self, source: str, cluster: Cluster) -> None:
        if not cluster.events:
            return
        event = cluster.events[-1]
        wording = WORDING_BY_ACTION.get(event.action)
        instance = cluster.instances.get(event.service)
        ends_with_instance = event.action in ("connect", "disconnect") and (
            instance is None or instance.state != "running"
        )
        if wording is None or ends_with_instance:
            return
        if event.action == "kill" and event.signal_name in ("9", "KILL"):
            return  # the exit follows at once
        if event.action in _REPEATED_ACTIONS and self._last_actions.get(event.service) == event.action:
            return
        self._last_actions[event.service] = event.action
        if wording[1] != "good":
            self._engine_warnings[event.service] = event.t
            self._remove_line(self._first_signs.pop(event.service, None), event.t)
        text = wording[0].format(signal=event.signal or "?")
        code = "" if event.exit_code is None else f" with code {event.exit_code}"
        host_text = f" on {instance.host}" if instance is not None and instance.host else ""
        self.add_event(event.t, source, f"{event.service} {text}{code}{host_text}", wording[1], action=event.action)

    def _remove_line(self, earlier: TimelineEvent | None, t: float) -> None:
        """Remove an earlier line if it is of the same event as a new line at `t`, which says more."""
        if earlier is not None and abs(t - earlier.t) <= SAME_EVENT_S and earlier in self._events:
            self._events.remove(earlier)

    def _add_client_changes(self, t: float, cluster: Cluster, incidents: Sequence[Incident]) -> None:
        """Add that clients slow down, stall or are served again, by the same series as the chart."""
        counts = (cluster.workload.intervals, cluster.reads.rounds)
        counted_t = max((samples[-1].t for samples in counts if samples), default=0.0)
        if counted_t == self._clients_t:
            return
        self._clients_t = counted_t
        series = build_throughput_series(cluster, incidents)
        subject = "read probes" if series.is_by_reads else "clients"
        before = self._loss
        loss = self._loss = series.present_loss
        if loss is not None and loss.stall.has_happened:
            if self._return_line is not None and loss.began <= self._stall_t:
                self._remove_line(self._return_line, self._return_line.t)  # the stall goes on after a short return
                self._return_line = None
            elif before is None or not before.stall.has_happened:
                self._stall_t = t
                self._return_line = None
                self._remove_line(self._client_sign, t)
                self.add_event(t, "clients", f"{subject} stalled", "bad")
        elif loss is not None:
            if before is None and not loss.stall.present_s:
                self.add_event(t, "clients", f"{subject} slowed", "warn")
        elif before is not None and series.losses and series.losses[-1].ended < series.intervals[-1].t:
            stall = series.losses[-1].stall
            if stall.has_happened:
                text = f"{subject} resumed after {format_duration(stall.longest_s)}"
                self._return_line = self.add_event(t, "clients", text, "good")
            else:
                self.add_event(t, "clients", f"{subject} back to baseline", "good")

    def _add_application_changes(self, cluster: Cluster, application: ApplicationState) -> None:
        """Add that the application is ready, stalls, is late, serves again, panics or ends."""
        before = self._application or replace(application, phase=ApplicationPhase.STARTING, panics=())
        self._application = application
        t = application.t
        for panic in application.panics:
            if panic.t == t and all(panic.text != earlier.text for earlier in before.panics[-MAX_REPEATED_PANICS:]):
                self.add_event(t, "app", f"output: {panic.text}", "warn")
        if application.is_paused and not before.is_paused:
            self.add_event(t, "app", "probes paused for verification", "info")
        for result in application.verifications[-1:]:
            if result not in before.verifications[-1:]:
                self.add_event(
                    result.t, "app", result.summarize(), "good" if result.status is DataStatus.PASSED else "bad"
                )
        if application.phase is not before.phase and application.phase is ApplicationPhase.ENDED:
            self.add_event(t, "app", f"app exited with {application.end}", "bad")
        elif application.phase is not before.phase and application.phase is ApplicationPhase.RUNNING:
            self.add_event(t, "app", "app ready", "good")
        elif application.stalls[-1:] != before.stalls[-1:]:
            stalled = format_duration(application.stalls[-1].seconds)
            self.add_event(t, "app", f"app recovered after {stalled}", "good")
        elif measure_silence(application) and not measure_silence(before):
            self._remove_line(self._client_sign, t)
            self.add_event(t, "app", "app stalled", "bad")
        lag = describe_lag(cluster) if application.phase is ApplicationPhase.RUNNING else ""
        if lag and not self._is_application_late:
            self.add_event(t, "app", lag, "bad")
        self._is_application_late = bool(lag)

    def _add_transaction_changes(self, t: float, cluster: Cluster) -> None:
        """Add that PD's timestamps stall, or are back. A stall that is no longer measured gets no line for its end."""
        before_s = self._timestamp_stall_s
        stalled_s = measure_present_timestamp_stall(cluster)
        self._timestamp_stall_s = stalled_s or 0.0
        if stalled_s and not before_s:
            self.add_event(t, "clients", "transactions blocked", "bad")
        elif stalled_s == 0 and before_s:
            self.add_event(t, "clients", f"transactions resumed after {format_duration(before_s)}", "good")

    def _add_source_changes(self, t: float, cluster: Cluster) -> None:
        for source in cluster.sources.values():
            before = self._sources.get(source.name)
            if source.ok == before:
                continue
            self._sources[source.name] = source.ok
            if not source.ok:
                self.add_event(
                    t, "console", f"source {source.name} unavailable: {describe_failure(source.error)}", "warn"
                )
            elif before is not None:
                self.add_event(t, "console", f"source {source.name} restored", "good")

    def take(self, event: SessionEvent) -> None:
        """Add an event of the session as a line."""
        match event:
            case Noted():
                self.add_event(event.t, event.source, event.text, event.tone)
            case Refused():
                refusal = f"{event.kind} {event.selector}: {event.refusal.reason}"
                self.add_event(event.t, "guard", f"refused {refusal}", "warn", refusal=refusal)
            case Injected():
                self._add_injection(event)
            case RevertBegun() if event.source and event.injections:
                text = f"reverting {pluralize(len(event.injections), 'fault')}: {event.reason}"
                self.add_event(event.t, event.source, text, "act")
            case FaultRemoved():
                self._faulty.pop(event.injection.id, None)
                if event.revealed:
                    self.add_event(
                        event.t, "reveal", f"hidden fault: {event.injection.kind} on {event.injection.place}", "act"
                    )
            case Reverted(t, result):
                text = f"{result.kind} on {result.component}: {result.outcome.value}, {result.detail}"
                self.add_event(t, "revert", text, _TONE_BY_OUTCOME[result.outcome])
            case RunEnded(t, run):
                self.add_event(t, "operator", f"experiment {run.experiment.name}: {run.status.value}", "act")
            case IncidentChanged():
                self._add_incident(event.t, event.incident)
            case _:
                return

    def add_begun_injections(self, injections: Iterable[Injection]) -> None:
        """Add each injection once it has begun: one such as a crash loop is complete only after many seconds."""
        for injection in injections:
            if injection.called is not None and injection.id not in self._injection_lines:
                text = _describe_injection(injection)
                self._injection_lines[injection.id] = self.add_event(injection.called, "operator", text, "act")

    def _add_injection(self, event: Injected) -> None:
        """Add a complete injection, in place of the line about its beginning."""
        injection = event.injection
        text = _describe_injection(event.shown)
        if injection.state.live:
            self._faulty[injection.id] = {target.service for target in event.shown.targets}
            text += f" for up to {injection.expires_wall - injection.began_wall:.0f}s"
        if event.elsewhere:
            text += ", by another process"
        self._remove_line(self._injection_lines.get(injection.id), event.began)
        self._injection_lines[injection.id] = self.add_event(event.began, "operator", text, "act")

    def _add_incident(self, t: float, incident: Incident) -> None:
        """Add the first sign of an incident, the cluster's response, and its end."""
        self._add_first_sign(incident)
        self._add_response(incident)
        if incident.ended is None:
            self._ended.discard(incident.id)
        elif incident.id not in self._ended:
            self._ended.add(incident.id)
            self._add_end(t, incident)

    def _add_first_sign(self, incident: Incident) -> None:
        """Add the earliest finding, unless the engine's line has told it. The timer has all vantage points."""
        signs = [f for f in incident.findings if not (f.is_aftermath or f.is_left_over)]
        if not signs or not self._is_new(incident, "first sign"):
            return
        first = min(signs, key=lambda finding: finding.seen)
        component = first.component or incident.component
        reported_warning = self._engine_warnings.get(component)
        is_reported = reported_warning is not None and abs(reported_warning - first.seen) <= SAME_EVENT_S
        if first.vantage is Vantage.WORKLOAD and self._loss is not None:
            return  # the line about the clients has told it
        if not is_reported and first.seen != incident.find_pd_notice():
            t = max(first.seen, incident.opened)
            self._first_signs[component] = self.add_event(t, "detected", first.text, "bad")
            if first.vantage is Vantage.WORKLOAD:
                self._client_sign = self._first_signs[component]

    def _add_response(self, incident: Incident) -> None:
        """Add that PD has noticed an incident, and that leaders have moved."""
        if (incident.id, "notice") not in self._seen and (noticed_at := incident.find_pd_notice()) is not None:
            self._seen.add((incident.id, "notice"))
            pd_statement = next(f for f in incident.keep_pd_statements().findings if noticed_at in (f.seen, f.again))
            prefix = "" if pd_statement.text.startswith("PD") else "PD noticed: "
            self.add_event(max(noticed_at, incident.opened), "detected", prefix + pd_statement.text, "bad")
        for finding in incident.findings:
            if finding.symptom is Symptom.LEADERS_LEFT and self._is_new(incident, f"leaders of {finding.component}"):
                self.add_event(finding.seen, "detected", finding.text, "warn")

    def _is_new(self, incident: Incident, what: str) -> bool:
        """Return whether an incident has no such line yet, and note that it has one now."""
        is_new = (incident.id, what) not in self._seen
        self._seen.add((incident.id, what))
        return is_new

    def _add_end(self, t: float, incident: Incident) -> None:
        if incident.component == CHECKED_COMPONENT:
            return  # a violation ends with its check, and nothing has recovered
        if any(targets.intersection(incident.components) for targets in self._faulty.values()):
            self.add_event(t, "console", f"no symptoms on {incident.component}; fault still active")
        else:
            verb = "have" if "," in incident.component else "has"
            self.add_event(t, "console", f"{incident.component} {verb} recovered", "good")


def _describe_injection(shown: Injection) -> str:
    if shown.is_hidden:
        return HIDDEN_TITLE
    host_text = f" (host {shown.host})" if shown.host else ""
    return f"{shown.kind} on {shown.place}{host_text}"
