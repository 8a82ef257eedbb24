"""Test the fault records, and the timeline that shows them.

Times are seconds on the session clock. By default, injection x1 kills tikv1 at 10s, and incident i1 is on tikv1.
A record's `lanes` hold the time at which each source detected the fault.
Its `first_token` is when a model began to answer, and it is `running` while the fault is active or an incident is open.
A finding with `fault=` is a cause that Docker or PD reported, as opposed to a symptom.
"""

import pytest

from console.model.clients.client_impact import ClientImpact
from console.model.clients.impact_summary import ImpactSummary
from console.model.cluster import Cluster, SourceHealth
from console.model.component import Role
from console.model.fault import Injection, InjectionState, Target
from console.model.impact_periods import ImpactPeriod, ImpactType, Source
from console.model.incidents.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus, Hypothesis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.injections.fault_record import FaultRecord
from console.model.observation import CONSOLE, Observation
from console.model.servers.state import EngineEvent, Instance
from console.model.session.session_events import FaultRemoved, Injected, RevertBegun
from console.model.view import View
from console.model.vocabulary import FaultType, Symptom
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.monitor.impact.fault_outcome import build_outcome
from console.monitor.impact.measurement import ImpactLog
from console.session.fault_records.events import describe_result, list_record_events
from console.session.fault_records.rendering import apply_records
from console.session.fault_records.tracker import FaultTracker
from console.session.game_master import hide_injection
from console.session.timeline import MAX_EVENTS, Timeline
from console.util.structs import replace
from tests.ui import fakes


def update(tracker: FaultTracker, injections, incidents, run: DiagnosisRun | None = None, now: float = 100.0) -> None:
    tracker.update(injections, incidents, run, Cluster(t=now))


def build_injection(t: float = 10.0, service: str = "tikv1", id_: str = "x1") -> Injection:
    target = Target(service, "c", "n", "s")
    return Injection(id_, "lab", "kill", (target,), state=InjectionState.VERIFIED, called=t, returned=t + 0.4)


def build_diagnosis(fault: str, component: str, confidence: float = 0.95) -> Diagnosis:
    return Diagnosis(fault, component, confidence, "", (Hypothesis(fault, component, confidence),), "")


KILL = build_diagnosis("kill", "tikv1")
MODEL_RUN = DiagnosisRun(
    "i1", "a model", DiagnosisStatus.DONE, started=11.0, first_text=11.2, finished=13.0, diagnosis=KILL
)


def build_incident(
    began: float, component: str = "tikv1", ended: float | None = None, id_: str = "i1", **detected_at: float
) -> DiagnosedIncident:
    """Build an incident diagnosed as a kill. `docker=10.2` means that the Docker source detected it at 10.2s."""
    findings = tuple(
        Finding(DetectionSource(v), Symptom.REFUSED, component, onset=began, seen=t, text="text")
        for v, t in detected_at.items()
    )
    incident = Incident(id_, began, began, findings, (component,), ended, cause_ended=ended)
    return DiagnosedIncident(incident, build_diagnosis("kill", component))


def replace_findings(diagnosed: DiagnosedIncident, *findings: Finding) -> DiagnosedIncident:
    return replace(diagnosed, incident=replace(diagnosed.incident, findings=findings))


def build_foreign_injection() -> Injection:
    """Build an injection as the journal has it: without a time on this session's clock."""
    return replace(build_injection(), called=None, returned=None)


def test_record_has_injection_time_and_per_signal_detection_times() -> None:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [build_injection()], [build_incident(began=10.1, docker=10.2, probe=10.5)])

    record = tracker.records[-1]
    assert record.began == 10.0
    assert record.running is True
    assert dict(record.lanes) == {"docker": 10.2, "probe": 10.5, "pd": None, "workload": None}


def test_incident_of_another_component_or_time_is_ignored() -> None:
    tracker = FaultTracker(ImpactLog())
    too_early = build_incident(began=3.0, docker=3.0)
    other_store = build_incident(began=11.0, component="tikv2", id_="i2", docker=11.0)

    update(tracker, [build_injection()], [too_early, other_store])

    assert all(detected_at is None for _, detected_at in tracker.latest_injected.lanes)


