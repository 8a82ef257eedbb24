"""Stores incidents as tickets. A sink collects the changes, and a background task writes them to the database.

Unconfirmed incidents and those with severity `info` get no ticket. An unwritable database never blocks the session.
Writes are retried later, and the failure is reported once.
"""

import asyncio
import logging
import os
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from msgspec import Struct

from console.model.cluster import Cluster, format_source
from console.model.fault import Injection
from console.model.health.cluster_level import Level, evaluate_level, has_lost_sql
from console.model.incidents.diagnosis import RULES_AUTHOR, Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import Incident
from console.model.incidents.ticket import Ticket, format_end, identify_cause
from console.model.injections.fault_record import FaultRecord
from console.model.session.session_events import (
    DiagnosisDone,
    FaultRemoved,
    IncidentChanged,
    Injected,
    Noted,
    RunEnded,
    SessionEvent,
)
from console.model.vocabulary import Symptom
from console.monitor.detect.crashes import list_incident_crashes
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.impact.apps.app_text import format_apps, list_affected, list_down, list_unaffected
from console.monitor.impact.impact_text import summarize_impact
from console.session.fault_records.attribution import CLOCK_TOLERANCE_S
from console.session.resources import SessionResources
from console.storage import Database, StorageError, tickets
from console.storage.fault_times import link_to_faults
from console.storage.leases import CONSOLE_LEASE, TICKET_LEASE_PREFIX, acquire_lease, find_holder, release_lease
from console.util.formatting import format_utc_minute, pluralize
from console.util.safe_output import clean_line
from console.util.structs import replace

from .tickets import Tickets

LOG = logging.getLogger(__name__)
BEAT_S = 1.0  # write interval while an incident is open or a change is pending
SETTLE_S = 1.5  # lets all sources report before the cause is recorded
LOCATE_S = 15.0  # how long a ticket waits for the failing component to be identified
MIN_HEALTHY_S = 15.0  # incident-free time required before closing tickets from earlier sessions
OLD_CHECK_S = 60.0  # how often to check for tickets whose console has exited
CLOSE_S = 3.0
MAX_WAITING_EVENTS = 50  # queue size per event type
MAX_EVIDENCE_LINES = 12


class _WrittenState(Struct, frozen=True):
    """The state of an incident when its ticket was last written."""

    ticket_id: str
    finding_count: int
    severity: str
    fault: str
    figures: Mapping[str, object]  # the measured keys of the diagnosis, which a requested one keeps
    has_incident_ended: bool  # the cluster and its clients had recovered
    has_cause_ended: bool
    is_impact_ongoing: bool  # high latency can outlast the incident
    final_narrative: str  # empty while the incident is open, when its durations change every second


class _EndedRun(NamedTuple):
    id: str
    began_wall: float
    ended_wall: float


