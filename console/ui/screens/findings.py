"""The lower pane of the incidents screen: the findings of an incident, and its ticket."""

from collections.abc import Sequence
from typing import NamedTuple

from console.model.cluster import Cluster, format_source
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.incidents.ticket import Ticket, TicketEntry
from console.model.injections.fault_record import FaultRecord
from console.model.view import View
from console.model.vocabulary import Symptom
from console.monitor.impact.impact_text import label_period
from console.ui.formatting import format_clock, format_clock_tenths
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, wrap_after
from console.ui.widgets.listing import Row
from console.ui.widgets.text_listing import TextListing
from console.util.formatting import format_utc_second

MAX_SAME_END_S = 1.0  # a finding that outlasts its incident by less ended with it
MAX_MOMENTARY_S = 1.0
# These last until the next store heartbeat, which can be 10s after the store has recovered.
_HEARTBEAT_SYMPTOMS = (Symptom.HEARTBEAT_LATE, Symptom.DISCONNECTED)
_LABEL_WIDTH = 12
_SYMPTOM_WIDTH = max(len(symptom) for symptom in Symptom)


def build_ticket_lines(ticket: Ticket, entries: Sequence[TicketEntry], columns: int, *, evidence: bool) -> list[Line]:
    """Return a ticket's diagnosis, related objects and history, and optionally its evidence."""
    rows = []
    if evidence:
        rows += _build_labelled_lines("evidence", "\n".join(ticket.evidence), columns)
    rows += _build_labelled_lines("diagnosis", ticket.narrative, columns)
    rows += _build_labelled_lines("injected", ticket.injection, columns)
    rows += _build_labelled_lines("run", ticket.run, columns)
    rows += _build_labelled_lines("record", ticket.describe_record(), columns)
    # An end is stored after it is confirmed, so it can follow a newer entry.
    for entry in sorted(entries, key=lambda entry: entry.at_wall):
        text = f"{entry.text or '—'}  ({entry.who})"
        head = line((f"{format_utc_second(entry.at_wall)} ", "dim"), (f"{entry.label:<13}", "info"))
        rows += _build_hanging_lines(head, text, columns)
    return rows


def _build_labelled_lines(label: str, text: str, columns: int) -> list[Line]:
    head = line((f"{label:<{_LABEL_WIDTH}}", "head"))
    rows = []
    for part in text.splitlines():
        rows += _build_hanging_lines(head, part, columns)
    return rows


def _build_hanging_lines(head: Line, text: str, columns: int) -> list[Line]:
    """Wrap text beside a label, with a hanging indent."""
    return wrap_after(head, text, max(10, columns - measure_width(head)))


class Findings(TextListing):
    """Shows an incident's findings from all sources, and its ticket."""

    def __init__(self) -> None:
        super().__init__(id="findings")
        self.incidents: tuple[Incident, ...] = ()
        self.ticket: Ticket | None = None
        self.entries: tuple[TicketEntry, ...] = ()
        self._cluster = Cluster()
        self._record: FaultRecord | None = None

    def show_incidents(self, incidents: tuple[Incident, ...], ticket: Ticket | None, view: View) -> None:
        """Show the findings of the given incidents, and the ticket.

        The caller passes either one incident or all withdrawn ones, which ended without being confirmed. The loaded
        ticket history is kept if it is still the same ticket.
        """
        if ticket is None or self.ticket is None or ticket.id != self.ticket.id:
            self.entries = ()
        self.incidents = incidents
        self.ticket = ticket
        self._cluster = view.cluster
        self._record = view.find_record(incidents[0].id) if len(incidents) == 1 else None
        self.rebuild()

    def build_heading(self) -> Line:
        shown_incidents = self.incidents
        ticket = self.ticket
        if not shown_incidents and ticket is not None:
            return line((f"Ticket {ticket.id} {ticket.place}", "title"))
        if len(shown_incidents) == 1:
            name = f" {shown_incidents[0].id} {shown_incidents[0].component}"
        elif shown_incidents:
            name = " of withdrawn incidents"
        else:
            name = ""
        return line((f"Findings{name}", "title"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.incidents and self.ticket is None:
            return [Row(EMPTY_LINE), Row(line(("Select an incident to see its findings.", "dim")))]
        findings: list[Finding] = []
        rows = []
        for incident in self.incidents:
            findings += incident.findings
            rows += [_describe_finding(finding, incident.ended) for finding in incident.findings]
        if self._record is not None:
            rows += _describe_first_impact(self._record, findings)
        lines = []
        for row in sorted(rows, key=lambda row: row.seen):
            lines += _build_finding(row, format_source(row.source.value, self._cluster), columns)
        if self.ticket is not None:
            has_findings = bool(lines)
            if has_findings:
                lines += [EMPTY_LINE, line((f"Ticket {self.ticket.id}, {self.ticket.state.label}", "strong"))]
            lines += build_ticket_lines(self.ticket, self.entries, columns, evidence=not has_findings)
        return [Row(each) for each in lines]


class _FindingRow(NamedTuple):
    seen: float
    source: DetectionSource
    symptom: str
    text: str


def _describe_finding(finding: Finding, incident_ended: float | None) -> _FindingRow:
    timing = describe_timing(finding, incident_ended)
    return _FindingRow(finding.seen, finding.source, finding.symptom.value, f"{finding.text} ({timing})")


def describe_timing(finding: Finding, incident_ended: float | None) -> str:
    """Describe when a finding ended, relative to its report and to the end of its incident."""
    if finding.is_aftermath:
        return "during recovery"
    if finding.cleared is None:
        return "open"
    cleared = format_clock(finding.cleared)
    if finding.cleared < finding.seen and cleared != format_clock(finding.seen):
        return f"at {cleared}, reported late"
    if finding.cleared - finding.onset < MAX_MOMENTARY_S:
        return "momentary"
    has_outlasted_incident = incident_ended is not None and finding.cleared > incident_ended + MAX_SAME_END_S
    if has_outlasted_incident and finding.symptom in _HEARTBEAT_SYMPTOMS:
        return f"until {cleared}, when PD got the next heartbeat"
    return f"until {cleared}"


def _describe_first_impact(record: FaultRecord, findings: Sequence[Finding]) -> list[_FindingRow]:
    """Return a row for when client impact was first measured, unless a workload finding was reported by then."""
    detected = dict(record.lanes).get(DetectionSource.WORKLOAD)
    if detected is None or not record.impact.periods:
        return []
    if any(finding.source is DetectionSource.WORKLOAD and finding.seen <= detected for finding in findings):
        return []
    return [_FindingRow(detected, DetectionSource.WORKLOAD, "client-impact", label_period(record.impact.periods[0]))]


def _build_finding(row: _FindingRow, source: str, columns: int) -> list[Line]:
    head = line(
        (f"{format_clock_tenths(row.seen)} ", "dim"),
        (f"{source:<9}", "info"),
        (f"{row.symptom:<{_SYMPTOM_WIDTH}} ", "strong"),
    )
    return wrap_after(head, row.text, columns - measure_width(head))
