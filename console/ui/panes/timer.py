"""The Detection and impact pane: time to detect and client impact in large digits, and each source's detection time.

All times are measured from just before the injection, or from the start of the incident if it was not injected.

The pane shows `FaultRecord`s, and relies on these of their fields:

    lanes     when each source detected the fault
    before    the fault began before this session, so its start time is unknown
    pd_sees   PD is able to notice this type of fault
    ended     when the fault was removed; `running` stays true after that until its incidents have closed
"""

import sys
from collections.abc import Sequence
from itertools import zip_longest
from typing import NamedTuple

from console.model.cluster import format_source
from console.model.impact_periods import Source
from console.model.incidents.incident import DetectionSource
from console.model.injections.fault_record import FaultRecord
from console.model.view import View
from console.monitor.impact.apps.app_text import (
    MAX_NAMED_APPS,
    list_stalled,
)
from console.monitor.impact.cluster_status import build_cluster_status
from console.monitor.impact.fault_outcome import NOT_INJECTED, OVER_FIRST, REVERTED_FIRST
from console.monitor.impact.headline import find_app_headline, find_headline
from console.monitor.impact.impact_text import SEE_OTHER_INCIDENT
from console.ui.formatting import SteadyFigures, format_seconds
from console.ui.status_labels import choose_impact_tone
from console.ui.styled_text import EMPTY_LINE, Line, Span, count_cells, join_parts, line, measure_width, pad
from console.ui.widgets.large_digits import DIGIT_ROWS
from console.ui.widgets.listing import Row
from console.util.formatting import format_duration

from .base import Pane
from .large_figures import (
    UNKNOWN_FIGURE,
    Figure,
    build_duration_figure,
    build_headline_figure,
    draw_short_figures,
    draw_tall_figure,
    fits_below,
)
from .server_usage import Servers, draw_usage, measure_servers, summarize_usage
from .shown_diagnosis import find_shown_run, has_later_impact

FIGURE_WIDTH = 20  # Fits `123.4 s` in large digits.
MAX_PRECISE_S = 1000  # A longer time is shown in minutes or hours.
MIN_TIMINGS_WIDTH = 28
DETECTION_PART = "detected in 12.3s · "
IDLE_TEXT = "no server metrics"
TITLE = "Detection and impact"
SHORT_TITLE = "Impact"  # Leaves room for a long fault title.
BORDER_WIDTH = 8  # The space that the top border needs around both titles.
NAME_WIDTH = 13
VALUE_WIDTH = 8
MIN_BAR_WIDTH = 5
SAME_TIME_S = 0.05  # Times closer than this are treated as equal.
_BAR_SCALES_S = (5, 10, 30, 60, 120, 300, 600)
DIAGNOSED = "diagnosed"
PD_NOTICED = "PD noticed"  # PD itself reported a problem.
PD_METRICS = "via PD API"  # The console found a symptom in PD's metrics before PD reported a problem.


class Timing(NamedTuple):
    """One row of the pane: the time until an event, such as a source detecting the fault."""

    name: str
    seconds: float | None  # Time since the fault began, or None if the event has not happened.


def list_shown_records(view: View) -> list[FaultRecord]:
    """Return the records of ongoing faults and incidents.

    If none is ongoing, return the one that the Diagnosis pane shows, or else the latest, unless clients have had
    an unrelated impact since. While the cluster state is unknown, only injected faults are included.
    """
    records = [record for record in view.fault_records if record.injection or not build_cluster_status(view).is_unknown]
    ongoing = [record for record in records if record.running]
    if ongoing:
        return ongoing
    run = find_shown_run(view)
    diagnosed = [record for record in records if run is not None and record.has_incident(run.incident)]
    return diagnosed[-1:] or [record for record in records[-1:] if not has_later_impact(record, view)]


