"""Draw a figure in digits of three rows, which an audience can read from the back."""

from __future__ import annotations

from functools import lru_cache

from console.ui.styled_text import Line

DIGIT_ROWS = 3
# the three rows of each character, five half-block pixels high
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
    """Return three lines that show the text in large digits; characters without a shape are left out."""
    shapes = [_DIGIT_SHAPES[ch] for ch in text if ch in _DIGIT_SHAPES]
    rows = (" ".join(shape[n] for shape in shapes) for n in range(3))
    top, middle, bottom = (((row, style),) for row in rows)
    return (top, middle, bottom)
