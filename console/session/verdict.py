"""Compares diagnoses with the injected faults after each revert, missed faults included."""

from __future__ import annotations

from collections.abc import Sequence

from console.diagnose.pipeline import JudgedIncident
from console.model.diagnosis import Diagnosis
from console.model.fault import Injection, Revert
from console.model.vocabulary import (
    PD_WIDE_FAULTS,
    FaultWord,
    format_answer_word,
    is_correct_diagnosis,
    is_usually_invisible,
)

from .incident_match import find_judged_incident, list_effect_times


def describe_verdict(diagnosis: Diagnosis, revert: Revert, zero: float) -> str:
    """Return how good a diagnosis was. `zero`: the time of the injection on the session clock."""
    kind = "✓" if is_correct_diagnosis(diagnosis.fault, revert.kind) else "✗"
    component = "✓" if _is_component_correct(diagnosis, revert) else "✗"
    off = "" if diagnosis.onset is None else f" onset {abs(diagnosis.onset - zero):.1f} s off"
    return f"kind {kind}{format_answer_word(revert.kind)} component {component}{off}"


def score_injection(injection: Injection, revert: Revert, judged: Sequence[JudgedIncident]) -> tuple[str, str]:
    """Return one line on how an injection was detected and diagnosed, and its tone."""
    if injection.called is None:
        return "", "info"
    zero = injection.called
    judged_incident = find_judged_incident(injection, zero, judged)
    if judged_incident is None:
        if is_usually_invisible(revert.kind):
            return f"{revert.kind} of {revert.component} was not detected: it usually has no visible effect", "info"
        if revert.kind == FaultWord.DNS:
            return f"dns of {revert.component} was not detected: it shows only when a name has to be resolved", "info"
        return f"missed: {revert.kind} of {revert.component} was not detected by any vantage point", "warn"
    diagnosis = judged_incident.diagnosis
    first = max(0.0, min(t for f in judged_incident.incident.findings for t in list_effect_times(zero, f)) - zero)
    correct = is_correct_diagnosis(diagnosis.fault, revert.kind) and _is_component_correct(diagnosis, revert)
    what = f"{diagnosis.fault} of {diagnosis.component}, {diagnosis.confidence:.0%}"
    return (
        f"detected after {first:.1f} s, diagnosed as {what}: {describe_verdict(diagnosis, revert, zero)}",
        "good" if correct else "warn",
    )


def _is_component_correct(diagnosis: Diagnosis, revert: Revert) -> bool:
    """Return whether the component is right. Each step of a rolling restart has an incident of its own."""
    over_all = revert.kind == FaultWord.ROLLING_RESTART and diagnosis.component in revert.component.split(",")
    of_pd = revert.kind in PD_WIDE_FAULTS and diagnosis.component == "pd"
    return diagnosis.component == revert.component or of_pd or over_all
