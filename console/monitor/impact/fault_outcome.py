"""Summarizes the outcome of each fault for the fault history and the session summary."""

from msgspec import Struct

from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.model.vocabulary import FaultType, Trait

from .impact_text import summarize_impact

NOT_INJECTED = "not injected here"
REVERTED_FIRST = "reverted before PD noticed"
OVER_FIRST = "ended before PD noticed"  # for one-shot faults


class FaultOutcome(Struct, frozen=True):
    """The measured outcome of a fault, or of an incident that was not injected."""

    title: str
    detected_s: float | None  # None if not detected, or if the start time is unknown
    pd_noticed_s: float | None
    clients: str  # short description of the client impact
    is_injected: bool
    is_in_force: bool
    began_before_session: bool
    diagnosis_note: str = ""  # `undiagnosed` or `misdiagnosed`, if the diagnosis does not name the detected fault
    client_effect: str = ""  # `clients` without the subject
    side_effects: tuple[str, ...] = ()
    is_ongoing: bool = False

    @property
    def detection(self) -> str:
        """A short description of the time to detect."""
        if self.began_before_session:
            return "predates the session"
        if not self.is_injected:
            return NOT_INJECTED
        if self.detected_s is None:
            return "not detected"
        detection_text = f"detected in {self.detected_s:.1f}s"
        return f"{detection_text}, {self.diagnosis_note}" if self.diagnosis_note else detection_text


def build_outcome(record: FaultRecord) -> FaultOutcome:
    """Build an outcome from the data recorded so far."""
    return FaultOutcome(
        title=record.title,
        detected_s=_measure_since_injection(record, record.detected),
        pd_noticed_s=_measure_since_injection(record, record.pd_noticed),
        clients=_summarize_clients(record),
        client_effect=_summarize_clients(record, names_clients=False),
        is_injected=bool(record.injections),
        is_in_force=record.is_active,
        began_before_session=record.before,
        diagnosis_note=_describe_diagnosis(record),
        side_effects=tuple(dict.fromkeys(map(name_side_effect, record.side_effects))),
        is_ongoing=record.running,
    )


def _measure_since_injection(record: FaultRecord, event_time: float | None) -> float | None:
    """Return the seconds from the injection to an event, or None if either time is unknown."""
    if event_time is None or not record.injections or record.before:
        return None
    return event_time - record.began


def _describe_diagnosis(record: FaultRecord) -> str:
    if not record.is_misdiagnosed or record.diagnosis is None:
        return ""
    if record.detected is None or record.before:
        return ""
    is_wrong = record.diagnosis.fault != FaultType.UNKNOWN and not record.incidents[0].incident.is_transient
    return "misdiagnosed" if is_wrong else "undiagnosed"


def name_side_effect(side_effect: RecordedIncident) -> str:
    """Return a short label with the symptom and component of a side effect, such as `degradation on tikv1`."""
    incident = side_effect.incident
    names = [fact.symptom.side_effect_name for fact in incident.facts if fact.symptom.has(Trait.SIDE_EFFECT)]
    name = names[0] if names else "degradation"
    return f"{name} on {incident.component}"


def _summarize_clients(record: FaultRecord, *, names_clients: bool = True) -> str:
    return summarize_impact(record.impact, is_final=not record.running, names_clients=names_clients)
