"""Test which alerts are sent to whom, and that they arrive despite failing receivers and a killed process.

`watch` is the monitoring daemon. In a poll, `now` is session time in seconds and `wall` is Unix time.
An `AlertRoute(name, address)` takes only critical incident alerts by default.
"""

import asyncio
import os
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from console.extras.watch.alerts import router as router_module
from console.extras.watch.alerts.alert import Alert, IncidentAlerts, Phase, RouteError, resolve_address, should_send
from console.extras.watch.alerts.delivery import DeliveryError
from console.extras.watch.alerts.outbox import Outbox
from console.extras.watch.alerts.register import AlertRegister
from console.extras.watch.alerts.router import AlertRouter
from console.model.incidents.diagnosis import Diagnosis
from console.model.incidents.incident import DetectionSource, Finding, Incident
from console.model.vocabulary import Symptom
from console.monitor.diagnose.pipeline import DiagnosedIncident
from console.settings import AlertRoute
from console.util.structs import replace


def build_diagnosed_incident(
    severity: str = "critical", fault: str = "kill", ended_at: float | None = None, *, is_confirmed: bool = True
) -> DiagnosedIncident:
    """Return an incident on tikv1 that begins at 10s."""
    finding = Finding(DetectionSource.PROBE, Symptom.REFUSED, "tikv1", onset=10.0, seen=10.2, text="refused")
    incident = Incident(
        "i1",
        began=10.0,
        opened=10.2,
        findings=(finding,),
        components=("tikv1",),
        ended=ended_at,
        is_confirmed=is_confirmed,
    )
    diagnosis = Diagnosis(fault, "tikv1", 0.9, "tikv1 was killed.", (), "start it", severity=severity)
    return DiagnosedIncident(incident, diagnosis)


def build_alert(
    phase: Phase = Phase.BEGAN, severity: str = "critical", at: float | None = None, key: str = "s/i1"
) -> Alert:
    return Alert(key, phase, severity, "kill", "tikv1", "kill of tikv1", "text", time.time() if at is None else at)


def poll_phases(alerts: IncidentAlerts, diagnosed: DiagnosedIncident, *, now: float) -> list[str]:
    """Poll once, and return the phase of each alert that is due."""
    return [alert.phase.value for alert in alerts.collect_due_alerts([diagnosed], now=now, wall=0.0)]


def test_incident_alerts_once_for_its_start_change_and_end() -> None:
    alerts = IncidentAlerts("lab")
    kill = build_diagnosed_incident(fault="kill")
    partition = build_diagnosed_incident(fault="partition")
    ended = build_diagnosed_incident(fault="partition", ended_at=20.0)

    assert poll_phases(alerts, kill, now=10.5) == ["began"]
    assert poll_phases(alerts, kill, now=12.0) == []
    assert poll_phases(alerts, partition, now=13.0) == ["changed"]
    assert poll_phases(alerts, ended, now=21.0) == ["over"]
    assert poll_phases(alerts, ended, now=22.0) == []


@pytest.mark.parametrize(
    ("diagnosed", "now"),
    [
        (build_diagnosed_incident(is_confirmed=False), 100.0),
        (build_diagnosed_incident("info"), 100.0),
        (build_diagnosed_incident("warning"), 12.0),
        (build_diagnosed_incident(ended_at=11.0), 100.0),
    ],
    ids=["unconfirmed", "info", "warning younger than 5s", "ended before the first poll"],
)
def test_minor_incident_sends_no_alert(diagnosed: DiagnosedIncident, now: float) -> None:
    assert IncidentAlerts("lab").collect_due_alerts([diagnosed], now=now, wall=0.0) == []


