"""Draws a result document as styled lines, for both the dashboard and the terminal."""

from collections.abc import Sequence
from itertools import chain, pairwise

from console.model.advice import Advice
from console.model.checks import CheckResult, CheckStatus, merge_results
from console.model.impact_periods import Source
from console.model.result_summary import ResultSummary
from console.model.results.checklist import Checklist, ChecklistRow, Facts, ScenarioChart
from console.model.view import ChartMark, Mode
from console.ui.styled_text import EMPTY_LINE, Line, fit_words, join_ends, line, measure_width, pad, wrap_after
from console.ui.widgets.chart import AXIS_WIDTH, draw_chart
from console.ui.widgets.large_digits import draw_large_digits
from console.ui.widgets.time_axis import end_column_at, fit_time_axis
from console.ui.wrapped_table import (
    COLUMN_GAP,
    COMMAND_STYLE,
    CONFIG_STYLE,
    draw_facts,
    draw_labeled,
    draw_prose,
    draw_table,
    fold_lines,
)
from console.util.formatting import join_words
from console.util.structs import replace

from .result_table import GLYPH_BY_STATUS, STYLE_BY_STATUS, draw_rows

MIN_CHART_ROWS = 7  # With its title.
MAX_CHART_ROWS = 22
MIN_CHART_COLUMNS = 20
HIGHLIGHT_WIDTH = 24
_CHART_TITLE_BY_SOURCE = {
    Source.PROBES: "Available regions (read probes)",
    Source.STORES: "Requests/s (store metrics)",
    Source.TIDB: "QPS (TiDB metrics)",
    Source.APPLICATION: "Successful app probes per second",
}


def stack(*sections: Sequence[Line]) -> list[Line]:
    """Join the sections that have lines, with a blank line between them."""
    return [each for section in sections if section for each in (EMPTY_LINE, *section)][1:]


