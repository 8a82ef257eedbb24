"""Generates alerts when incidents begin, change, or end, and matches alerts against route filters."""

from __future__ import annotations

import fnmatch
from collections.abc import Mapping, Sequence
from datetime import datetime, time
from enum import StrEnum

from msgspec import Struct

from console.boundary.secret_reference import MissingSecretError, resolve_secret
from console.diagnose.pipeline import DiagnosedIncident
from console.model.diagnosis import SEVERITIES
from console.model.incident import Incident
from console.settings import AlertRoute
from console.util.safe_output import clean_block, clean_line

from .register import AlertRegister, LastAlert

MIN_DURATION_S = 5.0  # minimum incident duration before alerting; critical incidents are reported immediately
RETURN_CONFIRMED_S = 30.0  # how long a recurring incident must last before it is reported again
PRESENT_AT_START_S = 10.0  # incidents that begin this soon after startup can reuse a previous watch's alert
HEALTHY_CONFIRMED_S = 30.0  # an incident from a previous watch is closed if it is not seen for this long
INCIDENT_SOURCE = "incidents"  # alert source for detected incidents; the other sources are defined in the settings


class Phase(StrEnum):
    """The phase of an incident."""

    BEGAN = "began"
    CHANGED = "changed"
    OVER = "over"


class Alert(Struct, frozen=True):
    """A notification about an incident or event.

    All alerts for the same incident share the same `key`.
    """

    key: str
    phase: Phase
    severity: str
    fault: str
    component: str
    title: str
    text: str
    at: float  # Unix seconds
    source: str = INCIDENT_SOURCE  # event category that routes filter on
    has_end: bool = True  # False for one-time events that have no closing alert


class IncidentAlerts:
    """Tracks incidents and generates an alert when one begins, changes, or ends.

    Call `list_due_alerts` periodically with the current incidents, and pass the results to an `AlertRouter`.

    Args:
        session: Prefix that makes the alert keys unique to this watch.
        register: Record of sent alerts, including those from previous watches of the same cluster.
    """

    def __init__(self, session: str, register: AlertRegister | None = None) -> None:
        self._session = session
        self._register = register if register is not None else AlertRegister()
        # Alerts from a previous watch, kept until their incidents are seen again or end. Escalations, which are
        # recorded without a fault, are excluded because they are closed when their tickets end.
        self._earlier_alerts = {key: earlier_alert for key, earlier_alert in self._register if earlier_alert.fault}
        cluster = session.rpartition("/")[0]
        self._place = f"{cluster}: " if cluster else ""  # several consoles may share one chat channel
        self._keys: dict[str, str] = {}  # incident ID -> alert key
        self._ended_incidents: dict[
            str, float | None
        ] = {}  # ID of an incident reported as ended -> time it recurred, or None
        self._observable_since: float | None = None

    def list_due_alerts(
        self,
        diagnosed_incidents: Sequence[DiagnosedIncident],
        now: float,
        wall: float,
        injected_faults: Sequence[str] = (),
        *,
        seeing: bool = True,
    ) -> list[Alert]:
        """Return the alerts that should be sent now.

        Args:
            now: Session time in seconds.
            wall: Unix time in seconds.
            injected_faults: Faults currently injected in this lab, which are listed in the alert text.
            seeing: Whether the cluster can currently be observed.
        """
        due_alerts = []
        for j in diagnosed_incidents:
            incident = j.incident
            verdict = j.diagnosis
            if incident.id in self._ended_incidents and not self._has_returned(incident, now):
                continue
            key = self._keys.get(incident.id) or self._adopt_earlier_alert(incident) or f"{self._session}/{incident.id}"
            phase = _choose_phase(self._register.get(key), j, now)
            if phase is None:
                continue
            self._keys[incident.id] = key
            due_alerts.append(self._build_alert(key, j, phase, wall, injected_faults))
            if phase is Phase.OVER:
                self._ended_incidents[incident.id] = None
            else:
                self._register.record_alert(key, LastAlert(incident.component, verdict.severity, verdict.fault, wall))
        return [*due_alerts, *self._end_merged(diagnosed_incidents, wall), *self._end_earlier_alerts(now, wall, seeing)]

    def _end_merged(self, diagnosed_incidents: Sequence[DiagnosedIncident], wall: float) -> list[Alert]:
        """Close the alerts for incidents that were merged into another incident."""
        merged_ids = self._keys.keys() - {j.incident.id for j in diagnosed_incidents} - self._ended_incidents.keys()
        self._ended_incidents.update(dict.fromkeys(merged_ids))
        sent_alerts = ((self._keys[name], self._register.get(self._keys[name])) for name in sorted(merged_ids))
        return [
            self._build_end(key, last_alert, "Merged into another incident.", wall)
            for key, last_alert in sent_alerts
            if last_alert
        ]

    def _build_end(self, key: str, last_alert: LastAlert, text: str, wall: float) -> Alert:
        title = f"{self._place}ended: {last_alert.fault} of {last_alert.component}"
        return Alert(
            key=key,
            phase=Phase.OVER,
            severity=last_alert.severity,
            fault=last_alert.fault,
            component=last_alert.component,
            title=title,
            text=text,
            at=wall,
        )

    def _has_returned(self, incident: Incident, now: float) -> bool:
        """Return whether an incident that was reported as ended has recurred for at least `RETURN_CONFIRMED_S`."""
        if incident.ended is not None:
            self._ended_incidents[incident.id] = None
            return False
        since = self._ended_incidents[incident.id]
        if since is None:
            self._ended_incidents[incident.id] = since = now
        if now - since < RETURN_CONFIRMED_S:
            return False
        del self._ended_incidents[incident.id]
        self._register.end_incident(self._keys.get(incident.id, ""))  # report it as a new incident
        return True

    def _adopt_earlier_alert(self, incident: Incident) -> str:
        """Return the key that a previous watch used for this incident, or an empty string if there is none."""
        since = self._observable_since
        began_later = since is not None and incident.began > since + PRESENT_AT_START_S
        if began_later or not incident.sure or incident.ended is not None:
            return ""
        for key, earlier_alert in self._earlier_alerts.items():
            if earlier_alert.component == incident.component:
                del self._earlier_alerts[key]
                self._keys[incident.id] = key
                return key
        return ""

    def _end_earlier_alerts(self, now: float, wall: float, seeing: bool) -> list[Alert]:
        if not seeing:
            self._observable_since = None
            return []
        if self._observable_since is None:
            self._observable_since = now
        if not self._earlier_alerts or now - self._observable_since < HEALTHY_CONFIRMED_S:
            return []
        earlier_alerts = self._earlier_alerts
        self._earlier_alerts = {}
        text = "Ended while `watch` was not running."
        return [self._build_end(key, last_alert, text, wall) for key, last_alert in earlier_alerts.items()]

    def _build_alert(
        self, key: str, j: DiagnosedIncident, phase: Phase, wall: float, injected_faults: Sequence[str]
    ) -> Alert:
        verdict = j.diagnosis
        component = j.incident.component or "the cluster"
        prefix = {Phase.BEGAN: "", Phase.CHANGED: "now ", Phase.OVER: "ended: "}[phase]
        lines = [
            verdict.narrative,
            f"Action: {verdict.action}" if phase is not Phase.OVER and not verdict.is_over else "",
        ]
        return Alert(
            key=key,
            phase=phase,
            severity=verdict.severity,
            fault=verdict.fault,
            component=j.incident.component,
            title=clean_line(f"{self._place}{prefix}{verdict.fault} of {component} ({verdict.confidence:.0%})", 200),
            text=build_text(*lines, injected=injected_faults),
            at=wall,
        )


