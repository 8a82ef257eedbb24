"""The base class for lists whose text can be selected with the mouse and copied.

The selection is Textual's own `Screen.selections`. In its offsets, y is the row index in the whole list and x is the
character index in the row.
"""

from rich.segment import Segment
from textual.geometry import Region
from textual.selection import Selection
from textual.strip import Strip

from console.ui.styled_text import count_cells, get_plain_text
from console.ui.terminal.image import Piece
from console.ui.wrapped_table import find_continuation

from .listing import Listing

MAX_COLUMN = 1_000_000  # Past the end of any row.
TEXT_COLUMN = 2  # The column where row text starts, after the border and the selection marker.


class TextListing(Listing):
    """A list of prose, commands or config lines. Dragging selects text, and `ctrl+c` copies it."""

    ALLOW_SELECT = True
    _should_resume = False  # Whether to resume following when the selection is cleared.

    def get_selection(self, selection: Selection) -> tuple[str, str] | None:
        """Return the selected text without its left margin. A wrapped command or config line is one line again."""
        text = ""
        separator = ""
        margin = 0 if selection.start is None else max(0, selection.start.x)
        for index, row in enumerate(self._all_rows):
            if (span := selection.get_span(index)) is None:
                continue
            start, end = span
            mark = find_continuation(row.drawn)
            plain = get_plain_text(row.drawn).removesuffix(mark)
            part = plain[max(0, start) : None if end == -1 else max(0, end)].rstrip()
            if separator:
                part = part.lstrip() if separator == " " else part[:margin].lstrip() + part[margin:]
            text += separator + part
            separator = " " if mark else "\n"
        return (text, "\n") if text else None

    def selection_updated(self, selection: Selection | None) -> None:
        """Pause auto-scrolling while text is selected."""
        if selection is None:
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
        if self.text_selection is None:
            return super().render_piece(region)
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
        marked_span = selection.get_span(row) if selection is not None and row < len(self._all_rows) else None
        if marked_span is not None:
            strip = self._highlight_selection(strip, get_plain_text(self._all_rows[row].drawn), *marked_span)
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
