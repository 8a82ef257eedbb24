"""Test grouping findings into incidents, using a minimal case per rule and sequences observed on real TiKV."""

from __future__ import annotations

import pytest

from console.detect.fusion import ROLLING_PAUSE_S, Fusion
from console.detect.symptoms import SYMPTOMS
from console.diagnose.narrative import diagnose
from console.diagnose.rules import rank_hypotheses
from console.model.cluster import Cluster, Observer
from console.model.domains import Domain, DomainType
from console.model.incident import Finding, Incident
from console.model.vocabulary import FaultType, Symptom
from console.util.structs import replace

FAULT_BY_FACT = {
    Symptom.EXITED: FaultType.KILL,
    Symptom.PAUSED: FaultType.PAUSE,
    Symptom.NO_NETWORK: FaultType.PARTITION,
    Symptom.CPU_LIMITED: FaultType.CPU,
    Symptom.EVICTED: FaultType.EVICTION,
    Symptom.STORE_LIMITED: FaultType.STORE_LIMIT,
    Symptom.SCHEDULING_STOPPED: FaultType.SCHEDULING_STOPPED,
}


def build(symptom: Symptom, component: str | None, began: float, ended: float, **more: object) -> Finding:
    """Build a finding that lasts from second `began` to `ended`. Cluster-wide symptoms have no component."""
    vantage, fault = SYMPTOMS[symptom].signal.vantage, FAULT_BY_FACT.get(symptom)
    return replace(
        Finding(vantage, symptom, component, began, began, symptom.value, cleared=ended, fault=fault), **more
    )


def build_restart(component: str, began: float) -> Finding:
    return build(Symptom.EXITED, component, began, began + 3, fault=FaultType.RESTART, value=0)


def fuse(*findings: Finding, domains: tuple[Domain, ...] = ()) -> tuple[Incident, ...]:
    """Raise and clear the findings at their times, and return the incidents in start order."""
    fusion = Fusion()
    fusion.domains = domains
    for t in range(400):
        raised = [replace(f, cleared=None) for f in findings if f.seen == t]
        fusion.update_incidents(t, [*(f for f in findings if f.cleared == t), *raised])
    return tuple(sorted(fusion.incidents, key=lambda i: i.began))


def list_times(*findings: Finding) -> list[tuple[str, float, float | None, float | None]]:
    """Return (component, began, cause ended, recovered) for each incident."""
    return [(i.component, i.began, i.cause_ended, i.ended) for i in fuse(*findings)]


def test_incident_records_start_cause_end_and_recovery() -> None:
    assert list_times(build(Symptom.PAUSED, "tikv0", 10, 30), build(Symptom.STALLED, None, 11, 38)) == [
        ("tikv0", 10, 30, 38)
    ]


@pytest.mark.parametrize("first", [Symptom.PAUSED, Symptom.NO_NETWORK, Symptom.FAR, Symptom.SILENT])
@pytest.mark.parametrize("second", [Symptom.EXITED, Symptom.PAUSED, Symptom.CPU_LIMITED, Symptom.EVICTED])
@pytest.mark.parametrize("gap", [1, 5, 23])
def test_direct_evidence_opens_new_incident_after_any_earlier_fault(first: Symptom, second: Symptom, gap: int) -> None:
    stall = build(Symptom.STALLED, None, 11, 80)
    times = list_times(build(first, "tikv0", 10, 30), build(second, "tikv0", 30 + gap, 75), stall)
    earlier, later = (t for t in times if t[0] == "tikv0")
    assert (earlier[1:3], later[1:3]) == ((10, 30), (30 + gap, 75))
    assert earlier[3] <= later[1], "the first one does not stay open through the second"


def test_concurrent_causes_on_one_store_are_separate_incidents() -> None:
    quota = build(Symptom.CPU_LIMITED, "tikv0", 10, 70)
    pause = build(Symptom.PAUSED, "tikv0", 22, 37)
    assert list_times(quota, pause, build(Symptom.SILENT, "tikv0", 23, 37)) == [
        ("tikv0", 10, 70, 70),
        ("tikv0", 22, 37, 37),
    ]


def test_latency_during_partition_recovery_is_new_incident() -> None:
    partition = build(Symptom.NO_NETWORK, "tikv0", 10, 29)
    slow = build(Symptom.CLIENT_SLOW, None, 12, 56)
    times = list_times(partition, slow, build(Symptom.FAR, "tikv0", 34, 54))
    assert [t[:3] for t in times] == [("tikv0", 10, 29), ("tikv0", 34, 54)]


def test_lingering_stall_is_attributed_to_cause_for_limited_time() -> None:
    pause = build(Symptom.PAUSED, "tikv0", 10, 30)
    assert len(fuse(pause, build(Symptom.STALLED, None, 11, 50))) == 1
    assert [t[:2] for t in list_times(pause, build(Symptom.STALLED, None, 11, 200))] == [("tikv0", 10), ("cluster", 30)]


