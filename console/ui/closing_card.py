"""The session summary: faults, detection times, client impact, crashes and data check results.

The summary is safe to share. It contains only fault types, metrics and component names, and no users, hosts, processes
or paths.
"""

from __future__ import annotations

import io
import re
from collections.abc import Sequence
from datetime import UTC, datetime
from itertools import zip_longest
from pathlib import Path
from typing import NamedTuple

from rich.console import Console
from rich.terminal_theme import TerminalTheme
from rich.text import Text

from console.impact.cluster_status import build_cluster_status
from console.impact.fault_outcome import OVER_FIRST, REVERTED_FIRST, FaultOutcome, build_outcome
from console.model.application import DataStatus
from console.model.cluster import Cluster
from console.model.component import SERVER_ROLES, Role
from console.model.consistency import CheckState, format_analysis
from console.model.crash import EndReason
from console.model.fault_record import FaultRecord, align_periods
from console.model.health.membership import list_components
from console.model.impact_periods import Source
from console.model.view import Mode, View
from console.tikv.server_ends import is_ending_fault, list_possible_crashes, list_seen_crashes
from console.ui.styled_text import wrap_after
from console.util.data_folder import claim_path, make_private_folder, refuse_link
from console.util.formatting import format_duration, format_table_head, join_words, pluralize
from console.util.private_text import hide_private
from console.util.safe_output import clean_line, escape_markdown, escape_markdown_cell

from .formatting import format_seconds
from .panes.check_line import draw_check_legend, draw_check_line
from .styled_text import EMPTY_LINE, Line, count_cells, get_plain_text, line, pad, wrap
from .themes import CARD_BACKGROUND, CARD_STYLES
from .widgets.chart import AXIS_WIDTH, draw_chart
from .widgets.time_axis import fit_time_axis

CARD_COLUMNS = 100
CHART_ROWS = 9
_CHART_TITLE_BY_SOURCE = {
    Source.PROBES: "available regions (read probes)",
    Source.STORES: "requests/s (store metrics)",
    Source.TIDB: "QPS (TiDB metrics)",
    Source.APPLICATION: "successful app probes per second",
}
MIN_CHART_ROWS = 4
MAX_CHART_ROWS = 18
CHART_EXTRA_ROWS = 4  # A gap, the heading and two consistency check lines.
LABEL_WIDTH = 12
COLUMN_GAP = 2
MAX_OUTCOMES = 40  # Only the most recent outcomes are shown.
MAX_TEXT_LENGTH = 300
_FAULT_TITLES = ("fault", "lasted", "detection", "PD noticed", "client impact")
_INCIDENT_TITLES = ("incident (not injected)", "client impact")
_BRIEF_CELLS = {REVERTED_FIRST: "reverted first", OVER_FIRST: "ended first"}
_PLAIN_NAME_PATTERN = re.compile(r"(tikv|pd|tidb|tiflash|ticdc|tiproxy|store|ycsb|load)-?\d{0,4}")


class Table(NamedTuple):
    """Column titles and rows of a summary table."""

    titles: tuple[str, ...]
    rows: Sequence[tuple[str, ...]]