def format_detection_time(record: FaultRecord, now: float) -> str:
    """Format the time to detect.

    Until the fault is detected, this is the elapsed time. It is rounded down to whole seconds, so that the number does
    not decrease when the exact detection time replaces it.

    Returns `--` if the fault ended undetected, began before this session, or was not injected. In the last two cases
    its true start time is unknown.
    """
    if record.before or not record.injection:
        return UNKNOWN_FIGURE
    if record.detected is not None:
        return f"{max(0.0, record.detected - record.began):.1f}"
    if record.running:
        return str(max(0, int(now - record.began)))
    return UNKNOWN_FIGURE


def describe_detection(record: FaultRecord, now: float) -> Figure:
    """Return the time to detect. If the true start is unknown, return a duration that the console did measure."""
    if record.injection and not record.before:
        figure = Figure(format_detection_time(record, now), "to detect", "dim" if record.detected is None else "strong")
    elif record.diagnosed is not None and not record.before:
        figure = Figure(f"{max(0.0, record.diagnosed - record.began):.1f}", "to diagnose", "strong")
    else:
        observed_s = (now if record.ended is None else record.ended) - max(0.0, record.began)
        figure = Figure(f"{max(0.0, observed_s):.0f}", "observed", "dim")
    if figure.digits != UNKNOWN_FIGURE and float(figure.digits) >= MAX_PRECISE_S:
        return build_duration_figure(float(figure.digits), figure.caption, figure.style)
    return figure


def describe_client_impact(record: FaultRecord) -> Figure:
    """Return the duration of the most severe client impact, which may be that of one SQL app."""
    impact = record.impact
    if (headline := find_headline(record)) is not None:
        tone = choose_impact_tone(impact.apps[headline.subject] if headline.is_app else impact)
        return build_headline_figure(headline, tone)
    if impact.is_elsewhere:
        return Figure(UNKNOWN_FIGURE, SEE_OTHER_INCIDENT, "dim")
    if not impact.is_complete:
        return Figure(UNKNOWN_FIGURE, "not measured", "dim")
    return Figure("0", "reads stalled" if impact.source is Source.PROBES else "client impact", "dim")


def _list_other_stalls(record: FaultRecord) -> list[Line]:
    """Return the stall of each app that the client impact figure does not stand for, longest first."""
    shown = find_headline(record)
    headlines = (find_app_headline(name, app) for name, app in list_stalled(record.impact).items())
    return [build_headline_figure(each, "bad").describe() for each in headlines if each and each != shown]


def _join_other_stalls(record: FaultRecord, columns: int, figure_width: int) -> Line:
    """Join as many stalls as fit on one line, and count the rest. A name that the figure had no room for is first."""
    figure = describe_client_impact(record)
    stalls = [*([] if fits_below(figure, figure_width) else [figure.describe()]), *_list_other_stalls(record)]
    for count in range(len(stalls), 0, -1):
        rest = line((f" +{len(stalls) - count}", "dim")) if count < len(stalls) else EMPTY_LINE
        joined = line(*join_parts(stalls[:count], sys.maxsize), *rest)
        if measure_width(joined) <= columns:
            return joined
    return EMPTY_LINE


def list_timings(record: FaultRecord, view: View) -> list[Timing]:
    """Return the time until each source detected the fault, until it was diagnosed, and until PD noticed it."""
    detected_at_by_source = dict(record.lanes)
    timings = []
    for source in DetectionSource:
        if source is DetectionSource.PD:
            continue  # PD has its own rows at the end.
        if (
            source is DetectionSource.DOCKER
            and not view.cluster.instances
            and detected_at_by_source.get(source) is None
        ):
            continue  # With `--pd`, there is no platform to wait for.
        name = "clients" if source is DetectionSource.WORKLOAD else format_source(source.value, view.cluster)
        timings.append(_build_timing(record, name, detected_at_by_source.get(source)))
    timings.append(_build_timing(record, DIAGNOSED, record.diagnosed))
    pd_metrics_at = detected_at_by_source.get(DetectionSource.PD)
    if pd_metrics_at is not None and _is_before_pd_noticed(record, pd_metrics_at):
        timings.append(_build_timing(record, PD_METRICS, pd_metrics_at))
    timings.append(_build_timing(record, PD_NOTICED, record.pd_noticed))
    return timings


def _is_before_pd_noticed(record: FaultRecord, t: float) -> bool:
    return record.pd_noticed is None or t < record.pd_noticed - SAME_TIME_S


