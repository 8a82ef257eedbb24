"""Styled text as plain data, with helpers to measure, truncate and wrap it.

A `Span` is a (text, style name) pair and a `Line` is a tuple of spans. Widgets draw lines, so tests can inspect their
output without a terminal.
"""

import re
from collections.abc import Iterable
from functools import lru_cache
from itertools import groupby
from operator import itemgetter

from rich.cells import cell_len, set_cell_size

from console.util.safe_output import clean_line

Span = tuple[str, str]
Line = tuple[Span, ...]

# base.tcss defines the colors of each style in a `.ln--<name>` class. "t" is plain text, the default style.
TEXT_STYLE = "ln--"
STYLE_NAMES = (
    "t", "strong", "dim", "faint", "accent", "head", "ok", "warn", "bad", "act", "info",
    "title", "title-focus", "frame", "frame-focus", "cursor", "cursor-blur", "field", "key",
    "badge", "badge-quiet", "chip-ok", "chip-warn", "chip-bad", "chip-act", "chip-info", "chip-quiet",
    "kill", "kill-idle", "selected", "area", "area-zero", "curve",
    "notice-good", "notice-warn", "notice-bad", "notice-info", "alarm",
)  # fmt: skip

EMPTY_LINE: Line = ()
# Break at any space except within `24 s` and `98% confidence`.
_BREAK_PATTERN = re.compile(r"(?!(?<=%) confidence)(?:(?<!\d) | (?!(?:m?s|min|h|%|ops/s)(?!\w)))")


@lru_cache(maxsize=4096)
def _clean_cached(text: str) -> str:
    return clean_line(text, 4000)


def clean_text(text: str) -> str:
    """Strip control characters and escape sequences. Printable text is returned unchanged."""
    return text if text.isprintable() else _clean_cached(text)


def count_cells(text: str) -> int:
    """Return the width of the text in terminal cells."""
    return len(text) if text.isascii() else cell_len(text)


def span(text: object, style: str = "t") -> Span:
    """Build a span from `str(text)`, with control characters stripped."""
    return (clean_text(str(text)), style)


def line(*parts: Span | str) -> Line:
    """Build a line from spans and plain strings, skipping empty parts."""
    out: list[Span] = []
    for part in parts:
        text, style = (part, "t") if isinstance(part, str) else part
        if text := text if text.isprintable() else _clean_cached(text):
            out.append((text, style))
    return tuple(out)


def get_plain_text(spans: Line) -> str:
    return "".join(text for text, _ in spans)


@lru_cache(maxsize=2048)  # Most lines repeat from one frame to the next.
def measure_width(spans: Line) -> int:
    """Return the width of a line in terminal cells."""
    total = 0
    for text, _ in spans:
        total += len(text) if text.isascii() else cell_len(text)
    return total


def clip(text: str, limit: int) -> str:
    """Truncate text to at most `limit` cells, ending with an ellipsis if truncated."""
    if count_cells(text) <= limit:
        return text
    if limit > 1:
        return set_cell_size(text, limit - 1) + "…"
    return "…" if limit == 1 else ""


def clip_middle(text: str, limit: int) -> str:
    """Truncate text to at most `limit` cells in the middle, because long names often differ only at the end.

    >>> clip_middle("tenant_orders_0042", 10)
    'tenan…0042'
    """
    if count_cells(text) <= limit:
        return text
    tail = text[-limit:]
    while tail and 2 * count_cells(tail) >= limit:
        tail = tail[1:]
    head = set_cell_size(text, max(0, limit - count_cells(tail) - 1)).rstrip()
    return clip(f"{head}…{tail}", limit)


def cut(spans: Line, limit: int) -> Line:
    """Truncate a line to at most `limit` cells, ending with an ellipsis if truncated."""
    if measure_width(spans) <= limit:
        return spans
    out: list[Span] = []
    remaining_cells = limit
    for text, style in spans:
        need = count_cells(text)
        if need < remaining_cells:
            out.append((text, style))
            remaining_cells -= need
        else:
            # The added space forces an ellipsis even if this span fits exactly, since more text follows it.
            out.append((clip(text + " ", remaining_cells), style))
            break
    return tuple(s for s in out if s[0])


