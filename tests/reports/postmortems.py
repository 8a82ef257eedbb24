"""The ticket, history and incident report of a killed store."""

from console.model.clients.impact_summary import ImpactSummary
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.incidents.diagnosis import Diagnosis, Hypothesis
from console.model.incidents.incident import DetectionSource, Finding
from console.model.incidents.ticket import Ticket, TicketEntry, TicketState
from console.model.vocabulary import Symptom
from console.reports.incident_report import IncidentReport

INCIDENT_START = 1_800_000_000.0
TICKET = Ticket(
    id="T3",
    lab="lab",
    project="lab",
    mode="LIVE",
    component="tikv1",
    symptom="exited",
    severity="critical",
    state=TicketState.RESOLVED,
    count=1,
    first_wall=INCIDENT_START,
    last_wall=INCIDENT_START + 30,
    began_wall=INCIDENT_START,
    over_wall=INCIDENT_START + 30,
    diagnosis={"author": "rules", "narrative": "tikv1 was killed"},
    record="/r/a.jsonl",
)
HISTORY = [
    TicketEntry(INCIDENT_START, "ann@box", "opened", "tikv1: exited"),
    TicketEntry(INCIDENT_START + 9, "bob@box", "note", "restarted it | <b>by hand</b>"),
    TicketEntry(INCIDENT_START + 30, "ann@box", "over", "well again after 30.0s"),
]
KILL_HYPOTHESIS = Hypothesis("kill", "tikv1", confidence=0.9, supporting=("exited",), against=(), test="docker inspect")
OOM_HYPOTHESIS = Hypothesis("memory", "tikv1", confidence=0.05, supporting=(), against=("OOMKilled is false",))
STALL = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, began=0.0, ended=12.345, baseline_ops=1000.0)
INCIDENT_REPORT = IncidentReport(
    began_wall=INCIDENT_START, lasted_s=30.0, detected=(("docker", 0.0), ("workload", 1.0)),
    findings=(
        (0.0, Finding(DetectionSource.DOCKER, Symptom.EXITED, "tikv1", onset=0, seen=0, text="container tikv1 exited")),
    ),
    diagnosis=Diagnosis("kill", "tikv1", 0.9, "killed", (KILL_HYPOTHESIS, OOM_HYPOTHESIS), "Start it again."),
    impact=ImpactSummary(Source.CLIENT, (STALL,)), injector=((-0.1, "kill on tikv1: injected"),),
)  # fmt: skip
