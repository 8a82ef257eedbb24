"""Test alerts for problems that are not incidents, such as low disk space."""

from console.extras.watch.alerts.alert import Alert
from console.extras.watch.alerts.other_causes import ProblemAlerts
from console.extras.watch.alerts.register import AlertRegister
from console.model.cluster import Cluster
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.servers.state import Store
from console.model.vocabulary import Symptom
from tests.support.builders import build_pd_store


def build_cluster(available: str) -> Cluster:
    pd = build_pd_store(1, "tikv0:20160", last_heartbeat_ns=1, capacity="100GiB", available=available)
    return Cluster(t=10, stores={"tikv0": Store("tikv0", pd=pd)})


def poll(alerts: ProblemAlerts, *, now: float, available: str, incidents: tuple[Incident, ...] = ()) -> list[Alert]:
    """Return the alerts that are due while tikv0 has this much free disk space."""
    return list(alerts.collect_due_alerts(build_cluster(available), incidents=incidents, now=now, wall=0.0))


def test_persistent_problem_alerts_once_and_resolves() -> None:
    alerts = ProblemAlerts("lab", AlertRegister())
    titles = list[str]()
    # A problem alerts after 60s, and resolves once it has been gone for 30s.
    for now, available in ((0, "3GiB"), (50, "2GiB"), (60, "1GiB"), (90, "1GiB"), (100, "50GiB"), (130, "50GiB")):
        titles += [alert.title for alert in poll(alerts, now=now, available=available)]
    assert titles == [
        "lab: tikv0 has 1 GiB of disk space left; TiKV rejects writes below its reserve (default 5 GiB)",
        "lab: ended: low-space of tikv0",
    ]


def test_open_incident_suppresses_problem_alert() -> None:
    """The problem is due after 60s, but waits while an incident on the same store covers it."""
    finding = Finding(DetectionSource.PD, Symptom.NO_SPACE, "tikv0", onset=1.0, seen=1.0, text="no space left")
    incident = Incident("i1", began=1.0, opened=1.0, findings=(finding,), components=("tikv0",))
    alerts = ProblemAlerts("lab", AlertRegister())

    assert poll(alerts, now=0, available="0B", incidents=(incident,)) == []
    assert poll(alerts, now=90, available="0B", incidents=(incident,)) == []
    assert len(poll(alerts, now=91, available="0B", incidents=())) == 1


def test_restarted_watch_resolves_alert_without_resending_it() -> None:
    register = AlertRegister()
    register.record_delivery("lab/trouble/low-space/tikv0", "team")  # The previous watch sent this alert.
    restarted = ProblemAlerts("lab", register)

    assert poll(restarted, now=0, available="1GiB") == []
    assert poll(restarted, now=70, available="1GiB") == []

    (resolution,) = poll(restarted, now=110, available="50GiB")  # last seen more than 30s ago
    assert resolution.phase.value == "over"
