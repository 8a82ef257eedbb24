"""Deterministic sample views for UI tests, with a builder for each state that the UI must display."""

from collections.abc import Mapping

from console.model.checks import CheckResult, CheckStatus
from console.model.cluster import Cluster
from console.model.consistency import Analysis, CheckPhase, CheckState, CheckTick, Operation, OperationOutcome, Verdict
from console.model.fault import InjectionState
from console.model.health.cluster_level import Level
from console.model.incidents.diagnosis import DiagnosisStatus
from console.model.injections.fault_record import FaultRecord, RecordedIncident
from console.model.result_summary import ResultSummary
from console.model.results.checklist import Checklist
from console.model.servers.regions import PdRegion, RegionChange, RegionList
from console.model.view import (
    Chapter,
    ExperimentEntry,
    ExperimentRun,
    Gauge,
    Mode,
    Playback,
    RevertProgress,
    TimelineEvent,
    View,
)
from console.util.structs import replace
from tests.support.impact import add_impact

from .kill_samples import (
    COMPLETE_REVERT,
    FAULT_EVENTS,
    INCIDENT,
    KILL_DIAGNOSIS,
    NARRATIVE,
    OLD_INCIDENT,
    RULES_DIAGNOSIS,
    TIMELINE,
    build_diagnosis_run,
    build_injection,
)
from .parts import (
    CATALOGUE,
    FAULT_AT,
    HOSTILE_TEXT,
    NOW,
    WALL,
    build_cluster,
    build_killed_cluster,
    build_sources,
    build_store,
    build_workload,
)
from .screen_data import DRILL_SHEET


def change_view(view: View, **changes: object) -> View:
    return add_impact(replace(view, **changes))


def build_view(**changes: object) -> View:
    """Build a view of a healthy cluster with the workload running, then apply `changes`."""
    base = View(
        seq=1,
        now=NOW,
        wall=WALL,
        mode=Mode.SIMULATED,
        project="tikvlab",
        cluster=build_cluster(),
        faults=CATALOGUE,
        timeline=TIMELINE,
        incidents=(OLD_INCIDENT,),
        load_on=True,
    )
    return change_view(base, **changes)


EXPERIMENTS = (
    ExperimentEntry(
        "domain-n-1", "N-1: single store failure", "Infrastructure", "db-failure", "crash", 1,
        "When any one store is killed, the system should elect new leaders and serve half of its throughput.",
        ("kill on random",), ("throughput >= 50%", "recovery < 120s"), ("errors > 50% for 20s",), 40.0,
    ),
    ExperimentEntry(
        "domain-n-2", "N-2: double store failure", "Infrastructure", "blast-radius", "crash", 2,
        "When two of three stores are paused, the system should stall and then recover.",
        ("pause on n-2",), ("level = RED",), (), 25.0,
    ),
)  # fmt: skip


def build_ended_experiment() -> View:
    """Build a view of a finished experiment with its steps, criteria and gates."""
    ended = ExperimentRun(
        "domain-n-1",
        61.0,
        (
            (61.0, "steady state", "measured for 12s"),
            (73.4, "injected", "kill on tikv1"),
            (113.4, "put back", "COMPLETE"),
            (121.0, "recovered", "steady state restored"),
        ),
        (("throughput >= 50%", "96.1%", True), ("recovery < 120s", "130s", False)),
        (("Rollback Complete", "COMPLETE: reverted and verified", True), ("No Data Corruption", "no client", None)),
        "HYPOTHESIS_REJECTED",
        Checklist(
            id="r1",
            task=None,
            project="lab",
            mode="LIVE",
            began_wall=0,
            checks=(CheckResult("recovery < 120s", CheckStatus.FAIL, "130s"),),
            summary=ResultSummary(
                status=CheckStatus.FAIL,
                reason="recovery < 120s failed: 130s",
                client_impact="kill tikv1: clients stalled 12s",
                data="not checked",
                next_steps=("find what delays recovery after the revert",),
            ),
        ),
        "/home/op/.local/state/chaos-console/experiments/20251120T120000-ab12cd/report.md",
    )
    return build_view(experiment=ended)


