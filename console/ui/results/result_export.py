"""Saves a result as an SVG picture and a Markdown page, for sharing."""

import io
import re
from datetime import UTC, datetime
from pathlib import Path

from rich.console import Console
from rich.terminal_theme import TerminalTheme

from console.model.results.checklist import Checklist
from console.ui.themes import CARD_BACKGROUND, CARD_STYLES
from console.util.data_folder import claim_path, make_private_folder, refuse_link
from console.util.markdown import build_list, build_table, render_page

from .result_lines import draw_result, draw_throughput, stack
from .result_text import convert_lines

COLUMNS = 100
CHART_ROWS = 10
MAX_TEXT_LENGTH = 300


def format_markdown(result: Checklist, picture: str) -> str:
    """Return Markdown that embeds the image file named `picture`."""
    titles = list(dict.fromkeys(title for row in result.rows for title, _ in row.columns))
    rows = []
    for row in result.ranked_rows:
        cells = (row.name, row.figure, *(dict(row.columns).get(title, "") for title in titles), row.clients)
        rows.append([t"{cell:.{MAX_TEXT_LENGTH}}" for cell in cells])
    verdict = [("Verdict", result.summary.verdict)] if result.summary and result.summary.status else []
    return render_page(
        t"## {result.heading}",
        build_table((result.row_title, result.figure_title, *titles, "clients"), rows) if rows else t"",
        build_list(t"**{label}:** {text:.{MAX_TEXT_LENGTH}}" for label, text in (*verdict, *result.facts)),
        t"![Client throughput]({picture})",
    )


def draw_svg(result: Checklist) -> str:
    console = Console(file=io.StringIO(), record=True, width=COLUMNS, color_system="truecolor")
    lines = stack(draw_result(result, COLUMNS), draw_throughput(result.chart, COLUMNS, CHART_ROWS))
    console.print(convert_lines(lines, CARD_STYLES), no_wrap=True)
    theme = TerminalTheme(CARD_BACKGROUND, (255, 255, 255), [CARD_BACKGROUND] * 8)
    svg = console.export_svg(title=result.heading, theme=theme, unique_id="card")
    return re.sub(r"\s*@font-face \{.*?\}", "", svg, flags=re.DOTALL)  # Those rules refer to external font files.


def save_result(result: Checklist, folder: Path) -> Path:
    """Write both files, and return the Markdown path. Raises OSError."""
    picture = claim_path(make_private_folder(folder) / f"card-{datetime.now(UTC):%Y%m%dT%H%M%S}.svg")
    picture.write_text(draw_svg(result), encoding="utf-8")
    page = refuse_link(picture.with_suffix(".md"))
    page.write_text(format_markdown(result, picture.name), encoding="utf-8")
    return page
