"""Builds a fault record from its incidents, with the best diagnosis and the detection, diagnosis and revert times."""

import math
from collections.abc import Sequence

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import HIDDEN_NAME
from console.model.impact_periods import ImpactType
from console.model.incidents.correct_diagnosis import find_answer_word, is_correct_diagnosis
from console.model.incidents.diagnosis import RULES_AUTHOR, Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.incidents.incident import DetectionSource
from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.model.injections.user_command import COMMAND
from console.model.vocabulary import FaultType
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.diagnose.signatures import load_signatures
from console.monitor.impact.apps.app_text import list_stalled
from console.session.diagnosis.diagnosis_policy import SETTLE_S
from console.tikv.names import find_role
from console.util.structs import replace

from .attribution import CLOCK_TOLERANCE_S, find_latest_end, list_components
from .injected_fault import InjectedFault

STARTUP_S = 8.0  # an incident detected this early predates the session


def build_injected_record(fault: InjectedFault, own: Sequence[DiagnosedIncident], cluster: Cluster) -> FaultRecord:
    """Return the record of an injected fault, without its diagnosis time and client impact."""
    reverted = _date_revert(fault, own)
    record = FaultRecord(
        fault.title,
        fault.began,
        injections=fault.injections,
        reverted=reverted,
        verified=fault.verified,
        ended=fault.ended if reverted is None else reverted,
        before=fault.began == 0,  # a fault that predates the session is dated at its start
        is_external=fault.times[fault.first.id].external_began is not None,
    )
    record = _add_incidents(record, own)

    # PD tracks the health of stores and of its own members, but not of TiDB servers.
    is_sql_only = all(find_role(cluster, injection.component) is Role.TIDB for injection in fault.injections)
    return replace(record, pd_sees=False) if is_sql_only else record


def build_observed_record(diagnosed: DiagnosedIncident) -> FaultRecord:
    """Return the record of an incident that no injection explains."""
    incident = diagnosed.incident
    title = f"{diagnosed.diagnosis.fault} {diagnosed.diagnosis.place}"
    if diagnosed.diagnosis.fault == FaultType.UNKNOWN:
        title = f"incident on {diagnosed.diagnosis.component if diagnosed.diagnosis.sql else incident.component}"
    record = FaultRecord(title, incident.began, ended=incident.cause_ended, before=incident.opened <= STARTUP_S)
    return _add_incidents(record, [diagnosed])


def _date_revert(fault: InjectedFault, own: Sequence[DiagnosedIncident]) -> float | None:
    """Return when the revert took effect.

    This is normally when the platform call returned. If the call was slow and the incidents show that their cause ended
    while it was still running, that earlier time is used.
    """
    removed = fault.removed
    cause_ends = [each.incident.cause_ended for each in own]
    if removed is None or fault.revert_began is None or not cause_ends:
        return removed
    cause_ended = find_latest_end(cause_ends)
    return cause_ended if fault.revert_began <= cause_ended < removed else removed


def _add_incidents(record: FaultRecord, own: Sequence[DiagnosedIncident]) -> FaultRecord:
    ranked = sorted(own, key=lambda each: _rank_incident(each, record.kind), reverse=True)
    best = ranked[0] if ranked else None

    signatures = load_signatures()
    diagnosed_word = best.diagnosis.fault if best is not None else ""
    signature = signatures.get(find_answer_word(record.kind)) or signatures.get(diagnosed_word)
    is_sql_outage = record.kind in ("", COMMAND) and best is not None and best.diagnosis.sql is not None

    is_misdiagnosed = False
    if best is not None:
        is_misdiagnosed = best.incident.is_transient or not is_named(best.diagnosis, record.kind)

    return replace(
        _add_detection_times(record, own),
        incidents=tuple(RecordedIncident(each.incident, each.diagnosis) for each in ranked),
        pd_sees=not is_sql_outage and (signature is None or signature.pd_sees),
        is_misdiagnosed=is_misdiagnosed,
        running=record.is_active or any(each.incident.ended is None for each in own),
    )


def _add_detection_times(record: FaultRecord, own: Sequence[DiagnosedIncident]) -> FaultRecord:
    """Set when each source first detected the fault, and when PD first reported it."""
    # A detection after the revert is caused by the revert, and one before the injection by another fault.
    start = record.began - CLOCK_TOLERANCE_S
    end = math.inf if record.reverted is None else record.reverted
    detected_at_by_source = dict[str, float]()
    pd_notices = list[float]()
    for diagnosed in own:
        incident = diagnosed.incident
        earliest = max(record.began, incident.opened)  # a symptom counts once it has opened an incident
        if earliest > end:
            continue
        for source, t in incident.find_detection_times(start, end).items():
            detected_at_by_source[source] = min(detected_at_by_source.get(source, math.inf), max(t, earliest))
        if (notice := incident.find_pd_notice(start, end)) is not None:
            pd_notices.append(max(notice, earliest))
    return replace(
        record,
        lanes=tuple((source.value, detected_at_by_source.get(source)) for source in DetectionSource),
        pd_noticed=min(pd_notices, default=None),
    )