def test_ended_incident_is_ignored_although_its_symptom_returns() -> None:
    tracker = FaultTracker(ImpactLog())
    ended = build_incident(began=10.0, ended=20.0, docker=10.0)
    returned = replace(ended.incident.findings[0], again=52.0)

    update(tracker, [build_injection(t=48.0)], [replace_findings(ended, returned)])

    assert tracker.latest_injected.incidents == ()


def test_revert_and_recovery_are_timed_separately() -> None:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [build_injection()], [build_incident(began=10.1, docker=10.2)])
    tracker.take(FaultRemoved(t=30.0, injection=build_injection()))
    update(tracker, [build_injection()], [build_incident(began=10.1, ended=41.0, docker=10.2)], MODEL_RUN)

    record = tracker.records[-1]
    assert record.first_token == 11.2
    assert record.diagnosed == 13.0
    assert record.reverted == 30.0
    assert record.healthy == 41.0
    assert not record.running


def test_repeated_diagnosis_keeps_the_first_time() -> None:
    tracker = FaultTracker(ImpactLog())
    incidents = [build_incident(began=10.1, docker=10.2)]
    second_run = replace(MODEL_RUN, started=27.0, first_text=27.2, finished=28.0)

    update(tracker, [build_injection()], incidents, MODEL_RUN)
    update(tracker, [build_injection()], incidents, second_run)

    assert tracker.records[-1].first_token == 11.2
    assert tracker.records[-1].diagnosed == 13.0


def test_a_correct_model_diagnosis_outlasts_its_run() -> None:
    tracker = FaultTracker(ImpactLog())
    misdiagnosed = replace(
        build_incident(began=10.1, docker=10.2), diagnosis=build_diagnosis("loss", "tikv1", confidence=0.5)
    )
    answer = DiagnosisRun("i1", "a model", DiagnosisStatus.DONE, started=11.0, finished=13.0, diagnosis=KILL)
    update(tracker, [build_injection()], [misdiagnosed], answer)

    # The diagnosis of a second fault replaces the model's run.
    later = build_incident(began=60.1, component="tikv2", id_="i2", docker=60.2)
    later_run = DiagnosisRun(
        "i2", "rules", DiagnosisStatus.DONE, started=61.0, finished=61.0, diagnosis=later.diagnosis
    )
    update(
        tracker,
        [build_injection(), build_injection(t=60.0, service="tikv2", id_="x2")],
        [misdiagnosed, later],
        later_run,
    )

    record = tracker.records[0]
    result, _ = describe_result(record)

    assert record.diagnosed == 13.0
    assert result == "detected in 0.2s, correctly diagnosed"
    assert "diagnosed: kill on tikv1" in [event.text for event in list_record_events(record, [])]


def test_a_diagnosis_from_before_the_injection_is_not_timed() -> None:
    """The first fault's incident goes on when the second fault begins, and so does its diagnosis."""
    tracker = FaultTracker(ImpactLog())
    update(tracker, [build_injection()], [build_incident(began=10.1, docker=10.2)], MODEL_RUN)

    injections = [build_injection(), build_injection(t=20.0, id_="x2")]
    update(tracker, injections, [build_incident(began=10.1, docker=20.2)], MODEL_RUN)

    record = tracker.records[-1]
    assert record.began == 20.0
    assert record.first_token is None
    assert record.diagnosed is None


def test_second_fault_on_the_same_component_is_timed_by_its_own_findings() -> None:
    """Both faults belong to one incident, which had not ended when the second one began."""
    tracker = FaultTracker(ImpactLog())
    diagnosed = build_incident(began=10.1, docker=10.2, probe=10.5, pd=25.0)
    update(tracker, [build_injection()], [diagnosed])

    # After a second kill at 40s, Docker has a new finding, and the probe's finding recurs.
    docker, probe, pd = diagnosed.incident.findings
    probe = replace(probe, cleared=30.0, again=41.5, times=2)
    exited = Finding(DetectionSource.DOCKER, Symptom.EXITED, "tikv1", onset=40.1, seen=40.2, text="text")
    diagnosed = replace_findings(diagnosed, docker, probe, pd, exited)
    update(tracker, [build_injection(), build_injection(t=40.0, id_="x2")], [diagnosed])

    assert dict(tracker.records[-1].lanes) == {"docker": 40.2, "probe": 41.5, "pd": None, "workload": None}


