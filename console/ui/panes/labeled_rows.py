"""Lays out labeled rows of sentences in a limited height, dropping whole sentences instead of cutting them."""

from collections.abc import Sequence

from msgspec import Struct

from console.ui.styled_text import Line, Span, line, merge_spans, pad, wrap
from console.util.safe_output import clean_block

LABEL_WIDTH = 10
MIN_HANGING_COLUMNS = 44  # In narrower panes, text wraps below its label.


class LabeledRow(Struct, frozen=True):
    """A label and its styled sentences, most important first."""

    label: str
    sentences: tuple[Span, ...]
    is_optional: bool = False  # The row may be omitted entirely.


def fit_rows(rows: Sequence[LabeledRow], columns: int, height: int) -> list[Line]:
    """Return the rows with as many sentences as fit in `height` lines. Required rows keep their first sentence.

    The remaining sentences are added round-robin, so that no row takes all the space.
    """
    rows = [row for row in rows if row.sentences]
    counts = [0 if row.is_optional else 1 for row in rows]  # Sentences shown per row.
    max_count = max((len(row.sentences) for row in rows), default=0)
    for count in range(1, max_count + 1):
        for index, row in enumerate(rows):
            if counts[index] != count - 1 or count > len(row.sentences):
                continue
            counts[index] = count
            if len(_draw_rows(rows, counts, columns)) > height:
                counts[index] = count - 1
    return _draw_rows(rows, counts, columns)


def _draw_rows(rows: Sequence[LabeledRow], counts: Sequence[int], columns: int) -> list[Line]:
    lines = []
    for row, count in zip(rows, counts, strict=True):
        if count:
            lines += draw_row(row.label, row.sentences[:count], columns)
    return lines


def draw_row(label: str, sentences: Sequence[Span], columns: int) -> list[Line]:
    """Return one label with its wrapped sentences."""
    if columns < MIN_HANGING_COLUMNS:
        return _wrap_spans([(f"{label}:", "head"), *sentences], columns)
    lines = _wrap_spans(sentences, columns - LABEL_WIDTH)
    labels = [label, *[""] * len(lines)]
    return [(*pad(line((name, "head")), LABEL_WIDTH), *text) for name, text in zip(labels, lines, strict=False)]


def _wrap_spans(spans: Sequence[Span], columns: int) -> list[Line]:
    """Join the spans with spaces and wrap them, keeping the style of every character."""
    cells = list[Span]()
    for text, style in spans:
        if words := clean_block(text).split():
            cells += [(character, style) for character in " ".join(words) + " "]
    text = "".join(character for character, _ in cells)
    lines = []
    start = 0
    for row in wrap(text.rstrip(), columns):
        start = max(start, text.find(row, start))
        lines.append(merge_spans(cells[start : start + len(row)]))
        start += len(row)
    return lines
