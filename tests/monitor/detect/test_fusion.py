"""Test grouping findings into incidents, using a minimal case per rule and sequences observed on real TiKV.

A fact is a symptom that the platform or PD reports directly. Among the others, SILENT means probe timeouts, PATCHY
intermittent timeouts, FAR a high network RTT, and FALLEN reduced client throughput. An exit's `value` is its exit code.
"""

from typing import NamedTuple

import pytest

from console.model.cluster import Cluster, Observer
from console.model.incidents.incident import Finding, Incident
from console.model.servers.domains import Domain, DomainType
from console.model.vocabulary import FaultType, Symptom
from console.monitor.detect.fusion import ROLLING_PAUSE_S, Fusion
from console.monitor.detect.symptoms import SYMPTOMS
from console.monitor.diagnose.narrative import diagnose
from console.monitor.diagnose.rules import rank_hypotheses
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


def build_finding(symptom: Symptom, component: str | None, began: float, ended: float, **more: object) -> Finding:
    """Build a finding that lasts from second `began` to `ended`. Cluster-wide symptoms have no component."""
    source = SYMPTOMS[symptom].signal.source
    fault = FAULT_BY_FACT.get(symptom)
    return replace(Finding(source, symptom, component, began, began, symptom.value, cleared=ended, fault=fault), **more)


def build_restart(component: str, began: float) -> Finding:
    return build_finding(Symptom.EXITED, component, began=began, ended=began + 3, fault=FaultType.RESTART, value=0)


def fuse(*findings: Finding, domains: tuple[Domain, ...] = ()) -> tuple[Incident, ...]:
    """Raise and clear the findings at their times, and return the incidents in start order."""
    fusion = Fusion()
    fusion.domains = domains
    for t in range(400):
        raised = [replace(finding, cleared=None) for finding in findings if finding.seen == t]
        fusion.update_incidents(t, [*(finding for finding in findings if finding.cleared == t), *raised])
    return tuple(sorted(fusion.incidents, key=lambda incident: incident.began))


class IncidentTimes(NamedTuple):
    component: str
    began: float
    cause_ended: float | None
    recovered: float | None


def list_times(*findings: Finding) -> list[IncidentTimes]:
    return [
        IncidentTimes(incident.component, incident.began, incident.cause_ended, incident.ended)
        for incident in fuse(*findings)
    ]


def test_incident_records_start_cause_end_and_recovery() -> None:
    pause = build_finding(Symptom.PAUSED, "tikv0", began=10, ended=30)
    stall = build_finding(Symptom.STALLED, None, began=11, ended=38)
    assert list_times(pause, stall) == [IncidentTimes("tikv0", began=10, cause_ended=30, recovered=38)]


@pytest.mark.parametrize("first", [Symptom.PAUSED, Symptom.NO_NETWORK, Symptom.FAR, Symptom.SILENT])
@pytest.mark.parametrize("second", [Symptom.EXITED, Symptom.PAUSED, Symptom.CPU_LIMITED, Symptom.EVICTED])
@pytest.mark.parametrize("gap", [1, 5, 23])
def test_direct_evidence_opens_new_incident_after_any_earlier_fault(first: Symptom, second: Symptom, gap: int) -> None:
    incidents = fuse(
        build_finding(first, "tikv0", began=10, ended=30),
        build_finding(second, "tikv0", began=30 + gap, ended=75),
        build_finding(Symptom.STALLED, None, began=11, ended=80),
    )

    earlier, later = (incident for incident in incidents if incident.component == "tikv0")
    assert (earlier.began, earlier.cause_ended) == (10, 30)
    assert (later.began, later.cause_ended) == (30 + gap, 75)
    assert earlier.ended <= later.began


def test_concurrent_causes_on_one_store_are_separate_incidents() -> None:
    quota = build_finding(Symptom.CPU_LIMITED, "tikv0", began=10, ended=70)
    pause = build_finding(Symptom.PAUSED, "tikv0", began=22, ended=37)
    timeouts = build_finding(Symptom.SILENT, "tikv0", began=23, ended=37)
    assert list_times(quota, pause, timeouts) == [
        IncidentTimes("tikv0", began=10, cause_ended=70, recovered=70),
        IncidentTimes("tikv0", began=22, cause_ended=37, recovered=37),
    ]


def test_latency_during_partition_recovery_is_new_incident() -> None:
    partition = build_finding(Symptom.NO_NETWORK, "tikv0", began=10, ended=29)
    slow = build_finding(Symptom.CLIENT_SLOW, None, began=12, ended=56)
    latency = build_finding(Symptom.FAR, "tikv0", began=34, ended=54)

    first, second = fuse(partition, slow, latency)

    assert first.component == second.component == "tikv0"
    assert (first.began, first.cause_ended) == (10, 29)
    assert (second.began, second.cause_ended) == (34, 54)


