"""The one-line header, which shows the cluster and console state and always ends with the kill switch."""

import re
from collections.abc import Callable
from enum import Enum, auto
from itertools import dropwhile
from typing import NamedTuple

from textual import events
from textual.message import Message
from textual.reactive import reactive

from console.model.view import Mode, View
from console.monitor.impact.cluster_status import Impact, build_cluster_status
from console.monitor.impact.impact_text import round_rate
from console.ui.formatting import format_age, format_clock, shorten_number
from console.ui.host import BLANK_VIEW
from console.ui.status_labels import (
    IMPACT_TONES,
    LoadState,
    choose_console_word,
    find_last_interval,
    find_load_state,
    find_tool_name,
    has_active_faults,
)
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    Span,
    clean_text,
    clip,
    count_cells,
    cut,
    get_plain_text,
    line,
    measure_width,
    pad,
)

from .board import Board

_MODE_STYLE = {Mode.LIVE: "chip-info", Mode.SIMULATED: "badge", Mode.REPLAY: "chip-info"}
_MODE_BRIEF = {Mode.SIMULATED: "SIM"}
MIN_WIDE_COLUMNS = 100  # Narrower headers use smaller gaps.
MIN_STEADY_COLUMNS = 80  # Narrower headers cannot reserve space for hidden fields.
STATE_ROOM = len(" CLIENTS STALLED FOR 10s ")
WORD_ROOM = len(" FAULT ACTIVE ")
LOAD_ROOM = len("8.8k ops/s")
MAX_PROJECT_WIDTH = 18
SHORT_PROJECT_WIDTH = 12  # Fits in 80 columns.
MAX_REASON_WIDTH = 30  # The timeline shows the full reason.
_TIME_UNIT = re.compile(r"(?<=\d) ?(?:MS|S|MIN|M|H)(?![A-Z])")  # Stays lowercase in an uppercase label.
_ONE_DIGIT_DURATION = re.compile(r"(?<= )\ds\b")
_ABBREVIATIONS = (("TRANSACTIONS", "TXNS"), ("STATE UNKNOWN", "UNKNOWN"), ("CLIENTS SEEING ", ""), (" FOR ", " "))
_UNITS = {LoadState.SERVED: "req/s", LoadState.IDLE: "req/s", LoadState.SQL: "QPS"}  # Must fit in `LOAD_ROOM`.


# If space is tight, the variant with the lowest priority is replaced by a shorter one, or its field is dropped.
_LONG_BLIND_PRIORITY = 15
_TITLE_PRIORITY = 20
_LOAD_PRIORITY = 60
_LONG_MODE_PRIORITY = 78
_LONG_READ_ONLY_PRIORITY = 79
_SHORT_BLIND_PRIORITY = 79
_CLOCK_PRIORITY = 91
_PROJECT_PRIORITY = 92
_SHORT_READ_ONLY_PRIORITY = 97
_CLUSTER_STATE_PRIORITY = 98
_SHORT_MODE_PRIORITY = 99
_CONSOLE_STATE_PRIORITY = 100


class Slot(Enum):
    LEFT = auto()
    FILL = auto()  # The free space between the two sides. Only the cluster state uses it.
    RIGHT = auto()  # Right-aligned, next to the kill switch.


class Variant(NamedTuple):
    """One way to show a header field."""

    priority: int
    text: Line
    room: int | None = None  # Width to reserve so that neighbors do not shift. Defaults to the text width.
    slot: Slot = Slot.LEFT
    wordings: tuple[Line, ...] = ()  # For `Slot.FILL`: texts to use if they fit, longest first. `text` is the fallback.


Field = tuple[Variant, ...]  # A field's variants, longest first. If none fits, the field is omitted.


