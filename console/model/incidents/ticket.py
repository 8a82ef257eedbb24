"""Data types for tickets, the persistent records of incidents."""

import re
from collections.abc import Mapping
from enum import StrEnum

from msgspec import Struct

from console.model.labeled_enum import LabeledEnum
from console.model.vocabulary import Symptom
from console.util.formatting import format_utc_clock

from .incident import Incident

WHOLE_CLUSTER = "cluster"
# Stored format: KPIs read the count back from history entries, including those of earlier releases.
_MISSED_PATTERN = re.compile(r", (\d{1,15}) operations (?:lost|missed)\b")
# Platform facts come first, and client symptoms last.
_SYMPTOM_ORDER = {symptom: n for n, symptom in enumerate(Symptom)}
# Map equivalent symptoms to one ticket. For example, a console started later sees throttling but not the limit change.
_TICKET_SYMPTOMS = {Symptom.CPU_LIMITED: Symptom.THROTTLED, Symptom.DELAYED: Symptom.SLOW}


class TicketState(LabeledEnum):
    OPEN = "open"  # not yet reviewed
    DIAGNOSED = "diagnosed"  # diagnosed by a person or a model
    ACKNOWLEDGED = "acknowledged"  # someone is working on it
    HELD = "held"  # stays open until resolved manually, even after the incident ends
    RESOLVED = "resolved"


class TicketEvent(LabeledEnum):
    """An automatic history entry. Manual entries use a `TicketState` or `TicketAct` instead."""

    OPENED = "opened"
    REOPENED = "reopened"
    DIAGNOSED = "diagnosed"
    INJECTED = "injected", "caused by"  # names the injection that caused the preceding occurrence
    RECURRED = "back", "recurred"
    ENDED = "over", "ended"


class TicketAct(StrEnum):
    ACK = "ack"
    HOLD = "hold"
    RESOLVE = "resolve"
    NOTE = "note"
    POSTMORTEM = "postmortem"  # writes a draft


class TicketEntry(Struct, frozen=True):
    at_wall: float  # Unix seconds
    who: str
    what: str  # a `TicketEvent`, `TicketState` or `TicketAct` value
    text: str

    @property
    def label(self) -> str:
        if self.what in tuple(TicketState):
            return TicketState.find_label(self.what)
        return TicketEvent.find_label(self.what)


class Ticket(Struct, frozen=True):
    """The record of one cause, identified by `component` and `symptom`, in one lab.

    Times are Unix seconds. `began_wall` and `over_wall` refer to the latest of `count` occurrences, and `over_wall` is
    None while it is open.
    """

    id: str
    lab: str
    project: str
    mode: str
    component: str
    symptom: str
    severity: str
    state: TicketState
    count: int
    first_wall: float
    last_wall: float
    began_wall: float
    over_wall: float | None
    evidence: tuple[str, ...] = ()
    # Keys: author, fault, component, domain, confidence, narrative, action, cause_over, apps if any were down,
    # affected_apps if any were measured, and lasted_s once it has ended.
    diagnosis: Mapping[str, object] = frozendict()
    record: str = ""  # path of the recording
    injection: str = ""  # the injected fault and its ID, once revealed
    run: str = ""
    incidents: tuple[str, ...] = ()  # IDs of its occurrences in the current session, oldest first
    is_record_expired: bool = False  # its file no longer exists

    def describe_record(self) -> str:
        """Return the path of the recording, and whether it has expired."""
        return f"{self.record} (expired or deleted)" if self.is_record_expired else self.record

    @property
    def is_open(self) -> bool:
        """Whether its newest occurrence is open."""
        return self.over_wall is None

    @property
    def subject(self) -> str:
        """The components, for a title. If none is at fault, the SQL apps that were down."""
        apps = self.diagnosis.get("apps") if self.component == WHOLE_CLUSTER else None
        return str(apps or self.component)

    @property
    def affected_apps(self) -> list[str] | None:
        """The SQL apps that its latest occurrence affected, or None if no app was measured."""
        names = self.diagnosis.get("affected_apps")
        if isinstance(names, list):
            return [str(name) for name in names]
        down = self.diagnosis.get("apps")  # Earlier versions stored only this text.
        return [str(down)] if down else None

    @property
    def duration_s(self) -> float | None:
        """How long its latest occurrence lasted, or None while it is open."""
        if self.over_wall is None:
            return None
        lasted_s = self.diagnosis.get("lasted_s")  # on the cluster's clock, which a simulation can speed up
        return lasted_s if isinstance(lasted_s, float) else max(0.0, self.over_wall - self.began_wall)

    @property
    def place(self) -> str:
        """The display name of the failed domain, such as `zone:b`, or the subject if there is no domain."""
        return str(self.diagnosis.get("domain") or self.subject)

    @property
    def narrative(self) -> str:
        """The diagnosis text. While the cause is active, it includes the time of the last update."""
        text = str(self.diagnosis.get("narrative") or "")
        if text and self.is_open and self.diagnosis.get("cause_over") is False:
            return f"{text} (As of {format_utc_clock(self.last_wall)} UTC.)"
        return text

    @property
    def action(self) -> str:
        """The recommended action; empty once the cause has ended."""
        if self.diagnosis.get("cause_over"):
            return ""
        return str(self.diagnosis.get("action") or "")

    @property
    def diagnosis_summary(self) -> str:
        """The diagnosed fault with its confidence; empty without a diagnosis."""
        fault = self.diagnosis.get("fault")
        confidence = self.diagnosis.get("confidence")
        if not fault:
            return ""
        if isinstance(confidence, (int, float)):
            return f"{fault} {100 * confidence:.0f}%"
        return str(fault)


def format_end(lasted_s: float, missed_operations: float | None, impact: str = "") -> str:
    """Return the history entry for the end of an incident.

    Args:
        missed_operations: Operations that clients could not run. These are not lost writes.
        impact: A short description of the client impact.
    """
    parts = [f"recovered after {lasted_s:.1f}s", impact]
    if missed_operations:
        parts.append(f"{missed_operations:.0f} operations missed")
    return ", ".join(filter(None, parts))


def parse_lost_operations(entry: str) -> float | None:
    """Return the missed operation count from a `format_end` entry, or None if it has none."""
    match = _MISSED_PATTERN.search(entry)
    return float(match[1]) if match else None


def identify_cause(incident: Incident) -> tuple[str, str]:
    """Return the (component, symptom) key of an incident's ticket.

    The symptom is taken from `incident.facts` if there are any, and otherwise from the other findings. Symptoms that
    are strong enough to open an incident are preferred. `PD_LOST` is not that strong, but is also preferred because it
    is more specific than a late heartbeat.
    """
    own_findings = incident.facts or [f for f in incident.findings if not (f.is_left_over or f.is_aftermath)]
    located_findings = [f for f in own_findings if f.component in incident.components] or own_findings
    strong = [finding for finding in located_findings if finding.is_strong or finding.symptom is Symptom.PD_LOST]
    candidates = [finding.symptom for finding in strong or located_findings]
    first = min(candidates, key=_SYMPTOM_ORDER.__getitem__, default=None)
    symptom = "" if first is None else _TICKET_SYMPTOMS.get(first, first).value
    return ",".join(incident.components) or WHOLE_CLUSTER, symptom
