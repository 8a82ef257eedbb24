"""The header: one line with the state of cluster and console, and the kill switch always at its right end."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from textual import events
from textual.message import Message
from textual.reactive import reactive

from console.model.health.cluster_status import Impact, build_cluster_status
from console.model.view import Mode, View
from console.ui.formatting import format_age, format_clock, round_to_two_digits, shorten_number
from console.ui.host import BLANK_VIEW
from console.ui.status_words import (
    IMPACT_TONES,
    UNIT_BY_STATE,
    LoadState,
    choose_console_word,
    find_last_interval,
    find_load_state,
    has_active_faults,
)
from console.ui.styled_text import Line, clean_text, clip, count_cells, line, measure_width, pad

from .board import Board

_MODE_STYLE = {Mode.LIVE: "chip-info", Mode.SIMULATED: "badge", Mode.REPLAY: "chip-info"}
_MODE_BRIEF = {Mode.SIMULATED: "SIM"}
# The minimum columns, and the text.
_KILL_LABELS = ((140, " KILL SWITCH: ctrl+r reverts all "), (60, " ctrl+r revert all "), (10, " ctrl+r "), (0, " ^R "))
MIN_WIDE_COLUMNS = 100  # columns; in a narrower header the gaps are smaller
MIN_STEADY_COLUMNS = 80  # a narrower header cannot keep room for what it does not show
STATE_ROOM = len(" CLIENTS STALLED FOR 10s ")
WORD_ROOM = len(" FAULT ACTIVE ")
LOAD_ROOM = len("8.8k ops/s")
MAX_PROJECT_WIDTH = 18
MAX_REASON_WIDTH = 30  # cells for a reason; the timeline has the whole sentence


class PartForm(NamedTuple):
    """One form of a part of the header. Where room is short, the form with the lowest weight is dropped first."""

    weight: int
    text: Line
    room: int | None = None  # the cells kept for a text that changes, so that its neighbours stay; None: its width
    is_right: bool = False  # it stands beside the kill switch


Part = tuple[PartForm, ...]  # the forms of one part, the longest first; after the last one the part is left out


def build_header_parts(
    view: View, connected: bool, failed: bool, quiet: int, read_only: bool, clock: str = ""
) -> list[Part]:
    """Return the parts of the header in their order.

    Args:
        clock: Shown in place of the time of the view.
    """
    word, style = choose_console_word(view, failed)
    injected_line = line((f"{len(view.begun)}/{view.limit}", "strong"), (" injected", "dim"))
    out: list[Part] = [
        (PartForm(20, line(("Chaos Console", "title"))),),
        (PartForm(92, line((clip(clean_text(view.project), MAX_PROJECT_WIDTH), "accent"))),),
        _build_mode(view) if connected else (PartForm(99, line((" OFFLINE ", "badge-quiet"))),),
        _build_chips(("READ-ONLY", 79), ("RO", 97), style="badge") if read_only or view.read_only else (),
        _build_detection(view) if connected else (),
        (PartForm(98, _build_state(view) if connected and not view.starting else (), STATE_ROOM),),
        (PartForm(96, line((clip(clean_text(view.journal), MAX_REASON_WIDTH), "bad")), room=0),),
        (PartForm(95, line((f"no data {format_age(quiet)}" if quiet else "", "warn")), room=0),),
        (PartForm(100, line((f" {word} " if word else "", style)), WORD_ROOM, is_right=True),),
        (PartForm(60, _build_load(view), LOAD_ROOM, is_right=True),),
        (PartForm(10, injected_line, is_right=True),) if connected else (),
        (PartForm(91, line((clock or format_clock(view.now), "dim")), is_right=True),) if connected else (),
    ]
    return [part for part in out if part and (part[0].text or part[0].room)]


def _build_chips(*words: tuple[str, int], style: str) -> Part:
    return tuple(PartForm(weight, line((f" {text} ", style))) for text, weight in words)


def _build_mode(view: View) -> Part:
    words = view.mode.value
    brief = _MODE_BRIEF.get(view.mode, words)
    if view.was_simulated:
        words = f"{Mode.SIMULATED.value} {words}"
        brief = f"{_MODE_BRIEF[Mode.SIMULATED]} {brief}"
    return _build_chips((words, 78), (brief, 99), style=_MODE_STYLE[view.mode])


def _build_state(view: View) -> Line:
    """Return the state of the cluster. While somebody is to find the fault, only what clients and data suffer."""
    state = build_cluster_status(view).state
    if view.is_opinion_hidden and state.impact < Impact.SLOWED:
        return ()
    style = "chip-quiet" if state.impact is Impact.NONE else f"chip-{IMPACT_TONES[state.impact]}"
    words = _TIME_UNIT.sub(lambda unit: unit[0].lower(), (state.brief or state.summary).upper())
    return line((f" {words} ", style))


def _build_detection(view: View) -> Part:
    """Return that the engine's reports do not count as evidence, where that is so: detection then takes longer."""
    return (PartForm(15, line(("blind diagnosis", "dim"))), PartForm(79, line(("blind", "dim")))) if view.blind else ()


