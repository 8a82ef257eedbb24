"""Builds XML, SVG and HTML as trees, so that outside text never becomes markup, and plain tables for chats and mail."""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby
from xml.etree.ElementTree import Element

from console.util.safe_output import clean_block, strip_unprintable

_RULE_LINE = re.compile(r"[|\s:-]+")
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_NOT_IN_XML = dict.fromkeys((0xFFFE, 0xFFFF))  # XML 1.0 forbids them, and they are no control characters


def format_plain_text(text: str) -> str:
    """Return a Markdown text for readers without Markdown: its tables have straight columns, and nothing is bold."""
    lines = [line if line.startswith("|") else line.replace("**", "") for line in text.splitlines()]
    return align_tables("\n".join(lines), fence=())


def align_tables(text: str, fence: Sequence[str] = ("```",)) -> str:
    """Return the text with its tables aligned, each between two fences: a chat keeps the columns of a code block."""
    parts: list[str] = []
    for table, group in groupby(text.splitlines(), key=lambda line: line.startswith("|")):
        lines = list(group)
        parts += [*fence, *_align_table(lines), *fence] if table else lines
    return "\n".join(parts) + "\n"


def _align_table(lines: list[str]) -> list[str]:
    rows = [[c.strip().replace("\\|", "|") for c in _CELL_BORDER.split(line.strip())[1:-1]] for line in lines]
    rows = [row for row, line in zip(rows, lines, strict=True) if not _RULE_LINE.fullmatch(line)]
    columns = max((len(row) for row in rows), default=0)
    widths = [max((len(row[n]) for row in rows if n < len(row)), default=0) for n in range(columns)]
    return ["  ".join(cell.ljust(width) for cell, width in zip(row, widths, strict=False)).rstrip() for row in rows]


class OwnText(str):
    """Text that is not searched for secrets: the criterion `logged_secrets = 0` would be taken for one."""


def build_element(tag: str, /, *content: Element | str | None, **attributes: object) -> Element:
    """Return an element with cleaned texts.

    None is left out; `class_` and `text_anchor` name `class` and `text-anchor`.
    """
    element = Element(tag, {k.rstrip("_").replace("_", "-"): _clean_text(v) for k, v in attributes.items()})
    for part in content:
        if isinstance(part, Element):
            element.append(part)
        elif part and len(element):
            element[-1].tail = (element[-1].tail or "") + _clean_text(part)
        elif part:
            element.text = (element.text or "") + _clean_text(part)
    return element


def _clean_text(value: object) -> str:
    is_own = isinstance(value, (OwnText, int, float))
    return (strip_unprintable(str(value)) if is_own else clean_block(value)).translate(_NOT_IN_XML)
