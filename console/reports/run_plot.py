"""Draws SVG charts of a run: throughput over time, the fault period, the health level and event markers."""

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from xml.etree.ElementTree import Element, tostring

from console.model.impact_periods import ImpactType
from console.model.results.checklist import ScenarioChart
from console.model.results.run_facts import RunFacts
from console.model.results.run_values import RunEvent
from console.model.view import ChartMark

from .markup import OwnText
from .markup import build_element as tag

# Heights and y positions are in pixels from the top.
# Widths and x positions are percentages, so that text keeps its size on a narrow page.
_CHART_HEIGHT_PX = 290
_PLOT_TOP_PX = 54
_PLOT_BOTTOM_PX = 236
_PLOT_HEIGHT_PX = _PLOT_BOTTOM_PX - _PLOT_TOP_PX
_SCENARIO_TOP_PX = 34
_SCENARIO_BOTTOM_PX = 134
_MAX_BRIDGED_S = 1.0  # A longer time without samples is drawn as a gap.
LEVEL_COLOURS = {"GREEN": "#3fa34d", "YELLOW": "#e3b505", "ORANGE": "#e07020", "RED": "#c0392b", "BLIND": "#7f8c8d"}
_MARK_COLOURS: dict[str, str] = {
    RunEvent.INJECTED: "#d9480f",
    RunEvent.REVERT_STARTED: "#3b82c4",
    RunEvent.RECOVERED: "#2f9e44",
    RunEvent.ABORTED: "#9c5fd4",
}
# The label, color and baseline of each mark in a scenario's chart.
_LABEL_BY_MARK: dict[str, tuple[str, str, int]] = {
    ChartMark.CLUSTER_RECOVERED: ("cluster back", "#3b82c4", 30),
    ChartMark.RECOVERED: ("clients back", "#2f9e44", 45),
}
_CURVE_COLOUR = "#3b6fd4"
_GREY = "#7d8590"
# A centered label near an edge would be cut off. These are the x positions beyond which labels are moved inward.
_MIN_CENTERED_MARK_X = 10
_MAX_CENTERED_MARK_X = 85
_MAX_TICKS = 6
_SECONDS_PER_TICK = (1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1800, 3600)


def draw_plot(title: str, facts: RunFacts) -> str:
    """Return the chart as a standalone SVG document."""
    picture = tag(
        "svg",
        tag("rect", width=900, height=_CHART_HEIGHT_PX + 40, fill="#ffffff"),
        tag("text", title[:100], x=24, y=26, font_size=15),
        tag("svg", draw_chart(facts), x=24, y=36, width=852, height=_CHART_HEIGHT_PX),
        xmlns="http://www.w3.org/2000/svg",
        viewBox=f"0 0 900 {_CHART_HEIGHT_PX + 40}",
        font_family="sans-serif",
    )
    return tostring(picture, encoding="unicode") + "\n"


def draw_chart(facts: RunFacts) -> Element:
    """Return a chart that fills its parent's width. Runs stored without phases or events get only the curve."""
    series = facts.get("series", {})
    times = series.get("t", ())
    ops = series.get("ops", ())
    if len(times) < 2:
        return tag("svg", tag("text", "No data.", y=24, fill=_GREY), width="100%", height=40)
    duration_s = max(times[-1], 1)
    measured_ops = [value for value in ops if value is not None]
    max_ops = _round_up(max([*measured_ops, 1.0]))
    positions = [100 * t / duration_s for t in times]
    marks = []
    for mark in facts.get("timeline", ()):
        if mark["what"] in _MARK_COLOURS:
            position = min(100, max(0, 100 * mark["t"] / duration_s))
            marks.append((position, mark["what"]))

    phases = series.get("phase", ())
    return tag(
        "svg",
        *_draw_spans(positions, phases, {"fault": "#e07020"}, y=_PLOT_TOP_PX, height=_PLOT_HEIGHT_PX, opacity=0.12),
        *_draw_spans(positions, series.get("level", ()), LEVEL_COLOURS, y=_PLOT_BOTTOM_PX + 10, height=8),
        _draw_curve(positions, ops, max_ops, top_px=_PLOT_TOP_PX, height_px=_PLOT_HEIGHT_PX),
        *_draw_axes(duration_s, max_ops),
        *_draw_marks(marks),
        width="100%",
        height=_CHART_HEIGHT_PX,
        font_size=12,
        fill=_GREY,
        role="img",
        aria_label="Throughput during the run",
    )


