"""Generates alerts when incidents begin, change, or end, and matches alerts against route filters."""

import fnmatch
from collections.abc import Mapping, Sequence
from datetime import datetime, time
from enum import StrEnum

from msgspec import Struct

from console.model.incidents.diagnosis import SEVERITIES
from console.model.incidents.incident import Incident
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.impact.apps.app_text import MAX_NAMED_APPS, format_apps, list_down
from console.settings import AlertRoute
from console.util.input.secret_reference import MissingSecretError, resolve_secret
from console.util.safe_output import clean_block, clean_line

from .register import AlertRegister, LastAlert

MIN_DURATION_S = 5.0  # minimum incident duration before alerting; critical incidents are reported immediately
RETURN_CONFIRMED_S = 30.0  # how long a recurring incident must last before it is reported again
PRESENT_AT_START_S = 10.0  # incidents that begin this soon after startup can reuse a previous watch's alert
HEALTHY_CONFIRMED_S = 30.0  # an incident from a previous watch is closed if it is not seen for this long
INCIDENT_SOURCE = "incidents"  # alert source for detected incidents; the other sources are defined in the settings


class Phase(StrEnum):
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


class _ReportedIncident(Struct):
    """The state of an incident for which an alert was sent. An ended incident reopens if it recurs for long enough."""

    key: str  # the alert key
    has_ended: bool = False  # whether its end has been reported
    recurred_at: float | None = None  # session time since which it has been active again, after its end
    apps: frozenset[str] = frozenset()  # the SQL apps that its alerts have reported as down
    is_adopted: bool = False  # a previous watch reported it, so `apps` is incomplete


