"""The header: one line with the state of cluster and console, and the kill switch always at its right end."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import reduce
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
    room: int | None = None  # the cells kept for a text that changes, so that its neighbors stay; None: its width
    is_right: bool = False  # it stands beside the kill switch
    # Only for the state, which gets all free cells: the wordings to try, longest first. `text` is the last resort.
    wordings: tuple[Line, ...] = ()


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
    wordings = _list_state_wordings(view, quiet) if connected else ()
    out: list[Part] = [
        (PartForm(20, line(("Chaos Console", "title"))),),
        (PartForm(92, line((clip(clean_text(view.project), MAX_PROJECT_WIDTH), "accent"))),),
        _build_mode(view) if connected else (PartForm(99, line((" OFFLINE ", "badge-quiet"))),),
        _build_chips(("READ-ONLY", 79), ("RO", 97), style="badge") if read_only or view.read_only else (),
        _build_detection(view) if connected else (),
        (PartForm(98, wordings[-1] if wordings else (), STATE_ROOM, wordings=wordings),),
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


def _list_state_wordings(view: View, quiet: int) -> tuple[Line, ...]:
    """Return the state of the cluster with a note, in ever shorter wordings.

    While somebody is to find the fault, the state is only what clients and data suffer.
    """
    state = build_cluster_status(view).state
    is_hidden = bool(view.starting) or (view.is_opinion_hidden and state.impact < Impact.SLOWED)
    alerts = [line((f"no data {format_age(quiet)}", "warn"))] if quiet else []
    alerts += [line((clip(clean_text(view.journal), MAX_REASON_WIDTH), "bad"))] if view.journal else []
    if is_hidden:
        return (*alerts, EMPTY_LINE)
    style = "chip-quiet" if state.impact is Impact.NONE else f"chip-{IMPACT_TONES[state.impact]}"
    words = _TIME_UNIT.sub(lambda unit: unit[0].lower(), (state.brief or state.summary).upper())
    short_words = reduce(lambda text, pair: text.replace(*pair), _ABBREVIATIONS, words)
    chip = line((f" {words} ", style))
    short_chip = line((f" {short_words} ", style))
    notes = alerts or [line((clean_text(detail), "t")) for detail in state.details]
    with_notes = [line(*each, " ", *note) for each in (chip, short_chip) for note in notes]
    # Without new data the state may be outdated, so that warning outranks it.
    return (*with_notes, alerts[0]) if quiet else (*with_notes, chip, short_chip)


def _build_detection(view: View) -> Part:
    """Return that the engine's reports do not count as evidence, where that is so: detection then takes longer."""
    return (PartForm(15, line(("blind diagnosis", "dim"))), PartForm(79, line(("blind", "dim")))) if view.blind else ()


_TIME_UNIT = re.compile(r"(?<=\d) ?(?:MS|S|MIN|M|H)(?![A-Z])")  # stays lowercase in an uppercase label
_ONE_DIGIT_DURATION = re.compile(r"(?<= )\ds\b")
_ABBREVIATIONS = (("TRANSACTIONS", "TXNS"), ("STATE UNKNOWN", "UNKNOWN"), (" FOR ", " "))
_UNITS = {LoadState.SERVED: "req/s", LoadState.IDLE: "req/s", LoadState.SQL: "QPS"}  # short enough for `LOAD_ROOM`


def _build_load(view: View) -> Line:
    """Return the workload as a word or a number.

    The servers' counters lag behind a stall, so their number is left out then.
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
    ops = round_rate(last.ops, impact.traffic.baseline_ops if impact.traffic and is_traffic_shown else None)
    if find_tool_name(view):
        ops = last.ops
    return line((f"{shorten_number(ops)} {unit}", style))


def compose_header(all_parts: list[Part], kill: str, columns: int) -> Line:
    """Return as many parts as fit beside the kill switch, which always stays.

    From `MIN_STEADY_COLUMNS` on, only the width decides which parts are shown and where. The state adapts its wording
    to the cells that are left.
    """
    chip = next(words for least, words in _KILL_LABELS if columns >= least)
    gap = 2 if columns >= MIN_WIDE_COLUMNS else 1
    chip_start = columns - count_cells(chip)
    room = chip_start - (gap - 1)  # the chip's own padding is one cell of the gap
    is_steady = columns >= MIN_STEADY_COLUMNS
    measure = _measure_kept_room if is_steady else _measure_text
    forms = [part[0] for part in _drop_lightest(all_parts, room, lambda form: measure(form, gap))]
    right = _join_forms([_align_right(form) if is_steady else form for form in forms if form.is_right], gap)
    right = tuple(dropwhile(lambda span: span[0].isspace(), right))  # the state may use an empty field beside it
    left = _join_forms([form for form in forms if not form.is_right and not form.wordings], gap)
    margin = (" ", "t")  # in place of the first gap
    left = (margin, *left[1:], (" " * gap, "t")) if left else (margin,)
    free = room - measure_width(left) - measure_width(right) - 1
    state = next((_choose_wording(form, free) for form in forms if form.wordings), ())
    row = (*pad((*left, *state), room - measure_width(right)), *right)
    return (*pad(row, chip_start), (chip, kill))


def _choose_wording(form: PartForm, cells: int) -> Line:
    """Return the longest wording that fits. A one-digit duration counts as two, so the wording stays at 10s."""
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
