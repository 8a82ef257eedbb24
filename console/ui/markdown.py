"""Renders Markdown headings, lists and tables as styled lines. Links and HTML are left as plain text."""

from __future__ import annotations

from collections.abc import Sequence

from markdown_it import MarkdownIt
from markdown_it.token import Token

from .styled_text import EMPTY_LINE, Line, count_cells, line, measure_width, pad, wrap

_MARKDOWN_PARSER = MarkdownIt("commonmark", {"html": False}).enable("table")
COLUMN_GAP = 2
MIN_COLUMN_WIDTH = 8  # Table columns are not shrunk below this width.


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
            rows += [
                *_wrap_lines(tokens[index + 1].content, columns, "title-focus" if token.tag == "h1" else "title"),
                EMPTY_LINE,
            ]
        elif token.type in ("bullet_list_open", "ordered_list_open"):
            rows += [*_render_list(tokens[index:end], columns), EMPTY_LINE]
        elif token.type == "paragraph_open":
            rows += [*_wrap_lines(_read_inline_text(tokens[index + 1]), columns, "t"), EMPTY_LINE]
        elif token.type in ("fence", "code_block"):
            rows += [*(line((part, "dim")) for part in token.content.splitlines()), EMPTY_LINE]
        index = end
    return rows[:-1] if rows else rows


def _find_block_end(tokens: Sequence[Token], index: int) -> int:
    """Return the index just past the block that starts at `index`."""
    level = tokens[index].level
    if tokens[index].nesting != 1:
        return index + 1
    return next(n for n in range(index + 1, len(tokens)) if tokens[n].nesting == -1 and tokens[n].level == level) + 1


def _read_inline_text(inline: Token) -> str:
    """Return the text without inline markup. An image is replaced by its alt text in brackets."""
    parts = []
    for child in inline.children or ():
        if child.type == "image":
            parts.append(f"[{child.content}]")
        else:
            parts.append(" " if "break" in child.type else child.content)
    return "".join(parts).replace("&lt;", "<")


def _wrap_lines(text: str, columns: int, style: str) -> list[Line]:
    return [line((part, style)) for part in wrap(text, columns)]


def _render_list(tokens: Sequence[Token], columns: int) -> list[Line]:
    is_ordered = tokens[0].type == "ordered_list_open"
    rows: list[Line] = []
    texts = [_read_inline_text(t) for t in tokens if t.type == "inline"]
    for n, text in enumerate(texts, 1):
        mark = f"{n}. " if is_ordered else "· "
        for m, part in enumerate(wrap(text, columns - len(mark))):
            rows.append(line((mark if m == 0 else " " * len(mark), "dim"), (part, "t")))
    return rows


def _render_table(tokens: Sequence[Token], columns: int) -> list[Line]:
    """Render a table. If it is too wide, the widest column shrinks and wraps."""
    table: list[list[str]] = []
    for token in tokens:
        if token.type == "tr_open":
            table.append([])
        elif token.type == "inline":
            table[-1].append(_read_inline_text(token))
    sizes = _fit_column_widths(table, columns)
    wide = [*(s + COLUMN_GAP for s in sizes[:-1]), sizes[-1]]
    rows: list[Line] = []
    for n, texts in enumerate(table):
        parts = [wrap(text, size) or [""] for text, size in zip(texts, sizes, strict=True)]
        for y in range(max(len(p) for p in parts)):
            cells_ = [
                pad(line((p[y] if y < len(p) else "", _choose_cell_style(p[0], n, x))), wide[x])
                for x, p in enumerate(parts)
            ]
            rows.append(tuple(span for cell in cells_ for span in cell))
    return [row for row in rows if measure_width(row)]


def _choose_cell_style(text: str, row: int, column: int) -> str:
    if row == 0:
        return "dim"
    return {"PASS": "ok", "FAIL": "bad", "NOT CHECKED": "warn"}.get(text, "t" if column else "strong")


def _fit_column_widths(table: Sequence[Sequence[str]], columns: int) -> list[int]:
    sizes = [max([1, *(count_cells(row[x]) for row in table)]) for x in range(len(table[0]))]
    excess = sum(sizes) + COLUMN_GAP * (len(sizes) - 1) - columns
    while excess > 0 and max(sizes) > MIN_COLUMN_WIDTH:
        widest = sizes.index(max(sizes))
        second = max([MIN_COLUMN_WIDTH, *(s for n, s in enumerate(sizes) if n != widest)])
        cut = min(excess, max(1, sizes[widest] - second))
        sizes[widest] -= cut
        excess -= cut
    return sizes