def draw_scenario_chart(chart: ScenarioChart, peers: Sequence[ScenarioChart], *, is_app: bool = False) -> Element:
    """Return the throughput during one scenario, with the fault and the stalls shaded.

    Args:
        peers: The charts that share its scale, including itself.
    """
    if len(chart.rates) < 2:
        return tag("svg", tag("text", "No data.", y=24, fill=_GREY), width="100%", height=40)
    times = [t - each.injected_at for each in peers for t, _, _ in each.rates]
    start = min(*times, 0.0)
    end = max(*times, *(each.fault_s for each in peers), 1.0)
    # A catch-up burst is clipped, because it would flatten the rest of the curve.
    usual_ops = (each.baseline_ops or max((ops for _, _, ops in each.rates), default=0.0) for each in peers)
    max_ops = _round_up(1.3 * max(*usual_ops, 1.0))
    height = _SCENARIO_BOTTOM_PX - _SCENARIO_TOP_PX

    def place(seconds: float) -> float:
        return 100 * (min(end, max(start, seconds)) - start) / (end - start)

    def draw_band(began: float, ended: float, **shape: object) -> Element:
        return tag("rect", x=f"{place(began):.2f}%", width=f"{place(ended) - place(began):.2f}%", **shape)

    positions: list[float] = []
    values: list[float | None] = []
    covered_until = math.inf
    for t, seconds, ops in chart.rates:  # Each sample is a step, so that a stall has its true width.
        if t - seconds - covered_until > _MAX_BRIDGED_S:
            positions.append(positions[-1])
            values.append(None)
        positions += [place(t - seconds - chart.injected_at), place(t - chart.injected_at)]
        values += [min(ops, max_ops)] * 2
        covered_until = t

    parts = [draw_band(0, chart.fault_s, y=_SCENARIO_TOP_PX, height=height, fill="#e07020", opacity=0.14)]
    keys = [tag("tspan", "■ fault active, from 0s", fill="#c2590f")]
    outages = [each for each in chart.periods if each.has_hung or each.type is ImpactType.STALLED]
    for period in outages:
        span = (period.began - chart.injected_at, period.ended - chart.injected_at)
        parts.append(draw_band(*span, y=_SCENARIO_BOTTOM_PX + 2, height=5, fill=LEVEL_COLOURS["RED"]))
    if names := sorted({"hung" if each.has_hung else "stalled" for each in outages}):
        keys.append(tag("tspan", f"▬ requests {' or '.join(names)}", dx=10, fill=LEVEL_COLOURS["RED"]))
    labels = []
    for t, mark in chart.marks:
        if mark in _LABEL_BY_MARK:
            x = f"{place(t - chart.injected_at):.2f}%"
            label, color, top = _LABEL_BY_MARK[mark]
            parts.append(tag("line", x1=x, x2=x, y1=top - 9, y2=_SCENARIO_BOTTOM_PX, stroke=color, stroke_dasharray=3))
            labels.append(tag("text", label, x=x, dx=3, y=top, fill=color, class_="halo"))
    for share in (0, 0.5, 1):
        y = _SCENARIO_BOTTOM_PX - share * height
        parts.append(tag("line", x2="100%", y1=y, y2=y, stroke=_GREY, opacity=0.3))
        labels.append(tag("text", f"{max_ops * share:,g}", y=y - 3, class_="halo"))
    for t in range(0, math.ceil(0.95 * end), _choose_tick_seconds(end - start)):
        parts.append(tag("text", f"{t}s", x=f"{place(t):.2f}%", y=_SCENARIO_BOTTOM_PX + 20, text_anchor="middle"))
    title = f"{'Successful requests' if is_app else 'Operations'} per second"
    return tag(
        "svg",
        tag("text", title, y=14),
        *parts,
        _draw_curve(positions, values, max_ops, top_px=_SCENARIO_TOP_PX, height_px=height),
        *labels,
        tag("text", *keys, y=_SCENARIO_BOTTOM_PX + 36),
        width="100%",
        height=_SCENARIO_BOTTOM_PX + 42,
        font_size=11,
        fill=_GREY,
        role="img",
        aria_label=title,
    )


