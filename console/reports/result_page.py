"""Renders results as a self-contained HTML page with verdict, chart and timeline, and no scripts or external files."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from importlib.resources import files
from itertools import groupby
from typing import Any
from xml.etree.ElementTree import Element, SubElement, tostring

from console.model.consistency import EVIDENCE_CELL, FAILED_CELL, UNKNOWN_CELL
from console.model.exit_codes import ExitCode
from console.model.experiment import shorten_status
from console.model.run_behaviour import format_number
from console.model.run_facts import PHASES
from console.model.run_values import MeasureKey, RunEvent
from console.storage.runs import StoredRun
from console.util.formatting import compact_units, format_quantity, format_utc

from .campaign_report import get_exit_code, list_spending
from .markup import OwnText
from .markup import build_element as tag
from .results import Results, RunCheck, list_criteria, list_mandatory_gates
from .run_plot import LEVEL_COLOURS, draw_chart
from .run_report import LANES_LEGEND

# A tone is a CSS class that sets the color. All other exit codes are "bad".
TONES: dict[int, str] = {ExitCode.OK: "good", ExitCode.CHECK_FAILED: "warn"}
_CHECK_BADGES = {True: ("PASS", "good"), False: ("FAIL", "bad"), None: ("NOT CHECKED", "warn")}
_TONE_BY_CELL = {FAILED_CELL: "warn", UNKNOWN_CELL: "warn", EVIDENCE_CELL: "bad", "#": "fault"}
_CONTENT_POLICY = OwnText("default-src 'none'; style-src 'unsafe-inline'")


def build_page(results: Results) -> str:
    """Return the HTML page. An overview precedes the run details, unless the results are just one standalone run."""
    is_part_of_series = results.campaign is not None or results.overview is not None
    is_single = len(results.runs) == 1 and not is_part_of_series and not results.problem
    heading = "h1" if is_single else "h2"
    articles = [_build_run(run, n, heading) for n, (_, run) in enumerate(results.runs, 1)]
    head = tag(
        "head",
        tag("meta", charset="utf-8"),
        tag("meta", name="viewport", content="width=device-width, initial-scale=1"),
        tag("meta", http_equiv="Content-Security-Policy", content=_CONTENT_POLICY),
        tag("title", f"{results.title} · Chaos Console"),
    )
    SubElement(head, "style").text = files(__package__).joinpath("result_page.css").read_text(encoding="utf-8")
    if results.overview is not None:
        overview = results.overview.build_article(results.title)
    else:
        overview = _build_overview(results)
    body = tag("body", None if is_single else overview, *articles)
    html = tostring(tag("html", head, body, lang="en"), encoding="unicode", method="html")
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

    tone = TONES.get(max(codes, default=ExitCode.NOT_RUN), "bad")
    headline = f"{confirmed_count} of {total} confirmed" if total else "No result"
    return tag(
        "article",
        tag("p", " · ".join(("Chaos Console", *origin)), class_="origin"),
        tag("h1", results.title),
        build_verdict(tone, headline, outage, results.problem),
        build_section("Runs", build_table((), rows, "runs")),
        build_section("Budget", build_table(("part", "spent", "% of limit"), budget, "figures")),
    )


def _build_run(run: StoredRun, number: int, heading: str) -> Element:
    facts = run.facts
    code = get_exit_code(run)
    status = run.status.replace("_", " ").capitalize() if code != ExitCode.REFUSED else "Refused"
    if run.rollback != "COMPLETE":
        status += f", rollback {run.rollback}"
    origin = (f"{run.mode} cluster {run.project}", format_utc(run.began_wall), run.id)
    return tag(
        "article",
        tag("p", " · ".join(origin), class_="origin"),
        tag(heading, run.experiment),
        tag("p", facts.get("hypothesis"), class_="hypothesis"),
        build_verdict(TONES.get(code, "bad"), status, run.outage, f"{run.why[:1].upper()}{run.why[1:]}"),
        build_section("Manual steps", _build_list(facts.get("manual_steps", ()))),
        build_section("Crashes", _build_crashes(facts.get("crashes", ()))),
        _build_figures(run),
        build_section("Throughput", draw_chart(facts), _build_legend(run)),
        build_section("Consistency", _build_consistency(run)),
        tag(
            "div",
            build_section("Timeline", _build_timeline(run)),
            build_section("Criteria", _build_checks(list_criteria(run))),
            build_section("Unexpected", _build_list(facts.get("unexpected", ()))),
            build_section("Recommendations", _build_list(facts.get("advice", ()))),
            build_section("Medians", _build_medians(run)),
            build_section("Mandatory gates", _build_checks(list_mandatory_gates(run))),
            class_="columns",
        ),
        tag("p", facts.get("how"), class_="origin"),
        id=f"run-{number}",
    )


def build_verdict(tone: str, status: str, outage: str, reason: str) -> Element:
    """Return the verdict banner of an article."""
    outage_note = tag("strong", outage, class_="outage") if outage else None
    return tag("div", tag("strong", status), outage_note, tag("p", reason), class_=f"verdict {tone}")


def _build_figures(run: StoredRun) -> Element:
    figures = {
        "Longest outage": "none" if run.outage_s == 0 else _format_seconds(run.outage_s),
        "Time to detect": _format_seconds(run.detection_s),
        "Time to recover": _format_seconds(run.recovery_s),
        "Rollback": run.rollback,
    }
    return tag("dl", *(tag("div", tag("dt", name), tag("dd", value)) for name, value in figures.items()))


def _format_seconds(seconds: float | None) -> str:
    return "–" if seconds is None else f"{seconds:.1f}s"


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


def _build_checks(checks: Sequence[RunCheck]) -> Element | None:
    rows = []
    for check in checks:
        word, tone = _CHECK_BADGES[check.passed]
        name = compact_units(check.name)
        measured = compact_units(check.measured)
        rows.append((tag("div", tag("b", name), tag("small", measured)), _build_badge(word, tone)))
    return build_table((), rows, "checks")


def _build_status_badge(run: StoredRun) -> Element:
    word = shorten_status(run.status) if run.rollback == "COMPLETE" else f"ROLLBACK {run.rollback}"
    return _build_badge(word, TONES.get(get_exit_code(run), "bad"))


def _build_badge(word: str, tone: str) -> Element:
    return tag("span", word, class_=f"badge {tone}")


def build_section(title: str, content: Element | None, note: Element | None = None) -> Element | None:
    """Return a titled section, or None if it has no content."""
    return None if content is None else tag("section", tag("h3", title), content, note)


def _build_list(items: Sequence[str]) -> Element | None:
    if not items:
        return None
    return tag("ul", *(tag("li", item) for item in items))


def build_table(head: Sequence[str], rows: Iterable[Sequence[Element | str]], kind: str) -> Element | None:
    """Return a table with the CSS class `kind`, or None if it has no rows."""
    body = [_build_row("td", row) for row in rows]
    if not body:
        return None
    header = _build_row("th", head) if head else None
    return tag("table", header, *body, class_=kind)


def _build_row(cell_tag: str, cells: Sequence[Element | str]) -> Element:
    return tag("tr", *(tag(cell_tag, cell) for cell in cells))
