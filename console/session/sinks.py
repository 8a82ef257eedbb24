"""Dispatches session events to sinks, and defines the recording and log sinks. A failing sink never affects others."""

import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from console.model.fault import DOMAIN, FAR_SIDE, TITLE, Injection
from console.model.incidents.incident import Incident
from console.model.observation import LAB, Observation
from console.model.session.session_events import (
    DiagnosisDone,
    FaultRemoved,
    IncidentChange,
    IncidentChanged,
    Injected,
    Noted,
    Refused,
    RevertBegun,
    Reverted,
    RunEnded,
    SessionEvent,
    Sink,
)

from .history.flight_recorder import Recording

LOG = logging.getLogger(__name__)
ATTEMPT_KIND = "attempt"  # observation kind for an injection that failed or was reverted before completing


class Sinks:
    """Passes events to every sink, in the order in which they were added; `changed` is called after each event."""

    def __init__(self, *sinks: Sink, changed: Callable[[], None] = lambda: None) -> None:
        self._sinks = list(sinks)
        self._changed = changed
        self._failing: set[int] = set()

    def add_sink(self, sink: Sink) -> None:
        self._sinks.append(sink)

    def emit(self, event: SessionEvent) -> None:
        for sink in self._sinks:
            try:
                sink.take(event)
            except Exception:  # a sink failure must not end the session
                if id(sink) not in self._failing:
                    self._failing.add(id(sink))
                    LOG.exception("sink %s failed; further failures are not logged", type(sink).__name__)
        self._changed()


class RecordSink:
    """Writes the injector's actions to the recording. Detection and diagnosis never see them."""

    def __init__(self, recording: Recording) -> None:
        self._recording = recording

    def take(self, event: SessionEvent) -> None:
        """Record injections and reverts, including those of other processes."""
        if isinstance(event, Injected):
            display = _describe_display(event.injection, is_secret=event.shown.kind != event.injection.kind)
            self._write_observation(event.began, "inject", event.injection, display)
            self._write_observation(event.t, "injected", event.injection)
        elif isinstance(event, RevertBegun):
            for injection in event.injections:
                self._write_observation(event.t, "revert", injection)
        elif isinstance(event, FaultRemoved):
            self._write_observation(event.t, "reverted", event.injection)
        elif isinstance(event, Refused) and event.tried is not None:
            data = {"kind": event.kind, "target": event.selector, "failed": event.refusal.reason}
            self._recording.write(Observation(event.tried, LAB, "inject", data))
            self._recording.write(Observation(event.t, LAB, "reverted", data))
            for attempt in event.attempts:
                display = _describe_display(attempt, is_secret=event.kind != attempt.kind)
                self._write_observation(attempt.called or event.tried, ATTEMPT_KIND, attempt, display)
                self._write_observation(event.t, "reverted", attempt)

    def _write_observation(self, t: float, kind: str, injection: Any, more: Mapping[str, Any] = frozendict()) -> None:
        data: dict[str, Any] = {"kind": injection.kind, "target": injection.component, "id": injection.id, **more}
        if injection.params:
            data["params"] = dict(injection.params)
        self._recording.write(Observation(t, LAB, kind, data))


def _describe_display(injection: Injection, *, is_secret: bool) -> dict[str, Any]:
    """Return the extra fields that a replay needs to display an injection as the session did."""
    data = {
        "planned_at": round(injection.began_wall, 3),
        "duration_s": round(injection.expires_wall - injection.began_wall, 3),
        FAR_SIDE: list(injection.far_side),
        DOMAIN: injection.domain,
        TITLE: injection.title,
        "program": injection.program,
        "secret": is_secret,
    }
    return {key: value for key, value in data.items() if value}


class LogSink:
    """Writes a session's actions and detections to the console's log file."""

    def take(self, event: SessionEvent) -> None:
        """Log one line per event. Notes are logged only if they are warnings or errors."""
        match event:
            case IncidentChanged(_, change, incident):
                LOG.info("incident %s %s: %s", incident.id, change.value, incident.component)
            case Injected(_, _, injection):
                LOG.info("injected %s: %s on %s", injection.id, injection.kind, injection.component)
            case Refused(_, kind, selector, refusal):
                LOG.info("refused %s on %s: %s %s", kind, selector, refusal.code, refusal.reason)
            case RevertBegun(_, injections, reason) if injections:
                LOG.info("reverting %s: %s", ", ".join(i.id for i in injections), reason)
            case Reverted(_, result):
                LOG.info("reverted %s: %s, %s", result.injection, result.outcome.value, result.detail)
            case DiagnosisDone(_, run):
                LOG.info("diagnosis of %s by %s: %s", run.incident, run.author, run.status.value)
            case RunEnded(_, run):
                LOG.info("run %s: %s, rollback %s", run.id, run.status.value, run.rollback.value)
            case Noted(_, source, text, tone) if tone in ("warn", "bad"):
                LOG.warning("%s: %s", source, text)
            case _:
                return


class IncidentChanges:
    """Compares incidents between calls to produce change events."""

    def __init__(self) -> None:
        self._last_states: dict[str, tuple[int, bool, bool]] = {}  # by ID: (source count, ended, confirmed)
        self._last_incidents: dict[str, Incident] = {}  # by ID

    def find_changes(self, t: float, incidents: Iterable[Incident]) -> list[IncidentChanged]:
        """Return at most one change per incident."""
        changes = []
        for incident in incidents:
            if self._last_incidents.get(incident.id) is incident:
                continue
            self._last_incidents[incident.id] = incident
            state = (len(incident.find_detection_times()), incident.ended is not None, incident.is_confirmed)
            before = self._last_states.get(incident.id)
            self._last_states[incident.id] = state
            if before != state:
                changes.append(IncidentChanged(t, _find_change(before, state), incident))
        return changes


def _find_change(before: tuple[int, bool, bool] | None, after: tuple[int, bool, bool]) -> IncidentChange:
    if before is None:
        return IncidentChange.OVER if after[1] else IncidentChange.OPENED
    if before[1] != after[1]:
        return IncidentChange.OVER if after[1] else IncidentChange.REOPENED
    return IncidentChange.UPDATED