def test_lingering_stall_is_attributed_to_cause_for_limited_time() -> None:
    """A stall may outlast its cause by about 25s. If it lasts longer, the remainder becomes its own incident."""
    pause = build_finding(Symptom.PAUSED, "tikv0", began=10, ended=30)
    short_stall = build_finding(Symptom.STALLED, None, began=11, ended=50)
    long_stall = build_finding(Symptom.STALLED, None, began=11, ended=200)
    assert len(fuse(pause, short_stall)) == 1

    first, second = fuse(pause, long_stall)
    assert (first.component, first.began) == ("tikv0", 10)
    assert (second.component, second.began) == ("cluster", 30)


def test_peer_loss_shortly_after_restart_joins_same_incident() -> None:
    """Peers get about 25s to reconnect after the restart at 50s. A longer loss has another cause."""
    crash = build_finding(Symptom.EXITED, "tikv1", began=30, ended=50)
    assert len(fuse(crash, build_finding(Symptom.PEERS_LOST, "tikv1", began=35, ended=60))) == 1
    assert len(fuse(crash, build_finding(Symptom.PEERS_LOST, "tikv1", began=35, ended=120))) == 2


def test_slow_commits_during_catch_up_join_same_incident() -> None:
    """A store counts as catching up for 45s after it resumes."""
    pause = build_finding(Symptom.PAUSED, "tikv1", began=10, ended=60)
    assert len(fuse(pause, build_finding(Symptom.COMMIT_WAITS, "tikv1", began=80, ended=90))) == 1
    assert len(fuse(pause, build_finding(Symptom.COMMIT_WAITS, "tikv1", began=130, ended=140))) == 2


@pytest.mark.parametrize(
    ("symptom", "onset", "incident_count"),
    [
        pytest.param(Symptom.SILENT, 12, 1, id="same symptom within 3s"),
        pytest.param(Symptom.SILENT, 14, 2, id="same symptom more than 3s later"),
        pytest.param(Symptom.REFUSED, 10, 2, id="different symptom at the same time"),
    ],
)
def test_simultaneous_equal_symptoms_have_one_cause(symptom: Symptom, onset: float, incident_count: int) -> None:
    first = build_finding(Symptom.SILENT, "tikv0", began=10, ended=40)
    second = build_finding(symptom, "tikv1", began=onset, ended=40)
    assert len(fuse(first, second)) == incident_count


@pytest.mark.parametrize(
    ("down_s", "code", "incident_count"),
    [(2, 137, 1), (20, 101, 1), (20, 137, 3)],
    ids=["kills with fast restart", "panics", "kills with slow restart"],
)
def test_repeated_exits_are_one_incident_except_kills_with_slow_restart(
    down_s: int, code: int, incident_count: int
) -> None:
    """Exits form a crash loop if the process restarts within 8s or exits on its own, as in a panic (code 101)."""
    exits = [build_finding(Symptom.EXITED, "tikv0", began=t, ended=t + down_s, value=code) for t in (10, 40, 70)]
    assert len(fuse(*exits)) == incident_count


def test_incident_is_dropped_if_its_finding_had_ended_before() -> None:
    """Until 35s, the throttling appears to outlast its quota. That must not leave a third incident behind."""
    fusion = Fusion()
    throttled = build_finding(Symptom.THROTTLED, "tikv0", began=10, ended=29)
    quota = build_finding(Symptom.CPU_LIMITED, "tikv0", began=10, ended=29)
    eviction = build_finding(Symptom.EVICTED, "tikv0", began=31, ended=90)
    changes_by_second = {
        10: [replace(finding, cleared=None) for finding in (quota, throttled)],  # Both begin.
        29: [quota],  # It ends.
        31: [replace(eviction, cleared=None)],
        35: [throttled],  # Its end at 29s is reported late.
    }

    for t in range(60):
        fusion.update_incidents(t, changes_by_second.get(t, []))

    assert [incident.began for incident in fusion.incidents] == [10, 31]


def test_flapping_link_is_one_incident() -> None:
    (incident,) = fuse(*(build_finding(Symptom.SILENT, "tikv0", began=t, ended=t + 5) for t in (10, 20, 30, 40)))
    assert incident.began == 10
    assert incident.cause_ended == 45
    assert incident.findings[0].times == 4


def test_packet_loss_with_intermittent_timeouts_is_one_incident() -> None:
    times = list_times(
        build_finding(Symptom.SILENT, "tikv1", began=10, ended=20),
        build_finding(Symptom.SILENT, "tikv1", began=30, ended=41),
        build_finding(Symptom.PATCHY, "tikv1", began=21, ended=28),
    )
    assert times == [IncidentTimes("tikv1", began=10, cause_ended=41, recovered=41)]


