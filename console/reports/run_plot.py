"""Draws SVG charts of a run: throughput over time, the fault period, the health level and event markers."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from xml.etree.ElementTree import Element, tostring

from console.model.results.run_facts import RunFacts
from console.model.results.run_values import RunEvent

from .markup import OwnText
from .markup import build_element as tag

# Heights and y positions are in pixels from the top.
# Widths and x positions are percentages, so that text keeps its size on a narrow page.
_CHART_HEIGHT_PX = 290
_PLOT_TOP_PX = 54
_PLOT_BOTTOM_PX = 236
_PLOT_HEIGHT_PX = _PLOT_BOTTOM_PX - _PLOT_TOP_PX
_SMALL_PLOT_TOP_PX = 20
_SMALL_PLOT_BOTTOM_PX = 72
LEVEL_COLOURS = {"GREEN": "#3fa34d", "YELLOW": "#e3b505", "ORANGE": "#e07020", "RED": "#c0392b", "BLIND": "#7f8c8d"}
_MARK_COLOURS: dict[str, str] = {
    RunEvent.INJECTED: "#d9480f",
    RunEvent.REVERT_STARTED: "#3b82c4",
    RunEvent.RECOVERED: "#2f9e44",
    RunEvent.ABORTED: "#9c5fd4",
}
_CURVE_COLOUR = "#3b6fd4"
_GREY = "#7d8590"
# A centered label near an edge would be cut off. These are the x positions beyond which labels are moved inward.
_MIN_CENTERED_FAULT_X = 6
_MAX_REVERT_LABEL_X = 86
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


def draw_fault_chart(samples: Sequence[tuple[float, float]], reverted_s: float, baseline_ops: float | None) -> Element:
    """Return a small throughput chart with the fault shaded. Each sample is (seconds since injection, ops/s)."""
    if len(samples) < 2:
        return tag("svg", tag("text", "No data.", y=24, fill=_GREY), width="100%", height=40)
    times = [t for t, _ in samples]
    start = min(times[0], 0.0)
    duration_s = max(times[-1], reverted_s) - start
    # A catch-up burst is clipped, because it would flatten the rest of the curve.
    max_ops = 1.5 * (baseline_ops or max(ops for _, ops in samples) or 1.0)
    clipped_ops = [min(ops, max_ops) for _, ops in samples]
    positions = [100 * (t - start) / duration_s for t in times]
    injected_x = 100 * (0.0 - start) / duration_s
    reverted_x = 100 * (reverted_s - start) / duration_s
    height = _SMALL_PLOT_BOTTOM_PX - _SMALL_PLOT_TOP_PX
    shade = {
        "x": f"{injected_x:.2f}%",
        "width": f"{reverted_x - injected_x:.2f}%",
        "y": _SMALL_PLOT_TOP_PX,
        "height": height,
    }

    baseline_label = f"baseline {baseline_ops:,.0f} ops/s" if baseline_ops else ""
    label_y = _SMALL_PLOT_BOTTOM_PX + 13
    fault_anchor = "middle" if injected_x > _MIN_CENTERED_FAULT_X else "start"
    end_label_x = min(reverted_x, _MAX_REVERT_LABEL_X)
    return tag(
        "svg",
        tag("rect", fill="#e07020", opacity=0.12, **shade),
        _draw_curve(positions, clipped_ops, max_ops, top_px=_SMALL_PLOT_TOP_PX, height_px=height),
        tag("line", x2="100%", y1=_SMALL_PLOT_BOTTOM_PX, y2=_SMALL_PLOT_BOTTOM_PX, stroke=_GREY, opacity=0.5),
        tag("text", baseline_label, y=_SMALL_PLOT_TOP_PX - 5),
        tag("text", "fault", x=f"{injected_x:.2f}%", y=label_y, text_anchor=fault_anchor),
        tag("text", f"ends {reverted_s:.0f}s", x=f"{end_label_x:.2f}%", y=label_y, text_anchor="middle"),
        width="100%",
        height=label_y + 7,
        font_size=11,
        fill=_GREY,
        role="img",
        aria_label="Throughput during the fault",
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