def test_findings_of_the_revert_do_not_time_the_fault() -> None:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [build_injection()], [build_incident(began=10.1, probe=10.5)])
    tracker.take(FaultRemoved(t=14.0, injection=build_injection()))
    update(tracker, [build_injection()], [build_incident(began=10.1, probe=10.5, docker=14.2, workload=15.0)])
    assert {lane for lane, at in tracker.records[-1].lanes if at is not None} == {"probe"}


def test_external_fault_is_timed_from_its_onset() -> None:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [], [build_incident(began=7.5, docker=8.0)])
    assert tracker.records[-1].began == 7.5
    assert tracker.records[-1].injections == ()


def test_newer_injection_becomes_latest_record() -> None:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [build_injection()], [])
    update(tracker, [build_injection(), build_injection(t=50.0, service="tikv2", id_="x2")], [])
    assert tracker.records[-1].began == 50.0


@pytest.mark.parametrize("is_seen_first", [False, True])
def test_a_fault_of_another_process_is_timed_from_its_injection(is_seen_first: bool) -> None:
    """The cluster may show the fault before the journal is read."""
    tracker = FaultTracker(ImpactLog())
    incidents = [build_incident(began=10.1, docker=10.2)]
    update(tracker, [], incidents if is_seen_first else [])
    tracker.take(Injected(t=10.0, began=10.0, injection=build_injection(), shown=build_injection(), elsewhere=True))
    update(tracker, [build_foreign_injection()], incidents)

    record = tracker.records[-1]
    assert record.title == "kill tikv1"
    assert record.began == 10.0
    assert record.before is False
    assert dict(record.lanes)["docker"] == 10.2


def test_a_fault_from_before_the_session_is_marked() -> None:
    """A fault that predates the session is dated at 0s."""
    tracker = FaultTracker(ImpactLog())
    tracker.take(Injected(t=0.0, began=0.0, injection=build_injection(), shown=build_injection(), elsewhere=True))
    update(tracker, [build_foreign_injection()], [build_incident(began=0.0, docker=0.3)])

    assert tracker.records[-1].title == "kill tikv1"
    assert tracker.records[-1].before is True
    assert tracker.records[-1].incident == "i1"


@pytest.mark.parametrize("was_detected", [True, False])
def test_external_incident_after_revert_gets_new_record(was_detected: bool) -> None:
    tracker = FaultTracker(ImpactLog())
    first = [build_incident(began=10.1, ended=25.0, docker=10.2)] if was_detected else []
    update(tracker, [build_injection()], first)
    tracker.take(FaultRemoved(t=20.0, injection=build_injection()))

    # tikv1 fails again at 60s without an injection, and is diagnosed twice.
    reverted = [replace(build_injection(), state=InjectionState.REVERTED)]
    incidents = [*first, build_incident(began=60.0, id_="i2", docker=60.3)]
    for finished in (61.0, 70.0):
        run = DiagnosisRun("i2", "a model", DiagnosisStatus.DONE, started=finished, finished=finished, diagnosis=KILL)
        update(tracker, reverted, incidents, run)

    record = tracker.records[-1]
    assert record.title == "kill tikv1"
    assert record.began == 60.0
    assert record.running is True
    assert record.reverted is None
    assert record.first_token is None  # Neither run streamed any text.
    assert record.diagnosed == 61.0  # the first of the two
    assert tracker.latest_injected.title == "kill tikv1"