def _rank_incident(diagnosed: DiagnosedIncident, kind: str) -> tuple[bool, bool, bool, bool, float]:
    """Return a sort key that ranks confirmed and correctly diagnosed incidents highest."""
    incident = diagnosed.incident
    diagnosis = diagnosed.diagnosis
    has_cause = diagnosis.fault != FaultType.UNKNOWN
    return not incident.is_transient, is_named(diagnosis, kind), has_cause, incident.ended is None, diagnosis.confidence


def is_named(diagnosis: Diagnosis, kind: str) -> bool:
    """Return whether a diagnosis names the injected fault, or any cause if the fault type is not known."""
    if kind in ("", HIDDEN_NAME, COMMAND):
        return diagnosis.fault != FaultType.UNKNOWN
    # A quorum loss after several failures is followed by the cause of the last one.
    is_last_failure = bool(diagnosis.hypotheses) and bool(diagnosis.hypotheses[0].locations)
    faults = (diagnosis.fault, diagnosis.hypotheses[1].fault) if is_last_failure else (diagnosis.fault,)
    return any(is_correct_diagnosis(fault, kind) for fault in faults)


def add_diagnosis_time(
    record: FaultRecord, previous: FaultRecord | None, run: DiagnosisRun | None, now: float
) -> FaultRecord:
    """Set the time at which the fault was diagnosed. Later diagnoses do not change it, but a misdiagnosis clears it."""
    if record.detected is None or run is None:
        return record
    if previous is not None:
        record = replace(
            record,
            diagnosed=previous.diagnosed,
            first_token=previous.first_token,
            model_diagnosis=previous.model_diagnosis,
        )
    # An older fault may have opened the incident, so ignore answers that predate this fault.
    is_model_run = run.author != RULES_AUTHOR and record.has_incident(run.incident) and run.started >= record.began
    if is_model_run:
        record = _add_model_answer(record, run)

    # A correct model answer overrides the rules. Otherwise, a correct rule-based diagnosis counts once the incident has
    # been open for `SETTLE_S` and no model answer is streaming.
    diagnosed_at = record.diagnosed
    is_awaiting_answer = is_model_run and run.status is DiagnosisStatus.STREAMING
    if record.model_diagnosis is not None:
        record = replace(record, is_misdiagnosed=False)
    elif record.is_misdiagnosed:
        diagnosed_at = None
    elif not is_awaiting_answer and now - record.incidents[0].incident.opened >= SETTLE_S:
        diagnosed_at = diagnosed_at or now
    if diagnosed_at is not None:
        diagnosed_at = max(diagnosed_at, record.detected or 0.0)
    return replace(record, diagnosed=diagnosed_at)


def _add_model_answer(record: FaultRecord, run: DiagnosisRun) -> FaultRecord:
    """Copy the model's result into the record, so that it is kept when the next diagnosis run replaces this one."""
    if record.first_token is None:
        record = replace(record, first_token=run.first_text)
    if record.model_diagnosis is None and run.diagnosis is not None and is_named(run.diagnosis, record.kind):
        record = replace(record, model_diagnosis=run.diagnosis, diagnosed=record.diagnosed or run.finished)
    return record


def add_healthy_time(record: FaultRecord) -> FaultRecord:
    """Set the time at which the fault had ended and both its targets and the clients had recovered."""
    components = list_components(record)
    on_targets = (each for each in record.side_effects if components.intersection(each.incident.components))
    ends = [each.incident.ended for each in (*record.incidents, *on_targets)]
    if record.injections:
        ends.append(record.ended)
    if record.impact.periods:
        if record.impact.is_ongoing:
            ends.append(None)
        elif not record.impact.is_end_unknown:
            ends.append(record.clients_recovered)
        ends += [period.ended for period in record.impact.periods]
    for app in list_stalled(record.impact).values():
        ends += [None if stall.is_ongoing else stall.ended for stall in app.select(ImpactType.STALLED)]
    known_ends = [t for t in ends if t is not None]
    has_recovered = bool(record.incidents) and len(known_ends) == len(ends)
    return replace(record, healthy=max(known_ends) if has_recovered else None)
