"""Test the throughput chart: scaling, scrolling, impact shading and event marks.

One column is one second, so `[3_000.0] * 50 + [0.0] * 20` is 50s at 3,000 ops/s followed by a 20s stall.
In the chart, ▒ shades a stall, ░ shades a slowdown, and ▀ is a band on the time axis.
"""

import re

import pytest
from hypothesis import given
from hypothesis import strategies as st

from console.model.clients.workload import TrafficSample, Workload
from console.model.cluster import Cluster
from console.model.consistency import CELLS_PER_TICK, CheckState, CheckTick
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.incidents.incident import Incident
from console.model.view import ChartMark
from console.monitor.impact.measurement import ImpactLog
from console.ui.panes.check_line import draw_check_legend, draw_check_line
from console.ui.styled_text import get_plain_text, measure_width
from console.ui.terminal.plain_characters import make_plain
from console.ui.widgets.chart import AXIS_WIDTH, average_by_column, draw_chart, draw_latencies
from console.ui.widgets.chart_marks import MAX_SHIFT_COLUMNS, draw_mark
from console.ui.widgets.time_axis import TimeAxis, fit_time_axis, scroll_time_axis
from console.util.structs import replace
from tests.support.builders import build_traffic
from tests.support.impact import measure_impact

WIDTH = 100


def build_intervals(values: list[float], start: int = 0) -> tuple[TrafficSample, ...]:
    return tuple(build_traffic(t=start + n + 1.0, ops=v, mean_us=800.0, p99_us=3000) for n, v in enumerate(values))


def draw_lines(intervals, *, now=None, width=WIDTH, rows=8, marks=(), incidents=(), by_stores=False, periods=()):
    now = intervals[-1].t if now is None else now
    cluster = Cluster(t=now, workload=Workload(intervals, by_stores=by_stores))
    impact = ImpactLog().update(cluster, incidents)
    axis = scroll_time_axis(intervals, marks, now, width)
    return draw_chart(impact.shown, (*impact.periods, *periods), marks, axis, rows=rows)


def draw_rows(values: list[float], **options) -> list[str]:
    """Draw one ops/s value per second and column. Return the rows from the top: markers, plot, time axis."""
    return [get_plain_text(row) for row in draw_lines(build_intervals(values), **options)]


@pytest.mark.parametrize("rows", [4, 5, 8, 11, 20])
def test_a_steady_load_is_a_flat_line_with_headroom(rows: int) -> None:
    *area, _ = draw_rows([2_950.0, 3_050.0] * 50, rows=rows)
    baseline = area.index("  3k ┤" + "─" * WIDTH)
    assert {row[AXIS_WIDTH:] for row in area[:baseline]} == {" " * WIDTH}
    assert {row[AXIS_WIDTH:] for row in area[baseline + 1 :]} == {" " * WIDTH}


@pytest.mark.parametrize("seconds", [45, 100, 117, 130])
def test_the_window_scrolls_without_rescaling(seconds: int) -> None:
    *area, axis = draw_rows([3_000.0] * 32 + [0.0] * 8 + [3_000.0] * (seconds - 40))
    baseline_row = area[2]  # below the marker row and one row of headroom
    assert baseline_row.count("▒") == 8
    assert baseline_row.index("▒") == axis.index("┴00:30") + 2  # The stall begins at 00:32.
    assert axis.index("┴01:00") - axis.index("┴00:30") == 30


def test_a_summary_shows_the_whole_session() -> None:
    axis = fit_time_axis(build_intervals([3_000.0] * 600), ((603.0, ChartMark.RECOVERED),), WIDTH)
    assert axis.began == 0
    assert axis.ended == 603


def test_stall_is_shaded_and_labeled_with_duration() -> None:
    _, _, *area, _ = draw_rows([3_000.0] * 50 + [0.0] * 20 + [3_000.0] * 30)
    assert area[0][AXIS_WIDTH:] == "─" * 49 + "╮" + "▒" * 20 + "╭" + "─" * 29
    assert sum("▒ stalled 20s ▒" in row for row in area) == 1


