"""Helpers for building XML, SVG and HTML element trees, and for aligning Markdown tables for chat and email.

Building trees instead of strings ensures that untrusted text is never interpreted as markup.
"""

import re
from collections.abc import Callable, Iterable
from itertools import groupby
from xml.etree.ElementTree import Element

from console.util.markdown import unescape
from console.util.safe_output import clean_block, strip_unprintable

_RULE_LINE = re.compile(r"[|\s:-]+")
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_NOT_IN_XML = dict.fromkeys((0xFFFE, 0xFFFF))  # invalid in XML 1.0, but not removed as control characters


def format_plain_text(text: str) -> str:
    """Convert Markdown to plain text by aligning tables and removing escapes and bold markers."""
    parts: list[str] = []
    for is_table, lines in groupby(text.splitlines(), key=_is_table_line):
        if is_table:
            parts += _align_table(lines)
        else:
            parts.append(unescape("\n".join(lines), keeps_bold=False))
    return "\n".join(parts) + "\n"


def align_tables(text: str) -> str:
    """Align the Markdown tables in a text and put each in a code block, so that chat clients preserve the columns."""
    parts: list[str] = []
    for is_table, lines in groupby(text.splitlines(), key=_is_table_line):
        if is_table:
            # Slack and Discord end a code block at any three backticks, however long its fence is.
            parts += ["```", *(line.replace("```", "'''") for line in _align_table(lines)), "```"]
        else:
            parts += lines
    return "\n".join(parts) + "\n"


def _is_table_line(line: str) -> bool:
    return line.startswith("|")


def _align_table(lines: Iterable[str]) -> list[str]:
    rows = [_split_cells(line) for line in lines if not _RULE_LINE.fullmatch(line)]
    width_by_column: dict[int, int] = {}
    for row in rows:
        for column, cell in enumerate(row):
            width_by_column[column] = max(len(cell), width_by_column.get(column, 0))

    aligned_lines = []
    for row in rows:
        padded_cells = [cell.ljust(width_by_column[column]) for column, cell in enumerate(row)]
        aligned_lines.append("  ".join(padded_cells).rstrip())
    return aligned_lines


def _split_cells(line: str) -> list[str]:
    cells = _CELL_BORDER.split(line.strip())[1:-1]  # Drop whatever is outside the outer borders.
    return [unescape(cell.strip().replace("\\|", "|")) for cell in cells]


class OwnText(str):
    """Trusted text that is exempt from secret redaction, such as the criterion `logged_secrets = 0`."""


def build_element(tag: str, /, *content: Element | str | None, **attributes: object) -> Element:
    """Build an element with sanitized text and attributes.

    None children are skipped. In attribute names, `class_` becomes `class` and `text_anchor` becomes `text-anchor`.
    """
    element = Element(tag, {k.rstrip("_").replace("_", "-"): _clean_text(v) for k, v in attributes.items()})
    for part in content:
        if isinstance(part, Element):
            element.append(part)
        elif part and len(element):  # ElementTree stores the text that follows a child as that child's tail.
            element[-1].tail = (element[-1].tail or "") + _clean_text(part)
        elif part:
            element.text = (element.text or "") + _clean_text(part)
    return element


def rewrite_text(root: Element, rewrite: Callable[[str], str]) -> Element:
    """Change all text in a tree, and return the tree."""
    for element in root.iter():
        element.text = element.text and rewrite(element.text)
        element.tail = element.tail and rewrite(element.tail)
    return root


def _clean_text(value: object) -> str:
    is_own = isinstance(value, (OwnText, int, float))
    text = strip_unprintable(str(value)) if is_own else clean_block(value)
    return text.translate(_NOT_IN_XML)
