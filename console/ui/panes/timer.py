"""The Detection timer pane: the time to detect in large digits, and a lane for each vantage point.

Every time counts from the same zero: the moment before the fault was injected, or the beginning of an incident that no
injection explains.
"""

from __future__ import annotations

from itertools import zip_longest
from typing import NamedTuple

from console.model.cluster import name_vantage
from console.model.fault_outcome import NOT_INJECTED, OVER_FIRST, REVERTED_FIRST
from console.model.health.cluster_status import build_cluster_status
from console.model.incident import Vantage
from console.model.view import Timer, View
from console.ui.formatting import format_seconds
from console.ui.styled_text import EMPTY_LINE, Line, Span, clip, fit_words, join_parts, line, pad, wrap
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
IDLE_TIMER = Timer("", 0.0, running=False)


class Lane(NamedTuple):
    """One event of a timer."""

    name: str
    seconds: float | None  # since the timer's zero; None if it has not happened


def list_shown_timers(view: View) -> list[Timer]:
    """Return the timers that run, or else the newest. While the state is unknown, only those of injected faults."""
    timers = [timer for timer in view.timers if timer.injection or not build_cluster_status(view).is_unknown]
    return [timer for timer in timers if timer.running] or timers[-1:]


def format_figure(timer: Timer, now: float) -> str:
    """Return the time to detect. Until then it counts whole seconds, so that it never has to run back.

    An incident that nobody injected has none, because nobody knows when it began.
    """
    if timer.before or not timer.injection or (timer.detected is None and not timer.running):
        return "--"
    if timer.detected is None:
        return str(max(0, int(now - timer.zero)))
    return f"{max(0.0, timer.detected - timer.zero):.1f}"


def _name_figure(timer: Timer) -> str:
    return "to detect" if timer.injection or timer is IDLE_TIMER else NOT_INJECTED


def list_lanes(timer: Timer, view: View) -> list[Lane]:
    """Return the vantage points, the diagnosis and PD's own notice."""
    lane_times = dict(timer.lanes)
    times = [(_NAME_BY_LANE.get(v) or name_vantage(v.value, view.cluster), lane_times.get(v)) for v in Vantage]
    times.sort(key=lambda pair: pair[0] == PD_DATA)
    times.insert(-1, ("diagnosed", timer.diagnosed))
    return [_build_lane(timer, name, t) for name, t in (*times, (PD_NOTICED, timer.pd_noticed))]


def list_later_lanes(timer: Timer) -> list[Lane]:
    """Return the other events that have happened."""
    times = (("first token", timer.first_token), ("reverted", timer.reverted), ("recovered", timer.recovered))
    return [_build_lane(timer, name, t) for name, t in times if t is not None]


def _build_lane(timer: Timer, name: str, t: float | None) -> Lane:
    return Lane(name, None if t is None else max(0.0, t - timer.zero))


def compare_with_pd(timer: Timer) -> Span:
    """Return how the console's detection compares with PD's own notice."""
    detected_at = timer.detected
    if timer.before:
        return ("began before this session", "dim")
    if detected_at is None:
        return ("not detected yet" if timer.running else "not detected", "dim")
    if timer.pd_noticed is not None:
        lead_s = timer.pd_noticed - detected_at
        if lead_s < SAME_TIME_S:
            return ("PD noticed first", "dim")
        return (f"{format_seconds(lead_s)} before PD noticed", "accent")
    if not timer.pd_sees:
        return ("not visible to PD", "dim")
    if timer.ended is not None:
        return (OVER_FIRST if timer.reverted is None else REVERTED_FIRST, "dim")
    return ("PD has not noticed yet", "t") if timer.running else ("PD did not notice", "dim")


