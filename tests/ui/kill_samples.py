"""Sample data for a store kill: its injection, incident, timeline events, diagnoses and revert results."""

from console.model.fault import Injection, InjectionState, Outcome, Revert, Target
from console.model.incidents.diagnosis import Diagnosis, DiagnosisRun, DiagnosisSections, DiagnosisStatus, Hypothesis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.view import TimelineEvent
from console.model.vocabulary import Symptom
from console.util.structs import replace

from .parts import FAULT_AT, WALL


def build_injection(
    state: InjectionState = InjectionState.VERIFIED, kind: str = "kill", service: str = "tikv1", ident: str = "inj-7"
) -> Injection:
    target = Target(service, "0" * 12, f"tikvlab-{service}-1", "2025-11-20T12:00:00Z")
    return Injection(
        ident,
        "tikvlab",
        kind,
        (target,),
        {},
        state,
        WALL - 12,
        WALL + 288,
        "console",
        called=FAULT_AT,
        returned=FAULT_AT + 0.4,
    )


INCIDENT = Incident(
    "inc-3",
    FAULT_AT + 0.1,
    FAULT_AT + 0.6,
    (
        Finding(
            DetectionSource.DOCKER, Symptom.EXITED, "tikv1", FAULT_AT, FAULT_AT + 0.3, "tikv1 exited with code 137"
        ),
        Finding(
            DetectionSource.PROBE,
            Symptom.REFUSED,
            "tikv1",
            FAULT_AT,
            FAULT_AT + 0.6,
            "tikv1's status port refuses connections",
        ),
        Finding(
            DetectionSource.WORKLOAD,
            Symptom.FALLEN,
            None,
            FAULT_AT,
            FAULT_AT + 2.1,
            "ops/s fell from 9,800 to 6,100",
            is_strong=False,
        ),
        Finding(
            DetectionSource.PD,
            Symptom.DISCONNECTED,
            "tikv1",
            FAULT_AT,
            FAULT_AT + 17.2,
            "PD reports tikv1 as Disconnected",
        ),
    ),
    ("tikv1",),
)
OLD_INCIDENT = replace(
    INCIDENT,
    id="inc-2",
    began=120.0,
    opened=120.4,
    components=("pd0",),
    ended=151.0,
    findings=(
        Finding(DetectionSource.PROBE, Symptom.SILENT, "pd0", 120.0, 120.9, "pd0 does not respond", cleared=150.2),
    ),
)
TIMELINE = (
    TimelineEvent(2.0, "console", "attached to tikvlab: 3 PD members, 3 stores", "info"),
    TimelineEvent(4.1, "pd", "PD leader is pd0", "info"),
    TimelineEvent(61.0, "operator", "load on, 8 threads, workload a", "act"),
    TimelineEvent(120.9, "probe", "pd0 does not respond", "warn"),
    TimelineEvent(151.0, "console", "inc-2 ended", "good"),
)
FAULT_EVENTS = (
    TimelineEvent(FAULT_AT, "operator", "inject kill tikv1, expires in 300s", "act"),
    TimelineEvent(FAULT_AT + 0.3, "docker", "tikv1 exited with code 137", "bad"),
    TimelineEvent(FAULT_AT + 0.6, "probe", "tikv1's status port refuses connections", "bad"),
    TimelineEvent(FAULT_AT + 2.1, "workload", "ops/s fell from 9,800 to 6,100", "warn"),
)
NARRATIVE = (
    "tikv1 is down, not slow: its container exited with code 137 at 04:48.3 and its status port has refused "
    "connections since 04:48.5. PD still reports Up because its last heartbeat is 12s old and PD waits 20s.\n"
    "The other two stores keep quorum in every region, so reads and writes continue; throughput fell by a third "
    "while leaders moved."
)
KILL_DIAGNOSIS = Diagnosis(
    "kill",
    "tikv1",
    0.93,
    NARRATIVE,
    (
        Hypothesis(
            "kill",
            "tikv1",
            0.93,
            (
                "docker: exited with code 137 at 04:48.3",
                "probe: refused since 04:48.5",
                "the idle connection was reset",
            ),
            ("PD still reports Up",),
            "docker inspect: State.OOMKilled is false",
        ),
        Hypothesis(
            "memory",
            "tikv1",
            0.05,
            ("an OOM kill also exits with code 137",),
            ("memory was at 31% of its limit",),
            "dmesg or State.OOMKilled",
        ),
        Hypothesis("stop", "tikv1", 0.02, (), ("SIGTERM would exit with code 0 or 143",), ""),
    ),
    "Restart tikv1. Its data is intact; it catches up from the Raft log.",
    ("docker start tikvlab-tikv1-1", "docker logs --tail 50 tikvlab-tikv1-1"),
    "critical",
    ("one more store down and regions lose quorum",),
    ("tikv1",),
    FAULT_AT,
)
RULES_DIAGNOSIS = replace(
    KILL_DIAGNOSIS,
    confidence=0.98,
    narrative="tikv1 was killed 22s ago. Its container exited with code 137. It refuses connections. Clients stalled "
    "for 11s and are back at 6,100 ops/s. Its 12 leaders moved to tikv0 and tikv2. PD reports it as Disconnected.",
    hypotheses=(replace(KILL_DIAGNOSIS.hypotheses[0], confidence=0.98, against=()),),
    sections=DiagnosisSections(
        headline="tikv1 was killed 22s ago.",
        cause=("Killed process (98% confidence).",),
        evidence=("Its container exited with code 137.", "It refuses connections.", "PD reports it as Disconnected."),
        impact=("Clients stalled for 11s and are back at 6,100 ops/s.",),
    ),
)


def build_diagnosis_run(
    status: DiagnosisStatus = DiagnosisStatus.DONE,
    author: str = "claude-sonnet-5",
    text: str = NARRATIVE,
    answer: Diagnosis | None = KILL_DIAGNOSIS,
    error: str = "",
) -> DiagnosisRun:
    done = status is not DiagnosisStatus.STREAMING
    return DiagnosisRun(
        "inc-3",
        author,
        status,
        FAULT_AT + 0.7,
        text,
        FAULT_AT + 2.0,
        FAULT_AT + 9.4 if done else None,
        answer if done else None,
        error,
        "",
        4210,
        612,
        0.0218,
    )


COMPLETE_REVERT = Revert(
    "inj-7",
    "kill",
    "tikv1",
    Outcome.COMPLETE,
    "docker start",
    ("container running since 05:12.4", "status port responds", "PD heartbeat is new"),
    3.1,
)
PARTIAL_REVERT = Revert(
    "inj-8",
    "latency",
    "tikv2",
    Outcome.PARTIAL,
    "the helper container is gone, one qdisc is left on eth0",
    ("status port responds",),
    5.0,
)
