"""Test alerts for problems that are not incidents, such as low disk space."""

from __future__ import annotations

from console.extras.watch.alerts.other_causes import ProblemAlerts
from console.extras.watch.alerts.register import AlertRegister
from console.model.cluster import Cluster, Store
from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Symptom
from tests.support.builders import build_pd_store


def build_cluster(available: str) -> Cluster:
    pd = build_pd_store(1, "tikv0:20160", last_heartbeat_ns=1, capacity="100GiB", available=available)
    return Cluster(t=10, stores={"tikv0": Store("tikv0", pd=pd)})


def test_persistent_problem_alerts_once_and_resolves() -> None:
    alerts = ProblemAlerts("lab", AlertRegister())
    titles = list[str]()
    # A problem alerts after 60s, and resolves once it has been gone for 30s.
    for now, available in ((0, "3GiB"), (50, "2GiB"), (60, "1GiB"), (90, "1GiB"), (100, "50GiB"), (130, "50GiB")):
        titles += [
            a.title for a in alerts.collect_due_alerts(build_cluster(available), incidents=(), now=now, wall=0.0)
        ]
    assert titles == [
        "lab: tikv0 has 1 GiB of disk space left; TiKV rejects writes below its reserve (default 5 GiB)",
        "lab: ended: low-space of tikv0",
    ]


def test_open_incident_suppresses_problem_alert() -> None:
    finding = Finding(Vantage.PD, Symptom.NO_SPACE, "tikv0", 1.0, 1.0, "no space left")
    incidents = (Incident("i1", 1.0, 1.0, (finding,), ("tikv0",)),)
    alerts = ProblemAlerts("lab", AlertRegister())
    assert [
        a
        for now in (0, 90)
        for a in alerts.collect_due_alerts(build_cluster("0B"), incidents=incidents, now=now, wall=0.0)
    ] == []
    assert len(alerts.collect_due_alerts(build_cluster("0B"), incidents=(), now=91, wall=0.0)) == 1


def test_restarted_watch_resolves_alert_without_resending_it() -> None:
    register = AlertRegister()
    register.record_delivery("lab/trouble/low-space/tikv0", "team")
    restarted = ProblemAlerts("lab", register)
    assert [
        a
        for now in (0, 70)
        for a in restarted.collect_due_alerts(build_cluster("1GiB"), incidents=(), now=now, wall=0.0)
    ] == []
    assert [
        a.phase.value for a in restarted.collect_due_alerts(build_cluster("50GiB"), incidents=(), now=110, wall=0.0)
    ] == ["over"]