def build_header_fields(
    view: View, connected: bool, failed: bool, quiet: int, read_only: bool, clock: str = ""
) -> list[Field]:
    """Return the header fields in display order.

    Args:
        failed: Connecting to the session failed.
        quiet: Seconds since the last observation, or 0 if there is a recent one.
        clock: If set, shown instead of the view's time.
    """
    word, style = choose_console_word(view, failed)
    console_state = line((f" {word} ", style)) if word else EMPTY_LINE
    wordings = _list_state_wordings(view, quiet) if connected else ()
    shortest_wording = wordings[-1] if wordings else EMPTY_LINE
    project = line((clip(clean_text(view.project), MAX_PROJECT_WIDTH), "accent"))

    fields: list[Field] = [(Variant(_TITLE_PRIORITY, line(("Chaos Console", "title"))),)]
    if project:
        short_project = cut(project, SHORT_PROJECT_WIDTH)
        fields.append((Variant(_PROJECT_PRIORITY, project), Variant(_PROJECT_PRIORITY, short_project)))
    if connected:
        fields.append(_build_mode(view))
    else:
        fields.append(_build_chips(("OFFLINE", _SHORT_MODE_PRIORITY), style="badge-quiet"))
    if read_only or view.read_only:
        labels = (("READ-ONLY", _LONG_READ_ONLY_PRIORITY), ("RO", _SHORT_READ_ONLY_PRIORITY))
        fields.append(_build_chips(*labels, style="badge"))
    if connected and view.blind:  # Blind mode ignores most platform reports, so detection takes longer.
        long_blind = Variant(_LONG_BLIND_PRIORITY, line(("blind diagnosis", "dim")))
        short_blind = Variant(_SHORT_BLIND_PRIORITY, line(("blind", "dim")))
        fields.append((long_blind, short_blind))
    fields.append((Variant(_CLUSTER_STATE_PRIORITY, shortest_wording, STATE_ROOM, slot=Slot.FILL, wordings=wordings),))

    fields.append((Variant(_CONSOLE_STATE_PRIORITY, console_state, WORD_ROOM, slot=Slot.RIGHT),))
    fields.append((Variant(_LOAD_PRIORITY, _build_load(view), LOAD_ROOM, slot=Slot.RIGHT),))
    if connected:
        fields.append((Variant(_CLOCK_PRIORITY, line((clock or format_clock(view.now), "dim")), slot=Slot.RIGHT),))
    return fields


def _build_title_fields(title: str) -> list[Field]:
    return [
        (Variant(_TITLE_PRIORITY, line(("Chaos Console", "title"))),),
        (Variant(_PROJECT_PRIORITY, line((clean_text(title), "accent"))),),
    ]


def _build_chips(*words: tuple[str, int], style: str) -> Field:
    return tuple(Variant(priority, line((f" {text} ", style))) for text, priority in words)


def _build_mode(view: View) -> Field:
    words = view.mode.value
    brief = _MODE_BRIEF.get(view.mode, words)
    if view.was_simulated:
        words = f"{Mode.SIMULATED.value} {words}"
        brief = f"{_MODE_BRIEF[Mode.SIMULATED]} {brief}"
    return _build_chips((words, _LONG_MODE_PRIORITY), (brief, _SHORT_MODE_PRIORITY), style=_MODE_STYLE[view.mode])


def _list_state_wordings(view: View, quiet: int) -> tuple[Line, ...]:
    """Return alternative texts for the cluster state and its note, longest first.

    While diagnoses are hidden from participants, only client and data impact is shown.
    """
    state = build_cluster_status(view).state
    alerts = []
    if quiet:
        alerts.append(line((f"no data {format_age(quiet)}", "warn")))
    if view.journal:  # The error that makes the journal unwritable.
        alerts.append(line((clip(clean_text(view.journal), MAX_REASON_WIDTH), "bad")))
    is_withheld = view.is_opinion_hidden and state.impact < Impact.SLOWED
    if view.starting or is_withheld:
        return (*alerts, EMPTY_LINE)

    style = "chip-quiet" if state.impact is Impact.NONE else f"chip-{IMPACT_TONES[state.impact]}"
    label = _TIME_UNIT.sub(lambda unit: unit[0].lower(), (state.brief or state.summary).upper())
    short_label = label
    for words, abbreviation in _ABBREVIATIONS:
        short_label = short_label.replace(words, abbreviation)
    chips = (line((f" {label} ", style)), line((f" {short_label} ", style)))

    notes = alerts or [line((clean_text(detail), "t")) for detail in state.details]
    with_notes = []
    for chip in chips:
        with_notes += [line(*chip, " ", *note) for note in notes]
    # Without new data, the state may be outdated, so the warning takes priority.
    return (*with_notes, alerts[0]) if quiet else (*with_notes, *chips)