def test_catch_up_snapshots_get_no_separate_record() -> None:
    """A returning store needs Raft snapshots because of the kill, so they are its side effect."""
    tracker = FaultTracker(ImpactLog())
    absence = build_incident(began=10.1, ended=25.0, docker=10.2)
    snapshots = Finding(
        DetectionSource.PROBE,
        Symptom.SNAPSHOTS_NEEDED,
        "tikv1",
        onset=25.0,
        seen=27.0,
        text="text",
        fault=FaultType.LONG_ABSENCE,
    )
    tracker.take(FaultRemoved(t=20.0, injection=build_injection()))
    reverted = [replace(build_injection(), state=InjectionState.REVERTED)]
    update(tracker, reverted, [absence, replace_findings(build_incident(began=25.0, id_="i2"), snapshots)])

    assert [record.title for record in tracker.records] == ["kill tikv1"]


def test_a_confident_diagnosis_on_another_component_is_a_separate_failure() -> None:
    tracker = FaultTracker(ImpactLog())
    incidents = [
        build_incident(began=10.1, docker=10.2),
        build_incident(began=15.0, component="tikv2", id_="i2", probe=15.5),
    ]
    update(tracker, [build_injection()], incidents)
    assert [(record.injection, record.incident) for record in tracker.records] == [("x1", "i1"), ("", "i2")]


@pytest.mark.parametrize("id_", ["i1", "i2"], ids=["same incident", "merged into another"])
def test_external_fault_record_follows_revised_incident(id_: str) -> None:
    """Client symptoms first point to tikv0. Docker's finding then moves the incident to tikv1."""
    tracker = FaultTracker(ImpactLog())
    update(tracker, [], [build_incident(began=30.5, component="tikv0", workload=31.0)])
    update(tracker, [], [build_incident(began=30.0, id_=id_, workload=31.0, docker=32.0)])

    record = tracker.records[-1]
    assert record.title == "kill tikv1"
    assert record.began == 30.0
    assert record.running is True
    assert dict(record.lanes)["docker"] == 32.0


def test_late_heartbeat_is_a_signal_but_not_pd_detection() -> None:
    """The console infers a late heartbeat from PD's data. `pd_noticed` is when PD itself reports the store."""
    tracker = FaultTracker(ImpactLog())
    incident = build_incident(began=10.1, docker=10.2)
    late = Finding(DetectionSource.PD, Symptom.HEARTBEAT_LATE, "tikv1", onset=10.0, seen=15.0, text="text")
    disconnected = replace(late, symptom=Symptom.DISCONNECTED, seen=29.0)

    update(tracker, [build_injection()], [replace_findings(incident, late)])
    assert dict(tracker.records[-1].lanes)["pd"] == 15.0
    assert tracker.records[-1].pd_noticed is None

    update(tracker, [build_injection()], [replace_findings(incident, late, disconnected)])
    assert dict(tracker.records[-1].lanes)["pd"] == 15.0
    assert tracker.records[-1].pd_noticed == 29.0


@pytest.mark.parametrize(("kind", "pd_sees"), [("kill", True), ("isolate-clients", False)])
def test_pd_visibility_depends_on_fault_type(kind: str, pd_sees: bool) -> None:
    """A store that is isolated only from its clients still sends heartbeats."""
    tracker = FaultTracker(ImpactLog())
    update(tracker, [replace(build_injection(), kind=kind)], [])
    assert tracker.records[-1].pd_sees is pd_sees


def build_view(injection: Injection, *diagnosed: DiagnosedIncident) -> View:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [injection], diagnosed)
    return fakes.build_view(fault_records=tracker.records)


def test_only_a_live_and_known_injection_is_offered_as_the_cause() -> None:
    incident = build_incident(began=10.1, docker=10.2)
    injection = build_injection()
    assert build_view(injection, incident).find_cause("i1") == injection
    assert build_view(replace(injection, state=InjectionState.REVERTED), incident).find_cause("i1") is None
    assert build_view(hide_injection(injection), incident).find_cause("i1") is None  # a drill's secret fault


def test_an_injection_without_an_effect_is_not_the_cause_of_a_later_kill() -> None:
    """Duplicated packets since 10s do not explain the kill that Docker reports at 40s."""
    exited = Finding(
        DetectionSource.DOCKER, Symptom.EXITED, "tikv1", onset=40.0, seen=40.1, text="text", fault=FaultType.KILL
    )
    view = build_view(
        replace(build_injection(), kind="duplicate"), replace_findings(build_incident(began=40.0), exited)
    )
    assert view.find_cause("i1") is None
    assert [record.title for record in view.fault_records] == ["duplicate tikv1", "kill tikv1"]


