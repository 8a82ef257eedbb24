"""The base class for log views, whose wrapped entries can also be selected with the keyboard."""

from typing import NamedTuple, cast

from msgspec import Struct
from textual.geometry import Offset
from textual.selection import Selection

from console.ui.base_app import BaseApp
from console.ui.messages import Notice
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    clean_text,
    get_plain_text,
    line,
    measure_width,
    pad,
    wrap,
)

from .listing import Row
from .text_listing import MAX_COLUMN, TextListing


class LogEntry(Struct, frozen=True):
    """A log entry. `head` is shown on the first row, and the text wraps beside it with a hanging indent."""

    text: str
    style: str = "t"
    head: Line = EMPTY_LINE
    lead: Line = EMPTY_LINE  # A prefix of `text` that has its own styles.

    @property
    def plain_text(self) -> str:
        """The entry's text for copying."""
        return get_plain_text(self.head) + clean_text(self.text)


class _RowOrigin(NamedTuple):
    """Maps a row to its entry index, its starting character in that entry, and its indentation."""

    entry: int
    begin: int
    indent: int


def _build_first_line(entry: LogEntry, text: str) -> Line:
    """Style an entry's first row. The prefix `entry.lead` keeps its own styles only if all of it fits on this row."""
    lead_text = get_plain_text(entry.lead)
    if text.startswith(lead_text):
        return line(*entry.head, *entry.lead, (text.removeprefix(lead_text), entry.style))
    return line(*entry.head, (text, entry.style))


class LogListing(TextListing):
    """An auto-scrolling log view. Subclasses implement `build_entries`, and `describe_empty` for the empty state."""

    follows_end = True

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self._entries: list[LogEntry] = []
        self._origins: list[_RowOrigin] = []
        self._anchor: int | None = None  # The entry where the keyboard selection started.
        self._moving_end = 0  # The entry at the movable end of the keyboard selection.

    def build_entries(self) -> list[LogEntry]:
        """Return all entries, oldest first."""
        raise NotImplementedError

    def describe_empty(self, columns: int) -> list[Line]:  # noqa: ARG002  (for subclasses)
        """Return the lines to show when there are no entries."""
        return []

    def build_rows(self, columns: int) -> list[Row]:
        entries = self.build_entries()
        if self.text_selection is not None and entries[: len(self._entries)] != self._entries:
            self.screen.clear_selection()  # The selected rows now hold different entries.
        self._entries = entries
        self._origins = []
        rows: list[Row] = []
        for number, entry in enumerate(entries):
            indent = measure_width(entry.head)
            plain = entry.plain_text
            position = len(get_plain_text(entry.head))  # Where the next row starts in `plain`.
            for index, part in enumerate(wrap(entry.text, columns - indent)):
                position = max(position, plain.find(part, position))  # Skip the spaces that wrapping removed.
                if index == 0:
                    self._origins.append(_RowOrigin(number, begin=0, indent=0))
                    rows.append(Row(_build_first_line(entry, part)))
                else:
                    self._origins.append(_RowOrigin(number, begin=position, indent=indent))
                    rows.append(Row(line(*pad(EMPTY_LINE, indent), (part, entry.style))))
                position += len(part)
        return rows or [Row(EMPTY_LINE), *(Row(text) for text in self.describe_empty(columns))]

    # Text selection

    def action_mark(self) -> None:
        """Select the newest visible entry, or clear the selection if there is one."""
        if self.text_selection is not None:
            self.screen.clear_selection()
        elif self._entries:
            last_row = min(len(self._origins), self.first_row + self.body_height) - 1
            self._anchor = self._moving_end = self._origins[last_row].entry
            self._mark_entries()

    def _mark_entries(self) -> None:
        """Select all entries from the one where the keyboard selection started to the one where it currently ends."""
        if self._anchor is None:
            return
        first, last = sorted((self._anchor, self._moving_end))
        rows = [n for n, origin in enumerate(self._origins) if first <= origin.entry <= last]
        last_row_length = len(get_plain_text(self._all_rows[rows[-1]].line))
        self.screen.selections = {self: Selection(Offset(0, rows[0]), Offset(last_row_length, rows[-1]))}

    def move_cursor(self, rows: int) -> None:
        """Extend the keyboard selection, or scroll if there is none."""
        if self._anchor is None:
            super().move_cursor(rows)
            return
        self._moving_end = max(0, min(len(self._entries) - 1, self._moving_end + rows))
        self._mark_entries()
        shown_rows = [n for n, origin in enumerate(self._origins) if origin.entry == self._moving_end]
        self._bring_into_sight(shown_rows[-1])
        self._bring_into_sight(shown_rows[0])
        self.redraw()

    def action_copy(self) -> None:
        if not cast(BaseApp, self.app).copy_marked():
            self.post_message(Notice("nothing selected: v selects the last line, ↑ and ↓ extend", "warn"))

    def get_selection(self, selection: Selection) -> tuple[str, str] | None:
        """Return the selected text as it was logged, without the line breaks added by wrapping."""
        if not self._origins:
            return None
        start, end = selection
        first, begin = self._find_character(start or Offset(0, 0))
        last, stop = self._find_character(end or Offset(MAX_COLUMN, len(self._origins) - 1))
        texts = [entry.plain_text for entry in self._entries[first : last + 1]]
        texts[-1] = texts[-1][:stop]
        texts[0] = texts[0][begin:]
        return "\n".join(texts), "\n"

    def _find_character(self, offset: Offset) -> tuple[int, int]:
        """Convert a list offset to (entry index, character index)."""
        row = max(0, min(len(self._origins) - 1, offset.y))
        origin = self._origins[row]
        length = len(get_plain_text(self._all_rows[row].line)) - origin.indent
        if offset.y > row:
            return origin.entry, origin.begin + length
        return origin.entry, origin.begin + max(0, min(length, offset.x - origin.indent))

    def selection_updated(self, selection: Selection | None) -> None:
        if selection is None:
            self._anchor = None
        super().selection_updated(selection)