def _build_load(view: View) -> Line:
    """Return the workload's rate or a status label.

    A rate from server counters is hidden while clients are affected, because those counters are slow to reflect a
    stall.
    """
    status = build_cluster_status(view)
    last = find_last_interval(view)
    state = find_load_state(view)
    if view.cluster.application is not None and view.cluster.application.is_paused:
        return line(("probes off", "dim"))
    if state is LoadState.SILENT:
        return line(("no output", "warn"))
    if state in (LoadState.TOOL_DOWN, LoadState.TOOL_FAILED):
        return line(("tool down", "warn"))
    if state in (LoadState.OFF, LoadState.DONE):
        return line(("load off", "dim"))
    if view.cluster.contact.is_lost and (view.cluster.workload.by_stores or state is LoadState.NO_SQL):
        return ()
    if state is LoadState.NO_SQL:
        return line(("0 QPS", "dim"))
    if last is None:
        return ()
    unit = _UNITS.get(state, "ops/s")
    impact = view.impact
    is_traffic_shown = impact.traffic is not None and impact.shown is impact.traffic
    if status.client_state is not None and not is_traffic_shown:
        return line((f"— {unit}", "dim"))
    style = {LoadState.ZERO: "bad", LoadState.IDLE: "dim"}.get(state, "t")
    baseline_ops = impact.traffic.baseline_ops if impact.traffic and is_traffic_shown else None
    ops = last.ops if find_tool_name(view) else round_rate(last.ops, baseline_ops)
    return line((f"{shorten_number(ops)} {unit}", style))


def compose_header(fields: list[Field], kill_style: str, columns: int) -> Line:
    """Lay out as many fields as fit beside the kill switch, which is always shown.

    At `MIN_STEADY_COLUMNS` or wider, the fields and their positions depend only on the width. The cluster state uses
    the longest text that fits the remaining space.
    """
    kill_label = _choose_kill_label(columns)
    kill_start = columns - count_cells(kill_label)
    gap = 2 if columns >= MIN_WIDE_COLUMNS else 1
    room = kill_start - (gap - 1)  # The label's padding provides one cell of the gap.
    is_steady = columns >= MIN_STEADY_COLUMNS
    measure = _measure_reserved_room if is_steady else _measure_text
    variants = [field[0] for field in _drop_until_fit(fields, room, lambda variant: measure(variant, gap))]

    left = _lay_out_left(variants, gap)
    right = _lay_out_right(variants, gap, is_steady)
    free_width = room - measure_width(left) - measure_width(right) - 1
    fill_variants = [variant for variant in variants if variant.slot is Slot.FILL]
    fill = _choose_wording(fill_variants[0], free_width) if fill_variants else EMPTY_LINE
    row = (*pad((*left, *fill), room - measure_width(right)), *right)
    return (*pad(row, kill_start), (kill_label, kill_style))


def _lay_out_left(variants: list[Variant], gap: int) -> Line:
    """Return a one-cell margin and the left fields, each followed by a gap."""
    spans: list[Span] = [(" ", "t")]
    for variant in variants:
        if variant.slot is Slot.LEFT and variant.text:
            spans += [*variant.text, (" " * gap, "t")]
    return tuple(spans)


def _lay_out_right(variants: list[Variant], gap: int, is_steady: bool) -> Line:
    """Return the fields on the right side of the header.

    Leading spaces are removed, so that the cluster state on their left can use the space reserved for an empty field.
    """
    spans: list[Span] = []
    for variant in variants:
        if variant.slot is not Slot.RIGHT:
            continue
        text = _align_right(variant) if is_steady else variant.text
        if text:
            spans += [(" " * gap, "t"), *text]
    return tuple(dropwhile(lambda span: span[0].isspace(), spans))