def test_a_clipped_catch_up_is_marked_with_its_peak() -> None:
    """The burst in which clients make up for a stall does not rescale the chart."""
    _, headroom, *_ = draw_rows([3_000.0] * 70 + [0.0] * 20 + [6_000.0] * 10)
    assert headroom[AXIS_WIDTH:] == "peak 6k ".rjust(90) + "↑" * 10


def test_normal_traffic_fits_after_the_baseline_adapted_to_throttling() -> None:
    _, top, *_ = draw_rows([31.0] * 60 + [10.0] * 200 + [31.0] * 10)
    assert top == "  30 ┤" + " " * 90 + "╭" + "─" * 9  # 31 ops/s rounds to the top row, and is not clipped.


def test_app_availability_does_not_set_the_scale_of_its_probe_rate() -> None:
    """An app's stall has its baseline in percent (100), but its chart shows probes per second (4)."""
    intervals = build_intervals([4.0] * 50 + [0.0] * 20 + [4.0] * 30)
    stall = ImpactPeriod(ImpactType.STALLED, Source.APPLICATION, began=50.0, ended=70.0, baseline_ops=100.0)
    measured = measure_impact(Cluster(t=100.0, workload=Workload(intervals)), ()).shown
    app = replace(measured, source=Source.APPLICATION, periods=(stall,))
    _, top, *_ = draw_chart(app, app.periods, (), fit_time_axis(intervals, (), WIDTH), rows=5)

    assert get_plain_text(top).startswith("   4 ┤───")


def test_every_glyph_has_an_ascii_form() -> None:
    values = [3_000.0] * 50 + [0.0, 0.0, 3_000.0, 1_000.0, 3_000.0, 5.0, 9_000.0] + [3_000.0] * 9
    marks = [(10.0 + n, mark) for n, mark in enumerate(ChartMark)]
    assert "?" not in make_plain("".join(draw_rows(values, marks=marks)))  # "?" stands for an unmapped glyph.


def test_a_long_fault_does_not_become_the_baseline_rate() -> None:
    incident = Incident("i1", began=30.0, opened=31.0, findings=())
    _, _, *area, _ = draw_rows([3_000.0] * 30 + [1_500.0] * 300, incidents=(incident,))
    assert area[0].startswith("  3k ┤░░░")
    assert any("slowed 300s" in row for row in area)


def test_dip_without_incident_is_not_shaded() -> None:
    assert "░" not in "".join(draw_rows([3_000.0] * 30 + [1_800.0] * 5 + [3_000.0] * 5))


def test_a_new_load_has_its_own_baseline_rate() -> None:
    intervals = (*build_intervals([3_000.0] * 60), *build_intervals([200.0] * 10, start=80))
    _, _, *area, axis = (get_plain_text(row) for row in draw_lines(intervals))
    assert area[0].startswith("  3k ┤───"), "the earlier load is still visible"
    assert "░" not in "".join(area)
    assert "╌" in axis, "no data is not zero"


def test_store_counters_show_no_loss() -> None:
    """Server-side counters prove a stall only with a scrape of all stores, which these samples lack."""
    assert "▒" not in "".join(draw_rows([3_000.0] * 50 + [0.0] * 20, by_stores=True))


def test_tiny_nonzero_rate_is_visible() -> None:
    assert draw_rows([10_000.0] * 70 + [2.0] * 30)[-2].endswith("▁")


def test_marks_are_drawn_above_plot_area() -> None:
    mark_row, *area, _ = draw_rows([10_000.0] * 100, marks=((60.1, "fault"), (60.3, "detected"), (90.0, "reverted")))
    assert "fault ◆▲ detected" in mark_row
    assert "reverted" in mark_row
    assert area == draw_rows([10_000.0] * 100)[1:-1]


def test_short_chart_draws_marks() -> None:
    assert "fault ◆▲ detected" in draw_rows([10_000.0] * 100, rows=4, marks=((60.1, "fault"), (60.3, "detected")))[0]


