"""Test which alerts are sent to whom, and that they arrive despite failing receivers and a killed process."""

from __future__ import annotations

import asyncio
import os
import threading
import time
from datetime import UTC, datetime
from pathlib import Path

import pytest

from console.diagnose.pipeline import DiagnosedIncident
from console.extras.watch.alerts import router as router_module
from console.extras.watch.alerts.alert import Alert, IncidentAlerts, Phase, RouteError, resolve_address, should_send
from console.extras.watch.alerts.delivery import DeliveryError
from console.extras.watch.alerts.outbox import Outbox
from console.extras.watch.alerts.register import AlertRegister
from console.extras.watch.alerts.router import AlertRouter
from console.model.diagnosis import Diagnosis
from console.model.incident import Finding, Incident, Vantage
from console.model.vocabulary import Symptom
from console.settings import AlertRoute
from console.util.structs import replace


def build_diagnosed_incident(
    severity: str = "critical", fault: str = "kill", ended_at: float | None = None, *, is_confirmed: bool = True
) -> DiagnosedIncident:
    """Return an incident on tikv1 that begins at 10s."""
    finding = Finding(Vantage.PROBE, Symptom.REFUSED, "tikv1", 10.0, 10.2, "refused")
    incident = Incident("i1", 10.0, 10.2, (finding,), ("tikv1",), ended=ended_at, is_confirmed=is_confirmed)
    diagnosis = Diagnosis(fault, "tikv1", 0.9, "tikv1 was killed.", (), "start it", severity=severity)
    return DiagnosedIncident(incident, diagnosis)


def build_alert(
    phase: Phase = Phase.BEGAN, severity: str = "critical", at: float | None = None, key: str = "s/i1"
) -> Alert:
    return Alert(key, phase, severity, "kill", "tikv1", "kill of tikv1", "text", time.time() if at is None else at)


def test_incident_alerts_once_for_its_start_change_and_end() -> None:
    alerts = IncidentAlerts("lab")
    steps = [  # incident, poll time, expected alert phases
        (build_diagnosed_incident(), 10.5, ["began"]),
        (build_diagnosed_incident(), 12.0, []),
        (build_diagnosed_incident(fault="partition"), 13.0, ["changed"]),
        (build_diagnosed_incident(fault="partition", ended_at=20.0), 21.0, ["over"]),
        (build_diagnosed_incident(fault="partition", ended_at=20.0), 22.0, []),
    ]
    assert [
        [a.phase.value for a in alerts.collect_due_alerts([diagnosed], now=now, wall=0.0)]
        for diagnosed, now, _ in steps
    ] == [s[2] for s in steps]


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
    (ended,) = alerts.collect_due_alerts([other], now=12.0, wall=0.0)
    assert (ended.key, ended.phase, ended.severity) == (began.key, Phase.OVER, "critical")
    assert (ended.title, ended.text) == ("ended: partition of tikv1", "Merged into another incident.")
    assert alerts.collect_due_alerts([other], now=13.0, wall=0.0) == []


def test_merged_incident_without_open_alert_sends_nothing() -> None:
    unsent, ended = IncidentAlerts("lab"), IncidentAlerts("lab")
    unsent.collect_due_alerts([build_diagnosed_incident(is_confirmed=False)], now=11.0, wall=0.0)
    for ended_at in (None, 12.0):
        ended.collect_due_alerts([build_diagnosed_incident(ended_at=ended_at)], now=13.0, wall=0.0)
    assert unsent.collect_due_alerts([], now=14.0, wall=0.0) == ended.collect_due_alerts([], now=14.0, wall=0.0) == []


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
    (alert,) = IncidentAlerts("tikvlab/1790000000").collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=0.0)
    assert alert.title.startswith("tikvlab: kill of tikv1")


def test_restarted_watch_continues_its_sent_alerts(tmp_path: Path) -> None:
    """If the watch is killed mid-incident, the on-call engineer still gets one incident, and it is resolved."""
    (tmp_path / "outbox").mkdir()
    (first,) = IncidentAlerts("one", AlertRegister(tmp_path, "lab")).collect_due_alerts(
        [build_diagnosed_incident()], now=11.0, wall=time.time()
    )
    second = IncidentAlerts("two", AlertRegister(tmp_path, "lab"))
    assert second.collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=time.time()) == []
    (resolved,) = second.collect_due_alerts([build_diagnosed_incident(ended_at=20.0)], now=21.0, wall=time.time())
    assert (resolved.key, resolved.phase) == (first.key, Phase.OVER)


