"""The one-line header, which shows the cluster and console state and always ends with the kill switch."""

from __future__ import annotations

import re
from collections.abc import Callable
from itertools import dropwhile
from typing import NamedTuple

from textual import events
from textual.message import Message
from textual.reactive import reactive

from console.impact.words import round_rate
from console.model.health.cluster_status import Impact, build_cluster_status
from console.model.view import Mode, View
from console.ui.formatting import format_age, format_clock, shorten_number
from console.ui.host import BLANK_VIEW
from console.ui.status_words import (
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
MAX_REASON_WIDTH = 30  # The timeline shows the full reason.
_TIME_UNIT = re.compile(r"(?<=\d) ?(?:MS|S|MIN|M|H)(?![A-Z])")  # Stays lowercase in an uppercase label.
_ONE_DIGIT_DURATION = re.compile(r"(?<= )\ds\b")
_ABBREVIATIONS = (("TRANSACTIONS", "TXNS"), ("STATE UNKNOWN", "UNKNOWN"), (" FOR ", " "))
_UNITS = {LoadState.SERVED: "req/s", LoadState.IDLE: "req/s", LoadState.SQL: "QPS"}  # Must fit in `LOAD_ROOM`.


class PartForm(NamedTuple):
    """One variant of a header field. If space is tight, the variant with the lowest weight is dropped first."""

    weight: int
    text: Line
    room: int | None = None  # Width to reserve so that neighbors do not shift. Defaults to the text width.
    is_right: bool = False  # Whether the field is right-aligned, next to the kill switch.
    # Alternative texts, longest first, with `text` as the fallback. Used only for the cluster state, which takes all
    # the free space.
    wordings: tuple[Line, ...] = ()


Part = tuple[PartForm, ...]  # A field's variants, longest first. If none fits, the field is omitted.


def build_header_parts(
    view: View, connected: bool, failed: bool, quiet: int, read_only: bool, clock: str = ""
) -> list[Part]:
    """Return the header fields in display order.

    Args:
        clock: If set, shown instead of the view's time.
    """
    word, style = choose_console_word(view, failed)
    console_state = line((f" {word} ", style)) if word else EMPTY_LINE
    wordings = _list_state_wordings(view, quiet) if connected else ()
    shortest_wording = wordings[-1] if wordings else EMPTY_LINE
    project = line((clip(clean_text(view.project), MAX_PROJECT_WIDTH), "accent"))

    parts: list[Part] = [(PartForm(20, line(("Chaos Console", "title"))),)]
    if project:
        parts.append((PartForm(92, project),))
    if connected:
        parts.append(_build_mode(view))
    else:
        parts.append(_build_chips(("OFFLINE", 99), style="badge-quiet"))
    if read_only or view.read_only:
        parts.append(_build_chips(("READ-ONLY", 79), ("RO", 97), style="badge"))
    if connected and view.blind:  # Blind mode ignores most platform reports, so detection takes longer.
        parts.append((PartForm(15, line(("blind diagnosis", "dim"))), PartForm(79, line(("blind", "dim")))))
    parts.append((PartForm(98, shortest_wording, STATE_ROOM, wordings=wordings),))

    parts.append((PartForm(100, console_state, WORD_ROOM, is_right=True),))
    parts.append((PartForm(60, _build_load(view), LOAD_ROOM, is_right=True),))
    if connected:
        count = f"{len(view.begun)}/{view.limit}"
        if len(view.begun) > view.limit:  # A confirmed host or zone fault is exempt from the limit.
            count = str(len(view.begun)).rjust(len(count))
        injected = line((count, "strong"), (" injected", "dim"))
        parts.append((PartForm(10, injected, is_right=True),))
        parts.append((PartForm(91, line((clock or format_clock(view.now), "dim")), is_right=True),))
    return parts


def _build_chips(*words: tuple[str, int], style: str) -> Part:
    return tuple(PartForm(weight, line((f" {text} ", style))) for text, weight in words)


def _build_mode(view: View) -> Part:
    words = view.mode.value
    brief = _MODE_BRIEF.get(view.mode, words)
    if view.was_simulated:
        words = f"{Mode.SIMULATED.value} {words}"
        brief = f"{_MODE_BRIEF[Mode.SIMULATED]} {brief}"
    return _build_chips((words, 78), (brief, 99), style=_MODE_STYLE[view.mode])


def _list_state_wordings(view: View, quiet: int) -> tuple[Line, ...]:
    """Return alternative texts for the cluster state and its note, longest first.

    While diagnoses are hidden from participants, only client and data impact is shown.
    """
    state = build_cluster_status(view).state
    alerts = []
    if quiet:
        alerts.append(line((f"no data {format_age(quiet)}", "warn")))
    if view.journal:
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

    Server-side counters lag behind a stall, so their rate is hidden during client impact.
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
    if state is LoadState.NO_SQL:
        return line(("0 QPS", "dim"))
    if last is None:
        return ()
    unit = _UNITS.get(state, "ops/s")
    impact = status.client_impact
    is_traffic_shown = impact.traffic is not None and impact.shown is impact.traffic
    if status.client_state is not None and not is_traffic_shown:
        return line((f"— {unit}", "dim"))
    style = {LoadState.ZERO: "bad", LoadState.IDLE: "dim"}.get(state, "t")
    baseline_ops = impact.traffic.baseline_ops if impact.traffic and is_traffic_shown else None
    ops = last.ops if find_tool_name(view) else round_rate(last.ops, baseline_ops)
    return line((f"{shorten_number(ops)} {unit}", style))


def compose_header(all_parts: list[Part], kill: str, columns: int) -> Line:
    """Lay out as many fields as fit beside the kill switch, which is always shown.

    At `MIN_STEADY_COLUMNS` or wider, the fields and their positions depend only on the width. The cluster state uses
    the longest text that fits the remaining space.
    """
    kill_label = _choose_kill_label(columns)
    kill_start = columns - count_cells(kill_label)
    gap = 2 if columns >= MIN_WIDE_COLUMNS else 1
    room = kill_start - (gap - 1)  # The label's padding provides one cell of the gap.
    is_steady = columns >= MIN_STEADY_COLUMNS
    measure = _measure_kept_room if is_steady else _measure_text
    forms = [part[0] for part in _drop_lightest(all_parts, room, lambda form: measure(form, gap))]

    right_forms = [form for form in forms if form.is_right]
    if is_steady:
        right_forms = [_align_right(form) for form in right_forms]
    right = _join_forms(right_forms, gap)
    right = tuple(dropwhile(lambda span: span[0].isspace(), right))  # The state may extend into an empty field.

    left = _join_forms([form for form in forms if not form.is_right and not form.wordings], gap)
    margin = (" ", "t")  # Replaces the first gap.
    left = (margin, *left[1:], (" " * gap, "t")) if left else (margin,)

    free_width = room - measure_width(left) - measure_width(right) - 1
    state_forms = [form for form in forms if form.wordings]
    state = _choose_wording(state_forms[0], free_width) if state_forms else EMPTY_LINE
    row = (*pad((*left, *state), room - measure_width(right)), *right)
    return (*pad(row, kill_start), (kill_label, kill))


def _choose_kill_label(columns: int) -> str:
    if columns >= 140:
        return " KILL SWITCH: ctrl+r reverts all "
    if columns >= 60:
        return " ctrl+r revert all "
    if columns >= 10:
        return " ctrl+r "
    return " ^R "


def _choose_wording(form: PartForm, cells: int) -> Line:
    """Return the longest text that fits.

    A one-digit duration is measured as two digits, so that the choice does not change when it reaches 10s.
    """
    for wording in form.wordings:
        if count_cells(_ONE_DIGIT_DURATION.sub("00s", get_plain_text(wording))) <= cells:
            return wording
    return form.text


def _measure_text(form: PartForm, gap: int) -> int:
    return measure_width(form.text) + gap if form.text else 0


def _measure_kept_room(form: PartForm, gap: int) -> int:
    width = measure_width(form.text) if form.room is None else form.room
    return width + gap if width else 0


def _drop_lightest(parts: list[Part], room: int, measure: Callable[[PartForm], int]) -> list[Part]:
    """Drop the lowest-weight variants until the fields fit. Each returned field starts with the variant to show."""
    kept_parts = list(parts)
    while len(kept_parts) > 1 and sum(measure(forms[0]) for forms in kept_parts) > room:
        weight_by_index = {index: forms[0].weight for index, forms in enumerate(kept_parts) if measure(forms[0])}
        lightest = min(weight_by_index, key=lambda index: weight_by_index[index])
        shorter_forms = kept_parts[lightest][1:]
        if shorter_forms:
            kept_parts[lightest] = shorter_forms
        else:
            del kept_parts[lightest]
    return kept_parts


def _align_right(form: PartForm) -> PartForm:
    return form._replace(text=line(" " * ((form.room or 0) - measure_width(form.text)), *form.text))


def _join_forms(forms: list[PartForm], gap: int) -> Line:
    """Join the texts of the fields, each preceded by a gap."""
    spans: list[Span] = []
    for form in forms:
        if form.text:
            spans += [(" " * gap, "t"), *form.text]
    return tuple(spans)


class Header(Board):
    """The header line shown at the top of every screen."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    quiet: reactive[int] = reactive(0, repaint=False, init=False)  # Seconds without observations, or 0.

    class KillPressed(Message):
        """Posted when the operator clicks the kill switch."""

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self.connected = False
        self.failed = False
        self.read_only = False
        self._clock = ""  # Set when the clock has advanced past the view's time.

    def watch_view(self) -> None:
        self._clock = ""
        self.rebuild()

    def show_clock(self, now: float) -> None:
        """Advance only the clock. Advancing the view's time would make its sources appear silent."""
        before = self._clock or format_clock(self.view.now)
        self._clock = format_clock(now)
        if self._rows and (before, "dim") in self._rows[0] and len(before) == len(self._clock):
            self.replace_spans(0, self._rows[0].index((before, "dim")), [line((self._clock, "dim"))])
        else:
            self.rebuild()

    def watch_quiet(self) -> None:
        self.rebuild()

    def rebuild(self) -> None:
        if not self.is_mounted or not self.size.width:
            return
        all_parts = build_header_parts(
            self.view, self.connected, failed=self.failed, quiet=self.quiet, read_only=self.read_only, clock=self._clock
        )
        kill_style = "kill" if has_active_faults(self.view) else "kill-idle"
        self.paint([compose_header(all_parts, kill_style, self.size.width)])

    def on_click(self, event: events.Click) -> None:
        if not self.rows_shown:
            return
        kill_label, _ = self.rows_shown[0][-1]
        if event.x >= self.size.width - count_cells(kill_label):
            self.post_message(self.KillPressed())