def list_later_timings(record: FaultRecord) -> list[Timing]:
    """Return the available timings for client recovery, revert, cluster recovery and the model's first token."""
    times = (
        ("clients back", record.clients_back),
        ("reverted", record.reverted),
        ("healthy", record.healthy),
        ("first token", record.first_token),
    )
    return [_build_timing(record, name, t) for name, t in times if t is not None]


def _build_timing(record: FaultRecord, name: str, t: float | None) -> Timing:
    return Timing(name, None if t is None else max(0.0, t - record.began))


def _sort_timings(timings: Sequence[Timing]) -> list[Timing]:
    return sorted(timings, key=lambda timing: timing.seconds or 0.0)


def _join_timings(timings: Sequence[Timing], columns: int) -> Line:
    """Take as many timings from the start of the list as fit on one line, and join them in chronological order."""
    for count in range(len(timings), 0, -1):
        joined = join_parts(map(_format_timing, _sort_timings(timings[:count])), sys.maxsize)
        if measure_width(joined) <= columns:
            return joined
    return EMPTY_LINE


def _format_timing(timing: Timing) -> Line:
    return line((f"{timing.name} ", "dim"), format_seconds(timing.seconds or 0.0))


def compare_with_pd(record: FaultRecord) -> Span:
    """Describe the console's detection time relative to when PD noticed the problem."""
    detected_at = record.detected
    if record.before:
        return ("began before this session", "dim")
    if detected_at is None:
        return ("not detected yet" if record.running else "not detected", "dim")
    if record.pd_noticed is not None:
        lead_s = round(record.pd_noticed - record.began, 1) - round(detected_at - record.began, 1)  # As displayed.
        if record.pd_noticed - detected_at < SAME_TIME_S or not lead_s:
            return ("PD noticed at the same time", "dim")
        return (f"{format_seconds(lead_s)} before PD noticed", "accent")
    if dict(record.lanes).get(DetectionSource.PD) is not None:  # PD's metrics show symptoms, but it reports no failure.
        return ("PD status still Up" if record.ended is None else "PD status stayed Up", "dim")
    if not record.pd_sees:
        return ("not visible to PD", "dim")
    if record.ended is not None:
        return (OVER_FIRST if record.reverted is None else REVERTED_FIRST, "dim")
    return ("PD has not noticed yet", "t") if record.running else ("PD did not notice", "dim")


def _choose_bar_scale(longest_s: float) -> float:
    """Return the seconds that a full-width bar represents."""
    for scale_s in _BAR_SCALES_S:
        if scale_s >= longest_s:
            return scale_s
    return longest_s


