"""Tickets: the record of an incident that a team keeps after the console is closed."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from types import MappingProxyType

from msgspec import Struct, field

from console.util.formatting import format_utc_clock

from .incident import Incident
from .labeled_enum import LabeledEnum
from .vocabulary import Symptom

WHOLE_CLUSTER = "cluster"
# Stored format: KPIs read the count back from history entries, including those of earlier releases.
_MISSED_PATTERN = re.compile(r", (\d{1,15}) operations (?:lost|missed)\b")
# Facts from the engine first, clients' symptoms last.
_SYMPTOM_ORDER = {symptom: n for n, symptom in enumerate(Symptom)}
# One cause shows as either symptom of a pair, and has one ticket: a console that opens later sees no lowered limit.
_TICKET_SYMPTOMS = {Symptom.CPU_LIMITED: Symptom.THROTTLED, Symptom.DELAYED: Symptom.SLOW}


class TicketState(LabeledEnum):
    """The state of a ticket."""

    OPEN = "open"  # nobody has looked at it
    DIAGNOSED = "diagnosed"  # a human or the model has diagnosed it
    ACKNOWLEDGED = "acknowledged"  # somebody works on it
    HELD = "held"  # stays until a human resolves it, even after the incident has ended
    RESOLVED = "resolved"


class TicketEvent(LabeledEnum):
    """A history entry that the console adds by itself. Operator entries hold a `TicketState` or a `TicketAct`."""

    OPENED = "opened"
    REOPENED = "reopened"
    DIAGNOSED = "diagnosed"
    RECURRED = "back", "recurred"
    ENDED = "over", "ended"


class TicketAct(StrEnum):
    """An act of a human on a ticket."""

    ACK = "ack"
    HOLD = "hold"
    RESOLVE = "resolve"
    NOTE = "note"
    POSTMORTEM = "postmortem"  # writes a draft


class TicketEntry(Struct, frozen=True):
    """One line of a ticket's history."""

    at_wall: float  # Unix seconds
    who: str
    what: str  # opened, back, over, reopened, or an act
    text: str

    @property
    def label(self) -> str:
        """The display label of `what`."""
        return (TicketState if self.what in tuple(TicketState) else TicketEvent).find_label(self.what)


class Ticket(Struct, frozen=True):
    """One cause (`component`, `symptom`) on one lab.

    Times are Unix seconds; `began_wall` and `over_wall` belong to the newest of its `count` occurrences, `over_wall`
    None while that is open.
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
    # Author, fault, component, domain, confidence, narrative, action, cause_over.
    diagnosis: Mapping[str, object] = field(default_factory=lambda: MappingProxyType({}))
    record: str = ""  # path of the flight record
    injection: str = ""  # after the reveal: the injected fault, with its id
    run: str = ""
    incidents: tuple[str, ...] = ()  # IDs of its occurrences in the current session, oldest first

    @property
    def is_open(self) -> bool:
        """Whether its newest occurrence is open."""
        return self.over_wall is None

    @property
    def place(self) -> str:
        """What failed, for display: a domain such as `zone:b`, or else the components."""
        return str(self.diagnosis.get("domain") or self.component)

    @property
    def narrative(self) -> str:
        """The text of the diagnosis; while the cause lasts, with the time at which its figures were true."""
        text = str(self.diagnosis.get("narrative") or "")
        is_dated = text and self.is_open and self.diagnosis.get("cause_over") is False
        return f"{text} (As of {format_utc_clock(self.last_wall)} UTC.)" if is_dated else text

    @property
    def action(self) -> str:
        """The recommended action; empty once the cause has ended."""
        return "" if self.diagnosis.get("cause_over") else str(self.diagnosis.get("action") or "")

    @property
    def diagnosis_summary(self) -> str:
        """The diagnosed fault with its confidence; empty without a diagnosis."""
        fault = self.diagnosis.get("fault")
        confidence = self.diagnosis.get("confidence")
        return (
            f"{fault} {100 * confidence:.0f}%" if fault and isinstance(confidence, (int, float)) else str(fault or "")
        )


def format_end(lasted_s: float, missed_operations: float | None, impact: str = "") -> str:
    """Return the history entry for the end of an incident.

    Args:
        missed_operations: The operations that clients did not get to run. These are not lost writes.
        impact: The client impact in a few words.
    """
    parts = [f"recovered after {lasted_s:.1f}s", impact]
    if missed_operations:
        parts.append(f"{missed_operations:.0f} operations missed")
    return ", ".join(filter(None, parts))


def parse_lost_operations(entry: str) -> float | None:
    """Return the operations that an entry of `format_end` counts as lost; None if it counts none."""
    match = _MISSED_PATTERN.search(entry)
    return float(match[1]) if match else None


def identify_cause(incident: Incident) -> tuple[str, str]:
    """Return component and symptom, which identify the ticket of an incident: its fact, else the most reliable
    symptom seen there. A store's failed requests to PD open no incident, but name one better than a late heartbeat."""
    own_findings = incident.facts or [f for f in incident.findings if not (f.is_left_over or f.is_aftermath)]
    located_findings = [f for f in own_findings if f.component in incident.components] or own_findings
    strong = [finding for finding in located_findings if finding.alone or finding.symptom is Symptom.PD_LOST]
    sufficient = [finding.symptom for finding in strong or located_findings]
    first = min(sufficient, key=_SYMPTOM_ORDER.__getitem__, default=None)
    symptom = "" if first is None else _TICKET_SYMPTOMS.get(first, first).value
    return ",".join(incident.components) or WHOLE_CLUSTER, symptom
