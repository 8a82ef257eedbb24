"""Lays out tables and labeled text whose cells wrap."""

import io
import re
from collections.abc import Callable, Iterable, Sequence

from rich.console import Console
from rich.style import Style
from rich.table import Table
from rich.text import Text

from console.model.result_summary import INLINE_COMMAND

from .styled_text import Line, count_cells, line, measure_width, merge_spans, pad, wrap

COLUMN_GAP = 2
LABEL_WIDTH = 10
COMMAND_STYLE = "info"
CONFIG_STYLE = "accent"
_CONTINUATION = " \\"
_CONFIG_CONTINUATION = " …"
_CONTINUATION_BY_STYLE = {COMMAND_STYLE: _CONTINUATION, CONFIG_STYLE: _CONFIG_CONTINUATION}
_BEFORE_OPTION = re.compile(r" (?=--)")


def draw_table(rows: Iterable[Sequence[Line]], columns: int, wrapped: Sequence[int]) -> list[Line]:
    """Draw a table in at most `columns` cells. Only the columns whose indexes are in `wrapped` may shrink."""
    table = Table.grid(padding=(0, COLUMN_GAP))
    for row in rows:
        # Rich passes each style name through its layout as metadata.
        table.add_row(*(Text.assemble(*((text, Style(meta={"name": name})) for text, name in cell)) for cell in row))
    for index, column in enumerate(table.columns):
        column.no_wrap = index not in wrapped
        column.overflow = "fold"
    lines = []
    for segments in Console(file=io.StringIO(), width=max(1, columns), height=1).render_lines(table, pad=False):
        lines.append(merge_spans((text, style.meta.get("name", "t") if style else "t") for text, style, _ in segments))
    return lines


def draw_labeled(label: str, lines: Iterable[Line], label_width: int = LABEL_WIDTH) -> list[Line]:
    """Indent the lines, with the label before the first."""
    return [(*pad(line(("" if index else label, "head")), label_width), *each) for index, each in enumerate(lines)]


def draw_facts(
    facts: Iterable[tuple[str, str]], columns: int, style: str = "t", label_width: int = LABEL_WIDTH
) -> list[Line]:
    """Draw each text beside its label, with a hanging indent. A repeated label is drawn once."""
    lines = []
    previous = ""
    for label, text in facts:
        if text:
            lines += draw_labeled(
                "" if label == previous else label, draw_prose(text, columns - label_width, style), label_width
            )
            previous = label
    return lines


def draw_prose(text: str, columns: int, style: str = "t") -> list[Line]:
    """Wrap a text. Commands and long words such as paths get a line of their own, which may exceed `columns`.

    A terminal wraps such a line itself, so that it can be copied in one piece. A screen uses `fold_lines`.
    """
    lines = []
    for index, part in enumerate(INLINE_COMMAND.split(text)):
        if index % 2:
            lines.append(line((part, COMMAND_STYLE)))
            continue
        prose = part.lstrip(".,; ") if index else part
        for position, words in enumerate(re.split(rf"(\S{{{max(1, columns)},}})", prose)):
            rows = [words] if position % 2 else wrap(words.strip(), columns)
            lines += [line((row, style)) for row in rows if row]
    return lines


def fold_lines(lines: Iterable[Line], columns: int) -> list[Line]:
    """Wrap the last span of each line that is too long."""
    folded = []
    for each in lines:
        indent = measure_width(each[:-1])
        if indent >= columns or measure_width(each) <= columns:
            folded.append(each)
            continue
        text, style = each[-1]
        first, *others = _WRAP_BY_STYLE.get(style, wrap)(text, columns - indent)
        folded += [line(*each[:-1], (first, style)), *(line(" " * indent, (row, style)) for row in others)]
    return folded


def find_continuation(spans: Line) -> str:
    """Return the mark with which `fold_lines` ended a line that continues, or an empty string."""
    text, style = spans[-1] if spans else ("", "")
    mark = _CONTINUATION_BY_STYLE.get(style, "")
    return mark if text.endswith(mark) else ""


def _wrap_command(command: str, columns: int) -> list[str]:
    """Wrap before an option where possible, and mark each line that continues."""
    room = columns - len(_CONTINUATION)
    rows: list[str] = []
    for option in _BEFORE_OPTION.split(command):
        if rows and count_cells(f"{rows[-1]} {option}") <= room:
            rows[-1] += f" {option}"
        else:
            rows += wrap(option, room)
    return [*(row + _CONTINUATION for row in rows[:-1]), rows[-1]]


def _wrap_config(text: str, columns: int) -> list[str]:
    """Mark each line that continues, because a config file needs the parts on one line."""
    *rows, last = wrap(text, columns - 2)
    return [*(row + _CONFIG_CONTINUATION for row in rows), last]


_WRAP_BY_STYLE: dict[str, Callable[[str, int], list[str]]] = {COMMAND_STYLE: _wrap_command, CONFIG_STYLE: _wrap_config}
