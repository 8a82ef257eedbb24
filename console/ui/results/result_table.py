"""Draws the rows of a result: the figure that decided each, its bar against the limit, and a small chart."""

from collections.abc import Collection, Sequence

from console.model.checks import CheckStatus
from console.model.impact_periods import ImpactType
from console.model.results.checklist import LIMIT_POSITION, Checklist, ChecklistRow, ScenarioChart
from console.ui.styled_text import EMPTY_LINE, Line, get_plain_text, line, measure_width, merge_spans
from console.ui.widgets.chart import BLOCK_GLYPHS, average_by_column
from console.ui.widgets.chart_periods import find_columns
from console.ui.widgets.time_axis import fit_time_axis
from console.ui.wrapped_table import COLUMN_GAP, draw_table

STYLE_BY_STATUS = {CheckStatus.PASS: "ok", CheckStatus.UNKNOWN: "warn", CheckStatus.FAIL: "bad", None: "dim"}
GLYPH_BY_STATUS = {CheckStatus.PASS: "✓", CheckStatus.UNKNOWN: "?", CheckStatus.FAIL: "✖", None: "·"}
MIN_CLIENTS_WIDTH = 14
BASELINE_LEVEL = 6  # Of eight, so that the charts of adjacent rows do not touch.
LOW_SHARE = 0.7  # A chart is highlighted below this fraction of the baseline.
Column = list[Line]  # The title, and one cell for each row.


def choose_row_style(row: ChecklistRow) -> str:
    return "act" if row.phase else STYLE_BY_STATUS[row.status]


def draw_rows(result: Checklist, columns: int) -> list[list[Line]]:
    """Return the lines of the header, and then those of each of `ranked_rows`. Columns that do not fit are omitted."""
    rows = result.ranked_rows
    if not rows:
        return []
    names = [_draw_title(f"  {result.row_title}"), *map(_draw_name, rows)]
    figure_width = max(len(result.figure_title), *(len(result.format_change(row)) for row in rows))
    figures = [_draw_title(result.figure_title.rjust(figure_width))]
    figures += [
        line((result.format_change(row).rjust(figure_width), choose_row_style(row) if row.status else "strong"))
        for row in rows
    ]
    clients = [_draw_title("clients"), *map(_draw_clients, rows)]

    table = [names, figures]
    room = columns - _measure(names) - _measure(figures) - max(MIN_CLIENTS_WIDTH, min(_measure(clients), columns // 6))
    for column in _list_optional_columns(result, rows, columns):
        if _measure(column) <= room:
            table.append(column)
            room -= _measure(column)

    groups: list[list[Line]] = []
    for each in draw_table(zip(*table, clients, strict=True), columns, wrapped=[len(table)]):
        if groups and get_plain_text(each).startswith(" "):  # Only the first line of a row has a glyph.
            groups[-1].append(each)
        else:
            groups.append([each])
    return groups


def _list_optional_columns(result: Checklist, rows: Sequence[ChecklistRow], columns: int) -> list[Column]:
    optional = []
    if result.scale_s:
        width = max(10, columns // 5)
        limit = f"{result.limit_s:g}s".rjust(round(width * LIMIT_POSITION) + 2) if result.limit_s else ""
        optional.append([line((limit, "head")), *(_draw_bar(row, result, width) for row in rows)])
    if any(row.chart for row in rows):
        optional.append([_draw_title("throughput"), *(_draw_small_chart(row.chart, columns // 7) for row in rows)])
    for title in dict.fromkeys(title for row in rows for title, _ in row.columns):
        optional.append([_draw_title(title), *(line(dict(row.columns).get(title, "")) for row in rows)])
    return optional


def _measure(column: Column) -> int:
    return max(map(measure_width, column)) + COLUMN_GAP


def _draw_title(title: str) -> Line:
    return line((title.upper(), "head"))


def _draw_name(row: ChecklistRow) -> Line:
    glyph = "●" if row.phase else GLYPH_BY_STATUS[row.status]
    return line((f"{glyph} ", choose_row_style(row)), (row.name, "strong" if row.phase or row.figure else "dim"))


def _draw_clients(row: ChecklistRow) -> Line:
    is_plain = row.clients and row.figure and row.status in (CheckStatus.PASS, None)
    return line((row.phase or row.clients or row.state, "t" if is_plain else choose_row_style(row)))


def _draw_bar(row: ChecklistRow, result: Checklist, width: int) -> Line:
    if row.measured is None:
        return EMPTY_LINE
    seconds = row.measured.seconds
    style = choose_row_style(row) if row.status else "accent"
    full, half = divmod(round(2 * width * min(1.0, max(0.0, seconds / result.scale_s))), 2)
    cells = [(glyph, style) for glyph in ("━" * full + "╸" * half).ljust(width)]
    if result.limit_s:
        cells[round(width * LIMIT_POSITION)] = ("┿", style) if seconds > result.limit_s else ("│", "faint")
    if seconds > result.scale_s:
        cells[-1] = ("▶", style)
    return merge_spans(cells)


def _draw_small_chart(chart: ScenarioChart | None, width: int) -> Line:
    if chart is None or not chart.rates or width < 1:
        return EMPTY_LINE
    axis = fit_time_axis(chart.samples, (), width)
    values = average_by_column(chart.samples, axis)
    for stall in (period for period in chart.periods if period.type is ImpactType.STALLED):
        column = axis.find_column((stall.began + stall.ended) / 2)
        if 0 <= column < len(values):  # The mean of a wide column would hide a short stall.
            values[column] = min((ops for t, _, ops in chart.rates if stall.began < t <= stall.ended), default=None)
    hung = {column for period in chart.periods if period.has_hung for column in find_columns(period, axis)}
    low_share = LOW_SHARE if chart.periods else 0.0  # A dip that does not count as client impact is not highlighted.
    return draw_sparkline(values, chart.baseline_ops or max(ops for _, _, ops in chart.rates), hung, low_share)


def draw_sparkline(
    values: Sequence[float | None], baseline: float, hung: Collection[int] = (), low_share: float = LOW_SHARE
) -> Line:
    """Draw one block for each value, relative to the baseline. A dot marks a missing value."""
    cells = []
    for column, value in enumerate(values):
        if value is None or baseline <= 0:
            cells.append(("·", "faint"))
        else:
            share = min(1.0, max(0.0, value / baseline))
            style = "warn" if share < low_share or column in hung else "area"
            cells.append((BLOCK_GLYPHS[max(1, round(BASELINE_LEVEL * share))], style))
    return merge_spans(cells)
