"""Builds a test's checklist from its progress events."""

from __future__ import annotations

import time
from collections.abc import Sequence

from console.experiments.runs.experiment import create_run_id
from console.impact.cluster_status import build_cluster_status
from console.model.checklist import Checklist, ScenarioChart
from console.model.fault import Outcome
from console.model.fault_record import align_periods
from console.model.result_summary import ResultSummary
from console.model.tasks import Task
from console.model.view import View
from console.util.structs import replace

from .progress import ProgressEvent

CHART_LEAD_S = 10.0  # A chart starts this long before the injection.


def create_checklist(task: Task, project: str, mode: str, speed: float = 1.0) -> Checklist:
    now = time.time()
    return Checklist(id=create_run_id(now), task=task, project=project, mode=mode, began_wall=now, speed=speed)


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


def finish_checklist(
    checklist: Checklist, summary: ResultSummary, rollbacks: Sequence[Outcome], notes: Sequence[tuple[str, str]] = ()
) -> Checklist:
    """Add the overall result. Scenarios without a verdict are marked as skipped."""
    rows = tuple(replace(row, phase="", verdict=row.verdict or "SKIP") for row in checklist.rows)
    rollback = max(rollbacks, key=list(Outcome).index, default=Outcome.COMPLETE)
    return replace(checklist, rows=rows, summary=summary, rollback=rollback, notes=tuple(notes), is_stopping=False)


def capture_chart(view: View, injected_at: float, baseline_ops: float | None = None) -> ScenarioChart | None:
    """Copy the dashboard's chart since just before an injection, because the session keeps only recent samples."""
    impact = build_cluster_status(view).client_impact
    if impact.traffic is None:
        return None
    since = injected_at - CHART_LEAD_S
    samples = [sample for sample in impact.traffic.samples if sample.t >= since]
    if not samples:
        return None
    return ScenarioChart(
        source=impact.traffic.source,
        baseline_ops=baseline_ops or impact.traffic.baseline_ops,
        rates=tuple((round(each.t, 2), round(each.seconds, 2), round(each.ops, 1)) for each in samples),
        periods=tuple(period for period in align_periods(impact.periods, view.fault_records) if period.ended > since),
        marks=tuple((t, mark) for t, mark in view.marks if t >= since),
    )
