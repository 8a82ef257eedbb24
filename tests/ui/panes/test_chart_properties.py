"""Test that the throughput chart is to scale, over seeded series and sizes.

A cell is a (glyph, style) pair. A level is a row number, counted upward from the time axis. A period of client impact
is drawn as a shaded area, or as a band on the time axis. Styles named "chip-*" have a colored background.
"""

from random import Random
from unittest import mock

import pytest

from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.view import ChartMark
from console.ui.styled_text import Span
from console.ui.widgets import chart
from console.ui.widgets.chart_periods import AREA_STYLES, BAND_STYLES
from console.ui.widgets.time_axis import fit_time_axis, scroll_time_axis
from tests.support.builders import build_traffic
from tests.support.impact import measure_impact

BLANK_CELL = (" ", "t")
FILLS = {style.fill for style in (*AREA_STYLES.values(), *BAND_STYLES.values())}


class RandomChart:
    """A noisy load that changes its rate, then drops and catches up, with random bands and markers."""

    def __init__(self, seed: int) -> None:
        random = Random(seed)
        self.seed = seed
        self.rows = random.choice((3, 4, 5, 7, 8, 10, 18))
        normal_ops = random.choice((30, 400, 3_000))
        rates = [normal_ops * random.choice((0.3, 1, 1, 3))] * 20 + [normal_ops] * 70
        drop_s = random.randint(2, 25)
        rates += [normal_ops * random.choice((0, 0, 0.4))] * drop_s
        self.burst_began = len(rates)
        rates += [normal_ops * 2.5] * random.choice((0, drop_s // 3))
        self.burst_ended = len(rates)
        rates += [normal_ops] * random.randint(1, 20)
        noisy_rates = [rate * random.uniform(0.9, 1.1) for rate in rates]
        samples = tuple(build_traffic(t=n + 1.0, ops=ops) for n, ops in enumerate(noisy_rates))

        now = samples[-1].t
        impact = measure_impact(Cluster(t=now, workload=Workload(samples)), ())
        assert impact.shown is not None
        self.measurement = impact.shown
        self.periods = list(impact.periods)
        for impact_type in BAND_STYLES:
            began = random.uniform(now - 55, now - 2)
            ended = min(now, began + random.uniform(1, 30))
            self.periods.append(ImpactPeriod(impact_type, Source.CLIENT, began, ended, errors=12))
        self.marks = [(random.uniform(now - 55, now), mark) for mark in ChartMark]
        columns = random.choice((30, 70, 110, 150))
        self.axis = random.choice((fit_time_axis(samples, (), columns), scroll_time_axis(samples, (), now, columns)))

    def draw(self, *, has_periods: bool = True, has_marks: bool = True) -> list[list[Span]]:
        """Return the rows of cells, including the y-axis."""
        periods = self.periods if has_periods else ()
        rows = []
        for line in chart.draw_chart(self.measurement, periods, self.marks if has_marks else (), self.axis, self.rows):
            rows.append([(glyph, style) for text, style in line for glyph in text])
        return rows

    def list_covered_cells(self) -> list[tuple[Span, Span]]:
        """Return (covered cell, label cell) for every cell that a label or marker changes."""
        with mock.patch.object(chart, "label_periods"), mock.patch.object(chart, "label_near"):
            unlabeled = self.draw(has_marks=False)
        changes = []
        for bare_row, row in zip(unlabeled, self.draw(), strict=True):
            changes += [(bare, cell) for bare, cell in zip(bare_row, row, strict=True) if bare != cell]
        return changes


@pytest.fixture(
    scope="module", params=[range(15), pytest.param(range(15, 120), marks=pytest.mark.thorough)], ids=["few", "many"]
)
def charts(request: pytest.FixtureRequest) -> list[RandomChart]:
    return [RandomChart(seed) for seed in request.param]


def read_ops_per_level(rows: list[list[Span]]) -> float:
    """Read the scale from the highest label on the y-axis."""
    labels = ["".join(glyph for glyph, _ in row[: chart.AXIS_WIDTH - 2]).strip() for row in reversed(rows)]
    level = max(level for level, label in enumerate(labels) if label)
    return float(labels[level].replace("k", "e3")) / level


def test_labels_cover_neither_the_curve_nor_the_axis(charts: list[RandomChart]) -> None:
    for case in charts:
        for covered, _ in case.list_covered_cells():
            assert covered in FILLS or covered == BLANK_CELL, case.seed


def test_label_backgrounds_do_not_extend_a_period(charts: list[RandomChart]) -> None:
    for case in charts:
        for covered, (_, style) in case.list_covered_cells():
            assert covered in FILLS or not style.startswith("chip"), case.seed


def test_band_length_matches_its_duration(charts: list[RandomChart]) -> None:
    """Only blocked transactions are red on the time axis, which is the last row."""
    for case in charts:
        (blocked,) = (period for period in case.periods if period.type is ImpactType.BLOCKED)
        red_columns = sum(style in ("bad", "chip-bad") for _, style in case.draw()[-1])
        assert red_columns == pytest.approx(blocked.seconds / case.axis.step_s, abs=1), case.seed


def test_curve_matches_the_y_axis_except_in_a_marked_burst(charts: list[RandomChart]) -> None:
    for case in charts:
        rows = case.draw(has_periods=False)
        ops_per_level = read_ops_per_level(rows)
        burst = range(case.axis.find_column(case.burst_began - 1), case.axis.find_column(case.burst_ended + 1) + 1)
        for column, ops in enumerate(chart.average_by_column(case.measurement.samples, case.axis)):
            if ops is None:
                continue
            cells = [row[chart.AXIS_WIDTH + column] for row in reversed(rows)]
            level = max(level for level, (_, style) in enumerate(cells) if style == "curve")

            if cells[level] == chart.CLIPPED_CELL:  # ↑ marks a rate above the top row.
                assert column in burst, case.seed
                assert ops > level * ops_per_level, case.seed
            elif cells[level] == chart.FLOOR_CELL:  # ▁ marks a rate that rounds to zero.
                assert ops < ops_per_level, case.seed
            else:
                label_rounding = 0.05 * level  # Axis labels have two significant digits.
                assert ops / ops_per_level == pytest.approx(level, abs=0.5 + label_rounding), case.seed