def build_uncertain_incident(began: float, component: str | None, id_: str, **detected_at: float) -> DiagnosedIncident:
    diagnosed = build_incident(began, component or "cluster", id_=id_, **detected_at)
    incident = replace(diagnosed.incident, components=(component,) if component else ())
    return DiagnosedIncident(incident, build_diagnosis("unknown", component or "cluster", confidence=0.4))


def test_record_merges_incidents_and_prefers_known_cause() -> None:
    tracker = FaultTracker(ImpactLog())
    run = DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, started=13.0)
    unknown_cause = build_uncertain_incident(began=10.5, component=None, id_="i1", workload=12.6)
    known_cause = build_incident(began=20.0, id_="i2", probe=23.6)
    update(tracker, [build_injection()], [unknown_cause], run, now=14.0)

    assert tracker.records[0].detected == 12.6
    assert tracker.records[0].diagnosed is None

    update(tracker, [build_injection()], [unknown_cause, known_cause], run, now=24.0)
    (record,) = tracker.records
    assert record.detected == 12.6
    assert record.diagnosed == 24.0  # the first update that knows the cause
    assert record.incident == "i2"

    # The view shows the record's best diagnosis, although the current run is about i1.
    view = fakes.build_view(diagnosis=run, verdicts={"i1": unknown_cause.diagnosis, "i2": known_cause.diagnosis})
    assert apply_records(view, tracker.records).diagnosis.diagnosis.fault == "kill"


def test_a_slow_store_eviction_is_a_side_effect_of_the_earlier_fault_on_that_store() -> None:
    tracker = FaultTracker(ImpactLog())
    hang = replace(build_injection(), kind="disk-hang", state=InjectionState.REVERTED)
    eviction = Finding(
        DetectionSource.PD, Symptom.HELD_AS_SLOW, "tikv1", onset=55.0, seen=55.0, text="text", fault=FaultType.EVICTION
    )
    incidents = [
        build_incident(began=10.1, ended=35.0, probe=12.0),
        build_incident(began=50.0, component="tikv2", id_="i2", docker=50.1),
        replace_findings(build_incident(began=55.0, id_="i3"), eviction),
    ]
    tracker.take(FaultRemoved(t=30.0, injection=hang))
    update(tracker, [hang, build_injection(t=50.0, service="tikv2", id_="x2")], incidents)

    hang_record, kill_record = tracker.records
    assert build_outcome(hang_record).side_effects == ("slow-store eviction on tikv1",)
    assert build_outcome(kill_record).side_effects == ()
    assert hang_record.healthy is None  # The eviction has not ended.


def test_an_uncertain_symptom_on_another_component_is_a_side_effect() -> None:
    incidents = (
        build_incident(began=10.1, docker=10.2),
        build_uncertain_incident(began=15.0, component="tikv2", id_="i2", probe=16.0),
    )
    (record,) = build_view(build_injection(), *incidents).fault_records
    assert build_outcome(record).side_effects == ("degradation on tikv2",)


def test_a_slow_revert_is_dated_when_it_took_effect() -> None:
    """The revert call runs from 30s to 38s, but the incident shows that the store was back at 31s."""
    tracker = FaultTracker(ImpactLog())
    tracker.take(RevertBegun(t=30.0, injections=[build_injection()], reason=""))
    tracker.take(
        RevertBegun(t=34.0, injections=[build_injection()], reason="this console joins the revert of another process")
    )
    tracker.take(FaultRemoved(t=38.0, injection=build_injection()))
    update(tracker, [build_injection()], [build_incident(began=10.1, ended=31.0, docker=10.2)])

    assert tracker.records[0].reverted == 31.0
    assert tracker.records[0].healthy == 31.0


