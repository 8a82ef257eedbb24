"""Drafts a Markdown post-mortem from an incident's recorded data, with action items and open questions.

The draft is blameless, so it describes actions without naming people. Anything that is not in a ticket, recording or
note is listed as an open question.
"""

from collections.abc import Sequence
from string.templatelib import Template

from msgspec import Struct

from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import DetectionSource
from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry
from console.model.observation import DOCKER
from console.monitor.impact.impact_text import describe_impact
from console.util.formatting import format_duration, format_utc, format_utc_clock, format_utc_date
from console.util.markdown import build_list, build_numbered_list, build_table, join_lines, render_page

from .incident_report import IncidentReport
from .kpi import TARGET_DETECTION_S, TARGET_UPTIME

BUDGET_DAYS = 30
BUDGET_S = BUDGET_DAYS * 86_400 * (100 - TARGET_UPTIME) / 100
MAX_FINDINGS = 40
MAX_RIVALS = 4
_OPERATOR_ACTS = {
    "note": "Note",
    "acknowledged": "Acknowledged",
    "held": "Held open",
    "resolved": "Resolved manually",
}
_AUTOMATIC_ENTRIES = {
    "opened": "Ticket opened",
    "back": "Recurred",
    "reopened": "Recurred",
    "over": "Ended",
    "diagnosed": "Diagnosis requested",
    "injected": "Revealed as an injected fault",
}


class PostmortemCase(Struct, frozen=True):
    """The ticket, history and incident report that a post-mortem is based on."""

    ticket: Ticket
    history: Sequence[TicketEntry]
    report: IncidentReport | None  # built from the recording
    why_no_report: str = ""

    @property
    def injector(self) -> list[tuple[float, str]]:
        """The injector's events with Unix times. Empty until the injection is revealed, to avoid spoiling a game."""
        if not self.ticket.injection or self.report is None:
            return []
        return [(self.report.began_wall + t, text) for t, text in self.report.injector]

    @property
    def occurrence(self) -> list[TicketEntry]:
        """The ticket's history since its latest occurrence began."""
        since = self.ticket.began_wall - 1
        return [e for e in self.history if e.at_wall >= since and e.what != TicketAct.POSTMORTEM]


def build_postmortem(case: PostmortemCase) -> str:
    """Return the post-mortem draft as Markdown."""
    sections = (
        _build_head,
        _build_summary,
        _build_impact,
        _build_timeline,
        _build_detection,
        _build_explanation,
        _build_actions,
        _build_proposals,
        _build_questions,
        _build_sources,
    )
    return render_page(*(*build_section(case) for build_section in sections))


def _build_head(case: PostmortemCase) -> list[Template]:
    ticket = case.ticket
    since = f" since {format_utc(ticket.first_wall)}" if ticket.count > 1 else ""
    details = [
        t"Cluster: `{ticket.project}` ({ticket.mode})",
        t"Started: {format_utc(ticket.began_wall)}; {_describe_duration(case)}",
        t"Severity: {ticket.severity}; state: {ticket.state.label}; occurrence {ticket.count}{since}",
    ]
    return [
        t"# Post-mortem of {ticket.id}: {ticket.subject}, {ticket.symptom}",
        t"**Draft**, generated from recorded data. Blameless: it covers causes and gaps, not people.",
        build_list(details),
    ]


def _describe_duration(case: PostmortemCase) -> str:
    ticket = case.ticket
    if ticket.over_wall is None:
        return "still open"
    return f"ended after {format_duration(ticket.over_wall - ticket.began_wall)}"


def _build_summary(case: PostmortemCase) -> list[Template]:
    ticket = case.ticket
    narrative = str(ticket.diagnosis.get("narrative") or "")
    injection_text = f"Injected fault: {ticket.injection}. " if ticket.injection else ""
    return [t"## Summary", t"{injection_text + narrative or 'No diagnosis yet.'}"]


def _build_impact(case: PostmortemCase) -> list[Template]:
    if case.report is None or (case.report.impact.source is None and not case.report.impact.all_periods):
        return [t"## Impact", t"Not measured: no client throughput was recorded around the incident."]
    impact = case.report.impact
    blocks = [t"## Impact", t"{describe_impact(impact, is_open=case.report.lasted_s is None)}"]
    missed_operations = impact.missed_operations
    baseline_ops = max((period.baseline_ops or 0.0 for period in impact.periods), default=0.0)
    if missed_operations is None or not baseline_ops:
        return blocks
    outage_s = missed_operations / baseline_ops
    share = 100 * outage_s / BUDGET_S
    costs = [
        t"Missed operations: {missed_operations:,.0f}, at a baseline of {baseline_ops:,.0f} ops/s",
        t"Failed operations: {impact.errors:,}",
        t"Error budget: equivalent to a full outage of {format_duration(outage_s)}, {share:.2g}% of the "
        t"budget for {TARGET_UPTIME:g}% over {BUDGET_DAYS} days",
    ]
    return [*blocks, build_list(costs)]


