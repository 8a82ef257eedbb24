"""Recognition of a busy host: all stores slow down together, so the machine that they share is the cause."""

from __future__ import annotations

from console.model.diagnosis import Hypothesis
from console.model.incident import Incident
from console.model.vocabulary import FaultWord, Symptom

from .clues import format_evidence

HOST = "host"  # the component that such an explanation names


def find_busy_host(incident: Incident) -> tuple[Hypothesis, ...]:
    """Return the explanation by an overloaded host; empty if a component stands out, the stores do not all wait, or
    other clients make them wait."""
    waits = [f for f in incident.findings if f.symptom is Symptom.HOST_WAITS]
    if not waits or incident.components or any(f.symptom is Symptom.FOREIGN_LOAD for f in incident.findings):
        return ()
    seen = tuple(format_evidence(f.seen, incident.began, f.vantage.value, f.text) for f in waits)
    test = "look at the load and the disk of the machine that the stores share: other processes need its time"
    return (Hypothesis(FaultWord.BUSY_HOST, HOST, 0.9, seen, (), test),)
