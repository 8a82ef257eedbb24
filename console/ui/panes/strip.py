"""The dashboard's event strip, which shows the latest timeline events with the newest at the bottom."""

import re

from textual.reactive import reactive

from console.model.view import SIMULATED_SOURCE, TimelineEvent, View
from console.ui.formatting import format_clock
from console.ui.host import BLANK_VIEW
from console.ui.status_labels import TONE_GLYPHS
from console.ui.styled_text import Line, clean_text, clip, line, measure_width, pad, wrap_after
from console.ui.widgets.listing import Listing, Row, is_match

SOURCE_WIDTH = 10
MIN_SOURCE_COLUMNS = 72  # Narrower strips omit the source column.


def build_event_line(event: TimelineEvent, *, with_source: bool = True) -> Line:
    """Format an event as one line with its time, tone glyph, source and text."""
    glyph, tone = TONE_GLYPHS.get(event.tone, TONE_GLYPHS["info"])
    text = {"info": "t", "good": "t"}.get(event.tone, tone)
    source = pad(line((clip(clean_text(event.source), SOURCE_WIDTH - 1), "dim")), SOURCE_WIDTH) if with_source else ()
    return line((f"{format_clock(event.t)} ", "dim"), (f"{glyph} ", tone), *source, (event.text, text))


def _wrap_event(event_line: Line, columns: int) -> list[Line]:
    """Wrap an event line with a hanging indent."""
    *head, (text, style) = event_line
    indent = measure_width(tuple(head))
    if measure_width(event_line) <= columns:
        return [event_line]
    return wrap_after(tuple(head), text, columns - indent, style)


def filter_events(events: tuple[TimelineEvent, ...], filter_text: str) -> list[TimelineEvent]:
    """Return the events that match a filter.

    `from:docker` matches a source and `on:tikv1` matches a component. Any other words are matched against the source,
    tone and text. The simulator's addresses are listed only if a filter matches them.
    """
    if not filter_text:
        return [event for event in events if (event.source, event.tone) != (SIMULATED_SOURCE, "info")]
    remaining_events = []
    for word in filter_text.split(" "):
        key, colon, value = word.partition(":")
        if colon and value and key == "from":
            events = tuple(e for e in events if e.source.lower() == value.lower())
        elif colon and value and key == "on":
            name = re.compile(rf"(?<![\w-]){re.escape(value)}(?![\w-])", re.IGNORECASE)
            events = tuple(e for e in events if name.search(e.text))
        else:
            remaining_events.append(word)
    text = " ".join(remaining_events)
    return [e for e in events if not text or is_match(text, f"{e.source} {e.tone} {e.text}")]


class Strip(Listing, can_focus=False):
    """Shows the latest events, with a border if there is space. `t` opens the full timeline."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    def watch_view(self, old: View, new: View) -> None:
        if old.timeline is not new.timeline:
            self.rebuild()

    def rebuild(self) -> None:
        if self.drawable:
            super().rebuild()
        elif self.is_mounted and self.size.height:
            self.paint([line(" ", *row) for row in self._list_lines(self.size.height)])

    def _list_lines(self, count: int) -> list[Line]:
        events = filter_events(self.view.timeline, self.filter_text)
        empty_text = "no event matches the filter" if self.filter_text else "events appear here as they happen"
        if not events:
            return [line((empty_text, "dim"))]
        with_source = count > 1 and self.size.width >= MIN_SOURCE_COLUMNS  # A single row has no columns to scan.
        return [build_event_line(event, with_source=with_source) for event in events[-count:]]

    def build_rows(self, columns: int) -> list[Row]:
        """Return the newest events that fit completely, with long ones wrapped."""
        rows = list[Line]()
        for event_line in reversed(self._list_lines(self.body_height)):
            wrapped = _wrap_event(event_line, columns)
            if rows and len(rows) + len(wrapped) > self.body_height:
                break
            rows[:0] = wrapped
        return [Row(each) for each in rows]

    def build_heading(self) -> Line:
        return line(("Timeline", "title"), (f" /{self.filter_text}" if self.filter_text else "", "accent"))

    def build_status(self) -> Line:
        return line(("t", "key"), (" all", "dim"))
