"""The failure modes screen, which shows each mode's latest and past test results. `enter` runs a test."""

from __future__ import annotations

from textual import on
from textual.app import ComposeResult
from textual.message import Message

from console.model.listed_rows import TrialEntry, TrialOutcome
from console.model.session_api import UnavailableError
from console.ui.keys import Where, build_bindings
from console.ui.screens.kinds import LoadedScreen
from console.ui.styled_text import EMPTY_LINE, Line, line, wrap
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, filter_rows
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


def _build_cells(e: TrialEntry) -> dict[str, Cell]:
    glyph, style = OUTCOME_GLYPHS[e.result]
    return {
        "no": (str(e.number), "dim"),
        "result": ("… testing", "accent") if e.running else (f"{glyph} {e.result.label}", style),
        "name": (e.name, "strong" if e.result is TrialOutcome.FAILED else "t"),
        "critical": ("critical" if e.critical else "", "dim"),
        "trend": ("".join(OUTCOME_GLYPHS[r][0] for r in e.history), "dim"),
        "at": (format_utc_minute(e.at_wall) if e.at_wall else "", "dim"),
    }


class TrialList(Listing):
    """The failure modes, one line each."""

    BINDINGS = build_bindings(Where.TRIAL)

    class TryAllRequested(Message):
        """Posted to test all failure modes."""

    def __init__(self) -> None:
        super().__init__(id="trial")
        self.entries: tuple[TrialEntry, ...] = ()
        self.message = "loading…"

    def action_try_all(self) -> None:
        self.post_message(self.TryAllRequested())

    def build_heading(self) -> Line:
        return line(("Failure modes", "title-focus"), (f" /{self.filter_text}" if self.filter_text else "", "accent"))

    def build_status(self) -> Line:
        counts = [(r, sum(e.result is r for e in self.entries)) for r in TrialOutcome]
        return line((", ".join(f"{n} {r.label}" for r, n in counts if n), "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.entries:
            return [Row(line((self.message, "dim")))]
        table = fit_grid(TRIAL_COLUMNS, columns)
        return [
            Row(table.build_header()),
            *filter_rows((Row(table.build_row(_build_cells(e)), e.id) for e in self.entries), self.filter_text),
        ]


class TrialText(Listing):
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
        rows = [line((part, OUTCOME_GLYPHS[self.entry.result][1])) for part in wrap(evidence, columns)]
        rows += [EMPTY_LINE, *(line((part, "t")) for part in wrap(f"Action: {self.entry.action}", columns))]
        rows += [line((part, "dim")) for text in self.entry.signature for part in wrap(text, columns)]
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
        self.query_one(TrialText).show_entry(next((e for e in listing.entries if e.id == listing.cursor), None))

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
