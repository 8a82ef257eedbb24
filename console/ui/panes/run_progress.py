"""Shows an experiment's plan before it runs, live metrics while it runs, and the result afterward."""

from collections.abc import Sequence
from itertools import zip_longest

from console.model.results.run_behaviour import format_number
from console.model.results.run_values import RunEvent
from console.model.view import ExperimentEntry, ExperimentRun, Gauge
from console.ui.formatting import format_clock, format_clock_tenths
from console.ui.results.result_lines import draw_result
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap, wrap_after
from console.ui.table import Cell, Column, fit_column, fit_grid
from console.ui.widgets.listing import Listing, Row
from console.util.formatting import compact_units, pluralize

STATUS_TONES = {"HYPOTHESIS_CONFIRMED": "ok", "HYPOTHESIS_REJECTED": "bad", "EXPERIMENT_FAILED": "warn"}
LABEL_WIDTH = 12
STEP_LABEL_WIDTH = 15
MIN_MEASUREMENT_WIDTH = 10
GAUGES_WIDTH = 74  # Width of the gauges when criteria are shown beside them.
MIN_CRITERIA_WIDTH = 36
GAUGE_COLUMNS = (
    Column("name", "", width=11, keep=100),
    Column("baseline", "BASELINE", width=9, keep=90, right=True),
    Column("live", "LIVE", width=9, keep=95, right=True),
    Column("delta", "DELTA", width=9, keep=85, right=True),
    Column("unit", "", width=5, keep=80),
    Column("limit", "STEADY STATE", width=12, keep=70),
)
_INTERIM_MARKS = {True: ("✓", "ok"), False: ("✗", "bad"), None: ("·", "dim")}
_STEP_WORDS: dict[str, str] = {RunEvent.REVERT_STARTED: "reverting", RunEvent.REVERT_FINISHED: "reverted"}
_PHASE_MESSAGES = {
    "": "starting",
    "baseline": "measuring the steady state",
    "fault": "fault active",
    "recovery": "reverted; waiting for recovery",
}


class RunProgress(Listing):
    """Shows the plan or progress of the selected experiment."""

    def __init__(self) -> None:
        super().__init__(id="course")
        self.entry: ExperimentEntry | None = None
        self.run: ExperimentRun | None = None
        self.needs_confirmation = False
        self._now = 0.0

    def show_experiment(
        self, entry: ExperimentEntry | None, run: ExperimentRun | None, now: float, *, needs_confirmation: bool = False
    ) -> None:
        """Show an experiment. `run` is ignored if it belongs to a different experiment."""
        is_own_run = run is not None and entry is not None and run.name == entry.name
        self.entry = entry
        self.run = run if is_own_run else None
        self.needs_confirmation = needs_confirmation
        self._now = now
        self.rebuild()

    def build_heading(self) -> Line:
        return line((self.entry.title if self.entry else "", "title"))

    def build_status(self) -> Line:
        """Return the time remaining in the current phase."""
        run = self.run
        if run is None or not run.running:
            return EMPTY_LINE
        if run.phase_ends is None or run.phase_ends < self._now:
            return EMPTY_LINE
        at_most = "at most " if run.phase == "recovery" else ""
        return line((f"{run.phase} ", "act"), (f"{at_most}{format_clock(run.phase_ends - self._now)} left", "strong"))

    def build_footer(self) -> Line:
        if self.needs_confirmation:
            return line(("enter", "key"), (" run", "warn"))
        return EMPTY_LINE

    def build_rows(self, columns: int) -> list[Row]:
        if self.entry is None:
            return []
        lines = (
            _build_progress(self.run, columns, self.body_height)
            if self.run is not None
            else _build_preview(self.entry, columns)
        )
        return [Row(each) for each in lines]