class ClosingCard:
    """Renders the session summary of a view as text, Markdown, SVG or screen lines."""

    def __init__(self, view: View) -> None:
        self._view = view
        self._aliases = _choose_aliases(view.cluster)
        self._fault_labels = dict(view.chapter.fault_labels) if view.chapter is not None else {}
        faults = [record for record in view.fault_records if record.injection]
        self._fault_count = len(faults)
        self._faults = dict(list(enumerate(faults, 1))[-MAX_OUTCOMES:])  # Keyed by fault number.
        self._incidents = [record for record in view.fault_records if not record.injection][-MAX_OUTCOMES:]

    @property
    def has_content(self) -> bool:
        """Whether there is any fault, incident, crash or consistency check to report."""
        cluster = self._view.cluster
        return bool(self._view.fault_records or cluster.crashes or cluster.consistency)

    @property
    def title(self) -> str:
        """The summary title, with the fault count, the cluster size and whether the cluster was simulated."""
        view = self._view
        origin = "a simulated" if view.mode is Mode.SIMULATED or view.was_simulated else "a live"
        stores = pluralize(len(list_components(view.cluster, Role.STORE)), "store")
        return f"Chaos Console: {pluralize(self._fault_count, 'fault')} on {origin} TiKV cluster of {stores}"

    def format_text(self, columns: int = CARD_COLUMNS) -> str:
        """Return the summary as plain text for the given terminal width, without the chart."""
        rows = (get_plain_text(row).rstrip() for row in self._draw_tables_and_facts(min(columns, CARD_COLUMNS)))
        return "\n".join([self.title, "", *rows])

    def format_markdown(self, picture: str) -> str:
        """Return the summary as Markdown that embeds the image file named `picture`."""
        tables = list[str]()
        for titles, rows in self._list_tables():
            tables += format_table_head(*titles)
            for row in rows:
                cells = " | ".join(escape_markdown_cell(cell, MAX_TEXT_LENGTH) for cell in row)
                tables.append(f"| {cells} |")
            tables.append("")
        facts = [f"- **{label}:** {escape_markdown(text, MAX_TEXT_LENGTH)}" for label, text in self._list_facts()]
        return "\n".join([f"## {self.title}", "", *tables, *facts, "", f"![Client throughput]({picture})", ""])

    def draw_svg(self) -> str:
        """Return the summary and the session chart as a self-contained SVG image."""
        console = Console(file=io.StringIO(), record=True, width=CARD_COLUMNS, color_system="truecolor")
        heading = [line((self.title, "strong")), EMPTY_LINE]
        for row in (*heading, *self._draw_tables_and_facts(CARD_COLUMNS), *self._draw_chart(CARD_COLUMNS, CHART_ROWS)):
            console.print(Text.assemble(*((text, CARD_STYLES.get(style, "")) for text, style in row)), crop=True)
        theme = TerminalTheme(CARD_BACKGROUND, (255, 255, 255), [CARD_BACKGROUND] * 8)
        svg = console.export_svg(title="Chaos Console", theme=theme, unique_id="card")
        # Rich's font rules refer to external font files.
        return re.sub(r"\s*@font-face \{.*?\}", "", svg, flags=re.DOTALL)

    def draw_body(self, columns: int, rows: int) -> list[Line]:
        """Return the summary lines for a screen, without the title. The chart is included if it fits."""
        lines = [EMPTY_LINE, *self._draw_tables_and_facts(columns)]
        chart_rows = min(MAX_CHART_ROWS, rows - len(lines) - CHART_EXTRA_ROWS)
        if chart_rows >= MIN_CHART_ROWS:
            lines += self._draw_chart(columns, chart_rows)
        return lines

    def save(self, folder: Path) -> Path:
        """Write the SVG and Markdown files and return the Markdown path. Raises OSError on failure."""
        picture = claim_path(make_private_folder(folder) / f"card-{datetime.now(UTC):%Y%m%dT%H%M%S}.svg")
        picture.write_text(self.draw_svg(), encoding="utf-8")
        page = refuse_link(picture.with_suffix(".md"))
        page.write_text(self.format_markdown(picture.name), encoding="utf-8")
        return page

    def _hide_names(self, text: str) -> str:
        """Replace component names that may be hostnames, and redact other private data."""
        for name in sorted(self._aliases, key=len, reverse=True):
            text = re.sub(rf"(?<![\w.-]){re.escape(name)}(?![\w-])", self._aliases[name], text)
        return clean_line(hide_private(text), MAX_TEXT_LENGTH)

    def _list_tables(self) -> list[Table]:
        """Return the fault table and the table of other incidents, omitting empty tables."""
        faults = Table(_FAULT_TITLES, [self._build_fault_row(record) for record in self._faults.values()])
        if self._fault_count > 1:
            numbered_rows = [(str(number), *row) for number, row in zip(self._faults, faults.rows, strict=True)]
            faults = Table(("#", *faults.titles), numbered_rows)
        outcomes = (build_outcome(record) for record in self._incidents)
        incidents = [(self._hide_names(outcome.title), outcome.client_effect) for outcome in outcomes]
        return [table for table in (faults, Table(_INCIDENT_TITLES, incidents)) if table.rows]

    def _build_fault_row(self, record: FaultRecord) -> tuple[str, ...]:
        outcome = build_outcome(record)
        title = self._hide_names(outcome.title)
        if label := self._fault_labels.get(record.injection):
            title = f"{title}, {label}"
        duration_text = "ongoing" if record.ended is None else format_duration(record.ended - record.began)
        return (
            title,
            duration_text,
            _describe_detection(outcome),
            _describe_notice(outcome, record),
            outcome.client_effect,
        )

    def _list_facts(self) -> list[tuple[str, str]]:
        facts = [*self._list_check_facts(), *self._list_verify_facts()] or [("data", "not checked")]
        if (chapter := self._view.chapter) is not None and chapter.tuned_settings:
            facts.insert(0, ("tuned", chapter.tuned_settings))
        facts += self._list_crash_facts()
        for number, record in self._faults.items():
            if side_effects := build_outcome(record).side_effects:
                text = f"{join_words(side_effects)}, from {self._name_faults([number])}"
                facts.append(("side effect", self._hide_names(text)))
        if left_out := self._fault_count - len(self._faults):
            facts.append(("omitted", f"the first {pluralize(left_out, 'fault')}"))
        return facts

    def _list_crash_facts(self) -> list[tuple[str, str]]:
        cluster = self._view.cluster
        incidents = self._view.incidents
        facts = [("crash", self._hide_names(crash.summary)) for crash in list_seen_crashes(cluster, incidents)]
        expected_ids = {record.incident for record in self._view.fault_records if is_ending_fault(record.kind)}
        unexpected_incidents = (incident for incident in incidents if incident.id not in expected_ids)
        if names := list_possible_crashes(cluster, unexpected_incidents):
            facts.append(("crashes", self._hide_names(f"possible: {join_words(names)} {EndReason.SILENT.label}")))
        if facts:
            return facts
        if not cluster.instances:
            return [("crashes", "not visible from PD alone")]
        return [("crashes", "no unexpected crashes" if expected_ids else "none detected")]

    def _list_check_facts(self) -> list[tuple[str, str]]:
        """Return each consistency check's verdict, the faults it covered and its read mode.

        Several checks get one row each, which starts with the faults and names the read mode only if any was stale.
        """
        checks = self._list_checks()
        facts = list[tuple[str, str]]()
        has_stale_reads = any(check.was_stale for check in checks)
        for check in checks:
            verdict = self._hide_names(format_analysis(check.analysis))
            coverage = self._describe_coverage(check)
            coverage_and_reads = f"{coverage}, {_describe_reads(check)}"
            if len(checks) == 1:
                facts += [("data", verdict), ("checked", coverage_and_reads)]
            elif has_stale_reads:
                facts.append(("data", f"{coverage_and_reads}; {verdict}"))
            else:
                facts.append(("data", f"{coverage}: {verdict}"))
        unchecked_numbers = []
        for number, record in self._faults.items():
            if not any(_is_partly_checked(check, record) for check in checks):
                unchecked_numbers.append(number)
        if checks and unchecked_numbers:
            facts.append(("unchecked", self._name_faults(unchecked_numbers)))
        return facts

    def _list_verify_facts(self) -> list[tuple[str, str]]:
        """Return the result of the user's verify command, which checks their application's data.

        The command's output is omitted because it may be private.
        """
        application = self._view.cluster.application
        if application is None or not application.verifications:
            return []
        failures = [each for each in application.verifications if each.status is DataStatus.FAILED]
        result = failures[0] if failures else application.verifications[-1]
        earlier = [number for number, record in self._faults.items() if record.began < result.t]
        later = [number for number in self._faults if number not in earlier]

        when = f"after {self._name_faults([earlier[-1]])}" if earlier else "before any fault"
        text = f"verify {result.status.label} {when}"
        if later and not failures:
            text += f"; not checked after {self._name_faults(later)}"
        return [("app data", text)]

    def _list_checks(self) -> list[CheckState]:
        cluster = self._view.cluster
        return [] if cluster.consistency is None else [*cluster.earlier_checks, cluster.consistency]

    def _describe_coverage(self, check: CheckState) -> str:
        wholly_checked = []
        partly_checked = []
        for number, record in self._faults.items():
            if _is_wholly_checked(check, record):
                wholly_checked.append(number)
            elif _is_partly_checked(check, record):
                partly_checked.append(number)

        parts = []
        if wholly_checked:
            parts.append(f"throughout {self._name_faults(wholly_checked)}")
        if partly_checked:
            parts.append(f"during part of {self._name_faults(partly_checked)}")
        return " and ".join(parts) or "outside any fault"

    def _name_faults(self, numbers: Sequence[int]) -> str:
        """Format fault numbers, for example `the fault`, `fault 2` or `faults 1 to 4 and 7`."""
        if self._fault_count == 1:
            return "the fault"
        if len(numbers) == 1 and (label := self._fault_labels.get(self._faults[numbers[0]].injection)):
            return f"fault {numbers[0]} ({label})"
        consecutive_runs: list[list[int]] = []
        for number in numbers:
            if consecutive_runs and number == consecutive_runs[-1][-1] + 1:
                consecutive_runs[-1].append(number)
            else:
                consecutive_runs.append([number])

        words = list[str]()
        for run in consecutive_runs:
            if len(run) > 2:
                words.append(f"{run[0]} to {run[-1]}")
            else:
                words += map(str, run)
        noun = "fault" if len(numbers) == 1 else "faults"
        return f"{noun} {join_words(words)}"

    def _draw_tables_and_facts(self, columns: int) -> list[Line]:
        lines = list[Line]()
        for table in self._list_tables():
            lines += [*_draw_table(table, columns), EMPTY_LINE]
        for label, text in self._list_facts():
            lines += wrap_after(pad(line((label, "dim")), LABEL_WIDTH), text, columns - LABEL_WIDTH)
        return lines

    def _draw_chart(self, columns: int, rows: int) -> list[Line]:
        """Draw the chart and its heading. If there are several faults, they are marked by number."""
        view = self._view
        impact = build_cluster_status(view).client_impact
        # Prefer client traffic, which covers more of the session than read probes even if the client has finished.
        has_client = impact.traffic is not None and impact.traffic.source.is_conclusive
        series = impact.traffic if has_client else impact.shown
        if series is None:
            return []
        axis = fit_time_axis(series.samples, view.marks, columns - AXIS_WIDTH)
        subject = _CHART_TITLE_BY_SOURCE.get(series.source, "throughput (ops/s)")
        numbered_marks = [(record.began, str(number)) for number, record in self._faults.items()]
        marks = numbered_marks if self._fault_count > 1 else view.marks
        periods = align_periods(impact.periods, view.fault_records)
        lines = [EMPTY_LINE, line((subject, "dim")), *draw_chart(series, periods, marks, axis, rows)]
        if (check := view.cluster.consistency) is not None:
            lines.append(draw_check_line(check, axis, view.cluster.earlier_checks))
            lines.append(line(" " * AXIS_WIDTH, *draw_check_legend(check)))
        return lines


