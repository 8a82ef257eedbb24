"""The screen for a run of an experiment: its figures and verdicts above the throughput."""

from __future__ import annotations

from textual.app import ComposeResult

from console.model.view import ExperimentEntry, View
from console.ui.keys import Where, build_bindings
from console.ui.panes.run_progress import Course
from console.ui.panes.throughput import ThroughputChart
from console.ui.styles import find_style_sheets
from console.ui.widgets.listing import Listing

from .base import ConsoleScreen


class RunScreen(ConsoleScreen):
    """The whole screen for the experiment that runs, and for its result."""

    CSS_PATH = find_style_sheets("run")
    BINDINGS = build_bindings(Where.RUN)

    def __init__(self, entry: ExperimentEntry) -> None:
        super().__init__()
        self._entry, self._course = entry, Course()

    def compose_body(self) -> ComposeResult:
        yield self._course
        yield ThroughputChart().data_bind(ConsoleScreen.view)

    @property
    def main_list(self) -> Listing:
        return self._course

    def list_places(self) -> tuple[Where, ...]:
        return (Where.RUN, Where.OVER, Where.SCREEN, Where.LIST)

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        self._course.show_experiment(self._entry, new.experiment, new.now)
        if _awaits_confirmation(old) != _awaits_confirmation(new):
            self.refresh_chrome()

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:
        if action == "confirm":
            return self.overlay is None and _awaits_confirmation(self.view)
        return super().check_action(action, parameters)

    def action_experiments(self) -> None:
        self.dismiss()

    def action_confirm(self) -> None:
        self.run_worker(self._confirm_rollback(), name="confirm", group="confirm")

    async def _confirm_rollback(self) -> None:
        if (live := self.console.live) is not None:
            refusal = await live.confirm_rollback()
            self.console.show_notice(refusal or "confirmed in the audit log", "warn" if refusal else "good")


def _awaits_confirmation(view: View) -> bool:
    return view.experiment is not None and view.experiment.awaits_confirmation
