"""The Detection timer pane: a clock that starts with the injection, and a lane for each vantage point."""

from __future__ import annotations

from collections.abc import Callable
from itertools import zip_longest

from textual.timer import Timer as Ticker

from console.model.cluster import name_vantage
from console.model.incident import Vantage
from console.model.view import Timer, View
from console.ui.formatting import format_clock, format_clock_tenths, format_seconds
from console.ui.styled_text import EMPTY_LINE, Line, Span, count_cells, join_parts, line, pad, wrap
from console.ui.widgets.chart import draw_large_digits
from console.ui.widgets.listing import Row

from .base import Pane

CLOCK_WIDTH = 25
CLOCK_HEIGHT = 3
FRAME_SPANS = 2  # before the content of a row: the wall, and the cell of the cursor
VALUE_WIDTH = 8
MIN_WIDE_COLUMNS = (
    CLOCK_WIDTH + 12 + VALUE_WIDTH
)  # columns; a narrower pane has no room for lanes beside the large digits
SAME_TIME_S = 0.05  # a smaller difference counts as the same time
_TRACK_SCALES_S = (5, 10, 20, 30, 60, 120, 300, 600)
LANE_NAMES = tuple(v.value for v in Vantage)
PD_NOTICED = "PD noticed"
PD_DATA = "pd data"  # the name of PD's lane while its time is that of a sign in PD's figures, not of PD's own verdict


def find_stop_time(timer: Timer) -> float:
    """Return the time when a timer stopped: its latest known event."""
    times = [
        timer.zero,
        timer.returned,
        *(t for _, t in timer.lanes),
        timer.first_token,
        timer.diagnosed,
        timer.pd_noticed,
        timer.reverted,
        timer.recovered,
    ]
    return max(t for t in times if t is not None)


def measure_elapsed_s(timer: Timer, now: float) -> float:
    """Return the seconds on the clock."""
    return max(0.0, (now if timer.running else find_stop_time(timer)) - timer.zero)


def list_lanes(timer: Timer) -> list[tuple[str, float | None]]:
    """Return every vantage point with its seconds to detection, or None if it has not detected the fault."""
    seen = dict(timer.lanes)
    names = [*LANE_NAMES, *(n for n in seen if n not in LANE_NAMES)]
    return [(n, None if seen.get(n) is None else max(0.0, (seen[n] or 0.0) - timer.zero)) for n in names]


def list_milestones(timer: Timer) -> list[tuple[str, float | None]]:
    """Return the events after detection, in seconds since the injection."""
    points = (
        ("first token", timer.first_token),
        ("diagnosed", timer.diagnosed),
        ("reverted", timer.reverted),
        ("recovered", timer.recovered),
    )
    shown = points if timer.first_token is not None else points[1:]  # only a model has tokens
    return [(name, None if t is None else max(0.0, t - timer.zero)) for name, t in shown]


def find_late_notice(timer: Timer) -> float | None:
    """Return the seconds until PD itself noticed, if its lane shows an earlier time: that of a sign in its figures."""
    lane = dict(timer.lanes).get(Vantage.PD)
    if timer.pd_noticed is None or lane is None or timer.pd_noticed - lane < SAME_TIME_S:
        return None
    return timer.pd_noticed - timer.zero


def is_only_in_pd_data(timer: Timer) -> bool:
    """Return whether the console has found a sign in PD's figures, while PD itself has reported nothing."""
    return timer.pd_noticed is None and dict(timer.lanes).get(Vantage.PD) is not None


def build_headline(timer: Timer, now: float) -> Line:
    """Return a line that compares the console's detection with PD's."""
    if timer.before:
        return line(("it began before this session", "dim"))
    times = {name: t for name, t in list_lanes(timer) if t is not None}
    own = {name: t for name, t in times.items() if name != Vantage.PD}
    pd = None if timer.pd_noticed is None else timer.pd_noticed - timer.zero
    if not times:
        return line(("not detected yet" if timer.running else "not detected", "dim"))
    if not own and pd is not None:
        return line(("detected only by PD", "warn"))
    if not timer.pd_sees and pd is None:
        return line(("PD does not see this kind", "dim"))
    first = min((own or times).values())
    if pd is not None:
        if pd < first:
            return line((f"PD was {format_seconds(first - pd)} earlier", "warn"))
        if pd - first < SAME_TIME_S:
            return line(("detected at the same time as PD", "dim"))
        return line((f"detected {format_seconds(pd - first)} before PD", "accent"))
    if timer.reverted is not None:  # PD may notice it afterwards
        return line(("reverted before PD noticed", "dim"))
    if timer.running:
        return line((f"PD has not noticed yet ({measure_elapsed_s(timer, now):.0f} s)", "t"))
    return line(("PD did not notice it", "dim"))


