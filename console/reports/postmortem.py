"""Drafts a Markdown post-mortem from an incident's recorded data, with action items and open questions.

The draft is blameless, so it describes actions without naming people. Anything that is not in a ticket, recording or
note is listed as an open question.
"""

from __future__ import annotations

from collections.abc import Sequence

from msgspec import Struct

from console.model.incidents.diagnosis import Hypothesis
from console.model.incidents.incident import DetectionSource
from console.model.incidents.ticket import Ticket, TicketAct, TicketEntry
from console.model.observation import DOCKER
from console.monitor.impact.impact_text import describe_impact
from console.util.formatting import format_duration, format_table_head, format_utc, format_utc_clock, format_utc_date
from console.util.safe_output import escape_markdown, escape_markdown_cell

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
    lines = []
    for build_section in sections:
        lines += build_section(case)
    return "\n".join(lines).rstrip() + "\n"


def _build_head(case: PostmortemCase) -> list[str]:
    ticket = case.ticket
    since = f" since {format_utc(ticket.first_wall)}" if ticket.count > 1 else ""
    return [
        f"# Post-mortem of {ticket.id}: {escape_markdown(ticket.subject)}, {escape_markdown(ticket.symptom)}",
        "",
        "**Draft**, generated from recorded data. Blameless: it covers causes and gaps, not people.",
        "",
        f"- Cluster: `{escape_markdown(ticket.project)}` ({ticket.mode})",
        f"- Started: {format_utc(ticket.began_wall)}; {_describe_duration(case)}",
        f"- Severity: {ticket.severity}; state: {ticket.state.label}; occurrence {ticket.count}{since}",
        "",
    ]


def _describe_duration(case: PostmortemCase) -> str:
    ticket = case.ticket
    if ticket.over_wall is None:
        return "still open"
    return f"ended after {format_duration(ticket.over_wall - ticket.began_wall)}"


def _build_summary(case: PostmortemCase) -> list[str]:
    ticket = case.ticket
    narrative = str(ticket.diagnosis.get("narrative") or "")
    injection_text = f"Injected fault: {ticket.injection}. " if ticket.injection else ""
    return ["## Summary", "", escape_markdown(f"{injection_text}{narrative}") or "No diagnosis yet.", ""]


def _build_impact(case: PostmortemCase) -> list[str]:
    lines = ["## Impact", ""]
    if case.report is None or (case.report.impact.source is None and not case.report.impact.all_periods):
        return [*lines, "Not measured: no client throughput was recorded around the incident.", ""]
    impact = case.report.impact
    lines += [escape_markdown(describe_impact(impact, is_open=case.report.lasted_s is None)), ""]
    missed_operations = impact.missed_operations
    baseline_ops = max((period.baseline_ops or 0.0 for period in impact.periods), default=0.0)
    if missed_operations is None or not baseline_ops:
        return lines
    outage_s = missed_operations / baseline_ops
    share = 100 * outage_s / BUDGET_S
    return [
        *lines,
        f"- Missed operations: {missed_operations:,.0f}, at a baseline of {baseline_ops:,.0f} ops/s",
        f"- Failed operations: {impact.errors:,}",
        f"- Error budget: equivalent to a full outage of {format_duration(outage_s)}, {share:.2g}% of the "
        f"budget for {TARGET_UPTIME:g}% over {BUDGET_DAYS} days",
        "",
    ]


def _build_timeline(case: PostmortemCase) -> list[str]:
    rows = [(e.at_wall, _describe_entry(e)) for e in case.occurrence] + case.injector
    if case.report is not None:
        began = case.report.began_wall
        rows.append((began, "Onset (estimated from later findings)"))
        for t, finding in case.report.findings[:MAX_FINDINGS]:
            source = case.report.platform if finding.source == DOCKER else finding.source.label
            rows.append((began + t, f"{source}: {finding.text}"))
    rows.sort(key=lambda row: row[0])
    table_rows = [f"| {format_utc_clock(wall)} | {escape_markdown_cell(text)} |" for wall, text in rows]
    return [
        f"## Timeline of {format_utc_date(case.ticket.began_wall)} (UTC)",
        "",
        *format_table_head("time", "event"),
        *table_rows,
        "",
    ]


