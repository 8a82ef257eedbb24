"""Draws the border of a list, with its titles and its scrollbar."""

from collections.abc import Sequence
from functools import lru_cache

from console.ui.styled_text import EMPTY_LINE, Line, Span, measure_width, pad
from console.ui.themes import Border


def draw_frame(
    body: Sequence[Line],
    size: tuple[int, int],
    frame: Border,
    style: str,
    title: Line = EMPTY_LINE,
    right: Line = EMPTY_LINE,
    foot: Line = EMPTY_LINE,
    thumb: range = range(0),
) -> list[Line]:
    """Draw a border of `size` (columns, rows) around the body.

    Args:
        right: The text at the right end of the top border.
        foot: The text at the right end of the bottom border.
        thumb: The row range of the scrollbar thumb.
    """
    columns, height = size
    wall: Span = (frame.vertical, style)
    lines = [_draw_edge(title, right, columns, (frame.top_left, frame.horizontal, frame.top_right), style)]
    for y in range(height - 2):
        row = body[y] if y < len(body) else EMPTY_LINE
        lines.append((wall, *pad(row, columns - 2), ("┃" if y in thumb else frame.vertical, style)))
    lines.append(
        _draw_edge(EMPTY_LINE, foot, columns, (frame.bottom_left, frame.horizontal, frame.bottom_right), style)
    )
    return lines


def find_thumb_rows(first: int, shown: int, total: int) -> range:
    """Return the row range of the scrollbar thumb, which is empty if all rows are visible."""
    if total <= shown or shown < 2:
        return range(0)
    length = max(1, shown * shown // total)
    start = round(first / (total - shown) * (shown - length))
    return range(start, start + length)


@lru_cache(maxsize=64)
def _draw_edge(left: Line, right: Line, columns: int, glyphs: tuple[str, str, str], style: str) -> Line:
    """Draw a horizontal border with a title on the left and as many whole spans as fit on the right."""
    start, fill, end = glyphs
    room = columns - 4
    if measure_width(left) > room - 3:
        left = pad(left, room - 3)
    right = _fit_spans(right, room - measure_width(left) - (4 if left else 2))
    head: Line = ((start + fill, style),)
    if left:
        head = (*head, (" ", "t"), *left, (" ", "t"))
    tail: Line = ((fill + end, style),)
    if right:
        tail = ((" ", "t"), *right, (" ", "t"), *tail)
    gap = columns - measure_width(head) - measure_width(tail)
    return (*head, (fill * max(0, gap), style), *tail)


def _fit_spans(spans: Line, room: int) -> Line:
    """Return the leading spans that fit without truncation."""
    kept: list[Span] = []
    for item in spans:
        if measure_width((*kept, item)) > room:
            break
        kept.append(item)
    return tuple(kept)
