"""Generates alerts for unacknowledged tickets, audit log entries, and cluster health problems."""

import asyncio
import logging
from collections.abc import Callable, Iterable, Sequence
from datetime import datetime
from typing import NamedTuple

from console.model.cluster import Cluster
from console.model.health.cluster_level import (
    LOST_MAJORITY,
    NO_SQL_SERVER,
    UNKNOWN_STATE,
    find_reasons,
    is_cluster_unreachable,
    list_open,
)
from console.model.health.health_problems import HealthProblem
from console.model.incidents.incident import Incident
from console.model.incidents.ticket import Ticket, TicketState
from console.model.injections.refusal_code import RefusalCode
from console.settings import AlertRoute
from console.storage import Database, StorageError, tickets
from console.storage.audit_log import audit
from console.storage.audit_log.audit import AuditRow
from console.storage.audit_log.audit_rows import JOB_ACTION, parse_data
from console.util.safe_output import clean_line

from .alert import Alert, Phase, build_text, should_send
from .register import AlertRegister
from .router import AlertRouter

LOG = logging.getLogger(__name__)
CHECK_PERIOD_S = 5.0
_KEY_PREFIX = "ticket/"  # followed by the ticket ID and the start time of its current occurrence
_WAITING_STATES = (TicketState.OPEN, TicketState.DIAGNOSED)
PRODUCTION_CODE = RefusalCode.ENV_PRODUCTION
MAX_ROWS = 200  # audit log rows to read per check
MIN_PROBLEM_S = 60.0  # ignore brief problems, such as replicas that are missing while PD moves data
PROBLEM_ENDED_S = 30.0


class Escalation:
    """Escalates a lab's unacknowledged tickets to the routes configured for escalation.

    Args:
        actor: Name recorded in the ticket history.
        list_injected_faults: Returns the currently injected faults.
        wall: Returns the current Unix time in seconds.
    """

    def __init__(
        self,
        db: Database,
        lab: str,
        actor: str,
        routes: Sequence[AlertRoute],
        router: AlertRouter,
        register: AlertRegister,
        wall: Callable[[], float],
        list_injected_faults: Callable[[], Sequence[str]] = lambda: (),
    ) -> None:
        self._db = db
        self._lab = lab
        self._actor = actor
        self._routes = [r for r in routes if r.unacknowledged]
        self._router = router
        self._register = register
        self._wall = wall
        self._list_injected_faults = list_injected_faults

    async def run(self) -> None:
        """Check for overdue tickets periodically until canceled."""
        while self._routes:
            try:
                await self.escalate_due()
            except StorageError as error:
                LOG.warning("failed to read tickets; skipping escalation: %s", error)
            await asyncio.sleep(CHECK_PERIOD_S)

    async def escalate_due(self) -> None:
        """Escalate overdue tickets, and close the alerts for tickets whose incidents have ended.

        Raises StorageError if the database is unavailable.
        """
        waiting_tickets = await tickets.list_tickets(self._db, self._lab, unresolved=True)
        for ticket in waiting_tickets:
            if ticket.is_open and ticket.state in _WAITING_STATES:
                for route in self._routes:
                    await self._escalate_ticket(ticket, route)

        ongoing_keys = {_build_key(t) for t in waiting_tickets if t.is_open}
        for key, _ in self._register:
            if key.startswith(_KEY_PREFIX) and key not in ongoing_keys:
                await self._end_alert(key)

    async def _escalate_ticket(self, ticket: Ticket, route: AlertRoute) -> None:
        last_alert = self._register.get(_build_key(ticket))
        is_escalated = last_alert is not None and route.name in last_alert.routes
        is_early = self._wall() - ticket.began_wall < route.unacknowledged * 60
        if is_early or is_escalated:
            return

        minutes = f"{route.unacknowledged:g}min"
        advice = f"Action: {ticket.action}" if ticket.action else ""
        title = f"{ticket.id} not acknowledged for {minutes}: {_get_fault(ticket)} of {ticket.subject}"
        acknowledge_hint = f"Acknowledge it with `chaos-console tickets ack {ticket.id}`."
        text = build_text(ticket.narrative, advice, acknowledge_hint, injected=self._list_injected_faults())
        alert = _build_alert(ticket, Phase.BEGAN, title, text, self._wall())
        if should_send(route, alert, datetime.now().astimezone()):
            await asyncio.to_thread(self._router.queue_for_route, route.name, alert)
            await tickets.record_escalation(self._db, self._actor, ticket.id, route.name, route.unacknowledged)

    async def _end_alert(self, key: str) -> None:
        ticket_id, _, _ = key.removeprefix(_KEY_PREFIX).partition("/")
        ticket = await tickets.find_ticket(self._db, ticket_id)
        if ticket is None:
            self._register.end_incident(key)
            return
        title = f"ended: {ticket.id}, {_get_fault(ticket)} of {ticket.subject}"
        end_alert = _build_alert(
            ticket, Phase.OVER, title, text=f"It is {ticket.state.label}.", at=self._wall(), key=key
        )
        await asyncio.to_thread(self._router.queue_alert, end_alert)


