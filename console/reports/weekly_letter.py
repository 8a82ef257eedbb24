"""Builds the weekly summary as an e-mail (RFC 5322): plain text, HTML and the plot, to be sent or saved as `.eml`."""

from __future__ import annotations

import datetime
from collections.abc import Sequence
from email.message import EmailMessage
from email.policy import SMTP
from email.utils import format_datetime, make_msgid

from console.model.text import pluralize

from .kept_figures import PeriodFigures, format_kpi_table
from .kpi import UnplannedOutage
from .markup import format_plain_text
from .period_report import build_period_report, draw_plot
from .week_context import WeekContext, format_week_context

PICTURE_NAME = "incidents.svg"
_PAGE_STYLE = (
    "body{font-family:sans-serif;max-width:60em}table{border-collapse:collapse}"
    "td,th{border:1px solid #bbb;padding:.2em .6em;text-align:left}"
)


def build_subject(figures: PeriodFigures) -> str:
    """Return the subject. A week that nobody watched is not called free of incidents."""
    day = datetime.datetime.fromtimestamp(figures.until - 1, datetime.UTC).strftime("%Y-%m-%d")
    missed, is_judged = len(figures.missed_targets), any(k.result == "PASS" for k in figures.kpis)
    result = f"{pluralize(missed, 'target')} missed" if missed else f"no target {'missed' if is_judged else 'measured'}"
    incidents = pluralize(len(figures.outages), "incident") if figures.outages or figures.watched_s else "not watched"
    return f"Resilience{' (simulated)' if figures.is_simulated else ''}, week to {day}: {incidents}, {result}"


def build_text(
    figures: PeriodFigures, earlier: Sequence[UnplannedOutage] | None = None, context: WeekContext | None = None
) -> str:
    """Return the summary (Markdown). `earlier`: the outages of the period before, to compare with."""
    targets = format_kpi_table([k for k in figures.kpis if k.value is not None]) if figures.kpis else ""
    unmeasured = [k.name for k in figures.kpis if k.value is None]
    without_data = f"\nNot measured in this period: {', '.join(unmeasured)}.\n" if unmeasured else ""
    report = build_period_report(
        figures.runs,
        figures.since,
        figures.until - 1,
        figures.outages,
        earlier,
        figures.demos,
        watched_s=figures.watched_s,
        missed_targets=figures.missed_targets,
        is_simulated=figures.is_simulated,
    )
    beyond = format_week_context(figures, context) if context is not None else ""
    return f"{report}{beyond}\n## Targets\n\n{targets}{without_data}"


def build_letter(
    figures: PeriodFigures,
    sender: str = "",
    to: str = "",
    earlier: Sequence[UnplannedOutage] | None = None,
    context: WeekContext | None = None,
) -> EmailMessage:
    """Return the whole message. Sender and recipient may be left empty, for a mail program to fill in."""
    from markdown_it import MarkdownIt

    message = EmailMessage(policy=SMTP)
    message["Subject"] = build_subject(figures)
    if sender:
        message["From"] = sender
    if to:
        message["To"] = to
    message["Date"] = format_datetime(datetime.datetime.fromtimestamp(figures.until, datetime.UTC))
    message["Message-ID"] = make_msgid("chaos-console", domain="localhost")
    message["X-Unsent"] = "1"  # mail programs open it as a draft
    written = build_text(figures, earlier, context)
    message.set_content(format_plain_text(written))
    shown = MarkdownIt("commonmark", {"html": False}).enable("table").render(written)
    cid = make_msgid("plot", domain="localhost")
    picture = f'<p><img src="cid:{cid[1:-1]}" alt="Incidents a day"></p>'
    html = f"<!doctype html><html><head><style>{_PAGE_STYLE}</style></head><body>{shown}{picture}</body></html>"
    message.add_alternative(html, subtype="html")
    parts = message.get_payload()
    assert isinstance(parts, list), "a letter with an alternative has parts"
    html_part = parts[1]
    assert isinstance(html_part, EmailMessage), "made above"
    svg = draw_plot(figures.outages, figures.since, figures.until).encode()
    html_part.add_related(svg, "image", "svg+xml", cid=cid, filename=PICTURE_NAME, disposition="inline")
    return message
