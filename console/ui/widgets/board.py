"""The base class for widgets that display styled lines and redraw only the cells that changed."""

from collections.abc import Sequence
from typing import Protocol, Self, cast

from rich.segment import Segment
from rich.style import Style
from textual.geometry import Region
from textual.strip import Strip

from console.ui.styled_text import EMPTY_LINE, STYLE_NAMES, TEXT_STYLE, Line, Span, count_cells, measure_width, pad
from console.ui.terminal.error_boundary import ErrorBoundary
from console.ui.terminal.image import Piece

# The selected row's highlight is not applied to borders or to text that has its own background.
_STYLES_WITHOUT_CURSOR = frozenset(
    n for n in STYLE_NAMES if n.split("-")[0] in ("frame", "chip", "badge", "kill", "field", "alarm")
)


def find_changed_cells(old: Line, new: Line) -> tuple[int, int] | None:
    """Return the (start, exclusive end) of the cell range in which two lines differ, or None if they are equal."""
    if old == new:
        return None
    total = measure_width(new)
    if measure_width(old) != total:
        return (0, max(measure_width(old), total))
    start = _count_common_cells(old, new)
    common_tail_width = _count_common_cells(old[::-1], new[::-1])
    return (start, max(start + 1, total - common_tail_width))


def _count_common_cells(old: Sequence[Span], new: Sequence[Span]) -> int:
    """Return the width of the leading spans that both lines share."""
    common_count = 0
    for a, b in zip(old, new, strict=False):
        if a != b:
            break
        common_count += count_cells(a[0])
    return common_count


class RowWriter(Protocol):
    """The app interface that a `Board` uses to redraw."""

    def refresh_rows(self, widget: Board, rows: Sequence[Region]) -> None:
        """Redraw these regions of a board."""


class Board(ErrorBoundary):
    """A widget that displays styled lines.

    Subclasses implement `rebuild` to compute their lines and pass them to `paint`, which redraws only the cells that
    changed. `rebuild` is called automatically when the size or focus changes.
    """

    ALLOW_SELECT = False

    def __init__(self, *, id: str | None = None, classes: str | None = None) -> None:  # noqa: A002  (Textual's name)
        super().__init__(id=id, classes=classes)
        self._rows: list[Line] = []
        self._highlight: int | None = None
        self._style_cache: dict[tuple[str, bool], Style] = {}
        self._strips: dict[int, Strip] = {}  # Cache of rendered rows.

    @property
    def rows_shown(self) -> tuple[Line, ...]:
        return tuple(self._rows)

    def paint(self, rows: Sequence[Line], highlight: int | None = None) -> None:
        """Display these lines, truncated and padded to the widget size.

        `highlight` is the index of the selected row.
        """
        columns, height = self.size
        new = [pad(row, columns) for row in rows[:height]]
        new.extend([pad(EMPTY_LINE, columns)] * (height - len(new)))
        old = self._rows
        self._rows = new
        old_highlight = self._highlight
        self._highlight = highlight
        if len(old) != len(new):
            self.refresh()
            return

        dirty = []
        for y, (old_row, new_row) in enumerate(zip(old, new, strict=True)):
            if old_highlight != highlight and y in (old_highlight, highlight):  # The highlight spans the whole row.
                dirty.append(Region(0, y, columns, 1))
            elif (part := find_changed_cells(old_row, new_row)) is not None:
                dirty.append(Region(part[0], y, part[1] - part[0], 1))
        self._draw_regions(dirty)

    def replace_spans(self, top: int, index: int, lines: Sequence[Line]) -> None:
        """Replace spans in place, starting at span `index` in each row from `top` down. The widths must not change."""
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
        """Invalidate these regions, or the whole widget, for the next frame."""
        if not regions:
            self._strips.clear()
        self._forget_strips(regions)
        return super().refresh(*regions, repaint=repaint, layout=layout, recompose=recompose)

    def _forget_strips(self, regions: Sequence[Region]) -> None:
        for region in regions:
            for y in region.line_range:
                self._strips.pop(y, None)

    def rebuild(self) -> None:
        """Recompute the lines and paint them. Implemented by subclasses."""

    def on_resize(self) -> None:
        self.rebuild()

    def watch_has_focus(self, has_focus: bool) -> None:
        """Redraw the border and selected row when the focus changes."""
        super().watch_has_focus(has_focus)
        self._style_cache.clear()
        self.rebuild()

    def notify_style_update(self) -> None:
        """Clear the cached styles, because colors may have changed."""
        self._style_cache.clear()
        self._strips.clear()
        super().notify_style_update()

    @property
    def shows_focus(self) -> bool:
        return self.has_focus

    def _get_line_style(self, name: str, lit: bool) -> Style:
        """Return the Rich style for a style name. If `lit` is set, add the highlight of the selected row."""
        key = (name, lit)
        style = self._style_cache.get(key)
        if style is None:
            style = self.rich_style + self._get_text_style(name)
            if lit:
                style += self._get_text_style("cursor" if self.shows_focus else "cursor-blur")
            style = self._style_cache[key] = self._filter_style(style)
        return style

    def _filter_style(self, style: Style) -> Style:
        """Apply the app's line filters, such as the monochrome filter, to a style."""
        segments = [Segment(" ", style)]
        for line_filter in self.get_line_filters():
            segments = line_filter.apply(segments, self.background_colors[1])
        return segments[0].style or Style.null()

    def _get_text_style(self, name: str) -> Style:
        """Look up a text style on the app, so that Textual matches CSS rules once instead of once per board."""
        return self.app.get_component_styles(f"{TEXT_STYLE}{name}").partial_rich_style

    def render_lines(self, crop: Region) -> list[Strip]:
        """Render the rows of a region.

        This bypasses Textual's per-frame handling of borders, padding and links, which a board does not use.
        """
        return [self._get_strip(y).crop(*crop.column_span) for y in crop.line_range]

    def _get_strip(self, y: int) -> Strip:
        strip = self._strips.get(y)
        if strip is None:
            strip = self._strips[y] = self.render_line(y)
        return strip

    def render_line(self, y: int) -> Strip:
        """Render one row as a Textual strip."""
        if y >= len(self._rows):
            return Strip.blank(self.size.width, self._get_line_style("t", lit=False))
        width = self.size.width  # After a resize, Textual requests rows before they have been rebuilt.
        return Strip(self._build_segments(y, pad(self._rows[y], width)), width)

    def render_piece(self, region: Region) -> Piece:
        """Render the spans that overlap a single-row region, with their start position."""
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