class IncidentAlerts:
    """Tracks incidents and generates an alert when one begins, changes, or ends.

    Call `collect_due_alerts` periodically with the current incidents, and pass the results to an `AlertRouter`.

    Args:
        session: Prefix that makes the alert keys unique to this watch, in the form `PROJECT/START_TIME`.
        register: Record of sent alerts, including those from previous watches of the same cluster.
    """

    def __init__(self, session: str, register: AlertRegister | None = None) -> None:
        self._session = session
        self._register = register if register is not None else AlertRegister()
        # Alerts from a previous watch, kept until their incidents are seen again or end. Escalations, which are
        # recorded without a fault, are excluded because they are closed when their tickets end.
        self._earlier_alerts = {key: earlier_alert for key, earlier_alert in self._register if earlier_alert.fault}
        cluster = session.rpartition("/")[0]
        self._title_prefix = f"{cluster}: " if cluster else ""  # several consoles may share one chat channel
        self._reported: dict[str, _ReportedIncident] = {}  # by incident ID
        self._observable_since: float | None = None

    def collect_due_alerts(
        self,
        diagnosed_incidents: Sequence[DiagnosedIncident],
        now: float,
        wall: float,
        injected_faults: Sequence[str] = (),
        *,
        is_observable: bool = True,
    ) -> list[Alert]:
        """Return the alerts that should be sent now, and record them so that each is returned only once.

        Args:
            now: Session time in seconds.
            wall: Unix time in seconds.
            injected_faults: Faults currently injected in this lab, which are listed in the alert text.
            is_observable: Whether the cluster can currently be observed.
        """
        due_alerts = []
        for diagnosed in diagnosed_incidents:
            alert = self._advance_incident(diagnosed, now, wall, injected_faults)
            if alert is not None:
                due_alerts.append(alert)
        due_alerts += self._end_merged(diagnosed_incidents, wall)
        due_alerts += self._end_earlier_alerts(now, wall, is_observable)
        return due_alerts

    def _advance_incident(
        self, diagnosed: DiagnosedIncident, now: float, wall: float, injected_faults: Sequence[str]
    ) -> Alert | None:
        """Update the state of one incident, and return its alert if one is due."""
        incident = diagnosed.incident
        if incident.id not in self._reported:
            self._adopt_earlier_alert(incident)
        reported = self._reported.get(incident.id) or _ReportedIncident(f"{self._session}/{incident.id}")
        if reported.has_ended:
            self._reopen_if_recurring(reported, incident, now)
        if reported.has_ended:
            return None

        phase = _choose_phase(self._register.get(reported.key), diagnosed, now)
        down = list_down(diagnosed.impact, is_ongoing=True).keys()
        # Its owners must hear of each further app, until the outage is clearly a general one.
        if phase is None and incident.id in self._reported and not reported.is_adopted and down - reported.apps:
            phase = Phase.CHANGED if len(reported.apps) < MAX_NAMED_APPS else None
        if phase is None:
            return None
        reported.apps = reported.apps.union(down)
        self._reported[incident.id] = reported
        alert = self._build_alert(reported.key, diagnosed, phase, wall, injected_faults)
        if phase is Phase.OVER:
            reported.has_ended = True
        else:
            self._register.record_alert(reported.key, LastAlert(alert.component, alert.severity, alert.fault, wall))
        return alert

    def _end_merged(self, diagnosed_incidents: Sequence[DiagnosedIncident], wall: float) -> list[Alert]:
        """Close the alerts for incidents that were merged into another incident, and so are no longer listed."""
        current_ids = {diagnosed.incident.id for diagnosed in diagnosed_incidents}
        alerts = []
        for incident_id in sorted(self._reported.keys() - current_ids):
            reported = self._reported[incident_id]
            if reported.has_ended:
                continue
            reported.has_ended = True
            if last_alert := self._register.get(reported.key):
                alerts.append(self._build_end(reported.key, last_alert, "Merged into another incident.", wall))
        return alerts

    def _build_end(self, key: str, last_alert: LastAlert, text: str, wall: float) -> Alert:
        title = f"{self._title_prefix}ended: {last_alert.fault} of {last_alert.component}"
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

    def _reopen_if_recurring(self, reported: _ReportedIncident, incident: Incident, now: float) -> None:
        """Reopen an ended incident once it has been active again for `RETURN_CONFIRMED_S` without a break."""
        if incident.ended is not None:
            reported.recurred_at = None
            return
        if reported.recurred_at is None:
            reported.recurred_at = now
        if now - reported.recurred_at >= RETURN_CONFIRMED_S:
            reported.has_ended = False
            reported.recurred_at = None
            self._register.end_incident(reported.key)  # report it as a new incident

    def _adopt_earlier_alert(self, incident: Incident) -> None:
        """Link an incident that was present at startup to the alert that a previous `watch` process sent for it.

        The alert is matched by component. Reusing its key avoids a duplicate alert.
        """
        since = self._observable_since
        began_later = since is not None and incident.began > since + PRESENT_AT_START_S
        if began_later or not incident.is_confirmed or incident.ended is not None:
            return
        for key, earlier_alert in self._earlier_alerts.items():
            if earlier_alert.component == incident.component:
                del self._earlier_alerts[key]
                self._reported[incident.id] = _ReportedIncident(key, is_adopted=True)
                return

    def _end_earlier_alerts(self, now: float, wall: float, is_observable: bool) -> list[Alert]:
        """Return closing alerts for the incidents that ended while `watch` was not running.

        An alert from a previous `watch` process is closed if no incident has matched it after the cluster has been
        observed for `HEALTHY_CONFIRMED_S`.
        """
        if not is_observable:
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
        self, key: str, diagnosed: DiagnosedIncident, phase: Phase, wall: float, injected_faults: Sequence[str]
    ) -> Alert:
        diagnosis = diagnosed.diagnosis
        component = diagnosis.component if diagnosis.sql else diagnosed.incident.component
        phase_label = {Phase.BEGAN: "", Phase.CHANGED: "now ", Phase.OVER: "ended: "}[phase]
        lines = [
            diagnosis.narrative,
            f"Action: {diagnosis.action}" if phase is not Phase.OVER and not diagnosis.is_over else "",
        ]
        down = list_down(diagnosed.impact, is_ongoing=phase is not Phase.OVER)
        apps = f"{format_apps(sorted(down))} down, " if down else ""
        title = f"{self._title_prefix}{phase_label}{apps}{diagnosis.fault} of {component} ({diagnosis.confidence:.0%})"
        return Alert(
            key=key,
            phase=phase,
            severity=diagnosis.severity,
            fault=diagnosis.fault,
            component=diagnosed.incident.component,
            title=clean_line(title, 200),
            text=build_text(*lines, injected=injected_faults),
            at=wall,
        )


def build_text(*lines: str, injected: Sequence[str] = ()) -> str:
    """Build the alert text, adding a notice about any currently injected faults."""
    notice = f"Currently injected faults: {', '.join(injected)}." if injected else ""
    return clean_block("\n".join(line for line in (*lines, notice) if line), 4000)


def _choose_phase(last_alert: LastAlert | None, diagnosed: DiagnosedIncident, now: float) -> Phase | None:
    """Return the phase to report now, or None if there is nothing to report."""
    incident = diagnosed.incident
    diagnosis = diagnosed.diagnosis
    if last_alert is None:
        is_due = now - incident.opened >= MIN_DURATION_S or diagnosis.severity == "critical"
        is_serious = incident.is_confirmed and incident.ended is None and diagnosis.severity != "info"
        return Phase.BEGAN if is_serious and is_due else None
    if incident.ended is not None:
        return Phase.OVER
    is_worse = SEVERITIES.index(diagnosis.severity) > SEVERITIES.index(last_alert.severity)
    return Phase.CHANGED if is_worse or diagnosis.fault != last_alert.fault else None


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
    # If `begin` is after `end`, the range spans midnight.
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