def build_running_experiment() -> View:
    """Build a view of an experiment in its fault phase, with interim gauges, criteria and gates."""
    running = ExperimentRun(
        "domain-n-1",
        61.0,
        ((61.0, "steady state", "measured for 12s"), (73.4, "injected", "kill on tikv1")),
        (("throughput >= 50%", "41.2%", False), ("recovery < 120s", "not measured", None)),
        (
            ("Rollback Complete", "1 injected, nothing reverted yet", None),
            ("No Data Corruption", "records written; verified at the end", None),
            ("Hypothesis Tested", "0 of 2 criteria pass so far", None),
            ("Blast Radius Measured", "targeted tikv1; affected tikv1; collateral tikv2", True),
            ("Safety Observed", "target container labels are rechecked at the end", None),
        ),
        phase="fault",
        phase_ends=NOW + 22,
        gauges=(
            Gauge("throughput", "ops/s", 9812.4, 4043.0),
            Gauge("latency", "ms", 3.11, 241.7, "<= 200", kept=False),
            Gauge("errors", "%", 0.0, 0.02, "<= 0.1", kept=True),
            Gauge("coverage", "%", 100.0, 100.0, ">= 100", kept=True),
            Gauge("stores up", "", 3.0, 2.0),
            Gauge("PD members", "", 3.0, None),
        ),
    )
    return build_view(experiment=running)


def build_starting() -> View:
    return View(
        0,
        1.0,
        WALL,
        Mode.LIVE,
        "tikvlab",
        Cluster(),
        starting="PD at http://127.0.0.1:2379",
        faults=CATALOGUE,
    )


def build_kill_record(lanes, **more) -> FaultRecord:
    incidents = (RecordedIncident(INCIDENT, RULES_DIAGNOSIS),)
    return FaultRecord("kill tikv1", FAULT_AT, (build_injection(),), incidents, lanes=lanes, **more)


def build_injected() -> View:
    """Build a view from one second after the kill, when only Docker and the probe have detected it."""
    now = FAULT_AT + 1.0
    timer = build_kill_record((("docker", FAULT_AT + 0.3), ("probe", FAULT_AT + 0.6)))
    return build_view(
        now=now,
        wall=WALL - 11,
        cluster=build_killed_cluster(beat=3.0, at=now),
        injections=(build_injection(),),
        fault_records=(timer,),
        level=Level.YELLOW,
        incidents=(OLD_INCIDENT, INCIDENT),
        timeline=TIMELINE + FAULT_EVENTS[:3],
        marks=((FAULT_AT, "fault"), (FAULT_AT + 0.3, "detected")),
    )


def build_detected() -> View:
    """Build a view in which Docker, the probe and the workload have detected the fault, but PD has not."""
    timer = build_kill_record(
        (("docker", FAULT_AT + 0.3), ("probe", FAULT_AT + 0.6), ("workload", FAULT_AT + 2.1), ("pd", None)),
    )
    return change_view(
        build_injected(),
        seq=2,
        now=NOW,
        wall=WALL,
        cluster=build_killed_cluster(),
        fault_records=(timer,),
        timeline=TIMELINE + FAULT_EVENTS,
    )


def build_diagnosing() -> View:
    streaming = build_diagnosis_run(DiagnosisStatus.STREAMING, text=NARRATIVE[:230])
    timer = build_detected().latest_record
    assert timer is not None
    return change_view(
        build_detected(), seq=3, diagnosis=streaming, fault_records=(replace(timer, first_token=FAULT_AT + 2.7),)
    )


def build_diagnosed() -> View:
    """Build a view with a completed model diagnosis, after PD has detected the fault."""
    timer = build_kill_record(
        (("docker", FAULT_AT + 0.3), ("probe", FAULT_AT + 0.6), ("workload", FAULT_AT + 2.1), ("pd", FAULT_AT + 17.2)),
        pd_noticed=FAULT_AT + 17.2,
        first_token=FAULT_AT + 2.7,
        diagnosed=FAULT_AT + 9.4,
    )
    return change_view(
        build_detected(),
        seq=4,
        now=NOW + 10,
        wall=WALL + 10,
        cluster=build_killed_cluster("Disconnected", 24.0, NOW + 10),
        fault_records=(timer,),
        diagnosis=build_diagnosis_run(),
    )


def build_explained() -> View:
    """Build a view with a rule-based diagnosis. PD metrics revealed the kill before PD changed the store state."""
    view = build_diagnosed()
    assert view.latest_record is not None
    lanes = tuple({**dict(view.latest_record.lanes), "pd": FAULT_AT + 11.5}.items())
    run = replace(build_diagnosis_run(author="rules", answer=RULES_DIAGNOSIS), first_text=None)
    return change_view(
        view,
        fault_records=(replace(view.latest_record, lanes=lanes, first_token=None, diagnosed=FAULT_AT + 0.9),),
        diagnosis=replace(run, text=RULES_DIAGNOSIS.narrative),
        verdicts={INCIDENT.id: RULES_DIAGNOSIS},
    )


