"""Shows an experiment's plan before it runs, live metrics while it runs, and the result afterward."""

from __future__ import annotations

from collections.abc import Sequence
from itertools import zip_longest

from console.model.run_behaviour import format_number
from console.model.run_values import RunEvent
from console.model.view import ExperimentEntry, ExperimentRun, Gauge
from console.ui.formatting import format_clock, format_clock_tenths
from console.ui.styled_text import EMPTY_LINE, Line, line, measure_width, pad, wrap
from console.ui.table import Cell, Column, fit_column, fit_grid
from console.ui.widgets.listing import Listing, Row
from console.util.formatting import compact_units, pluralize

STATUS_TONES = {"HYPOTHESIS_CONFIRMED": "ok", "HYPOTHESIS_REJECTED": "warn", "EXPERIMENT_FAILED": "bad"}
LABEL_WIDTH = 12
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
_FINAL_MARKS = {True: ("PASS", "ok"), False: ("FAIL", "bad"), None: ("?   ", "warn")}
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
        if run is None or not run.running or run.phase_ends is None or run.phase_ends < self._now:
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
        lines = _build_progress(self.run, columns) if self.run is not None else _build_preview(self.entry, columns)
        return [Row(one) for one in lines]


def _build_preview(entry: ExperimentEntry, columns: int) -> list[Line]:
    fields = [("hypothesis", entry.hypothesis), *(("method", m) for m in entry.method)]
    limits = f"{pluralize(entry.targets, 'target')}, {entry.duration_s:g}s, then automatic revert"
    fields += [("limits", limits), *(("criteria", compact_units(c)) for c in entry.criteria)] + [
        ("abort if", compact_units(a)) for a in entry.abort_if
    ]
    return [row for label, text in fields for row in _build_labelled_lines(label, text, columns)]


def _build_labelled_lines(label: str, text: str, columns: int) -> list[Line]:
    parts = wrap(text, columns - LABEL_WIDTH)
    return [line(*pad(line((label if n == 0 else "", "head")), LABEL_WIDTH), (p, "t")) for n, p in enumerate(parts)]


def _build_progress(run: ExperimentRun, columns: int) -> list[Line]:
    """Return the run's status and gauges, followed by its steps."""
    rows = _build_result(run, columns) if run.status else [line((_PHASE_MESSAGES.get(run.phase, run.phase), "act"))]
    criteria_width = columns - GAUGES_WIDTH - 2
    gauges = _build_gauges(run.gauges, min(columns, GAUGES_WIDTH))
    if gauges and criteria_width >= MIN_CRITERIA_WIDTH:
        pairs = zip_longest(gauges, _build_analyses(run, run.verdicts, criteria_width), fillvalue=EMPTY_LINE)
        rows += [line(*pad(left, GAUGES_WIDTH + 2), *right) for left, right in pairs]
    else:
        rows += [*_build_analyses(run, run.verdicts, columns), *gauges]
    rows += [EMPTY_LINE, *_build_analyses(run, run.gates, columns), EMPTY_LINE]
    for t, what, detail in run.steps:
        label = _STEP_WORDS.get(what) or RunEvent.find_label(what)
        head = line((f"{format_clock_tenths(t)} ", "dim"), *pad(line((label, "act")), 15))
        parts = wrap(detail, columns - measure_width(head)) or [""]
        rows += [
            line(*(head if n == 0 else pad(EMPTY_LINE, measure_width(head))), (p, "t")) for n, p in enumerate(parts)
        ]
    if run.report:
        rows += [line((p, "dim")) for p in wrap(f"report: {run.report}", columns)]
    return rows


def _build_analyses(run: ExperimentRun, evaluated: Sequence[tuple[str, str, bool | None]], columns: int) -> list[Line]:
    """Return the lines for criteria or gates. While the run is in progress, their verdicts are provisional."""
    words = _FINAL_MARKS if run.status else _INTERIM_MARKS
    return [
        one for name, measured, passed in evaluated for one in _build_analysis(*words[passed], name, measured, columns)
    ]


def _build_gauges(gauges: tuple[Gauge, ...], columns: int) -> list[Line]:
    """Return a table with the baseline, live value and delta of each metric."""
    if not gauges:
        return []
    table = fit_grid((fit_column(GAUGE_COLUMNS[0], [g.name for g in gauges], 24), *GAUGE_COLUMNS[1:]), columns)
    return [table.build_header(), *(table.build_row(_build_gauge(g)) for g in gauges)]


def _build_gauge(gauge: Gauge) -> dict[str, Cell]:
    tone = {True: "ok", False: "bad", None: "strong"}[gauge.kept]
    return {
        "name": (gauge.name, "head"),
        "baseline": (_format_figure(gauge.baseline), "t"),
        "live": (_format_figure(gauge.live), tone),
        "delta": (_format_figure(gauge.delta, signed=True), "dim" if gauge.delta in (None, 0) else "t"),
        "unit": (gauge.unit, "dim"),
        "limit": (gauge.limit, "dim"),
    }


def _format_figure(value: float | None, signed: bool = False) -> str:
    if value is None:
        return "—"
    return "0" if round(value, 2) == 0 else format_number(value, signed)


def _build_result(run: ExperimentRun, columns: int) -> list[Line]:
    head = line((run.status, STATUS_TONES.get(run.status, "t")), (f"  rollback {run.rollback}", "dim"))
    outage = [line((p, "warn")) for p in wrap(run.outage, columns) if p]
    return [head, *outage, *(line((p, "t")) for p in wrap(run.why, columns))]


def _build_analysis(word: str, tone: str, name: str, measured: str, columns: int) -> list[Line]:
    head = line((f"{word} ", tone), (f"{name}  ", "strong"))
    parts = wrap(measured, max(10, columns - measure_width(head))) or [""]
    return [line(*(head if n == 0 else pad(EMPTY_LINE, measure_width(head))), (p, "dim")) for n, p in enumerate(parts)]
