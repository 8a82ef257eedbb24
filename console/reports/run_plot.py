"""Draws SVG charts of a run: throughput over time, the fault period, the health level and event markers."""

from __future__ import annotations

import math
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from xml.etree.ElementTree import Element, tostring

from console.model.run_facts import RunFacts
from console.model.run_values import RunEvent

from .markup import OwnText
from .markup import build_element as tag

# Heights are in pixels. Widths are percentages, so that text keeps its size on a narrow page.
HEIGHT = 290
TOP = 54
BOTTOM = 236
_SMALL_TOP = 20
_SMALL_BOTTOM = 72
LEVEL_COLOURS = {"GREEN": "#3fa34d", "YELLOW": "#e3b505", "ORANGE": "#e07020", "RED": "#c0392b", "BLIND": "#7f8c8d"}
_MARK_COLOURS: dict[str, str] = {
    RunEvent.INJECTED: "#d9480f",
    RunEvent.REVERT_STARTED: "#3b82c4",
    RunEvent.RECOVERED: "#2f9e44",
    RunEvent.ABORTED: "#9c5fd4",
}
_CURVE_COLOUR = "#3b6fd4"
_GREY = "#7d8590"
_SECONDS_PER_TICK = (1, 2, 5, 10, 20, 30, 60, 120, 300, 600, 1800, 3600)


