"""The search screen, which lists results newest first, above the text of the selected result."""

from textual import on
from textual.app import ComposeResult

from console.model.session.listed_rows import FoundIn, SearchResult
from console.model.session.session_api import UnavailableError
from console.ui.keys import Where, build_bindings
from console.ui.markdown import render_markdown
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.ui.widgets.text_listing import TextListing
from console.util.formatting import format_utc_minute, pluralize
from console.util.structs import replace

from .base import ConsoleScreen

RESULT_COLUMNS = (
    Column("where", "SOURCE", width=10, keep=100),
    Column("name", "NAME", width=12, keep=90),
    Column("at", "TIME (UTC)", width=16, keep=40),
    Column("title", "TITLE", width=24, keep=80),
    Column("text", "TEXT", width=20, keep=95),
)
_SCREEN_BY_SOURCE = {FoundIn.TICKET: "incidents", FoundIn.HISTORY: "incidents", FoundIn.REPORT: "reports"}


def _build_cells(result: SearchResult) -> dict[str, Cell]:
    name = result.name
    if result.where is FoundIn.REPORT:  # Show only the suffix of a run ID. Its timestamp has a separate column.
        _, _, name = name.rpartition("-")
    time_text = format_utc_minute(result.at_wall) if result.at_wall else ""
    return {
        "where": (result.where.label, "info"),
        "name": (name, "strong"),
        "at": (time_text, "dim"),
        "title": (result.title, "t"),
        "text": (result.snippet, "dim"),
    }


class FoundList(Listing):
    BINDINGS = build_bindings(Where.SEARCH)

    def __init__(self, question: str) -> None:
        super().__init__(id="found")
        self.question = question
        self.found: tuple[SearchResult, ...] = ()
        self.message = "searching…"

    @property
    def selected(self) -> SearchResult | None:
        if not self.cursor:
            return None
        index = int(self.cursor)
        return self.found[index] if index < len(self.found) else None

    def build_heading(self) -> Line:
        return line(("Search ", "title-focus"), (self.question, "accent"))

    def build_status(self) -> Line:
        return line((pluralize(len(self.found), "result"), "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.found:
            return [Row(EMPTY_LINE), Row(line((self.message, "dim")))]
        *fixed_columns, text_column = RESULT_COLUMNS
        used_width = sum(column.width for column in fixed_columns) + 2 * len(RESULT_COLUMNS)
        text_column = replace(text_column, width=max(text_column.width, columns - used_width))
        table = fit_grid((*fixed_columns, text_column), columns)
        rows = (Row(table.build_row(_build_cells(result)), str(index)) for index, result in enumerate(self.found))
        return [Row(table.build_header()), *filter_rows(rows, self.filter_text)]


class FoundText(TextListing):
    """Shows the full text of the selected result."""

    def __init__(self) -> None:
        super().__init__(id="found-text")
        self.result: SearchResult | None = None
        self.lines: tuple[str, ...] = ()

    def show_result(self, result: SearchResult | None, lines: tuple[str, ...]) -> None:
        """Show a result, scrolling to the top if it differs from the current one."""
        if result != self.result:
            self.first_row = 0
        self.result = result
        self.lines = lines
        self.rebuild()

    def build_heading(self) -> Line:
        return line((f"{self.result.where.label} {self.result.name}" if self.result else "Nothing selected", "title"))

    def build_rows(self, columns: int) -> list[Row]:
        if self.result is not None and self.result.where is FoundIn.REPORT:
            return [Row(r) for r in render_markdown("\n".join(self.lines), columns)]
        rows = []
        for text in self.lines:
            rows += [Row(line(part)) for part in wrap(text, columns)]
        return rows


class SearchScreen(ConsoleScreen):
    """The search screen (`:search WORDS`)."""

    CSS_PATH = find_style_sheets("search")
    BINDINGS = build_bindings(Where.PAIR)
    MAIN_LIST = FoundList
    PLACES = (Where.SEARCH, Where.PAIR, Where.OVER, Where.SCREEN)

    def __init__(self, question: str) -> None:
        super().__init__()
        self.question = question

    def compose_body(self) -> ComposeResult:
        yield FoundList(self.question)
        yield FoundText()

    def set_up(self) -> None:
        super().set_up()
        self.call_after_refresh(self._start_search)  # A list has no selected row until it has been drawn.

    def _start_search(self) -> None:
        self.run_worker(self.load_unless_closed(self._run_search), name="search", group="search")

    async def _run_search(self) -> None:
        session = self.console.session
        listing = self.query_one(FoundList)
        try:
            if session is None:
                raise UnavailableError("not connected yet")
            listing.found = await session.lookups.search.find(self.question, logs=True)
            listing.message = "No results."
        except UnavailableError as error:
            listing.found = ()
            listing.message = str(error)
        listing.rebuild()
        await self._show_selected()

    async def _show_selected(self) -> None:
        session = self.console.session
        result = self.query_one(FoundList).selected
        lines: tuple[str, ...] = ()
        if session is not None and result is not None:
            lines = await session.lookups.search.read_result(result)
        self.query_one(FoundText).show_result(result, lines)

    @on(Listing.Moved)
    def _handle_move(self) -> None:
        self.load_in_background(self._show_selected, "result")

    @on(Listing.Chosen)
    def _open_chosen(self) -> None:
        """Open the screen that the result belongs to. If there is none, focus the result text."""
        result = self.query_one(FoundList).selected
        if result is not None and result.where in _SCREEN_BY_SOURCE:
            self.console.show_screen(_SCREEN_BY_SOURCE[result.where], result.name)
        elif result is not None and result.where is FoundIn.LOG:
            self.console.show_details(result.name)
        else:
            self.query_one(FoundText).focus()

    def go_back(self) -> None:
        """Return focus to the list if the result text has it. Otherwise clear the filter or close the screen."""
        if self.query_one(FoundText).has_focus:
            self.query_one(FoundList).focus()
        else:
            super().go_back()
