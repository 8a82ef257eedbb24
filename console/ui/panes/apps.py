"""The Apps pane: one row for each SQL app, with its state, rates and recent traffic."""

import sys
from collections import Counter
from collections.abc import Sequence
from functools import partial

from console.model.clients.traffic_source import has_tidb
from console.model.clients.workload import AppLoad
from console.model.view import View
from console.monitor.impact.apps.app_state import find_monitoring_problem, measure_downtime
from console.ui.formatting import round_to_two_digits, shorten_number
from console.ui.layout import AppsForm
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    Span,
    clean_text,
    clip_middle,
    count_cells,
    join_parts,
    line,
    measure_width,
    wrap,
)
from console.ui.table import Cell, Column, Grid, fit_column, fit_grid
from console.ui.view_feed import IDLE_FRAME_PERIOD_S
from console.ui.widgets.listing import MIN_PINNED_HEIGHT, Row, is_match
from console.util.formatting import format_outage
from console.util.structs import replace

from .app_readings import (
    AppReading,
    Condition,
    explain_unmeasured,
    list_app_names,
    list_readings,
    measure_rates,
)
from .app_sparkline import choose_axis, draw_app_sparkline
from .base import Pane

NO_APPS = "none seen (the console's own clients are not counted)"
NO_MATCH = "no app matches the filter"
CALM_PERIOD_S = 2 * IDLE_FRAME_PERIOD_S  # About the time that a rate covers.
TITLE_WIDTH = 9  # Space for the pane title in the border.
MAX_COLUMN_GAP = 2
MAX_NAME_SHARE = 0.42  # of a row; 64 characters fit on a screen of 160 columns
MAX_SPARKLINE_WIDTH = 60
MAX_SUMMARY_NAME_WIDTH = 24
_NAME = Column("name", "NAME", width=4)
_FIGURES = (
    Column("state", "STATE", width=9),
    Column("qps", "QPS", width=4, keep=90, right=True),
    Column("errors", "ERR/S", width=5, keep=80, right=True),
)
_SPARKLINE = Column("sparkline", "TREND", width=5, keep=70)
_TONE_BY_CONDITION = {
    Condition.DOWN: "bad",
    Condition.STALLED: "bad",
    Condition.FAILING: "warn",
    Condition.SUSPECT: "warn",
    Condition.SLOWED: "warn",
    Condition.NOT_MEASURED: "info",
    Condition.SERVED: "ok",
    Condition.IDLE: "dim",
}


def choose_apps_form(view: View) -> AppsForm:
    """A demo brings its own clients, so there the pane appears only for an app or a monitoring problem."""
    cluster = view.cluster
    names = list_app_names(cluster)
    if len(names) > 1:
        return AppsForm.TABLE
    if names or find_monitoring_problem(cluster) or not view.is_presented:
        return AppsForm.LINE if has_tidb(cluster) else AppsForm.ABSENT
    return AppsForm.ABSENT


def format_rate(per_s: float) -> str:
    """Format a rate with two significant digits.

    >>> [format_rate(each) for each in (0, 0.13, 9.96, 812, 12_345)]
    ['0', '0.1', '10', '810', '12k']
    """
    return f"{per_s:.1f}" if per_s and round(per_s, 1) < 10 else shorten_number(round_to_two_digits(per_s))


def count_conditions(readings: Sequence[AppReading], columns: int) -> Line:
    """Return text such as `1 down, 2 served`. If it is too long, an ellipsis replaces the best conditions."""
    counts = Counter(reading.condition for reading in readings)
    parts = [line((f"{counts[each]} {each}", _TONE_BY_CONDITION[each])) for each in Condition if each in counts]
    for count in range(len(parts), 0, -1):
        rest = line(("…", "dim")) if count < len(parts) else EMPTY_LINE
        joined = join_parts([*parts[:count], rest], sys.maxsize, (", ", "dim"))
        if measure_width(joined) <= columns:
            return joined
    return EMPTY_LINE


def _build_grid(readings: Sequence[AppReading], columns: int) -> Grid:
    """Give the names the space that they need, and the sparklines what remains."""
    others = (*_FIGURES, _SPARKLINE)
    name_room = min(columns - sum(column.width + 1 for column in others), int(MAX_NAME_SHARE * columns))
    name = fit_column(_NAME, [clean_text(reading.name) for reading in readings], max(_NAME.width, name_room))
    max_columns = name.width + sum(column.width + MAX_COLUMN_GAP for column in _FIGURES) + MAX_SPARKLINE_WIDTH
    return fit_grid((name, *others), min(columns, max_columns), MAX_COLUMN_GAP, grows=_SPARKLINE.key)


def _merge_figures(grid: Grid) -> Grid:
    """Let the state also take the columns of the rates, for an app that has none."""
    name, *others = grid.columns
    figures = Grid(tuple(column for column in others if column in _FIGURES), grid.gap)
    return Grid((name, replace(_FIGURES[0], width=figures.width), *others[len(figures.columns) :]), grid.gap)


