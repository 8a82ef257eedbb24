"""Keeps a copy of the terminal contents so that only changed cells are written.

Textual writes whole line segments from a widget's left edge, each with its full style. Over SSH and in recordings, that
overhead would be most of the output.
"""

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
from itertools import islice
from typing import NamedTuple

from rich.cells import cell_len
from rich.color import ColorSystem
from rich.console import Console, ConsoleOptions, RenderResult
from rich.segment import Segment
from rich.style import Style
from textual._compositor import ChopsUpdate, CompositorUpdate, LayoutUpdate
from textual.strip import Strip

# Gaps of up to this many unchanged cells are rewritten, because that takes fewer bytes than moving the cursor.
MAX_REWRITTEN_CELLS = 4
_SGR_RESET = "0"
_SGR_EXTENDED_FOREGROUND = "38"
_SGR_EXTENDED_BACKGROUND = "48"


class Pen(NamedTuple):
    """A cell style as SGR parameters (ECMA-48, 8.3.117). For a blank cell, the foreground may be empty."""

    attributes: str = ""
    foreground: str = "39"
    background: str = "49"

    @property
    def is_visible_on_blanks(self) -> bool:
        """Whether the style affects a blank cell beyond its background, as underline and reverse video do."""
        return not _INVISIBLE_ON_BLANKS.issuperset(self.attributes.split(";"))


_INVISIBLE_ON_BLANKS = frozenset(("", "1", "2", "3"))  # Bold, dim and italic.
PLAIN_PEN = Pen()
Piece = tuple[int, int, Iterable[Segment]]  # A row segment: (row, first column, content).
Cell = tuple[str, Pen]  # The text is empty if an earlier cell's text covers this cell.
_UNKNOWN_CELL: Cell = ("\0", PLAIN_PEN)  # Unknown terminal content. Never equals a real cell.


class TerminalImage:
    """Tracks the cells last written to the terminal and the terminal's current style."""

    def __init__(self) -> None:
        self._rows: dict[int, list[Cell]] = {}
        self._pen: Pen | None = None

    def forget_cells(self) -> None:
        """Invalidate all cells, for example after a resize, a screen clear or output from another program."""
        self._rows.clear()
        self._pen = None

    def build_update(self, pieces: Iterable[Piece], colours: ColorSystem) -> str:
        """Return the escape sequences and text needed to display these pieces, and record them as written."""
        output: list[str] = []
        for y, x, segments in pieces:
            new_cells: list[Cell] = []
            for text, style, _ in segments:
                new_cells += _split_cells(text, style, colours)
            right = x + len(new_cells)

            row = self._rows.setdefault(y, [])
            if len(row) < right:
                row.extend([_UNKNOWN_CELL] * (right - len(row)))
            if row[x:right] == new_cells:
                continue
            for start, end in _find_differences(row[x:right], new_cells):
                output.append(f"\x1b[{y + 1};{x + start + 1}H")  # Move the cursor. Positions start at 1.
                output.extend(self._encode_cells(new_cells[start:end]))
            row[x:right] = new_cells
        return "".join(output)

    def _encode_cells(self, cells: list[Cell]) -> Iterator[str]:
        for text, pen in cells:
            if not text:
                continue
            if not _can_draw(self._pen, pen):
                current_pen = self._pen or PLAIN_PEN
                wanted_pen = pen if pen.foreground else pen._replace(foreground=current_pen.foreground)
                yield _build_pen_change(self._pen, wanted_pen)
                self._pen = wanted_pen
            yield text


class CellUpdate(CompositorUpdate):
    """A frame update that contains only the changed cells."""

    def __init__(self, pieces: Iterable[Piece], image: TerminalImage, colours: ColorSystem) -> None:
        self.sequences = image.build_update(pieces, colours)

    def __rich_console__(self, console: Console, options: ConsoleOptions) -> RenderResult:
        """Yield nothing, because Textual calls `render_segments` instead."""
        yield from ()

    def render_segments(self, console: Console) -> str:  # noqa: ARG002  (Textual's signature)
        """Return the escape sequences to write to the terminal."""
        return self.sequences