def build_ended() -> View:
    """Build a view from after the kill was reverted."""
    view = build_explained()
    assert view.latest_record is not None
    assert view.diagnosis is not None
    narrative = "tikv1 was killed and was down for 20s. Its container exited with code 137. Clients stalled for 11s."
    sections = replace(
        RULES_DIAGNOSIS.sections,
        headline="tikv1 was killed and was down for 20s.",
        impact=("Clients stalled for 11s.",),
    )
    diagnosis = replace(RULES_DIAGNOSIS, narrative=narrative, sections=sections, is_over=True)
    return build_view(
        seq=7,
        incidents=(replace(INCIDENT, cause_ended=FAULT_AT + 20, ended=FAULT_AT + 21),),
        fault_records=(
            replace(
                view.latest_record,
                injections=(replace(build_injection(), state=InjectionState.REVERTED),),
                reverted=FAULT_AT + 20,
                ended=FAULT_AT + 20,
                healthy=FAULT_AT + 21,
                running=False,
            ),
        ),
        diagnosis=replace(view.diagnosis, text=narrative, diagnosis=diagnosis),
        verdicts={INCIDENT.id: diagnosis},
    )


def build_contradicting() -> View:
    rules = replace(
        KILL_DIAGNOSIS,
        fault="memory",
        narrative="by rule",
        hypotheses=(KILL_DIAGNOSIS.hypotheses[1], KILL_DIAGNOSIS.hypotheses[0]),
    )
    return change_view(build_diagnosed(), seq=5, earlier=(build_diagnosis_run(author="rules", answer=rules),))


def build_reverting() -> View:
    two = (
        build_injection(InjectionState.REVERTING),
        build_injection(InjectionState.REVERTING, "latency", "tikv2", "inj-8"),
    )
    return change_view(
        build_detected(), seq=6, injections=two, revert=RevertProgress(2, 1, (COMPLETE_REVERT,), finished=False, at=NOW)
    )


def build_disarmed() -> View:
    return build_view(
        seq=7,
        disarmed="kill switch at 14:02:11 by root@lab",
        incidents=(OLD_INCIDENT, replace(INCIDENT, ended=NOW - 5)),
        timeline=TIMELINE
        + FAULT_EVENTS
        + (TimelineEvent(NOW - 8, "rollback", "kill on tikv1 reverted, verified", "good"),),
    )


def build_stuck() -> View:
    bad = replace(build_injection(InjectionState.FAILED), note="docker start: no such container")
    return change_view(build_detected(), seq=8, injections=(bad,), disarmed="a rollback failed")


def build_blind() -> View:
    gone = replace(build_cluster(), sources=build_sources(docker=14.0, pd0=9.0, pd1=9.0, pd2=9.0))
    return build_view(seq=9, cluster=gone, level=Level.BLIND, load_on=None)


def build_silent_client() -> View:
    return build_view(seq=10, cluster=replace(build_cluster(), workload=build_workload(until=NOW - 9)))


def build_zero_ops() -> View:
    return build_view(seq=11, cluster=replace(build_cluster(), workload=build_workload(dip_from=NOW - 14, dip=0.0)))


def build_electing(stores: int = 3, total: int = 8) -> View:
    """Build a view with a dead store, a region electing a new leader, and one region in each other state."""
    view = build_detected() if stores == 3 else build_crowded(stores)
    a, dead, b = (view.cluster.stores[f"tikv{n}"].pd.id for n in range(3))
    keys = ["", *(f"usertable:user{n}".encode().hex() for n in range(1, 8)), ""]
    changes: list[dict[str, object]] = [
        {},
        {"leader": dead},
        {"leader": b, "change": RegionChange(view.now - 2, of_leader=True, left=dead, reached=b)},
        {"change": RegionChange(view.now - 20, of_leader=True, left=dead, reached=a)},
        {"voters": (a, b), "pending": (b,)},
        {"voters": (a,), "learners": (b,), "operator": "replace-down-replica {mv peer: store [2] to [3]}"},
        {"voters": (a, b), "is_hot": True},
        {"voters": (a, dead)},
    ]
    regions = tuple(
        replace(PdRegion(1000 + n, keys[n], keys[n + 1], a, (a, dead, b), size_mb=20), **change)
        for n, change in enumerate(changes)
    )
    listed = RegionList(view.now, total, regions, is_whole=total == len(regions))
    return change_view(view, cluster=replace(view.cluster, region_list=listed))


def build_replay(playing: bool = True) -> View:
    marks = ((FAULT_AT, "fault"), (FAULT_AT + 0.6, "detected"), (340.0, "reverted"))
    return change_view(
        build_diagnosed(),
        seq=12,
        mode=Mode.REPLAY,
        injections=(),
        marks=marks,
        playback=Playback(NOW + 10, 420.0, 2.0, playing, marks),
    )