def _round_up(value: float) -> float:
    """Round up to an axis maximum whose half is also a round number."""
    unit = 10.0 ** math.floor(math.log10(value))
    with_headroom = 1.05 * value
    for step in (2, 3, 4, 6, 8, 10):
        if step * unit >= with_headroom:
            return step * unit
    return 12 * unit


def _draw_spans(
    positions: Sequence[float], values: Sequence[str], colours: Mapping[str, str], **shape: float
) -> Iterator[Element]:
    """Draw a rectangle for each series of samples with the same value, if that value has a color."""
    steps = zip(pairwise(positions), values, strict=False)
    for value, group in groupby(steps, key=lambda step: step[1]):
        edges = [pair for pair, _ in group]
        left, _ = edges[0]
        _, right = edges[-1]
        if value in colours:
            place = {"x": f"{left:.2f}%", "width": f"{right - left:.2f}%"}
            yield tag("rect", tag("title", value), fill=colours[value], **place, **shape)


def _draw_curve(
    positions: Sequence[float], ops: Sequence[float | None], max_ops: float, *, top_px: int, height_px: int
) -> Element:
    """Return the curve, with a gap wherever throughput was not measured.

    The curve is drawn in a 100 by 100 box that is stretched over the plot: `max_ops` is at y = 0, and zero at y = 100.
    """
    shapes = []
    for is_measured, group in groupby(zip(positions, ops, strict=True), key=lambda point: point[1] is not None):
        if is_measured:
            points = [(x, 100 - 100 * (value or 0) / max_ops) for x, value in group]
            line = " ".join(f"{x:.2f},{y:.2f}" for x, y in points)
            area = f"{points[0][0]:.2f},100 {line} {points[-1][0]:.2f},100"
            stroke = {"stroke": _CURVE_COLOUR, "stroke_width": 2, "vector_effect": "non-scaling-stroke"}
            shapes.append(tag("polygon", points=OwnText(area), fill=_CURVE_COLOUR, opacity=0.12))
            shapes.append(tag("polyline", points=OwnText(line), fill="none", stroke_linejoin="round", **stroke))
    box = {"viewBox": "0 0 100 100", "preserveAspectRatio": "none", "overflow": "visible"}
    return tag("svg", *shapes, y=top_px, width="100%", height=height_px, **box)


def _draw_axes(duration_s: float, max_ops: float) -> Iterator[Element]:
    for share in (0, 0.5, 1):
        y = _PLOT_BOTTOM_PX - share * _PLOT_HEIGHT_PX
        yield tag("line", x2="100%", y1=y, y2=y, stroke=_GREY, opacity=0.3)
        unit = " ops/s" if share == 1 else ""
        yield tag("text", f"{max_ops * share:,g}{unit}", y=y - 5)
    ticks_end_s = math.ceil(0.95 * duration_s)  # A label at the edge would be cut off.
    for t in range(0, ticks_end_s, _choose_tick_seconds(duration_s)):
        yield tag(
            "text",
            f"{t}s",
            x=f"{100 * t / duration_s:.2f}%",
            y=_PLOT_BOTTOM_PX + 38,
            text_anchor="middle" if t else "start",
        )


def _choose_tick_seconds(duration_s: float) -> int:
    for seconds in _SECONDS_PER_TICK:
        if duration_s / seconds <= _MAX_TICKS:
            return seconds
    return math.ceil(duration_s / _MAX_TICKS)


def _draw_marks(marks: Sequence[tuple[float, str]]) -> Iterator[Element]:
    """Draw a line for each event, and label the first of each type. Labels alternate between two rows."""
    labels: list[str] = []
    for position, event in marks:
        label = RunEvent.find_label(event)
        x = f"{position:.2f}%"
        colour = _MARK_COLOURS[event]
        y = 14 + 16 * (len(labels) % 2)
        line_top = _PLOT_TOP_PX if label in labels else y + 4
        yield tag("line", x1=x, x2=x, y1=line_top, y2=_PLOT_BOTTOM_PX, stroke=colour, stroke_dasharray=3)
        if label not in labels:
            labels.append(label)
            if position > _MAX_CENTERED_MARK_X:
                anchor = "end"
            elif position > _MIN_CENTERED_MARK_X:
                anchor = "middle"
            else:
                anchor = "start"
            yield tag("text", label, x=x, y=y, fill=colour, text_anchor=anchor)
