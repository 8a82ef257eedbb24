"""Builds diagnosed incidents."""

from console.model.incidents.diagnosis import Diagnosis, Hypothesis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.vocabulary import Symptom
from console.monitor.diagnose.pipeline import DiagnosedIncident

WALL_OFFSET = 10_000.0


def build_diagnosed_incident(
    id_: str = "i1", severity: str = "critical", *, is_confirmed: bool = True, over: float | None = None
) -> DiagnosedIncident:
    findings = (
        Finding(DetectionSource.PROBE, Symptom.REFUSED, "tikv1", 100.0, 100.0, "refuses connections"),
        Finding(DetectionSource.DOCKER, Symptom.EXITED, "tikv1", 100.1, 100.1, "exited with code 137"),
    )
    said = Diagnosis(
        "kill", "tikv1", 0.9, "it was killed", (Hypothesis("kill", "tikv1", 0.9),), "start it", severity=severity
    )
    return DiagnosedIncident(
        Incident(
            id_,
            began=100.0,
            opened=100.0,
            findings=findings,
            components=("tikv1",),
            ended=over,
            is_confirmed=is_confirmed,
        ),
        said,
    )
