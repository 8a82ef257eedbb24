"""The consistency check screen, which shows each client's operations as a lane below the fault timeline."""

from itertools import groupby

from textual.app import ComposeResult

from console.model.consistency import CheckState, Operation, OperationOutcome, format_counts
from console.model.view import ChartMark, View
from console.ui.keys import Where, build_bindings
from console.ui.panes.check_line import DONE_LOOK, LOOK_BY_CELL
from console.ui.panes.throughput import ThroughputChart
from console.ui.styled_text import EMPTY_LINE, Line, clip, join_parts, line, pad, wrap
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Row, ViewListing
from console.util.private_text import hide_private

from .base import ConsoleScreen
from .kinds import PlayableScreen

LABEL_WIDTH = 10
SECONDS_PER_CELL = (0.25, 0.5, 1.0, 2.0, 5.0, 15.0, 60.0)
MAX_OWN_ZOOM = 2  # Automatic zoom stops at 1s per cell, after which the lanes scroll.
AXIS_STEP = 20  # Cells between axis labels.
MIN_CHART_SCREEN_ROWS = 36


def _label(text: str) -> Line:
    return pad(line((text, "dim")), LABEL_WIDTH)


def draw_lanes(view: View, check: CheckState, cell_s: float, columns: int) -> list[Line]:
    """Draw the time axis, faults, client lanes and legend. Times are in seconds, as in violation reports."""
    cells = columns - LABEL_WIDTH
    end = check.ticks[-1].ended if check.ticks else check.began
    if evidence := check.analysis.evidence:  # Stop scrolling so that the violation stays visible.
        two_thirds_past_start = evidence[0].began + cells * cell_s * 2 / 3
        just_past_end = max(op.ended for op in evidence) + 2 * cell_s
        end = min(end, max(two_thirds_past_start, just_past_end))

    # Cells are numbered from time 0, so their boundaries stay fixed as the lanes scroll. `first` is the leftmost one.
    first = int(max(check.began, end - cells * cell_s) // cell_s) + 1
    began = first * cell_s
    indent = -first % AXIS_STEP  # Cells until the next multiple of `AXIS_STEP`, which gets the first label.
    times = "".join(f"╷{(first + n) * cell_s:.0f}s".ljust(AXIS_STEP) for n in range(indent, cells - 6, AXIS_STEP))
    axis = line(*_label(""), ((" " * indent + times)[:cells], "dim"))

    rows = [axis, line(*_label("faults"), *_draw_faults(view, began, end, cell_s))]
    for client, lane in enumerate(check.draw_lanes(began, cell_s, cells)):
        looks = (LOOK_BY_CELL.get(cell, DONE_LOOK) for cell in lane)
        spans = [(glyph * len(list(run)), style) for (glyph, style, _), run in groupby(looks)]
        rows.append(line(*_label(f"client {client}"), *spans))

    legend = []
    for glyph, style, word in (DONE_LOOK, *LOOK_BY_CELL.values()):
        if word:
            legend.append(line((glyph, style), (f" {word}", "dim")))
    return [*rows, line(*_label(""), *join_parts(legend, cells, ("  ", "t")))]


def _draw_faults(view: View, began: float, end: float, cell_s: float) -> Line:
    """Draw a band for each period with an active fault, labeled with its injections."""
    row = EMPTY_LINE
    for since, until in _list_fault_periods(view, end):
        if until <= began:
            continue
        first = int((max(since, began) - began) / cell_s)
        last = int((until - began) / cell_s)
        width = last - first + 1
        injections = [i for i in view.injections if i.called is not None and since <= i.called <= until]
        names = ", ".join(f"{i.kind} on {i.component}" for i in injections) or "fault"
        band = pad(line((clip(f" {names}", width), "chip-act")), width, "chip-act")
        row = (*pad(row, first), *band)
    return row


def _list_fault_periods(view: View, end: float) -> list[tuple[float, float]]:
    """Return the start and end of each period with at least one active fault. An ongoing period ends at `end`."""
    marks = sorted(mark for mark in view.marks if mark[1] in (ChartMark.FAULT, ChartMark.REVERTED) and mark[0] <= end)
    periods = []
    active_count = 0
    since = 0.0
    for t, mark in marks:
        if mark == ChartMark.FAULT:
            if active_count == 0:
                since = t
            active_count += 1
        elif active_count > 0:
            active_count -= 1
            if active_count == 0:
                periods.append((since, t))
    if active_count > 0:
        periods.append((since, end))
    return periods


def draw_evidence(evidence: tuple[Operation, ...], columns: int) -> list[Line]:
    """Draw each operation as a bar from start to end. Only the order matters, so times are not to scale."""
    times = sorted({op.began for op in evidence} | {op.ended for op in evidence})
    texts = [_describe_operation(op) for op in evidence]
    # Cells between two consecutive times: up to 8, as long as the longest description still fits.
    step = max(1, min(8, (columns - LABEL_WIDTH - max(map(len, texts)) - 2) // len(times)))
    rows = []
    for op, text in zip(evidence, texts, strict=True):
        first = times.index(op.began) * step
        last = times.index(op.ended) * step
        style = "bad" if op.outcome is OperationOutcome.DONE else "act"
        bar = line(" " * first, ("├" + "─" * (last - first - 1) + "┤", style))
        rows.append(line(*_label(f"client {op.client}"), *pad(bar, (len(times) - 1) * step + 3), text))
    return rows


def _format_value(value: object) -> str:
    return "nothing" if value is None else str(value)


def _describe_operation(op: Operation) -> str:
    # Only a failed cas has `found`, the actual value. Any other cas shows its (expected, new) pair.
    value = op.found[0] if op.found else op.value
    if op.function == "cas" and not op.found and isinstance(value, list | tuple):
        value_text = " → ".join(map(_format_value, value))
    elif isinstance(value, list | tuple):
        value_text = f"{len(value)} elements"
    else:
        value_text = _format_value(value)
    outcome = {
        OperationOutcome.DONE: "",
        OperationOutcome.NOT_DONE: ", failed",
        OperationOutcome.UNKNOWN: ", unknown",
    }[op.outcome]
    description = f"{op.function} returned {value_text}" if op.found else f"{op.function} {value_text}"
    if op.node:
        description += f" at {op.node}"
    return f"{description}{outcome}, {op.began:.3f} to {op.ended:.3f}s"


class Lanes(ViewListing):
    """Shows the client lanes, followed by the evidence for any violation."""

    _chosen_zoom: int | None = None  # An index into `SECONDS_PER_CELL`.

    @property
    def zoom(self) -> int:
        """The zoom level chosen by the operator. Defaults to the finest level that shows the whole check."""
        check = self.view.cluster.consistency
        if self._chosen_zoom is not None:
            return self._chosen_zoom
        length_s = 0.0
        if check is not None and check.ticks:
            length_s = check.ticks[-1].ended - check.began
        cells = self.body_width - LABEL_WIDTH
        for level in range(MAX_OWN_ZOOM):
            if SECONDS_PER_CELL[level] * cells >= length_s:
                return level
        return MAX_OWN_ZOOM

    def change_zoom(self, steps: int) -> None:
        """Zoom out by `steps` levels, or in if `steps` is negative."""
        self._chosen_zoom = min(max(self.zoom + steps, 0), len(SECONDS_PER_CELL) - 1)
        self.rebuild()

    def build_heading(self) -> Line:
        return line(("Consistency", "title-focus"))

    def build_status(self) -> Line:
        return line((f"{SECONDS_PER_CELL[self.zoom]:g}s per cell", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        check = self.view.cluster.consistency
        if check is None:
            return [Row(line(("No consistency check has run.", "dim")))]
        analysis = check.analysis
        rows = [*draw_lanes(self.view, check, SECONDS_PER_CELL[self.zoom], columns), EMPTY_LINE]
        if analysis.evidence:
            rows += draw_evidence(analysis.evidence, columns)
        reason_style = "bad" if analysis.evidence else "t"
        rows += [line((part, reason_style)) for part in wrap(analysis.reason, columns) if part]
        if analysis.reason:
            rows.append(EMPTY_LINE)
        facts = (
            ("result", f"{format_counts(analysis)}; {check.not_done:,} failed"),
            ("writes", f"longest stall in any key range: {check.longest_gap_s:.1f}s"),
            ("error", check.error),
            ("history", hide_private(check.history) if self.view.is_presented else check.history),
        )
        for label, text in facts:
            for index, part in enumerate(wrap(text, columns - LABEL_WIDTH)):
                if part:
                    rows.append(line(*_label(label if index == 0 else ""), part))
        return [Row(row) for row in rows]


class ConsistencyScreen(PlayableScreen, inherit_bindings=False):
    """The consistency check screen (`C`), available once a check has started."""

    CSS_PATH = find_style_sheets("consistency")
    HAS_FILTER = False
    MAIN_LIST = Lanes
    BINDINGS = [
        *build_bindings(Where.DEMO),
        *build_bindings(Where.REPLAY),
        *build_bindings(Where.CHECK),
        *build_bindings(Where.SCREEN),
    ]

    def compose_body(self) -> ComposeResult:
        yield Lanes().data_bind(ConsoleScreen.view)
        yield ThroughputChart().data_bind(ConsoleScreen.view)

    def on_resize(self) -> None:  # type: ignore[override]
        self.query_one(ThroughputChart).display = self.app.size.height >= MIN_CHART_SCREEN_ROWS

    def list_places(self) -> tuple[Where, ...]:
        return (*self.list_playing_places(), Where.CHECK, Where.OVER, Where.SCREEN)

    def action_check(self) -> None:
        """Close the screen if a check is running, or else offer to start a new one."""
        check = self.view.cluster.consistency
        if check is not None and check.is_running:
            self.close()
        else:
            self.console.operator.control_check("start")

    def action_stop_check(self) -> None:
        self.console.operator.control_check("stop")

    def action_stale_reads(self) -> None:
        check = self.view.cluster.consistency
        self.console.operator.control_check("fresh" if check is not None and check.stale_reads else "stale")

    def action_scale(self, steps: int) -> None:
        self.query_one(Lanes).change_zoom(steps)
