"""The footer and the status bars for disarming, unsent alerts, the consistency check, demo captions and replays."""

from __future__ import annotations

from collections.abc import Sequence

from textual.reactive import reactive

from console.model.consistency import CheckPhase, CheckState, Verdict, format_counts
from console.model.view import Chapter, ChartMark, Playback, View
from console.ui.formatting import format_clock_tenths
from console.ui.host import BLANK_VIEW
from console.ui.keys import Key
from console.ui.layout import WIDE_SCREEN
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    Span,
    count_cells,
    fit_words,
    join_ends,
    join_parts,
    line,
    measure_width,
    pad,
    wrap,
)

from .board import Board
from .chart_marks import draw_mark

NOTICE_GLYPHS = {"good": "●", "warn": "▲", "bad": "✖", "info": "▸"}
MAX_CAPTION_ROWS = 3


def compose_footer(keys: Sequence[tuple[Key, bool]], columns: int) -> Line:
    """Return the highest-priority keys that fit, in key table order. Disabled keys are struck through."""
    cost = {id(k): count_cells(k.first_key) + count_cells(k.label) + 4 for k, _ in keys}
    kept_keys = sorted(keys, key=lambda k: -k[0].show)
    while kept_keys and sum(cost[id(k)] for k, _ in kept_keys) > columns:
        kept_keys.pop()
    chosen_ids = {id(k) for k, _ in kept_keys}
    row: Line = ()
    for key, enabled in keys:
        if id(key) in chosen_ids:
            style = ("key", "dim") if enabled else ("key-off", "faint")
            row = line(*row, "  " if row else " ", (key.first_key, style[0]), (f" {key.label}", style[1]))
    return row


class Footer(Board):
    """The bottom line of every screen, which shows key hints or a notice."""

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self._keys: tuple[tuple[Key, bool], ...] = ()
        self._dialog: Line = EMPTY_LINE
        self._notice: tuple[str, str] = ("", "info")

    @property
    def notice(self) -> str:
        """The notice shown instead of the keys, or an empty string."""
        return self._notice[0]

    def show_keys(self, keys: Sequence[tuple[Key, bool]], dialog: Line = EMPTY_LINE) -> None:
        """Show key hints.

        Args:
            keys: Pairs of (key, enabled).
            dialog: The key hints of the open dialog.
        """
        self._keys = tuple(keys)
        self._dialog = dialog
        self.rebuild()

    def show_notice(self, text: str, tone: str = "info") -> None:
        """Show a notice instead of the keys. An empty string restores the keys."""
        if (text, tone) != self._notice:
            self._notice = (text, tone)
            self.rebuild()

    def rebuild(self) -> None:
        if not self.is_mounted or self.size.width < 4:
            return
        text, tone = self._notice
        if not text:
            dialog_line = line(" ", *self._dialog, " ") if self._dialog else EMPTY_LINE
            self.paint([(*dialog_line, *compose_footer(self._keys, self.size.width - measure_width(dialog_line)))])
            return
        glyph = line((f" {NOTICE_GLYPHS.get(tone, '▸')} ", f"notice-{tone}"))
        self.paint([line(*glyph, *fit_words(text, self.size.width - measure_width(glyph), f"notice-{tone}"))])


_DISARMED_HEAD = " DISARMED  "
_DISARMED_TAIL = "  A re-arm "
DISARMED_BAR_WIDTH = len(_DISARMED_HEAD + _DISARMED_TAIL)  # Excluding the reason.


def build_disarmed_bar(reason: str, columns: int) -> list[Line]:
    """Return a full-width bar that says why the console is disarmed."""
    tail = line((_DISARMED_TAIL, "alarm"))
    head = line((_DISARMED_HEAD, "alarm"))
    room = columns - measure_width(tail)
    return [(*pad((*head, *fit_words(reason, room - measure_width(head), "alarm")), room, "alarm"), *tail)]


def build_unsent_bar(message: str, columns: int) -> list[Line]:
    """Return a full-width bar for a critical alert that could not be delivered."""
    head = line((" ALERT NOT SENT  ", "alarm"))
    details = message.removeprefix("alert not sent for ")
    return [pad((*head, *fit_words(details, columns - measure_width(head) - 1, "alarm")), columns, "alarm")]


def build_check_bar(check: CheckState, columns: int) -> list[Line]:
    """Return a bar with the consistency check's counts, its longest write gap and any violation message."""
    analysis = check.analysis
    tone = {Verdict.VALID: "ok", Verdict.VIOLATED: "bad"}.get(analysis.verdict, "warn" if check.history else "info")
    phase = "" if check.phase is CheckPhase.RECORDING else check.phase.label.upper()
    word = phase if phase and check.history and columns < 100 else f"CHECK {phase}".strip()
    head = line((f" {word} ", f"chip-{tone}"), " ")
    tail = line(("C", "key"), (" details ", "dim"))
    gap = f"{check.longest_gap_s:.1f}s"
    parts = [
        line((format_counts(analysis), "bad" if tone == "bad" else "strong")),
        line(("longest write gap " if columns >= 100 else "max gap ", "dim"), gap),
    ]
    if check.stale_reads and check.is_running:
        parts.append(line(("stale reads", "warn")))
    shown_parts = join_parts(parts if check.history else (), columns - measure_width(head))
    is_roomy = measure_width(head) + measure_width(shown_parts) + measure_width(tail) < columns
    has_reason = analysis.checked or not check.is_running
    reason = check.error or (analysis.reason if has_reason else "")
    if not reason and check.is_running:
        reason = check.describe_unled()
    reason_tone = "bad" if tone == "bad" else "warn"
    lower_lines = [line(" ", *fit_words(reason, columns - 2, reason_tone))] if reason else []
    return [join_ends(line(*head, *shown_parts), tail if is_roomy else EMPTY_LINE, columns), *lower_lines]


