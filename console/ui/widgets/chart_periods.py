"""Draws client impact periods on a chart, as shaded areas and as bands on the time axis."""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from console.model.impact_periods import ImpactPeriod, ImpactType
from console.ui.styled_text import Span

from .time_axis import TimeAxis


class PeriodStyle(NamedTuple):
    """The fill and label color for a type of impact period."""

    fill: Span
    tone: str


# These impact types shade the area between the curve and the baseline.
AREA_STYLES = {
    ImpactType.STALLED: PeriodStyle(("▒", "area-zero"), "bad"),
    ImpactType.DEGRADED: PeriodStyle(("░", "warn"), "warn"),
    ImpactType.NO_TRAFFIC: PeriodStyle(("░", "dim"), "warn"),
}
# These impact types do not affect the curve, so they are drawn as a band on the time axis. Later types are drawn on
# top.
BAND_STYLES = {
    ImpactType.HIGH_LATENCY: PeriodStyle(("━", "warn"), "warn"),
    ImpactType.FAILING: PeriodStyle(("▀", "warn"), "warn"),
    ImpactType.BLOCKED: PeriodStyle(("▀", "bad"), "bad"),
}


def find_columns(period: ImpactPeriod, axis: TimeAxis) -> range:
    """Return the visible columns of a period. Even a very short period gets one column."""
    if period.began > axis.ended:
        return range(0)
    first = axis.find_column(period.began + axis.step_s / 2)
    last = max(first, axis.find_column(period.ended - axis.step_s / 2))
    return range(max(0, first), last + 1)


def map_drops(periods: Iterable[ImpactPeriod], axis: TimeAxis) -> dict[int, ImpactPeriod]:
    """Return the period of each column with a throughput drop. A stall takes precedence where periods overlap."""
    drops = [period for period in periods if period.type in AREA_STYLES]
    drops.sort(key=lambda period: period.type is ImpactType.STALLED)
    period_by_column = {}
    for period in drops:
        for column in find_columns(period, axis):
            period_by_column[column] = period
    return period_by_column


def draw_band(axis_row: Sequence[Span], periods: Sequence[ImpactPeriod], axis: TimeAxis) -> list[Span]:
    """Return the cells of the time axis with a band for errors, blocked transactions and high latency.

    A hung request has a band too, because it need not lower the throughput.
    """
    row = list(axis_row)
    for period in periods:
        if period.has_hung:
            for column in find_columns(period, axis):
                row[column] = BAND_STYLES[ImpactType.HIGH_LATENCY].fill
    banded = []
    for impact_type in BAND_STYLES:
        banded += [period for period in periods if period.type is impact_type]
    for period in banded:
        for column in find_columns(period, axis):
            row[column] = BAND_STYLES[period.type].fill
    return _remove_cut_ticks(row, axis_row)


def _remove_cut_ticks(row: list[Span], axis_row: Sequence[Span]) -> list[Span]:
    """Remove the remains of tick labels that the band partially covers."""
    for start, (glyph, tick_style) in enumerate(axis_row):
        if glyph != "┴":
            continue
        stop = start  # The label extends for as long as the style stays the same.
        while stop < len(axis_row) and axis_row[stop][1] == tick_style:
            stop += 1
        if row[start:stop] == axis_row[start:stop]:
            continue
        for column in range(start, stop):
            if row[column] == axis_row[column]:
                row[column] = ("─", "faint")
    return row