def _describe_detection(outcome: FaultOutcome) -> str:
    if outcome.detected_s is not None:
        detection_text = format_seconds(outcome.detected_s)
        return f"{detection_text}, {outcome.diagnosis_note}" if outcome.diagnosis_note else detection_text
    if outcome.began_before_session:
        return "—"
    return "not yet" if outcome.is_in_force else "undetected"


def _describe_notice(outcome: FaultOutcome, record: FaultRecord) -> str:
    if outcome.pd_noticed_s is not None:
        return format_seconds(outcome.pd_noticed_s)
    if outcome.began_before_session:
        return "—"
    if not record.pd_sees:
        return "invisible to PD"
    if outcome.is_in_force:
        return "not yet"
    return OVER_FIRST if record.reverted is None else REVERTED_FIRST


def _describe_reads(check: CheckState) -> str:
    if check.was_stale:
        return "with stale follower reads enabled: a healthy TiKV also fails this check"
    return "with leader reads"


def _is_partly_checked(check: CheckState, record: FaultRecord) -> bool:
    """Return whether the check was running during any part of the fault."""
    if check.recorded is None:
        return False
    began, ended = check.recorded
    began_before_fault_ended = record.ended is None or began < record.ended
    return began_before_fault_ended and record.began < ended


def _is_wholly_checked(check: CheckState, record: FaultRecord) -> bool:
    """Return whether the check started before the fault and either outlasted it or is still running."""
    if check.recorded is None or not _is_partly_checked(check, record):
        return False
    began, ended = check.recorded
    if began > record.began:
        return False
    outlasted_fault = record.ended is not None and record.ended <= ended
    return check.is_running or outlasted_fault


