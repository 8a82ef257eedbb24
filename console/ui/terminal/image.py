"""Keeps a copy of the terminal contents so that only changed cells are written.

Textual writes whole line segments from a widget's left edge, each with its full style. Over SSH and in recordings, that
overhead would be most of the output.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from functools import lru_cache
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
        out: list[str] = []
        for y, x, segments in pieces:
            new: list[Cell] = []
            for text, style, _ in segments:
                new += _split_cells(text, style, colours)
            row = self._rows.setdefault(y, [])
            if len(row) < x + len(new):
                row.extend([_UNKNOWN_CELL] * (x + len(new) - len(row)))
            for start, end in _find_differences(row[x : x + len(new)], new):
                out.append(f"\x1b[{y + 1};{x + start + 1}H")
                out.extend(self._encode_cells(new[start:end]))
            row[x : x + len(new)] = new
        return "".join(out)

    def _encode_cells(self, cells: list[Cell]) -> Iterator[str]:
        for text, pen in cells:
            if not text:
                continue
            if not _can_draw(self._pen, pen):
                present = self._pen or PLAIN_PEN
                wanted_pen = pen if pen.foreground else pen._replace(foreground=present.foreground)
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
    pen, blank_pen = (PLAIN_PEN, PLAIN_PEN) if style is None else _build_pens(style, colours)
    blank = (" ", blank_pen)
    pieces = text if text.isascii() else _split_text(text)
    return tuple([blank if piece == " " else (piece, pen) for piece in pieces])


def _split_text(text: str) -> tuple[str, ...]:
    """Split text into cells. Text that contains wide or zero-width characters is kept as a single piece."""
    if all(cell_len(character) == 1 for character in set(text)):
        return tuple(text)
    return (text, *[""] * (cell_len(text) - 1))


def _find_differences(old: list[Cell], new: list[Cell]) -> Iterator[tuple[int, int]]:
    """Yield the (start, exclusive end) of each run of cells to write."""
    start = end = -1
    for x, (a, b) in enumerate(zip(old, new, strict=True)):
        if a == b or not b[0]:  # A covered cell is written as part of the text that covers it.
            continue
        if start >= 0 and x - end > MAX_REWRITTEN_CELLS:
            yield start, end
            start = -1
        if start < 0:
            start = x
        end = x + 1
    if start >= 0:
        yield start, end


def _can_draw(held: Pen | None, wanted: Pen) -> bool:
    """Return whether a cell in the `wanted` style can be drawn without changing the terminal's current style."""
    if held is None or wanted.foreground:
        return held == wanted
    return held.background == wanted.background and not held.is_visible_on_blanks


def _build_pen_change(old: Pen | None, new: Pen) -> str:
    """Return the SGR sequence that switches from one style to another. Changing attributes requires a full reset."""
    if old is None or old.attributes != new.attributes:
        return f"\x1b[{';'.join(('0', *filter(None, (new.attributes,)), new.foreground, new.background))}m"
    colours = ((old.foreground, new.foreground), (old.background, new.background))
    return f"\x1b[{';'.join(after for before, after in colours if before != after)}m"


@lru_cache(maxsize=1024)
def _build_pens(style: Style, colours: ColorSystem) -> tuple[Pen, Pen]:
    """Convert a Rich style to SGR parameters, once for text and once for blank cells."""
    attributes = []
    ink = PLAIN_PEN.foreground
    ground = PLAIN_PEN.background
    codes = iter(Strip.render_ansi(style, colours).split(";"))
    for code in codes:
        if code in ("38", "48"):  # Followed by `2;red;green;blue` or `5;index`.
            kind = next(codes)
            colour = ";".join((code, kind, *(next(codes) for _ in range(3 if kind == "2" else 1))))
            ink, ground = (colour, ground) if code == "38" else (ink, colour)
        elif code[:1] in ("3", "9") and len(code) == 2:
            ink = code
        elif code[:1] in ("4", "1") and len(code) > 1:
            ground = code
        elif code:
            attributes.append(code)
    pen = Pen(";".join(attributes), ink, ground)
    return pen, pen if pen.is_visible_on_blanks else Pen("", "", ground)