def test_peer_loss_shortly_after_restart_joins_same_incident() -> None:
    crash = build(Symptom.EXITED, "tikv1", 30, 50)
    assert len(fuse(crash, build(Symptom.PEERS_LOST, "tikv1", 35, 60))) == 1
    assert len(fuse(crash, build(Symptom.PEERS_LOST, "tikv1", 35, 120))) == 2


def test_slow_commits_during_catch_up_join_same_incident() -> None:
    pause = build(Symptom.PAUSED, "tikv1", 10, 60)
    assert len(fuse(pause, build(Symptom.COMMIT_WAITS, "tikv1", 80, 90))) == 1
    assert len(fuse(pause, build(Symptom.COMMIT_WAITS, "tikv1", 130, 140))) == 2


@pytest.mark.parametrize(
    ("symptom", "onset", "incident_count"), [(Symptom.SILENT, 12, 1), (Symptom.SILENT, 14, 2), (Symptom.REFUSED, 10, 2)]
)
def test_simultaneous_equal_symptoms_have_one_cause(symptom: Symptom, onset: float, incident_count: int) -> None:
    assert len(fuse(build(Symptom.SILENT, "tikv0", 10, 40), build(symptom, "tikv1", onset, 40))) == incident_count


@pytest.mark.parametrize(
    ("down_s", "code", "incident_count"),
    [(2, 137, 1), (20, 101, 1), (20, 137, 3)],
    ids=["kills with fast restart", "panics", "kills with slow restart"],
)
def test_repeated_exits_are_one_incident_except_kills_with_slow_restart(
    down_s: int, code: int, incident_count: int
) -> None:
    assert (
        len(fuse(*(build(Symptom.EXITED, "tikv0", t, t + down_s, value=code) for t in (10, 40, 70)))) == incident_count
    )


def test_incident_is_dropped_if_its_finding_had_ended_before() -> None:
    fusion = Fusion()
    throttled = build(Symptom.THROTTLED, "tikv0", 10, 29)
    quota = build(Symptom.CPU_LIMITED, "tikv0", 10, 29)
    eviction = build(Symptom.EVICTED, "tikv0", 31, 90)
    changes = {
        10: [replace(f, cleared=None) for f in (quota, throttled)],
        29: [quota],
        31: [replace(eviction, cleared=None)],
        35: [throttled],
    }
    for t in range(60):
        fusion.update_incidents(t, changes.get(t, []))
    assert [i.began for i in fusion.incidents] == [10, 31]


def test_flapping_link_is_one_incident() -> None:
    (incident,) = fuse(*(build(Symptom.SILENT, "tikv0", t, t + 5) for t in (10, 20, 30, 40)))
    assert (incident.began, incident.cause_ended, incident.findings[0].times) == (10, 45, 4)


def test_packet_loss_with_intermittent_timeouts_is_one_incident() -> None:
    silences = (build(Symptom.SILENT, "tikv1", *times) for times in ((10, 20), (30, 41)))
    assert list_times(*silences, build(Symptom.PATCHY, "tikv1", 21, 28)) == [("tikv1", 10, 41, 41)]


def test_client_findings_join_the_incident_that_began_with_them() -> None:
    silences = build(Symptom.SILENT, "tikv0", 50, 150), build(Symptom.SILENT, "tikv1", 100, 150)
    for onset, component in ((51, "tikv0"), (101, "tikv1")):
        incidents = fuse(*silences, build(Symptom.FALLEN, None, onset, 150))
        assert [i.component for i in incidents if len(i.findings) > 1] == [component]


def test_later_incident_does_not_inherit_earlier_symptoms() -> None:
    partition = build(Symptom.NO_NETWORK, "tikv2", 42, 67)
    complaint = build(Symptom.CLIENT_NO_SUCH_HOST, "tikv2", 58, 67)
    incidents = fuse(partition, complaint, build(Symptom.HEARTBEAT_LATE, "tikv2", 72, 100))
    assert [i.began for i in incidents] == [42, 72]


def test_pd_leader_loss_is_not_attributed_to_store_failure() -> None:
    lost = build(Symptom.LEADER_LOST, "pd0", 11, 20)
    assert len(fuse(build(Symptom.SILENT, "tikv0", 10, 40), lost)) == 2
    assert len(fuse(build(Symptom.SILENT, "pd0", 10, 40), lost)) == 1


def test_later_incident_is_not_detected_by_earlier_client_findings() -> None:
    slow = [build(Symptom.CLIENT_SLOW, None, *times) for times in ((11, 20), (30, 100))]
    _, later = fuse(build(Symptom.DISK_WAITS, "tikv0", 10, 50), *slow, build(Symptom.FAR, "tikv0", 70, 100))
    assert later.find_detection_times() == {"probe": 70}


def test_earlier_client_slowdown_does_not_set_fault_start_time() -> None:
    fall = build(Symptom.FALLEN, None, 30, 90, seen=62)
    assert [i.began for i in fuse(build(Symptom.STORE_LIMITED, "tikv2", 60, 90), fall) if i.facts] == [60]


