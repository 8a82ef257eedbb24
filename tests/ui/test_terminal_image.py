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

pieces = st.tuples(st.text("ab ─█│é日", min_size=1, max_size=6), st.sampled_from(range(len(STYLES))))
lines = st.lists(pieces, max_size=6)
frames = st.lists(st.tuples(st.integers(0, ROW_COUNT - 1), lines), min_size=1, max_size=12)


def build_strip(spans: list[tuple[str, int]]) -> Strip:
    """Build a line of full width."""
    return Strip([Segment(text, STYLES[n]) for text, n in spans]).adjust_cell_length(COLUMN_COUNT, STYLES[0])


class PyteTerminal:
    """A terminal of pyte whose rows can be compared; a blank without underline or reverse has no text colour."""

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


@pytest.mark.thorough
@settings(max_examples=150, deadline=None)
@given(frames)
def test_terminal_matches_a_full_repaint(updates: list[tuple[int, list[tuple[str, int]]]]) -> None:
    image, kept = TerminalImage(), PyteTerminal()
    for y, spans in updates:
        new = build_strip(spans)
        kept.stream.feed(image.build_update([(y, 0, new)], ColorSystem.TRUECOLOR))
        whole = PyteTerminal()
        whole.stream.feed(TerminalImage().build_update([(y, 0, new)], ColorSystem.TRUECOLOR))
        textual = PyteTerminal()
        textual.stream.feed(f"\x1b[{y + 1};1H" + "".join(Strip.render_style(s.style or STYLES[0], s.text, ColorSystem.TRUECOLOR) for s in new))  # fmt: skip  # noqa: E501
        assert kept.read_row(y) == whole.read_row(y) == textual.read_row(y)


def test_unchanged_cells_are_not_written() -> None:
    image = TerminalImage()
    image.build_update([(1, 0, build_strip([("ops 3300", 1)]))], ColorSystem.TRUECOLOR)
    assert image.build_update([(1, 0, build_strip([("ops 3300", 1)]))], ColorSystem.TRUECOLOR) == ""
    assert (
        image.build_update([(1, 0, build_strip([("ops 3400", 1)]))], ColorSystem.TRUECOLOR)
        == "\x1b[2;6H\x1b[48;2;16;16;16m4"
    )


def test_terminal_in_an_unknown_state_is_repainted() -> None:
    image = TerminalImage()
    first = image.build_update([(0, 0, build_strip([("up", 2)]))], ColorSystem.TRUECOLOR)
    image.forget_cells()
    assert image.build_update([(0, 0, build_strip([("up", 2)]))], ColorSystem.TRUECOLOR) == first != ""
