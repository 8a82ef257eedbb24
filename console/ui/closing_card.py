"""The card that is left of a session: each fault, how soon it was seen, what clients felt, crashes, and the data.

It is fit to be posted. It is made of kinds, figures and the names of components, and names no user, host, process or
path.
"""

from __future__ import annotations

import io
import math
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from pathlib import Path

from rich.console import Console
from rich.terminal_theme import TerminalTheme
from rich.text import Text

from console.detect.crashes import is_ending_fault, list_possible_crashes, list_seen_crashes
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.component_health import list_components
from console.model.consistency import format_judgement
from console.model.crash import SILENT_END
from console.model.data_folder import make_private_folder, refuse_link
from console.model.fault_outcome import NOT_NAMED, FaultOutcome, build_outcome
from console.model.private_text import hide_private
from console.model.story import build_story
from console.model.text import (
    clean_line,
    escape_markdown,
    escape_markdown_cell,
    format_table_head,
    join_words,
    pluralize,
)
from console.model.view import Mode, View

from .formatting import format_seconds
from .panes.check_line import draw_check_line
from .styled_text import EMPTY_LINE, Line, count_cells, get_plain_text, line, pad, wrap
from .themes import CARD_BACKGROUND, CARD_STYLES
from .widgets.chart import AXIS_WIDTH, draw_chart, fit_time_axis

CARD_COLUMNS = 100
CHART_ROWS = 9
MAX_OUTCOMES = 40  # the latest ones
MAX_TEXT_LENGTH = 300
_TITLES = ("fault", "seen after", "PD noticed", "clients meanwhile")
_PLAIN_NAME_PATTERN = re.compile(r"(tikv|pd|tidb|tiflash|ticdc|tiproxy|store|ycsb|load)-?\d{0,4}")


