"""Loads what this machine has recorded of the lab, for the brief of an experiment."""

from __future__ import annotations

import time

from console.boundary.shapes import read_list, read_mapping
from console.experiments.brief import KnownState
from console.model.experiment import Experiment
from console.model.finite_number import read_finite
from console.model.run_behaviour import format_number
from console.model.text import format_utc
from console.model.view import Mode
from console.storage import Database, repository_events, runs, tickets
from console.storage.runs import StoredRun

RECENT_CHANGES_S = 7 * 86_400.0
MAX_ISSUES, MAX_RUNS_SEARCHED = 8, 50
_BASELINE_MEASURES = ("throughput", "latency", "errors", "coverage", "CPU of the busiest store")


class UnknownRun(LookupError):
    """No run of this machine has the id."""


async def load_known_state(db: Database, experiment: Experiment, previous: str | None) -> KnownState:
    """Return the newest baseline, unresolved tickets and repository events, with the runs that the file and `previous`
    name. Live clusters come before simulated ones. Raises UnknownRun for `previous`, and StorageError."""
    earlier: list[str] = []
    for name in (*experiment.context.get("previous_runs", ()), *([previous] if previous else [])):
        run = await runs.find_run(db, name)
        if run is None and name == previous:
            raise UnknownRun(f"no run {previous!r}")
        earlier += _describe_run(run) if run is not None else [f"{name}: not stored on this machine"]
    unresolved = sorted(await tickets.list_tickets(db, unresolved=True), key=lambda t: t.mode != Mode.LIVE.value)
    return KnownState(
        baseline=await _describe_baseline(db),
        issues=[f"{t.id} {t.component} {t.symptom} ({t.mode} {t.project})" for t in unresolved[:MAX_ISSUES]],
        changes=[e.summary for e in await repository_events.list_events_before(db, time.time(), RECENT_CHANGES_S)],
        previous=earlier,
    )


async def _describe_baseline(db: Database) -> str:
    for listed in sorted(await runs.list_newest_runs(db, MAX_RUNS_SEARCHED), key=lambda r: r.mode != Mode.LIVE.value):
        run = await runs.find_run(db, listed.id) or listed
        figures = [
            f"{row['measure']} {format_number(value)} {row.get('unit')}"
            for row in map(read_mapping, read_list(run.facts.get("behaviour")))
            if row.get("measure") in _BASELINE_MEASURES and (value := read_finite(row.get("baseline"))) is not None
        ]
        if figures:
            return f"{', '.join(figures)} ({run.mode} {run.project}, {format_utc(run.began_wall)})"
    return ""


def _describe_run(run: StoredRun) -> list[str]:
    criteria = map(read_mapping, read_list(run.facts.get("criteria")))
    return [
        f"{run.id}: {run.status}, {run.why}",
        *(f"- {c.get('criterion')}, measured {c.get('actual')}" for c in criteria),
        *(f"- recommended: {advice}" for advice in read_list(run.facts.get("advice"))),
        f"- the whole report is in {run.folder}",
    ]