@pytest.mark.parametrize(("onset", "component"), [(51, "tikv0"), (101, "tikv1")])
def test_client_findings_join_the_incident_that_began_with_them(onset: int, component: str) -> None:
    incidents = fuse(
        build_finding(Symptom.SILENT, "tikv0", began=50, ended=150),
        build_finding(Symptom.SILENT, "tikv1", began=100, ended=150),
        build_finding(Symptom.FALLEN, None, began=onset, ended=150),
    )
    assert [incident.component for incident in incidents if len(incident.findings) > 1] == [component]


def test_later_incident_does_not_inherit_earlier_symptoms() -> None:
    partition = build_finding(Symptom.NO_NETWORK, "tikv2", began=42, ended=67)
    complaint = build_finding(Symptom.CLIENT_NO_SUCH_HOST, "tikv2", began=58, ended=67)
    incidents = fuse(partition, complaint, build_finding(Symptom.HEARTBEAT_LATE, "tikv2", began=72, ended=100))
    assert [incident.began for incident in incidents] == [42, 72]


def test_pd_leader_loss_is_not_attributed_to_store_failure() -> None:
    lost = build_finding(Symptom.LEADER_LOST, "pd0", began=11, ended=20)
    assert len(fuse(build_finding(Symptom.SILENT, "tikv0", began=10, ended=40), lost)) == 2
    assert len(fuse(build_finding(Symptom.SILENT, "pd0", began=10, ended=40), lost)) == 1


def test_later_incident_is_not_detected_by_earlier_client_findings() -> None:
    _, later = fuse(
        build_finding(Symptom.DISK_WAITS, "tikv0", began=10, ended=50),
        build_finding(Symptom.CLIENT_SLOW, None, began=11, ended=20),
        build_finding(Symptom.CLIENT_SLOW, None, began=30, ended=100),
        build_finding(Symptom.FAR, "tikv0", began=70, ended=100),
    )
    assert later.find_detection_times() == {"probe": 70}


def test_earlier_client_slowdown_does_not_set_fault_start_time() -> None:
    fall = build_finding(Symptom.FALLEN, None, began=30, ended=90, seen=62)
    store_limit = build_finding(Symptom.STORE_LIMITED, "tikv2", began=60, ended=90)
    assert [incident.began for incident in fuse(store_limit, fall) if incident.facts] == [60]


def test_foreign_load_keeps_incident_open_after_cpu_wait_ends() -> None:
    (incident,) = fuse(
        build_finding(Symptom.CPU_WAITS, "tikv0", began=10, ended=16),
        build_finding(Symptom.FOREIGN_LOAD, None, began=12, ended=200),
    )
    assert incident.ended == 200


def test_repeated_cpu_waits_under_same_load_are_one_incident() -> None:
    incidents = fuse(
        build_finding(Symptom.CPU_WAITS, "tikv0", began=10, ended=16),
        build_finding(Symptom.CPU_WAITS, "tikv0", began=30, ended=40),
        build_finding(Symptom.FOREIGN_LOAD, None, began=12, ended=42),
    )
    assert len(incidents) == 1


def test_sql_errors_after_a_kill_belong_to_the_kill_and_not_to_earlier_load() -> None:
    load, kill = fuse(
        build_finding(Symptom.FOREIGN_LOAD, None, began=22, ended=58),
        build_finding(Symptom.EXITED, "tikv0", began=34, ended=61),
        build_finding(Symptom.SQL_ERRORS, None, began=46, ended=51),
    )
    assert [finding.symptom for finding in load.findings] == [Symptom.FOREIGN_LOAD]
    assert [finding.symptom for finding in kill.findings] == [Symptom.EXITED, Symptom.SQL_ERRORS]


def test_stale_connection_error_opens_no_new_incident() -> None:
    pause = build_finding(Symptom.PAUSED, "tikv2", began=10, ended=30)
    partition = build_finding(Symptom.PEERS_LOST, "tikv0", began=150, ended=200)
    complaint = build_finding(Symptom.CLIENT_NO_CONNECTION, "tikv2", began=170, ended=190, is_strong=False)
    assert [incident.components for incident in fuse(pause, partition, complaint)] == [("tikv2",), ("tikv0",)]


