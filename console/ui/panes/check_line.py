"""Draws the consistency check as a single line below the chart, aligned with its time axis."""

import sys
from collections.abc import Sequence
from itertools import dropwhile

from console.model import consistency
from console.model.consistency import CheckState, Verdict, format_counts, format_verdict
from console.ui.styled_text import Line, Span, join_parts, line, merge_spans
from console.ui.widgets.chart import AXIS_WIDTH
from console.ui.widgets.time_axis import TimeAxis
from console.util.structs import replace

# The (glyph, style, label) for each cell state other than success, most severe first.
LOOK_BY_CELL = {
    consistency.EVIDENCE_CELL: ("!", "alarm", "violation"),
    consistency.UNKNOWN_CELL: ("?", "act", "unknown"),
    consistency.FAILED_CELL: ("x", "warn", "failed"),
    consistency.WAITING_CELL: ("─", "dim", "waiting"),
    consistency.IDLE_CELL: (" ", "t", ""),
}
DONE_LOOK = ("▪", "area", "done")
_MEANING_BY_CELL = {consistency.FAILED_CELL: "request failed", consistency.UNKNOWN_CELL: "outcome unknown"}
# The check splits its own regions, so its first requests fail on stale routes even in a healthy cluster.
WARM_UP_S = 1.0


def draw_check_line(check: CheckState, axis: TimeAxis) -> Line:
    """Merge the results of all clients into one line."""
    lanes = _skip_warm_up(check).draw_lanes(axis.began, axis.step_s, axis.columns)
    columns = zip(*lanes, strict=True)
    return (("data".ljust(AXIS_WIDTH), "dim"), *merge_spans(map(_merge_cells, columns)))


def _skip_warm_up(check: CheckState) -> CheckState:
    """Drop the results recorded in the first `WARM_UP_S` seconds. Evidence of a violation is kept."""
    if check.recorded is None:
        return check
    warm_at = check.recorded[0] + WARM_UP_S
    return replace(check, ticks=tuple(dropwhile(lambda tick: tick.began < warm_at, check.ticks)))


def _merge_cells(column: Sequence[str]) -> Span:
    """Return the most severe cell across all clients."""
    active_cells = [cell for cell in column if cell != consistency.IDLE_CELL]
    if not active_cells:
        return (" ", "t")
    for cell, (glyph, style, _) in LOOK_BY_CELL.items():
        if cell in active_cells:
            return (glyph, style)
    glyph, style, _ = DONE_LOOK
    return (glyph, style)


def describe_check(check: CheckState, columns: int) -> list[Line]:
    """Return the check's current verdict, followed by any caveats, the legend and a key hint."""
    analysis = check.analysis
    counts = format_counts(analysis)
    if len(counts) > columns:
        counts = f"data: {format_verdict(analysis)}"
    if analysis.verdict is Verdict.VIOLATED:
        verdict = line((counts, "bad"))
    elif analysis.checked or not check.is_running:
        verdict = line((counts, "t" if analysis.verdict is Verdict.VALID else "warn"))
    else:
        verdict = line(("starting the check", "dim"))
    caveat = check.error
    if not caveat and check.is_running:
        caveat = check.describe_uncovered()
    stale = "stale reads" if check.stale_reads and check.is_running else ""
    keys = line(("C", "key"), (" details", "dim"))
    return [verdict, line((caveat, "warn")), line((stale, "warn")), draw_check_legend(check), keys]


def draw_check_legend(check: CheckState) -> Line:
    """Return a legend for the glyphs of unsuccessful requests, or an empty line if none is shown.

    Without a legend, they could be mistaken for data loss.
    """
    cells = "".join(lane for tick in _skip_warm_up(check).ticks for lane in tick.lanes)
    entries = []
    for cell, meaning in _MEANING_BY_CELL.items():
        if cell in cells:
            glyph, style, _ = LOOK_BY_CELL[cell]
            entries.append(line((glyph, style), (f" {meaning}", "dim")))
    return join_parts(entries, sys.maxsize)
