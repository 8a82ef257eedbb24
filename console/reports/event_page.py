"""Draws the faults, outages and findings of a period or a session in the sign-off layout."""

from collections.abc import Iterator, Sequence
from xml.etree.ElementTree import Element

from console import __version__
from console.model.results.disruption import Disruption, Effect, ReportFinding, Severity
from console.model.results.scenario_history import group_results
from console.util.formatting import format_utc_clock, format_utc_date, format_utc_second
from console.util.private_text import hide_directories, hide_private

from .disruption_text import (
    EventReport,
    describe_cluster,
    describe_detection,
    describe_length,
    describe_origin,
    group_apps,
    list_facts,
    summarize_effect,
)
from .findings import split_findings
from .markup import build_element as tag
from .markup import rewrite_text
from .result_article import (
    TableRow,
    build_facts,
    build_section,
    build_table,
    build_verdict,
    format_code,
    list_advice_rows,
)
from .sign_off import build_test_overview

TITLE = "Resilience report"
_TERMS = (
    "An app is stalled, or down, while almost none of its requests complete. The impact is the longest such period, "
    "which the dashboard shows in large digits. “Or more” marks a lower bound, as for an app that pauses between jobs. "
    "A fault can stay active after clients have recovered. Times are UTC."
)
_TONE_BY_EFFECT = {Effect.AFFECTED: "bad", Effect.UNAFFECTED: "good", Effect.UNKNOWN: "warn"}


def build_event_article(report: EventReport) -> Element:
    still_open, fixed = split_findings(report.findings)
    caveats = list(report.list_caveats())
    tone = "warn" if still_open or caveats or not report.disruptions else "good"
    if any(_choose_tone(each) == "bad" for each in still_open):
        tone = "bad"
    spans_days = len({format_utc_date(each.began_wall) for each in report.disruptions}) > 1
    format_time = format_utc_second if spans_days else format_utc_clock
    rows: list[TableRow] = [
        (
            format_time(each.began_wall),
            tag(
                "div",
                tag("a", f"{number}. {each.heading}", href=f"#event-{number}"),
                tag("small", describe_origin(each), None if report.session else f" · {describe_cluster(each)}"),
            ),
            describe_detection(each),
            _build_impact(each),
        )
        for number, each in enumerate(report.disruptions, 1)
    ]
    overview = build_table(("Time", "Fault or outage", "Detected", "Impact"), rows, "events")
    notes = [(format_time(note.at_wall), note.text) for note in report.notes]
    article = tag(
        "article",
        tag("p", f"Chaos Console {__version__} · {_describe_scope(report)}", class_="origin"),
        tag("h1", TITLE),
        build_verdict(tone, report.summarize(), *(tag("p", text) for text in caveats)),
        build_section("What happened", overview, tag("small", _TERMS)),
        build_section("Tests", build_test_overview(group_results(report.tests))),
        tag("h2", "Open findings"),
        *_build_findings(still_open),
        tag("h2", "Fixed findings"),
        *_build_findings(fixed),
        tag("h2", "Details"),
        *(_build_disruption(number, each, report) for number, each in enumerate(report.disruptions, 1)),
        build_section("Other notes", build_facts(tuple(notes))),
        build_section("What the console cannot see", tag("ul", *(tag("li", e) for e in report.list_blind_spots()))),
        class_="sign-off",
    )
    return rewrite_text(article, hide_private if report.session and report.session.is_presented else hide_directories)


def _describe_scope(report: EventReport) -> str:
    if report.session is None:
        return " to ".join(dict.fromkeys(map(format_utc_date, (report.since, report.until - 1))))
    times = f"{format_utc_second(report.since)} to {format_utc_clock(report.until)} UTC"
    return f"{report.session.mode} cluster {report.session.project} · {times}"


def _build_impact(each: Disruption) -> Element:
    groups = (f"{label}: {names}." for label, names in group_apps(each).values() if names)
    return tag(
        "div", tag("b", summarize_effect(each), class_=_TONE_BY_EFFECT[each.effect]), tag("small", " ".join(groups))
    )


def _choose_tone(finding: ReportFinding) -> str:
    if finding.is_fixed:
        return "good"
    return "warn" if finding.severity is Severity.MEDIUM else "bad"


def _build_findings(findings: Sequence[ReportFinding]) -> Iterator[Element]:
    if not findings:
        yield tag("section", "None.")
    for each in findings:
        tone = _choose_tone(each)
        badge = tag("span", "FIXED" if each.is_fixed else f"OPEN · {each.severity}", class_=f"badge {tone}")
        facts = (("Problem", each.problem), ("Status", each.status))
        rows: list[TableRow] = [(label, format_code(text)) for label, text in facts if text]
        rows += [row for advice in each.advice for row in list_advice_rows(advice)]
        rows += [("Evidence", ", ".join(each.sources))] if each.sources else []
        yield tag(
            "section", tag("header", tag("b", each.title), badge), build_table((), rows, "facts"), class_="scenario"
        )


def _build_disruption(number: int, each: Disruption, report: EventReport) -> Element:
    clock = (
        ""
        if report.session is None or each.clock_s is None
        else "{:02}:{:02} on screen".format(*divmod(int(max(0, each.clock_s)), 60))
    )
    cluster = "" if report.session else describe_cluster(each)
    labels = (format_utc_second(each.began_wall), clock, cluster, describe_length(each), *each.tickets)
    return tag(
        "section",
        tag("header", tag("b", f"{number}. {each.heading}"), tag("span", describe_origin(each), class_="badge")),
        tag("small", " · ".join(filter(None, labels))),
        build_facts(list_facts(each)),
        class_="scenario",
        id=f"event-{number}",
    )