def test_a_recovery_is_marked_only_if_the_view_has_the_mark() -> None:
    values = [3_000.0] * 30 + [0.0] * 20 + [3_000.0] * 50
    assert "recovered" not in "".join(draw_rows(values))

    marks = ((40.0, ChartMark.CLUSTER_RECOVERED), (70.0, ChartMark.RECOVERED))
    mark_row = draw_rows(values, marks=marks)[0][AXIS_WIDTH:]
    assert mark_row.index("■ cluster recovered") == 40
    assert mark_row.index("✓ recovered") == 70


def test_short_chart_abbreviates_cluster_recovery_label() -> None:
    marks = ((5.0, ChartMark.CLUSTER_RECOVERED), (20.0, ChartMark.RECOVERED))
    assert "■ cluster up   ✓ recovered" in draw_rows([3_000.0] * 100, rows=3, marks=marks)[0]


def test_a_stall_is_red_and_a_slowdown_is_amber() -> None:
    lines = draw_lines(
        build_intervals([3_000.0] * 30 + [0.0] * 20 + [1_200.0] * 20 + [3_000.0] * 30),
        incidents=(Incident("i1", began=30.0, opened=31.0, findings=()),),
    )
    labels = {(text.strip(), style) for row in lines for text, style in row if "ed" in text}
    assert labels == {("stalled 20s", "chip-bad"), ("slowed 20s", "chip-warn")}


def test_errors_and_blocked_transactions_are_a_band_on_the_axis() -> None:
    blocked = ImpactPeriod(ImpactType.BLOCKED, Source.PROBES, began=20.0, ended=31.0)
    errors = ImpactPeriod(ImpactType.FAILING, Source.CLIENT, began=62.0, ended=80.0, errors=12)
    *_, above, axis = (row[AXIS_WIDTH:] for row in draw_rows([3_000.0] * 100, periods=(blocked, errors)))

    assert axis[20:33] == "▀" * 11 + "──"
    assert above.index("↓ txns blocked 11s") == 20
    assert axis[60:80] == "──▀▀▀ 12 errors ▀▀▀▀"


def test_labels_of_overlapping_bands_point_at_their_visible_parts() -> None:
    blocked = ImpactPeriod(ImpactType.BLOCKED, Source.PROBES, began=40.0, ended=51.0)
    errors = ImpactPeriod(ImpactType.FAILING, Source.CLIENT, began=41.0, ended=58.0, errors=15)
    *_, upper, lower, _ = (row[AXIS_WIDTH:] for row in draw_rows([3_000.0] * 100, periods=(blocked, errors)))
    assert lower.index("↓ txns blocked 11s") == 40
    assert upper.index("↓ 15 errors") == 51  # The blocked band covers the error band until 51s.


@pytest.mark.thorough
@given(st.lists(st.floats(0, 100), min_size=len(ChartMark), max_size=len(ChartMark), unique=True))
def test_marks_keep_their_order_and_labels_touch_their_glyphs(times: list[float]) -> None:
    marks = sorted(zip(times, ChartMark, strict=True))
    first, second, *_ = (row[AXIS_WIDTH:] for row in draw_rows([3_000.0] * 100, marks=marks))
    columns = [first.index(draw_mark(mark)[0]) for _, mark in marks]

    assert columns == sorted(columns)
    for (t, mark), column in zip(marks, columns, strict=True):
        assert abs(column - min(int(t), WIDTH - 1)) <= MAX_SHIFT_COLUMNS  # Crowded marks move aside.
        for row in (first, second):
            for label in re.finditer(rf"(?<!cluster ){mark.label}", row):
                assert column in (label.start() - 2, label.end() + 1)  # one space before or after the label