def _build_preview(entry: ExperimentEntry, columns: int) -> list[Line]:
    limits = f"{pluralize(entry.targets, 'target')}, {entry.duration_s:g}s, then automatic revert"
    fields = [("hypothesis", entry.hypothesis)]
    fields += [("method", step) for step in entry.method]
    fields.append(("limits", limits))
    fields += [("criteria", compact_units(criterion)) for criterion in entry.criteria]
    fields += [("abort if", compact_units(condition)) for condition in entry.abort_if]

    lines: list[Line] = []
    for label, text in fields:
        lines += wrap_after(pad(line((label, "head")), LABEL_WIDTH), text, columns - LABEL_WIDTH)
    return lines


def _build_live_status(run: ExperimentRun, columns: int) -> list[Line]:
    rows = [line((_PHASE_MESSAGES.get(run.phase, run.phase), "act"))]
    criteria_width = columns - GAUGES_WIDTH - 2
    gauges = _build_gauges(run.gauges, min(columns, GAUGES_WIDTH))
    if gauges and criteria_width >= MIN_CRITERIA_WIDTH:
        pairs = zip_longest(gauges, _build_analyses(run.verdicts, criteria_width), fillvalue=EMPTY_LINE)
        rows += [line(*pad(left, GAUGES_WIDTH + 2), *right) for left, right in pairs]
    else:
        rows += [*_build_analyses(run.verdicts, columns), *gauges]
    return [*rows, EMPTY_LINE, *_build_analyses(run.gates, columns)]


def _build_progress(run: ExperimentRun, columns: int, height: int) -> list[Line]:
    """Return the run's live status or its result, followed by its steps."""
    rows = _build_live_status(run, columns) if run.result is None else draw_result(run.result, columns, height)
    rows.append(EMPTY_LINE)

    for elapsed_s, event, detail in run.steps:
        label = _STEP_WORDS.get(event) or RunEvent.find_label(event)
        head = line((f"{format_clock_tenths(elapsed_s)} ", "dim"), *pad(line((label, "act")), STEP_LABEL_WIDTH))
        rows += wrap_after(head, detail, columns - measure_width(head))
    if run.report:
        rows += [line((part, "dim")) for part in wrap(f"report: {run.report}", columns)]
    return rows


def _build_analyses(evaluated: Sequence[tuple[str, str, bool | None]], columns: int) -> list[Line]:
    """Return the lines for an experiment's criteria, or for its gates, which are the conditions for a valid run.

    Their verdicts are provisional.
    """
    lines: list[Line] = []
    name_width = min(columns // 3, max((len(name) for name, _, _ in evaluated), default=0))
    for name, measured, passed in evaluated:
        mark, tone = _INTERIM_MARKS[passed]
        head = line((f"{mark} ", tone), (f"{name:<{name_width}}  ", "strong"))
        lines += wrap_after(head, measured, max(MIN_MEASUREMENT_WIDTH, columns - measure_width(head)), "dim")
    return lines


def _build_gauges(gauges: tuple[Gauge, ...], columns: int) -> list[Line]:
    """Return a table with the baseline, live value and delta of each metric."""
    if not gauges:
        return []
    name_column, *other_columns = GAUGE_COLUMNS
    name_column = fit_column(name_column, [gauge.name for gauge in gauges], 24)
    table = fit_grid((name_column, *other_columns), columns)
    return [table.build_header(), *(table.build_row(_build_gauge(gauge)) for gauge in gauges)]


def _build_gauge(gauge: Gauge) -> dict[str, Cell]:
    tone = {True: "ok", False: "bad", None: "strong"}[gauge.kept]
    return {
        "name": (gauge.name, "head"),
        "baseline": (_format_metric(gauge.baseline), "t"),
        "live": (_format_metric(gauge.live), tone),
        "delta": (_format_metric(gauge.delta, signed=True), "dim" if gauge.delta in (None, 0) else "t"),
        "unit": (gauge.unit, "dim"),
        "limit": (gauge.limit, "dim"),
    }


def _format_metric(value: float | None, signed: bool = False) -> str:
    if value is None:
        return "—"
    return "0" if round(value, 2) == 0 else format_number(value, signed)
