"""Renders results as a self-contained HTML page with verdict, chart and timeline, and no scripts or external files."""

from collections.abc import Mapping, Sequence
from importlib.resources import files
from itertools import groupby
from typing import Any
from xml.etree.ElementTree import Element, SubElement, tostring

from console import __version__
from console.model.consistency import EVIDENCE_CELL, FAILED_CELL, UNKNOWN_CELL
from console.model.exit_codes import ExitCode
from console.model.results.checklist import Checklist
from console.model.results.run_behaviour import format_number
from console.model.results.run_facts import PHASES
from console.model.results.run_values import MeasureKey, RunEvent
from console.storage.runs import StoredRun
from console.util.formatting import compact_units, format_quantity
from console.util.structs import replace

from . import event_page
from .campaign_report import get_exit_code, list_spending
from .disruption_text import EventReport
from .markup import OwnText
from .markup import build_element as tag
from .result_article import build_article, build_badge, build_section, build_table, build_verdict
from .results import Results, list_mandatory_gates
from .run_plot import LEVEL_COLOURS, draw_chart
from .run_report import LANES_LEGEND
from .run_result import build_run_result
from .sign_off import TITLE, build_sign_off

_TONE_BY_CELL = {FAILED_CELL: "warn", UNKNOWN_CELL: "warn", EVIDENCE_CELL: "bad", "#": "fault"}
_STYLE_SHEET = files(__package__).joinpath("result_page.css").read_text(encoding="utf-8")
_CONTENT_POLICY = OwnText("default-src 'none'; style-src 'unsafe-inline'")


def build_page(results: Results) -> str:
    """Return the HTML page. An overview precedes the run details, unless the results are just one standalone run."""
    document = results.document
    if document is not None and document.is_test:
        return build_test_page([document], results.problem)
    is_part_of_series = results.campaign is not None or document is not None
    is_single = len(results.runs) == 1 and not is_part_of_series and not results.problem
    heading = "h1" if is_single else "h2"
    articles = [_build_run(run, n, heading) for n, (_, run) in enumerate(results.runs, 1)]
    if document is not None:
        problem = (("Error", results.problem),)
        version = tag("p", f"chaos-console {__version__}", class_="origin")
        overview = build_article(replace(document, facts=(*document.facts, *problem)), version)
    else:
        overview = _build_overview(results)
    return _format_page(results.title, None if is_single else overview, *articles)


def build_test_page(tests: Sequence[Checklist], problem: str = "") -> str:
    """Return the HTML page of one or more cluster tests and app tests."""
    return _format_page(TITLE, build_sign_off(tests, problem))


def build_event_page(report: EventReport) -> str:
    """Return the HTML page of a period or a session."""
    return _format_page(event_page.TITLE, event_page.build_event_article(report))


def _format_page(title: str, *articles: Element | None) -> str:
    head = tag(
        "head",
        tag("meta", charset="utf-8"),
        tag("meta", name="viewport", content="width=device-width, initial-scale=1"),
        tag("meta", http_equiv="Content-Security-Policy", content=_CONTENT_POLICY),
        tag("title", f"{title} · Chaos Console"),
    )
    SubElement(head, "style").text = _STYLE_SHEET
    html = tostring(tag("html", head, tag("body", *articles), lang="en"), encoding="unicode", method="html")
    return f"<!doctype html>\n{html}\n"


def _build_overview(results: Results) -> Element:
    runs = [run for _, run in results.runs]
    campaign_record = results.campaign
    codes: list[int] = [get_exit_code(run) for run in runs]
    if results.problem:
        codes.append(results.problem_code)
    confirmed_count = sum(get_exit_code(run) == ExitCode.OK for run in runs)
    total = len(runs) + len(results.left_out)
    longest_outage_run = max((run for run in runs if run.outage), key=lambda run: run.outage_s or 0.0, default=None)
    rows: list[Sequence[Element | str]] = [
        (tag("a", name, href=f"#run-{n}"), _build_status_badge(run), run.outage or run.why)
        for n, (name, run) in enumerate(results.runs, 1)
    ]
    rows += [(name, tag("span", "NO RESULT", class_="badge"), reason) for name, reason in results.left_out]
    if campaign_record is None:
        budget = []
        origin = []
        outage = longest_outage_run.outage if longest_outage_run else ""
    else:
        budget = [(s.what.label, format_quantity(s.spent, s.unit), s.share) for s in list_spending(campaign_record)]
        origin = [
            f"{campaign_record.campaign.mode} cluster {campaign_record.campaign.project}",
            campaign_record.campaign.id,
        ]
        outage = campaign_record.outage

    tone = "good" if max(codes, default=ExitCode.NOT_RUN) == ExitCode.OK else "bad"
    headline = f"{confirmed_count} of {total} passed" if total else "No result"
    return tag(
        "article",
        tag("p", " · ".join(("Chaos Console", *origin)), class_="origin"),
        tag("h1", results.title),
        build_verdict(tone, headline, tag("p", outage), tag("p", results.problem)),
        build_section("Runs", build_table((), rows, "runs")),
        build_section("Budget", build_table(("part", "spent", "% of limit"), budget, "figures")),
    )


