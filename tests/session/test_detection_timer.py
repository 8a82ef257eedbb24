"""Test the detection timer and the timeline."""

from __future__ import annotations

import pytest

from console.diagnose.pipeline import DiagnosedIncident
from console.model.cluster import Cluster, SourceHealth
from console.model.diagnosis import Diagnosis, DiagnosisRun, DiagnosisStatus
from console.model.fault import Injection, InjectionState, Target
from console.model.incident import Finding, Incident, Vantage
from console.model.observation import CONSOLE, Observation
from console.model.session_events import IncidentChange, IncidentChanged, Injected
from console.model.vocabulary import FaultWord, Symptom
from console.session.detection_timer import DetectionTiming
from console.session.game_master import hide_injection
from console.session.timeline import MAX_EVENTS, Timeline
from console.util.structs import replace


def update(timing: DetectionTiming, *facts) -> None:
    timing.update(*facts, Cluster())


def build_injection(t: float = 10.0, service: str = "tikv1", id_: str = "x1") -> Injection:
    target = Target(service, "c", "n", "s")
    return Injection(id_, "lab", "kill", (target,), state=InjectionState.VERIFIED, called=t, returned=t + 0.4)


def build_incident(
    began: float, component: str = "tikv1", over: float | None = None, id_: str = "i1", **seen: float
) -> DiagnosedIncident:
    findings = tuple(Finding(Vantage(v), Symptom.REFUSED, component, began, t, "text") for v, t in seen.items())
    incident = Incident(id_, began, began, findings, (component,), over, cause_ended=over)
    return DiagnosedIncident(incident, Diagnosis("kill", component, 0.9, "", (), ""))


def replace_findings(diagnosed: DiagnosedIncident, *findings: Finding) -> DiagnosedIncident:
    return replace(diagnosed, incident=replace(diagnosed.incident, findings=findings))


def build_foreign_injection() -> Injection:
    """Build an injection as the journal has it: without a time on this session's clock."""
    return replace(build_injection(), called=None, returned=None)


def test_lanes_measure_from_before_the_call() -> None:
    timing = DetectionTiming()
    update(timing, [build_injection()], [build_incident(10.1, docker=10.2, probe=10.5)], None)
    timer = timing.timer
    assert timer is not None
    assert (timer.zero, timer.returned, timer.running) == (10.0, 10.4, True)
    assert dict(timer.lanes) == {"docker": 10.2, "probe": 10.5, "pd": None, "workload": None}


def test_incident_of_another_component_or_time_is_ignored() -> None:
    timing = DetectionTiming()
    update(
        timing,
        [build_injection()],
        [build_incident(3.0, docker=3.0), build_incident(11.0, "tikv2", id_="i2", docker=11.0)],
        None,
    )
    assert timing.timer is not None
    assert all(at is None for _, at in timing.timer.lanes)


def test_revert_and_recovery_are_timed_separately() -> None:
    timing = DetectionTiming()
    update(timing, [build_injection()], [build_incident(10.1, docker=10.2)], None)
    timing.record_removal("x1", 30.0)
    run = DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, 11.0, first_text=11.2, finished=13.0)
    update(timing, [build_injection()], [build_incident(10.1, over=41.0, docker=10.2)], run)
    timer = timing.timer
    assert timer is not None
    assert (timer.first_token, timer.diagnosed, timer.reverted, timer.recovered) == (11.2, 13.0, 30.0, 41.0)
    assert not timer.running


def test_repeated_diagnosis_keeps_the_first_time() -> None:
    timing, seen = DetectionTiming(), [build_incident(10.1, docker=10.2)]
    update(
        timing,
        [build_injection()],
        seen,
        DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, 11.0, first_text=11.2, finished=13.0),
    )
    update(
        timing,
        [build_injection()],
        seen,
        DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, 27.0, first_text=27.2, finished=28.0),
    )
    assert timing.timer is not None
    assert (timing.timer.first_token, timing.timer.diagnosed) == (11.2, 13.0)


