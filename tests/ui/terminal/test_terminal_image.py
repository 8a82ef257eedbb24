"""Test that only changed cells are written, and that the result matches a full repaint."""

import pyte
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from rich.color import ColorSystem
from rich.segment import Segment
from rich.style import Style
from textual.strip import Strip

from console.ui.terminal.image import TerminalImage

COLUMN_COUNT, ROW_COUNT = 24, 3
STYLES = (
    Style(),
    Style.parse("#ff0000 on #101010"),
    Style.parse("#00ff00 on #101010"),
    Style.parse("bold #00ff00 on #202020"),
    Style.parse("underline #0000ff"),
    Style.parse("reverse red on blue"),
)

SPANS = st.tuples(st.text("ab ─█│é日", min_size=1, max_size=6), st.sampled_from(range(len(STYLES))))
LINES = st.lists(SPANS, max_size=6)
ROW_UPDATES = st.lists(st.tuples(st.integers(0, ROW_COUNT - 1), LINES), min_size=1, max_size=12)


def build_strip(spans: list[tuple[str, int]]) -> Strip:
    """Build a full-width line from (text, index into STYLES) pairs."""
    return Strip([Segment(text, STYLES[n]) for text, n in spans]).adjust_cell_length(COLUMN_COUNT, STYLES[0])


def draw(image: TerminalImage, text: str, *, row: int, style: int) -> str:
    """Draw one row in `STYLES[style]`, and return the terminal output."""
    return image.build_update([(row, 0, build_strip([(text, style)]))], ColorSystem.TRUECOLOR)


class PyteTerminal:
    """A pyte terminal with comparable rows. The text color of plain blank cells is ignored."""

    def __init__(self) -> None:
        self.screen = pyte.Screen(COLUMN_COUNT, ROW_COUNT)
        self.stream = pyte.Stream(self.screen)

    def read_row(self, y: int) -> list[tuple[object, ...]]:
        cells = [self.screen.buffer[y][x] for x in range(COLUMN_COUNT)]
        drawn = [c.data != " " or c.underscore or c.reverse for c in cells]
        return [
            (c.data, c.bg, c.underscore, c.reverse, *((c.fg, c.bold) if inked else ()))
            for c, inked in zip(cells, drawn, strict=True)
        ]


@pytest.mark.longest
@settings(max_examples=150, deadline=None)
@given(ROW_UPDATES)
def test_terminal_matches_a_full_repaint(updates: list[tuple[int, list[tuple[str, int]]]]) -> None:
    image = TerminalImage()
    incremental = PyteTerminal()
    for y, spans in updates:
        new = build_strip(spans)
        incremental.stream.feed(image.build_update([(y, 0, new)], ColorSystem.TRUECOLOR))

        # Draw the same row on fresh terminals, with a full repaint and with Textual's renderer.
        repainted = PyteTerminal()
        repainted.stream.feed(TerminalImage().build_update([(y, 0, new)], ColorSystem.TRUECOLOR))
        textual = PyteTerminal()
        rendered = "".join(Strip.render_style(s.style or STYLES[0], s.text, ColorSystem.TRUECOLOR) for s in new)
        textual.stream.feed(f"\x1b[{y + 1};1H" + rendered)

        assert incremental.read_row(y) == repainted.read_row(y) == textual.read_row(y)


def test_unchanged_cells_are_not_written() -> None:
    image = TerminalImage()
    draw(image, "ops 3300", row=1, style=1)
    assert draw(image, "ops 3300", row=1, style=1) == ""
    # Move the cursor to row 2, column 6 (1-based), set the #101010 background, and write only the changed digit.
    assert draw(image, "ops 3400", row=1, style=1) == "\x1b[2;6H\x1b[48;2;16;16;16m4"


def test_terminal_in_an_unknown_state_is_repainted() -> None:
    image = TerminalImage()
    first = draw(image, "up", row=0, style=2)
    image.forget_cells()
    assert draw(image, "up", row=0, style=2) == first != ""


def test_selectable_rows_do_not_fill_the_style_cache() -> None:
    image = TerminalImage()
    strip = build_strip([("row", 1)])
    image.build_update([(0, 0, strip)], ColorSystem.TRUECOLOR)
    misses = Strip.render_ansi.cache_info().misses
    for log_row in range(50):
        assert image.build_update([(0, 0, strip.apply_offsets(0, log_row))], ColorSystem.TRUECOLOR) == ""
    assert Strip.render_ansi.cache_info().misses == misses
