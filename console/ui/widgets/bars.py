"""The footer and the status bars for disarming, unsent alerts, the consistency check, demo captions and replays."""

from collections.abc import Callable, Sequence

from textual import events
from textual.reactive import reactive

from console.model.consistency import CheckPhase, CheckState, Verdict, format_counts
from console.model.view import Chapter, ChartMark, Playback, View
from console.monitor.impact.cluster_status import build_cluster_status
from console.ui.formatting import format_clock_tenths
from console.ui.host import BLANK_VIEW
from console.ui.keys import Key
from console.ui.layout import WIDE_SCREEN
from console.ui.status_labels import choose_console_word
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
MAX_CAPTION_ROWS = 6  # About 450 characters at 80 columns.
HINT_PADDING = 4  # Space reserved around each key hint.
MIN_WIDE_COLUMNS = 100  # A narrower check bar uses shorter labels.
MIN_TRACK_WIDTH = 10
PLAYBACK_STATUS_WIDTH = 11
SPEED_HINT_WIDTH = 8


def compose_footer(keys: Sequence[tuple[Key, bool]], columns: int) -> Line:
    """Return the highest-priority keys that fit, in key table order. Disabled keys are omitted."""
    kept_keys = sorted((key for key, enabled in keys if enabled), key=lambda key: -key.footer_rank)
    width = sum(map(_measure_hint, kept_keys))
    while kept_keys and width > columns:
        width -= _measure_hint(kept_keys.pop())
    kept_ids = {id(key) for key in kept_keys}

    row: Line = ()
    for key, _ in keys:
        if id(key) in kept_ids:
            row = line(*row, "  " if row else " ", (key.first_key, "key"), (f" {key.label}", "dim"))
    return row


def _measure_hint(key: Key) -> int:
    return count_cells(key.first_key) + count_cells(key.label) + HINT_PADDING


class Footer(Board):
    """The bottom line of every screen, which shows key hints."""

    _keys: Sequence[tuple[Key, bool]] = ()
    _dialog: Line = EMPTY_LINE

    def show_keys(self, keys: Sequence[tuple[Key, bool]], dialog: Line = EMPTY_LINE) -> None:
        """Show the hints of the open dialog, followed by these pairs of (key, enabled)."""
        self._keys = keys
        self._dialog = dialog
        self.rebuild()

    def rebuild(self) -> None:
        dialog_line = line(" ", *self._dialog, " ") if self._dialog else EMPTY_LINE
        self.paint([(*dialog_line, *compose_footer(self._keys, self.size.width - measure_width(dialog_line)))])

    def on_click(self, event: events.Click) -> None:
        """Press the key of the hint under the pointer. A hint is a key and the label that follows it."""
        names = {"esc": "escape", "enter": "enter", "tab": "tab"} if self._dialog else {}
        names |= {key.first_key: key.keys.split(",")[0] for key, enabled in self._keys if enabled}
        spans = self._rows[0] if self._rows else EMPTY_LINE
        for index, (text, style) in enumerate(spans):
            start = measure_width(spans[:index])
            if style == "key" and text in names and start <= event.x < measure_width(spans[: index + 2]):
                self.app.simulate_key(names[text])


class NoticeBar(Board):
    """A message that covers the line above the footer, so that the keys stay visible and no pane moves."""

    notice = ""
    _tone = "info"

    def show_notice(self, text: str, tone: str, *, has_dialog: bool) -> None:
        """Show a notice, or hide the bar if it is empty. It moves to the top for a dialog, which may need its line."""
        self.notice = text
        self._tone = tone
        self.display = bool(text)
        self.set_class(has_dialog, "top")
        self.rebuild()

    def rebuild(self) -> None:
        style = f"notice-{self._tone}"
        glyph = f" {NOTICE_GLYPHS.get(self._tone, '▸')} "
        if self.size.width > len(glyph):
            self.paint([line((glyph, style), *fit_words(self.notice, self.size.width - len(glyph), style))])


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
    is_violated = analysis.verdict is Verdict.VIOLATED
    is_wide = columns >= MIN_WIDE_COLUMNS
    head = line(_build_check_chip(check, is_wide=is_wide), " ")

    parts = []
    if check.history:
        parts.append(line((format_counts(analysis), "bad" if is_violated else "strong")))
        gap_label = "longest write gap " if is_wide else "max gap "
        parts.append(line((gap_label, "dim"), f"{check.longest_gap_s:.1f}s"))
        if check.stale_reads and check.is_running:
            parts.append(line(("stale reads", "warn")))
    shown_parts = join_parts(parts, columns - measure_width(head))

    key_hint = line(("C", "key"), (" details ", "dim"))
    if measure_width(head) + measure_width(shown_parts) + measure_width(key_hint) >= columns:
        key_hint = EMPTY_LINE
    lines = [join_ends(line(*head, *shown_parts), key_hint, columns)]
    if message := _find_check_message(check):
        lines.append(line(" ", *fit_words(message, columns - 2, "bad" if is_violated else "warn")))
    return lines


def _build_check_chip(check: CheckState, *, is_wide: bool) -> Span:
    """Return the check's phase, colored by its verdict."""
    if check.analysis.verdict is Verdict.VALID:
        tone = "ok"
    elif check.analysis.verdict is Verdict.VIOLATED:
        tone = "bad"
    else:
        tone = "warn" if check.history else "info"

    if check.phase is CheckPhase.RECORDING:
        label = "CHECK"
    elif check.history and not is_wide:  # Leave room for the counts.
        label = check.phase.label.upper()
    else:
        label = f"CHECK {check.phase.label.upper()}"
    return f" {label} ", f"chip-{tone}"


