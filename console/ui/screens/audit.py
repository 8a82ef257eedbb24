"""The audit log screen: recent entries, the log's integrity status, and details of the selected entry."""

from textual import on
from textual.app import ComposeResult

from console.model.session.listed_rows import AuditEntry
from console.model.session.session_api import UnavailableError
from console.ui.keys import Where, build_bindings
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.ui.widgets.text_listing import TextListing
from console.util.formatting import format_utc, pluralize

from .kinds import LoadedScreen

AUDIT_COLUMNS = (
    Column("seq", "ROW", width=6, keep=90, right=True),
    Column("at", "TIME (UTC)", width=14, keep=80),
    Column("action", "ACTION", width=14, keep=100),
    Column("actor", "ACTOR", width=16, keep=60),
    Column("text", "DETAILS", width=20, keep=95),
)
MIN_ACTOR_COLUMNS = 100  # Minimum width at which the actor column is shown.
_STYLE_BY_ACTION = {"refused": "warn", "inject": "info", "revert": "ok", "kill-switch": "bad", "approval": "accent"}


def _build_cells(entry: AuditEntry) -> dict[str, Cell]:
    return {
        "seq": (str(entry.seq), "dim"),
        "at": (format_utc(entry.at_wall)[5:19], "dim"),
        "action": (entry.action, _STYLE_BY_ACTION.get(entry.action, "strong")),
        "actor": (entry.actor, "t"),
        "text": (entry.text, "dim"),
    }


class AuditList(Listing):
    """Lists audit log entries, newest first."""

    BINDINGS = build_bindings(Where.AUDIT)
    title = "Audit log"

    def __init__(self) -> None:
        super().__init__(id="audit")
        self.entries: tuple[AuditEntry, ...] = ()
        self.problem = "loading…"
        self.chain_message = ""
        self.chain_intact = True

    def build_status(self) -> Line:
        return line((self.chain_message or pluralize(len(self.entries), "row"), "dim" if self.chain_intact else "bad"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.entries:
            return [Row(EMPTY_LINE), Row(line((self.problem or "The audit log is empty.", "dim")))]
        fixed_columns = [c for c in AUDIT_COLUMNS[:-1] if columns >= MIN_ACTOR_COLUMNS or c.key != "actor"]
        room = columns - sum(c.width + 2 for c in fixed_columns) - 2
        table = fit_grid((*fixed_columns, Column("text", "DETAILS", width=max(20, room), keep=95)), columns)
        rows = filter_rows((Row(table.build_row(_build_cells(e)), str(e.seq)) for e in self.entries), self.filter_text)
        return [Row(table.build_header()), *rows] if rows else [Row(line(("no row matches the filter", "dim")))]


class AuditRowText(TextListing):
    def __init__(self) -> None:
        super().__init__(id="audit-row")
        self.row_id = ""
        self.lines: tuple[str, ...] = ()

    def show_row(self, row_id: str, lines: tuple[str, ...]) -> None:
        """Show an entry, scrolling to the top if it differs from the current one."""
        if (row_id, lines) != (self.row_id, self.lines):
            self.first_row = 0 if row_id != self.row_id else self.first_row
            self.row_id = row_id
            self.lines = lines
            self.rebuild()

    def build_heading(self) -> Line:
        return line((f"Row {self.row_id}" if self.row_id else "Nothing selected", "title"))

    def build_rows(self, columns: int) -> list[Row]:
        rows = []
        for text in self.lines:
            indent = " " * min(columns // 2, len(text) - len(text.lstrip(" ")))  # `wrap` would drop JSON indentation.
            rows += [Row(line((indent + part, "t"))) for part in wrap(text.lstrip(" "), columns - len(indent))]
        return rows


class AuditScreen(LoadedScreen):
    """The audit log screen (`L`). Verifies the log on opening and reloads it every two seconds."""

    CSS_PATH = find_style_sheets("audit")
    BINDINGS = build_bindings(Where.PAIR)
    MAIN_LIST = AuditList
    PLACES = (Where.AUDIT, Where.PAIR, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield AuditList()
        yield AuditRowText()

    def set_up(self) -> None:
        super().set_up()
        self.run_worker(self._verify_chain(), name="audit seals", group="audit seals")

    async def _verify_chain(self) -> None:
        session = self.console.session
        listing = self.query_one(AuditList)
        if session is not None:
            listing.chain_message, listing.chain_intact = await session.lookups.audit.verify_chain()
            listing.rebuild()

    async def _load_data(self) -> None:
        session = self.console.session
        if session is None:
            raise UnavailableError("Not connected yet.")
        self._show_entries(await session.lookups.audit.list_rows())
        selected = self.query_one(AuditList).cursor
        lines = await session.lookups.audit.read_row(int(selected)) if selected else ()
        self.query_one(AuditRowText).show_row(selected, lines)

    def _show_problem(self, problem: str) -> None:
        self._show_entries((), problem)
        self.query_one(AuditRowText).show_row("", ())

    def _show_entries(self, entries: tuple[AuditEntry, ...], problem: str = "") -> None:
        listing = self.query_one(AuditList)
        if (entries, problem) != (listing.entries, listing.problem):
            listing.entries = entries
            listing.problem = problem
            listing.rebuild()

    @on(Listing.Moved)
    def _load_row(self) -> None:
        self.start_loading()

    @on(Listing.Chosen)
    def _focus_row(self) -> None:
        """Focus the entry text so that it can be scrolled."""
        self.query_one(AuditRowText).focus()

    def go_back(self) -> None:
        """Return focus to the list if the entry text has it. Otherwise clear the filter or close the screen."""
        if self.query_one(AuditRowText).has_focus:
            self.query_one(AuditList).focus()
        else:
            super().go_back()