def test_a_fault_is_not_healthy_before_its_revert() -> None:
    """The symptoms end at 39.9s, before the revert begins, so they cannot date it."""
    tracker = FaultTracker(ImpactLog())
    tracker.take(RevertBegun(t=49.0, injections=[build_injection()], reason=""))
    tracker.take(FaultRemoved(t=49.6, injection=build_injection()))
    update(tracker, [build_injection()], [build_incident(began=10.1, ended=39.9, docker=10.2)])

    assert tracker.records[0].reverted == 49.6
    assert tracker.records[0].healthy == 49.6


def list_lines(injections: list[Injection], *diagnosed: DiagnosedIncident) -> list[tuple[float, str]]:
    tracker = FaultTracker(ImpactLog())
    timeline = Timeline()
    update(tracker, injections, diagnosed)
    timeline.set_records(tracker.records)
    return [(event.t, event.text) for event in timeline.events]


def test_events_are_sorted_by_time() -> None:
    timeline = Timeline()
    for t, text in ((1.0, "a"), (3.0, "c"), (2.0, "b")):
        timeline.add_event(t, "x", text)
    assert [event.text for event in timeline.events] == ["a", "b", "c"]


def test_the_timeline_is_bounded_and_clean() -> None:
    timeline = Timeline()
    for n in range(MAX_EVENTS + 50):
        timeline.add_event(float(n), "x", "\x1b[31m[bold]text[/bold]\n")
    assert len(timeline.events) == MAX_EVENTS
    assert timeline.events[0].text == "[bold]text[/bold] "  # The escape code is removed, and the newline is a space.

    timeline.add_event(0.0, "x", "late")
    assert len(timeline.events) == MAX_EVENTS


def test_two_causes_have_a_record_each() -> None:
    tracker = FaultTracker(ImpactLog())
    injections = [replace(build_injection(), kind="latency"), build_injection(t=20.0, service="pd2", id_="x2")]
    incidents = [
        build_incident(began=10.1, probe=11.5),
        build_incident(began=20.0, component="pd2", id_="i2", docker=20.1),
    ]
    update(tracker, injections, incidents)
    assert [(record.title, record.incident, record.detected) for record in tracker.records] == [
        ("latency tikv1", "i1", 11.5),
        ("kill pd2", "i2", 20.1),
    ]


def test_crash_during_injected_fault_gets_separate_record() -> None:
    tracker = FaultTracker(ImpactLog())
    exited = Finding(
        DetectionSource.DOCKER, Symptom.EXITED, "tikv2", onset=15.0, seen=15.1, text="text", fault=FaultType.CRASH
    )
    crashed = replace_findings(build_incident(began=15.0, component="tikv2", id_="i2"), exited)
    update(tracker, [build_injection()], [build_incident(began=10.1, docker=10.2), crashed])
    assert [record.title for record in tracker.records] == ["kill tikv1", "kill tikv2"]


def test_timeline_separates_late_heartbeat_from_disconnected() -> None:
    late = Finding(DetectionSource.PD, Symptom.HEARTBEAT_LATE, "tikv1", onset=10.0, seen=15.0, text="no heartbeat")
    disconnected = replace(late, symptom=Symptom.DISCONNECTED, seen=29.0, text="Disconnected")
    assert list_lines([], replace_findings(build_incident(began=10.1), late, disconnected)) == [
        (15, "no heartbeat"),
        (29, "Disconnected"),
    ]


def test_no_recovery_is_reported_while_the_fault_lasts() -> None:
    lines = list_lines([build_injection()], build_incident(began=10.1, ended=20.0, docker=10.2))
    assert lines[-1] == (20.0, "no symptoms on tikv1; fault still active")


@pytest.mark.parametrize(
    ("failure", "expected"),
    [
        ("pd1: ConnectError All connection attempts failed", "pd1: connection refused"),
        ("pd0: 500 [PD:apiutil:ErrRedirect]redirect failed", "pd0: PD leader unreachable"),
        ("the certificate has expired", "the certificate has expired"),
    ],
)
def test_timeline_describes_source_failure(failure: str, expected: str) -> None:
    timeline = Timeline()
    cluster = Cluster(sources={"pd": SourceHealth("pd", ok=False, error=failure)})
    timeline.observe(Observation(1.0, CONSOLE, "source/pd", {}), cluster, ClientImpact)
    assert timeline.events[-1].text == f"source pd unavailable: {expected}"