def draw_result(result: Checklist, columns: int, height: int = 0) -> list[Line]:
    """Draw a whole result for a screen. Large digits and the chart fill what remains of `height` rows."""
    banner = draw_banner(result, columns)
    table = list(chain.from_iterable(draw_rows(result, columns)))
    text = fold_lines(stack(table, draw_conclusion(result, columns), draw_notes(result, columns)), columns)
    highlights = _draw_highlights(result.highlights[: columns // HIGHLIGHT_WIDTH])
    lines = stack(banner, highlights, text)
    if len(lines) > height:
        lines = stack(banner, text)
    return stack(lines, draw_throughput(result.chart, columns, height - len(lines) - 1))


def draw_banner(result: Checklist, columns: int) -> list[Line]:
    """Draw the verdict. The data check and the mode follow on the right."""
    summary = result.summary
    if summary is None:
        head = line((" RUNNING ", "chip-act"), "  ", (result.describe_progress(None), "strong"), "  ")
        return [line(*head, *fit_words(result.latest_step, columns - measure_width(head), "dim"))]
    lines = _draw_verdict(summary, columns)
    mode = ("  SIMULATED", "info") if result.mode == Mode.SIMULATED else ""
    tags = line(summary.data_label, mode)
    if measure_width(lines[-1]) + measure_width(tags) + 2 > columns and tags:
        lines.append(EMPTY_LINE)
    return [*lines[:-1], join_ends(lines[-1], tags, columns) if tags else lines[-1]]


def _draw_verdict(summary: ResultSummary, columns: int) -> list[Line]:
    chip = "chip-quiet" if summary.status is None else f"chip-{STYLE_BY_STATUS[summary.status]}"
    head = line((f" {summary.label} ", chip), "  ")
    return wrap_after(head, summary.reason, columns - measure_width(head), "strong")


def _draw_highlights(highlights: Sequence[tuple[str, float]]) -> list[Line]:
    blocks = []
    for caption, seconds in highlights:
        top, middle, bottom = draw_large_digits(f"{seconds:.1f}" if seconds < 10 else f"{seconds:.0f}", "accent")
        blocks.append(
            [pad(each, HIGHLIGHT_WIDTH) for each in (top, (*middle, (" s", "accent")), bottom, line(caption))]
        )
    return [tuple(chain.from_iterable(parts)) for parts in zip(*blocks, strict=True)]


def draw_conclusion(result: Checklist, columns: int) -> list[Line]:
    """Draw what follows the table: the checks, the facts that qualify the verdict, and the advice."""
    summary = result.summary
    if summary is None:
        return []
    facts = [("Clients", summary.client_impact), ("Data", "" if summary.data_label else summary.data), *result.facts]
    facts.append(("Errors", result.describe_other_failures()))
    return stack(_draw_checks(result.checks, columns), _draw_explanation(facts, summary, columns))


def draw_notes(result: Checklist, columns: int) -> list[Line]:
    summary = result.summary
    data = summary.data if summary is not None and summary.data_label else ""  # The banner shows the label.
    return draw_facts([("Data", data), *result.notes, ("Report", result.page)], columns, "dim")


def _draw_checks(checks: Sequence[CheckResult], columns: int) -> list[Line]:
    rows = []
    for check in sorted(checks, key=lambda check: check.status is CheckStatus.PASS):
        style = STYLE_BY_STATUS[check.status]
        name = line((f"{GLYPH_BY_STATUS[check.status]} ", style), (check.name, "t" if style == "ok" else style))
        rows.append([name, line((check.explanation, "dim"))])
    return draw_table(rows, columns, wrapped=(0, 1)) if rows else []


def _draw_explanation(facts: Sequence[tuple[str, str]], summary: ResultSummary, columns: int) -> list[Line]:
    """Draw the facts, advice and next steps. The labels take little room, so that commands fit on one line."""
    steps = [("Next", step) for step in dict.fromkeys(summary.next_steps)]
    labels = [label for label, text in (*facts, *steps) if text]
    labels += [label for advice in summary.advice for label, lines in _draw_advice(advice, columns).items() if lines]
    width = max(map(len, labels), default=0) + COLUMN_GAP
    blocks = []
    for advice in summary.advice:
        parts = _draw_advice(advice, columns - width).items()
        block = [each for label, lines in parts for each in draw_labeled(label, lines, width)]
        if "\n " in advice.config:  # Indentation matters to such code, so it must be copied without a margin.
            block = [each[-1:] if each[-1][1] == CONFIG_STYLE else each for each in block]
        blocks.append(block)
    return draw_facts(facts, columns, "t", width) + stack(*blocks) + draw_facts(steps, columns, "t", width)


def _draw_advice(advice: Advice, columns: int) -> dict[str, list[Line]]:
    why = f"{join_words(advice.scenarios)}: {advice.why}" if advice.scenarios else advice.why
    config = [line((text, CONFIG_STYLE)) for text in advice.config.splitlines()]
    steps = []
    for number, step in enumerate(advice.rollout, 1):
        steps += wrap_after(line((f"{number}. ", "strong")), step, columns - len(f"{number}. "))
    return {
        "Why": draw_prose(why, columns),
        "Fix": draw_prose(advice.fix, columns) + config,
        "Steps": steps,
        "Risk": draw_prose(advice.risk, columns),
        "Try": [line((command, COMMAND_STYLE)) for command in advice.commands],
    }


def draw_row_page(row: ChecklistRow, columns: int, height: int, setup: Facts = ()) -> list[Line]:
    """Draw everything that is known about one row, including the checks that passed."""
    measured = ", ".join(f"{title}: {text}" for title, text in row.columns)
    explanations = {check.explanation for check in row.checks}
    details = [("Details", each) for each in (measured, *row.details, *row.diagnostics) if each not in explanations]
    if not row.reason:
        return draw_facts([("Status", row.state), ("Outage", row.figure), *details], columns)
    summary = row.summarize()
    facts = [("Clients", summary.client_impact), ("Data", summary.data)]
    lines = fold_lines(stack(_draw_verdict(summary, columns), _draw_explanation(facts, summary, columns)), columns)
    decisive = merge_results(row.checks)  # The verdict already has its explanation.
    checks = [replace(each, explanation="") if each is decisive else each for each in row.checks if not row.skip]
    rest = stack(_draw_checks(checks, columns), fold_lines(draw_facts([*details, *setup], columns, "dim"), columns))
    chart = draw_throughput(row.chart, columns, max(MIN_CHART_ROWS, height - len(lines) - len(rest) - 2))
    return stack(lines, chart, rest)


def draw_open_checks(row: ChecklistRow, columns: int) -> list[Line]:
    """Name the checks that failed or are unknown."""
    names = [
        f"{GLYPH_BY_STATUS[each.status]} {each.name}" for each in row.checks if each.status is not CheckStatus.PASS
    ]
    return [] if row.skip else draw_prose(", ".join(names), columns, STYLE_BY_STATUS[row.status])


def draw_throughput(chart: ScenarioChart | None, columns: int, height: int) -> list[Line]:
    """Draw a chart with its title, or nothing if it does not fit."""
    if chart is None or not chart.rates or columns < MIN_CHART_COLUMNS or height < MIN_CHART_ROWS:
        return []
    axis = fit_time_axis(chart.samples, chart.marks, columns - AXIS_WIDTH)
    fault_at = next((t for t, mark in chart.marks if mark == ChartMark.FAULT), None)
    if fault_at is not None:
        chart = _start_sample_at(chart, fault_at)
        axis = end_column_at(axis, fault_at)
    title = line((_CHART_TITLE_BY_SOURCE.get(chart.source, "Client throughput (ops/s)"), "head"))
    return [title, *draw_chart(chart, chart.periods, chart.marks, axis, min(height, MAX_CHART_ROWS) - 1)]


def _start_sample_at(chart: ScenarioChart, fault_at: float) -> ScenarioChart:
    """Draw the sample that straddles the injection from that moment, so that its drop does not precede its cause."""
    rates = list(chart.rates)
    for index, ((previous_t, previous_s, previous_ops), (t, seconds, ops)) in enumerate(pairwise(chart.rates)):
        if previous_t < fault_at < t and fault_at - previous_t <= seconds:  # Missing samples remain a gap.
            rates[index] = (fault_at, previous_s + fault_at - previous_t, previous_ops)
            rates[index + 1] = (t, min(seconds, t - fault_at), ops)
    return replace(chart, rates=tuple(rates))