def list_pieces(update: LayoutUpdate | ChopsUpdate) -> Iterator[Piece]:
    """Yield the row segments of a Textual compositor update."""
    if isinstance(update, LayoutUpdate):
        for y, strips in enumerate(update.strips, update.region.y):
            x = update.region.x
            for strip in strips:
                yield y, x, strip
                x += strip.cell_length
        return
    for y in dict.fromkeys(y for y, _, _ in update.spans):
        chops: Mapping[int, Strip | None] = update.chops[y]
        yield from ((y, x, strip) for x, strip in chops.items() if strip is not None)


@lru_cache(maxsize=1024)
def _split_cells(text: str, style: Style | None, colours: ColorSystem) -> tuple[Cell, ...]:
    pen = blank_pen = PLAIN_PEN
    if style is not None:
        # Selectable text has its position in its style's metadata. Each log row would add to the style caches.
        pen, blank_pen = _build_pens(style.clear_meta_and_links(), colours)
    blank = (" ", blank_pen)
    cell_texts = text if text.isascii() else _split_text(text)
    return tuple([blank if cell_text == " " else (cell_text, pen) for cell_text in cell_texts])


def _split_text(text: str) -> tuple[str, ...]:
    """Split text into cells. Text that contains wide or zero-width characters is kept as a single piece."""
    if all(cell_len(character) == 1 for character in set(text)):
        return tuple(text)
    return (text, *[""] * (cell_len(text) - 1))


def _find_differences(old: list[Cell], new: list[Cell]) -> Iterator[tuple[int, int]]:
    """Yield the (start, exclusive end) of each run of cells to write."""
    start: int | None = None  # None until the first changed cell.
    end = 0
    for x, (old_cell, new_cell) in enumerate(zip(old, new, strict=True)):
        if old_cell == new_cell:
            continue
        text, _ = new_cell
        if not text:  # A covered cell is written as part of the text that covers it.
            continue
        if start is None:
            start = x
        elif x - end > MAX_REWRITTEN_CELLS:
            yield start, end
            start = x
        end = x + 1
    if start is not None:
        yield start, end


def _can_draw(current: Pen | None, wanted: Pen) -> bool:
    """Return whether a cell in the `wanted` style can be drawn without changing the terminal's current style."""
    if current is None or wanted.foreground:
        return current == wanted
    return current.background == wanted.background and not current.is_visible_on_blanks


def _build_pen_change(old: Pen | None, new: Pen) -> str:
    """Return the SGR sequence that switches from one style to another. Changing attributes requires a full reset."""
    codes = []
    if old is None or old.attributes != new.attributes:
        codes.append(_SGR_RESET)
        if new.attributes:
            codes.append(new.attributes)
        codes += (new.foreground, new.background)
    else:
        if old.foreground != new.foreground:
            codes.append(new.foreground)
        if old.background != new.background:
            codes.append(new.background)
    return f"\x1b[{';'.join(codes)}m"


@lru_cache(maxsize=1024)
def _build_pens(style: Style, colours: ColorSystem) -> tuple[Pen, Pen]:
    """Convert a Rich style to SGR parameters, once for text and once for blank cells."""
    attributes = []
    foreground = PLAIN_PEN.foreground
    background = PLAIN_PEN.background
    codes = iter(Strip.render_ansi(style, colours).split(";"))
    for code in codes:
        if code == _SGR_EXTENDED_FOREGROUND:
            foreground = _read_extended_color(code, codes)
        elif code == _SGR_EXTENDED_BACKGROUND:
            background = _read_extended_color(code, codes)
        elif code.startswith(("3", "9")) and len(code) == 2:  # 30 to 39, and 90 to 97.
            foreground = code
        elif code.startswith(("4", "1")) and len(code) > 1:  # 40 to 49, and 100 to 107.
            background = code
        elif code:
            attributes.append(code)

    pen = Pen(";".join(attributes), foreground, background)
    blank_pen = pen if pen.is_visible_on_blanks else Pen(attributes="", foreground="", background=background)
    return pen, blank_pen


def _read_extended_color(code: str, codes: Iterator[str]) -> str:
    """Consume `2;red;green;blue` or `5;index` from `codes`, and return it with the leading `code`."""
    mode = next(codes)
    value_count = 3 if mode == "2" else 1
    return ";".join((code, mode, *islice(codes, value_count)))
