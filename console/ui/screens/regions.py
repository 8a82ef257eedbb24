"""The regions screen: each region's leader and followers by store, above the throughput chart or region details."""

from textual import on
from textual.app import ComposeResult

from console.model.view import View
from console.ui.keys import Where, build_bindings
from console.ui.messages import RevertRequested
from console.ui.panes.faults import describe_nothing_to_revert, list_shown_injections
from console.ui.panes.regions import RegionTable, RegionText
from console.ui.panes.throughput import ThroughputChart
from console.ui.themes import find_style_sheets
from console.ui.widgets.listing import Listing

from .base import ConsoleScreen
from .kinds import PlayableScreen

MIN_CHART_SCREEN_ROWS = 30


class RegionsScreen(PlayableScreen, inherit_bindings=False):
    """The regions screen (`r`). PD is polled for regions only while this screen is active."""

    CSS_PATH = find_style_sheets("regions")
    BINDINGS = [
        *build_bindings(Where.REGIONS),
        *build_bindings(Where.DEMO),
        *build_bindings(Where.REPLAY),
        *build_bindings(Where.SCREEN),
    ]

    def __init__(self) -> None:
        super().__init__()
        self._table = RegionTable()
        self._text = RegionText()
        self._chart = ThroughputChart()
        self._text.display = False
        self._is_watching = False

    def compose_body(self) -> ComposeResult:
        yield self._table.data_bind(ConsoleScreen.view)
        yield self._text
        yield self._chart.data_bind(ConsoleScreen.view)

    @property
    def main_list(self) -> Listing:
        return self._table

    def list_places(self) -> tuple[Where, ...]:
        return (Where.REGIONS, Where.OVER, *self.list_playing_places(), Where.SCREEN)

    def watch_view(self, old: View, new: View) -> None:
        super().watch_view(old, new)
        self._set_watching(self.is_current)  # The session may have connected after the screen opened.
        self.call_after_refresh(self._show_selected)

    def on_screen_resume(self) -> None:
        self._set_watching(is_watching=True)

    def on_screen_suspend(self) -> None:
        self._set_watching(is_watching=False)

    def on_unmount(self) -> None:
        self._set_watching(is_watching=False)

    def _set_watching(self, is_watching: bool) -> None:
        if self.console.session is not None and is_watching != self._is_watching:
            self._is_watching = is_watching
            self.console.session.watch_regions(is_watching)

    def on_resize(self) -> None:  # type: ignore[override]
        self._show_text(self._text.display)

    def _show_text(self, is_shown: bool) -> None:
        self._text.display = is_shown
        self._chart.display = not is_shown and self.app.size.height >= MIN_CHART_SCREEN_ROWS

    @on(Listing.Moved)
    def _show_selected(self) -> None:
        selected = None
        for health in self._table.evaluated:
            if str(health.region.id) == self._table.cursor:
                selected = health
                break
        self._text.show_region(selected, self.view)

    @on(Listing.Chosen)
    def _toggle_text(self) -> None:
        self._show_selected()
        self._show_text(not self._text.display)

    def action_undo(self) -> None:
        """Revert the only active fault. If there are several, return to the dashboard so the operator can choose."""
        if len(shown_injections := list_shown_injections(self.view)) == 1:
            self.post_message(RevertRequested(shown_injections[0][0].id))
        elif shown_injections:
            self.close()
            self.console.show_notice("multiple active faults: x opens the list", "info")
        else:
            self.console.show_notice(describe_nothing_to_revert(self.view), "info")

    def go_back(self) -> None:
        """Close the region details if they are open. Otherwise clear the filter or close the screen."""
        if self._text.display:
            self._show_text(is_shown=False)
        else:
            super().go_back()
