"""Builds the Markdown report of a period or a session, with its faults, outages and findings, and the outage chart.

The report's text calls an `UnplannedOutage` an incident.
"""

import datetime
import math
from collections import Counter
from collections.abc import Sequence
from string.templatelib import Template

from msgspec import Struct

from console.model.experiment import Status
from console.model.results.disruption import ReportFinding, SessionLog
from console.model.results.scenario_history import group_results
from console.model.results.verdict import judge
from console.model.session.listed_rows import Kpi
from console.storage.runs import StoredRun
from console.util.formatting import format_utc, format_utc_date, join_words, pluralize
from console.util.markdown import build_list, build_table, join_blocks, join_lines, render_page

from .comparison import name_group
from .disruption_text import EventReport, describe_cluster, describe_length, describe_origin, list_facts
from .findings import MAX_ADVICE, list_run_advice, list_run_findings, split_findings
from .incident_list import describe_response, format_length, list_incidents, summarize_outages
from .kpi import UnplannedOutage

# Chart dimensions, in pixels.
WIDTH = 720
HEIGHT = 260
_LEFT_MARGIN = 48
_RIGHT_MARGIN = 16
_TOP_MARGIN = 40
_BOTTOM_MARGIN = 40
DAY_S = 86400.0
MAX_DAYS = 62
MAX_SOURCES = 5
SIMULATED_HINT = t"Simulated incidents are excluded; see `chaos-console report weekly --sim`."


class ReportPeriod(Struct, frozen=True):
    """What a report covers. Times are Unix timestamps."""

    since: float
    until: float  # Any time on the last day.
    known_until: float | None = None  # The end of the available data, if it differs from `until`.
    watched_s: float | None = None  # How long any console was monitoring. None if unknown.
    is_simulated: bool = False  # Whether the report covers only simulated clusters.

    @property
    def data_end(self) -> float:
        """The end of the available data. Outages that are still open are counted up to this time."""
        return self.until if self.known_until is None else self.known_until


