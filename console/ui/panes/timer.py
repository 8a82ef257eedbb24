"""The Detection timer pane: the time to detect in large digits, and a lane for each vantage point.

Every time counts from the same zero: the moment before the fault was injected, or the beginning of an incident that no
injection explains.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from itertools import zip_longest
from typing import NamedTuple

from console.model.cluster import name_vantage
from console.model.fault_outcome import NOT_INJECTED, OVER_FIRST, REVERTED_FIRST
from console.model.fault_record import FaultRecord
from console.model.health.cluster_status import build_cluster_status
from console.model.incident import Vantage
from console.model.view import View
from console.ui.formatting import format_seconds
from console.ui.styled_text import EMPTY_LINE, Line, Span, clip, fit_words, join_parts, line, measure_width, pad, wrap
from console.ui.widgets.large_digits import DIGIT_ROWS, draw_large_digits
from console.ui.widgets.listing import Row
from console.util.formatting import format_duration

from .base import Pane

FIGURE_WIDTH = 20  # for `123.4 s` in large digits
TITLE_WIDTH = 24  # of the pane's name in its frame
NAME_WIDTH = 11
VALUE_WIDTH = 8
MIN_TRACK_WIDTH = 5
SAME_TIME_S = 0.05  # a smaller difference counts as the same time
_TRACK_SCALES_S = (5, 10, 30, 60, 120, 300, 600)
PD_NOTICED = "PD noticed"  # PD itself says that something is wrong
PD_DATA = "PD data"  # the console finds a sign in what PD reports, whether PD has noticed or not
_NAME_BY_LANE = {Vantage.PD.value: PD_DATA, Vantage.WORKLOAD.value: "clients"}
IDLE_RECORD = FaultRecord("", 0.0, running=False)


class Lane(NamedTuple):
    """One event of a timer."""

    name: str
    seconds: float | None  # since the timer's zero; None if it has not happened


def list_shown_records(view: View) -> list[FaultRecord]:
    """Return the timers that run, or else the newest. While the state is unknown, only those of injected faults."""
    records = [record for record in view.fault_records if record.injection or not build_cluster_status(view).is_unknown]
    return [record for record in records if record.running] or records[-1:]


def format_figure(record: FaultRecord, now: float) -> str:
    """Return the time to detect. Until then it counts whole seconds, so that it never has to run back.

    An incident that nobody injected has none, because nobody knows when it began.
    """
    if record.before or not record.injection or (record.detected is None and not record.running):
        return "--"
    if record.detected is None:
        return str(max(0, int(now - record.began)))
    return f"{max(0.0, record.detected - record.began):.1f}"


def _name_figure(record: FaultRecord) -> str:
    return "to detect" if record.injection or record is IDLE_RECORD else NOT_INJECTED


def list_lanes(record: FaultRecord, view: View) -> list[Lane]:
    """Return the vantage points, the diagnosis and PD's own notice."""
    lane_times = dict(record.lanes)
    times = [(_NAME_BY_LANE.get(v) or name_vantage(v.value, view.cluster), lane_times.get(v)) for v in Vantage]
    times.sort(key=lambda pair: pair[0] == PD_DATA)
    times.insert(-1, ("diagnosed", record.diagnosed))
    return [_build_lane(record, name, t) for name, t in (*times, (PD_NOTICED, record.pd_noticed))]


def list_later_lanes(record: FaultRecord) -> list[Lane]:
    """Return the other milestones that were reached, the most important first. `recovered` refers to the clients."""
    times = (
        ("recovered", record.clients_recovered),
        ("reverted", record.reverted),
        ("healthy", record.healthy),
        ("verified", record.verified),
        ("first token", record.first_token),
    )
    return [_build_lane(record, name, t) for name, t in times if t is not None]


def _build_lane(record: FaultRecord, name: str, t: float | None) -> Lane:
    return Lane(name, None if t is None else max(0.0, t - record.began))


def _sort_lanes(lanes: Sequence[Lane]) -> list[Lane]:
    return sorted(lanes, key=lambda lane: lane.seconds or 0.0)


def _join_lanes(lanes: Sequence[Lane]) -> Line:
    parts = (line((f"{lane.name} ", "dim"), format_seconds(lane.seconds or 0.0)) for lane in _sort_lanes(lanes))
    return join_parts(parts, sys.maxsize)


