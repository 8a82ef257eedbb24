"""A grid of styled cells on which the map is drawn, and the marks of its links."""

from __future__ import annotations

from console.model.health.component_status import LinkState
from console.ui.styled_text import Line, Span, count_cells, merge_spans

LINE_STYLE = "faint"
# The mark that stands on a link which is not well, and its word in the legend.
LINK_MARKS: dict[LinkState, tuple[Span, str]] = {
    LinkState.CUT: (("✖", "bad"), "cut"),
    LinkState.UNUSED: (("×", "bad"), "no response"),
    LinkState.LOSSY: (("%", "warn"), "lossy"),
    LinkState.SLOW: (("≈", "warn"), "slow"),
}
INJECTED_MARK: Span = ("◆", "act")


class Canvas:
    """Cells of one column each. What lies outside is left out."""

    def __init__(self, columns: int, rows: int) -> None:
        self.columns = columns
        self._cells: list[list[Span]] = [[(" ", "t")] * columns for _ in range(rows)]
        self._names: dict[tuple[int, int], str] = {}

    def write(self, x: int, y: int, *spans: Span, name: str = "") -> None:
        """Write spans from a cell to the right.

        Args:
            name: The component that a click on these cells selects.
        """
        cells = (
            (character if count_cells(character) == 1 else "?", style) for text, style in spans for character in text
        )
        for column, cell in enumerate(cells, x):
            if 0 <= y < len(self._cells) and 0 <= column < self.columns:
                self._cells[y][column] = cell
                if name:
                    self._names[column, y] = name

    def draw_line(self, x: int, y: int, glyphs: str) -> None:
        """Draw a piece of a link."""
        self.write(x, y, (glyphs, LINE_STYLE))

    def mark_link(self, x: int, y: int, state: LinkState) -> None:
        """Put the mark of a state on a link; one that is well has none."""
        if state in LINK_MARKS:
            self.write(x, y, LINK_MARKS[state][0])

    def find_name(self, x: int, y: int) -> str:
        """Return the component that is drawn in a cell, or an empty text."""
        return self._names.get((x, y), "")

    def to_lines(self) -> list[Line]:
        """Return the rows."""
        return [merge_spans(row) for row in self._cells]