class DetectionTimer(Pane):
    """A timer for each present cause."""

    number = 4
    title = "Detection timer"
    short_title = "Detection"

    def build_rows(self, columns: int) -> list[Row]:
        timers = list_shown_timers(self.view) or [IDLE_TIMER]
        height = (self.body_height + 1) // len(timers) - 1  # an empty row parts the figures
        if height < DIGIT_ROWS or columns < FIGURE_WIDTH + NAME_WIDTH + VALUE_WIDTH:
            lines = [row for timer in timers for row in self._draw_in_words(timer, columns, height, len(timers))]
            if len(timers) == 1:
                lines += [self._draw_lane(lane, timers[0], columns) for lane in list_lanes(timers[0], self.view)]
        elif len(timers) == 1 and height > DIGIT_ROWS:
            lines = self._draw_with_lanes(timers[0], columns, height)
        else:
            lines = [row for timer in timers for row in (EMPTY_LINE, *self._draw_brief(timer, columns))][1:]
        return [Row(each) for each in lines]

    def _draw_in_words(self, timer: Timer, columns: int, height: int, count: int) -> list[Line]:
        """Return a timer without large digits. One of several begins with its title."""
        parts = self._list_parts(timer)
        if count == 1:
            return [join_parts(parts, columns)]
        title = line((timer.title, "act"))
        other_parts = [part for part in parts if part != title]
        if height < 1:
            return [join_parts([title, *other_parts], columns)]
        return [title, line("  ", *join_parts(other_parts, columns - 2))]

    def _draw_figure(self, timer: Timer) -> list[Line]:
        style = "dim" if timer.detected is None else "strong"
        top, middle, bottom = draw_large_digits(format_figure(timer, self.view.now), style)
        return [top, (*middle, (" s", style)), bottom]

    def _draw_with_lanes(self, timer: Timer, columns: int, height: int) -> list[Line]:
        words, style = ("timer starts on injection", "dim") if timer is IDLE_TIMER else compare_with_pd(timer)
        left_lines = [*self._draw_figure(timer), line((_name_figure(timer), "dim"))]
        left_lines += [line((row, style)) for row in wrap(words, FIGURE_WIDTH - 2)]
        lanes = list_lanes(timer, self.view)
        if len(lanes) + len(later_lanes := list_later_lanes(timer)) <= height:
            lanes += later_lanes
        right = [self._draw_lane(lane, timer, columns - FIGURE_WIDTH) for lane in lanes]
        return [(*pad(a, FIGURE_WIDTH), *b) for a, b in zip_longest(left_lines, right, fillvalue=EMPTY_LINE)]

    def _draw_brief(self, timer: Timer, columns: int) -> list[Line]:
        """Return the figure with three lines beside it."""
        room = columns - FIGURE_WIDTH
        if timer is IDLE_TIMER:
            right = [EMPTY_LINE, fit_words("starts on injection", room, "dim"), EMPTY_LINE]
        else:
            parts = [line((_name_figure(timer), "dim"))]
            if timer.diagnosed is not None:
                parts.append(line((f"diagnosed {format_seconds(timer.diagnosed - timer.zero)}", "dim")))
            right = [
                line((timer.title, "act")),
                join_parts(parts, room),
                join_parts([line(compare_with_pd(timer))], room),
            ]
        return [(*pad(a, FIGURE_WIDTH), *b) for a, b in zip(self._draw_figure(timer), right, strict=True)]

    def _draw_lane(self, lane: Lane, timer: Timer, room: int) -> Line:
        """Return one lane: its name, a track up to its time, and the time."""
        name = pad(line((lane.name, "dim" if lane.seconds is None else "t")), NAME_WIDTH)
        is_blind_spot = lane.seconds is None and lane.name in (PD_DATA, PD_NOTICED) and not timer.pd_sees
        if lane.seconds is not None:
            is_first = timer.detected is not None and lane.seconds == max(0.0, timer.detected - timer.zero)
            value = (format_seconds(lane.seconds), "accent" if is_first else "strong")
        elif timer is IDLE_TIMER or is_blind_spot or timer.ended is not None:
            value = ("—", "faint")
        else:
            value = ("not yet" if timer.running else "never", "dim")
        width = room - NAME_WIDTH - VALUE_WIDTH
        track = self._draw_track(lane, timer, width) if width >= MIN_TRACK_WIDTH and not is_blind_spot else EMPTY_LINE
        return (*name, *pad(track, max(0, width)), (value[0].rjust(VALUE_WIDTH), value[1]))

    def _draw_track(self, lane: Lane, timer: Timer, width: int) -> Line:
        """Draw a line up to the lane's time; before that, a dotted line that grows while the fault lasts."""
        is_waiting = timer.running and timer.ended is None
        waited_s = max(0.0, self.view.now - timer.zero) if is_waiting else 0.0
        longest_s = max(waited_s, *(each.seconds or 0.0 for each in list_lanes(timer, self.view)))
        scale_s = next((seconds for seconds in _TRACK_SCALES_S if seconds >= longest_s), longest_s)
        if lane.seconds is None:
            return line(("╌" * round(waited_s / scale_s * (width - 1)), "faint"))
        return line(("━" * round(min(1.0, lane.seconds / scale_s) * (width - 1)) + "●", "info"))

    def _list_parts(self, timer: Timer) -> list[Line]:
        """Return a timer in words."""
        if timer is IDLE_TIMER:
            return [line(("starts on injection", "dim"))]
        title = line((timer.title, "act"))
        if not timer.injection and not timer.before:
            return [title, line((NOT_INJECTED, "dim")), line(compare_with_pd(timer))]
        if timer.detected is not None and not timer.before:
            detection_line = line(("detected in ", "dim"), (f"{format_figure(timer, self.view.now)}s", "strong"))
            return [detection_line, line(compare_with_pd(timer)), title]
        waited_text = f" ({format_duration(self.view.now - timer.zero)})" if timer.running and not timer.before else ""
        return [line(compare_with_pd(timer), (waited_text, "dim")), title]

    def build_status(self) -> Line:
        timers = list_shown_timers(self.view)
        has_lanes = len(timers) == 1 and self.body_height > DIGIT_ROWS  # every other form names its faults itself
        return line((clip(timers[0].title, self.body_width - TITLE_WIDTH), "act")) if has_lanes else EMPTY_LINE

    def build_footer(self) -> Line:
        """Return the later events, where they have no lanes."""
        timers = list_shown_timers(self.view)
        later_lanes = list_later_lanes(timers[0]) if len(timers) == 1 else []
        if not later_lanes or len(later_lanes) + len(list_lanes(timers[0], self.view)) <= self.body_height:
            return EMPTY_LINE
        parts = (line((f"{lane.name} ", "dim"), format_seconds(lane.seconds or 0.0)) for lane in later_lanes)
        return join_parts(parts, self.body_width - 2)

    def build_summary(self) -> list[Line]:
        timers = list_shown_timers(self.view) or [IDLE_TIMER]
        if len(timers) == 1:
            return self._list_parts(timers[0])
        return [line((f"{each.title} ", "act"), self._describe_figure(each)) for each in timers]

    def _describe_figure(self, timer: Timer) -> Span:
        if not timer.injection:
            return (NOT_INJECTED, "dim")
        if timer.detected is None:
            return ("not yet", "dim")
        return (f"{format_figure(timer, self.view.now)}s", "strong")
