"""Draws a result document as HTML: the verdict, a table with the failures first, the advice, and small charts."""

from collections.abc import Iterable, Sequence
from xml.etree.ElementTree import Element

from console.model.advice import Advice
from console.model.checks import CheckResult, CheckStatus
from console.model.result_summary import ResultSummary
from console.model.results.checklist import LIMIT_POSITION, Checklist, ChecklistRow, Facts
from console.util.formatting import format_utc, join_words

from .markup import OwnText
from .markup import build_element as tag
from .run_plot import draw_scenario_chart

# A tone is a CSS class that sets the color.
TONES = {CheckStatus.PASS: "good", CheckStatus.UNKNOWN: "warn", CheckStatus.FAIL: "bad", None: ""}
TableRow = Sequence[Element | str]


def build_article(result: Checklist, *sections: Element | None, heading: str = "h1") -> Element:
    """Return a finished result as an article, which ends with `sections`."""
    summary = result.summary
    assert summary is not None
    origin = (f"{result.mode} cluster {result.project}", format_utc(result.began_wall), result.id)
    highlights = [tag("div", tag("dt", caption), tag("dd", f"{value:.1f}s")) for caption, value in result.highlights]
    facts = (("Clients", summary.client_impact), *result.facts, ("Data", summary.describe_data()))
    return tag(
        "article",
        tag("p", " · ".join(origin), class_="origin"),
        tag(heading, result.heading),
        build_verdict(TONES[summary.status], summary.verdict, build_facts(facts)),
        tag("dl", *highlights) if highlights else None,
        build_section("Results", _build_rows(result)),
        build_section("Checks", _build_checks(result.checks)),
        build_section("Next steps", _build_next_steps(summary)),
        tag("div", *map(_build_card, result.ranked_rows), class_="cards"),
        build_section("Details", build_facts((*result.setup, *result.notes))),
        *sections,
    )


def build_verdict(tone: str, headline: str, *details: Element | None) -> Element:
    return tag("div", tag("strong", headline), *details, class_=f"verdict {tone}")


def build_facts(facts: Facts) -> Element | None:
    return build_table((), [(label, format_code(text)) for label, text in facts if text], "facts")


def format_code(text: str) -> Element:
    """Convert the backtick-quoted parts of the text to `<code>` elements."""
    return tag("span", *(tag("code", part) if index % 2 else part for index, part in enumerate(text.split("`"))))


def _build_rows(result: Checklist) -> Element | None:
    titles = list(dict.fromkeys(title for row in result.rows for title, _ in row.columns))
    limit = f"limit {result.limit_s:g}s" if result.limit_s else ""
    rows: list[TableRow] = []
    for row in result.ranked_rows:
        cells = [dict(row.columns).get(title, "") for title in titles]
        rows.append(
            (
                build_badge(row.verdict, row.status),
                row.name,
                result.format_change(row),
                _draw_bar(row, result),
                row.clients,
                *cells,
            )
        )
    table = build_table(("", result.row_title, result.figure_title, limit, "clients", *titles), rows, "results")
    return None if table is None else tag("div", table, class_="scrolls")


def _draw_bar(row: ChecklistRow, result: Checklist) -> Element | str:
    if row.measured is None or not result.scale_s:
        return ""
    fill = tag("i", style=f"width:{min(1.0, row.measured.seconds / result.scale_s):.0%}")
    limit = tag("b", style=f"left:{LIMIT_POSITION:.0%}") if result.limit_s else None
    return tag("div", fill, limit, class_=f"bar {TONES[row.status]}")


def _build_checks(checks: Sequence[CheckResult]) -> Element | None:
    rows = []
    for check in sorted(checks, key=lambda check: check.status is CheckStatus.PASS):
        text = tag("div", tag("b", OwnText(check.name)), tag("small", check.explanation))
        rows.append((build_badge(check.status.label, check.status), text))
    return build_table((), rows, "facts")


def _build_next_steps(summary: ResultSummary) -> Element | None:
    rows = [row for advice in summary.advice for row in list_advice_rows(advice)]
    rows += [("Next", format_code(step)) for step in summary.next_steps]
    return build_table((), rows, "facts")


def list_advice_rows(advice: Advice) -> list[TableRow]:
    rows: list[TableRow] = []
    if advice.why:
        rows.append(("Why", f"{join_words(advice.scenarios)}: {advice.why}" if advice.scenarios else advice.why))
    if advice.fix or advice.config:
        rows.append(("Fix", tag("div", format_code(advice.fix), tag("pre", advice.config) if advice.config else None)))
    if advice.rollout:
        rows.append(("Steps", tag("ol", *(tag("li", format_code(step)) for step in advice.rollout))))
    if advice.risk:
        rows.append(("Risk", advice.risk))
    if advice.commands:
        rows.append(("Try", tag("pre", "\n".join(advice.commands))))
    return rows


def _build_card(row: ChecklistRow) -> Element | None:
    if not row.reason:
        return None
    return tag(
        "section",
        tag("header", tag("b", row.name), build_badge(row.verdict, row.status)),
        draw_scenario_chart(row.chart, [row.chart]) if row.chart else None,
        tag("p", row.reason),
        *(tag("small", format_code(text)) for text in (row.client_impact, *row.details, *row.diagnostics)),
    )


def build_badge(label: str, status: CheckStatus | None) -> Element:
    return tag("span", label, class_=f"badge {TONES[status]}")


def build_section(title: str, content: Element | None, note: Element | None = None) -> Element | None:
    """Return a titled section, or None if it has no content."""
    return None if content is None else tag("section", tag("h3", title), content, note)


def build_table(head: Sequence[str], rows: Iterable[TableRow], kind: str) -> Element | None:
    """Return a table with the CSS class `kind`, or None if it has no rows."""
    body = [_build_row("td", row) for row in rows]
    if not body:
        return None
    header = _build_row("th", head) if head else None
    return tag("table", header, *body, class_=kind)


def _build_row(cell_tag: str, cells: TableRow) -> Element:
    return tag("tr", *(tag(cell_tag, cell) for cell in cells))