def _draw_app(view: View, reading: AppReading, grid: Grid) -> Line:
    cluster = view.cluster
    load = cluster.apps.loads.get(reading.name) or AppLoad()
    cells: dict[str, Cell] = {
        "name": line(clip_middle(clean_text(reading.name), grid.columns[0].width)),
        "state": _describe_state(view, reading),
    }
    if grid.columns[-1].key == _SPARKLINE.key:
        axis = choose_axis(cluster.apps, cluster.t, grid.columns[-1].width)
        cells["sparkline"] = draw_app_sparkline(load.intervals, axis)
    if reading.condition is Condition.NOT_MEASURED:
        return _merge_figures(grid).build_row(cells)
    rates = measure_rates(load, cluster.t)
    cells["qps"] = (format_rate(rates.successes), "t")
    cells["errors"] = (format_rate(rates.errors), "warn" if rates.errors else "dim")
    return grid.build_row(cells)


def _describe_state(view: View, reading: AppReading) -> Span:
    text = reading.condition.value
    if reading.condition is Condition.DOWN:
        down_s = measure_downtime(view.cluster, view.impact, reading.name)
        text += f" {format_outage(down_s)}"
    return (text, _TONE_BY_CONDITION[reading.condition])


class Apps(Pane):
    """Lists the SQL apps, worst first, or says why they are not measured. Only the visible rows are drawn."""

    number = 6
    title = "Apps"

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._readings: list[AppReading] = []
        self._listed: list[AppReading] = []  # Those that match the filter.
        self._first_app_row = 0
        self._calm_state: object = None

    def watch_view(self) -> None:
        """While all is well, redraw only for a new app or reason, or once the rates cover a new period."""
        view = self.view
        previous_state = self._calm_state
        self._calm_state = None
        if not (view.needs_attention or view.playback or view.cluster.apps.has_unserved):
            period = view.cluster.t // CALM_PERIOD_S
            self._calm_state = (period, list_app_names(view.cluster), explain_unmeasured(view))
        if self._calm_state is None or self._calm_state != previous_state:
            super().watch_view()

    def rebuild(self) -> None:
        if self.size.height:
            self._readings = list_readings(self.view)
            super().rebuild()

    def build_rows(self, columns: int) -> list[Row]:
        self._listed = [each for each in self._readings if is_match(self.filter_text, f"{each.name} {each.condition}")]
        text, style = self._build_notice()
        rows = [Row(line((part, style))) for part in wrap(text, columns) if part]
        if not self._listed:
            return rows
        grid = _build_grid(self._readings, columns)
        if self.body_height >= MIN_PINNED_HEIGHT:
            rows.append(Row(grid.build_header()))
        self._first_app_row = len(rows)
        return rows + [Row(draw=partial(_draw_app, self.view, reading, grid)) for reading in self._listed]

    def _build_notice(self) -> Span:
        if reason := explain_unmeasured(self.view):
            return (f"{Condition.NOT_MEASURED}: {reason}", _TONE_BY_CONDITION[Condition.NOT_MEASURED])
        if not self._readings:
            return (NO_APPS, "dim")
        return ("" if self._listed or self.collapsed else NO_MATCH, "dim")

    def build_status(self) -> Line:
        return count_conditions(self._readings, self.body_width - TITLE_WIDTH - count_cells(self.filter_text))

    def build_footer(self) -> Line:
        """Summarize the apps above and below the visible rows."""
        visible = self.list_visible_indexes()
        hidden = [each for index, each in enumerate(self._listed, self._first_app_row) if index not in visible]
        if not hidden:
            return EMPTY_LINE
        head = line((f"{len(hidden)} more: ", "dim"))
        condition, *others = {each.condition for each in hidden}
        if others:
            return (*head, *count_conditions(hidden, self.body_width - 2 - measure_width(head)))
        is_quantified = len(hidden) > 1 and condition is not Condition.NOT_MEASURED
        return line(*head, (f"all {condition}" if is_quantified else condition.value, _TONE_BY_CONDITION[condition]))

    def build_summary(self) -> list[Line]:
        if notice := line(self._build_notice()):
            return [notice]
        worst = self._readings[0]
        name = clip_middle(clean_text(worst.name), MAX_SUMMARY_NAME_WIDTH)
        state = line(f"{name} ", _describe_state(self.view, worst))
        if len(self._readings) > 1:
            is_healthy = worst.condition in (Condition.SERVED, Condition.IDLE)
            return [count_conditions(self._readings, self.summary_width), EMPTY_LINE if is_healthy else state]
        if worst.condition is Condition.NOT_MEASURED:
            return [state]
        rates = measure_rates(self.view.cluster.apps.loads[worst.name], self.view.cluster.t)
        return [state, line(f"{format_rate(rates.successes)} QPS"), line(f"{format_rate(rates.errors)} errors/s")]
