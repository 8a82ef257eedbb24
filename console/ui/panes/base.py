"""The base class of all panes, with the view, a title and a one-line summary for a collapsed pane."""

from __future__ import annotations

from textual.reactive import reactive

from console.model.health.cluster_level import explain_unknown_state
from console.model.view import ChapterFocus, View
from console.ui.formatting import format_age
from console.ui.host import BLANK_VIEW
from console.ui.last_known import StaleView
from console.ui.styled_text import EMPTY_LINE, Line, join_parts, line, pad, wrap
from console.ui.widgets.listing import Listing, Row, dim_line

NAME_WIDTH = 16  # so that the summaries of collapsed panes are aligned
# The IDs of the panes that describe the cluster. The others show the console's own faults, timers and client data.
_CLUSTER_STATE_PANES = (ChapterFocus.TOPOLOGY, ChapterFocus.DIAGNOSIS)


class Pane(Listing):
    """One pane of the dashboard; it draws only `view`."""

    number = 0  # its key; shown only while it is collapsed, because framed panes are not laid out in this order
    title = ""
    short_title = ""  # the title for a collapsed pane
    view: reactive[View] = reactive(BLANK_VIEW, repaint=False, init=False)

    _drawn_height = 0  # rows of the pane when it was last drawn
    _stale_note = EMPTY_LINE

    # for subclasses

    def build_summary(self) -> list[Line]:
        """Return the parts of the one-line summary, most important first."""
        return []

    # drawing

    @property
    def collapsed(self) -> bool:
        """True where the pane has room for only one line."""
        return self.size.height < 3

    @property
    def is_highlighted(self) -> bool:
        """Whether a caption talks about this pane. Its title then has the colour of the caption's."""
        return self.view.focus is not None and self.view.focus == self.id

    def build_heading(self) -> Line:
        mark = (f" /{self.filter_text}", "accent") if self.filter_text else ""
        if self.is_highlighted:
            return line((f" {self.title} ", "chip-act"), mark)
        return line((self.title, "title-focus" if self.has_focus else "title"), mark)

    def validate_view(self, view: View) -> View:
        """Return the view to draw: the last known state, if this pane would otherwise be blank."""
        if not isinstance(view, StaleView) or self.id not in _CLUSTER_STATE_PANES:
            self._stale_note = EMPTY_LINE
            return view
        reason = explain_unknown_state(view.cluster).brief
        self._stale_note = line((f"stale {format_age(view.age_s)}", "warn"), (f" · {reason}", "dim"))
        return view.restore_known_state()

    def build_stale_note(self) -> Line:
        return self._stale_note

    def rebuild(self) -> None:
        if self.is_mounted and self.collapsed:
            self.paint(self.build_collapsed_lines())
            return
        super().rebuild()
        if self._drawn_height != self.size.height:
            self._drawn_height = self.size.height
            self.move_cursor(0)  # scroll the cursor into sight if the new height hides it

    def build_collapsed_lines(self) -> list[Line]:
        """Return the collapsed pane: its name and its summary."""
        parts = self.build_summary()
        if self._stale_note:
            parts = [self._stale_note[:1], *map(dim_line, parts)]  # only the age, to leave room for the summary
        return [(*self.build_collapsed_name(), *join_parts(parts, self.summary_width))]

    @property
    def summary_width(self) -> int:
        """The cells beside the name of a collapsed pane."""
        return self.size.width - NAME_WIDTH - 1

    def build_collapsed_name(self) -> Line:
        """Return the number and the title of a collapsed pane."""
        if self.is_highlighted:
            return pad(line((f" {self.number} {self.short_title or self.title} ", "chip-act")), NAME_WIDTH)
        name = line(
            ("▸", "accent") if self.has_focus else " ",
            (f"{self.number}", "key"),
            " ",
            (self.short_title or self.title, "title"),
        )
        return pad(name, NAME_WIDTH)

    def check_action(self, action: str, parameters: tuple[object, ...]) -> bool | None:  # noqa: ARG002
        """Leave keys to others: in a replay `home`, `end` and `space` control the record, in a demo `space` the
        chapters, and `enter` on a collapsed pane opens it."""
        if action in ("choose", "decide") and self.collapsed:
            return False
        if action in ("home", "end", "hold") and self.view.playback is not None:
            return False
        return not (action == "hold" and self.view.chapter is not None)

    def watch_view(self) -> None:
        """Draw a new view."""
        self.rebuild()


def build_empty_state(columns: int, *texts: str) -> list[Row]:
    """Return the rows of an empty pane: what will appear here, and what makes it appear."""
    return [Row(EMPTY_LINE), *(Row(line((r, "dim"))) for text in texts if text for r in wrap(text, columns))]
