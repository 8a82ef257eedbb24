"""The full event timeline screen. It can be filtered, and follows new events until you scroll."""

from textual.app import ComposeResult
from textual.reactive import reactive

from console.model.view import View
from console.ui.host import BLANK_VIEW
from console.ui.keys import Where, build_bindings
from console.ui.panes.strip import build_event_line, filter_events
from console.ui.styled_text import Line, line
from console.ui.widgets.log_listing import LogEntry, LogListing
from console.util.formatting import pluralize

from .base import ConsoleScreen


class EventList(LogListing):
    """Lists all events, oldest first."""

    BINDINGS = build_bindings(Where.TIMELINE)
    title = "Timeline"
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    def __init__(self) -> None:
        super().__init__(id="events")

    def watch_view(self, old: View, new: View) -> None:
        if old.timeline is not new.timeline:
            self.rebuild()

    def build_status(self) -> Line:
        return line((pluralize(len(filter_events(self.view.timeline, self.filter_text)), "event"), "dim"))

    def build_entries(self) -> list[LogEntry]:
        lines = map(build_event_line, filter_events(self.view.timeline, self.filter_text))
        return [LogEntry(*whole[-1], head=whole[:-1]) for whole in lines]

    def describe_empty(self, columns: int) -> list[Line]:  # noqa: ARG002  (one short line)
        empty_text = "no event matches the filter" if self.filter_text else "events appear here as they happen"
        return [line((empty_text, "dim"))]


class TimelineScreen(ConsoleScreen):
    MAIN_LIST = EventList
    PLACES = (Where.TIMELINE, Where.OVER, Where.SCREEN)

    def compose_body(self) -> ComposeResult:
        yield EventList().data_bind(ConsoleScreen.view)