def build_text(*lines: str, injected: Sequence[str] = ()) -> str:
    """Build the alert text, adding a notice about any currently injected faults."""
    notice = f"Currently injected faults: {', '.join(injected)}." if injected else ""
    return clean_block("\n".join(line for line in (*lines, notice) if line), 4000)


def _choose_phase(last_alert: LastAlert | None, j: DiagnosedIncident, now: float) -> Phase | None:
    """Return the phase to report now, or None if there is nothing to report."""
    incident = j.incident
    verdict = j.diagnosis
    if last_alert is None:
        is_due = now - incident.opened >= MIN_DURATION_S or verdict.severity == "critical"
        is_serious = incident.sure and incident.ended is None and verdict.severity != "info"
        return Phase.BEGAN if is_serious and is_due else None
    if incident.ended is not None:
        return Phase.OVER
    worse = SEVERITIES.index(verdict.severity) > SEVERITIES.index(last_alert.severity)
    return Phase.CHANGED if worse or verdict.fault != last_alert.fault else None


class RouteError(ValueError):
    """Raised when an alert route is misconfigured."""


def should_send(route: AlertRoute, alert: Alert, now: datetime) -> bool:
    """Return whether an alert passes a route's filters.

    During quiet hours, only critical alerts pass. The closing alert for a reported incident bypasses this check.
    """
    if alert.source not in route.sources:
        return False
    if SEVERITIES.index(alert.severity) < SEVERITIES.index(route.severity):
        return False
    if route.components and not any(fnmatch.fnmatch(alert.component, p) for p in route.components):
        return False
    if route.kinds and alert.fault not in route.kinds:
        return False
    return alert.severity == "critical" or not is_quiet(route, now)


def is_quiet(route: AlertRoute, now: datetime) -> bool:
    """Return whether a local time falls within the route's quiet hours, such as `22:00-07:00`."""
    if not route.quiet:
        return False
    begin, end = parse_quiet_hours(route)
    at = now.time()
    return begin <= at < end if begin <= end else at >= begin or at < end


def parse_quiet_hours(route: AlertRoute) -> tuple[time, time]:
    """Return the start and end of a route's quiet hours. Raises RouteError if the range is invalid."""
    try:
        begin, end = (time.fromisoformat(part.strip()) for part in route.quiet.split("-"))
    except ValueError as error:
        raise RouteError(
            f"route {route.name!r}: quiet = {route.quiet!r} is not a time range such as 22:00-07:00"
        ) from error
    return begin, end


def resolve_address(route: AlertRoute, environ: Mapping[str, str] | None = None) -> str:
    """Return a route's address, resolving it if it is a secret reference (see `secret_reference.py`).

    This call blocks. Raises RouteError if the secret is missing.
    """
    try:
        return resolve_secret(route.to, environ)
    except MissingSecretError as error:
        raise RouteError(f"route {route.name!r}: {error}") from error
