"""Writes a result document to a terminal or a pipe."""

import io
import shutil
from collections.abc import Iterable, Mapping
from itertools import chain
from typing import TextIO

from rich.cells import cell_len
from rich.console import Console
from rich.text import Text

from console.model.checks import CheckStatus
from console.model.results.checklist import Checklist
from console.ui.styled_text import Line, line
from console.ui.terminal.plain_characters import can_draw, make_plain
from console.ui.wrapped_table import draw_labeled, draw_prose
from console.util.installation import preload_modules
from console.util.safe_output import StyledOutput
from console.util.secrets import redact_known_secrets

from .result_lines import draw_banner, draw_conclusion, draw_notes, stack
from .result_table import choose_row_style, draw_rows

MAX_COLUMNS = 120
DETAIL_INDENT = 2
# The terminal's own palette suits both light and dark backgrounds.
TERMINAL_STYLES = {
    "strong": "bold", "head": "bold dim", "dim": "dim", "faint": "dim", "accent": "cyan", "area": "cyan",
    "info": "bold cyan", "ok": "green", "warn": "yellow", "bad": "red", "act": "magenta",
    "chip-ok": "bold reverse green", "chip-warn": "bold reverse yellow", "chip-bad": "bold reverse red",
    "chip-act": "bold reverse magenta", "chip-quiet": "bold reverse",
}  # fmt: skip


def preload_rendering() -> None:
    """Load what Rich imports on first use."""
    preload_modules("rich.pretty", "rich.markup", "rich.ansi")
    cell_len("界")  # the table of character widths


def draw_for_terminal(result: Checklist, columns: int) -> list[Line]:
    """Draw a result. Details and notes come first, so that the verdict stays visible on a short terminal."""
    details = []
    for row in result.ranked_rows:
        texts = [*row.details, *row.diagnostics]
        if result.find_reason(row) and row.status in (CheckStatus.FAIL, CheckStatus.UNKNOWN):
            texts.insert(0, result.find_reason(row))
        if texts:
            details.append(line((row.name, choose_row_style(row))))
            details += draw_labeled("", draw_prose("\n".join(texts), columns - DETAIL_INDENT), DETAIL_INDENT)
    table = list(chain.from_iterable(draw_rows(result, columns)))
    return stack(
        details, draw_notes(result, columns), draw_banner(result, columns), table, draw_conclusion(result, columns)
    )


def convert_lines(lines: Iterable[Line], styles: Mapping[str, str]) -> Text:
    """Return the lines as Rich text. `styles` maps their style names to Rich styles."""
    rows = [
        Text.assemble(*((redact_known_secrets(text), styles.get(name, "")) for text, name in each)) for each in lines
    ]
    for row in rows:
        row.rstrip()
    return Text("\n").join(rows)


def write_result(result: Checklist, stream: TextIO, *, is_ascii: bool = False) -> None:
    """Write a result, in color if the stream is a terminal."""
    text = convert_lines(
        draw_for_terminal(result, min(MAX_COLUMNS, shutil.get_terminal_size().columns)), TERMINAL_STYLES
    )
    rendered = io.StringIO()
    Console(file=rendered, force_terminal=stream.isatty()).print(text, soft_wrap=True)
    output = f"\n{rendered.getvalue()}"
    if is_ascii or not can_draw(stream.encoding or "utf-8"):
        output = make_plain(output)
    stream.write(StyledOutput(output))
    stream.flush()