_TIME_UNIT = re.compile(r"(?<=\d) ?(?:MS|S|MIN|M|H)(?![A-Z])")  # stays lowercase in an uppercase label
_LOAD_OFF_WORDS = {LoadState.OFF: "load off", LoadState.DONE: "load off", LoadState.IDLE: "no load"}


def _build_load(view: View) -> Line:
    """Return the workload as a word or a number.

    The servers' counters lag behind a stall, so they are left out then.
    """
    status = build_cluster_status(view)
    if status.series.is_by_reads and status.client_state is not None:
        return ()
    last = find_last_interval(view)
    state = find_load_state(view)
    if view.cluster.application is not None and view.cluster.application.is_paused:
        return line(("probes paused", "dim"))
    if state is LoadState.SILENT:
        return line(("load silent", "warn"))
    if last is None or state in (LoadState.OFF, LoadState.DONE, LoadState.IDLE):
        return () if state not in _LOAD_OFF_WORDS else line((_LOAD_OFF_WORDS[state], "dim"))
    unit = UNIT_BY_STATE.get(state, "ops/s")
    return line((f"{shorten_number(round_to_two_digits(last.ops))} {unit}", "bad" if state is LoadState.ZERO else "t"))


def compose_header(all_parts: list[Part], kill: str, columns: int) -> Line:
    """Return as many parts as fit beside the kill switch, which always stays."""
    chip = next(words for least, words in _KILL_LABELS if columns >= least)
    gap = 2 if columns >= MIN_WIDE_COLUMNS else 1
    chip_start = columns - count_cells(chip)
    room = chip_start - (gap - 1)  # the chip's own padding is one cell of the gap
    parts = all_parts
    if columns >= MIN_STEADY_COLUMNS:  # what is shown then depends on the width, and not on the state
        parts = _drop_lightest(parts, room, lambda form: _measure_kept_room(form, gap))
    parts = _drop_lightest(parts, room, lambda form: measure_width(form.text) + gap if form.text else 0)
    left_line = _join_forms([forms[0] for forms in parts if not forms[0].is_right], gap)
    at_right = [forms[0] for forms in parts if forms[0].is_right]
    right = _join_forms([_align_right(form) for form in at_right], gap)
    if measure_width(left_line) + measure_width(right) > room:
        right = _join_forms(at_right, gap)
    margin = (" ", "t")  # in place of the first gap
    row = (*pad((margin, *left_line[1:]), room - measure_width(right)), *right)
    return (*pad(row, chip_start), (chip, kill))


def _measure_kept_room(form: PartForm, gap: int) -> int:
    width = measure_width(form.text) if form.room is None else form.room
    return width + gap if width else 0


def _drop_lightest(parts: list[Part], room: int, measure: Callable[[PartForm], int]) -> list[Part]:
    """Return the parts that fit, each from the first of its forms that is left."""
    kept_parts = list(parts)
    while len(kept_parts) > 1 and sum(measure(forms[0]) for forms in kept_parts) > room:
        lightest = min(
            (n for n, forms in enumerate(kept_parts) if measure(forms[0])), key=lambda n: kept_parts[n][0].weight
        )
        kept_parts[lightest : lightest + 1] = [kept_parts[lightest][1:]] if kept_parts[lightest][1:] else []
    return kept_parts


def _align_right(form: PartForm) -> PartForm:
    return form._replace(text=line(" " * ((form.room or 0) - measure_width(form.text)), *form.text))


def _join_forms(forms: list[PartForm], gap: int) -> Line:
    """Return the texts of some forms, each after a gap."""
    return tuple(span for form in forms if form.text for span in ((" " * gap, "t"), *form.text))


class Header(Board):
    """The header line."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    quiet: reactive[int] = reactive(0, repaint=False, init=False)  # seconds without observations, 0 if there are some

    class KillPressed(Message):
        """The operator clicked on the kill switch."""

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self.connected = False
        self.failed = False
        self.read_only = False
        self._clock = ""  # a later time than that of the view, if there is one

    def watch_view(self) -> None:
        self._clock = ""
        self.rebuild()

    def show_clock(self, now: float) -> None:
        """Advance the clock alone: at a later time, the sources of the view would count as silent."""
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
        self.paint(
            [compose_header(all_parts, "kill" if has_active_faults(self.view) else "kill-idle", self.size.width)]
        )

    def on_click(self, event: events.Click) -> None:
        if self.rows_shown and event.x >= self.size.width - count_cells(self.rows_shown[0][-1][0]):
            self.post_message(self.KillPressed())