def _draw_clock(clock: str) -> list[Line]:
    """Return the rows of the large clock, with the tenths as a span of their own: only that is drawn again."""
    seconds = draw_large_digits(clock[:-1], "strong")
    tenths = draw_large_digits(clock[-1], "strong")
    return [pad((*left, (" ", "strong"), *right), CLOCK_WIDTH) for left, right in zip(seconds, tenths, strict=True)]


class DetectionTimer(Pane):
    """A clock in large digits, a lane for each vantage point and the milestones."""

    number = 4
    title = "Detection timer"
    short_title = "Detection"

    def __init__(self, get_session_time: Callable[[], float], *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self._get_session_time = get_session_time  # the session clock, which moves the digits between two views
        self._ticker: Ticker | None = None
        self._large_clock = ""  # the time in large digits as of the last rebuild; empty if there is no room for them

    def on_mount(self) -> None:
        self._ticker = self.set_interval(0.1, self._draw_tenths, pause=True)

    def watch_view(self) -> None:
        timer = self.view.timer
        if self._ticker is not None:
            is_paused = self.view.playback is not None and not self.view.playback.playing
            if timer is not None and timer.running and not is_paused and self._shown_now and not self.collapsed:
                self._ticker.resume()
            else:
                self._ticker.pause()
        self.rebuild()

    def _draw_tenths(self) -> None:
        """Draw the running tenths, unless the link to the terminal is slow."""
        view = self.view
        if view.timer is None or getattr(self.app, "slow_link", False):
            return
        clock = format_clock_tenths(measure_elapsed_s(view.timer, self._find_present(view)))
        if len(clock) == len(self._large_clock) and not self.first_row and len(self._rows) >= CLOCK_HEIGHT + 2:
            self.replace_spans(1, FRAME_SPANS, _draw_clock(clock))
        else:
            self.rebuild()

    @property
    def _shown_now(self) -> bool:
        """True while the dashboard is the current screen."""
        return self.screen.is_current

    def _find_present(self, view: View) -> float:
        return max(view.now, self._get_session_time()) if view.timer is not None and view.timer.running else view.now

    def build_rows(self, columns: int) -> list[Row]:
        timer = self.view.timer
        self._large_clock = ""
        if timer is None:
            return [Row(r) for r in self._build_idle_rows(columns)]
        present = self._find_present(self.view)
        if columns < MIN_WIDE_COLUMNS:
            return [Row(r) for r in self._build_narrow_rows(timer, present, columns)]
        self._large_clock = format_clock_tenths(measure_elapsed_s(timer, present))
        rows = self._build_still_rows(timer, columns)
        moving = [Row(left + rows[n].line) for n, left in enumerate(_draw_clock(self._large_clock))]
        return [*moving, *rows[CLOCK_HEIGHT:]]

    def _build_still_rows(self, timer: Timer, columns: int) -> list[Row]:
        """Return the rows without the clock, which covers the left of the first three."""
        now = self.view.now
        tall = self._has_milestone_lanes
        room = columns - CLOCK_WIDTH
        points = list_lanes(timer) + list_milestones(timer) if tall else list_lanes(timer)
        right = [self._build_lane(name, t, timer, now, room) for name, t in points]
        if tall:
            notice_s = find_late_notice(timer)
            has_own_lane = notice_s is not None or (timer.pd_sees and is_only_in_pd_data(timer))
            between = self._build_lane(PD_NOTICED, notice_s, timer, now, room) if has_own_lane else EMPTY_LINE
            right.insert(len(LANE_NAMES), between)
        left = [self._build_call_time(timer)]
        if tall:
            ((text, style),) = build_headline(timer, now)
            left += [EMPTY_LINE, *(line((r, style)) for r in wrap(text, CLOCK_WIDTH - 3))]
        beside = right[:CLOCK_HEIGHT]
        below = right[CLOCK_HEIGHT:]
        out = [*beside, *(line(*pad(a, CLOCK_WIDTH), *b) for a, b in zip_longest(left, below, fillvalue=EMPTY_LINE))]
        if not tall:
            out += [_build_comparison(timer, now, columns), self._build_milestones(timer, columns)]
        return [Row(r) for r in out]

    def _build_narrow_rows(self, timer: Timer, present: float, columns: int) -> list[Line]:
        """Return the clock as plain text above the lanes: beside large digits the times would be cut off."""
        now = self.view.now
        clock = line(
            (format_clock_tenths(measure_elapsed_s(timer, present)), "strong"), "  ", *self._build_call_time(timer)
        )
        rows = [self._build_lane(name, t, timer, now, columns) for name, t in list_lanes(timer)]
        return [clock, *rows, _build_comparison(timer, now, columns), self._build_milestones(timer, columns)]

    @property
    def _has_milestone_lanes(self) -> bool:
        """True where every milestone has room for its own lane."""
        return self.body_height >= 9

    def _build_idle_rows(self, columns: int) -> list[Line]:
        """Return the clock at zero with empty lanes."""
        wide = 12 if self._has_milestone_lanes else 9
        names = [
            *LANE_NAMES,
            *(("", *(n for n, _ in list_milestones(Timer("", 0.0)))) if self._has_milestone_lanes else ()),
        ]
        right = [
            line(*pad(line((name_vantage(n, self.view.cluster), "dim")), wide), ("—" if n else "", "faint"))
            for n in names
        ]
        left = [*draw_large_digits("00:00.0", "faint"), EMPTY_LINE]
        left += [EMPTY_LINE] * (len(right) - len(left))
        rows = [line(*pad(a, CLOCK_WIDTH), *b) for a, b in zip(left, right, strict=True)]
        starts = line(("the clock starts with the injection", "dim"))
        hint = join_parts([starts, line(("f", "key"), (" injects", "dim"))], columns)
        return rows if self._has_milestone_lanes else [*rows, hint]

    def _build_call_time(self, timer: Timer) -> Line:
        if timer.returned is None:
            return EMPTY_LINE
        return line(("injected in ", "dim"), (format_seconds(timer.returned - timer.zero), "dim"))

    def _build_lane(self, name: str, t: float | None, timer: Timer, now: float, room: int) -> Line:
        """Return one lane: the vantage point, a track up to its detection, and the time."""
        first = min((v for n, v in list_lanes(timer) if v is not None), default=None)
        wide = 12 if self._has_milestone_lanes else 9  # "first token", "workload"
        is_pd_data = name == Vantage.PD and (is_only_in_pd_data(timer) or find_late_notice(timer) is not None)
        label = pad(
            line((PD_DATA if is_pd_data else name_vantage(name, self.view.cluster), "t" if t is not None else "dim")),
            wide,
        )
        value = _build_value(t, timer, "accent" if t is not None and t == first and name in LANE_NAMES else "strong")
        track = room - wide - VALUE_WIDTH - 1
        drawn = _draw_track(t, timer, now, track) if track >= 5 else EMPTY_LINE
        gap: Span = (" " * (VALUE_WIDTH - count_cells(value[0])), "t")
        return line(*label, *pad(drawn, max(0, track)), (" " if drawn else "", "t"), gap, value)

    def _build_milestones(self, timer: Timer, columns: int) -> Line:
        """Return the milestones in one line."""
        parts = [
            line((f"{name} ", "dim"), _build_value(t, timer, "strong"))
            for name, t in list_milestones(timer)
            if t is not None or timer.running
        ]
        return join_parts(parts, columns)

    def build_heading(self) -> Line:
        timer = self.view.timer
        return line(*super().build_heading(), (f"  {timer.title}" if timer is not None else "", "act"))

    def build_summary(self) -> list[Line]:
        timer = self.view.timer
        if timer is None:
            return [line(("starts with the injection", "dim"))]
        seen = sum(t is not None for _, t in list_lanes(timer))
        count = line((f"detected by {seen} of {len(LANE_NAMES)}", "t" if seen else "dim"))
        headline = build_headline(timer, self.view.now)
        return [
            line((format_clock(measure_elapsed_s(timer, self.view.now)), "strong"), (f" {timer.title}", "act")),
            *((headline, count) if is_only_in_pd_data(timer) else (count, headline)),
        ]


def _build_comparison(timer: Timer, now: float, columns: int) -> Line:
    """Return the headline, and the time that its lead is measured to where no lane shows that."""
    headline = build_headline(timer, now)
    notice_s = find_late_notice(timer)
    if is_only_in_pd_data(timer):
        return join_parts([headline, line(("its data shows it", "dim"))], columns)
    if notice_s is None:
        return headline
    return join_parts([headline, line((f"{PD_NOTICED} ", "dim"), (format_seconds(notice_s), "strong"))], columns)


def _build_value(t: float | None, timer: Timer, seen: str) -> Span:
    if t is not None:
        return (format_seconds(t), seen)
    return ("waiting", "dim") if timer.running else ("not seen", "dim")


def _draw_track(t: float | None, timer: Timer, now: float, room: int) -> Line:
    """Draw a line up to the detection; before it, a dotted line that grows."""
    span = measure_elapsed_s(timer, now)
    scale = next((s for s in _TRACK_SCALES_S if s >= span), span or 1.0)
    if t is None:
        length = round(min(1.0, span / scale) * (room - 1)) if timer.running else 0
        return line(("╌" * length, "faint"))
    length = round(min(1.0, t / scale) * (room - 1))
    return line(("━" * length, "info"), ("●", "info"))