def test_merged_incident_resolves_its_alert_once() -> None:
    alerts = IncidentAlerts("lab")
    first = build_diagnosed_incident(fault="partition")
    other = replace(build_diagnosed_incident(), incident=replace(first.incident, id="i2"))
    began, _ = alerts.collect_due_alerts([first, other], now=11.0, wall=0.0)

    # A merged incident disappears from the list.
    (ended,) = alerts.collect_due_alerts([other], now=12.0, wall=0.0)
    assert ended.key == began.key
    assert ended.phase == Phase.OVER
    assert ended.severity == "critical"
    assert (ended.title, ended.text) == ("ended: partition of tikv1", "Merged into another incident.")
    assert alerts.collect_due_alerts([other], now=13.0, wall=0.0) == []


def test_merged_incident_that_never_alerted_sends_nothing() -> None:
    alerts = IncidentAlerts("lab")
    poll_phases(alerts, build_diagnosed_incident(is_confirmed=False), now=11.0)

    assert alerts.collect_due_alerts([], now=14.0, wall=0.0) == []


def test_merged_incident_that_was_already_resolved_sends_nothing() -> None:
    alerts = IncidentAlerts("lab")
    poll_phases(alerts, build_diagnosed_incident(), now=13.0)
    poll_phases(alerts, build_diagnosed_incident(ended_at=12.0), now=13.0)

    assert alerts.collect_due_alerts([], now=14.0, wall=0.0) == []


@pytest.mark.parametrize("is_over", [False, True])
def test_alert_suggests_action_only_while_cause_is_active(is_over: bool) -> None:
    diagnosed = build_diagnosed_incident()
    diagnosed = replace(diagnosed, diagnosis=replace(diagnosed.diagnosis, is_over=is_over))
    (alert,) = IncidentAlerts("lab").collect_due_alerts([diagnosed], now=11.0, wall=0.0)
    assert ("Action: start it" in alert.text) is not is_over


def test_alert_names_the_injected_faults() -> None:
    (reported,) = IncidentAlerts("lab").collect_due_alerts(
        [build_diagnosed_incident()], now=11.0, wall=0.0, injected_faults=["kill on tikv1"]
    )
    assert "Currently injected faults: kill on tikv1." in reported.text


def test_an_alert_names_its_cluster() -> None:
    # The watch ID is PROJECT/START_TIME.
    (alert,) = IncidentAlerts("tikvlab/1790000000").collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=0.0)
    assert alert.title.startswith("tikvlab: kill of tikv1")


def alert_and_restart(home: Path) -> tuple[Alert, IncidentAlerts]:
    """Alert on an incident. Return the alert, and a new watch that uses the same state directory."""
    (home / "outbox").mkdir()
    original = IncidentAlerts("one", AlertRegister(home, "lab"))
    (alert,) = original.collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=time.time())
    return alert, IncidentAlerts("two", AlertRegister(home, "lab"))


def test_restarted_watch_continues_its_sent_alerts(tmp_path: Path) -> None:
    """If the watch is killed mid-incident, the on-call engineer still gets one incident, and it is resolved."""
    first_alert, restarted = alert_and_restart(tmp_path)
    assert restarted.collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=time.time()) == []

    (resolved,) = restarted.collect_due_alerts([build_diagnosed_incident(ended_at=20.0)], now=21.0, wall=time.time())
    assert (resolved.key, resolved.phase) == (first_alert.key, Phase.OVER)


def test_recurring_error_is_another_incident(tmp_path: Path) -> None:
    """A restarted watch continues an earlier alert only if the incident begins within 10s of its startup."""
    first_alert, restarted = alert_and_restart(tmp_path)
    assert restarted.collect_due_alerts([], now=-10.0, wall=time.time()) == []  # starts 20s before the incident

    (recurrence,) = restarted.collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=time.time())
    assert recurrence.phase == Phase.BEGAN
    assert recurrence.key != first_alert.key