class TicketWriter:
    """Maintains a ticket for each incident of a session. Implements `Sink`.

    Args:
        diagnosed: Returns all incidents with their rule-based diagnoses.
        find_record: Returns the fault record for an injection ID.
        ticket_book: The session's tickets. The writer records each ticket's incidents there.
    """

    def __init__(
        self,
        resources: SessionResources,
        ticket_book: Tickets,
        diagnosed: Callable[[], Sequence[DiagnosedIncident]],
        find_record: Callable[[str], FaultRecord | None],
        emit: Callable[[SessionEvent], None],
    ) -> None:
        self._resources = resources
        self._ticket_book = ticket_book
        self._diagnosed = diagnosed
        self._find_record = find_record
        self._emit = emit
        self.who = ticket_book.who
        self.lab = ticket_book.lab
        self._written: dict[str, _WrittenState] = {}  # by incident
        self._answered_incidents: set[str] = set()  # their tickets hold a requested diagnosis
        self._wake = asyncio.Event()
        self._answers: deque[DiagnosisRun] = deque(maxlen=MAX_WAITING_EVENTS)
        self._active_injections: dict[str, Injection] = {}  # hidden until they are reverted
        self._earlier_incidents: dict[str, set[str]] = {}  # by injection; it cannot have caused their tickets
        self._reverted_injections: deque[Injection] = deque(maxlen=MAX_WAITING_EVENTS)
        self._ended_runs: deque[_EndedRun] = deque(maxlen=MAX_WAITING_EVENTS)
        self._next_old_check = MIN_HEALTHY_S  # on the session clock
        self._write_error = ""  # empty unless the last write failed

    # -- sink -------------------------------------------------------------------------------------------------------

    def take(self, event: SessionEvent) -> None:
        """Queue the events that affect tickets, for `run` to write."""
        match event:
            case IncidentChanged():
                pass  # nothing to queue, but wake the writer
            case DiagnosisDone(_, answer) if answer.status is DiagnosisStatus.DONE:
                self._answers.append(answer)
            case Injected(_, began, injection):
                self._active_injections[injection.id] = injection
                self._earlier_incidents[injection.id] = self._list_reported_before(began)
            case FaultRemoved(_, injection) if injection.id in self._active_injections:
                self._reverted_injections.append(self._active_injections.pop(injection.id))
            case RunEnded(_, ended_run):
                self._ended_runs.append(_EndedRun(ended_run.id, ended_run.began_wall, ended_run.ended_wall))
            case _:
                return
        self._wake.set()

    def _list_reported_before(self, t: float) -> set[str]:
        """Return the IDs of the incidents that opened before `t`, and have a ticket or are about to get one."""
        earlier = (each for each in self._diagnosed() if each.incident.opened < t - CLOCK_TOLERANCE_S)
        return {each.incident.id for each in earlier if each.incident.id in self._written or self._needs_write(each)}

    async def run(self) -> None:
        """Write changes until canceled."""
        while True:
            timeout_s = BEAT_S if self._needs_polling() else OLD_CHECK_S
            try:
                async with asyncio.timeout(timeout_s):
                    await self._wake.wait()
            except TimeoutError:
                pass
            self._wake.clear()
            await self.write_tickets()

    def _needs_polling(self) -> bool:
        """Return whether a write can become due without an event, as when an incident is confirmed over time."""
        diagnosed_incidents = self._diagnosed()
        if any(each.incident.ended is None for each in diagnosed_incidents):
            return True
        if any(written.is_impact_ongoing or not written.has_incident_ended for written in self._written.values()):
            return True
        if self._write_error or self._now() < MIN_HEALTHY_S:
            return True
        return any(self._needs_write(each) for each in diagnosed_incidents)

    async def close(self) -> None:
        """Write the remaining changes. For an embedded simulator, also end its open tickets."""
        if not self._resources.keeps_history:
            return
        try:
            async with asyncio.timeout(CLOSE_S):
                await self.write_tickets(include_unsettled=True)
                if self._holds_lease:
                    await release_lease(self._resources.database, self.lab, self._lease_name, self.who)
            if self._resources.embedded and self._resources.db is not None:
                now = self._resources.clock.wall()
                for ticket in await tickets.list_ongoing_tickets(self._resources.db, self.lab, now + 1.0):
                    await tickets.record_end(
                        self._resources.db, self.who, ticket.id, now, "the console closed its simulated cluster"
                    )
        except (StorageError, TimeoutError) as error:
            LOG.warning("tickets: failed to write final updates: %s", error)

    async def write_tickets(self, *, include_unsettled: bool = False) -> None:
        """Write all pending changes.

        An incident is written only once its cause is stable (see `_has_settled`), unless `include_unsettled` is true.
        """
        if self._resources.db is None:
            return
        try:
            for diagnosed in self._diagnosed():
                if not self._needs_write(diagnosed):
                    continue
                if include_unsettled or self._has_settled(diagnosed):
                    await self._write_ticket(diagnosed)
            await self._end_merged()
            await self._link_events()
            await self._end_old_tickets()
            self._write_error = ""
        except StorageError as error:
            if not self._write_error:
                self._emit(Noted(self._now(), "console", f"failed to write tickets: {error}", "warn"))
            self._write_error = str(error)
        except Exception as error:  # an unexpected error must not stop later writes
            if not self._write_error:
                LOG.exception("tickets")
                self._emit(Noted(self._now(), "console", f"tickets: {type(error).__name__}; see the log", "warn"))
            self._write_error = type(error).__name__

    @property
    def _holds_lease(self) -> bool:
        """Whether this process holds the ticket lease, which it acquires with its first ticket."""
        return bool(self._written)

    @property
    def _lease_name(self) -> str:
        return f"{TICKET_LEASE_PREFIX}{os.getpid()}"

    def _now(self) -> float:
        return self._resources.clock.now()

    def _to_wall_time(self, t: float) -> float:
        """Convert a session time to Unix time."""
        return self._resources.clock.wall() - (self._now() - t) / self._resources.clock.speed

    def _needs_write(self, diagnosed: DiagnosedIncident) -> bool:
        """Return whether an incident needs a new ticket, or has changed since its ticket was written."""
        incident = diagnosed.incident
        diagnosis = diagnosed.diagnosis
        before = self._written.get(incident.id)
        if before is None:
            is_confirmed = incident.is_confirmed
            return is_confirmed and diagnosis.severity != "info"
        if before.has_incident_ended and self._ticket_book.incidents[before.ticket_id][-1] != incident.id:
            return False  # a later occurrence has taken over its ticket
        current = self._build_written_state(before.ticket_id, diagnosed)
        if incident.id in self._answered_incidents:  # new wording alone must not replace that diagnosis
            current = replace(current, final_narrative=before.final_narrative)
        return current != before

    def _has_settled(self, diagnosed: DiagnosedIncident) -> bool:
        """Return whether an incident's cause is stable enough to record.

        An open incident whose only strong symptom is a lowered memory limit is not stable, because the process may
        still exit. The ticket must then name the exit as its cause, or it would not count as downtime.
        """
        incident = diagnosed.incident
        if incident.ended is not None:
            return True
        strong_symptoms = {finding.symptom for finding in incident.findings if finding.is_strong}
        if strong_symptoms == {Symptom.MEMORY_LIMITED}:
            return False
        wait_s = SETTLE_S if incident.components else LOCATE_S
        return self._now() - incident.opened >= wait_s

    def _build_written_state(self, ticket_id: str, diagnosed: DiagnosedIncident) -> _WrittenState:
        incident = diagnosed.incident
        diagnosis = diagnosed.diagnosis
        return _WrittenState(
            ticket_id=ticket_id,
            finding_count=len(incident.findings),
            severity=diagnosis.severity,
            fault=diagnosis.fault,
            figures=_collect_figures(diagnosed),
            has_incident_ended=incident.ended is not None,
            has_cause_ended=diagnosis.is_over,
            is_impact_ongoing=any(period.is_ongoing for period in diagnosed.impact.all_periods),
            final_narrative="" if incident.ended is None else diagnosis.narrative,
        )

    async def _write_ticket(self, diagnosed: DiagnosedIncident) -> None:
        db = self._resources.database
        incident = diagnosed.incident
        before = self._written.get(incident.id)
        component, symptom = identify_cause(incident)
        recording = self._resources.recording
        record_path = str(recording.path) if recording is not None else ""
        previous_ticket_id = before.ticket_id if before is not None else ""
        snapshot = tickets.IncidentSnapshot(
            lab=self.lab,
            project=self._resources.project,
            mode=self._resources.mode.value,
            component=component,
            symptom=symptom,
            severity=diagnosed.diagnosis.severity,
            began_wall=self._to_wall_time(incident.began),
            now_wall=self._resources.clock.wall(),
            evidence=_list_evidence(incident, self._resources.pipeline.cluster),
            diagnosis=_build_diagnosis_data("rules", diagnosed.diagnosis, _collect_figures(diagnosed)),
            record=record_path,
            ticket=previous_ticket_id,
            is_located=bool(incident.components),
        )

        if not self._holds_lease:
            await acquire_lease(db, self.lab, self._lease_name, self.who, 0.0)  # valid while this process runs
        ticket_id = await tickets.record_incident(db, self.who, snapshot)
        if incident.ended is not None:
            entry = self._describe_end(diagnosed, incident.ended)
            await tickets.record_end(db, self.who, ticket_id, self._to_wall_time(incident.ended), entry)
        self._written[incident.id] = self._build_written_state(ticket_id, diagnosed)
        if before is None or before.ticket_id != ticket_id:
            self._ticket_book.incidents.setdefault(ticket_id, []).append(incident.id)

    def _describe_end(self, diagnosed: DiagnosedIncident, ended: float) -> str:
        impact = diagnosed.impact
        words = summarize_impact(impact) if impact.periods or list_affected(impact) else ""
        return format_end(ended - diagnosed.incident.began, impact.missed_operations, words)

    async def _end_merged(self) -> None:
        """Close the tickets of incidents that turned out to be part of another one."""
        present = {each.incident.id for each in self._diagnosed()}
        merged_ids = [
            key for key, written in self._written.items() if key not in present and not written.has_incident_ended
        ]
        for merged_id in merged_ids:
            written_state = self._written[merged_id]
            self._written[merged_id] = replace(written_state, has_incident_ended=True)
            open_ticket_ids = {
                written.ticket_id for written in self._written.values() if not written.has_incident_ended
            }
            # Incidents can share a ticket, which stays open while any of them is.
            if written_state.ticket_id not in open_ticket_ids:
                wall = self._resources.clock.wall()
                await tickets.record_end(
                    self._resources.database, self.who, written_state.ticket_id, wall, "part of another incident"
                )

    async def _link_events(self) -> None:
        """Add diagnoses, revealed injections and finished experiment runs to the tickets of their incidents."""
        db = self._resources.database
        pending_ids = {each.incident.id for each in self._diagnosed() if self._needs_write(each)}
        # An event for one of these incidents stays queued until a later cycle has opened the ticket.
        awaiting_ticket = pending_ids - self._written.keys()
        await self._link_answers(db, awaiting_ticket)
        await self._link_injections(db, awaiting_ticket)
        await self._link_experiment_runs(db)

    async def _link_answers(self, db: Database, awaiting_ticket: set[str]) -> None:
        for answer in list(self._answers):
            if answer.incident in awaiting_ticket:
                continue
            # Skip automatic rule-based diagnoses. A requested one has a note.
            is_automatic = answer.author == RULES_AUTHOR and not answer.note
            if answer.incident in self._written and answer.diagnosis is not None and not is_automatic:
                data = _build_diagnosis_data(answer.author, answer.diagnosis, self._written[answer.incident].figures)
                await tickets.record_diagnosis(db, self._written[answer.incident].ticket_id, answer.author, data)
                self._answered_incidents.add(answer.incident)
            self._answers.remove(answer)

    async def _link_injections(self, db: Database, awaiting_ticket: set[str]) -> None:
        for injection in list(self._reverted_injections):
            record = self._find_record(injection.id)
            incident_ids = []
            if record is not None:
                earlier_ids = self._earlier_incidents.get(injection.id, set())
                incident_ids = [each.incident.id for each in record.incidents if each.incident.id not in earlier_ids]
            if awaiting_ticket.intersection(incident_ids):
                continue

            actor = self._resources.actor
            is_own = actor is None or injection.owner == actor.policy.owner
            injector = self.who if is_own else "another process"
            # All injections of a host or zone fault are listed under the ID of the first.
            first_id = record.injection if record is not None and injection.domain else injection.id
            text = f"{injection.kind} on {injection.domain or injection.component} ({first_id})"
            ticket_ids = [self._written[each].ticket_id for each in incident_ids if each in self._written]
            for ticket_id in ticket_ids:
                await tickets.link_ticket(db, injector, ticket_id, injection=text)
            self._reverted_injections.remove(injection)
            self._earlier_incidents.pop(injection.id, None)

    async def _link_experiment_runs(self, db: Database) -> None:
        while self._ended_runs:
            # It stays queued until all its links are written, so that a failure is retried.
            experiment_run = self._ended_runs[0]
            for diagnosed in self._diagnosed():
                written = self._written.get(diagnosed.incident.id)
                if written is None:
                    continue
                if (
                    experiment_run.began_wall
                    <= self._to_wall_time(diagnosed.incident.began)
                    <= experiment_run.ended_wall
                ):
                    await tickets.link_ticket(db, self.who, written.ticket_id, run=experiment_run.id)
            self._ended_runs.popleft()

    async def _end_old_tickets(self) -> None:
        """End the open tickets of consoles that have exited, if the cluster is healthy."""
        if self._now() < self._next_old_check:
            return
        incidents = [each.incident for each in self._diagnosed()]
        # Without an incident, ORANGE means that there is no load, or no TiDB server.
        is_healthy = evaluate_level(self._resources.pipeline.cluster, incidents) in (Level.GREEN, Level.ORANGE)
        if has_lost_sql(self._resources.pipeline.cluster):
            return
        if not is_healthy or any(incident.ended is None and incident.is_confirmed for incident in incidents):
            return
        db = self._resources.database
        now = self._resources.clock.wall()
        actor = self._resources.actor
        other_holder = await find_holder(db, actor.lab.id, CONSOLE_LEASE) if actor is not None else None
        # Another console may see more than this one.
        if other_holder is None or other_holder.pid == os.getpid() or not other_holder.alive:
            old_tickets = await tickets.list_ongoing_tickets(db, self.lab, now - MIN_HEALTHY_S)
            await link_to_faults(db, old_tickets)
            for ticket in old_tickets:
                await tickets.record_end(db, self.who, ticket.id, now, "found healthy; end time unknown")
        self._next_old_check = self._now() + OLD_CHECK_S

    async def describe_earlier_tickets(self, diagnosed: DiagnosedIncident) -> tuple[str, ...]:
        """Describe earlier tickets that resemble an incident, as evidence for a diagnosis.

        The descriptions omit which fault was injected, and the ticket notes, which might mention it.
        """
        if self._resources.db is None:
            return ()
        component, symptom = identify_cause(diagnosed.incident)
        written_state = self._written.get(diagnosed.incident.id)
        try:
            similar = await tickets.find_similar_tickets(self._resources.db, self.lab, component, symptom)
        except StorageError:
            return ()
        own_ticket_id = written_state.ticket_id if written_state is not None else ""
        descriptions = []
        for ticket in similar:
            if ticket.id != own_ticket_id:
                descriptions.append(_describe_ticket(ticket))
            elif ticket.count > 1:
                since = format_utc_minute(ticket.first_wall)
                descriptions.append(f"{ticket.component} {ticket.symptom}: occurrence {ticket.count} since {since}")
        return tuple(descriptions)