def _choose_kill_label(columns: int) -> str:
    if columns >= 140:
        return " KILL SWITCH: ctrl+r reverts all "
    if columns >= 60:
        return " ctrl+r revert all "
    if columns >= 10:
        return " ctrl+r "
    return " ^R "


def _choose_wording(variant: Variant, cells: int) -> Line:
    """Return the longest text that fits, or else the shortest one, truncated.

    A one-digit duration is measured as two digits, so that the choice does not change when it reaches 10s.
    """
    for wording in variant.wordings:
        if count_cells(_ONE_DIGIT_DURATION.sub("00s", get_plain_text(wording))) <= cells:
            return wording
    return cut(variant.text, cells)


def _measure_text(variant: Variant, gap: int) -> int:
    return measure_width(variant.text) + gap if variant.text else 0


def _measure_reserved_room(variant: Variant, gap: int) -> int:
    width = measure_width(variant.text) if variant.room is None else variant.room
    return width + gap if width else 0


def _drop_until_fit(fields: list[Field], room: int, measure: Callable[[Variant], int]) -> list[Field]:
    """Shorten or remove fields, lowest priority first, until they fit in `room` cells.

    A field is shortened by dropping its first variant. The first variant of each returned field is the one to show.
    """
    kept_fields = list(fields)
    while len(kept_fields) > 1 and sum(measure(variants[0]) for variants in kept_fields) > room:
        priority_by_index = {
            index: variants[0].priority for index, variants in enumerate(kept_fields) if measure(variants[0])
        }
        lowest = min(priority_by_index, key=lambda index: priority_by_index[index])
        shorter_variants = kept_fields[lowest][1:]
        if shorter_variants:
            kept_fields[lowest] = shorter_variants
        else:
            del kept_fields[lowest]
    return kept_fields


def _align_right(variant: Variant) -> Line:
    return line(" " * ((variant.room or 0) - measure_width(variant.text)), *variant.text)


class Header(Board):
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    quiet: reactive[int] = reactive(0, repaint=False, init=False)  # Seconds without observations, or 0.

    class KillPressed(Message):
        """Posted when the operator clicks the kill switch."""

    def __init__(self, find_subject: Callable[[], View | str | None] = lambda: None) -> None:
        super().__init__()
        self._find_subject = find_subject
        self.connected = False
        self.failed = False
        self.read_only = False
        self._clock = ""  # Set when the clock has advanced past the view's time.

    def watch_view(self) -> None:
        self._clock = ""
        self.rebuild()

    def show_clock(self, now: float) -> None:
        """Update the displayed clock without changing the view.

        Advancing the view's time instead would make its observations look older, as if the sources had stopped
        responding.
        """
        old_clock = self._clock or format_clock(self.view.now)
        self._clock = format_clock(now)
        # If the clock is on screen and keeps its width, replace its span instead of laying out the header again.
        old_span = (old_clock, "dim")
        if self._rows and old_span in self._rows[0] and len(old_clock) == len(self._clock):
            self.replace_spans(0, self._rows[0].index(old_span), [line((self._clock, "dim"))])
        else:
            self.rebuild()

    def watch_quiet(self) -> None:
        self.rebuild()

    def rebuild(self) -> None:
        if not self.is_mounted or not self.size.width:
            return
        subject = self._find_subject()
        if isinstance(subject, str):
            fields = _build_title_fields(subject)
        elif subject is not None:
            fields = build_header_fields(subject, connected=True, failed=False, quiet=0, read_only=False)
        else:
            fields = build_header_fields(
                self.view, self.connected, self.failed, self.quiet, self.read_only, self._clock
            )
        has_faults = has_active_faults(self.view) or has_active_faults(self.view.task_view or self.view)
        kill_style = "kill" if has_faults else "kill-idle"
        self.paint([compose_header(fields, kill_style, self.size.width)])

    def on_click(self, event: events.Click) -> None:
        if not self.rows_shown:
            return
        kill_label, _ = self.rows_shown[0][-1]
        if event.x >= self.size.width - count_cells(kill_label):
            self.post_message(self.KillPressed())
