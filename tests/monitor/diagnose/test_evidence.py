"""Test deriving clues from findings and cluster state, and that every clue can be produced.

A clue is a fact that the diagnosis rules weigh. Findings last from `INCIDENT_START` to `NOW` unless `cleared`.
"""

import pytest

from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.crash import EndReason
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.observation import Reach
from console.model.servers.state import Instance, Probe, Store
from console.model.vocabulary import FaultType, Symptom
from console.monitor.diagnose.evidence import Evidence, gather_evidence
from console.monitor.diagnose.signatures import Clue
from tests.support.builders import build_pd_store, build_traffic

INCIDENT_START = 100.0
NOW = 160.0


def build_finding(symptom: Symptom, component: str | None = "tikv1", **more: object) -> Finding:
    return Finding(DetectionSource.PROBE, symptom, component, INCIDENT_START, INCIDENT_START + 0.5, "seen", **more)


def collect_evidence(*findings: Finding, cluster: Cluster | None = None, component: str = "tikv1") -> Evidence:
    incident = Incident("i1", INCIDENT_START, INCIDENT_START + 0.5, findings, (component,))
    return gather_evidence(incident, cluster or Cluster(t=NOW), component, blind=False)


def build_store_cluster(**more: object) -> Cluster:
    pd = build_pd_store(1, "tikv1:20160", leaders=4, regions=12, slow_score=1)
    probes = {"tikv1": {"status": Probe(Reach.OK, at=NOW)}}
    return Cluster(t=NOW, stores={"tikv1": Store("tikv1", pd)}, probes=probes, **more)  # type: ignore[arg-type]


def build_running_cluster() -> Cluster:
    return Cluster(t=NOW, instances={"tikv1": Instance("lab-tikv1-1", "tikv1", Role.STORE, "running")})


def collect_after_rates(*later_rates: float) -> Evidence:
    """Collect evidence of 1,000 operations a second that then change to these rates, over and over."""
    rates = [1000.0] * 30 + [later_rates[n % len(later_rates)] for n in range(40)]
    intervals = [build_traffic(t=INCIDENT_START - 30 + n, ops=r) for n, r in enumerate(rates)]
    cluster = Cluster(t=INCIDENT_START + 40, workload=Workload(intervals=tuple(intervals)))
    return collect_evidence(build_finding(Symptom.FALLEN, None), cluster=cluster)


STEADY_INTERVALS = tuple(build_traffic(t=INCIDENT_START + n, ops=900.0) for n in range(-9, 6))
EXAMPLES: dict[Clue, Evidence] = {
    Clue.RUNNING: collect_evidence(cluster=build_running_cluster()),
    Clue.ALIVE_BUT_REFUSED: collect_evidence(build_finding(Symptom.REFUSED), cluster=build_running_cluster()),
    Clue.LOST_WHILE_RUNNING: collect_evidence(build_finding(Symptom.REFUSED), cluster=build_running_cluster()),
    Clue.SILENT_ITSELF: collect_evidence(build_finding(Symptom.SILENT)),
    Clue.HOST_SILENT: collect_evidence(
        cluster=Cluster(
            t=NOW,
            instances={"tikv1": Instance("lab-tikv1-1", "tikv1", Role.STORE, "unobservable")},
            probes={"tikv1": {"status": Probe(Reach.SILENT, at=NOW, misses=2)}},
        )
    ),
    Clue.CAME_BACK: collect_evidence(build_finding(Symptom.REFUSED, cleared=INCIDENT_START + 3)),
    Clue.HIDDEN_BY_PROXY: collect_evidence(
        build_finding(Symptom.UNREACHABLE), cluster=Cluster(t=NOW, platform="kubernetes")
    ),
    Clue.SILENT_END: collect_evidence(build_finding(Symptom.EXITED, fault=FaultType.KILL, other=EndReason.SILENT)),
    Clue.LONG_SILENCE: collect_evidence(build_finding(Symptom.SILENT)),
    Clue.TWICE: collect_evidence(build_finding(Symptom.SILENT, times=2)),
    Clue.FLAPS: collect_evidence(build_finding(Symptom.SILENT, times=3)),
    Clue.ANSWERING: collect_evidence(cluster=build_store_cluster()),
    Clue.HEARTBEATS_FRESH: collect_evidence(cluster=build_store_cluster()),
    Clue.LEADERS_STAYED: collect_evidence(cluster=build_store_cluster()),
    Clue.CLIENTS_FINE: collect_evidence(cluster=Cluster(t=NOW, workload=Workload(intervals=STEADY_INTERVALS))),
    # Below 6% of the baseline. A trickle is also at least 10 ops/s, and EVEN is a trickle that barely varies.
    Clue.NEXT_TO_NOTHING: collect_after_rates(2.0),
    Clue.TRICKLE: collect_after_rates(20.0, 20.0, 40.0, 40.0),
    Clue.EVEN: collect_after_rates(20.0),
    # Above 6%, the variation decides: under 3%, over 45%, or in between.
    Clue.PLATEAU: collect_after_rates(500.0),
    Clue.RAGGED: collect_after_rates(900.0, 900.0, 60.0, 60.0),
    Clue.PART: collect_after_rates(450.0, 450.0, 550.0, 550.0),
    Clue.ON_PD: collect_evidence(component="pd0"),
    Clue.ON_LOAD: collect_evidence(component="ycsb"),
    Clue.NOWHERE: collect_evidence(component="cluster"),
}


@pytest.mark.parametrize("clue", Clue)
def test_every_clue_can_be_produced(clue: Clue) -> None:
    assert clue in EXAMPLES, (
        f"add an example of {clue} from console/monitor/diagnose/evidence.py to EXAMPLES in this file"
    )
    assert clue in EXAMPLES[clue].clues


def test_throughput_patterns_are_mutually_exclusive() -> None:
    assert set(collect_after_rates(500.0).clues) == {Symptom.FALLEN, Clue.PLATEAU}


def test_recovery_symptoms_yield_no_clues() -> None:
    assert collect_evidence(build_finding(Symptom.SILENT, is_aftermath=True)).clues == {}


def test_queueing_clue_supersedes_delay_clue() -> None:
    """A full queue also delays responses, so the delay adds no information."""
    evidence = collect_evidence(build_finding(Symptom.QUEUED), build_finding(Symptom.DELAYED))
    assert set(evidence.clues) == {Symptom.QUEUED}


def test_clue_counts_as_missing_only_if_observable() -> None:
    without_engine_data = collect_evidence(build_finding(Symptom.SILENT))
    with_engine_data = collect_evidence(cluster=build_running_cluster())
    assert not without_engine_data.is_missing(Symptom.PAUSED)
    assert with_engine_data.is_missing(Symptom.PAUSED)


def test_store_that_returns_before_its_zone_is_judged_by_its_own_outage() -> None:
    """tikv1 is back after 31s, while pd1 stays down."""
    findings = (build_finding(Symptom.UNREACHABLE, cleared=INCIDENT_START + 31), build_finding(Symptom.SILENT, "pd1"))
    incident = Incident("i1", INCIDENT_START, INCIDENT_START + 0.5, findings, ("pd1", "tikv1"))
    cluster = build_store_cluster(leader_changed=INCIDENT_START + 14)

    evidence = gather_evidence(incident, cluster, "tikv1", blind=False)

    assert evidence.elapsed == 31
    # PD's heartbeat data is stale for 25s after its leader change at 14s, which covers the rest of tikv1's outage.
    assert Clue.HEARTBEATS_FRESH not in evidence.clues
    assert gather_evidence(incident, cluster, "pd1", blind=False).elapsed == NOW - INCIDENT_START
