"""The strip under the panes with the newest events of the timeline; the newest is at the bottom."""

from __future__ import annotations

import re

from textual.reactive import reactive

from console.model.text import pluralize
from console.model.view import TimelineEvent, View
from console.ui.formatting import format_clock
from console.ui.host import BLANK_VIEW
from console.ui.status_words import TONE_GLYPHS
from console.ui.styled_text import Line, Span, clean_text, clip, line, measure_width, pad
from console.ui.widgets.board import Board
from console.ui.widgets.listing import is_match

SOURCE_WIDTH = 10


def build_event_line(event: TimelineEvent) -> Line:
    """Return an event as a line: time, tone, source and text."""
    glyph, tone = TONE_GLYPHS.get(event.tone, TONE_GLYPHS["info"])
    text = {"info": "t", "good": "t"}.get(event.tone, tone)
    source = pad(line((clip(clean_text(event.source), SOURCE_WIDTH - 1), "dim")), SOURCE_WIDTH)
    return line((f"{format_clock(event.t)} ", "dim"), (f"{glyph} ", tone), *source, (event.text, text))


def filter_events(events: tuple[TimelineEvent, ...], filter_text: str) -> list[TimelineEvent]:
    """Return the events that match a filter: `from:docker` is a source, `on:tikv1` a component, and all other words a
    text in source, tone or text."""
    rest = []
    for word in filter_text.split(" "):
        key, colon, value = word.partition(":")
        if colon and value and key == "from":
            events = tuple(e for e in events if e.source.lower() == value.lower())
        elif colon and value and key == "on":
            name = re.compile(rf"(?<![\w-]){re.escape(value)}(?![\w-])", re.IGNORECASE)
            events = tuple(e for e in events if name.search(e.text))
        else:
            rest.append(word)
    text = " ".join(rest)
    return [e for e in events if not text or is_match(text, f"{e.source} {e.tone} {e.text}")]


class Strip(Board):
    """A strip of events under a ruled title; `t` opens the whole timeline."""

    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    def __init__(self, *, id: str | None = None) -> None:  # noqa: A002
        super().__init__(id=id)
        self.filter_text = ""

    def watch_view(self) -> None:
        self.rebuild()

    def set_filter(self, filter_text: str) -> None:
        """Show only events that contain this text."""
        self.filter_text = filter_text
        self.rebuild()

    def rebuild(self) -> None:
        if not self.is_mounted or self.size.height < 1:
            return
        columns, height = self.size
        events = filter_events(self.view.timeline, self.filter_text)
        mark = line((f"/{self.filter_text} ", "accent")) if self.filter_text else ()
        title = line(("── ", "frame"), ("Timeline ", "title"), *mark)
        count = line((f" {pluralize(len(events), 'event')} · ", "dim"), ("t", "key"), (" all ", "dim"), ("──", "frame"))
        rule: Span = ("─" * max(0, columns - measure_width(title) - measure_width(count)), "frame")
        rows: list[Line] = [(*title, rule, *count)]
        room = height - 1
        if room > 0:
            shown = [line(" ", *build_event_line(e)) for e in events[-room:]]
            nothing = "no event matches the filter" if self.filter_text else "events appear here as they happen"
            rows += shown or [line(" ", (nothing, "dim"))]
        self.paint(rows)
