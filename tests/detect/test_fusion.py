"""Test how faults that follow each other closely are told apart, with courses that a real TiKV has shown."""

from __future__ import annotations

from dataclasses import replace

import pytest

from console.detect.fusion import Fusion
from console.diagnose.rules import diagnose
from console.model.cluster import Cluster, Observer
from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Symptom


def build(symptom: Symptom, component: str | None, began: float, ended: float, **attrs: str) -> Finding:
    vantage = Vantage.DOCKER if symptom is Symptom.EXITED else Vantage.PROBE if component else Vantage.WORKLOAD
    return Finding(vantage, symptom, component, began, began, symptom.value, cleared=ended, attrs=attrs)


def fuse(*findings: Finding) -> tuple[Incident, ...]:
    fusion = Fusion()
    for t in range(400):
        raised = [replace(f, cleared=None) for f in findings if f.seen == t]
        fusion.update_incidents(t, [*raised, *(f for f in findings if f.cleared == t)])
    return fusion.incidents


def test_a_later_incident_is_not_detected_by_what_clients_felt_of_the_one_before() -> None:
    slow = [build(Symptom.CLIENT_SLOW, None, *times) for times in ((11, 20), (30, 100))]
    _, later = fuse(build(Symptom.DISK_WAITS, "tikv0", 10, 50), *slow, build(Symptom.FAR, "tikv0", 70, 100))
    assert later.find_detection_times() == {"probe": 70, "workload": 70}


def test_clients_that_were_slow_long_before_do_not_date_an_act() -> None:
    fall = replace(build(Symptom.FALLEN, None, 30, 90), seen=62)
    (incident,) = fuse(build(Symptom.STORE_LIMITED, "tikv2", 60, 90), fall)
    assert incident.began == 60


def test_additional_load_outlasts_the_wait_of_a_store() -> None:
    (incident,) = fuse(build(Symptom.CPU_WAITS, "tikv0", 10, 16), build(Symptom.FOREIGN_LOAD, None, 12, 200))
    assert incident.ended == 200


def test_a_store_that_waits_twice_under_one_load_has_one_incident() -> None:
    waits = [build(Symptom.CPU_WAITS, "tikv0", *times) for times in ((10, 16), (30, 40))]
    assert len(fuse(*waits, build(Symptom.FOREIGN_LOAD, None, 12, 42))) == 1


def test_a_connection_that_broke_earlier_belongs_to_the_incident_that_moves_leaders_there() -> None:
    pause, cut = build(Symptom.PAUSED, "tikv2", 10, 30), build(Symptom.PEERS_LOST, "tikv0", 150, 200)
    complaint = build(Symptom.CLIENT_NO_CONNECTION, "tikv2", 170, 190)
    assert [i.components for i in fuse(pause, cut, complaint)] == [("tikv2",), ("tikv0",)]
    assert [i.components for i in fuse(cut, complaint)] == [("tikv0",), ("tikv2",)]


def test_a_client_that_has_not_reconnected_prolongs_the_failure() -> None:
    crash = build(Symptom.EXITED, "tikv0", 10, 30, exit_code="137")
    assert [i.ended for i in fuse(crash, build(Symptom.CLIENT_NO_CONNECTION, "tikv0", 50, 90))] == [90]


def test_a_rolling_restart_after_a_crash_is_another_incident_although_the_clients_stay_stuck() -> None:
    crash = build(Symptom.EXITED, "tikv0", 10, 40, exit_code="137"), build(Symptom.STALLED, None, 11, 200)
    stops = [build(Symptom.EXITED, f"tikv{n}", 70 + 40 * n, 72 + 40 * n, exit_code="0") for n in range(2)]
    assert [(i.began, i.components) for i in fuse(*crash, *stops)] == [(10, ("tikv0",)), (70, ("tikv0", "tikv1"))]


@pytest.mark.parametrize(
    ("symptom", "pressure", "is_info"),
    [(Symptom.CLIENT_SLOW, 90.0, True), (Symptom.CLIENT_SLOW, 1.0, False), (Symptom.STALLED, 90.0, False)],
)
def test_unexplained_slowness_on_a_busy_host_alerts_nobody(symptom: Symptom, pressure: float, is_info: bool) -> None:
    (incident,) = fuse(build(symptom, None, 10, 100))
    cluster = Cluster(t=100.0, observer=Observer(pressure=pressure))
    assert (diagnose(incident, cluster).severity == "info") is is_info


@pytest.mark.parametrize("symptom", [Symptom.EVICTED, Symptom.STORE_LIMITED, Symptom.SCHEDULING_STOPPED])
def test_a_setting_of_pd_does_not_take_the_beginning_of_older_slowness(symptom: Symptom) -> None:
    incidents = fuse(build(Symptom.CLIENT_SLOW, None, 10, 60), build(symptom, "tikv1", 30, 60))
    assert [(i.components, i.began) for i in incidents] == [((), 10), (("tikv1",), 30)]