def test_recurring_error_is_another_incident(tmp_path: Path) -> None:
    (tmp_path / "outbox").mkdir()
    (first,) = IncidentAlerts("one", AlertRegister(tmp_path, "lab")).collect_due_alerts(
        [build_diagnosed_incident()], now=11.0, wall=time.time()
    )
    second = IncidentAlerts("two", AlertRegister(tmp_path, "lab"))
    assert second.collect_due_alerts([], now=-10.0, wall=time.time()) == []  # starts 20s before the incident
    (recurrence,) = second.collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=time.time())
    assert (recurrence.phase, recurrence.key == first.key) == (Phase.BEGAN, False)


def test_incident_that_ended_during_watch_downtime_is_resolved(tmp_path: Path) -> None:
    (tmp_path / "outbox").mkdir()
    (first,) = IncidentAlerts("one", AlertRegister(tmp_path, "lab")).collect_due_alerts(
        [build_diagnosed_incident()], now=11.0, wall=time.time()
    )
    second = IncidentAlerts("two", AlertRegister(tmp_path, "lab"))
    assert second.collect_due_alerts([], now=100.0, wall=time.time(), is_observable=False) == []
    assert second.collect_due_alerts([], now=101.0, wall=time.time()) == []
    (resolved,) = second.collect_due_alerts([], now=132.0, wall=time.time())  # healthy for over 30s
    assert (resolved.key, resolved.phase, resolved.component) == (first.key, Phase.OVER, "tikv1")
    assert second.collect_due_alerts([], now=200.0, wall=time.time()) == []


def test_lasting_recurrence_alerts_again_and_flapping_does_not() -> None:
    alerts = IncidentAlerts("lab")
    reported = [a.phase.value for a in alerts.collect_due_alerts([build_diagnosed_incident()], now=11.0, wall=0.0)]
    for now in range(20, 60, 4):  # the incident ends and returns at every other poll
        ended_at = float(now) if now % 8 else None
        reported += [
            a.phase.value
            for a in alerts.collect_due_alerts([build_diagnosed_incident(ended_at=ended_at)], now=now, wall=0.0)
        ]
    assert reported == ["began", "over"]
    assert [
        a.phase.value
        for n in (60, 95)
        for a in alerts.collect_due_alerts([build_diagnosed_incident()], now=n, wall=0.0)
    ] == ["began"]


@pytest.mark.thorough
async def test_day_of_incidents_sends_few_messages(tmp_path: Path) -> None:
    """Simulate 60 incidents in a day, polled every 10s. Two thirds are transient or informational."""
    register = AlertRegister()
    alerts = IncidentAlerts("lab", register)
    arrived = list[Alert]()
    routes = [AlertRoute("ops", "x", per_hour=1000), AlertRoute("team", "x", severity="warning", per_hour=1000)]
    router = AlertRouter(routes, Outbox(tmp_path), lambda _, a: arrived.append(a), register)
    for n in range(60):  # one incident every 1,440s
        severity = ("critical", "info", "warning")[n % 3]
        for poll in range(12):
            ended_at = 1.0 + n * 1440 + 100 if poll > 9 else None
            diagnosed = build_diagnosed_incident(severity, is_confirmed=n % 2 == 0)
            incident = replace(diagnosed.incident, id=f"i{n}", opened=n * 1440.0, ended=ended_at)
            for alert in alerts.collect_due_alerts(
                [replace(diagnosed, incident=incident)], now=n * 1440 + poll * 10.0, wall=time.time()
            ):
                router.queue_alert(alert)
    while router.outbox.list_alerts("ops") + router.outbox.list_alerts("team"):
        await router.deliver_due()
    # Ten critical incidents go to both routes, ten warnings to the team: a beginning and an end each.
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
    assert should_send(route, build_alert(), datetime(2026, 1, 1, hour, tzinfo=UTC)) is is_sent


def test_quiet_hours_suppress_non_urgent_alerts() -> None:
    route = AlertRoute("a", "x", severity="warning", quiet="22:00-07:00")
    reported = [
        should_send(route, build_alert(severity="warning"), datetime(2026, 1, 1, h, tzinfo=UTC)) for h in (21, 22, 3, 7)
    ]
    assert reported == [True, False, False, True]


def test_route_address_resolves_a_secret_reference(tmp_path: Path) -> None:
    (tmp_path / "key").write_text("pagerduty:abc\n")
    assert resolve_address(AlertRoute("a", f"secret:{tmp_path}/key")) == "pagerduty:abc"
    assert resolve_address(AlertRoute("a", "env:PAGER"), {"PAGER": "json://x"}) == "json://x"
    for to in ("env:NOWHERE", "secret:/nowhere", "vault:secret/data/x#key"):
        with pytest.raises(RouteError, match="route 'a'"):
            resolve_address(AlertRoute("a", to), {})