def test_a_diagnosis_from_before_the_injection_is_not_timed() -> None:
    """The first fault's incident goes on when the second fault begins, and so does its diagnosis."""
    timing, seen = DetectionTiming(), [build_incident(10.1, docker=10.2)]
    first = DiagnosisRun("i1", "rules", DiagnosisStatus.DONE, 11.0, first_text=11.2, finished=13.0)
    update(timing, [build_injection()], seen, first)
    update(timing, [build_injection(), build_injection(20.0, id_="x2")], [build_incident(10.1, docker=20.2)], first)
    assert timing.timer is not None
    assert (timing.timer.zero, timing.timer.first_token, timing.timer.diagnosed) == (20.0, None, None)


def test_second_fault_on_the_same_component_is_timed_by_its_own_findings() -> None:
    """Both faults belong to one incident, which had not ended when the second one began."""
    both = build_incident(10.1, docker=10.2, probe=10.5, pd=25.0)
    docker, probe, pd = both.incident.findings
    probe = replace(probe, cleared=30.0, again=41.5, times=2)
    exited = Finding(Vantage.DOCKER, Symptom.EXITED, "tikv1", 40.1, 40.2, "text")
    timing = DetectionTiming()
    update(timing, [build_injection()], [both], None)
    both = replace_findings(both, docker, probe, pd, exited)
    update(timing, [build_injection(), build_injection(40.0, id_="x2")], [both], None)
    assert timing.timer is not None
    assert dict(timing.timer.lanes) == {"docker": 40.2, "probe": 41.5, "pd": None, "workload": None}


def test_findings_of_the_revert_do_not_time_the_fault() -> None:
    timing = DetectionTiming()
    update(timing, [build_injection()], [build_incident(10.1, probe=10.5)], None)
    timing.record_removal("x1", 14.0)
    update(timing, [build_injection()], [build_incident(10.1, probe=10.5, docker=14.2, workload=15.0)], None)
    assert timing.timer is not None
    assert {lane for lane, at in timing.timer.lanes if at is not None} == {"probe"}


def test_external_fault_is_timed_from_its_onset() -> None:
    timing = DetectionTiming()
    update(timing, [], [build_incident(7.5, docker=8.0)], None)
    assert timing.timer is not None
    assert timing.timer.zero == 7.5
    assert timing.timer.title.startswith("seen:")


def test_a_newer_injection_takes_the_timer() -> None:
    timing = DetectionTiming()
    update(timing, [build_injection()], [], None)
    update(timing, [build_injection(), build_injection(50.0, "tikv2", "x2")], [], None)
    assert timing.timer is not None
    assert timing.timer.zero == 50.0


@pytest.mark.parametrize("is_seen_first", [False, True])
def test_a_fault_of_another_process_is_timed_from_its_injection(is_seen_first: bool) -> None:
    """The cluster may show the fault before the journal is read."""
    timing, seen = DetectionTiming(), [build_incident(10.1, docker=10.2)]
    update(timing, [], seen if is_seen_first else [], None)
    timing.record_beginning("x1", 10.0)
    update(timing, [build_foreign_injection()], seen, None)
    timer = timing.timer
    assert timer is not None
    assert (timer.title, timer.zero, timer.before, dict(timer.lanes)["docker"]) == ("kill tikv1", 10.0, False, 10.2)


def test_a_fault_from_before_the_session_is_marked() -> None:
    timing = DetectionTiming()
    timing.record_beginning("x1", 0.0)
    update(timing, [build_foreign_injection()], [build_incident(0.0, docker=0.3)], None)
    assert timing.timer is not None
    assert (timing.timer.title, timing.timer.before, timing.timer.incident) == ("kill tikv1", True, "i1")


@pytest.mark.parametrize("was_detected", [True, False])
def test_an_unannounced_incident_after_the_revert_takes_the_timer(was_detected: bool) -> None:
    timing, first = DetectionTiming(), [build_incident(10.1, over=25.0, docker=10.2)] * was_detected
    update(timing, [build_injection()], first, None)
    timing.record_removal("x1", 20.0)
    reverted = [replace(build_injection(), state=InjectionState.REVERTED)]
    seen = [*first, build_incident(60.0, id_="i2", docker=60.3)]
    for finished in (61.0, 70.0):
        update(timing, reverted, seen, DiagnosisRun("i2", "rules", DiagnosisStatus.DONE, finished, finished=finished))
    timer = timing.timer
    assert timer is not None
    assert (timer.title, timer.zero, timer.running, timer.reverted) == ("seen: tikv1", 60.0, True, None)
    assert (timer.first_token, timer.diagnosed) == (None, 61.0)
    assert timing.fault_timer.title == "kill tikv1"