def _build_key(ticket: Ticket) -> str:
    return f"{_KEY_PREFIX}{ticket.id}/{ticket.began_wall:.0f}"


def _get_fault(ticket: Ticket) -> str:
    return str(ticket.diagnosis.get("fault") or ticket.symptom)


def _build_alert(ticket: Ticket, phase: Phase, title: str, text: str, at: float, key: str = "") -> Alert:
    return Alert(
        key=key or _build_key(ticket),
        phase=phase,
        severity=ticket.severity,
        fault=_get_fault(ticket),
        component=ticket.component,
        title=clean_line(title, 200),
        text=text,
        at=at,
    )


class AuditAlerts:
    """Generates alerts from new audit log entries.

    Escalations from experiments are reported only for `lab`. Injections that were refused in production and scheduled
    jobs that failed are reported for all labs.
    """

    def __init__(self, db: Database, lab: str, project: str) -> None:
        self._db = db
        self._lab = lab
        self._project = project
        self._last_seq: int | None = None

    async def collect_due_alerts(self) -> list[Alert]:
        """Return alerts for the entries added since the last call. Raises StorageError on failure."""
        if self._last_seq is None:  # the first call skips the existing entries
            self._last_seq = max((row.seq for row in await audit.read_rows(self._db, 1)), default=0)
        rows = await audit.read_rows_after(self._db, self._last_seq, MAX_ROWS)
        if rows:
            self._last_seq = rows[-1].seq
        alerts = [self._build_alert(row) for row in rows]
        return [alert for alert in alerts if alert is not None]

    def _build_alert(self, row: AuditRow) -> Alert | None:
        data = parse_data(row)
        reason = clean_line(data.get("why", ""), 1000)
        if row.action == "refused" and PRODUCTION_CODE in f"{data.get('code')} {reason}":
            severity = "warning"
            kind = "production"
            title = "a fault in production was refused"
            text = f"Requested by {clean_line(row.actor, 200)}: {reason}"
        elif row.action == "escalation" and data.get("lab") == self._lab:
            severity = "critical" if data.get("severity") == "critical" else "warning"
            kind = "experiment"
            title = clean_line(data.get("finding"), 200)
            text = f"{reason}\n" + clean_line(f"Run {data.get('id')}; on call: {data.get('on_call')}", 300)
        elif row.action == JOB_ACTION and data.get("exit_code"):
            severity = "warning"
            kind = "schedule"
            text = reason
            title = f"the scheduled job {clean_line(data.get('job'), 40)} failed"
        else:
            return None

        key = f"{self._project}/audit/{row.seq}"
        title = f"{self._project}: {title}"
        return Alert(
            key=key,
            phase=Phase.BEGAN,
            severity=severity,
            fault=kind,
            component="",
            title=title,
            text=text,
            at=row.at_wall,
            has_end=False,
        )


