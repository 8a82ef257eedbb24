"""Wraps result text and tables to the terminal width."""

from __future__ import annotations

import shutil
import textwrap
from collections.abc import Iterable, Sequence
from itertools import zip_longest

import click

from console.util.safe_output import clean_line

MAX_TEXT_COLUMNS = 100
MAX_TEXT_LENGTH = 2000
COLUMN_GAP = "  "


def wrap_text(text: str, label: str = "") -> str:
    """Wrap text after a label, with a hanging indent.

    Without a label, continuation lines are indented by two spaces.
    """
    later_indent = " " * len(label) + ("" if label.strip() else "  ")
    lines = textwrap.wrap(
        clean_line(text, MAX_TEXT_LENGTH),
        min(shutil.get_terminal_size().columns, MAX_TEXT_COLUMNS),
        initial_indent=label,
        subsequent_indent=later_indent,
        break_long_words=False,
        break_on_hyphens=False,
    )
    return "\n".join(lines)


def print_fitted_table(rows: Iterable[Sequence[str]], head: Sequence[str]) -> None:
    """Print a table under an uppercase header, wrapping its widest columns between words to fit the terminal."""
    table = [[title.upper() for title in head]]
    for row in rows:
        table.append([clean_line(cell, MAX_TEXT_LENGTH) for cell in row])
    widths = _fit_columns(list(zip(*table, strict=True)))
    for row in table:
        cells = [textwrap.wrap(cell, width, break_on_hyphens=False) for cell, width in zip(row, widths, strict=True)]
        for parts in zip_longest(*cells, fillvalue=""):
            click.echo(COLUMN_GAP.join(map(str.ljust, parts, widths)).rstrip())


def _fit_columns(columns: Sequence[Sequence[str]]) -> list[int]:
    widths = [max(1, *map(len, column)) for column in columns]
    word_widths = [max(map(len, " ".join(column).split()), default=1) for column in columns]
    room = shutil.get_terminal_size().columns - len(COLUMN_GAP) * (len(columns) - 1)
    while sum(widths) > max(room, sum(word_widths)):
        shrinkable = [index for index, width in enumerate(widths) if width > word_widths[index]]
        widths[max(shrinkable, key=lambda index: widths[index])] -= 1
    return widths