def _measure_columns(table: Table) -> list[int]:
    return [max(map(count_cells, column)) for column in zip(table.titles, *table.rows, strict=True)]


def _draw_table(table: Table, columns: int) -> list[Line]:
    """Draw a table. If it is too wide, abbreviate cells first, then wrap the widest columns."""
    room = columns - COLUMN_GAP * (len(table.titles) - 1)
    if sum(_measure_columns(table)) > room:
        table = Table(table.titles, [_abbreviate_row(row) for row in table.rows])
    widths = _measure_columns(table)
    while sum(widths) > room and max(widths) > 1:
        widths[widths.index(max(widths))] -= 1

    lines = _draw_row(table.titles, widths, "dim")
    for row in table.rows:
        lines += _draw_row(row, widths, "strong")
    return lines


def _abbreviate_row(row: tuple[str, ...]) -> tuple[str, ...]:
    return tuple(_BRIEF_CELLS.get(cell, cell) for cell in row)


def _draw_row(row: Sequence[str], widths: Sequence[int], style: str) -> list[Line]:
    """Draw a table row. It takes several lines if a cell has to wrap."""
    wrapped_cells = []
    for text, width in zip(row, widths, strict=True):
        wrapped_cells.append([text] if count_cells(text) <= width else wrap(text, width))

    lines = []
    gap = " " * COLUMN_GAP
    for parts in zip_longest(*wrapped_cells, fillvalue=""):
        padded_parts = [text + " " * (width - count_cells(text)) for text, width in zip(parts, widths, strict=True)]
        lines.append(line((gap.join(padded_parts), style)))
    return lines


def _choose_aliases(cluster: Cluster) -> dict[str, str]:
    """Return an alias for each server whose name may be a hostname."""
    aliases = {}
    for role in SERVER_ROLES:
        for number, name in enumerate(list_components(cluster, role, voters=False), 1):
            if not _PLAIN_NAME_PATTERN.fullmatch(name):
                aliases[name] = f"{role.traits.title} {number}"
    return aliases
