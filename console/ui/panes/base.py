"""The base class for dashboard panes, which handles titles, collapsing and stale state."""

from console.model.health.cluster_level import explain_unknown_state
from console.model.view import ChapterFocus, View
from console.ui.formatting import format_age
from console.ui.last_known import StaleView
from console.ui.styled_text import EMPTY_LINE, Line, join_parts, line, pad, wrap
from console.ui.widgets.listing import Row, ViewListing, dim_line

NAME_WIDTH = 16  # Aligns the summaries of collapsed panes.
# IDs of the panes that show cluster state. The others show faults, timers and client data.
_CLUSTER_STATE_PANES = (ChapterFocus.TOPOLOGY, ChapterFocus.DIAGNOSIS)


class Pane(ViewListing):
    """Base class for dashboard panes. A pane renders only from its `view`.

    Subclasses implement `build_rows` for the expanded pane and `build_summary` for the collapsed one-line form.
    Assigning `view` redraws the pane.
    """

    number = 0  # The pane's number key. Shown only when collapsed, where panes appear in numeric order.
    short_title = ""  # The title when collapsed.

    _drawn_height = 0  # The height at the last draw.
    _stale_note = EMPTY_LINE

    # Subclass hooks

    def build_summary(self) -> list[Line]:
        """Return the parts of the one-line summary, most important first."""
        return []

    # Drawing

    @property
    def collapsed(self) -> bool:
        """Whether the pane is too short to show more than one line."""
        return self.size.height < 3

    @property
    def is_highlighted(self) -> bool:
        """Whether the current demo caption refers to this pane. If so, the title uses the caption color."""
        return self.view.focus is not None and self.view.focus == self.id

    def build_heading(self) -> Line:
        mark = (f" /{self.filter_text}", "accent") if self.filter_text else ""
        if self.is_highlighted:
            return line((f" {self.title} ", "chip-act"), mark)
        return line((self.title, "title-focus" if self.has_focus else "title"), mark)

    def validate_view(self, view: View) -> View:
        """Return the view to display. Textual calls this whenever `view` is assigned.

        While the console cannot observe the cluster, a pane that shows cluster state gets the last known state instead,
        with a note that it is stale.
        """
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
            self.scroll_to_cursor()  # Keep the cursor visible after a resize.

    def build_collapsed_lines(self) -> list[Line]:
        """Return the collapsed form of the pane: its name and summary."""
        parts = self.build_summary()
        if self._stale_note:
            parts = [self._stale_note[:1], *map(dim_line, parts)]  # Show only the age, to leave space for the summary.
        return [(*self.build_collapsed_name(), *join_parts(parts, self.summary_width))]

    @property
    def summary_width(self) -> int:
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
        """Disable pane actions whose keys are needed elsewhere.

        A replay uses `home`, `end` and `space` for playback, a demo uses `space` to advance, and `enter` expands a
        collapsed pane.
        """
        if action in ("choose", "decide") and self.collapsed:
            return False
        if action in ("home", "end", "hold") and self.view.playback is not None:
            return False
        return not (action == "hold" and self.view.chapter is not None)


def build_empty_state(columns: int, *texts: str) -> list[Row]:
    """Return dimmed placeholder rows for an empty pane."""
    rows = [Row(EMPTY_LINE)]
    for text in texts:
        if text:
            rows += [Row(line((part, "dim"))) for part in wrap(text, columns)]
    return rows
