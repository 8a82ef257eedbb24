"""The base class for log views, whose wrapped lines can be selected with the keyboard or mouse and copied.

The selection is Textual's own `Screen.selections`, which mouse drags also set. In its offsets, y is the row index in
the whole list and x is the character index in the row.
"""

from __future__ import annotations

from typing import NamedTuple, cast

from msgspec import Struct
from rich.segment import Segment
from textual.geometry import Offset, Region
from textual.selection import Selection
from textual.strip import Strip

from console.ui.base_app import BaseApp
from console.ui.messages import Notice
from console.ui.styled_text import (
    EMPTY_LINE,
    Line,
    clean_text,
    count_cells,
    get_plain_text,
    line,
    measure_width,
    pad,
    wrap,
)
from console.ui.terminal.image import Piece

from .listing import Listing, Row

MAX_COLUMN = 1_000_000  # Past the end of any row.
TEXT_COLUMN = 2  # The column where row text starts, after the border and the selection marker.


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


class LogListing(Listing):
    """An auto-scrolling log view. Subclasses implement `build_entries`, and `describe_empty` for the empty state."""

    ALLOW_SELECT = True
    follows_end = True

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self._entries: list[LogEntry] = []
        self._origins: list[_RowOrigin] = []
        self._anchor: int | None = None  # The entry where the keyboard selection started.
        self._moving_end = 0  # The entry at the movable end of the keyboard selection.
        self._should_resume = False  # Whether to resume following when the selection is cleared.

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
        """Pause auto-scrolling while text is selected."""
        if selection is None:
            self._anchor = None
            if self._should_resume:
                self._should_resume = False
                self.set_follow(follow=True)
        elif self.follow:
            self._should_resume = True
            self.set_follow(follow=False)
        self.redraw()
        self.refresh()

    def render_piece(self, region: Region) -> Piece:
        """Render a single-row region, including the selection highlight."""
        return region.y, region.x, self.render_lines(region)[0]

    def render_line(self, y: int) -> Strip:
        """Render a row with offsets for mouse selection, and highlight its selected part."""
        strip = super().render_line(y)
        row = self.first_row + y - 1
        if y < 1:  # The top and bottom borders map to the start and end of the visible text.
            return strip.apply_offsets(-MAX_COLUMN, row + 1)
        if y > self.body_height:
            return strip.apply_offsets(MAX_COLUMN, row - 1)
        selection = self.text_selection
        marked_span = selection.get_span(row) if selection is not None and row < len(self._origins) else None
        if marked_span is not None:
            strip = self._highlight_selection(strip, get_plain_text(self._all_rows[row].line), *marked_span)
        return strip.apply_offsets(-TEXT_COLUMN, row)

    def _highlight_selection(self, strip: Strip, text: str, start: int, end: int) -> Strip:
        """Highlight the characters of a row's text from `start` to `end`. An `end` of -1 is the end of the row."""
        if end == -1:
            end = len(text)
        start_cell = TEXT_COLUMN + count_cells(text[: max(0, start)])
        end_cell = TEXT_COLUMN + count_cells(text[: max(0, end)])
        if start_cell >= end_cell:
            return strip
        before, inside, after = strip.divide([start_cell, end_cell, strip.cell_length])
        style = self._filter_style(self._get_text_style("cursor"))
        return Strip.join([before, Strip(Segment.apply_style(inside, post_style=style)), after])
