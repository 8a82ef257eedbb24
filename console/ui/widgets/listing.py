"""The base class for scrollable, bordered lists with row selection and optional auto-scrolling."""

from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import NamedTuple

from msgspec import Struct
from textual import events
from textual.geometry import Size
from textual.message import Message
from textual.reactive import reactive

from console.model.view import View
from console.ui.host import BLANK_VIEW
from console.ui.keys import Where, build_bindings
from console.ui.styled_text import EMPTY_LINE, Line, get_plain_text, line, pad
from console.ui.themes import BORDERS_BY_THEME

from .board import Board
from .frame import draw_frame, find_thumb_rows

WHEEL_ROWS = 3  # Rows scrolled per mouse wheel step.
MIN_PINNED_HEIGHT = 3  # A shorter list has no room to keep its column titles in view.
_STYLES_KEPT_WHEN_STALE = ("faint", "selected")


def dim_line(spans: Line) -> Line:
    """Return a line without its status colors, so that stale data cannot be mistaken for the current state."""
    return tuple((text, style if style in _STYLES_KEPT_WHEN_STALE else "dim") for text, style in spans)


class Row(Struct, frozen=True):
    """One line of a list. Rows with a `key` can be selected.

    If `draw` is set, it builds the line lazily, so a list of a thousand stores renders only the visible rows.
    """

    line: Line = EMPTY_LINE
    key: str = ""
    draw: Callable[[], Line] | None = None

    @property
    def drawn(self) -> Line:
        """The line to display."""
        return self.line if self.draw is None else self.draw()

    @property
    def is_header(self) -> bool:
        """Whether the row has only column titles, as `Grid.build_header` draws them."""
        styles = [style for text, style in self.line if text.strip()]
        return not self.key and len(styles) > 1 and set(styles) == {"head"}


def is_match(filter_text: str, text: str) -> bool:
    """Return whether text contains the filter, ignoring case. A leading `!` negates the filter."""
    if filter_text.startswith("!"):
        return filter_text[1:].lower() not in text.lower()
    return filter_text.lower() in text.lower()


def filter_rows(rows: Iterable[Row], filter_text: str) -> list[Row]:
    """Return the rows that match a filter. Non-selectable rows are always kept."""
    if not filter_text:
        return list(rows)
    return [row for row in rows if not row.key or is_match(filter_text, get_plain_text(row.drawn))]


class _DrawnState(NamedTuple):
    """Everything that affects a list's appearance. Used to skip redundant redraws."""

    shown: list[Line]
    width: int
    height: int
    border: tuple[Line, Line, Line]
    first: int
    cursor_index: int | None  # Index of the selected row.
    row_count: int
    shows_focus: bool
    theme: str

    @property
    def cursor_row(self) -> int | None:
        """The selected row's offset from the top border, or None if it is not visible."""
        if self.cursor_index is None or not self.first <= self.cursor_index < self.first + self.height - 2:
            return None
        return self.cursor_index - self.first + 1


