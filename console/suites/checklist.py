"""Builds a test's checklist from its progress events."""

import shlex
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any

from msgspec import to_builtins

from console.experiments.runs.experiment import create_run_id
from console.model.advice import Advice
from console.model.application import Period
from console.model.fault import Outcome
from console.model.impact_periods import ImpactPeriod, ImpactType, measure_overlap
from console.model.injections.fault_record import align_periods
from console.model.result_summary import REVERT_STEP, ResultSummary
from console.model.results.checklist import Checklist, ScenarioChart, Skip
from console.model.results.scenario_history import group_results
from console.model.results.verdict import judge
from console.model.session.tasks import Task
from console.model.view import Mode, View
from console.storage.checklists import list_checklist_files, read_checklist
from console.util.structs import replace

from .progress import ProgressEvent
from .shell_options import ShellOptions

CHART_LEAD_S = 10.0  # A chart starts this long before the injection.
MAX_SEARCHED_RESULTS = 10
_FIGURE_TITLES = {Task.CLUSTER_TEST: "recovery", Task.APP_TEST: "app lag", Task.TUNE: "outage"}


def create_checklist(task: Task, project: str, mode: str, speed: float = 1.0) -> Checklist:
    now = time.time()
    return Checklist(
        id=create_run_id(now),
        task=task,
        project=project,
        mode=mode,
        began_wall=now,
        speed=speed,
        figure_title=_FIGURE_TITLES[task],
        row_title="settings" if task is Task.TUNE else "scenario",
    )


def apply_event(checklist: Checklist, event: ProgressEvent, now: float) -> Checklist:
    """Return the checklist after an event. Events of trials that have no row only update the latest step."""
    rows = {row.name: row for row in checklist.rows}
    current = rows.get(event.trial)
    if current is not None and not event.step and not event.rows:
        began = now if current.began is None else current.began
        rows[current.name] = replace(current, phase=event.phase.label, began=began)
    for row in event.rows:
        planned = rows.get(row.name, row)
        duration_s = planned.duration_s
        if duration_s is None and row.is_finished and planned.began is not None:
            duration_s = now - planned.began
        estimate_s = row.estimate_s or planned.estimate_s
        rows[row.name] = replace(row, estimate_s=estimate_s, began=planned.began, duration_s=duration_s)
    latest_step = f"{event.step}: {event.detail}" if event.step else checklist.latest_step
    return replace(checklist, rows=tuple(rows.values()), latest_step=latest_step)


def finish_checklist(checklist: Checklist, summary: ResultSummary, rollbacks: Sequence[Outcome]) -> Checklist:
    """Add the overall result. Rows that have not finished are marked as unreached."""
    rows = tuple(
        row if row.is_finished else replace(row, phase="", is_finished=True, skip=Skip.UNREACHED)
        for row in checklist.rows
    )
    rollback = max(rollbacks, key=list(Outcome).index, default=Outcome.COMPLETE)
    return replace(checklist, rows=rows, summary=summary, rollback=rollback, is_stopping=False)


def finish_test(checklist: Checklist, *, data: str, data_label: str) -> Checklist:
    """Add the verdict to a test whose rows and checks are final."""
    verdict = judge([checklist])
    summary = ResultSummary(status=verdict.status, reason=verdict.reason, data=data, data_label=data_label)
    return finish_checklist(checklist, summary, [row.rollback for row in checklist.rows])


def add_advice(checklist: Checklist, advice: Iterable[Advice], next_steps: Iterable[str]) -> Checklist:
    """Add what to do after a finished test."""
    assert checklist.summary is not None
    steps = [REVERT_STEP] if checklist.rollback is not Outcome.COMPLETE else []
    steps += [*(check.next_step for check in checklist.checks if check.next_step), *next_steps]
    return replace(checklist, summary=replace(checklist.summary, advice=tuple(advice), next_steps=tuple(steps)))


def list_selection_steps(checklist: Checklist, command: str, shell: ShellOptions) -> list[str]:
    """Return the command that leaves out the scenarios that cannot run here, if there are any."""
    unavailable = {row.rerun_as for row in checklist.rows if row.skip is Skip.UNAVAILABLE}
    others = dict.fromkeys(row.rerun_as for row in checklist.rows if not row.skip and row.rerun_as not in unavailable)
    if not unavailable or not others:
        return []
    return [f"Or accept a smaller test: `{replace(shell, only=tuple(others)).format_command(command)}`"]


def summarize_test(checklist: Checklist) -> dict[str, Any]:
    """Return the `--json` keys that cluster tests and app tests share."""
    assert checklist.summary is not None
    return {
        "id": checklist.id,
        "result": checklist.summary.label,
        "reason": checklist.summary.reason,
        "not_tested": [row.name for row in checklist.rows if row.skip],
        "tested": to_builtins(checklist.tested) | {"settings": dict(checklist.tested.settings)},
        "checks": to_builtins(checklist.checks),
        "other_failures": checklist.other_failures,
    }


def add_sharing_steps(checklist: Checklist, home: Path, record: str) -> Checklist:
    """Link a command's result to its recording, and say how to share it.

    If a real test repeats scenarios that failed in the previous test of its subject, this offers to compare the two.
    """
    notes = [("ID", checklist.id)]
    if record:
        notes.append(("Replay", f"`chaos-console replay {shlex.quote(record)} --record test.cast`"))
    checklist = replace(checklist, recording=Path(record).name, notes=(*checklist.notes, *notes))
    if checklist.mode == Mode.SIMULATED:
        return checklist
    saved = map(read_checklist, list_checklist_files(home)[:MAX_SEARCHED_RESULTS])
    previous = next((each for each in saved if each.is_test and len(group_results([each, checklist])) == 1), None)
    if previous is None or not set(previous.list_failures()) & {row.rerun_as for row in checklist.rows}:
        return checklist
    command = f"chaos-console experiment compare {previous.id} {checklist.id} --html report.html"
    return replace(checklist, notes=(*checklist.notes, ("Compare", f"`{command}`")))


def capture_chart(view: View, fault: Period, baseline_ops: float | None = None) -> ScenarioChart | None:
    """Copy the dashboard's chart since just before an injection, because the session keeps only recent samples."""
    impact = view.impact
    if impact.traffic is None:
        return None
    since = fault.began - CHART_LEAD_S
    samples = [sample for sample in impact.traffic.samples if sample.t >= since]
    if not samples:
        return None
    return ScenarioChart(
        source=impact.traffic.source,
        baseline_ops=baseline_ops or impact.traffic.baseline_ops,
        rates=tuple((round(each.t, 2), round(each.seconds, 2), round(each.ops, 1)) for each in samples),
        periods=tuple(period for period in align_periods(impact.periods, view.fault_records) if period.ended > since),
        marks=tuple((t, mark) for t, mark in view.marks if t >= since),
        injected_at=fault.began,
        fault_s=fault.seconds,
    )


def add_hang(chart: ScenarioChart, hang: Period, *, is_lower_bound: bool) -> ScenarioChart:
    """Draw a hang in place of the stalls and slowdowns that it covers, so that one outage has one label."""
    drops = (ImpactType.STALLED, ImpactType.DEGRADED)
    kept = [
        each for each in chart.periods if each.type not in drops or measure_overlap(each.span, hang) < each.seconds / 2
    ]
    period = ImpactPeriod(ImpactType.DEGRADED, chart.source, *hang, has_hung=True, is_end_unknown=is_lower_bound)
    return replace(chart, periods=(*kept, period))