def compare_with_pd(record: FaultRecord) -> Span:
    """Return how the console's detection compares with PD's own notice."""
    detected_at = record.detected
    if record.before:
        return ("began before this session", "dim")
    if detected_at is None:
        return ("not detected yet" if record.running else "not detected", "dim")
    if record.pd_noticed is not None:
        lead_s = round(record.pd_noticed - record.began, 1) - round(detected_at - record.began, 1)  # as the lanes show
        if record.pd_noticed - detected_at < SAME_TIME_S or not lead_s:
            return ("PD noticed first", "dim")
        return (f"{format_seconds(lead_s)} before PD noticed", "accent")
    if not record.pd_sees:
        return ("not visible to PD", "dim")
    if record.ended is not None:
        return (OVER_FIRST if record.reverted is None else REVERTED_FIRST, "dim")
    return ("PD has not noticed yet", "t") if record.running else ("PD did not notice", "dim")


class DetectionTimer(Pane):
    """A timer for each present cause."""

    number = 4
    title = "Detection timer"
    short_title = "Detection"

    def build_rows(self, columns: int) -> list[Row]:
        records = list_shown_records(self.view) or [IDLE_RECORD]
        height = (self.body_height + 1) // len(records) - 1  # an empty row parts the figures
        if height < DIGIT_ROWS or columns < FIGURE_WIDTH + NAME_WIDTH + VALUE_WIDTH:
            lines = [row for record in records for row in self._draw_in_words(record, columns, height, len(records))]
            if len(records) == 1:
                lines += [self._draw_lane(lane, records[0], columns) for lane in list_lanes(records[0], self.view)]
        elif len(records) == 1 and height > DIGIT_ROWS:
            lines = self._draw_with_lanes(records[0], columns, height)
        else:
            lines = [row for record in records for row in (EMPTY_LINE, *self._draw_brief(record, columns))][1:]
        return [Row(each) for each in lines]

    def _draw_in_words(self, record: FaultRecord, columns: int, height: int, count: int) -> list[Line]:
        """Return a timer without large digits. One of several begins with its title."""
        parts = self._list_parts(record)
        if count == 1:
            return [join_parts(parts, columns)]
        title = line((record.title, "act"))
        other_parts = [part for part in parts if part != title]
        if height < 1:
            return [join_parts([title, *other_parts], columns)]
        return [title, line("  ", *join_parts(other_parts, columns - 2))]

    def _draw_figure(self, record: FaultRecord) -> list[Line]:
        style = "dim" if record.detected is None else "strong"
        top, middle, bottom = draw_large_digits(format_figure(record, self.view.now), style)
        return [top, (*middle, (" s", style)), bottom]

    def _draw_with_lanes(self, record: FaultRecord, columns: int, height: int) -> list[Line]:
        words, style = ("timer starts on injection", "dim") if record is IDLE_RECORD else compare_with_pd(record)
        left_lines = [*self._draw_figure(record), line((_name_figure(record), "dim"))]
        left_lines += [line((row, style)) for row in wrap(words, FIGURE_WIDTH - 2)]
        lanes = list_lanes(record, self.view)
        if len(lanes) + len(later_lanes := list_later_lanes(record)) <= height:
            lanes += _sort_lanes(later_lanes)
        right = [self._draw_lane(lane, record, columns - FIGURE_WIDTH) for lane in lanes]
        return [(*pad(a, FIGURE_WIDTH), *b) for a, b in zip_longest(left_lines, right, fillvalue=EMPTY_LINE)]

    def _draw_brief(self, record: FaultRecord, columns: int) -> list[Line]:
        """Return the figure with three lines beside it."""
        room = columns - FIGURE_WIDTH
        if record is IDLE_RECORD:
            right = [EMPTY_LINE, fit_words("starts on injection", room, "dim"), EMPTY_LINE]
        else:
            parts = [line((_name_figure(record), "dim"))]
            if record.diagnosed is not None:
                parts.append(line((f"diagnosed {format_seconds(record.diagnosed - record.began)}", "dim")))
            right = [
                line((record.title, "act")),
                join_parts(parts, room),
                join_parts([line(compare_with_pd(record))], room),
            ]
        return [(*pad(a, FIGURE_WIDTH), *b) for a, b in zip(self._draw_figure(record), right, strict=True)]

    def _draw_lane(self, lane: Lane, record: FaultRecord, room: int) -> Line:
        """Return one lane: its name, a track up to its time, and the time."""
        name = pad(line((lane.name, "dim" if lane.seconds is None else "t")), NAME_WIDTH)
        is_blind_spot = lane.seconds is None and lane.name in (PD_DATA, PD_NOTICED) and not record.pd_sees
        if lane.seconds is not None:
            is_first = record.detected is not None and lane.seconds == max(0.0, record.detected - record.began)
            value = (format_seconds(lane.seconds), "accent" if is_first else "strong")
        elif record is IDLE_RECORD or is_blind_spot or record.ended is not None:
            value = ("—", "faint")
        else:
            value = ("not yet" if record.running else "never", "dim")
        width = room - NAME_WIDTH - VALUE_WIDTH
        track = self._draw_track(lane, record, width) if width >= MIN_TRACK_WIDTH and not is_blind_spot else EMPTY_LINE
        return (*name, *pad(track, max(0, width)), (value[0].rjust(VALUE_WIDTH), value[1]))

    def _draw_track(self, lane: Lane, record: FaultRecord, width: int) -> Line:
        """Draw a line up to the lane's time; before that, a dotted line that grows while the fault lasts."""
        is_waiting = record.running and record.ended is None
        waited_s = max(0.0, self.view.now - record.began) if is_waiting else 0.0
        longest_s = max(waited_s, *(each.seconds or 0.0 for each in list_lanes(record, self.view)))
        scale_s = next((seconds for seconds in _TRACK_SCALES_S if seconds >= longest_s), longest_s)
        if lane.seconds is None:
            return line(("╌" * round(waited_s / scale_s * (width - 1)), "faint"))
        return line(("━" * round(min(1.0, lane.seconds / scale_s) * (width - 1)) + "●", "info"))

    def _list_parts(self, record: FaultRecord) -> list[Line]:
        """Return a timer in words."""
        if record is IDLE_RECORD:
            return [line(("starts on injection", "dim"))]
        title = line((record.title, "act"))
        if not record.injection and not record.before:
            return [title, line((NOT_INJECTED, "dim")), line(compare_with_pd(record))]
        if record.detected is not None and not record.before:
            detection_line = line(("detected in ", "dim"), (f"{format_figure(record, self.view.now)}s", "strong"))
            return [detection_line, line(compare_with_pd(record)), title]
        waited_text = (
            f" ({format_duration(self.view.now - record.began)})" if record.running and not record.before else ""
        )
        return [line(compare_with_pd(record), (waited_text, "dim")), title]

    def build_status(self) -> Line:
        records = list_shown_records(self.view)
        has_lanes = len(records) == 1 and self.body_height > DIGIT_ROWS  # every other form names its faults itself
        return line((clip(records[0].title, self.body_width - TITLE_WIDTH), "act")) if has_lanes else EMPTY_LINE

    def build_footer(self) -> Line:
        """Return the later events, where they have no lanes."""
        records = list_shown_records(self.view)
        later_lanes = list_later_lanes(records[0]) if len(records) == 1 else []
        if not later_lanes or len(later_lanes) + len(list_lanes(records[0], self.view)) <= self.body_height:
            return EMPTY_LINE
        # The most important ones that fit are shown in the order in which they happened.
        while later_lanes and measure_width(_join_lanes(later_lanes)) > self.body_width - 2:
            later_lanes.pop()
        return _join_lanes(later_lanes)

    def build_summary(self) -> list[Line]:
        records = list_shown_records(self.view) or [IDLE_RECORD]
        if len(records) == 1:
            return self._list_parts(records[0])
        return [line((f"{each.title} ", "act"), self._describe_figure(each)) for each in records]

    def _describe_figure(self, record: FaultRecord) -> Span:
        if not record.injection:
            return (NOT_INJECTED, "dim")
        if record.detected is None:
            return ("not yet", "dim")
        return (f"{format_figure(record, self.view.now)}s", "strong")