def test_the_snapshots_after_an_absence_get_no_timer_of_their_own() -> None:
    timing = DetectionTiming()
    absence = build_incident(10.1, over=25.0, docker=10.2)
    snapshots = Finding(Vantage.PROBE, Symptom.SNAPSHOTS_NEEDED, "tikv1", 25.0, 27.0, "text")
    timing.record_removal("x1", 20.0)
    reverted = [replace(build_injection(), state=InjectionState.REVERTED)]
    update(timing, reverted, [absence, replace_findings(build_incident(25.0, id_="i2"), snapshots)], None)
    assert [timer.title for timer in timing.timers] == ["kill tikv1"]


def test_a_live_injection_keeps_the_timer() -> None:
    timing = DetectionTiming()
    seen = [build_incident(10.1, docker=10.2), build_incident(15.0, "tikv2", id_="i2", probe=15.5)]
    update(timing, [build_injection()], seen, None)
    assert timing.timer.incident == "i1"


@pytest.mark.parametrize(("id_", "zero"), [("i1", 30.5), ("i2", 30.0)], ids=["keeps its zero", "merged into another"])
def test_the_timer_follows_an_unannounced_incident_that_a_fact_takes_over(id_: str, zero: float) -> None:
    timing = DetectionTiming()
    update(timing, [], [build_incident(30.5, "tikv0", workload=31.0)], None)
    update(timing, [], [build_incident(30.0, id_=id_, workload=31.0, docker=32.0)], None)
    timer = timing.timer
    assert timer is not None
    assert (timer.title, timer.zero, timer.running, dict(timer.lanes)["docker"]) == ("seen: tikv1", zero, True, 32.0)


def test_a_late_heartbeat_fills_the_lane_before_pd_has_noticed() -> None:
    timing, seen = DetectionTiming(), build_incident(10.1, docker=10.2)
    late = Finding(Vantage.PD, Symptom.HEARTBEAT_LATE, "tikv1", 10.0, 15.0, "text")
    called = replace(late, symptom=Symptom.DISCONNECTED, seen=29.0)
    for findings, noticed in (((late,), None), ((late, called), 29.0)):
        update(timing, [build_injection()], [replace_findings(seen, *findings)], None)
        assert timing.timer is not None
        assert (dict(timing.timer.lanes)["pd"], timing.timer.pd_noticed) == (15.0, noticed)


@pytest.mark.parametrize(("kind", "pd_sees"), [("kill", True), ("isolate-clients", False)])
def test_the_kind_says_whether_pd_can_notice(kind: str, pd_sees: bool) -> None:
    timing = DetectionTiming()
    update(timing, [replace(build_injection(), kind=kind)], [], None)
    assert timing.timer is not None
    assert timing.timer.pd_sees is pd_sees


def test_only_a_live_and_known_injection_is_offered_as_the_cause() -> None:
    timing, seen, injection = DetectionTiming(), [build_incident(10.1, docker=10.2)], build_injection()
    assert timing.find_causes([injection], seen) == {"i1": injection}
    assert timing.find_causes([replace(injection, state=InjectionState.REVERTED)], seen) == {}
    assert timing.find_causes([hide_injection(build_injection())], seen) == {}
    timing.record_beginning("x1", 10.0)
    assert timing.find_causes([build_foreign_injection()], seen)["i1"].id == "x1"


def test_an_injection_without_an_effect_is_not_the_cause_of_a_later_kill() -> None:
    exited = Finding(Vantage.DOCKER, Symptom.EXITED, "tikv1", 40.0, 40.1, "text", fault=FaultWord.KILL)
    killed = replace_findings(build_incident(40.0), exited)
    assert DetectionTiming().find_causes([replace(build_injection(), kind="duplicate")], [killed]) == {}