def build_demo() -> View:
    caption = (
        "The console was not notified. Docker detected the exit in 0.3s and the probe in 0.6s; PD needs another "
        "sixteen seconds, because it waits for two missed heartbeats."
    )
    return change_view(build_detected(), seq=13, chapter=Chapter(4, 7, "Detection", caption, waiting=True))


def build_drilling() -> View:
    """Build a view of a paused-store drill, in which the console hides its diagnosis."""
    caption = f"{DRILL_SHEET.goal}  w: question and answer form; Space: hint"
    return change_view(build_view(), seq=14, chapter=Chapter(1, 1, DRILL_SHEET.level, caption), drill=DRILL_SHEET)


def build_hostile() -> View:
    """Build a view with terminal escape sequences and markup in its names, errors, events and model output."""
    base = build_cluster()
    bad = replace(build_store("tikv9", 1), name=HOSTILE_TEXT)
    text = f"{HOSTILE_TEXT} [link=http://evil]click[/link] [@click=app.bell]x[/]"
    return build_view(
        seq=14,
        project=HOSTILE_TEXT,
        cluster=replace(base, stores={**base.stores, HOSTILE_TEXT: bad}),
        timeline=(TimelineEvent(1.0, HOSTILE_TEXT, text, "bad"),),
        diagnosis=build_diagnosis_run(text=f"{text}\n\x1b[2J[/]", author=HOSTILE_TEXT),
        injections=(build_injection(service=HOSTILE_TEXT, kind="[red]kill"),),
        disarmed=text,
    )


def build_crowded(stores: int = 30) -> View:
    return build_view(seq=15, cluster=build_cluster(stores))


def build_read_only() -> View:
    return build_view(seq=16, read_only=True, read_only_reason="started with --read-only")


CHECK_PREVIEW_ROWS = (
    ("clients", "9, about 100 ops/s, on registers and sets"),
    ("reads", "from leaders"),
    ("keys", "raw keys with prefix chaos-console-check.; removed afterward, even after a crash"),
)


def build_checking(*, is_violated: bool = False) -> View:
    """Build a view of a consistency check in which a third of the clients have been stalled since the kill."""
    ticks = tuple(
        CheckTick(t, t + 1, ("rwca", "crwr" if t < FAULT_AT else ("----", "---?", "xxxx")[t % 3], "warc") * 3)
        for t in range(int(FAULT_AT) - 30, int(FAULT_AT) + 12)
    )
    analysis = Analysis(Verdict.VALID, checked=4812, unknown=7)
    if is_violated:
        evidence = (
            Operation(
                5,
                "write",
                44,
                OperationOutcome.DONE,
                began=FAULT_AT + 3.88,
                ended=FAULT_AT + 3.9,
                key="r1",
                node="tikv0",
            ),
            Operation(
                3,
                "read",
                41,
                OperationOutcome.DONE,
                began=FAULT_AT + 6.4,
                ended=FAULT_AT + 6.41,
                key="r1",
                node="tikv2",
            ),
        )
        reason = "Client 3 read 41 from tikv2 at 294.4s, although the write of 44 was acknowledged at 291.9s."
        analysis = Analysis(Verdict.VIOLATED, reason, evidence, 4812, 7)
    check = CheckState(
        "run",
        CheckPhase.RECORDING,
        ticks[0].began,
        analysis,
        violated_at=None,
        not_done=31,
        longest_gap_s=12.0,
        stale_reads=is_violated,
        ticks=ticks,
        history="/data/histories/run",
    )
    view = build_detected()
    return change_view(view, cluster=replace(view.cluster, consistency=check))


STATES: Mapping[str, View] = {
    "experimenting": build_ended_experiment(),
    "experiment-running": build_running_experiment(),
    "starting": build_starting(),
    "healthy": build_view(),
    "drilling": build_drilling(),
    "injected": build_injected(),
    "detected": build_detected(),
    "diagnosing": build_diagnosing(),
    "diagnosed": build_diagnosed(),
    "explained": build_explained(),
    "ended": build_ended(),
    "contradicting": build_contradicting(),
    "reverting": build_reverting(),
    "disarmed": build_disarmed(),
    "stuck": build_stuck(),
    "blind": build_blind(),
    "silent": build_silent_client(),
    "zero": build_zero_ops(),
    "electing": build_electing(),
    "many-regions": build_electing(total=4000),
    "replay": build_replay(),
    "paused": build_replay(playing=False),
    "demo": build_demo(),
    "hostile": build_hostile(),
    "checking": build_checking(),
    "violated": build_checking(is_violated=True),
    "crowded": build_crowded(),
    "read_only": build_read_only(),
}
