"""Test that the weekly report is a valid email with text, HTML and a plot."""

import email
import xml.etree.ElementTree as ET
from email.policy import default

from console.model.incidents.ticket import TicketEntry
from console.model.session.listed_rows import Kpi, KpiResult
from console.reports.markup import format_plain_text
from console.reports.period_figures import PeriodFigures, build_kpi_table
from console.reports.period_report import draw_outage_chart
from console.reports.weekly_email import build_email, build_subject, build_text
from console.util.markdown import render
from console.util.structs import replace
from tests.ui.screen_data import build_ticket

DAY_S = 86400.0
OUTAGE_BAR_COLOR = "#c0392b"
KPIS = [Kpi("uptime <b>tikv0", value=99.2, unit="%", target="≥ 99.9%", result=KpiResult.FAIL, n="100h")]


def build_week() -> PeriodFigures:
    """Return the first week of 1970, with one 10-minute incident and one missed target."""
    entries = [TicketEntry(2 * DAY_S, "ann", "opened", ""), TicketEntry(2 * DAY_S + 600, "ann", "over", "")]
    return PeriodFigures(
        since=0.0, until=7 * DAY_S, runs=[], histories=[(build_ticket(1), entries)], watched=[], kpis=KPIS
    )


def test_email_has_text_html_and_its_plot() -> None:
    message = email.message_from_bytes(build_email(build_week()).as_bytes(), policy=default)
    assert message["Subject"] == "Resilience, week to 1970-01-07: 1 incident, 1 target missed"
    text, html = message.get_body(("plain",)), message.get_body(("html",))
    assert text is not None
    assert html is not None
    assert "# Resilience report" in text.get_content()
    html_text = html.get_content()
    assert "<table>" in html_text
    assert "<b>tikv0" not in html_text
    (picture,) = (p for p in message.walk() if p.get_content_type() == "image/svg+xml")
    assert picture["Content-ID"][1:-1] in html_text  # The HTML refers to the ID without its angle brackets.
    ET.fromstring(picture.get_content())  # raises if the SVG is malformed


def test_plain_text_table_has_aligned_columns() -> None:
    text = format_plain_text("**bold**\n\n| a | of |\n| --- | --- |\n| long \\| x | 1 |\n\nend\n")
    assert text == "bold\n\na         of\nlong | x  1\n\nend\n"


def test_the_plot_counts_by_day() -> None:
    chart = draw_outage_chart(build_week().outages, since=0.0, until=7 * DAY_S)
    assert "10min" in chart
    assert chart.count(OUTAGE_BAR_COLOR) == 1
    assert draw_outage_chart([], since=0.0, until=7 * DAY_S).count(OUTAGE_BAR_COLOR) == 0


def test_kpi_table_has_no_raw_html() -> None:
    assert "<b>" not in render(build_kpi_table(KPIS))


def test_unmonitored_week_is_marked_in_subject() -> None:
    week = PeriodFigures(since=0.0, until=7 * DAY_S, runs=[], histories=[], watched=[], kpis=[])
    assert build_subject(week).endswith(": not monitored, no target measured")


def test_simulated_week_is_marked_in_subject_and_title() -> None:
    week = replace(build_week(), is_simulated=True)
    assert "(simulated)" in build_subject(week)
    assert build_text(week).startswith("# Resilience report of simulated clusters")


def test_missed_targets_are_named_before_the_summary() -> None:
    interval = Kpi(
        "mean time between incidents", value=0.05, unit="h", target="≥ 24h", result=KpiResult.FAIL, n="2 in 0.1h"
    )
    head = build_text(replace(build_week(), kpis=[interval])).partition("## Summary")[0]
    assert "- Target missed: mean time between incidents is 3.0min (target ≥ 24h)" in head


def test_a_large_count_has_no_exponent() -> None:
    assert Kpi("acts", value=12345.0, unit="", target="-", result=KpiResult.COUNT, n="").value_text == "12,345"