class DetectionTimer(Pane):
    """Shows the detection time and client impact of each active fault or incident, or else the server usage."""

    number = 4

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id)
        self._smooth = SteadyFigures()

    def rebuild(self) -> None:
        records = list_shown_records(self.view)
        is_crowded = (
            len(records) == 1 and self.body_height >= DIGIT_ROWS and not self._has_room_for_title(records[0], TITLE)
        )
        self.title = SHORT_TITLE if is_crowded else TITLE if records else "Servers"
        self.short_title = "Detection" if records else ""
        super().rebuild()

    def _measure_servers(self) -> Servers:
        return {} if build_cluster_status(self.view).is_unknown else measure_servers(self.view.cluster, self._smooth)

    def build_rows(self, columns: int) -> list[Row]:
        records = list_shown_records(self.view)
        if not records:
            servers = self._measure_servers()
            lines = draw_usage(servers, columns, self.body_height) if servers else [line((IDLE_TEXT, "dim"))]
        elif len(records) > 1:
            lines = []
            for record in records:
                lines += self._draw_in_words(record, columns, len(records))
        elif self.body_height >= DIGIT_ROWS and columns >= 2 * FIGURE_WIDTH:
            lines = self._draw_with_figures(records[0], columns)
        else:
            lines = [join_parts(self._list_parts(records[0], columns), columns)]
            lines += [self._draw_timing(timing, records[0], columns) for timing in list_timings(records[0], self.view)]
        return [Row(each) for each in lines]

    def _draw_in_words(self, record: FaultRecord, columns: int, count: int) -> list[Line]:
        """Draw a text summary of one of `count` concurrent faults, on two lines if there is space."""
        title = line((record.title, "act"))
        parts = [part for part in self._list_parts(record, columns - 2) if part != title]
        if self.body_height < 2 * count:
            return [join_parts([title, *parts], columns)]
        return [title, line("  ", *join_parts(parts, columns - 2))]

    def _draw_with_figures(self, record: FaultRecord, columns: int) -> list[Line]:
        """Draw detection time and client impact side by side, with the other timings on the right or below."""
        if self.body_height == DIGIT_ROWS:
            figures = (describe_detection(record, self.view.now), describe_client_impact(record))
            return draw_short_figures(*figures, columns)
        if columns < 2 * FIGURE_WIDTH + MIN_TIMINGS_WIDTH:
            return self._draw_with_timings_below(record, columns)
        return self._draw_with_timings_beside(record, columns)

    def _draw_both_figures(self, record: FaultRecord, width_each: int) -> list[Line]:
        detection = draw_tall_figure(describe_detection(record, self.view.now), width_each)
        impact = draw_tall_figure(describe_client_impact(record), width_each)
        return [(*left, *right) for left, right in zip(detection, impact, strict=True)]

    def _draw_with_timings_below(self, record: FaultRecord, columns: int) -> list[Line]:
        return [
            *self._draw_both_figures(record, columns // 2),
            _join_other_stalls(record, columns, columns // 2) or line(compare_with_pd(record)),
            _join_timings(self._rank_known_timings(record), columns),
        ]

    def _draw_with_timings_beside(self, record: FaultRecord, columns: int) -> list[Line]:
        left_width = 2 * FIGURE_WIDTH
        stalls = _join_other_stalls(record, left_width - 1, FIGURE_WIDTH)
        left_lines = [*self._draw_both_figures(record, FIGURE_WIDTH), stalls, line(compare_with_pd(record))]

        timings = self._list_bar_timings(record)
        right_lines = [self._draw_timing(timing, record, columns - left_width) for timing in timings]

        pairs = zip_longest(left_lines, right_lines, fillvalue=EMPTY_LINE)
        return [(*pad(left, left_width), *right) for left, right in pairs]

    def _list_bar_timings(self, record: FaultRecord) -> list[Timing]:
        timings = list_timings(record, self.view)
        if self._has_room_for_later_timings(record):
            timings += _sort_timings(list_later_timings(record))
        return timings

    def _rank_known_timings(self, record: FaultRecord) -> list[Timing]:
        """Return the known timings by importance: the earliest, then diagnosis and PD, then the other sources."""
        known = _sort_timings([timing for timing in list_timings(record, self.view) if timing.seconds is not None])
        if not known:
            return []
        earliest, *later = known
        diagnosis_and_pd = [timing for timing in later if timing.name in (DIAGNOSED, PD_NOTICED)]
        other_sources = [timing for timing in later if timing.name not in (DIAGNOSED, PD_NOTICED)]
        return [earliest, *diagnosis_and_pd, *other_sources]

    def _has_room_for_later_timings(self, record: FaultRecord) -> bool:
        timing_count = len(list_timings(record, self.view)) + len(list_later_timings(record))
        return self.body_width >= 2 * FIGURE_WIDTH + MIN_TIMINGS_WIDTH and timing_count <= self.body_height

    def _draw_timing(self, timing: Timing, record: FaultRecord, room: int) -> Line:
        """Draw one timing: its name, a bar proportional to its duration, and its value."""
        name = pad(line((timing.name, "dim" if timing.seconds is None else "t")), NAME_WIDTH)
        is_invisible_to_pd = timing.seconds is None and timing.name in (PD_METRICS, PD_NOTICED) and not record.pd_sees
        if timing.seconds is not None:
            is_first = record.detected is not None and timing.seconds == max(0.0, record.detected - record.began)
            value = format_seconds(timing.seconds)
            style = "accent" if is_first else "strong"
        elif is_invisible_to_pd or record.ended is not None:
            value = "—"
            style = "faint"
        else:
            value = "not yet" if record.running else "never"
            style = "dim"

        width = room - NAME_WIDTH - VALUE_WIDTH
        bar = EMPTY_LINE
        if width >= MIN_BAR_WIDTH and not is_invisible_to_pd:
            bar = self._draw_bar(timing, record, width)
        return (*name, *pad(bar, max(0, width)), (value.rjust(VALUE_WIDTH), style))

    def _draw_bar(self, timing: Timing, record: FaultRecord, width: int) -> Line:
        """Draw a bar proportional to the timing.

        If the event has not happened, draw a dashed bar that grows while the fault is active.
        """
        is_waiting = record.running and record.ended is None
        waited_s = max(0.0, self.view.now - record.began) if is_waiting else 0.0
        longest_s = max(waited_s, *(each.seconds or 0.0 for each in self._list_bar_timings(record)))
        scale_s = _choose_bar_scale(longest_s)
        full_length = width - 1  # Leave a cell for the end marker.
        if timing.seconds is None:
            return line(("╌" * round(waited_s / scale_s * full_length), "faint"))
        length = round(min(1.0, timing.seconds / scale_s) * full_length)
        return line(("━" * length + "●", "info"))

    def _list_parts(self, record: FaultRecord, columns: int) -> list[Line]:
        """Return the parts of a fault's one-line text summary, in which the impact follows the first part."""
        title = line((record.title, "act"))
        room = columns - len(DETECTION_PART if record.injection else f"{record.title} · ")
        headline = describe_client_impact(record).describe(room) if find_headline(record) else EMPTY_LINE
        impact = [headline, *_list_other_stalls(record)[: MAX_NAMED_APPS - 1]]
        if not record.injection and not record.before:
            return [title, impact[0], line((NOT_INJECTED, "dim")), *impact[1:], line(compare_with_pd(record))]
        if record.detected is not None and not record.before:
            detection_line = line(
                ("detected in ", "dim"), (f"{format_detection_time(record, self.view.now)}s", "strong")
            )
            return [detection_line, *impact, line(compare_with_pd(record)), title]
        waited_text = ""
        if record.running and not record.before:
            waited_text = f" ({format_duration(self.view.now - record.began)})"
        return [line(compare_with_pd(record), (waited_text, "dim")), *impact, title]

    def build_status(self) -> Line:
        records = list_shown_records(self.view)
        if len(records) != 1 or self.body_height < DIGIT_ROWS:
            return EMPTY_LINE  # These layouts show the title in the body.
        return line((records[0].title, "act")) if self._has_room_for_title(records[0], self.title) else EMPTY_LINE

    def _has_room_for_title(self, record: FaultRecord, pane_title: str) -> bool:
        return count_cells(record.title) + len(pane_title) + BORDER_WIDTH <= self.body_width

    def build_footer(self) -> Line:
        """Return the recovery and first-token timings if the pane body has no room for them."""
        records = list_shown_records(self.view)
        if len(records) != 1:
            return EMPTY_LINE
        later_timings = list_later_timings(records[0])
        if not later_timings or self._has_room_for_later_timings(records[0]):
            return EMPTY_LINE
        head = line(("since fault: " if records[0].injection else "since onset: ", "dim"))
        joined = _join_timings(later_timings, self.body_width - 2 - measure_width(head))
        return line(*head, *joined) if joined else EMPTY_LINE

    def build_summary(self) -> list[Line]:
        records = list_shown_records(self.view)
        if not records:
            return summarize_usage(self._measure_servers()) or [line((IDLE_TEXT, "dim"))]
        if len(records) == 1:
            return self._list_parts(records[0], self.summary_width)
        return [line((f"{each.title} ", "act"), self._summarize_detection(each)) for each in records]

    def _summarize_detection(self, record: FaultRecord) -> Span:
        if not record.injection:
            return (NOT_INJECTED, "dim")
        if record.detected is None:
            return ("not yet", "dim")
        return (f"{format_detection_time(record, self.view.now)}s", "strong")
