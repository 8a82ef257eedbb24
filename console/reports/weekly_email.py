"""Builds the weekly summary as an RFC 5322 email with plain text, HTML and a chart, to send or save as `.eml`."""

import asyncio
import datetime
from collections.abc import Sequence
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import format_datetime, make_msgid
from string.templatelib import Template

from msgspec import Struct
lazy from markdown_it import MarkdownIt

from console.model.experiment import Status
from console.model.incidents.ticket import TicketState
from console.model.results.checklist import Checklist
from console.model.session.listed_rows import TrialOutcome
from console.storage import Database, runs, trials, watch_log
from console.storage.checklists import list_checklists
from console.storage.runs import StoredRun
from console.storage.trials import TrialResult
from console.storage.watch_log import WatchedTime
from console.util.formatting import format_utc_date, pluralize
from console.util.markdown import build_list, build_table, render_page

from .findings import DEMO_TYPE, list_run_findings
from .incident_list import format_length, summarize_outages
from .kpi import UnplannedOutage, sum_watched_seconds
from .markup import format_plain_text
from .period_figures import PeriodFigures, build_kpi_table
from .period_report import ReportPeriod, build_period_report, draw_outage_chart

WEEK_S = 7 * 86400.0
TREND_WEEKS = 4
LOOKBACK_S = (TREND_WEEKS - 1) * WEEK_S
MAX_OPEN_TICKETS = 10
_WORD_BY_STATUS: dict[str, str] = {Status.CONFIRMED.value: "confirmed", Status.REJECTED.value: "rejected"}
CHART_NAME = "incidents.svg"
_PAGE_STYLE = (
    "body{font-family:sans-serif;max-width:60em}table{border-collapse:collapse}"
    "td,th{border:1px solid #bbb;padding:.2em .6em;text-align:left}"
)


class WeekContext(Struct, frozen=True):
    """Data from previous weeks that the weekly email needs for its trend section."""

    runs: Sequence[StoredRun] = ()  # covers all trend weeks
    watched: Sequence[WatchedTime] = ()  # covers all trend weeks
    trials: Sequence[TrialResult] = ()  # the latest result for each failure mode
    tests: Sequence[Checklist] = ()  # of this week, and their later reruns


async def load_week_context(db: Database, week: PeriodFigures, mode: str) -> WeekContext:
    """Load the trend data for one cluster mode (`LIVE` or `SIMULATED`). Raises `StorageError`."""
    since = week.since - LOOKBACK_S
    all_runs = await runs.list_run_summaries(db, since, week.until)
    watched_times = await watch_log.list_watched_times(db, since, week.until, (mode,))
    trial_results = await trials.list_results(db, 1)
    tests, _ = await asyncio.to_thread(list_checklists, db.path.parent, week.since, week.until)
    return WeekContext(
        tests=[test for test in tests if test.mode == mode],
        runs=[run for run in all_runs if run.mode == mode and run.type != DEMO_TYPE],
        watched=watched_times,
        trials=[results[-1] for results in trial_results.values()],
    )


def _build_week_context(week: PeriodFigures, context: WeekContext) -> list[Template]:
    """Return the open tickets and trend sections."""
    notes = [*_list_changed_results(week, context.runs), _describe_trials(context.trials)]
    return [
        t"## Open tickets",
        _list_open_tickets(week),
        t"## Trend",
        _build_trend(week, context),
        build_list(t"{note:.400}" for note in notes),
    ]


def _list_open_tickets(week: PeriodFigures) -> Template:
    unresolved_tickets = [t for t, _ in week.histories if t.state is not TicketState.RESOLVED]
    # Critical tickets come first, then the oldest.
    unresolved_tickets.sort(key=lambda ticket: (ticket.severity != "critical", ticket.began_wall))
    items = []
    for ticket in unresolved_tickets[:MAX_OPEN_TICKETS]:
        origin = " (from an injected fault)" if ticket.injection else ""
        summary = f"{ticket.subject} {ticket.symptom}{origin}"
        since = format_utc_date(ticket.began_wall)
        items.append(t"{ticket.id}, {ticket.severity}, {ticket.state.label}, since {since}: {summary:.200}")
    if len(unresolved_tickets) > MAX_OPEN_TICKETS:
        items.append(t"and {len(unresolved_tickets) - MAX_OPEN_TICKETS} more")
    return build_list(items) if items else t"none"


def _build_trend(week: PeriodFigures, context: WeekContext) -> Template:
    rows = []
    for weeks_ago in range(TREND_WEEKS):
        since = week.since - weeks_ago * WEEK_S
        until = min(week.until, since + WEEK_S)
        confirmations = [r.status == Status.CONFIRMED.value for r in context.runs if since <= r.began_wall < until]
        watched_s = sum_watched_seconds(context.watched, since, until)
        outages = week.list_outages_between(since, until)
        incidents = summarize_outages(outages) if watched_s or outages else "unknown"
        cells = (format_utc_date(since), format_length(watched_s), len(confirmations), sum(confirmations), incidents)
        rows.append(cells)
    return build_table(("week of", "watched", "runs", "confirmed", "incidents"), rows)