def test_incident_that_ended_during_watch_downtime_is_resolved(tmp_path: Path) -> None:
    first_alert, restarted = alert_and_restart(tmp_path)
    assert restarted.collect_due_alerts([], now=100.0, wall=time.time(), is_observable=False) == []
    assert restarted.collect_due_alerts([], now=101.0, wall=time.time()) == []

    (resolved,) = restarted.collect_due_alerts([], now=132.0, wall=time.time())  # healthy for over 30s
    assert resolved.key == first_alert.key
    assert resolved.phase == Phase.OVER
    assert resolved.component == "tikv1"
    assert restarted.collect_due_alerts([], now=200.0, wall=time.time()) == []


def test_lasting_recurrence_alerts_again_and_flapping_does_not() -> None:
    alerts = IncidentAlerts("lab")
    phases = poll_phases(alerts, build_diagnosed_incident(), now=11.0)

    # The incident ends and returns every 4s.
    for now in range(20, 60, 8):
        phases += poll_phases(alerts, build_diagnosed_incident(ended_at=float(now)), now=now)
        phases += poll_phases(alerts, build_diagnosed_incident(), now=now + 4)
    assert phases == ["began", "over"]

    # Then it stays open for more than the 30s that a recurrence needs.
    phases = poll_phases(alerts, build_diagnosed_incident(), now=60)
    phases += poll_phases(alerts, build_diagnosed_incident(), now=95)
    assert phases == ["began"]


@pytest.mark.thorough
async def test_day_of_incidents_sends_few_messages(tmp_path: Path) -> None:
    """Simulate 60 incidents in a day, polled every 10s. Two thirds are transient or informational."""
    register = AlertRegister()
    alerts = IncidentAlerts("lab", register)
    arrived = list[Alert]()
    routes = [AlertRoute("ops", "x", per_hour=1000), AlertRoute("team", "x", severity="warning", per_hour=1000)]
    router = AlertRouter(routes, Outbox(tmp_path), lambda _, alert: arrived.append(alert), register)

    for number in range(60):
        opened = number * 1440.0  # 24h / 60
        severity = ("critical", "info", "warning")[number % 3]
        diagnosed = build_diagnosed_incident(severity, is_confirmed=number % 2 == 0)
        for age_s in range(0, 120, 10):
            ended_at = opened + 101 if age_s >= 100 else None
            incident = replace(diagnosed.incident, id=f"i{number}", opened=opened, ended=ended_at)
            current = replace(diagnosed, incident=incident)
            for alert in alerts.collect_due_alerts([current], now=opened + age_s, wall=time.time()):
                router.queue_alert(alert)
    while router.outbox.list_alerts("ops") + router.outbox.list_alerts("team"):
        await router.deliver_due()

    # Ten incidents of each severity are confirmed. Critical ones go to both routes and warnings only to the team,
    # each with a start and an end.
    assert len(arrived) == (10 * 2 + 10) * 2


@pytest.mark.parametrize(
    ("route", "hour", "is_sent"),
    [
        (AlertRoute("a", "x"), 12, True),
        (AlertRoute("a", "x", components=["pd*"]), 12, False),
        (AlertRoute("a", "x", components=["tikv?"]), 12, True),
        (AlertRoute("a", "x", kinds=["pause"]), 12, False),
        (AlertRoute("a", "x", severity="warning", quiet="22:00-07:00"), 23, True),
        (AlertRoute("a", "x", sources=["github"]), 12, False),
    ],
)
def test_route_takes_only_matching_alerts(route: AlertRoute, hour: int, is_sent: bool) -> None:
    """The alert is a critical incident, a kill of tikv1. Critical alerts ignore quiet hours."""
    assert should_send(route, build_alert(), datetime(2026, 1, 1, hour, tzinfo=UTC)) is is_sent


@pytest.mark.parametrize(("hour", "is_sent"), [(21, True), (22, False), (3, False), (7, True)])
def test_quiet_hours_suppress_non_urgent_alerts(hour: int, is_sent: bool) -> None:
    route = AlertRoute("a", "x", severity="warning", quiet="22:00-07:00")
    assert should_send(route, build_alert(severity="warning"), datetime(2026, 1, 1, hour, tzinfo=UTC)) is is_sent