class _OpenProblem(NamedTuple):
    problem: HealthProblem
    first_seen: float  # session seconds
    last_seen: float


class ProblemAlerts:
    """Generates alerts for persistent cluster health problems, reporting each problem once.

    Args:
        register: Record of sent alerts, including those from previous watches.
    """

    def __init__(self, cluster: str, register: AlertRegister) -> None:
        self._cluster = cluster
        self._key_prefix = f"{cluster}/trouble/"
        self._open_problems: dict[str, _OpenProblem] = {}  # by alert key
        self._reported_keys = {key for key, _ in register if key.startswith(self._key_prefix)}

    def collect_due_alerts(
        self,
        cluster: Cluster,
        incidents: Sequence[Incident],
        now: float,
        wall: float,
        injected_faults: Sequence[str] = (),
        *,
        is_observable: bool = True,
    ) -> list[Alert]:
        """Return the alerts that should be sent now.

        Args:
            now: Session time in seconds.
            wall: Unix time in seconds.
            is_observable: Whether the cluster can currently be observed. If not, no alert ends, and the only new one
                is for an unreachable cluster.
        """
        if not is_observable and not is_cluster_unreachable(cluster):
            return []

        # Components with an open incident are already covered by incident alerts, and so is the whole cluster ("").
        explained_components = set[str]()
        for incident in list_open(incidents) if is_observable else ():
            explained_components.update(("", *incident.components))
        self._track_problems(find_reasons(cluster, incidents), now)

        due_alerts = []
        for key, (problem, first_seen, last_seen) in self._open_problems.items():
            if not is_observable and problem.kind != UNKNOWN_STATE:
                continue
            is_persistent = last_seen - first_seen >= MIN_PROBLEM_S
            if is_persistent and key not in self._reported_keys and problem.component not in explained_components:
                self._reported_keys.add(key)
                due_alerts.append(self._build_alert(key, Phase.BEGAN, problem, wall, injected_faults))

        if is_observable and now >= PROBLEM_ENDED_S:  # a problem from a previous watch needs time to be seen again
            due_alerts += self._end_alerts(wall)
        return due_alerts

    def _track_problems(self, problems: Iterable[HealthProblem], now: float) -> None:
        """Record the current problems, and forget those that have not been seen for `PROBLEM_ENDED_S`."""
        for problem in problems:
            key = f"{self._key_prefix}{problem.kind}/{problem.component}"
            first_seen = self._open_problems[key].first_seen if key in self._open_problems else now
            self._open_problems[key] = _OpenProblem(problem, first_seen, now)

        for key, open_problem in list(self._open_problems.items()):
            if now - open_problem.last_seen >= PROBLEM_ENDED_S:
                del self._open_problems[key]

    def _end_alerts(self, wall: float) -> list[Alert]:
        """Close the alerts for reported problems that are no longer open."""
        ended_keys = [key for key in self._reported_keys if key not in self._open_problems]
        alerts = []
        for key in ended_keys:
            self._reported_keys.remove(key)
            kind, _, component = key.removeprefix(self._key_prefix).partition("/")
            text = " of ".join(part for part in (kind, component) if part)
            alerts.append(self._build_alert(key, Phase.OVER, HealthProblem(kind, component, text), wall, ()))
        return alerts

    def _build_alert(
        self, key: str, phase: Phase, problem: HealthProblem, wall: float, injected_faults: Sequence[str]
    ) -> Alert:
        severity = "critical" if problem.kind in (LOST_MAJORITY, NO_SQL_SERVER, UNKNOWN_STATE) else "warning"
        prefix = "ended: " if phase is Phase.OVER else ""
        return Alert(
            key=key,
            phase=phase,
            severity=severity,
            fault=problem.kind,
            component=problem.component,
            title=clean_line(f"{self._cluster}: {prefix}{problem.text}", 200),
            text=build_text(f"{prefix}{problem.text}", injected=injected_faults),
            at=wall,
        )