def draw_outage_chart(outages: Sequence[UnplannedOutage], since: float, until: float) -> str:
    """Return an SVG bar chart of outages per day. Each bar is labeled with their total duration in minutes."""
    days = max(1, min(MAX_DAYS, math.ceil((until - since) / DAY_S)))
    counts = [0] * days
    minutes = [0.0] * days
    for outage in outages:
        day = min(days - 1, max(0, int((outage.began - since) // DAY_S)))
        counts[day] += 1
        minutes[day] += (min(outage.ended, until) - max(outage.began, since)) / 60
    max_count = max([1, *counts])
    day_width = (WIDTH - _LEFT_MARGIN - _RIGHT_MARGIN) / days
    plot_height = HEIGHT - _TOP_MARGIN - _BOTTOM_MARGIN
    axis_y = HEIGHT - _BOTTOM_MARGIN

    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{HEIGHT}" viewBox="0 0 {WIDTH} {HEIGHT}" '
        'font-family="sans-serif" font-size="11">',
        f'<rect width="{WIDTH}" height="{HEIGHT}" fill="#ffffff"/>',
        f'<text x="{_LEFT_MARGIN}" y="20" font-size="14">Incidents per day and total duration</text>',
        f'<line x1="{_LEFT_MARGIN}" x2="{WIDTH - _RIGHT_MARGIN}" y1="{axis_y}" y2="{axis_y}" stroke="#7f8c8d"/>',
        f'<text x="{_LEFT_MARGIN - 8}" y="{_TOP_MARGIN + 4}" text-anchor="end">{max_count}</text>',
        f'<text x="{_LEFT_MARGIN - 8}" y="{axis_y}" text-anchor="end">0</text>',
    ]
    for n in range(days):
        x = _LEFT_MARGIN + n * day_width
        height = counts[n] / max_count * plot_height
        middle = x + day_width / 2
        if counts[n]:
            y = axis_y - height
            parts.append(
                f'<rect x="{x + 2:.1f}" y="{y:.1f}" width="{day_width - 4:.1f}" height="{height:.1f}" fill="#c0392b"/>'
            )
            parts.append(f'<text x="{middle:.1f}" y="{y - 4:.1f}" text-anchor="middle">{minutes[n]:.0f}min</text>')
        if days <= 14 or n % 7 == 0:  # Label only one day per week in a long period.
            label = datetime.datetime.fromtimestamp(since + n * DAY_S, datetime.UTC).strftime("%d %b")
            parts.append(f'<text x="{middle:.1f}" y="{axis_y + 16}" text-anchor="middle">{label}</text>')
    return "\n".join([*parts, "</svg>"]) + "\n"


def build_period_report(
    runs: Sequence[StoredRun],
    period: ReportPeriod,
    outages: Sequence[UnplannedOutage] = (),
    *,
    events: EventReport | None = None,
    findings: Sequence[ReportFinding] | None = None,
    previous_outages: Sequence[UnplannedOutage] | None = None,
    demo_count: int = 0,
    missed_targets: Sequence[Kpi] = (),
) -> str:
    """Return the Markdown report for a period, which may have no runs.

    Args:
        events: If given, every fault and outage is listed in order, instead of only the worst unplanned ones.
        findings: By default, those of `runs`.
        previous_outages: The previous period's outages, or None to omit the comparison.
        demo_count: The number of demos, which are excluded from the run counts.
    """
    findings = list_run_findings(runs) if findings is None else findings
    actions = _list_actions(runs, outages)
    incidents = [t"## Incidents", list_incidents(outages, period.data_end) if outages else t"none"]
    return render_page(
        *_build_header(runs, period, len(findings), missed_targets),
        t"## Summary",
        t"" if events is None else _summarize_events(events),
        *_build_summary(runs, period, outages, previous_outages, demo_count, lists_all=events is not None),
        *(incidents if events is None else _list_events(events)),
        *_list_findings(findings),
        t"## Recommendations",
        build_list(t"[ ] {action}" for action in actions) if actions else t"none",
        *(() if events is None else _list_blind_spots(events)),
    )


def build_session_report(events: EventReport, session: SessionLog) -> str:
    """Return the Markdown report for one session."""
    facts = (
        t"Session: {session.id}",
        t"Cluster: {session.project} ({session.mode})",
        t"Period: {format_utc(events.since)} to {format_utc(events.until)}",
    )
    return render_page(
        t"# Resilience report",
        build_list(facts),
        _summarize_events(events),
        *_list_events(events),
        *_list_findings(events.findings),
        *_list_blind_spots(events),
    )


def _summarize_events(events: EventReport) -> Template:
    summary = join_lines(t"{events.summarize()}.", *(t"{text}" for text in events.list_caveats()))
    tests = (t"{name_group(group)}: {judge(group).headline}" for group in group_results(events.tests))
    return join_blocks(summary, build_list(tests))


def _list_events(events: EventReport) -> list[Template]:
    items = []
    for each in events.disruptions:
        cluster = "" if events.session else describe_cluster(each)
        tickets = f"ticket {join_words(each.tickets)}" if each.tickets else ""
        labels = (format_utc(each.began_wall), cluster, describe_origin(each), describe_length(each), tickets)
        facts = (t"  - {label}: {text}" for label, text in list_facts(each))
        items.append(join_lines(t"**{each.heading}**: {', '.join(filter(None, labels))}", *facts))
    notes = [t"## Other notes", build_list(t"{format_utc(each.at_wall)}: {each.text}" for each in events.notes)]
    return [t"## Faults and outages", build_list(items) if items else t"none", *(notes if events.notes else ())]


def _list_findings(findings: Sequence[ReportFinding]) -> list[Template]:
    still_open, fixed = (
        build_list(map(_describe_finding, group)) if group else t"none" for group in split_findings(findings)
    )
    return [t"## Open findings", still_open, t"## Fixed findings", fixed]


def _describe_finding(finding: ReportFinding) -> Template:
    sources = f" ({', '.join(finding.sources[-MAX_SOURCES:])})" if finding.sources else ""
    return join_lines(
        t"**{finding.severity}**: {finding.title}{sources}: {finding.problem}",
        *([t"  - {finding.status}"] if finding.status else ()),
        *(t"  - [ ] {advice.format_next_step()}" for advice in finding.advice),
    )


def _list_blind_spots(events: EventReport) -> list[Template]:
    return [t"## What the console cannot see", build_list(events.list_blind_spots())]


def _build_header(
    runs: Sequence[StoredRun], period: ReportPeriod, finding_count: int, missed_targets: Sequence[Kpi]
) -> list[Template]:
    title = "Resilience report of simulated clusters" if period.is_simulated else "Resilience report"
    confirmed_count = sum(run.status == "HYPOTHESIS_CONFIRMED" for run in runs)
    simulated_count = _count_simulated(runs)
    simulated_note = ""
    if simulated_count and not period.is_simulated:
        simulated_note = f" ({simulated_count} on simulated clusters)"
    totals = [
        t"Period: {format_utc_date(period.since)} to {format_utc_date(period.until)}",
        t"Experiments run: {len(runs)}{simulated_note}",
        t"Hypotheses confirmed: {confirmed_count}",
        t"Vulnerabilities found: {finding_count}",
        *(t"Target missed: {kpi.label} is {kpi.value_text} (target {kpi.target})" for kpi in missed_targets),
    ]
    return [t"# {title}", build_list(totals)]


def _build_summary(
    runs: Sequence[StoredRun],
    period: ReportPeriod,
    outages: Sequence[UnplannedOutage],
    previous_outages: Sequence[UnplannedOutage] | None,
    demo_count: int,
    *,
    lists_all: bool,
) -> list[Template]:
    lines = [_compare_outages(outages, previous_outages)]
    if lists_all:  # The report also has injected and simulated events, which these figures omit.
        lines = [t"Unplanned, with a ticket, on live clusters: {summarize_outages(outages)}."]
    if period.watched_s is not None:
        lines.append(_describe_coverage(period.watched_s, period.data_end - period.since))
    # Simulated runs, or no live monitoring at all, suggest that the reader wants the other report.
    shows_simulated_hint = not period.is_simulated and (_count_simulated(runs) > 0 or period.watched_s == 0)
    if shows_simulated_hint and not lists_all:
        lines.append(SIMULATED_HINT)
    if demo_count:
        lines.append(t"{pluralize(demo_count, 'demo')} excluded from the run counts.")
    response = describe_response(outages, period.data_end) if outages else t""
    return [join_lines(*lines), response, _build_experiment_table(runs)]


def _count_simulated(runs: Sequence[StoredRun]) -> int:
    return sum(run.mode == "SIMULATED" for run in runs)


def _compare_outages(outages: Sequence[UnplannedOutage], previous: Sequence[UnplannedOutage] | None) -> Template:
    summary = t"{summarize_outages(outages).capitalize()}."
    if previous is None:
        return summary
    return t"{summary} Previous period: {summarize_outages(previous)}."


def _describe_coverage(watched_s: float, period_s: float) -> Template:
    if not watched_s:
        return t"No live cluster was monitored for a full minute, so incidents may have been missed."
    share = watched_s / max(watched_s, period_s)
    percent = f"{share:.0%}" if share >= 0.01 else "less than 1%"
    return t"Monitored for {format_length(watched_s)} ({percent} of the period); the report covers only that time."


def _build_experiment_table(runs: Sequence[StoredRun]) -> Template:
    if not runs:
        return t"No experiment was run in this period."
    titles = ("experiment", "runs", "confirmed", "rejected", "failed", "detection (s)", "recovery (s)")
    rows = []
    for name in sorted({r.experiment for r in runs}):
        experiment_runs = [r for r in runs if r.experiment == name]
        status_counts = Counter(r.status for r in experiment_runs)
        statuses = [status_counts[s] for s in ("HYPOTHESIS_CONFIRMED", "HYPOTHESIS_REJECTED", "EXPERIMENT_FAILED")]
        detection = _format_range([r.detection_s for r in experiment_runs])
        recovery = _format_range([r.recovery_s for r in experiment_runs])
        rows.append((name, len(experiment_runs), *statuses, detection, recovery))
    return build_table(titles, rows)


def _format_range(values: Sequence[float | None]) -> str:
    measured_values = [v for v in values if v is not None]
    if not measured_values:
        return "-"
    low = min(measured_values)
    high = max(measured_values)
    return f"{low:.1f}" if high - low < 0.05 else f"{low:.1f} to {high:.1f}"


def _list_actions(runs: Sequence[StoredRun], outages: Sequence[UnplannedOutage]) -> list[str]:
    """Return action items that belong to no finding: from each experiment's latest run, and for unplanned outages."""
    advice: dict[str, list[str]] = {}
    for run in {(run.experiment, run.mode): run for run in runs}.values():
        for text in () if run.status == Status.REJECTED else list_run_advice(run):
            advice.setdefault(text, [])
            if run.experiment not in advice[text]:
                advice[text].append(run.experiment)
    actions = [f"{text} ({', '.join(names[:3])})" for text, names in advice.items()]
    outage_counts = Counter((o.ticket, o.component) for o in outages)
    actions += [
        f"{component} failed {times} times: fix the root cause or write a runbook ({ticket or 'no ticket'})"
        for (ticket, component), times in outage_counts.most_common()
        if times > 1
    ]
    tickets_without_notes = sorted({o.ticket for o in outages if o.ticket and not o.notes})
    if tickets_without_notes:
        actions.append(f"document the lessons learned from {', '.join(tickets_without_notes[:5])}")
    return actions[:MAX_ADVICE]
