"""The grid of styled cells that the cluster map is drawn on, and the link state markers."""

from collections.abc import Iterable

from console.model.health.component_status import LinkState
from console.ui.styled_text import Line, Span, count_cells, measure_width, merge_spans

LINE_STYLE = "faint"
# The marker and legend label for each unhealthy link state.
LINK_MARKS: dict[LinkState, tuple[Span, str]] = {
    LinkState.CUT: (("✖", "bad"), "partitioned"),
    LinkState.UNUSED: (("×", "bad"), "no response"),
    LinkState.LOSSY: (("%", "warn"), "lossy"),
    LinkState.SLOW: (("≈", "warn"), "slow"),
}
INJECTED_MARK: Span = ("◆", "act")


class Canvas:
    """A grid of single-width styled cells. Writes outside the grid are ignored."""

    def __init__(self, columns: int, rows: int) -> None:
        self.columns = columns
        self._cells: list[list[Span]] = [[(" ", "t")] * columns for _ in range(rows)]
        self._names: dict[tuple[int, int], str] = {}

    def write(self, x: int, y: int, *spans: Span, name: str = "") -> None:
        """Write spans starting at (x, y).

        Args:
            name: The component to select when these cells are clicked.
        """
        if not 0 <= y < len(self._cells):
            return
        column = x
        for text, style in spans:
            for character in text:
                if 0 <= column < self.columns:
                    glyph = character if count_cells(character) == 1 else "?"
                    self._cells[y][column] = (glyph, style)
                    if name:
                        self._names[column, y] = name
                column += 1

    def write_labels(self, x: int, y: int, labels: Iterable[tuple[str, Line]]) -> None:
        """Write (component name, text) pairs from left to right."""
        for name, text in labels:
            self.write(x, y, *text, name=name)
            x += measure_width(text)

    def draw_line(self, x: int, y: int, glyphs: str) -> None:
        self.write(x, y, (glyphs, LINE_STYLE))

    def mark_link(self, x: int, y: int, state: LinkState) -> None:
        """Draw the marker for a link state. Healthy links have no marker."""
        if state in LINK_MARKS:
            self.write(x, y, LINK_MARKS[state][0])

    def find_name(self, x: int, y: int) -> str:
        """Return the name of the component drawn at (x, y), or an empty string."""
        return self._names.get((x, y), "")

    def to_lines(self) -> list[Line]:
        return [merge_spans(row) for row in self._cells]
