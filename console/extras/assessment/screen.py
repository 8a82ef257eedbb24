"""The failure modes screen, which shows each mode's latest and past test results. `enter` runs a test."""

from collections import Counter

from textual import on
from textual.app import ComposeResult
from textual.message import Message

from console.model.session.listed_rows import TrialEntry, TrialOutcome
from console.model.session.session_api import UnavailableError
from console.ui.keys import Where, build_bindings
from console.ui.screens.kinds import LoadedScreen
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, filter_rows
from console.ui.widgets.text_listing import TextListing
from console.util.formatting import format_utc_minute

OUTCOME_GLYPHS: dict[TrialOutcome, tuple[str, str]] = {
    TrialOutcome.DEFENDED: ("■", "ok"),
    TrialOutcome.FAILED: ("✖", "bad"),
    TrialOutcome.NOT_CHECKABLE: ("·", "dim"),
    TrialOutcome.UNTESTED: ("·", "faint"),
}
TRIAL_COLUMNS = (
    Column("no", "NO", width=2, keep=60, right=True),
    Column("result", "RESULT", width=15, keep=100),
    Column("name", "FAILURE MODE", width=42, keep=95),
    Column("critical", "", width=8, keep=50),
    Column("trend", "HISTORY", width=11, keep=70),
    Column("at", "RUN (UTC)", width=16, keep=40),
)


def _build_cells(entry: TrialEntry) -> dict[str, Cell]:
    glyph, style = OUTCOME_GLYPHS[entry.result]
    result_cell = ("… testing", "accent") if entry.running else (f"{glyph} {entry.result.label}", style)
    name_style = "strong" if entry.result is TrialOutcome.FAILED else "t"
    severity = "critical" if entry.critical else ""
    history_glyphs = "".join(OUTCOME_GLYPHS[outcome][0] for outcome in entry.history)
    last_run = format_utc_minute(entry.at_wall) if entry.at_wall else ""
    return {
        "no": (str(entry.number), "dim"),
        "result": result_cell,
        "name": (entry.name, name_style),
        "critical": (severity, "dim"),
        "trend": (history_glyphs, "dim"),
        "at": (last_run, "dim"),
    }


class TrialList(Listing):
    BINDINGS = build_bindings(Where.TRIAL)
    title = "Failure modes"

    class TryAllRequested(Message):
        """Posted to test all failure modes."""

    def __init__(self) -> None:
        super().__init__(id="trial")
        self.entries: tuple[TrialEntry, ...] = ()
        self.message = "loading…"

    def action_try_all(self) -> None:
        self.post_message(self.TryAllRequested())

    def build_status(self) -> Line:
        counts = Counter(entry.result for entry in self.entries)
        parts = [f"{counts[outcome]} {outcome.label}" for outcome in TrialOutcome if counts[outcome]]
        return line((", ".join(parts), "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.entries:
            return [Row(line((self.message, "dim")))]
        table = fit_grid(TRIAL_COLUMNS, columns)
        rows = (Row(table.build_row(_build_cells(entry)), entry.id) for entry in self.entries)
        return [Row(table.build_header()), *filter_rows(rows, self.filter_text)]


class TrialText(TextListing):
    """Shows the evidence, recommended action and symptoms of the selected failure mode."""

    def __init__(self) -> None:
        super().__init__(id="trial-text")
        self.entry: TrialEntry | None = None

    def show_entry(self, entry: TrialEntry | None) -> None:
        """Show a failure mode. The scroll position is reset only when the selection changes."""
        if entry is None or self.entry is None or entry.id != self.entry.id:
            self.first_row = 0
        self.entry = entry
        self.rebuild()

    def build_heading(self) -> Line:
        return line((self.entry.id if self.entry is not None else "Nothing selected", "title"))

    def build_rows(self, columns: int) -> list[Row]:
        if self.entry is None:
            return []
        evidence = self.entry.evidence or "This failure mode has not been tested."
        _, result_style = OUTCOME_GLYPHS[self.entry.result]
        rows = [line((part, result_style)) for part in wrap(evidence, columns)]
        rows += [EMPTY_LINE, *(line((part, "t")) for part in wrap(f"Action: {self.entry.action}", columns))]
        for symptom in self.entry.signature:
            rows += [line((part, "dim")) for part in wrap(symptom, columns)]
        return [Row(r) for r in rows]


class TrialScreen(LoadedScreen):
    """The screen opened with `M`. It reloads every two seconds to show the progress of a running test."""

    CSS_PATH = find_style_sheets("trial")
    BINDINGS = build_bindings(Where.PAIR)
    MAIN_LIST = TrialList
    PLACES = (Where.TRIAL, Where.PAIR, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield TrialList()
        yield TrialText()

    async def _load_data(self) -> None:
        session = self.console.session
        if session is None:
            raise UnavailableError("not connected yet")
        self._show_entries(await session.lookups.trials.list_trials())

    def _show_problem(self, problem: str) -> None:
        self._show_entries((), problem)

    def _show_entries(self, entries: tuple[TrialEntry, ...], problem: str = "") -> None:
        listing = self.query_one(TrialList)
        if (entries, problem) != (listing.entries, listing.message):
            listing.entries = entries
            listing.message = problem
            listing.rebuild()
        self._show_selected()

    def _show_selected(self) -> None:
        listing = self.query_one(TrialList)
        entries_by_id = {entry.id: entry for entry in listing.entries}
        selected = entries_by_id.get(listing.cursor) if listing.cursor else None
        self.query_one(TrialText).show_entry(selected)

    @on(Listing.Moved)
    def _handle_move(self) -> None:
        self._show_selected()

    @on(Listing.Chosen)
    def _try_chosen(self, message: Listing.Chosen) -> None:
        self._start_trial(message.key)

    @on(TrialList.TryAllRequested)
    def _try_all(self) -> None:
        self._start_trial("all")

    def _start_trial(self, name: str) -> None:
        if self.console.session is not None:
            self.console.show_notice(self.console.session.lookups.trials.run_trial(name), "info")
            self.start_loading()