async def test_undelivered_alert_is_retried_even_by_another_process(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """No alert is lost between detection and delivery."""
    monkeypatch.setattr(router_module, "MIN_PAUSE_S", 0.0)
    arrived: list[str] = []

    def refuse_alert(_: str, __: Alert) -> None:
        raise DeliveryError("nobody is there")

    routes = [AlertRoute("ops", "json://x")]
    first = AlertRouter(routes, Outbox(tmp_path), refuse_alert)
    first.queue_alert(build_alert())
    await first.deliver_due()
    assert first.errors_by_route == {"ops": "nobody is there"}
    second = AlertRouter(routes, Outbox(tmp_path), lambda _, a: arrived.append(a.phase.value))
    await second.deliver_due()
    await second.deliver_due()
    assert arrived == ["began"]
    assert second.errors_by_route == {"ops": ""}


async def test_two_watches_of_one_folder_send_no_duplicate(tmp_path: Path) -> None:
    outbox = Outbox(tmp_path)
    sent = list[Alert]()
    router = AlertRouter([AlertRoute("ops", "x")], outbox, lambda _, a: sent.append(a))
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
    router = AlertRouter([AlertRoute("ops", "x")], Outbox(tmp_path), lambda _, a: sent.append(a))

    def raise_disk_full(*_: object) -> None:
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", raise_disk_full)
    router.queue_alert(build_alert())
    await router.deliver_due()
    await router.deliver_due()
    assert [a.key for a in sent] == ["s/i1"]


async def test_flood_is_throttled_and_reported_and_every_end_is_sent(tmp_path: Path) -> None:
    sent: list[Alert] = []
    router = AlertRouter([AlertRoute("ops", "x", per_hour=2)], Outbox(tmp_path), lambda _, a: sent.append(a))
    for n in range(5):
        router.queue_alert(build_alert(key=f"s/{n}"))
    for n in range(5):
        router.queue_alert(build_alert(Phase.OVER, key=f"s/{n}"))
    for _ in range(6):
        await router.deliver_due()
    assert [(a.key, a.phase.value) for a in sent] == [
        ("s/0", "began"), ("s/1", "began"), ("s/0", "over"), ("s/1", "over"),
    ]  # fmt: skip
    assert "3 earlier alerts were not sent" in sent[2].text


async def test_expired_alert_is_dropped(tmp_path: Path) -> None:
    outbox = Outbox(tmp_path)
    outbox.add_alert("ops", replace(build_alert(), at=time.time() - 7 * 3600))
    (tmp_path / "outbox" / "0-damaged.json").write_text("{")
    router = AlertRouter([AlertRoute("ops", "x")], outbox, lambda _, __: pytest.fail("it is old"))
    await router.deliver_due()
    assert not list((tmp_path / "outbox").glob("*.json"))


async def test_undelivered_critical_alert_is_tracked(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(router_module, "MIN_PAUSE_S", 0.0)
    refusing = {"a", "b"}

    def send_alert(to: str, _: Alert) -> None:
        if to in refusing:
            raise DeliveryError(f"{to} is closed")

    router = AlertRouter([AlertRoute("ann", "a"), AlertRoute("ben", "b")], Outbox(tmp_path), send_alert)
    router.queue_alert(build_alert())
    router.queue_alert(build_alert(key="s/i2"))
    router.queue_alert(build_alert(severity="warning", key="s/i3"))
    assert router.tracker.list_unsent() == (), "nothing was tried yet"
    await router.deliver_due()
    assert [str(a) for a in router.tracker.list_unsent()] == [
        "alert not sent for kill of tikv1: ann: a is closed; ben: b is closed"
    ] * 2
    router.queue_alert(build_alert(Phase.OVER, key="s/i2"))
    assert len(router.tracker.list_unsent(ongoing=True)) == 1
    refusing.clear()
    await router.deliver_due()
    assert router.tracker.list_unsent() == ()


@pytest.mark.parametrize(
    ("routes", "reason"),
    [
        ([], "no route is defined"),
        ([AlertRoute("ops", "x", components=("pd*",))], "ops filters it out"),
        ([AlertRoute("ops", "x", per_hour=0)], "ops reached its limit of 0 messages per hour"),
        ([AlertRoute("lead", "x", unacknowledged=15), AlertRoute("ops", "x", kinds=("stop",))], ""),
    ],
    ids=["none", "another component", "too many", "later, if nobody acknowledges it"],
)
def test_unrouted_critical_alert_is_tracked(routes: list[AlertRoute], reason: str, tmp_path: Path) -> None:
    router = AlertRouter(routes, Outbox(tmp_path), lambda *_: None)
    router.queue_alert(build_alert())
    assert [a.reason for a in router.tracker.list_unsent()] == ([reason] if reason else [])
