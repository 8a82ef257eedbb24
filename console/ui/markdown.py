"""Renders Markdown headings, lists and tables as styled lines. Links and HTML are left as plain text."""

from collections.abc import Sequence
from itertools import zip_longest

from markdown_it import MarkdownIt
from markdown_it.token import Token

from .styled_text import EMPTY_LINE, Line, Span, count_cells, line, measure_width, pad, wrap

_MARKDOWN_PARSER = MarkdownIt("commonmark", {"html": False}).enable("table")
COLUMN_GAP = 2
MIN_COLUMN_WIDTH = 8  # Table columns are not shrunk below this width.
_OPENING_TAG = 1  # Values of `Token.nesting`.
_CLOSING_TAG = -1
_VERDICT_STYLES = {"PASS": "ok", "FAIL": "bad", "NOT CHECKED": "warn"}


def render_markdown(text: str, columns: int) -> list[Line]:
    """Render Markdown text, wrapped to `columns` cells."""
    tokens = _MARKDOWN_PARSER.parse(text)
    rows: list[Line] = []
    index = 0
    while index < len(tokens):
        token = tokens[index]
        end = _find_block_end(tokens, index)
        if token.type == "table_open":
            rows += [*_render_table(tokens[index:end], columns), EMPTY_LINE]
        elif token.type == "heading_open":
            style = "title-focus" if token.tag == "h1" else "title"
            rows += [*_wrap_lines(_read_inline_text(tokens[index + 1]), columns, style), EMPTY_LINE]
        elif token.type in ("bullet_list_open", "ordered_list_open"):
            rows += [*_render_list(tokens[index:end], columns), EMPTY_LINE]
        elif token.type == "paragraph_open":
            rows += [*_wrap_lines(_read_inline_text(tokens[index + 1]), columns, "t"), EMPTY_LINE]
        elif token.type in ("fence", "code_block"):
            rows += [*(line((part, "dim")) for part in token.content.splitlines()), EMPTY_LINE]
        index = end
    return rows[:-1]  # Drop the gap after the last block.


def _find_block_end(tokens: Sequence[Token], index: int) -> int:
    """Return the index just past the block that starts at `index`."""
    opening = tokens[index]
    if opening.nesting != _OPENING_TAG:
        return index + 1
    end = index + 1
    while tokens[end].nesting != _CLOSING_TAG or tokens[end].level != opening.level:
        end += 1
    return end + 1


def _read_inline_text(inline: Token) -> str:
    """Return the text without inline markup. An image is replaced by its alt text in brackets."""
    parts = []
    for child in inline.children or ():
        if child.type == "image":
            parts.append(f"[{child.content}]")
        else:
            parts.append(" " if "break" in child.type else child.content)
    return "".join(parts)


def _wrap_lines(text: str, columns: int, style: str) -> list[Line]:
    return [line((part, style)) for part in wrap(text, columns)]


def _render_list(tokens: Sequence[Token], columns: int) -> list[Line]:
    is_ordered = tokens[0].type == "ordered_list_open"
    rows: list[Line] = []
    texts = [_read_inline_text(token) for token in tokens if token.type == "inline"]
    for number, text in enumerate(texts, 1):
        marker = f"{number}. " if is_ordered else "· "
        for part in wrap(text, columns - len(marker)):
            rows.append(line((marker, "dim"), (part, "t")))
            marker = " " * len(marker)  # Only the first line has a marker.
    return rows


def _render_table(tokens: Sequence[Token], columns: int) -> list[Line]:
    """Render a table. If it is too wide, the widest column shrinks and wraps."""
    table: list[list[str]] = []
    for token in tokens:
        if token.type == "tr_open":
            table.append([])
        elif token.type == "inline":
            table[-1].append(_read_inline_text(token))

    widths = _fit_column_widths(table, columns)
    lines: list[Line] = []
    for row_index, texts in enumerate(table):
        lines += _render_table_row(texts, widths, is_header=row_index == 0)
    return [each for each in lines if measure_width(each)]


def _render_table_row(texts: Sequence[str], widths: Sequence[int], *, is_header: bool) -> list[Line]:
    """Render a table row. It takes several lines if a cell has to wrap."""
    wrapped_cells = [wrap(text, width) for text, width in zip(texts, widths, strict=True)]
    lines: list[Line] = []
    for parts in zip_longest(*wrapped_cells, fillvalue=""):
        spans: list[Span] = []
        for column, part in enumerate(parts):
            style = "dim" if is_header else _choose_cell_style(wrapped_cells[column][0], column)
            gap = COLUMN_GAP if column < len(widths) - 1 else 0
            spans += pad(line((part, style)), widths[column] + gap)
        lines.append(tuple(spans))
    return lines


def _choose_cell_style(first_line: str, column: int) -> str:
    if first_line in _VERDICT_STYLES:
        return _VERDICT_STYLES[first_line]
    return "strong" if column == 0 else "t"


def _fit_column_widths(table: Sequence[Sequence[str]], columns: int) -> list[int]:
    """Return each column's width, shrinking the widest columns until the table fits."""
    widths = []
    for column in range(len(table[0])):
        longest_cell = max(count_cells(row[column]) for row in table)
        widths.append(max(1, longest_cell))

    excess = sum(widths) + COLUMN_GAP * (len(widths) - 1) - columns
    while excess > 0 and max(widths) > MIN_COLUMN_WIDTH:
        widest = widths.index(max(widths))
        other_widths = widths[:widest] + widths[widest + 1 :]
        target_width = max([MIN_COLUMN_WIDTH, *other_widths])
        reduction = min(excess, max(1, widths[widest] - target_width))
        widths[widest] -= reduction
        excess -= reduction
    return widths