class Listing(Board, can_focus=True):
    """A scrollable list of rows inside a border. Most panes, dialogs and screens are built on it.

    Subclasses implement `build_rows`, and optionally `build_heading`, `build_status` and `build_footer`. Call `rebuild`
    when the data changes. The selected row's key is in `cursor`, and the list posts `Moved` and `Chosen` messages.
    """

    BINDINGS = build_bindings(Where.LIST)
    title = ""
    follows_end = False  # Whether the list auto-scrolls to new rows, starting in follow mode.

    @dataclass(eq=False)
    class Chosen(Message):
        """Posted when a row is chosen with `enter` or a double click."""

        listing: Listing
        key: str

    @dataclass(eq=False)
    class Moved(Message):
        """Posted when the selection changes."""

        listing: Listing
        key: str

    def __init__(self, *, id: str | None = None, classes: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id, classes=classes)
        self.cursor = ""
        self.first_row = 0  # Index of the first visible row.
        self.follow = self.follows_end
        self.new_rows = 0  # Rows appended while following is paused.
        self.filter_text = ""
        self._all_rows: list[Row] = []
        self._thumb_grip = 0  # The row of the scrollbar thumb by which it is being dragged.
        self._drawn_state: _DrawnState | None = None
        self._drawn_lines: list[Line] | None = None  # The lines that were painted for `_drawn_state`.

    # Subclass hooks

    def build_rows(self, columns: int) -> list[Row]:  # noqa: ARG002  (for subclasses)
        """Return all rows for a body that is `columns` cells wide."""
        return []

    def list_keys(self) -> list[str]:
        return [r.key for r in self._all_rows if r.key]

    def build_heading(self) -> Line:
        """Return the heading for the top border: by default, the title and the active filter."""
        return line((self.title, "title-focus"), (f" /{self.filter_text}" if self.filter_text else "", "accent"))

    def build_status(self) -> Line:
        """Return the text for the right end of the top border."""
        return EMPTY_LINE

    def build_stale_note(self) -> Line:
        """Return a staleness note, or an empty line. If set, the note replaces the status and the rows are dimmed."""
        return EMPTY_LINE

    def build_footer(self) -> Line:
        """Return the text for the right end of the bottom border."""
        if not self.follows_end or self.follow:
            return EMPTY_LINE
        new = (f"+{self.new_rows} new ", "accent") if self.new_rows else ""
        return line(new, ("paused", "warn"), (" · end resumes", "dim"))

    # Drawing

    @property
    def body_height(self) -> int:
        """The number of rows that fit inside the border."""
        return max(0, self.size.height - 2)

    @property
    def body_width(self) -> int:
        """The width available to a row, excluding the border and one cell of padding on each side."""
        return max(1, self.size.width - 4)

    @property
    def drawable(self) -> bool:
        """True if the widget is large enough to be drawn."""
        size = self.size  # Read once, because Textual looks it up in the layout on every access.
        return self.is_mounted and size.height >= 3 and size.width >= 12

    def rebuild(self) -> None:
        """Rebuild and redraw the rows, keeping the selection and scroll position."""
        if not self.drawable:
            return
        previous_count = len(self._all_rows)
        self._all_rows = self.build_rows(self.body_width)
        if self.follows_end and not self.follow:
            self.new_rows += max(0, len(self._all_rows) - previous_count)
        keys = self.list_keys()
        if self.cursor not in keys:
            self.cursor = keys[0] if keys else ""
        self.redraw()

    def redraw(self) -> None:
        """Draw the current rows without rebuilding them."""
        if not self.drawable:
            return
        height = self.body_height
        size = self.size
        cursor_index = self.cursor_index
        last_first_row = max(0, len(self._all_rows) - height)
        self.first_row = last_first_row if self.follow else max(0, min(self.first_row, last_first_row))
        if cursor_index is not None and self._may_hide_cursor(size.height):
            self._scroll_to_row(cursor_index, self._list_selectable_indexes())

        shown_lines = [row.drawn for row in self._all_rows[self.first_row : self.first_row + height]]
        if header := self._find_header(self.first_row):
            shown_lines[0] = header
            cursor_index = None if cursor_index == self.first_row else cursor_index
        stale_note = self.build_stale_note()
        if stale_note:
            shown_lines = [dim_line(each) for each in shown_lines]
        state = _DrawnState(
            shown=shown_lines,
            width=size.width,
            height=size.height,
            border=(self.build_heading(), stale_note or self.build_status(), self.build_footer()),
            first=self.first_row,
            cursor_index=cursor_index,
            row_count=len(self._all_rows),
            shows_focus=self.shows_focus,
            theme=self.app.theme,
        )
        # `Board.paint` replaces `_rows`, so the identity check shows that nothing else has been painted since.
        if self._drawn_lines is self._rows and self._drawn_state == state:
            return  # Nothing has changed.

        self._paint_state(state)
        self._drawn_lines = self._rows
        self._drawn_state = state

    def _find_header(self, first_row: int) -> Line:
        """Return the column titles that cover this row if it is at the top, because they have scrolled away."""
        if self.body_height >= MIN_PINNED_HEIGHT and 0 < first_row < len(self._all_rows):
            for row in reversed(self._all_rows[: first_row + 1]):
                if not row.key and (row.is_header or not (row.line or row.draw)):  # An empty row ends a table.
                    return EMPTY_LINE if row is self._all_rows[first_row] else row.line
        return EMPTY_LINE

    def list_visible_indexes(self) -> range:
        """Return the indexes of the rows in view, without the one that pinned column titles cover."""
        covered_count = 1 if self._find_header(self.first_row) else 0
        return range(self.first_row + covered_count, self.first_row + self.body_height)

    def _may_hide_cursor(self, widget_height: int) -> bool:
        """Return whether a change in height or row count may have pushed a visible selection out of view."""
        drawn = self._drawn_state
        if drawn is None or drawn.cursor_row is None or self.follow:
            return False
        return drawn.row_count != len(self._all_rows) or drawn.height != widget_height

    def _paint_state(self, state: _DrawnState) -> None:
        columns = self.body_width
        body = []
        for index, row in enumerate(state.shown, state.first):
            marker = ("▸", "accent") if index == state.cursor_index and state.shows_focus else (" ", "t")
            body.append((marker, *pad(row, columns)))

        plain_frame, focus_frame = BORDERS_BY_THEME.get(state.theme, BORDERS_BY_THEME["chaos"])
        frame, style = (focus_frame, "frame-focus") if state.shows_focus else (plain_frame, "frame")
        thumb = find_thumb_rows(state.first, self.body_height, state.row_count)
        lines = draw_frame(body, (state.width, state.height), frame, style, *state.border, thumb)
        self.paint(lines, state.cursor_row)

    def _list_selectable_indexes(self) -> list[int]:
        return [index for index, row in enumerate(self._all_rows) if row.key]

    @property
    def cursor_index(self) -> int | None:
        """The index of the selected row, or None."""
        if not self.cursor:
            return None
        for index, row in enumerate(self._all_rows):
            if row.key == self.cursor:
                return index
        return None

    def set_filter(self, filter_text: str) -> None:
        """Show only the rows that match the filter. An empty string shows all rows."""
        self.filter_text = filter_text
        self.rebuild()

    # Navigation

    def move_cursor(self, rows: int) -> None:
        """Move the selection by `rows`, or scroll if no row is selectable."""
        selectable = self._list_selectable_indexes()
        current = self.cursor_index
        if current is None or not selectable:
            self.scroll_rows(rows)
            return
        position = selectable.index(current)
        target = selectable[max(0, min(len(selectable) - 1, position + rows))]
        self.cursor = self._all_rows[target].key
        self._scroll_to_row(target, selectable)
        self.redraw_for_cursor()
        if target != current:
            self.post_message(self.Moved(self, self.cursor))

    def select_row(self, key: str) -> bool:
        """Select a row and scroll it into view. Return False if there is no such row."""
        if not key or not any(r.key == key for r in self._all_rows):
            return False
        self.cursor = key
        self.scroll_to_cursor()
        return True

    def scroll_to_cursor(self) -> None:
        """Scroll the selected row into view."""
        self.move_cursor(0)

    def _scroll_to_row(self, index: int, selectable: list[int]) -> None:
        """Scroll to the selected row.

        If it is the first or last selectable row, also show the non-selectable rows before or after it, as far as they
        fit.
        """
        if index == selectable[0]:
            edge = 0
        elif index == selectable[-1]:
            edge = len(self._all_rows) - 1
        else:
            edge = index
        for row in (edge, index):
            self._bring_into_sight(row)

    def _bring_into_sight(self, row: int) -> None:
        """Scroll the minimum distance needed to show a row."""
        if row <= self.first_row:
            self.first_row = row - bool(self._find_header(row))
        elif row >= self.first_row + self.body_height:
            self.first_row = row - self.body_height + 1

    def redraw_for_cursor(self) -> None:
        """Redraw after the selection changes. Override this to rebuild content that depends on the selection."""
        self.redraw()

    def scroll_rows(self, rows: int) -> None:
        """Scroll by `rows`. In an auto-scrolling list, scrolling up pauses that, and reaching the end resumes it."""
        last = max(0, len(self._all_rows) - self.body_height)
        self.first_row = max(0, min(last, self.first_row + rows))
        if self.follows_end:
            is_at_end = self.first_row >= last
            wants_end = self.follow or rows > 0
            self.set_follow(is_at_end and wants_end)
        self.redraw()

    def set_follow(self, follow: bool) -> None:
        """Turn auto-scrolling to the end on or off."""
        self.follow = follow
        if follow:
            self.new_rows = 0

    def action_up(self) -> None:
        self.move_cursor(-1)

    def action_down(self) -> None:
        self.move_cursor(1)

    def action_page_up(self) -> None:
        self.move_cursor(-max(1, self.body_height - 1))

    def action_page_down(self) -> None:
        self.move_cursor(max(1, self.body_height - 1))

    def action_top(self) -> None:
        self.move_cursor(-len(self._all_rows))

    def action_bottom(self) -> None:
        if self.follows_end:
            self.set_follow(follow=True)
        self.move_cursor(len(self._all_rows))

    def action_home(self) -> None:
        self.action_top()

    def action_end(self) -> None:
        self.action_bottom()

    def action_hold(self) -> None:
        """Pause or resume auto-scrolling to the end of the list."""
        self.set_follow(not self.follow)
        self.redraw()

    def action_choose(self) -> None:
        if self.cursor:
            self.post_message(self.Chosen(self, self.cursor))

    def on_mouse_scroll_up(self, event: events.MouseScrollUp) -> None:
        event.stop()
        self.scroll_rows(-WHEEL_ROWS)

    def on_mouse_scroll_down(self, event: events.MouseScrollDown) -> None:
        event.stop()
        self.scroll_rows(WHEEL_ROWS)

    def on_mouse_down(self, event: events.MouseDown) -> None:
        """Start dragging the scrollbar. A press beside its thumb moves the thumb there first."""
        if thumb := self._find_thumb(event):
            self._thumb_grip = thumb.index(event.y - 1) if event.y - 1 in thumb else len(thumb) // 2
            self.screen.clear_selection()
            self.capture_mouse()
            if event.y - 1 not in thumb:
                self.on_mouse_move(event)

    def on_mouse_move(self, event: events.MouseEvent) -> None:
        if self.app.mouse_captured is self:
            hidden_count = len(self._all_rows) - self.body_height
            travel = self.body_height - len(find_thumb_rows(0, self.body_height, len(self._all_rows)))
            self.scroll_rows(round((event.y - 1 - self._thumb_grip) * hidden_count / max(1, travel)) - self.first_row)

    def on_mouse_up(self) -> None:
        self.release_mouse()

    def _find_thumb(self, event: events.MouseEvent) -> range:
        """Return the rows of the scrollbar thumb if the pointer is on the scrollbar, or else an empty range."""
        is_on_scrollbar = event.x == self.size.width - 1 and 0 < event.y <= self.body_height
        return find_thumb_rows(self.first_row, self.body_height, len(self._all_rows)) if is_on_scrollbar else range(0)

    def on_click(self, event: events.Click) -> None:
        first_y = 2 if self._find_header(self.first_row) else 1
        if not self.drawable or not first_y <= event.y <= self.body_height or self._find_thumb(event):
            return
        index = self.first_row + event.y - 1
        if not 0 <= index < len(self._all_rows) or self.text_selection is not None:  # A drag also ends with a click.
            return
        key = self._all_rows[index].key
        if not key:
            return

        event.prevent_default()  # A double click would also select all text.
        is_same_row = key == self.cursor
        self.cursor = key
        self.redraw_for_cursor()
        if is_same_row and event.chain > 1:
            self.post_message(self.Chosen(self, self.cursor))
        else:
            self.post_message(self.Moved(self, self.cursor))


class ViewListing(Listing):
    """A list that is rebuilt whenever the view that its screen binds to it changes."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)
    _held_size: Size | None = None

    @property
    def size(self) -> Size:
        """Textual looks the size up in the layout on every access, so it is read only once for each new view."""
        return super().size if self._held_size is None else self._held_size

    def watch_view(self) -> None:
        self._held_size = self.size
        try:
            self.rebuild()
        finally:
            self._held_size = None
