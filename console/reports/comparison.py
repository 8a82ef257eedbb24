"""Lays out the comparison of cluster tests or app tests as table cells and as JSON."""

from collections.abc import Sequence
from typing import Any

from msgspec import to_builtins

from console.model.results.checklist import Checklist, ChecklistRow
from console.model.results.scenario_history import ScenarioHistory, list_changes
from console.model.results.scenario_text import SCENARIO_TEXTS
from console.model.results.verdict import judge
from console.model.session.tasks import Task
from console.model.view import Mode

ARROW = " → "


def get_task(group: Sequence[Checklist]) -> Task:
    return group[-1].task or Task.CLUSTER_TEST


def name_group(group: Sequence[Checklist]) -> str:
    """Return a heading such as `App test of Orders (simulated)`."""
    last = group[-1]
    subject = f" of {last.subject}" if last.subject else ""
    return f"{get_task(group).heading}{subject}{' (simulated)' if last.mode == Mode.SIMULATED else ''}"


def list_unselected(group: Sequence[Checklist]) -> list[str]:
    """Return the scenarios of a full test that no test planned."""
    planned = {row.name for result in group for row in result.rows}
    return [name for name in SCENARIO_TEXTS[get_task(group)] if name not in planned]


def list_titles(group: Sequence[Checklist]) -> list[str]:
    """Return the titles of the cells of `join_cells`."""
    timeouts = ["timeouts"] if get_task(group) is Task.APP_TEST else []
    return [group[-1].figure_title, "stall", "errors", *timeouts]


def join_cells(scenario: ScenarioHistory, titles: Sequence[str]) -> list[str]:
    """Return the figures of every attempt, as in `>60s → 3s`."""
    rows = [_map_cells(attempt.row, titles[0]) for attempt in scenario.attempts]
    columns = ([row.get(title, "") for row in rows] for title in titles)
    return [ARROW.join(cell or "-" for cell in cells) if any(cells) else "" for cells in columns]


def _map_cells(row: ChecklistRow, figure_title: str = "") -> dict[str, str]:
    return {figure_title: row.figure, **dict(row.figures.list_cells() if row.figures else ())}


def to_data(group: Sequence[Checklist]) -> dict[str, Any]:
    """Return one element of `tests` in the output of `experiment compare --json`."""
    verdict = judge(group)
    counted = list_titles(group)[2:]
    scenarios = []
    for scenario in verdict.scenarios:
        attempts = [
            {
                "id": result.id,
                "result": row.verdict,
                "seconds": row.measured and row.measured.seconds,
                "is_lower_bound": row.measured is not None and row.measured.at_most_s is None,
                "stall": to_builtins(row.figures and row.figures.stall),
                "clients": row.client_impact or row.clients,
                **{title: _map_cells(row).get(title) for title in counted},
            }
            for _, result, row in scenario.attempts
        ]
        result = "SKIP" if scenario.status is None else scenario.status.label
        location = scenario.last.row.location or None
        scenarios.append({"name": scenario.name, "location": location, "result": result, "attempts": attempts})
    return {
        "test": get_task(group).value,
        "subject": group[-1].subject,
        "mode": group[-1].mode,
        "ids": [each.id for each in group],
        "verdict": verdict.headline,
        "scenarios": scenarios,
        "caveats": [f"{each.title} {each.finding}." for each in verdict.scenarios if each.finding],
        "changes": [each._asdict() for each in list_changes(group)],
        "not_selected": list_unselected(group),
    }
