"""Adds the data derived from fault records to a view: chart marks and diagnosis text."""

from collections.abc import Sequence

from console.model.incidents.diagnosis import RULES_AUTHOR, DiagnosisRun
from console.model.injections.fault_record import FaultRecord
from console.model.view import ChartMark, View
from console.model.vocabulary import FaultType
from console.util.structs import replace

MAX_MARKS = 60
_MARK_ORDER = tuple(ChartMark)


def apply_records(view: View, records: tuple[FaultRecord, ...]) -> View:
    """Return the view with these records, their chart marks and their rewritten rule-based diagnoses."""
    if not records:
        return view
    rewritten = {}
    for record in records:
        for each in (*record.incidents, *record.side_effects):
            rewritten[each.incident.id] = each.diagnosis
    verdicts = {incident: rewritten.get(incident, diagnosis) for incident, diagnosis in view.verdicts.items()}
    view = replace(view, fault_records=records, verdicts=verdicts, marks=list_marks(records)[-MAX_MARKS:])

    run = view.diagnosis
    if run is None or run.author != RULES_AUTHOR or run.incident not in verdicts:
        return view
    incident = _choose_incident(run, view)
    diagnosis = verdicts[incident]
    return replace(view, diagnosis=replace(run, incident=incident, diagnosis=diagnosis, text=diagnosis.narrative))


def _choose_incident(run: DiagnosisRun, view: View) -> str:
    """Return the ID of the incident whose diagnosis to display.

    If the run is about a vaguely diagnosed incident or a side effect of a fault, this prefers the fault's
    best-diagnosed incident. A diagnosis that the user requested is never replaced.
    """
    if run.note:  # The user requested this diagnosis.
        return run.incident
    shown = view.verdicts[run.incident]
    for record in reversed(view.fault_records):
        best = record.diagnosis
        if best is None or best.fault == FaultType.UNKNOWN or record.incident not in view.verdicts:
            continue
        if record.has_incident(run.incident) and shown.fault != best.fault:
            return record.incident
        is_side_effect = any(each.incident.id == run.incident for each in record.side_effects)
        if is_side_effect and (record.running or shown.is_over):
            return record.incident
        if record.has_incident(run.incident):
            break
    return run.incident


def list_marks(records: Sequence[FaultRecord]) -> tuple[tuple[float, str], ...]:
    """Return the milestones that are marked on a time axis, oldest first."""
    marks = set[tuple[float, str]]()
    for record in records:
        milestones = (
            (record.began if record.injections else None, ChartMark.FAULT),
            (record.detected, ChartMark.DETECTED),
            (record.cluster_recovered, ChartMark.CLUSTER_RECOVERED),
            (record.clients_back, ChartMark.RECOVERED),
            (record.reverted, ChartMark.REVERTED),
        )
        marks.update((t, mark) for t, mark in milestones if t is not None)
    return tuple(sorted(marks, key=_rank_mark))


def _rank_mark(timed_mark: tuple[float, str]) -> tuple[float, int]:
    """Return a sort key that orders marks by time, then in the order that `ChartMark` defines them."""
    t, mark = timed_mark
    return t, _MARK_ORDER.index(ChartMark(mark))