def _build_run(run: StoredRun, number: int, heading: str) -> Element:
    facts = run.facts
    article = build_article(
        replace(build_run_result(run), facts=(("Hypothesis", facts.get("hypothesis", "")),)),
        build_section("Crashes", _build_crashes(facts.get("crashes", ()))),
        build_section("Throughput", draw_chart(facts), _build_legend(run)),
        build_section("Consistency", _build_consistency(run)),
        tag(
            "div",
            build_section("Timeline", _build_timeline(run)),
            build_section("Unexpected", _build_list(facts.get("unexpected", ()))),
            build_section("Recommendations", _build_list(facts.get("advice", ()))),
            build_section("Medians", _build_medians(run)),
            build_section("Passed gates", _build_gates(run)),
            class_="columns",
        ),
        tag("p", facts.get("how"), class_="origin"),
        heading=heading,
    )
    article.set("id", f"run-{number}")
    return article


def _build_legend(run: StoredRun) -> Element | None:
    levels = run.facts.get("series", {}).get("level", ())
    keys = []
    for level, color in LEVEL_COLOURS.items():
        if level in levels:
            keys.append(tag("span", tag("i", style=f"background:{color}"), level))
    if not keys:
        return None
    return tag("p", "Shaded: from injection to verified revert. Level:", *keys, class_="legend")


def _build_consistency(run: StoredRun) -> Element | None:
    check = run.facts.get("consistency")
    if not check:
        return None
    lanes = [_build_lane(lane) for lane in check["lanes"]]
    reason = tag("p", tag("b", check["reason"])) if check["reason"] else None
    legend = tag("p", LANES_LEGEND, class_="legend")
    return tag("div", tag("p", check["summary"]), reason, tag("pre", *lanes, class_="lanes"), legend)


def _build_lane(lane: str) -> Element:
    """Return one client's row of the text timeline, with one `<span>` for consecutive cells of the same color."""
    spans = []
    for tone, cells in groupby(lane, _TONE_BY_CELL.get):
        spans.append(tag("span", OwnText("".join(cells)), class_=tone or ""))
    return tag("div", *spans)


def _build_crashes(crashes: Sequence[Mapping[str, Any]]) -> Element | None:
    parts = []
    for crash in crashes:
        parts.append(tag("p", tag("b", crash["component"]), f" at {crash['t']:.1f}s: {crash['message']}"))
        if crash["excerpt"]:
            parts.append(tag("pre", "\n".join(crash["excerpt"]), class_="lanes"))
    return tag("div", *parts) if parts else None


def _build_timeline(run: StoredRun) -> Element | None:
    if "timeline" not in run.facts:
        return tag("p", "No timeline or outage data is stored for this run; see its report.md.")
    rows = []
    for mark in run.facts["timeline"]:
        event = tag("div", tag("b", RunEvent.find_label(mark["what"])), tag("small", mark["said"]))
        rows.append((f"{mark['t']:.1f}s", event))
    return build_table((), rows, "timeline")


def _build_medians(run: StoredRun) -> Element | None:
    rows = []
    for medians in run.facts.get("behaviour", ()):
        if all(medians[phase] is None for phase in PHASES):
            continue
        label_parts = (MeasureKey.find_label(medians["measure"]), medians["unit"])
        label = ", ".join(part for part in label_parts if part)
        values = [format_number(medians[phase]) for phase in PHASES]
        rows.append((label, *values))
    return build_table(("", *PHASES), rows, "figures")


def _build_status_badge(run: StoredRun) -> Element:
    summary = build_run_result(run).summary
    assert summary is not None
    return build_badge(summary.label, summary.status)


def _build_gates(run: StoredRun) -> Element | None:
    rows = [(gate.name, compact_units(gate.measured)) for gate in list_mandatory_gates(run) if gate.passed]
    return build_table((), rows, "facts")


def _build_list(items: Sequence[str]) -> Element | None:
    if not items:
        return None
    return tag("ul", *(tag("li", item) for item in items))