def _find_check_message(check: CheckState) -> str:
    """Return the check's error, the reason for its verdict or a caveat, or an empty string."""
    if check.error:
        return check.error
    has_verdict = check.analysis.checked or not check.is_running
    if has_verdict and check.analysis.reason:
        return check.analysis.reason
    return check.describe_uncovered() if check.is_running else ""


def build_chapter_bar(chapter: Chapter, columns: int) -> list[Line]:
    """Return the chapter title, such as `3/7 Fault`, and its caption.

    The caption is placed beside the title if it fits in two lines, and below the title otherwise.
    """
    tail = _build_chapter_hint(chapter, columns)
    chip_style = "chip-bad" if chapter.has_failed else "chip-act"
    head = line((f" {chapter.number}/{chapter.total} {chapter.title} ", chip_style), " ")
    tail_width = max(measure_width(tail), SPEED_HINT_WIDTH)  # A screencast's caption must not reflow.
    beside = wrap(chapter.caption, columns - measure_width(head) - tail_width - 4)
    if len(beside) <= 2:
        first_line = join_ends(line(*head, (beside[0], "strong")), tail, columns)
        return [first_line, *(line(" " * measure_width(head), (row, "strong")) for row in beside[1:])]

    rows = wrap(chapter.caption, columns - 2)
    if len(rows) > MAX_CAPTION_ROWS:
        rows = rows[:MAX_CAPTION_ROWS]
        rows[-1] += " …"
    return [join_ends(head, tail, columns), *(line(" ", (row, "strong")) for row in rows)]


def _build_chapter_hint(chapter: Chapter, columns: int) -> Line:
    """Return a hint for the Space key, such as `Space: next`, or an empty line if Space does nothing."""
    if chapter.speed > 1:
        return line((f"▸▸ ×{chapter.speed:g} ", "accent"))
    if not chapter.waiting:
        if chapter.until is None:  # Set while the demo waits for the cluster rather than for the user.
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
    if room < MIN_TRACK_WIDTH:
        return [join_parts([head, line((speed, "accent"))], columns)]

    def find_column(t: float) -> int:
        return min(room - 1, max(0, int(t / duration_s * (room - 1))))

    position = find_column(playback.position)
    track: list[Span] = [("━", "accent")] * position + [("─", "faint")] * (room - position)
    for t, label in playback.marks:
        track[find_column(t)] = draw_mark(label)
    track[position] = ("█", "strong")
    return [line(*head, *track, *tail)]


def _build_playback_status(playback: Playback) -> Line:
    """Return the replay's loading progress. Once it is fully loaded, return the most recently passed marker."""
    if playback.evaluated is not None and playback.evaluated < playback.duration:
        return line((f" loaded {int(100 * playback.evaluated / playback.duration):2}%", "info"))
    passed = [label for t, label in playback.marks if t <= playback.position]
    if not passed:
        return line(" " * PLAYBACK_STATUS_WIDTH)
    _, style = draw_mark(passed[-1])
    text = f" {ChartMark.find_label(passed[-1])}".ljust(PLAYBACK_STATUS_WIDTH)
    return line((text[:PLAYBACK_STATUS_WIDTH], style))


def build_bars(view: View, columns: int, *, has_status: bool = False) -> list[Line]:
    """Return all bars for a view, top first.

    Args:
        has_status: The screen already shows the consistency check and the disarmed state, so omit their bars.
    """
    lines: list[Line] = []
    if view.disarmed and not has_status:
        lines += build_disarmed_bar(view.disarmed, columns)
    if view.unsent_alert:
        lines += build_unsent_bar(view.unsent_alert, columns)
    if view.cluster.consistency is not None and not has_status:
        lines += build_check_bar(view.cluster.consistency, columns)
    if view.chapter is not None:
        caption = build_chapter_bar(view.chapter, columns)
        rows = 2 if columns >= WIDE_SCREEN[0] else 3  # Reserve rows so that the panes do not shift.
        lines += caption
        lines += [EMPTY_LINE] * (rows - len(caption))
    if view.playback is not None:
        lines += build_playback_bar(view.playback, columns)
    return lines


def build_hidden_cluster_bars(view: View, columns: int) -> list[Line]:
    """Return the alerts about the session's cluster, for a screen whose header does not show it."""
    lines = build_disarmed_bar(view.disarmed, columns) if view.disarmed else []
    if view.needs_attention:
        state = choose_console_word(view)[0] if view.active else build_cluster_status(view).state.summary
        text = f"Dashboard cluster: {state} · esc goes back to {view.project}"
        lines.append(pad(line((" ", "alarm"), *fit_words(text, columns - 1, "alarm")), columns, "alarm"))
    return lines


class Bars(Board):
    """Displays all status bars. Its height fits the content, and it is hidden when empty."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    def __init__(self, find_subject: Callable[[], object] = lambda: None, *, has_status: bool = False) -> None:
        super().__init__()
        self._find_subject = find_subject
        self._has_status = has_status

    def on_mount(self) -> None:
        self._rows_wanted = 0
        self.display = False

    def watch_view(self) -> None:
        self.rebuild()

    def rebuild(self) -> None:
        if not self.is_mounted:
            return
        is_hidden = self._find_subject() is not None
        rows = build_bars(self.view, self.app.size.width, has_status=self._has_status or is_hidden)
        if is_hidden:
            rows += build_hidden_cluster_bars(self.view, self.app.size.width)
        if len(rows) != self._rows_wanted:
            self._rows_wanted = len(rows)
            self.styles.height = len(rows)
            self.display = bool(rows)
        self.paint(rows)