class ClosingCard:
    """The card of a view."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._aliases = _choose_aliases(view.cluster)
        self._outcomes = [build_outcome(timer, view) for timer in view.timers[-MAX_OUTCOMES:]]

    @property
    def has_content(self) -> bool:
        """Whether anything has happened."""
        cluster = self._view.cluster
        return bool(self._outcomes or cluster.crashes or cluster.consistency)

    @property
    def title(self) -> str:
        """Says what the cluster was, and whether it was real."""
        view = self._view
        origin = "a simulated" if view.mode is Mode.SIMULATED or view.was_simulated else "a live"
        stores = pluralize(len(list_components(view.cluster, Role.STORE)), "store")
        return f"Chaos Console: {pluralize(len(view.timers), 'fault')} on {origin} TiKV cluster of {stores}"

    def format_text(self) -> str:
        """Return the card for a terminal, without the chart."""
        return "\n".join(get_plain_text(row).rstrip() for row in self._list_lines(with_chart=False))

    def format_markdown(self, picture: str) -> str:
        """Return the card as Markdown, which shows the picture with this file name."""
        rows = [f"| {' | '.join(escape_markdown_cell(c, MAX_TEXT_LENGTH) for c in row)} |" for row in self._list_rows()]
        table = [*format_table_head(*_TITLES), *rows, ""] if rows else []
        facts = [f"- **{label}:** {escape_markdown(text, MAX_TEXT_LENGTH)}" for label, text in self._list_facts()]
        return "\n".join([f"## {self.title}", "", *table, *facts, "", f"![What clients got]({picture})", ""])

    def draw_svg(self) -> str:
        """Return the card with the chart of the whole session as a picture that loads nothing."""
        console = Console(file=io.StringIO(), record=True, width=CARD_COLUMNS, color_system="truecolor")
        for row in self._list_lines(with_chart=True):
            console.print(Text.assemble(*((text, CARD_STYLES.get(style, "")) for text, style in row)), crop=True)
        theme = TerminalTheme(CARD_BACKGROUND, (255, 255, 255), [CARD_BACKGROUND] * 8)
        svg = console.export_svg(title="Chaos Console", theme=theme, unique_id="card")
        return re.sub(r"\s*@font-face \{.*?\}", "", svg, flags=re.DOTALL)

    def save(self, folder: Path) -> Path:
        """Write the picture and the Markdown, and return the path of the latter. Raises OSError."""
        stem = make_private_folder(folder) / f"card-{datetime.now(UTC):%Y%m%dT%H%M%S}"
        picture = refuse_link(stem.with_suffix(".svg"))
        picture.write_text(self.draw_svg(), encoding="utf-8")
        page = refuse_link(stem.with_suffix(".md"))
        page.write_text(self.format_markdown(picture.name), encoding="utf-8")
        return page

    def _hide_names(self, text: str) -> str:
        """Return a text without the names of hosts that components may have, and without anything else private."""
        for name in sorted(self._aliases, key=len, reverse=True):
            text = re.sub(rf"(?<![\w.-]){re.escape(name)}(?![\w-])", self._aliases[name], text)
        return clean_line(hide_private(text), MAX_TEXT_LENGTH)

    def _list_rows(self) -> list[tuple[str, ...]]:
        return [self._build_row(outcome) for outcome in self._outcomes]

    def _build_row(self, outcome: FaultOutcome) -> tuple[str, ...]:
        title = outcome.title if outcome.is_injected or self._view.playback else f"{outcome.title} (not injected)"
        missing = "not yet" if outcome.is_in_force else "never"
        if outcome.began_before_session:
            missing = "—"
        seen, noticed = (
            missing if s is None else format_seconds(s) for s in (outcome.detected_s, outcome.pd_noticed_s)
        )
        return (
            self._hide_names(title),
            NOT_NAMED if outcome.is_unnamed else seen,
            noticed,
            outcome.clients.removeprefix("clients "),
        )

    def _list_facts(self) -> list[tuple[str, str]]:
        cluster = self._view.cluster
        incidents = self._view.incidents
        facts = [("crash", self._hide_names(crash.summary)) for crash in list_seen_crashes(cluster, incidents)]
        ordered = {timer.incident for timer in self._view.timers if is_ending_fault(timer.kind)}
        if names := list_possible_crashes(cluster, (each for each in incidents if each.id not in ordered)):
            facts.append(("crashes", self._hide_names(f"not excluded: {join_words(names)} {SILENT_END}")))
        if not facts:
            facts.append(("crashes", "none was seen" if cluster.instances else "not visible from PD alone"))
        check = cluster.consistency
        facts.append(("data", "not checked" if check is None else self._hide_names(format_judgement(check.judgement))))
        if left_out := len(self._view.timers) - len(self._outcomes):
            facts.append(("left out", f"the first {pluralize(left_out, 'fault')}"))
        return facts

    def _list_lines(self, *, with_chart: bool) -> list[Line]:
        lines = [line((self.title, "strong")), EMPTY_LINE]
        if rows := self._list_rows():
            lines += [*_draw_table(rows), EMPTY_LINE]
        for label, text in self._list_facts():
            for n, part in enumerate(wrap(text, CARD_COLUMNS - 30)):
                lines.append(line(*pad(line(("" if n else label, "dim")), 9), part))
        course = build_story(self._view).course
        if with_chart and course.intervals:
            axis = fit_time_axis(course.intervals, course.intervals[-1].t, CARD_COLUMNS - AXIS_WIDTH, math.inf)
            what = "regions that served the console's own reads" if course.is_by_reads else "operations a second"
            if self._view.cluster.workload.by_stores and not course.is_by_reads:
                what = "requests a second, by the servers' counters"
            lines += [EMPTY_LINE, line((what, "dim")), *draw_chart(course, self._view.marks, axis, CHART_ROWS)]
            if (check := self._view.cluster.consistency) is not None:
                lines.append(draw_check_line(check, axis))
        return lines


def _draw_table(rows: Sequence[tuple[str, ...]]) -> list[Line]:
    widths = [max(count_cells(text) for text in column) + 3 for column in zip(_TITLES, *rows, strict=True)]
    styled = [(_TITLES, "dim"), *((row, "t") for row in rows)]
    return [
        tuple(span for text, width in zip(row, widths, strict=True) for span in pad(line((text, style)), width))
        for row, style in styled
    ]


def _choose_aliases(cluster: Cluster) -> dict[str, str]:
    """Return another name for each server whose own may be that of a host."""
    return {
        name: f"{role.traits.title} {number}"
        for role in SERVER_ROLES
        for number, name in enumerate(list_components(cluster, role, voters=False), 1)
        if not _PLAIN_NAME_PATTERN.fullmatch(name)
    }
