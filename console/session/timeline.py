"""The event timeline of a session: one line per event, up to `MAX_EVENTS`."""

from __future__ import annotations

from collections import deque

from console.boundary.shapes import read_mapping
from console.model.cluster import Cluster, name_vantage
from console.model.consistency import CHECKED_COMPONENT
from console.model.crash import LAST_WORDS_KIND
from console.model.fault import Outcome
from console.model.incident import Incident
from console.model.observation import CONSOLE, PLATFORM_SOURCES, Observation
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
from console.model.view import TimelineEvent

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
        self._cluster = Cluster()  # as observed last
        self._leader: str | None = None
        self._sources: dict[str, bool] = {}
        self._seen: set[tuple[str, str]] = set()
        self._ended: set[str] = set()

    @property
    def events(self) -> tuple[TimelineEvent, ...]:
        """The events, oldest first."""
        if self._frozen is None:
            self._frozen = tuple(self._events)
        return self._frozen

    def add_event(self, t: float, source: str, text: str, tone: str = "info") -> None:
        """Add one line; untrusted text is cleaned here."""
        event = TimelineEvent(t, source, clean_line(text, MAX_LINE_LENGTH), tone)
        position = 0  # an event that is reported late is inserted at its own time
        while position < min(50, len(self._events)) and self._events[-1 - position].t > t:
            position += 1
        if len(self._events) == MAX_EVENTS:
            self._events.popleft()
        self._events.insert(max(0, len(self._events) - position), event)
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
                self.add_event(t, "console", f"source {source.name} is lost: {source.error}", "warn")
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
            case FaultRemoved() if event.revealed:
                text = f"it was {event.injection.kind} on {event.injection.component}"
                self.add_event(event.t, "reveal", text, "act")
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
        seconds = event.injection.expires_wall - event.injection.began_wall
        where = f" (host {event.shown.host})" if event.shown.host else ""
        text = f"{event.shown.kind} on {event.shown.component}{where} for at most {seconds:.0f} s"
        self.add_event(event.began, "operator", f"{text}, by another process" if event.elsewhere else text, "act")

    def _add_incident(self, t: float, incident: Incident) -> None:
        """Add the first detection by each vantage point, and the end of the incident."""
        for vantage, seen in sorted(incident.find_detection_times().items(), key=lambda x: x[1]):
            if (incident.id, vantage) in self._seen:
                continue
            self._seen.add((incident.id, vantage))
            first = next(f for f in incident.findings if f.vantage.value == vantage and seen in (f.seen, f.again))
            self.add_event(seen, "detected", f"by {name_vantage(vantage, self._cluster)}: {first.text}", "bad")
        if incident.ended is not None and incident.id not in self._ended:
            self._ended.add(incident.id)
            verb = "have" if "," in incident.component else "has"
            if incident.component != CHECKED_COMPONENT:  # a violation ends with its check, and nothing has recovered
                self.add_event(t, "console", f"{incident.component} {verb} recovered", "good")
        elif incident.ended is None:
            self._ended.discard(incident.id)
