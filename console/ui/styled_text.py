"""Styled text as plain data: every widget draws tuples of (text, style name), which tests can read."""

from __future__ import annotations

import re
from collections.abc import Iterable
from functools import lru_cache
from itertools import groupby

from rich.cells import cell_len, set_cell_size

from console.util.safe_output import clean_line

Span = tuple[str, str]
Line = tuple[Span, ...]

# The names of the styles; base.tcss defines the colour of each as `.ln--<name>`.
TEXT_STYLE = "ln--"
STYLE_NAMES = (
    "t", "strong", "dim", "faint", "accent", "head", "ok", "warn", "bad", "act", "info",
    "title", "title-focus", "frame", "frame-focus", "cursor", "cursor-blur", "field", "key", "key-off",
    "badge", "badge-quiet", "chip-ok", "chip-warn", "chip-bad", "chip-act", "chip-info", "chip-quiet",
    "kill", "kill-idle", "selected", "area", "area-zero", "curve",
    "notice-good", "notice-warn", "notice-bad", "notice-info", "alarm",
)  # fmt: skip

EMPTY_LINE: Line = ()
# Every blank but those in `24 s` and in `98% confidence`.
_BREAK_PATTERN = re.compile(r"(?!(?<=%) confidence)(?:(?<!\d) | (?!(?:m?s|min|h|%|ops/s)(?!\w)))")


@lru_cache(maxsize=4096)
def _clean_cached(text: str) -> str:
    return clean_line(text, 4000)


def clean_text(text: str) -> str:
    """Return the text without anything that a terminal would interpret; printable text stays as it is."""
    return text if text.isprintable() else _clean_cached(text)


def count_cells(text: str) -> int:
    """Return how many terminal cells the text takes."""
    return len(text) if text.isascii() else cell_len(text)


def span(text: object, style: str = "t") -> Span:
    """Return a text in one style."""
    return (clean_text(str(text)), style)


def line(*parts: Span | str) -> Line:
    """Build a line from spans and plain strings; empty parts are left out."""
    out: list[Span] = []
    for part in parts:
        text, style = (part, "t") if isinstance(part, str) else part
        if text := text if text.isprintable() else _clean_cached(text):
            out.append((text, style))
    return tuple(out)


def get_plain_text(spans: Line) -> str:
    """Return the text of a line without its styles."""
    return "".join(text for text, _ in spans)


@lru_cache(maxsize=2048)  # most lines of a frame were in the one before
def measure_width(spans: Line) -> int:
    """Return how many cells a line takes."""
    total = 0
    for text, _ in spans:
        total += len(text) if text.isascii() else cell_len(text)
    return total


def clip(text: str, limit: int) -> str:
    """Shorten the text to at most `limit` cells; a shortened text ends in an ellipsis."""
    if count_cells(text) <= limit:
        return text
    if limit > 1:
        return set_cell_size(text, limit - 1) + "…"
    return "…" if limit == 1 else ""


def cut(spans: Line, limit: int) -> Line:
    """Shorten the line to at most `limit` cells; a shortened line ends in an ellipsis."""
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
            out.append((clip(text + " ", remaining_cells), style))
            break
    return tuple(s for s in out if s[0])


@lru_cache(maxsize=2048)
def pad(spans: Line, size: int, style: str = "t") -> Line:
    """Shorten or fill the line to exactly `size` cells. A size below zero, as in a tiny terminal, counts as zero."""
    have = measure_width(spans)
    if have > size:
        spans = cut(spans, size)
        have = measure_width(spans)  # cutting a wide character may leave one cell free
    return spans if have >= size else (*spans, (" " * (size - have), style))


def join_ends(left: Line, right: Line, size: int) -> Line:
    """Put `left` at the left and `right` at the right end of `size` cells; `left` is shortened if needed."""
    room = size - measure_width(right)
    if room <= 0:
        return cut(right, size)
    return (*pad(cut(left, max(0, room - 1)), room), *right)


def join_parts(parts: Iterable[Line], size: int, separator: Span = (" · ", "faint")) -> Line:
    """Join parts, the most important first, and leave out those that do not fit; the first is cut between words."""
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
    """Return as many whole words of a text as fit, with an ellipsis if some are left out."""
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
    """Shorten the line to at most `limit` cells, between words."""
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
    """Wrap plain text between words into lines of at most `size` cells; line breaks in the text stay."""
    out: list[str] = []
    for paragraph in text.split("\n"):
        out.extend(_wrap_paragraph(paragraph, max(4, size)))
    return out


@lru_cache(maxsize=2048)
def _wrap_paragraph(paragraph: str, size: int) -> tuple[str, ...]:
    paragraph = clean_text(paragraph)
    rows: list[str] = []
    row = ""
    for word in _BREAK_PATTERN.split(paragraph):
        while count_cells(word) > size:  # only a word that is longer than the line is broken inside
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
    """Join neighbouring cells of the same style into spans."""
    return tuple(("".join(text for text, _ in group), style) for style, group in groupby(cells, lambda cell: cell[1]))


def draw_bar(part: float, size: int, style: str, rest: str = "faint") -> Line:
    """Draw a horizontal bar of `size` cells, filled to `part` (0 to 1) in halves of a cell."""
    size = max(0, size)
    full, half = divmod(round(max(0.0, min(1.0, part)) * size * 2), 2)
    head = "━" * full + "╸" * half
    return line((head, style), ("─" * (size - len(head)), rest))