def test_events_are_sorted_by_time() -> None:
    timeline = Timeline()
    for t, text in ((1.0, "a"), (3.0, "c"), (2.0, "b")):
        timeline.add_event(t, "x", text)
    assert [e.text for e in timeline.events] == ["a", "b", "c"]


def test_the_timeline_is_bounded_and_clean() -> None:
    timeline = Timeline()
    for n in range(MAX_EVENTS + 50):
        timeline.add_event(float(n), "x", "\x1b[31m[bold]text[/bold]\n")
    assert len(timeline.events) == MAX_EVENTS
    assert timeline.events[0].text == "[bold]text[/bold] "
    timeline.add_event(0.0, "x", "late")
    assert len(timeline.events) == MAX_EVENTS


def test_two_causes_have_a_timer_each() -> None:
    timing = DetectionTiming()
    injections = [replace(build_injection(), kind="latency"), build_injection(20.0, "pd2", "x2")]
    update(
        timing, injections, [build_incident(10.1, probe=11.5), build_incident(20.0, "pd2", id_="i2", docker=20.1)], None
    )
    assert [(t.title, t.incident, t.detected) for t in timing.timers] == [
        ("latency tikv1", "i1", 11.5),
        ("kill pd2", "i2", 20.1),
    ]


def test_a_death_beside_an_injected_fault_has_its_own_timer() -> None:
    timing = DetectionTiming()
    exited = Finding(Vantage.DOCKER, Symptom.EXITED, "tikv2", 15.0, 15.1, "text", fault=FaultWord.CRASH)
    crashed = replace_findings(build_incident(15.0, "tikv2", id_="i2"), exited)
    update(timing, [build_injection()], [build_incident(10.1, docker=10.2), crashed], None)
    assert [timer.title for timer in timing.timers] == ["kill tikv1", "seen: tikv2"]


def test_the_timeline_and_the_timer_mean_the_same_by_pd_noticed() -> None:
    late = Finding(Vantage.PD, Symptom.HEARTBEAT_LATE, "tikv1", 10.0, 15.0, "no heartbeat")
    called = replace(late, symptom=Symptom.DISCONNECTED, seen=29.0, text="Disconnected")
    timeline = Timeline()
    timeline.take(
        IncidentChanged(29.0, IncidentChange.UPDATED, replace_findings(build_incident(10.1), late, called).incident)
    )
    assert [(e.t, e.text) for e in timeline.events] == [
        (15, "no heartbeat"),
        (29, "PD noticed: Disconnected"),
    ]


def test_no_recovery_is_reported_while_the_fault_lasts() -> None:
    timeline = Timeline()
    timeline.take(Injected(10.0, 10.0, build_injection(), build_injection()))
    timeline.take(IncidentChanged(20.0, IncidentChange.UPDATED, build_incident(10.1, over=20.0).incident))
    assert timeline.events[-1].text == "no symptoms on tikv1; fault still active"


@pytest.mark.parametrize(
    ("failure", "words"),
    [
        ("pd1: ConnectError All connection attempts failed", "pd1: connection refused"),
        ("pd0: 500 [PD:apiutil:ErrRedirect]redirect failed", "pd0: PD leader unreachable"),
        ("the certificate has expired", "the certificate has expired"),
    ],
)
def test_the_timeline_says_a_failure_in_plain_words(failure: str, words: str) -> None:
    timeline = Timeline()
    cluster = Cluster(sources={"pd": SourceHealth("pd", ok=False, error=failure)})
    timeline.observe(Observation(1.0, CONSOLE, "source/pd", {}), cluster)
    assert timeline.events[-1].text == f"source pd unavailable: {words}"


def test_the_timeline_names_pd_once() -> None:
    text = "PD reports tikv1 as Disconnected"
    called = Finding(Vantage.PD, Symptom.DISCONNECTED, "tikv1", 10.0, 29.0, text)
    late = replace(called, symptom=Symptom.HEARTBEAT_LATE, seen=15.0, text="no heartbeat")
    timeline = Timeline()
    incident = replace_findings(build_incident(10.1), late, called).incident
    timeline.take(IncidentChanged(29.0, IncidentChange.UPDATED, incident))
    assert [e.text for e in timeline.events] == ["no heartbeat", text]