@lru_cache(maxsize=2048)
def pad(spans: Line, size: int, style: str = "t") -> Line:
    """Truncate or pad a line to exactly `size` cells. A negative size, possible in a tiny terminal, counts as zero."""
    have = measure_width(spans)
    if have > size:
        spans = cut(spans, size)
        have = measure_width(spans)  # Truncating a wide character may leave one cell free.
    return spans if have >= size else (*spans, (" " * (size - have), style))


def join_ends(left: Line, right: Line, size: int) -> Line:
    """Left-align `left` and right-align `right` in `size` cells, truncating `left` if needed."""
    room = size - measure_width(right)
    if room <= 0:
        return cut(right, size)
    return (*pad(cut(left, max(0, room - 1)), room), *right)


def join_parts(parts: Iterable[Line], size: int, separator: Span = (" · ", "faint")) -> Line:
    """Join as many leading parts as fit in `size` cells. If the first part is too long, truncate it between words."""
    out: list[Span] = []
    used_cells = 0
    gap = count_cells(separator[0])
    for part in parts:
        if not part:
            continue
        need = measure_width(part) + (gap if out else 0)
        if used_cells + need > size:
            if not out:
                return cut_words(part, size)
            break
        if out:
            out.append(separator)
        out.extend(part)
        used_cells += need
    return tuple(out)


def fit_words(text: str, room: int, style: str = "t") -> Line:
    """Truncate text to `room` cells at a word boundary, ending with an ellipsis if truncated."""
    text = clean_text(text)
    if count_cells(text) <= room:
        return line((text, style))
    out = ""
    for word in text.split(" "):
        longer = f"{out} {word}" if out else word
        if count_cells(longer) + 2 > room:
            break
        out = longer
    return line((f"{out} …" if out else clip(text, room), style))


def cut_words(spans: Line, limit: int) -> Line:
    """Truncate a line to at most `limit` cells at a word boundary."""
    out: list[Span] = []
    remaining_cells = limit
    for text, style in spans:
        need = count_cells(text)
        if need > remaining_cells:
            return line(*out, *fit_words(text, remaining_cells, style))
        out.append((text, style))
        remaining_cells -= need
    return tuple(out)


def wrap(text: str, size: int) -> list[str]:
    """Word-wrap plain text to `size` cells per line (at least 4), preserving existing line breaks."""
    out: list[str] = []
    for paragraph in text.split("\n"):
        out.extend(_wrap_paragraph(paragraph, max(4, size)))
    return out


def wrap_after(head: Line, text: str, size: int, style: str = "t") -> list[Line]:
    """Word-wrap text to `size` cells beside `head`, with a hanging indent. `size` does not include `head`."""
    first_row, *other_rows = wrap(text, size)
    lines = [line(*head, (first_row, style))]
    for row in other_rows:
        lines.append(line(" " * measure_width(head), (row, style)))
    return lines


@lru_cache(maxsize=2048)
def _wrap_paragraph(paragraph: str, size: int) -> tuple[str, ...]:
    paragraph = clean_text(paragraph)
    rows: list[str] = []
    row = ""
    for word in _BREAK_PATTERN.split(paragraph):
        while count_cells(word) > size:  # Split a word only if it is longer than the line.
            if row:
                rows.append(row)
                row = ""
            head = set_cell_size(word, size).rstrip(" ")
            rows.append(head)
            word = word[len(head) :]
        joined_row = f"{row} {word}" if row else word
        if count_cells(joined_row) > size:
            rows.append(row)
            row = word
        else:
            row = joined_row
    rows.append(row)
    return tuple(rows)


def merge_spans(cells: Iterable[Span]) -> Line:
    """Merge adjacent cells with the same style into spans."""
    spans: list[Span] = []
    for style, group in groupby(cells, key=itemgetter(1)):
        spans.append(("".join(map(itemgetter(0), group)), style))
    return tuple(spans)


def draw_bar(part: float, size: int, style: str, rest: str = "faint") -> Line:
    """Draw a horizontal bar of `size` cells, filled to the fraction `part` with half-cell resolution."""
    size = max(0, size)
    full, half = divmod(round(max(0.0, min(1.0, part)) * size * 2), 2)
    head = "━" * full + "╸" * half
    return line((head, style), ("─" * (size - len(head)), rest))
