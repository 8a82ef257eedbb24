"""Draws the result layout that experiments and all tests share, and the rows of a test's checklist."""

from __future__ import annotations

from collections.abc import Iterable

from console.model.checklist import Checklist, ChecklistRow
from console.model.checks import CheckStatus
from console.model.result_summary import LABEL_WIDTH, ResultSummary

from .styled_text import Line, line, pad, wrap_after
from .table import Column, fit_column, fit_grid
from .widgets.listing import Row

STYLE_BY_STATUS = {CheckStatus.PASS: "ok", CheckStatus.UNKNOWN: "warn", CheckStatus.FAIL: "bad", None: "dim"}
MAX_STATUS_WIDTH = 14


def draw_facts(
    facts: Iterable[tuple[str, str]], columns: int, style: str = "t", label_width: int = LABEL_WIDTH
) -> list[Line]:
    """Draw each text beside its label, with a hanging indent."""
    lines = []
    for label, text in facts:
        lines += wrap_after(pad(line((label, "head")), label_width), text, max(1, columns - label_width), style)
    return lines


def draw_summary(summary: ResultSummary, columns: int) -> list[Line]:
    verdict, *other_rows = summary.list_rows()
    return draw_facts([verdict], columns, STYLE_BY_STATUS[summary.status]) + draw_facts(other_rows, columns)


def choose_row_style(row: ChecklistRow) -> str:
    return "act" if row.phase else STYLE_BY_STATUS[row.status]


def build_checklist_rows(checklist: Checklist, columns: int) -> list[Row]:
    """Return the column headings and a selectable row for each scenario."""
    status = fit_column(Column("status", "STATUS", width=9), [row.state for row in checklist.rows], MAX_STATUS_WIDTH)
    outage = Column("outage", "OUTAGE", width=6, keep=90, right=True)
    name_room = max(1, columns - status.width - outage.width - 2)
    name = fit_column(Column("name", "SCENARIO", width=8), [row.name for row in checklist.rows], name_room)
    table = fit_grid((name, outage, status), columns)
    rows = [Row(table.build_header())]
    for row in checklist.rows:
        cells = {
            "name": (row.name, "t" if row.phase or row.status else "dim"),
            "outage": (row.outage, "t"),
            "status": (row.state, choose_row_style(row)),
        }
        rows.append(Row(table.build_row(cells), row.name))
    return rows
