"""Prints JSON, tables and long output."""

import asyncio
import json
from collections.abc import Iterable, Sequence
from typing import Any

import click
lazy from rich.cells import cell_len

from console.util.output_queue import wait_for_output
from console.util.safe_output import clean_line, clean_structure


def emit_json(value: Any) -> None:
    """Print a value as JSON on stdout."""
    click.echo(json.dumps(clean_structure(value), indent=2, default=str))


async def print_and_wait(text: str) -> None:
    """Print a piece of a long output. Waiting until it is written keeps a slow reader from filling the queue."""
    click.echo(text, nl=False)
    await asyncio.to_thread(wait_for_output)


def print_table(rows: Iterable[Sequence[object]], head: Sequence[str]) -> None:
    """Print rows as aligned plain-text columns under an uppercase header."""
    table = [list(head)]
    for row in rows:
        table.append([clean_line(cell, 300) for cell in row])
    widths = [max(map(_count_cells, column)) for column in zip(*table, strict=True)]
    table[0] = [title.upper() for title in head]
    for cells in table:
        padded_cells = [cell + " " * (width - _count_cells(cell)) for cell, width in zip(cells, widths, strict=True)]
        click.echo("  ".join(padded_cells).rstrip())


def _count_cells(text: str) -> int:
    if text.isascii():  # Rich is slow to import.
        return len(text)

    return cell_len(text)
