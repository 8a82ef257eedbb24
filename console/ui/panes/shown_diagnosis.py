"""Chooses the diagnosis to display, and finds contradictions between the rules and a model.

A `DiagnosisRun` is one attempt to diagnose an incident, by the rules or by a model, and its result is a `Diagnosis`.
`view.diagnosis` is the latest run, and `view.verdicts` holds the current rule-based diagnosis of every incident.

The choice has two steps: `find_shown_run` decides whether the latest run is still relevant, and `find_open_diagnosis`
picks the text to show for it. A diagnosis *is over* when its symptoms have ended, but its cause is still *in force* for
as long as the injected fault has not been reverted.
"""

from collections.abc import Sequence

from console.model.impact_periods import ImpactPeriod, ImpactType, measure_overlap
from console.model.incidents.diagnosis import (
    RULES_AUTHOR,
    Diagnosis,
    DiagnosisRun,
    DiagnosisStatus,
    Hypothesis,
)
from console.model.injections.fault_record import FaultRecord
from console.model.view import View
from console.monitor.impact.cluster_status import OpenCause, build_cluster_status
from console.monitor.impact.thresholds import HOLD_S
from console.util.structs import replace

MIN_SHOWN_CONFIDENCE = 0.05  # Alternative hypotheses below this confidence are hidden.


def find_rules_answer(view: View) -> DiagnosisRun | None:
    """Return the current rule-based diagnosis of the incident that a model is diagnosing, or None."""
    run = view.diagnosis
    if run is None or run.author == RULES_AUTHOR or run.incident not in view.verdicts:
        return None
    diagnosis = view.verdicts[run.incident]
    return DiagnosisRun(run.incident, RULES_AUTHOR, DiagnosisStatus.DONE, run.started, diagnosis=diagnosis)


def find_shown_run(view: View) -> DiagnosisRun | None:
    """Return the diagnosis run to display, or None.

    A diagnosis of a cause that has ended is hidden once a new fault, incident or client impact starts.
    """
    status = build_cluster_status(view)
    run = view.diagnosis
    if status.is_unknown or run is None:
        return None
    if run.status is DiagnosisStatus.STREAMING:
        return run
    if any(cause.incident.id == run.incident and not cause.is_over for cause in status.causes):
        return run

    is_fault_running = any(record.has_incident(run.incident) for record in view.fault_records if record.running)
    is_latest_fault = view.latest_record is not None and view.latest_record.incident == run.incident
    if is_fault_running and is_latest_fault:
        return run
    return None if _is_superseded(run, view, status.causes) or _is_outlasted(run, view) else run


def _list_impact_after(view: View, t: float) -> list[ImpactPeriod]:
    """Return the periods in which clients were still affected after time `t`. A stopped client is not affected."""
    periods = (each for each in view.impact.periods if each.type not in (ImpactType.UNKNOWN, ImpactType.NO_TRAFFIC))
    return [period for period in periods if period.ended > t + HOLD_S or period.began > t]


def _is_attributed(period: ImpactPeriod, record: FaultRecord) -> bool:
    return any(own.type is period.type and measure_overlap(own.span, period.span) for own in record.impact.periods)


def _is_outlasted(run: DiagnosisRun, view: View) -> bool:
    """Return whether the incident has ended, and clients have since had an impact that it does not explain."""
    ended = next((incident.ended for incident in view.incidents if incident.id == run.incident), None)
    if ended is None:
        return False
    records = [record for record in view.fault_records if record.has_incident(run.incident)]
    return any(
        period.is_ongoing or not any(_is_attributed(period, record) for record in records)
        for period in _list_impact_after(view, ended)
    )


def has_later_impact(record: FaultRecord, view: View) -> bool:
    """Return whether clients have had an impact since a record ended that does not belong to it."""
    ends = (record.ended, record.healthy, *(each.incident.ended for each in record.incidents))
    ended = max(filter(None, ends), default=record.began)
    return not all(_is_attributed(period, record) for period in _list_impact_after(view, ended))


def _is_superseded(run: DiagnosisRun, view: View, causes: Sequence[OpenCause]) -> bool:
    """Return whether an ongoing incident, an undetected fault or another active fault began after the run started."""
    start_times = [cause.incident.opened for cause in causes if not cause.is_over]
    other_active_ids = {cause.incident.id for cause in causes if cause.is_in_force} - {run.incident}
    for record in view.fault_records:
        if not record.incident or record.incident in other_active_ids:
            start_times.append(record.began)
    return any(t > run.started for t in start_times)


def find_open_cause(view: View, incident_id: str) -> OpenCause | None:
    """Return the cluster status entry for an incident, or None."""
    for cause in build_cluster_status(view).causes:
        if cause.incident.id == incident_id:
            return cause
    return None


def list_unseen_faults(view: View) -> list[str]:
    """Return a message for each undetected active fault. If no fault is active, consider the most recent one."""
    if build_cluster_status(view).is_unknown:
        return []
    running = [record for record in view.fault_records if record.running]
    messages = []
    for record in running or view.fault_records[-1:]:
        if record.detected is None and record.injections:
            prefix = "Not detected yet" if record.running else "Not detected"
            messages.append(f"{prefix}: {record.title}.")
    return messages