def draw_plot(title: str, facts: RunFacts) -> str:
    """Return the chart as a standalone SVG document."""
    picture = tag(
        "svg",
        tag("rect", width=900, height=HEIGHT + 40, fill="#ffffff"),
        tag("text", title[:100], x=24, y=26, font_size=15),
        tag("svg", draw_chart(facts), x=24, y=36, width=852, height=HEIGHT),
        xmlns="http://www.w3.org/2000/svg",
        viewBox=f"0 0 900 {HEIGHT + 40}",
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
    end = max(times[-1], 1)
    top = _round_up(max([value for value in ops if value is not None] + [1.0]))
    shares = [100 * t / end for t in times]
    marks = [(min(100, max(0, 100 * m["t"] / end)), m["what"]) for m in facts.get("timeline", ())]
    return tag(
        "svg",
        *_draw_spans(shares, series.get("phase", ()), {"fault": "#e07020"}, y=TOP, height=BOTTOM - TOP, opacity=0.12),
        *_draw_spans(shares, series.get("level", ()), LEVEL_COLOURS, y=BOTTOM + 10, height=8),
        _draw_curve(shares, ops, top, TOP, BOTTOM - TOP),
        *_draw_axes(end, top),
        *_draw_marks([mark for mark in marks if mark[1] in _MARK_COLOURS]),
        width="100%",
        height=HEIGHT,
        font_size=12,
        fill=_GREY,
        role="img",
        aria_label="Throughput during the run",
    )


def draw_fault_chart(samples: Sequence[tuple[float, float]], reverted_s: float, baseline_ops: float | None) -> Element:
    """Return a small throughput chart with the fault shaded. Each sample is (seconds since injection, ops/s)."""
    if len(samples) < 2:
        return tag("svg", tag("text", "No data.", y=24, fill=_GREY), width="100%", height=40)
    start = min(samples[0][0], 0.0)
    width_s = max(samples[-1][0], reverted_s) - start
    # A catch-up burst is clipped, because it would flatten the rest of the curve.
    top = 1.5 * (baseline_ops or max(ops for _, ops in samples) or 1.0)
    shares = [100 * (t - start) / width_s for t, _ in samples]
    injected_x, reverted_x = (100 * (t - start) / width_s for t in (0.0, reverted_s))
    height = _SMALL_BOTTOM - _SMALL_TOP
    shade = {"x": f"{injected_x:.2f}%", "width": f"{reverted_x - injected_x:.2f}%", "y": _SMALL_TOP, "height": height}
    label_y = _SMALL_BOTTOM + 13
    return tag(
        "svg",
        tag("rect", fill="#e07020", opacity=0.12, **shade),
        _draw_curve(shares, [min(ops, top) for _, ops in samples], top, _SMALL_TOP, height),
        tag("line", x2="100%", y1=_SMALL_BOTTOM, y2=_SMALL_BOTTOM, stroke=_GREY, opacity=0.5),
        tag("text", f"baseline {baseline_ops:,.0f} ops/s" if baseline_ops else "", y=_SMALL_TOP - 5),
        tag("text", "fault", x=f"{injected_x:.2f}%", y=label_y, text_anchor="middle" if injected_x > 6 else "start"),
        tag("text", f"ends {reverted_s:.0f}s", x=f"{min(reverted_x, 86):.2f}%", y=label_y, text_anchor="middle"),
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
    return next(step * unit for step in (2, 3, 4, 6, 8, 10, 12) if step * unit >= 1.05 * value)


def _draw_spans(
    shares: Sequence[float], values: Sequence[str], colours: Mapping[str, str], **shape: float
) -> Iterator[Element]:
    for value, group in groupby(zip(pairwise(shares), values, strict=False), key=lambda step: step[1]):
        steps = [step for step, _ in group]
        left = steps[0][0]
        right = steps[-1][1]
        if value in colours:
            place = {"x": f"{left:.2f}%", "width": f"{right - left:.2f}%"}
            yield tag("rect", tag("title", value), fill=colours[value], **place, **shape)


def _draw_curve(shares: Sequence[float], ops: Sequence[float | None], top: float, y: int, height: int) -> Element:
    """Return the curve, with a gap wherever throughput was not measured."""
    shapes = []
    for is_measured, group in groupby(zip(shares, ops, strict=True), key=lambda point: point[1] is not None):
        if is_measured:
            points = [(x, 100 - 100 * (value or 0) / top) for x, value in group]
            line = " ".join(f"{x:.2f},{y:.2f}" for x, y in points)
            area = f"{points[0][0]:.2f},100 {line} {points[-1][0]:.2f},100"
            stroke = {"stroke": _CURVE_COLOUR, "stroke_width": 2, "vector_effect": "non-scaling-stroke"}
            shapes.append(tag("polygon", points=OwnText(area), fill=_CURVE_COLOUR, opacity=0.12))
            shapes.append(tag("polyline", points=OwnText(line), fill="none", stroke_linejoin="round", **stroke))
    box = {"viewBox": "0 0 100 100", "preserveAspectRatio": "none", "overflow": "visible"}
    return tag("svg", *shapes, y=y, width="100%", height=height, **box)


def _draw_axes(end: float, top: float) -> Iterator[Element]:
    for share in (0, 0.5, 1):
        y = BOTTOM - share * (BOTTOM - TOP)
        yield tag("line", x2="100%", y1=y, y2=y, stroke=_GREY, opacity=0.3)
        yield tag("text", f"{top * share:,g}{' ops/s' if share == 1 else ''}", y=y - 5)
    step = next((s for s in _SECONDS_PER_TICK if end / s <= 6), math.ceil(end / 6))
    for t in range(0, math.ceil(0.95 * end), step):
        yield tag("text", f"{t}s", x=f"{100 * t / end:.2f}%", y=BOTTOM + 38, text_anchor="middle" if t else "start")


def _draw_marks(marks: Sequence[tuple[float, str]]) -> Iterator[Element]:
    """Draw a line for each event, and label the first of each type. Labels alternate between two rows."""
    labels: list[str] = []
    for share, event in marks:
        label = RunEvent.find_label(event)
        x = f"{share:.2f}%"
        colour = _MARK_COLOURS[event]
        y = 14 + 16 * (len(labels) % 2)
        yield tag(
            "line", x1=x, x2=x, y1=TOP if label in labels else y + 4, y2=BOTTOM, stroke=colour, stroke_dasharray=3
        )
        if label not in labels:
            labels.append(label)
            if share > 85:
                anchor = "end"
            elif share > 10:
                anchor = "middle"
            else:
                anchor = "start"
            yield tag("text", label, x=x, y=y, fill=colour, text_anchor=anchor)