def _build_timeline(case: PostmortemCase) -> list[Template]:
    rows = [(e.at_wall, _describe_entry(e)) for e in case.occurrence] + case.injector
    if case.report is not None:
        began = case.report.began_wall
        rows.append((began, "Onset (estimated from later findings)"))
        for t, finding in case.report.findings[:MAX_FINDINGS]:
            source = case.report.platform if finding.source == DOCKER else finding.source.label
            rows.append((began + t, f"{source}: {finding.text}"))
    rows.sort(key=lambda row: row[0])
    table = build_table(("time", "event"), ((format_utc_clock(wall), text) for wall, text in rows))
    return [t"## Timeline of {format_utc_date(case.ticket.began_wall)} (UTC)", table]


def _describe_entry(entry: TicketEntry) -> str:
    """Describe a ticket entry without naming its author. Operator text is quoted verbatim."""
    head = _OPERATOR_ACTS.get(entry.what) or _AUTOMATIC_ENTRIES.get(entry.what, entry.what)
    return f"{head}: {entry.text}" if entry.text else head


def _build_detection(case: PostmortemCase) -> list[Template]:
    if case.report is None:
        return [t"## Detection", t"Unknown: {case.why_no_report}."]
    detection_times = dict(case.report.detected)
    rows = []
    for source in DetectionSource:
        name = case.report.platform if source is DetectionSource.DOCKER else source.label
        seconds = detection_times.get(source.value)
        rows.append((name, "never" if seconds is None else f"{seconds:.1f}s"))
    return [t"## Detection", build_table(("source", "time to detect"), rows)]


def _build_explanation(case: PostmortemCase) -> list[Template]:
    diagnosis = case.ticket.diagnosis
    if case.report is None:
        narrative = diagnosis.get("narrative") or "none"
        return [t"## Explanation", t"{narrative} (by {diagnosis.get('author') or 'nobody'})"]

    hypotheses = case.report.diagnosis.hypotheses[: 1 + MAX_RIVALS]  # The best match comes first.
    return [
        t"## Diagnosis and alternatives",
        t"Rule-based analysis of the recording, without access to the injection journal.",
        join_lines(*map(_format_hypothesis, hypotheses)) if hypotheses else t"No known cause matches.",
    ]


def _format_hypothesis(hypothesis: Hypothesis) -> Template:
    lines = [t"- **{hypothesis.fault}** on {hypothesis.component}, confidence {hypothesis.confidence:.2f}"]
    lines += [t"  - for: {text}" for text in hypothesis.supporting]
    lines += [t"  - against: {text}" for text in hypothesis.against]
    if hypothesis.test:
        lines.append(t"  - deciding test: {hypothesis.test}")
    return join_lines(*lines)


def _build_actions(case: PostmortemCase) -> list[Template]:
    """List the operator actions recorded in the ticket, and the injector's events."""
    acts = case.injector + [(e.at_wall, _describe_entry(e)) for e in case.occurrence if e.what in _OPERATOR_ACTS]
    items = [t"{format_utc_clock(wall)} {text}" for wall, text in sorted(acts)]
    return [t"## Response", build_list(items) if items else t"No response is recorded in the ticket."]


def _build_proposals(case: PostmortemCase) -> list[Template]:
    """Propose action items that follow directly from the recorded data."""
    proposals = []
    if case.report is not None:
        detection_times = dict(case.report.detected)
        first = min(detection_times.values(), default=0.0)
        pd = detection_times.get(DetectionSource.PD.value)
        if detection_times and pd is None:
            proposals.append("PD never detected it: an alert based on PD alone would not have fired.")
        elif pd is not None and pd - first > TARGET_DETECTION_S:
            proposals.append(
                f"PD detected it {pd - first:.0f}s after the first source: also alert on probes or containers."
            )
        if detection_times.get(DetectionSource.WORKLOAD.value) == first:
            proposals.append("Clients were affected before any other source detected it: look for an earlier signal.")
        if case.report.diagnosis.action:
            proposals.append(f"Add the recommended action to a runbook: {case.report.diagnosis.action}")
    if case.ticket.count > 1:
        proposals.append(f"It has occurred {case.ticket.count} times: fix the root cause.")
    body = build_numbered_list(proposals) if proposals else t"The recording alone suggests no changes."
    return [t"## Proposed action items", body]


def _build_questions(case: PostmortemCase) -> list[Template]:
    ticket = case.ticket
    has_notes = any(entry.what == "note" for entry in case.occurrence)
    is_open = ticket.over_wall is None

    questions = []
    if not ticket.injection:
        questions.append("What was the root cause? The diagnosis says what failed, not why.")
        if not is_open and not has_notes:
            questions.append("How was it mitigated? No action is recorded.")
    questions.append("Who was affected beyond the measured client?")
    if _is_impact_unknown(case):
        questions.append("What was the client impact? No throughput was recorded.")
    if is_open:
        questions.append("When will it end? It is still open.")
    questions.append("Was anyone alerted, and how quickly?")
    return [t"## Open questions", build_list(t"[ ] {question}" for question in questions)]


def _is_impact_unknown(case: PostmortemCase) -> bool:
    return case.report is None or case.report.impact.source is None


def _build_sources(case: PostmortemCase) -> list[Template]:
    ticket = case.ticket
    rows = (("Ticket", ticket.id), ("Recording", ticket.describe_record().rpartition("/")[2]), ("Run", ticket.run))
    return [t"## Sources", build_list(t"{name}: `{text}`" for name, text in rows if text)]