def _describe_entry(entry: TicketEntry) -> str:
    """Describe a ticket entry without naming its author. Operator text is quoted verbatim."""
    head = _OPERATOR_ACTS.get(entry.what) or _AUTOMATIC_ENTRIES.get(entry.what, entry.what)
    return f"{head}: {entry.text}" if entry.text else head


def _build_detection(case: PostmortemCase) -> list[str]:
    if case.report is None:
        return ["## Detection", "", f"Unknown: {escape_markdown(case.why_no_report)}.", ""]
    detection_times = dict(case.report.detected)
    rows = []
    for source in DetectionSource:
        name = case.report.platform if source is DetectionSource.DOCKER else source.label
        seconds = detection_times.get(source.value)
        time_text = "never" if seconds is None else f"{seconds:.1f}s"
        rows.append(f"| {name} | {time_text} |")
    return ["## Detection", "", *format_table_head("source", "time to detect"), *rows, ""]


def _build_explanation(case: PostmortemCase) -> list[str]:
    diagnosis = case.ticket.diagnosis
    if case.report is None:
        narrative = escape_markdown(str(diagnosis.get("narrative") or "")) or "none"
        author = escape_markdown(str(diagnosis.get("author") or "nobody"))
        return ["## Explanation", "", f"{narrative} (by {author})", ""]

    hypotheses = case.report.diagnosis.hypotheses[: 1 + MAX_RIVALS]  # The best match comes first.
    lines = [
        "## Diagnosis and alternatives",
        "",
        "Rule-based analysis of the recording, without access to the injection journal.",
        "",
    ]
    if not hypotheses:
        return [*lines, "No known cause matches.", ""]
    for hypothesis in hypotheses:
        lines += _format_hypothesis(hypothesis)
    return [*lines, ""]


def _format_hypothesis(hypothesis: Hypothesis) -> list[str]:
    fault = escape_markdown(hypothesis.fault)
    component = escape_markdown(hypothesis.component)
    lines = [f"- **{fault}** on {component}, confidence {hypothesis.confidence:.2f}"]
    lines += [f"  - for: {escape_markdown(text)}" for text in hypothesis.supporting]
    lines += [f"  - against: {escape_markdown(text)}" for text in hypothesis.against]
    if hypothesis.test:
        lines.append(f"  - deciding test: {escape_markdown(hypothesis.test)}")
    return lines


def _build_actions(case: PostmortemCase) -> list[str]:
    """List the operator actions recorded in the ticket, and the injector's events."""
    acts = case.injector + [(e.at_wall, _describe_entry(e)) for e in case.occurrence if e.what in _OPERATOR_ACTS]
    rows = [f"- {format_utc_clock(wall)} {escape_markdown(text)}" for wall, text in sorted(acts)]
    return ["## Response", "", *(rows or ["No response is recorded in the ticket."]), ""]


def _build_proposals(case: PostmortemCase) -> list[str]:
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
    lines = [f"{n}. {escape_markdown(text)}" for n, text in enumerate(proposals, 1)]
    return ["## Proposed action items", "", *(lines or ["The recording alone suggests no changes."]), ""]


def _build_questions(case: PostmortemCase) -> list[str]:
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
    return ["## Open questions", "", *(f"- [ ] {question}" for question in questions), ""]


def _is_impact_unknown(case: PostmortemCase) -> bool:
    return case.report is None or case.report.impact.source is None


def _build_sources(case: PostmortemCase) -> list[str]:
    ticket = case.ticket
    rows = (("Ticket", ticket.id), ("Recording", ticket.describe_record()), ("Run", ticket.run))
    return ["## Sources", "", *(f"- {name}: `{escape_markdown(text)}`" for name, text in rows if text)]