def test_timeline_collapses_a_flapping_source() -> None:
    timeline = Timeline()
    for t, is_ok in ((1, False), (2, True), (9, False), (10, True), (20, False), (21, True), (500, False)):
        cluster = Cluster(sources={"host": SourceHealth("platform@10.0.0.3", ok=is_ok, error="timeout")})
        timeline.observe(Observation(t, CONSOLE, "source/platform@10.0.0.3", {}), cluster, ClientImpact)
    assert [event.text for event in timeline.events] == [
        "host 10.0.0.3 unavailable (3 times): timeout",
        "host 10.0.0.3 restored",
        "host 10.0.0.3 unavailable: timeout",
    ]


def test_a_dropped_engine_event_does_not_repeat_the_previous_one() -> None:
    """The second observation adds no event to the cluster state, whose latest event is still the one from 1s."""
    timeline = Timeline()
    cluster = Cluster(events=(EngineEvent(t=1.0, action="die", container="c", service="tikv1", exit_code=137),))
    for t in (1.0, 2.0):
        timeline.observe(Observation(t, "docker", "event", {}), cluster, ClientImpact)
    assert [event.text for event in timeline.events] == ["tikv1 exited with code 137"]


def test_timeline_does_not_repeat_pd_prefix() -> None:
    """PD's own report already names its source, so it is shown without a "PD:" prefix."""
    text = "PD reports tikv1 as Disconnected"
    disconnected = Finding(DetectionSource.PD, Symptom.DISCONNECTED, "tikv1", onset=10.0, seen=29.0, text=text)
    late = replace(disconnected, symptom=Symptom.HEARTBEAT_LATE, seen=15.0, text="no heartbeat")
    lines = list_lines([], replace_findings(build_incident(began=10.1), late, disconnected))
    assert lines == [(15, "no heartbeat"), (29, text)]


@pytest.mark.parametrize(("service", "pd_sees"), [("tikv1", True), ("tidb0", False)])
def test_pd_is_not_expected_to_notice_a_tidb_server(service: str, pd_sees: bool) -> None:
    tracker = FaultTracker(ImpactLog())
    update(tracker, [build_injection(service=service)], [build_incident(began=10.1, component=service, docker=10.2)])
    assert tracker.records[-1].pd_sees is pd_sees


@pytest.mark.parametrize(
    ("stall_ended", "is_ongoing", "is_listed"),
    [(13, False, True), (20, False, False), (16, True, False)],
    ids=["stall ended earlier", "stall ended later", "stall is ongoing"],
)
def test_end_of_errors_during_a_stall_is_no_recovery(stall_ended: int, is_ongoing: bool, is_listed: bool) -> None:
    """The errors end at 16s. That is a recovery only if the stall is over by then."""
    stall = ImpactPeriod(ImpactType.STALLED, Source.CLIENT, began=10, ended=stall_ended, is_ongoing=is_ongoing)
    errors = ImpactPeriod(ImpactType.FAILING, Source.CLIENT, began=15, ended=16, errors=1)
    record = FaultRecord("pause tidb0", began=10, impact=ImpactSummary(Source.CLIENT, (stall, errors)))
    texts = [event.text for event in list_record_events(record, [])]

    assert "clients failing" in texts
    assert ("clients succeeding again after 1 error" in texts) is is_listed


@pytest.mark.parametrize(("service", "role", "pd_sees"), [("sql-a", Role.TIDB, False), ("tidb0", Role.STORE, True)])
def test_the_reported_role_outranks_the_name(service: str, role: Role, pd_sees: bool) -> None:
    """PD tracks the health of stores but not of TiDB servers, whatever they are called."""
    tracker = FaultTracker(ImpactLog())
    cluster = Cluster(t=100.0, instances={service: Instance(service, service, role)})
    tracker.update(
        [build_injection(service=service)], [build_incident(began=10.1, component=service, docker=10.2)], None, cluster
    )
    assert tracker.records[-1].pd_sees is pd_sees
