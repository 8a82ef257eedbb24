"""Draws numbers in three-row digits that an audience can read from a distance."""

from functools import lru_cache

from console.ui.styled_text import Line

DIGIT_ROWS = 3
# The three rows of each character. Characters are five half blocks tall.
_DIGIT_SHAPES = {
    "0": ("█▀█", "█ █", "▀▀▀"),
    "1": ("▀█ ", " █ ", "▀▀▀"),
    "2": ("▀▀█", "█▀▀", "▀▀▀"),
    "3": ("▀▀█", " ▀█", "▀▀▀"),
    "4": ("█ █", "▀▀█", "  ▀"),
    "5": ("█▀▀", "▀▀█", "▀▀▀"),
    "6": ("█▀▀", "█▀█", "▀▀▀"),
    "7": ("▀▀█", "  █", "  ▀"),
    "8": ("█▀█", "█▀█", "▀▀▀"),
    "9": ("█▀█", "▀▀█", "▀▀▀"),
    "-": ("   ", "▀▀▀", "   "),
    ".": (" ", " ", "▀"),
}


@lru_cache(maxsize=32)
def draw_large_digits(text: str, style: str) -> tuple[Line, Line, Line]:
    """Return three lines that show the text in large digits. Unsupported characters are skipped."""
    shapes = [_DIGIT_SHAPES[ch] for ch in text if ch in _DIGIT_SHAPES]

    def draw_row(index: int) -> Line:
        row_text = " ".join(shape[index] for shape in shapes)
        return ((row_text, style),)

    return draw_row(0), draw_row(1), draw_row(2)
