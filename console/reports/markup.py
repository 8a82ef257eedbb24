"""Helpers for building XML, SVG and HTML element trees, and for aligning Markdown tables for chat and email.

Building trees instead of strings ensures that untrusted text is never interpreted as markup.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from itertools import groupby
from xml.etree.ElementTree import Element

from console.util.safe_output import clean_block, strip_unprintable

_RULE_LINE = re.compile(r"[|\s:-]+")
_CELL_BORDER = re.compile(r"(?<!\\)\|")
_NOT_IN_XML = dict.fromkeys((0xFFFE, 0xFFFF))  # invalid in XML 1.0, but not removed as control characters


def format_plain_text(text: str) -> str:
    """Convert Markdown to plain text by aligning tables and removing bold markers."""
    lines = [line if line.startswith("|") else line.replace("**", "") for line in text.splitlines()]
    return align_tables("\n".join(lines), fence=())


def align_tables(text: str, fence: Sequence[str] = ("```",)) -> str:
    """Align the Markdown tables in a text and wrap each in `fence`, so that chat clients preserve the columns."""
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
    """Trusted text that is exempt from secret redaction, such as the criterion `logged_secrets = 0`."""


def build_element(tag: str, /, *content: Element | str | None, **attributes: object) -> Element:
    """Build an element with sanitized text and attributes.

    None children are skipped. In attribute names, `class_` becomes `class` and `text_anchor` becomes `text-anchor`.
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
