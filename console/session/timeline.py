"""The event timeline of a session: one line per event, up to `MAX_EVENTS`."""

from __future__ import annotations

from collections import deque
from dataclasses import replace

from console.boundary.shapes import read_mapping
from console.model.cluster import Cluster, name_vantage
from console.model.consistency import CHECKED_COMPONENT
from console.model.crash import LAST_WORDS_KIND
from console.model.failure_words import describe_failure
from console.model.fault import Outcome
from console.model.incident import Incident, Vantage
from console.model.observation import CONSOLE, PLATFORM_SOURCES, Observation
from console.model.private_text import hide_private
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
from console.model.text import clean_line, pluralize
from console.model.view import SIMULATED_SOURCE, TimelineEvent

MAX_EVENTS = 1000
MAX_LINE_LENGTH = 1000  # characters; the result of a revert may end with a command to copy
_TONE_BY_OUTCOME = {Outcome.COMPLETE: "good", Outcome.PARTIAL: "warn", Outcome.FAILED: "bad"}
WORDING_BY_ACTION = {
    "die": ("exited", "bad"),
    "kill": ("got signal {signal}", "warn"),
    "pause": ("paused", "warn"),
    "unpause": ("resumed", "good"),
    "start": ("started", "good"),
    "stop": ("stopped", "warn"),
    "restart": ("restarted", "warn"),
    "oom": ("ran out of memory", "bad"),
    "update": ("got new limits", "warn"),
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
        self._cluster = Cluster()  # as observed last
        self._leader: str | None = None
        self._sources: dict[str, bool] = {}
        self._seen: set[tuple[str, str]] = set()
        self._ended: set[str] = set()
        self._faulty: dict[str, set[str]] = {}  # the targets of each fault that is in force, unless it is secret

    @property
    def events(self) -> tuple[TimelineEvent, ...]:
        """The events, oldest first."""
        if self._frozen is None:
            self._frozen = tuple(self._events)
        return self._frozen

    def add_event(self, t: float, source: str, text: str, tone: str = "info") -> None:
        """Add one line; untrusted text is cleaned here."""
        text = clean_line(text, MAX_LINE_LENGTH)
        event = TimelineEvent(t, source, hide_private(text) if self._is_presented else text, tone)
        position = 0  # an event that is reported late is inserted at its own time
        while position < min(50, len(self._events)) and self._events[-1 - position].t > t:
            position += 1
        if len(self._events) == MAX_EVENTS:
            self._events.popleft()
        self._events.insert(max(0, len(self._events) - position), event)
        self._frozen = None

    def present(self) -> None:
        """Remove what an audience should not read from all events, now and later."""
        self._is_presented = True
        kept = (event for event in self._events if (event.source, event.tone) != (SIMULATED_SOURCE, "info"))
        self._events = deque(replace(event, text=hide_private(event.text)) for event in kept)
        self._frozen = None

    def observe(self, obs: Observation, cluster: Cluster) -> None:
        """Add the lines that follow from an observation itself."""
        self._cluster = cluster
        if obs.src in PLATFORM_SOURCES and obs.kind == "event":
            self._add_engine_event(obs.src, cluster)
        elif obs.kind == LAST_WORDS_KIND and "error" in read_mapping(obs.data):
            text = f"it is not known whether {obs.data.get('service')} crashed: {obs.data['error']}"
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
        text = wording[0].format(signal=event.signal or "?")
        code = "" if event.exit_code is None else f" with code {event.exit_code}"
        where = f" on {instance.host}" if instance is not None and instance.host else ""
        self.add_event(event.t, source, f"{event.service} {text}{code}{where}", wording[1])

    def _add_source_changes(self, t: float, cluster: Cluster) -> None:
        for source in cluster.sources.values():
            before = self._sources.get(source.name)
            if source.ok == before:
                continue
            self._sources[source.name] = source.ok
            if not source.ok:
                self.add_event(t, "console", f"source {source.name} is lost: {describe_failure(source.error)}", "warn")
            elif before is not None:
                self.add_event(t, "console", f"source {source.name} is back", "good")

    def take(self, event: SessionEvent) -> None:
        """Add an event of the session as a line."""
        match event:
            case Noted():
                self.add_event(event.t, event.source, event.text, event.tone)
            case Refused():
                text = f"refused {event.kind} {event.selector}: {event.refusal.reason}"
                self.add_event(event.t, "guard", text, "warn")
            case Injected():
                self._add_injection(event)
            case RevertBegun() if event.source and event.injections:
                text = f"reverting {pluralize(len(event.injections), 'injection')}: {event.reason}"
                self.add_event(event.t, event.source, text, "act")
            case FaultRemoved():
                self._faulty.pop(event.injection.id, None)
                if event.revealed:
                    self.add_event(
                        event.t, "reveal", f"it was {event.injection.kind} on {event.injection.place}", "act"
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

    def _add_injection(self, event: Injected) -> None:
        self._faulty[event.injection.id] = {target.service for target in event.shown.targets}
        seconds = event.injection.expires_wall - event.injection.began_wall
        where = f" (host {event.shown.host})" if event.shown.host else ""
        text = f"{event.shown.kind} on {event.shown.place}{where} for at most {seconds:.0f} s"
        self.add_event(event.began, "operator", f"{text}, by another process" if event.elsewhere else text, "act")

    def _add_incident(self, t: float, incident: Incident) -> None:
        """Add the first detection by each vantage point, PD's own notice, and the end of the incident."""
        noticed = incident.find_pd_notice()
        for vantage, seen in incident.find_detection_times().items():
            if vantage != Vantage.PD:
                name = "clients" if vantage == Vantage.WORKLOAD else name_vantage(vantage, self._cluster)
                self._add_detection(incident, vantage, seen, f"by {name}")
            elif seen != noticed:
                self._add_detection(incident, vantage, seen, "in PD's data")
        if noticed is not None:
            self._add_detection(incident.keep_pd_statements(), Vantage.PD, noticed, "PD noticed")
        if incident.ended is None:
            self._ended.discard(incident.id)
        elif incident.id not in self._ended:
            self._ended.add(incident.id)
            self._add_end(t, incident)

    def _add_detection(self, incident: Incident, vantage: str, seen: float, words: str) -> None:
        if (incident.id, words) not in self._seen:
            self._seen.add((incident.id, words))
            first = next(f for f in incident.findings if f.vantage == vantage and seen in (f.seen, f.again))
            self.add_event(max(seen, incident.opened), "detected", f"{words}: {first.text}", "bad")

    def _add_end(self, t: float, incident: Incident) -> None:
        if incident.component == CHECKED_COMPONENT:
            return  # a violation ends with its check, and nothing has recovered
        if any(targets.intersection(incident.components) for targets in self._faulty.values()):
            self.add_event(t, "console", f"no sign at {incident.component} for now, though its fault lasts")
        else:
            verb = "have" if "," in incident.component else "has"
            self.add_event(t, "console", f"{incident.component} {verb} recovered", "good")
