"""The experiment screens: the library with the selected experiment's plan, and the progress of a run."""

from textual import on
from textual.app import ComposeResult

from console.model.session.session_api import RefusedError
from console.model.view import ExperimentEntry, ExperimentRun, View
from console.ui.keys import Where, build_bindings
from console.ui.panes.run_progress import STATUS_TONES, RunProgress
from console.ui.panes.throughput import ThroughputChart
from console.ui.styled_text import EMPTY_LINE, Line, line
from console.ui.table import Cell, Column, fit_grid
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing, Row, ViewListing, filter_rows
from console.util.formatting import pluralize

from .base import ConsoleScreen

EXPERIMENT_COLUMNS = (
    Column("name", "EXPERIMENT", width=26, keep=100),
    Column("type", "TYPE", width=14, keep=60),
    Column("scope", "SCOPE", width=19, keep=70),
    Column("failure", "FAILURE", width=8, keep=50),
    Column("targets", "TARGETS", width=7, keep=40, right=True),
    Column("title", "TITLE", width=40, keep=90),
)


class RunScreen(ConsoleScreen):
    """Shows a running experiment and its result, above the throughput chart."""

    CSS_PATH = find_style_sheets("run")
    BINDINGS = build_bindings(Where.RUN)
    PLACES = (Where.RUN, Where.OVER, Where.SCREEN, Where.LIST)

    def __init__(self, entry: ExperimentEntry) -> None:
        super().__init__()
        self._entry = entry
        self._progress = RunProgress()

    def compose_body(self) -> ComposeResult:
        yield self._progress
        yield ThroughputChart().data_bind(ConsoleScreen.view)

    @property
    def main_list(self) -> Listing:
        return self._progress

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        self._progress.show_experiment(self._entry, new.experiment, new.now)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action == "confirm":
            return self.overlay is None and _awaits_confirmation(self.view)
        return super().check_action(action, parameters)

    def action_experiments(self) -> None:
        self.close()

    def action_confirm(self) -> None:
        self.run_worker(self._confirm_rollback(), name="confirm", group="confirm")

    async def _confirm_rollback(self) -> None:
        live = self.console.live
        if live is None:
            return
        try:
            await live.confirm_rollback()
        except RefusedError as error:
            self.console.show_notice(str(error), "warn")
        else:
            self.console.show_notice("confirmed in the audit log", "good")


def _awaits_confirmation(view: View) -> bool:
    return view.experiment is not None and view.experiment.awaits_confirmation


def _build_cells(entry: ExperimentEntry, run: ExperimentRun | None) -> dict[str, Cell]:
    if run is None or run.name != entry.name:
        tone = "strong"
    elif run.running:
        tone = "act"
    else:
        tone = STATUS_TONES.get(run.status, "strong")
    return {
        "name": (entry.name, tone),
        "type": (entry.type, "dim"),
        "scope": (entry.scope, "dim"),
        "failure": (entry.failure, "dim"),
        "targets": (str(entry.targets), "t"),
        "title": (entry.title, "t"),
    }


class ExperimentList(ViewListing):
    BINDINGS = build_bindings(Where.EXPERIMENTS)
    title = "Experiments"

    def __init__(self) -> None:
        super().__init__(id="experiments")
        self.shown_count = 0  # Number of rows that match the filter.
        self.entries: tuple[ExperimentEntry, ...] = ()

    def build_status(self) -> Line:
        count_text = f"{self.shown_count} of " if self.filter_text else ""
        return line((f"{count_text}{pluralize(len(self.entries), 'experiment')}", "dim"))

    def build_rows(self, columns: int) -> list[Row]:
        if not self.entries:
            return [Row(EMPTY_LINE), Row(line(("No experiments available.", "dim")))]
        table = fit_grid(EXPERIMENT_COLUMNS, columns, grows="title")
        rows = (Row(table.build_row(_build_cells(entry, self.view.experiment)), entry.name) for entry in self.entries)
        matching_rows = filter_rows(rows, self.filter_text)
        self.shown_count = len(matching_rows)
        if not matching_rows:
            return [Row(line(("no row matches the filter", "dim")))]
        return [Row(table.build_header()), *matching_rows]


class ExperimentsScreen(ConsoleScreen):
    CSS_PATH = find_style_sheets("experiments")
    BINDINGS = build_bindings(Where.PAIR)
    MAIN_LIST = ExperimentList
    PLACES = (Where.EXPERIMENTS, Where.PAIR, Where.OVER, Where.SCREEN)

    def __init__(self) -> None:
        super().__init__()
        self._confirming = ""  # The experiment that a second `enter` would start.

    def compose_body(self) -> ComposeResult:
        yield ExperimentList().data_bind(ConsoleScreen.view)
        yield RunProgress()

    def set_up(self) -> None:
        live = self.console.live
        self.query_one(ExperimentList).entries = live.list_experiments() if live is not None else ()
        self.query_one(ExperimentList).rebuild()
        super().set_up()
        self._show_selected()
        self.call_after_refresh(self._open_current_run)

    def _open_current_run(self) -> None:
        """Open the current run if it is in progress or its rollback is awaiting confirmation."""
        run = self.console.view.experiment
        listing = self.query_one(ExperimentList)
        if run is None:
            return
        was_selected = listing.select_row(run.name)
        needs_attention = run.running or run.awaits_confirmation
        if was_selected and needs_attention:
            self._open_run()

    def _open_run(self) -> None:
        if (entry := self._find_selected()) is not None and self.is_current:
            self.app.push_screen(RunScreen(entry))

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        self.call_after_refresh(self._show_selected)

    def set_filter(self, wanted: str) -> None:
        super().set_filter(wanted)
        self._show_selected()

    def _find_selected(self) -> ExperimentEntry | None:
        listing = self.query_one(ExperimentList)
        for entry in listing.entries:
            if entry.name == listing.cursor:
                return entry
        return None

    def _show_selected(self) -> None:
        if self.is_mounted and self.query(ExperimentList):
            entry = self._find_selected()
            is_confirming = entry is not None and entry.name == self._confirming
            progress = self.query_one(RunProgress)
            progress.show_experiment(entry, self.view.experiment, self.view.now, needs_confirmation=is_confirming)

    def _cancel_confirmation(self) -> None:
        """Cancel the pending confirmation, so that the next `enter` does not start a run."""
        if self._confirming:
            self._confirming = ""
            self.console.clear_notice()

    def go_back(self) -> None:
        self._cancel_confirmation()
        super().go_back()

    @on(Listing.Moved)
    def _handle_move(self) -> None:
        self._cancel_confirmation()
        self._show_selected()

    @on(Listing.Chosen)
    def _run_selected(self) -> None:
        """Ask for confirmation on the first `enter`, and run the experiment on the second."""
        entry = self._find_selected()
        live = self.console.live
        if entry is None or live is None:
            return
        run = self.view.experiment
        if run is not None and run.running and run.name == entry.name:
            self._open_run()
        elif self.console.read_only:
            self.console.show_notice(self.console.disabled_key_message, "warn")
        elif self._confirming != entry.name:
            self._confirming = entry.name
            self.pose_question()
            approves = "approves data changes and " if entry.type == "Data" else ""
            self.console.show_notice(
                f"enter again {approves}runs {entry.name}; ctrl+r stops and reverts it at any time", "warn"
            )
        else:
            self._confirming = ""
            try:
                live.run_experiment(entry.name)
            except RefusedError as error:
                self.console.show_notice(str(error), "warn")
            else:
                self.console.show_notice(f"{entry.name} started", "good")
                self._open_run()
        self._show_selected()