def find_open_diagnosis(view: View) -> Diagnosis | None:
    """Return the diagnosis to display and take commands from, or None.

    If the symptoms have ended but the fault is still active, the diagnosis says so. If the cause is ongoing, the
    severity is raised to match the cluster status.
    """
    run = find_shown_run(view)
    if run is None:
        return None
    cause = find_open_cause(view, run.incident)
    if cause is not None and cause.is_in_force and cause.diagnosis.is_over:
        return _mark_still_active(cause.diagnosis)
    diagnosis = _choose_diagnosis(view)
    if diagnosis is None or cause is None or cause.diagnosis.is_over:
        return diagnosis
    return replace(diagnosis, severity=build_cluster_status(view).raise_severity(diagnosis.severity))


def _mark_still_active(diagnosis: Diagnosis) -> Diagnosis:
    note = "No symptoms now; fault still active."
    sections = None if diagnosis.sections is None else replace(diagnosis.sections, evidence=(note,))
    return replace(diagnosis, narrative=f"{diagnosis.headline}. {note}", sections=sections)


def _choose_diagnosis(view: View) -> Diagnosis | None:
    """Return the model's diagnosis if there is one, otherwise the rule-based diagnosis.

    The rule-based diagnosis is also preferred if the model contradicts it on an incident with a reported cause (a
    fact), if the model's answer is outdated, or if the cause has ended, because only the rule-based text says so.
    """
    rules_run = find_rules_answer(view)
    rules_diagnosis = None
    if rules_run is not None and rules_run.diagnosis is not None:
        rules_diagnosis = rules_run.diagnosis
        if rules_diagnosis.is_over:
            return rules_diagnosis
        has_facts = any(incident.facts for incident in view.incidents if incident.id == rules_run.incident)
        if (has_facts and find_contradiction(view)) or is_outdated(view):
            return rules_diagnosis
    if view.diagnosis is not None and view.diagnosis.diagnosis is not None:
        return view.diagnosis.diagnosis
    return rules_diagnosis


def is_outdated(view: View) -> bool:
    """Return whether the rules are confident of a cause that the model has not found, or that came after its ask."""
    run = view.diagnosis
    rules_run = find_rules_answer(view)
    if run is None or run.diagnosis is None or rules_run is None or rules_run.diagnosis is None:
        return False
    cause = rules_run.diagnosis.confident_cause
    return cause not in (None, run.diagnosis.cause) and (cause != run.rules_cause or run.diagnosis.cause is None)


def describe_agreement(view: View) -> str:
    """Compare a model's answer with the rules. The result is empty without both, and for a contradiction."""
    run = view.diagnosis
    rules_run = find_rules_answer(view)
    if run is None or run.diagnosis is None or rules_run is None or rules_run.diagnosis is None:
        return ""
    if run.diagnosis.cause is None:
        return (
            "the model found no cause" if rules_run.diagnosis.cause else "neither the model nor the rules found a cause"
        )
    if rules_run.diagnosis.cause is None:
        return "the rules found no cause"
    return "the model and the rules agree" if run.diagnosis.cause == rules_run.diagnosis.cause else ""


def find_contradiction(view: View) -> DiagnosisRun | None:
    """Return the rule-based run, or else the latest run by another author, if it contradicts the diagnosis.

    Two diagnoses of an incident disagree if they name a different fault or component. An unknown fault names none.
    """
    run = view.diagnosis
    if run is None or run.diagnosis is None:
        return None
    for other in (find_rules_answer(view), *view.earlier):
        if other is None or other.diagnosis is None:
            continue
        if other.incident == run.incident and other.author != run.author:
            causes = {run.diagnosis.cause, other.diagnosis.cause} - {None}
            return other if len(causes) > 1 else None
    return None


def find_deciding_test(run: DiagnosisRun, other: DiagnosisRun) -> str:
    """Return a test that distinguishes two diagnoses, or an empty string.

    If one diagnosis lists the other as a hypothesis, that hypothesis's test is used. Otherwise the first test is used.
    """
    if run.diagnosis is not None and other.diagnosis is not None:
        for diagnosis, rival in ((run.diagnosis, other.diagnosis), (other.diagnosis, run.diagnosis)):
            for hypothesis in diagnosis.hypotheses:
                if hypothesis.test and (hypothesis.fault, hypothesis.component) == (rival.fault, rival.component):
                    return hypothesis.test

    hypotheses: list[Hypothesis] = []
    for each in (run, other):
        if each.diagnosis is not None:
            hypotheses += each.diagnosis.hypotheses
    tests = [hypothesis.test for hypothesis in hypotheses if hypothesis.test]
    return tests[0] if tests else ""


def list_shown_hypotheses(diagnosis: Diagnosis) -> list[Hypothesis]:
    """Return the top hypothesis and its plausible alternatives. Those that are only a part of it add their evidence."""
    shown = list(diagnosis.hypotheses[:1])
    for other in diagnosis.hypotheses[1:]:
        top = shown[0]
        if other.fault == top.fault and other.component in top.component.split(","):
            supporting = tuple(dict.fromkeys(top.supporting + other.supporting))
            shown[0] = replace(top, supporting=supporting, against=tuple(dict.fromkeys(top.against + other.against)))
        elif other.confidence >= MIN_SHOWN_CONFIDENCE:
            shown.append(other)
    return shown