def build_chapter_bar(chapter: Chapter, columns: int) -> list[Line]:
    """Return the chapter title, such as `3/7 Fault`, and its caption.

    The caption is placed beside the title if it fits in two lines, and below the title otherwise.
    """
    tail = _build_chapter_hint(chapter, columns)
    head = line((f" {chapter.number}/{chapter.total} {chapter.title} ", "chip-act"), " ")
    beside = wrap(chapter.caption, columns - measure_width(head) - measure_width(tail) - 4)
    if len(beside) <= 2:
        out = [join_ends(line(*head, (beside[0], "strong")), tail, columns)]
        return out + [line(" " * measure_width(head), (row, "strong")) for row in beside[1:]]
    lower_lines = wrap(chapter.caption, columns - 2)
    rows = (
        lower_lines
        if len(lower_lines) <= MAX_CAPTION_ROWS
        else [*lower_lines[: MAX_CAPTION_ROWS - 1], lower_lines[MAX_CAPTION_ROWS - 1] + " …"]
    )
    return [join_ends(head, tail, columns), *(line(" ", (row, "strong")) for row in rows)]


def _build_chapter_hint(chapter: Chapter, columns: int) -> Line:
    """Return a hint for the Space key, such as `Space: next`, or an empty line if Space does nothing."""
    if not chapter.waiting:
        if chapter.until is None:
            return EMPTY_LINE
        action = "skip the wait"
    elif chapter.passes:
        action = "skip"
    elif chapter.number == chapter.total:
        action = "finish"
    elif chapter.following and columns >= WIDE_SCREEN[0]:
        action = f"next ({chapter.following})"
    else:
        action = "next"
    return line(("Space", "key"), (f": {action} ", "dim"))


def build_playback_bar(playback: Playback, columns: int) -> list[Line]:
    """Return the replay progress bar, with its event markers and playback speed."""
    duration_s = max(playback.duration, 0.001)
    head = line(
        (" ▸ " if playback.playing else " ‖ ", "accent"), (format_clock_tenths(playback.position), "strong"), " "
    )
    speed = f"×{playback.speed:g}"
    tail = line(
        f" {format_clock_tenths(playback.duration)}", (f"  {speed} ", "accent"), *_build_playback_status(playback)
    )
    room = columns - measure_width(head) - measure_width(tail)
    if room < 10:
        return [join_parts([head, line((speed, "accent"))], columns)]
    at = min(room - 1, max(0, int(playback.position / duration_s * (room - 1))))
    track: list[Span] = [("━", "accent") if n < at else ("─", "faint") for n in range(room)]
    for t, label in playback.marks:
        n = min(room - 1, max(0, int(t / duration_s * (room - 1))))
        track[n] = draw_mark(label)
    track[at] = ("█", "strong")
    return [line(*head, *track, *tail)]


def _build_playback_status(playback: Playback) -> Line:
    """Return the replay's loading progress. Once it is fully loaded, return the most recently passed marker."""
    if playback.evaluated is not None and playback.evaluated < playback.duration:
        return line((f" loaded {int(100 * playback.evaluated / playback.duration):2}%", "info"))
    passed = [label for t, label in playback.marks if t <= playback.position]
    return (
        line((f" {ChartMark.find_label(passed[-1]):<10}"[:11], draw_mark(passed[-1])[1])) if passed else line(" " * 11)
    )


def build_bars(view: View, columns: int, *, has_status: bool = False) -> list[Line]:
    """Return all bars for a view, top first. `has_status` omits the consistency check and disarmed bars."""
    out: list[Line] = []
    if view.disarmed and not has_status:
        out += build_disarmed_bar(view.disarmed, columns)
    if view.unsent_alert:
        out += build_unsent_bar(view.unsent_alert, columns)
    if view.cluster.consistency is not None and not has_status:
        out += build_check_bar(view.cluster.consistency, columns)
    if view.chapter is not None:
        caption = build_chapter_bar(view.chapter, columns)
        rows = 2 if columns >= WIDE_SCREEN[0] else 3  # Reserve rows so that the panes do not shift.
        out += [*caption, *[EMPTY_LINE] * (rows - len(caption))]
    if view.playback is not None:
        out += build_playback_bar(view.playback, columns)
    return out


class Bars(Board):
    """Displays all status bars. Its height fits the content, and it is hidden when empty."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    def __init__(self, *, has_status: bool = False) -> None:
        super().__init__()
        self._has_status = has_status

    def on_mount(self) -> None:
        self._rows_wanted = 0
        self.display = False

    def watch_view(self) -> None:
        self.rebuild()

    def rebuild(self) -> None:
        if not self.is_mounted:
            return
        rows = build_bars(self.view, self.app.size.width, has_status=self._has_status)
        if len(rows) != self._rows_wanted:
            self._rows_wanted = len(rows)
            self.styles.height = len(rows)
            self.display = bool(rows)
        self.paint(rows)