def test_foreign_load_keeps_incident_open_after_cpu_wait_ends() -> None:
    (incident,) = fuse(build(Symptom.CPU_WAITS, "tikv0", 10, 16), build(Symptom.FOREIGN_LOAD, None, 12, 200))
    assert incident.ended == 200


def test_repeated_cpu_waits_under_same_load_are_one_incident() -> None:
    waits = [build(Symptom.CPU_WAITS, "tikv0", *times) for times in ((10, 16), (30, 40))]
    assert len(fuse(*waits, build(Symptom.FOREIGN_LOAD, None, 12, 42))) == 1


def test_stale_connection_error_opens_no_new_incident() -> None:
    pause = build(Symptom.PAUSED, "tikv2", 10, 30)
    cut = build(Symptom.PEERS_LOST, "tikv0", 150, 200)
    complaint = build(Symptom.CLIENT_NO_CONNECTION, "tikv2", 170, 190, is_strong=False)
    assert [i.components for i in fuse(pause, cut, complaint)] == [("tikv2",), ("tikv0",)]


@pytest.mark.parametrize(
    ("symptom", "seconds", "is_confirmed"),
    [
        (Symptom.CPU_WAITS, 5, False),
        (Symptom.CPU_WAITS, 10, True),
        (Symptom.SILENT, 2, False),
        (Symptom.FAR, 1, True),
        (Symptom.PAUSED, 1, True),
    ],
)
def test_single_signal_is_confirmed_after_per_symptom_delay(symptom: Symptom, seconds: int, is_confirmed: bool) -> None:
    assert [i.is_confirmed for i in fuse(build(symptom, "tikv1", 10, 10 + seconds))] == [is_confirmed]


@pytest.mark.parametrize(("is_strong", "is_confirmed"), [(True, True), (False, False)])
def test_second_signal_confirms_unless_it_is_noise(is_strong: bool, is_confirmed: bool) -> None:
    slowdown = build(Symptom.CLIENT_SLOW, None, 10, 13, is_strong=is_strong)
    assert [i.is_confirmed for i in fuse(build(Symptom.SLOW, "tikv1", 10, 15), slowdown)] == [is_confirmed]


def test_rolling_restart_incidents_list_earlier_restarts() -> None:
    steps = [build_restart(f"tikv{n}", 10 + 20 * n) for n in range(3)]
    assert [i.restarted_before for i in fuse(*steps)] == [(), ("tikv0",), ("tikv0", "tikv1")]


@pytest.mark.parametrize(
    "later_findings",
    [
        [build(Symptom.PAUSED, "tikv1", 20, 35), build_restart("tikv2", 40)],
        [build(Symptom.EXITED, "tikv1", 20, 23)],
        [build_restart("pd0", 20)],
        [build_restart("tikv0", 40)],
        [build_restart("tikv1", 14 + ROLLING_PAUSE_S)],
    ],
    ids=["a fault between", "a kill", "another role", "the same again", "much later"],
)
def test_other_sequences_are_not_rolling_restarts(later_findings: list[Finding]) -> None:
    incidents = fuse(build_restart("tikv0", 10), *later_findings)
    assert [i.restarted_before for i in incidents] == [()] * (1 + len(later_findings))


@pytest.mark.parametrize(
    ("symptom", "pressure", "is_info"),
    [(Symptom.CLIENT_SLOW, 90.0, True), (Symptom.CLIENT_SLOW, 1.0, False), (Symptom.STALLED, 90.0, False)],
)
def test_unexplained_slowdown_on_busy_host_has_info_severity(symptom: Symptom, pressure: float, is_info: bool) -> None:
    (incident,) = fuse(build(symptom, None, 10, 100))
    cluster = Cluster(t=100.0, observer=Observer(pressure=pressure))
    assert (diagnose(incident, cluster, rank_hypotheses(incident, cluster)).severity == "info") is is_info


@pytest.mark.parametrize("symptom", [Symptom.EVICTED, Symptom.STORE_LIMITED, Symptom.SCHEDULING_STOPPED])
def test_pd_config_change_does_not_inherit_start_of_earlier_slowdown(symptom: Symptom) -> None:
    incidents = fuse(build(Symptom.CLIENT_SLOW, None, 10, 60), build(symptom, "tikv1", 30, 60))
    assert [(i.components, i.began) for i in incidents] == [((), 10), (("tikv1",), 30)]


@pytest.mark.parametrize(
    ("symptom", "server", "incident_count"),
    [(Symptom.DELAYED, "pd1", 1), (Symptom.DELAYED, "pd2", 2), (Symptom.EXITED, "pd1", 2)],
)
def test_zone_latency_includes_a_server_that_shows_it_late(symptom: Symptom, server: str, incident_count: int) -> None:
    zone = Domain(DomainType.ZONE, "b", frozenset(("tikv1", "tikv4", "pd1")))
    stores = [build(Symptom.DELAYED, name, began=10, ended=60) for name in ("tikv1", "tikv4")]
    late = build(symptom, server, began=18, ended=60)
    assert len(fuse(*stores, late, domains=(zone,))) == incident_count