def test_route_address_resolves_a_secret_reference(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("pagerduty:abc\n")
    assert resolve_address(AlertRoute("a", f"secret:{tmp_path}/key")) == "pagerduty:abc"
    assert resolve_address(AlertRoute("a", "env:PAGER"), {"PAGER": "json://x"}) == "json://x"


@pytest.mark.parametrize("address", ["env:NOWHERE", "secret:/nowhere", "vault:secret/data/x#key"])
def test_unresolvable_address_names_its_route(address: str) -> None:
    with pytest.raises(RouteError, match="route 'a'"):
        resolve_address(AlertRoute("a", address), {})


async def test_undelivered_alert_is_retried_even_by_another_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No alert is lost between detection and delivery."""
    monkeypatch.setattr(router_module, "MIN_PAUSE_S", 0.0)  # no retry backoff
    arrived: list[str] = []

    def refuse_alert(_: str, __: Alert) -> None:
        raise DeliveryError("nobody is there")

    routes = [AlertRoute("ops", "json://x")]
    first = AlertRouter(routes, Outbox(tmp_path), refuse_alert)
    first.queue_alert(build_alert())
    await first.deliver_due()

    assert first.errors_by_route == {"ops": "nobody is there"}

    second = AlertRouter(routes, Outbox(tmp_path), lambda _, alert: arrived.append(alert.phase.value))
    await second.deliver_due()
    await second.deliver_due()
    assert arrived == ["began"]
    assert second.errors_by_route == {"ops": ""}


async def test_two_watches_of_one_folder_send_no_duplicate(tmp_path: Path) -> None:
    outbox = Outbox(tmp_path)
    sent = list[Alert]()
    router = AlertRouter([AlertRoute("ops", "x")], outbox, lambda _, alert: sent.append(alert))
    router.queue_alert(build_alert())
    other_lock = Outbox(tmp_path).lock_route("ops")

    assert other_lock is not None
    with other_lock:
        await router.deliver_due()
        assert sent == []
    await router.deliver_due()
    assert len(sent) == 1


async def test_hung_route_does_not_block_other_routes(tmp_path: Path) -> None:
    unblock = threading.Event()
    arrived = threading.Semaphore(0)

    def send_alert(to: str, _: Alert) -> None:
        if to == "hangs":
            unblock.wait(60)
        else:
            arrived.release()

    router = AlertRouter([AlertRoute("a", "hangs"), AlertRoute("b", "well")], Outbox(tmp_path), send_alert)
    work = asyncio.create_task(router.run())
    for n in range(2):
        router.queue_alert(build_alert(key=f"s/{n}"))
        assert await asyncio.to_thread(arrived.acquire, timeout=30)
    unblock.set()
    work.cancel()


async def test_unwritable_disk_loses_no_alert(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sent = list[Alert]()
    router = AlertRouter([AlertRoute("ops", "x")], Outbox(tmp_path), lambda _, alert: sent.append(alert))

    def raise_disk_full(*_: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", raise_disk_full)
    router.queue_alert(build_alert())
    await router.deliver_due()
    await router.deliver_due()

    assert [alert.key for alert in sent] == ["s/i1"]


async def test_rate_limit_delays_and_merges_warnings_but_not_critical_alerts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    sent: list[tuple[str, str]] = []

    def create_router() -> AlertRouter:
        route = AlertRoute("ops", "x", severity="warning", per_hour=2)
        return AlertRouter([route], Outbox(tmp_path), lambda _, alert: sent.append((alert.key, alert.phase.value)))

    router = create_router()
    for key in "abcde":
        router.queue_alert(build_alert(severity="warning", key=key))
    await router.deliver_due()
    router.queue_alert(build_alert(key="quorum"))
    router.queue_alert(build_alert(Phase.CHANGED, key="c"))  # It becomes critical while it waits.
    for _ in range(3):
        router.queue_alert(build_alert(Phase.CHANGED, severity="warning", key="e"))
    for key in "ad":
        router.queue_alert(build_alert(Phase.OVER, severity="warning", key=key))
    await router.deliver_due()
    assert sent == [("a", "began"), ("b", "began"), ("quorum", "began"), ("c", "changed"), ("a", "over")]

    sent.clear()
    monkeypatch.setattr(router_module, "HOUR_S", -1.0)  # An hour passes after each alert.
    await create_router().deliver_due()  # The delayed alerts also survive a restart.
    assert sent == [("d", "began"), ("e", "began"), ("e", "changed"), ("d", "over")]


def test_critical_alert_outlasts_a_long_outage_and_a_full_outbox(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("console.extras.watch.alerts.outbox.MAX_ALERTS", 2)
    outbox = Outbox(tmp_path)
    outbox.add_alert("ops", replace(build_alert(key="quorum"), at=time.time() - 7 * 3600))
    for key in "abc":
        outbox.add_alert("ops", build_alert(severity="warning", key=key))
    assert [each.alert.key for each in outbox.list_alerts("ops")] == ["quorum", "c"]


async def test_expired_alert_is_dropped(tmp_path: Path) -> None:
    """Noncritical alerts expire after six hours. Unreadable outbox files are removed too."""
    outbox = Outbox(tmp_path)
    outbox.add_alert("ops", replace(build_alert(severity="warning"), at=time.time() - 7 * 3600))
    (tmp_path / "outbox" / "0-damaged.json").write_text("{")
    router = AlertRouter([AlertRoute("ops", "x")], outbox, lambda *_: pytest.fail("an expired alert was sent"))
    await router.deliver_due()

    assert not list((tmp_path / "outbox").glob("*.json"))


async def test_undelivered_critical_alert_is_tracked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router_module, "MIN_PAUSE_S", 0.0)  # no retry backoff
    refusing = {"a", "b"}

    def send_alert(to: str, _: Alert) -> None:
        if to in refusing:
            raise DeliveryError(f"{to} is closed")

    router = AlertRouter([AlertRoute("ann", "a"), AlertRoute("ben", "b")], Outbox(tmp_path), send_alert)
    router.queue_alert(build_alert())
    router.queue_alert(build_alert(key="s/i2"))
    router.queue_alert(build_alert(severity="warning", key="s/i3"))

    assert router.tracker.list_unsent() == (), "nothing was tried yet"

    # Both routes fail. Only the two critical alerts are tracked.
    await router.deliver_due()
    assert [str(alert) for alert in router.tracker.list_unsent()] == [
        "alert not sent for kill of tikv1: ann: a is closed; ben: b is closed"
    ] * 2

    # One of the two incidents ends.
    router.queue_alert(build_alert(Phase.OVER, key="s/i2"))
    assert len(router.tracker.list_unsent(ongoing=True)) == 1

    # The routes recover.
    refusing.clear()
    await router.deliver_due()
    assert router.tracker.list_unsent() == ()


@pytest.mark.parametrize(
    ("routes", "reasons"),
    [
        ([], ["no route is defined"]),
        ([AlertRoute("ops", "x", components=("pd*",))], ["ops filters it out"]),
        ([AlertRoute("lead", "x", unacknowledged=15), AlertRoute("ops", "x", kinds=("stop",))], []),
    ],
    ids=["no route", "filtered out", "an escalation route will send it later"],
)
def test_unrouted_critical_alert_is_tracked(routes: list[AlertRoute], reasons: list[str], tmp_path: Path) -> None:
    router = AlertRouter(routes, Outbox(tmp_path), lambda *_: None)
    router.queue_alert(build_alert())
    assert [alert.reason for alert in router.tracker.list_unsent()] == reasons