def _list_evidence(incident: Incident, cluster: Cluster) -> list[str]:
    """Return the first findings, and the log excerpt of the first server that crashed."""
    lines = []
    for finding in sorted(incident.findings, key=lambda finding: finding.seen)[:MAX_EVIDENCE_LINES]:
        source = format_source(finding.source.value, cluster)
        lines.append(f"{finding.seen - incident.began:+.1f}s {source}: {finding.text}")
    if crashes := list_incident_crashes(incident, cluster):
        crash = crashes[0]
        lines += [f"log of {crash.component}: {line}" for line in crash.log.excerpt]
    return lines


def _collect_figures(diagnosed: DiagnosedIncident) -> Mapping[str, object]:
    impact = diagnosed.impact
    down = format_apps(sorted(list_down(impact)))
    affected = sorted(name for name, app in impact.apps.items() if app.periods)
    is_known = affected or (list_unaffected(impact) and not impact.stalled_s)
    incident = diagnosed.incident
    return {
        **({"apps": down} if down else {}),
        **({"affected_apps": affected} if is_known else {}),
        **({} if incident.ended is None else {"lasted_s": round(incident.ended - incident.began, 1)}),
    }


def _build_diagnosis_data(author: str, diagnosis: Diagnosis, figures: Mapping[str, object]) -> Mapping[str, object]:
    return {
        "author": author,
        "fault": str(diagnosis.fault),
        "component": diagnosis.component,
        "domain": diagnosis.domain,
        "confidence": round(diagnosis.confidence, 2),
        "narrative": clean_line(diagnosis.narrative, 600),
        "action": clean_line(diagnosis.action, 300),
        "cause_over": diagnosis.is_over,
        **figures,
    }


def _describe_ticket(ticket: Ticket) -> str:
    times = f"seen {pluralize(ticket.count, 'time')}, last {format_utc_minute(ticket.began_wall)}"
    duration = "lasts" if ticket.duration_s is None else f"lasted {ticket.duration_s:.0f}s the last time"
    text = f"{ticket.component} {ticket.symptom}: {times}, {duration}"
    if ticket.diagnosis_summary:
        text += f"; diagnosed as {ticket.diagnosis_summary}"
    return text
