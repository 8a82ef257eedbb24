"""The base class of widgets that show lines of styled text; only the cells that changed are drawn again."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Protocol, Self, cast

from rich.segment import Segment
from rich.style import Style
from textual.geometry import Region
from textual.strip import Strip

from console.ui.styled_text import EMPTY_LINE, STYLE_NAMES, TEXT_STYLE, Line, Span, count_cells, measure_width, pad
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.terminal.image import Piece

# The background of the selected row covers neither the frame nor text with its own background.
_STYLES_WITHOUT_CURSOR = frozenset(
    n for n in STYLE_NAMES if n.split("-")[0] in ("frame", "chip", "badge", "kill", "field", "alarm")
)


def find_changed_cells(old: Line, new: Line) -> tuple[int, int] | None:
    """Return the start and the end (exclusive) of the cells in which two lines of equal width differ, or None."""
    if old == new:
        return None
    total = measure_width(new)
    if measure_width(old) != total:
        return (0, max(measure_width(old), total))
    start = _count_common_cells(old, new)
    end = _count_common_cells(old[::-1], new[::-1])
    return (start, max(start + 1, total - end))


def _count_common_cells(old: Sequence[Span], new: Sequence[Span]) -> int:
    """Return the cells of the spans that both lines begin with."""
    common_count = 0
    for a, b in zip(old, new, strict=False):
        if a != b:
            break
        common_count += count_cells(a[0])
    return common_count


class RowWriter(Protocol):
    """The app, as a board uses it."""

    def refresh_rows(self, widget: Board, rows: Sequence[Region]) -> None:
        """Draw these parts of a board again."""


class Board(ErrorBoundary):
    """A widget that shows the lines last given to `paint`."""

    ALLOW_SELECT = False

    def __init__(self, *, id: str | None = None, classes: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id, classes=classes)
        self._rows: list[Line] = []
        self._highlight: int | None = None
        self._style_cache: dict[tuple[str, bool], Style] = {}
        self._strips: dict[int, Strip] = {}  # the rows as they were last rendered

    @property
    def rows_shown(self) -> tuple[Line, ...]:
        """The lines that are on the widget."""
        return tuple(self._rows)

    def paint(self, rows: Sequence[Line], highlight: int | None = None) -> None:
        """Show these lines, cut and padded to the size; `highlight` is the index of the selected row."""
        columns, height = self.size
        new = [pad(row, columns) for row in rows[:height]]
        new.extend([pad(EMPTY_LINE, columns)] * (height - len(new)))
        old = self._rows
        self._rows = new
        before = self._highlight
        self._highlight = highlight
        if len(old) != len(new):
            self.refresh()
            return
        dirty = []
        for y, (a, b) in enumerate(zip(old, new, strict=True)):
            if before != highlight and y in (before, highlight):
                dirty.append(Region(0, y, columns, 1))
            elif (part := find_changed_cells(a, b)) is not None:
                dirty.append(Region(part[0], y, part[1] - part[0], 1))
        self._draw_regions(dirty)

    def replace_spans(self, top: int, index: int, lines: Sequence[Line]) -> None:
        """Put lines over as many spans of the same widths, from span `index` of row `top` downwards."""
        rows = [*self._rows]
        dirty = []
        for y, spans in enumerate(lines, top):
            before = rows[y][:index]
            old = rows[y][index : index + len(spans)]
            after = rows[y][index + len(spans) :]
            if (part := find_changed_cells(old, spans)) is not None:
                rows[y] = before + spans + after
                dirty.append(Region(measure_width(before) + part[0], y, part[1] - part[0], 1))
        self._rows = rows
        self._draw_regions(dirty)

    def _draw_regions(self, dirty: Sequence[Region]) -> None:
        if dirty:
            self._forget_strips(dirty)
            cast("RowWriter", self.app).refresh_rows(self, dirty)

    def refresh(self, *regions: Region, repaint: bool = True, layout: bool = False, recompose: bool = False) -> Self:
        """Render these regions again for the next frame, or the whole widget."""
        if not regions:
            self._strips.clear()
        self._forget_strips(regions)
        return super().refresh(*regions, repaint=repaint, layout=layout, recompose=recompose)

    def _forget_strips(self, regions: Sequence[Region]) -> None:
        for region in regions:
            for y in region.line_range:
                self._strips.pop(y, None)

    def rebuild(self) -> None:
        """Build the lines again and paint them; subclasses implement this."""

    def on_resize(self) -> None:
        """Build the lines for a new size."""
        self.rebuild()

    def watch_has_focus(self, has_focus: bool) -> None:
        """Draw frame and selected row for a changed focus."""
        super().watch_has_focus(has_focus)
        self._style_cache.clear()
        self.rebuild()

    def notify_style_update(self) -> None:
        """Forget the cached styles, because colours may have changed."""
        self._style_cache.clear()
        self._strips.clear()
        super().notify_style_update()

    @property
    def shows_focus(self) -> bool:
        """True if the widget is drawn as the one that receives the keys."""
        return self.has_focus

    def _get_line_style(self, name: str, lit: bool) -> Style:
        key = (name, lit)
        style = self._style_cache.get(key)
        if style is None:
            style = self.rich_style + self._get_text_style(name)
            if lit:
                style += self._get_text_style("cursor" if self.shows_focus else "cursor-blur")
            style = self._style_cache[key] = self._filter_style(style)
        return style

    def _filter_style(self, style: Style) -> Style:
        """Return a style as the app's filters leave it, for instance without colours."""
        segments = [Segment(" ", style)]
        for line_filter in self.get_line_filters():
            segments = line_filter.apply(segments, self.background_colors[1])
        return segments[0].style or Style.null()

    def _get_text_style(self, name: str) -> Style:
        """Return a text style. The app holds them all: otherwise Textual would match each with all rules per board."""
        return self.app.get_component_styles(f"{TEXT_STYLE}{name}").partial_rich_style

    def render_lines(self, crop: Region) -> list[Strip]:
        """Return the rows of a region.

        Textual's own method would also look for borders, padding and links in each frame, which a board does not
        have.
        """
        return [self._get_strip(y).crop(*crop.column_span) for y in crop.line_range]

    def _get_strip(self, y: int) -> Strip:
        strip = self._strips.get(y)
        if strip is None:
            strip = self._strips[y] = self.render_line(y)
        return strip

    def render_line(self, y: int) -> Strip:
        """Return one row in Textual's form."""
        if y >= len(self._rows):
            return Strip.blank(self.size.width, self._get_line_style("t", lit=False))
        width = self.size.width  # after a new layout, Textual asks for rows before the board has built them anew
        return Strip(self._build_segments(y, pad(self._rows[y], width)), width)

    def render_piece(self, region: Region) -> Piece:
        """Return the spans that a region of one row touches, and where they begin."""
        spans = list[Span]()
        start = 0
        end = 0
        if region.y < len(self._rows):
            for span in self._rows[region.y]:
                end += count_cells(span[0])
                if end <= region.x:
                    start = end
                    continue
                spans.append(span)
                if end >= region.x + region.width:
                    break
        return region.y, start, self._build_segments(region.y, spans)

    def _build_segments(self, y: int, spans: Sequence[Span]) -> list[Segment]:
        lit = y == self._highlight
        return [
            Segment(text, self._get_line_style(name, lit and name not in _STYLES_WITHOUT_CURSOR))
            for text, name in spans
        ]