@pytest.mark.parametrize(
    ("symptom", "seconds", "is_confirmed"),
    [
        pytest.param(Symptom.CPU_WAITS, 5, False, id="CPU waits under 8s"),
        pytest.param(Symptom.CPU_WAITS, 10, True, id="CPU waits over 8s"),
        pytest.param(Symptom.SILENT, 2, False, id="timeouts under 3.5s"),
        pytest.param(Symptom.FAR, 1, True, id="kernel RTT needs no delay"),
        pytest.param(Symptom.PAUSED, 1, True, id="fact needs no delay"),
    ],
)
def test_single_signal_is_confirmed_after_per_symptom_delay(symptom: Symptom, seconds: int, is_confirmed: bool) -> None:
    (incident,) = fuse(build_finding(symptom, "tikv1", began=10, ended=10 + seconds))
    assert incident.is_confirmed == is_confirmed


@pytest.mark.parametrize(("is_strong", "is_confirmed"), [(True, True), (False, False)])
def test_second_signal_confirms_unless_it_is_noise(is_strong: bool, is_confirmed: bool) -> None:
    """Slow responses alone need 15s to confirm an incident, and these last 5s."""
    slowdown = build_finding(Symptom.CLIENT_SLOW, None, began=10, ended=13, is_strong=is_strong)
    (incident,) = fuse(build_finding(Symptom.SLOW, "tikv1", began=10, ended=15), slowdown)
    assert incident.is_confirmed == is_confirmed


def test_rolling_restart_incidents_list_earlier_restarts() -> None:
    steps = [build_restart(f"tikv{n}", began=10 + 20 * n) for n in range(3)]
    assert [incident.restarted_before for incident in fuse(*steps)] == [(), ("tikv0",), ("tikv0", "tikv1")]


@pytest.mark.parametrize(
    "later_findings",
    [
        [build_finding(Symptom.PAUSED, "tikv1", began=20, ended=35), build_restart("tikv2", began=40)],
        [build_finding(Symptom.EXITED, "tikv1", began=20, ended=23)],
        [build_restart("pd0", began=20)],
        [build_restart("tikv0", began=40)],
        [build_restart("tikv1", began=14 + ROLLING_PAUSE_S)],  # 1s too late, since tikv0 is back at 13s
    ],
    ids=["a fault between", "a kill", "another role", "the same again", "much later"],
)
def test_other_sequences_are_not_rolling_restarts(later_findings: list[Finding]) -> None:
    incidents = fuse(build_restart("tikv0", began=10), *later_findings)
    assert [incident.restarted_before for incident in incidents] == [()] * (1 + len(later_findings))


@pytest.mark.parametrize(
    ("symptom", "pressure", "is_info"),
    [
        pytest.param(Symptom.CLIENT_SLOW, 90.0, True, id="slowdown on busy host"),
        pytest.param(Symptom.CLIENT_SLOW, 1.0, False, id="slowdown on idle host"),
        pytest.param(Symptom.STALLED, 90.0, False, id="busy host does not explain a stall"),
    ],
)
def test_unexplained_slowdown_on_busy_host_has_info_severity(symptom: Symptom, pressure: float, is_info: bool) -> None:
    (incident,) = fuse(build_finding(symptom, None, began=10, ended=100))
    cluster = Cluster(t=100.0, observer=Observer(pressure=pressure))
    diagnosis = diagnose(incident, cluster, rank_hypotheses(incident, cluster))
    assert (diagnosis.severity == "info") is is_info


@pytest.mark.parametrize("symptom", [Symptom.EVICTED, Symptom.STORE_LIMITED, Symptom.SCHEDULING_STOPPED])
def test_pd_config_change_does_not_inherit_start_of_earlier_slowdown(symptom: Symptom) -> None:
    slowdown, config_change = fuse(
        build_finding(Symptom.CLIENT_SLOW, None, began=10, ended=60),
        build_finding(symptom, "tikv1", began=30, ended=60),
    )
    assert (slowdown.components, slowdown.began) == ((), 10)
    assert (config_change.components, config_change.began) == (("tikv1",), 30)


@pytest.mark.parametrize(
    ("symptom", "server", "incident_count"),
    [
        pytest.param(Symptom.DELAYED, "pd1", 1, id="same zone and symptom"),
        pytest.param(Symptom.DELAYED, "pd2", 2, id="outside the zone"),
        pytest.param(Symptom.EXITED, "pd1", 2, id="different symptom"),
    ],
)
def test_zone_latency_includes_a_server_that_shows_it_late(symptom: Symptom, server: str, incident_count: int) -> None:
    zone = Domain(DomainType.ZONE, "b", frozenset(("tikv1", "tikv4", "pd1")))
    stores = [build_finding(Symptom.DELAYED, name, began=10, ended=60) for name in ("tikv1", "tikv4")]
    late = build_finding(symptom, server, began=18, ended=60)
    assert len(fuse(*stores, late, domains=(zone,))) == incident_count