def test_second_series_is_drawn_only_near_its_points() -> None:
    intervals = build_intervals([100.0] * 100)
    points = [(50.0, 4.0), (55.0, 8.0)]  # (time, latency)
    lines = draw_latencies(intervals, points, fit_time_axis(intervals, (), WIDTH), rows=12)

    def list_series_rows(second: int) -> list[int]:
        return [y for y, line in enumerate(lines) if get_plain_text(line)[AXIS_WIDTH + second] == "━"]

    assert list_series_rows(second=60)[0] < list_series_rows(second=52)[0]  # Row 0 is at the top.
    assert list_series_rows(second=80) == []  # A point is extended for at most 12s.


@pytest.mark.thorough
@given(
    values=st.lists(st.floats(0, 1e7), min_size=1, max_size=200),
    now=st.floats(0, 250),
    width=st.integers(14, 160),
    rows=st.integers(0, 30),
    marks=st.lists(st.tuples(st.floats(-10, 260), st.sampled_from(("fault", "detected", "other")))),
)
def test_every_line_has_requested_width(values, now, width, rows, marks) -> None:
    for row in draw_lines(build_intervals(values), now=now, width=width, rows=rows, marks=marks):
        assert measure_width(row) == AXIS_WIDTH + width


@pytest.mark.thorough
@given(st.lists(st.floats(1, 1e6), min_size=1, max_size=100), st.integers(1, 80))
def test_column_average_stays_within_sample_range(values: list[float], columns: int) -> None:
    intervals = build_intervals(values)
    for value in average_by_column(intervals, fit_time_axis(intervals, (), columns)):
        assert min(values) * 0.999 <= value <= max(values) * 1.001


def test_stall_labels_do_not_overlap() -> None:
    short_stall = [0] * 2 + [100] * 7
    rows = draw_rows([100] * 60 + short_stall * 6 + [100] * 6)
    labels = re.findall(r"[a-z0-9][a-z0-9 ]*", "\n".join(row[AXIS_WIDTH:] for row in rows[:-1]))
    assert labels
    assert {label.strip() for label in labels} == {"stalled 2s", "2s"}  # full and short forms, but no fragments


@pytest.mark.parametrize(("cells", "glyph"), [("rww", "▪"), ("rwx", "x"), ("x  ", "x"), ("r-w", "─"), ("rr?", "?")])
def test_the_data_line_shows_the_worst_result_of_the_clients(cells: str, glyph: str) -> None:
    """Each cell is one client: `r` read, `w` wrote, `x` failed, `-` is waiting, and `?` has an unknown outcome."""
    tick = CheckTick(began=0.0, ended=1.0, lanes=tuple(cell * CELLS_PER_TICK for cell in cells))
    drawn = draw_check_line(CheckState("a", ticks=(tick,)), TimeAxis(began=0.0, ended=1.0, columns=1))
    assert get_plain_text(drawn)[AXIS_WIDTH:] == glyph


@pytest.mark.parametrize(("cells", "drawn", "has_legend"), [("xww", " ▪▪", False), ("xwx", " ▪x", True)])
def test_the_data_line_leaves_out_the_warm_up(cells: str, drawn: str, has_legend: bool) -> None:
    """Each cell is one second. The first is hidden, because the check's own region splits fail its requests."""
    ticks = tuple(CheckTick(n, n + 1.0, (cell * CELLS_PER_TICK,)) for n, cell in enumerate(cells))
    check = CheckState("a", ticks=ticks, not_done=4, recorded=(0.0, 3.0))
    assert get_plain_text(draw_check_line(check, TimeAxis(began=0.0, ended=3.0, columns=3)))[AXIS_WIDTH:] == drawn
    assert bool(draw_check_legend(check)) == has_legend


@pytest.mark.parametrize(
    ("cells", "legend"), [("rw", ""), ("r?", "? outcome unknown"), ("x?", "x request failed · ? outcome unknown")]
)
def test_the_legend_explains_each_unsuccessful_mark(cells: str, legend: str) -> None:
    check = CheckState(
        "a", ticks=(CheckTick(began=0.0, ended=1.0, lanes=tuple(cell * CELLS_PER_TICK for cell in cells)),)
    )
    assert get_plain_text(draw_check_legend(check)) == legend