def _list_changed_results(week: PeriodFigures, all_runs: Sequence[StoredRun]) -> list[str]:
    """List the experiments whose latest verdict differs from their last verdict before this week."""
    decided_runs = [(r, _WORD_BY_STATUS[r.status]) for r in all_runs if r.status in _WORD_BY_STATUS]
    before = {r.experiment: word for r, word in decided_runs if r.began_wall < week.since}
    newest = {r.experiment: word for r, word in decided_runs}
    return [f"{name}: now {newest[name]}, previously {word}" for name, word in before.items() if newest[name] != word]


def _describe_trials(results: Sequence[TrialResult]) -> str:
    if not results:
        return "No failure modes have been tested yet."
    defended_count = sum(r.result == TrialOutcome.DEFENDED for r in results)
    failed = ", ".join(r.scenario for r in results if r.result == TrialOutcome.FAILED) or "none"
    oldest = format_utc_date(min(r.at_wall for r in results))
    return f"Failure modes, simulated since {oldest}: {defended_count} of {len(results)} defended; failed: {failed}."


def build_subject(figures: PeriodFigures) -> str:
    """Return the subject line. An unmonitored week is reported as such, not as having no incidents."""
    day = format_utc_date(figures.until - 1)
    missed_count = len(figures.missed_targets)
    is_evaluated = any(k.result == "PASS" for k in figures.kpis)
    if missed_count:
        result = f"{pluralize(missed_count, 'target')} missed"
    elif is_evaluated:
        result = "no target missed"
    else:
        result = "no target measured"

    is_monitored = figures.outages or figures.watched_s
    incidents = pluralize(len(figures.outages), "incident") if is_monitored else "not monitored"
    title = "Resilience (simulated)" if figures.is_simulated else "Resilience"
    return f"{title}, week to {day}: {incidents}, {result}"


def build_text(
    figures: PeriodFigures, earlier_outages: Sequence[UnplannedOutage] | None = None, context: WeekContext | None = None
) -> str:
    """Return the weekly summary as Markdown.

    Args:
        earlier_outages: The previous period's outages, for comparison.
    """
    measured_kpis = [kpi for kpi in figures.kpis if kpi.value is not None]
    targets = build_kpi_table(measured_kpis) if figures.kpis else t""
    unmeasured_names = [k.label for k in figures.kpis if k.value is None]
    without_data = t"Not measured in this period: {', '.join(unmeasured_names)}." if unmeasured_names else t""
    period = ReportPeriod(
        figures.since, figures.until - 1, watched_s=figures.watched_s, is_simulated=figures.is_simulated
    )
    tests = () if context is None else context.tests
    own_ids = {run.id for run in figures.runs} | {test.id for test in tests if test.began_wall < figures.until}
    report = build_period_report(
        figures.runs,
        period,
        figures.outages,
        findings=list_run_findings(figures.runs, tests, own_ids),
        previous_outages=earlier_outages,
        demo_count=figures.demos,
        missed_targets=figures.missed_targets,
    )
    context_blocks = _build_week_context(figures, context) if context is not None else []
    return report + "\n" + render_page(*context_blocks, t"## Targets", targets, without_data)


def build_email(
    figures: PeriodFigures,
    earlier: Sequence[UnplannedOutage] | None = None,
    context: WeekContext | None = None,
) -> EmailMessage:
    """Build the email. The sender and recipient are left empty for a mail client to fill in."""
    message = EmailMessage(policy=SMTP)
    message["Subject"] = build_subject(figures)
    message["Date"] = format_datetime(datetime.datetime.fromtimestamp(figures.until, datetime.UTC))
    message["Message-ID"] = make_msgid("chaos-console", domain="localhost")
    message["X-Unsent"] = "1"  # makes mail clients open it as a draft

    markdown = build_text(figures, earlier, context)
    message.set_content(format_plain_text(markdown))
    content = MarkdownIt("commonmark", {"html": False}).enable("table").render(markdown)
    cid = make_msgid("plot", domain="localhost")
    bare_cid = cid.strip("<>")
    picture = f'<p><img src="cid:{bare_cid}" alt="Incidents per day"></p>'
    html = f"<!doctype html><html><head><style>{_PAGE_STYLE}</style></head><body>{content}{picture}</body></html>"
    message.add_alternative(html, subtype="html")

    parts = message.get_payload()
    assert isinstance(parts, list), "an email with an alternative is multipart"
    html_part = parts[1]
    assert isinstance(html_part, EmailMessage), "added above"
    svg = draw_outage_chart(figures.outages, figures.since, figures.until).encode()
    html_part.add_related(svg, "image", "svg+xml", cid=cid, filename=CHART_NAME, disposition="inline")
    return message
