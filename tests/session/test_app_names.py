"""Test that every surface names the app that is down. A simulated session runs with two small synthetic apps."""

import asyncio
import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any
from unittest import mock

import msgspec
import pytest

from console.cli.commands.status import _print_status, to_data
from console.cli.observation import wait_for_sql_verdict, wait_until_observed
from console.extras.watch.alerts.alert import Alert, IncidentAlerts
from console.model.fault import InjectionRequest
from console.model.incidents.ticket import Ticket
from console.model.observation import Observation
from console.model.sql.app_traffic import AppCounts
from console.model.sql.sql_evidence import (
    INSPECTION_KIND,
    SQL_MONITOR,
    DdlJob,
    OpenTransaction,
    RunningStatements,
    SqlInspection,
)
from console.model.view import View
from console.monitor.diagnose.llm.bundle import build_bundle
from console.monitor.impact.cluster_status import Impact, build_cluster_status
from console.monitor.observe.record import read_record
from console.session.live import Session
from console.session.replay.json_report import build_report
from console.session.sql_monitor import SqlMonitor
from console.storage import tickets
from console.ui.closing_card import ClosingCard
from console.ui.panes.timer import DetectionTimer
from console.util.structs import replace
from console.util.virtual_time import run_in_virtual_time
from tests.support.sql_apps import DENIED, SERVED, open_with_apps
from tests.ui.driving import open_app

WAITING = AppCounts(waiting=1, waited_s=1.0)
SIZES = [(80, 24), (160, 48)]


@dataclass
class Outage:
    """What the console showed during and after 30s in which one app was down."""

    during: View
    after: View
    bundle: str
    ticket: Ticket
    entries: list[str]
    alerts: list[Alert]
    recording: Path


def run_outage(
    home: Path, name: str, prepare: Callable[[Session], None] = lambda _: None, counts: AppCounts = DENIED
) -> Outage:
    async def run() -> Outage:
        apps = {name: SERVED, "billing": SERVED}
        watch = IncidentAlerts("lab/1")
        alerts = []

        async def wait(seconds: int) -> View:
            for _ in range(seconds):
                await asyncio.sleep(1)
                alerts.extend(watch.collect_due_alerts(session.diagnosed, session.now(), 0.0))
            return session.view()

        async with open_with_apps(home, apps) as session:
            await wait(10)
            prepare(session)
            await wait(20)
            apps[name] = counts
            during = await wait(30)
            (diagnosed,) = session.diagnosed
            bundle = build_bundle(diagnosed.incident, session.cluster, impact=diagnosed.impact).text
            apps[name] = SERVED
            after = await wait(30)
            (ticket,) = await tickets.list_tickets(session.db)
            texts = [each.text for each in await tickets.list_entries(session.db, ticket.id)]
            return Outage(during, after, bundle, ticket, texts, alerts, session.resources.recording.path)

    return run_in_virtual_time(run())


@pytest.fixture(scope="module")
def outage(tmp_path_factory: pytest.TempPathFactory) -> Outage:
    return run_outage(tmp_path_factory.mktemp("home"), "mailer")


def read_screen(view: View, size: tuple[int, int]) -> tuple[str, str]:
    """Return the text of the dashboard, and of its Detection and impact pane."""

    async def read() -> tuple[str, str]:
        async with open_app(view=view, size=size) as driver:
            return driver.screen_text, driver.read_text(DetectionTimer)

    return asyncio.run(read())


@pytest.mark.thorough
@pytest.mark.parametrize("size", SIZES)
def test_dashboard_names_the_app_and_its_downtime(outage: Outage, size: tuple[int, int]) -> None:
    screen, timer = read_screen(outage.during, size)
    assert "MAILER DOWN" in screen
    assert "clients: mailer down for 30s" in screen
    assert "mailer down" in timer
    assert "client impact" not in timer


def test_timeline_has_the_start_and_length_of_the_outage(outage: Outage) -> None:
    assert [each.text for each in outage.after.timeline if each.t > 10] == [
        "mailer down",
        "no statement of mailer succeeds",
        "diagnosed: sql-errors on tidb",
        "mailer back after 30s of downtime",
        "cluster is healthy",
    ]


def test_ticket_alerts_summary_and_model_name_the_app(outage: Outage) -> None:
    assert outage.ticket.subject == outage.ticket.place == "mailer"
    assert outage.entries[-1] == "recovered after 30.0s, mailer stalled 30s, 38 errors"
    assert [each.title for each in outage.alerts] == [
        "lab: mailer down, sql-errors of tidb (90%)",
        "lab: ended: mailer down, sql-errors of tidb (90%)",
    ]
    assert [row.clients for row in ClosingCard(outage.after).build_result().rows] == ["mailer stalled 30s, 38 errors"]
    assert "] mailer stalled" in outage.bundle
    assert "billing and shop are unaffected" in outage.bundle


@pytest.mark.longest
def test_blocked_app_is_critical_in_every_view(tmp_path: Path) -> None:
    blocked = run_outage(tmp_path, "mailer", counts=WAITING)
    status = build_cluster_status(blocked.during)
    assert (status.state.impact, status.state.effect) == (Impact.STALLED, "mailer down")
    assert [cause.diagnosis.severity for cause in status.causes] == ["critical"]
    assert blocked.ticket.severity == blocked.alerts[0].severity == "critical"


@pytest.mark.thorough
def test_replay_reports_each_app(outage: Outage) -> None:
    report = build_report(read_record(outage.recording))
    (incident,) = report["incidents"]
    assert incident["stalled_s"] == incident["apps"]["mailer"]["stalled_s"] == pytest.approx(30, abs=1)
    assert incident["apps"]["billing"] == {"stalled_s": 0.0, "periods": []}
    assert {each["type"] for each in report["apps"]["mailer"]["periods"]} == {"stalled", "failing"}


def test_status_lists_the_apps(outage: Outage, capsys: pytest.CaptureFixture[str]) -> None:
    apps = to_data(outage.during)["apps"]
    assert {name: app["state"] for name, app in apps.items()} == {
        "billing": "served",
        "mailer": "down",
        "shop": "served",
    }
    assert list(apps["mailer"]["errors_by_code"]) == ["1142"]
    _print_status(outage.during)
    assert "mailer   down for 30s" in capsys.readouterr().out

    stale = replace(outage.during, cluster=replace(outage.during.cluster, t=outage.during.now + 10))
    assert to_data(stale)["apps"]["shop"] == {
        "state": "not measured",
        "down_s": None,
        "qps": None,
        "errors_by_code": None,
    }


def observe_status(home: Path, apps: dict[str, AppCounts], problem: str = "") -> tuple[dict[str, Any], float]:
    """Return what `status --json` prints, and how long it took."""

    async def run() -> tuple[dict[str, Any], float]:
        async with open_with_apps(home, apps, problem) as session:
            await wait_until_observed(session)
            await wait_for_sql_verdict(session, 12.0)
            return to_data(session.view()), session.now()

    return run_in_virtual_time(run())


@pytest.mark.thorough
def test_status_waits_for_the_first_count_only(tmp_path: Path) -> None:
    data, seconds = observe_status(tmp_path, {"mailer": SERVED})
    assert (data["level"], data["apps"]["mailer"]["state"]) == ("GREEN", "served")
    assert seconds < 5  # The simulated session starts at 2s.


@pytest.mark.thorough
def test_status_waits_until_a_failing_app_is_decided(tmp_path: Path) -> None:
    data, _ = observe_status(tmp_path, {"mailer": DENIED})
    assert (data["level"], data["apps"]["mailer"]["state"]) == ("ORANGE", "down")
    assert data["incidents"][0]["narrative"].startswith("mailer is down")


@pytest.mark.thorough
def test_status_notes_why_apps_are_not_measured(tmp_path: Path) -> None:
    data, seconds = observe_status(tmp_path, {}, "the statement summary is disabled")
    assert data["notes"] == ["apps are not measured: the statement summary is disabled"]
    assert "apps" not in data
    assert seconds < 4


@pytest.mark.thorough
def test_status_does_not_wait_without_a_login(tmp_path: Path) -> None:
    with mock.patch.object(SqlMonitor, "_may_log_in", mock.AsyncMock(return_value=False)):
        data, seconds = observe_status(tmp_path, {})
    assert "apps" not in data
    assert seconds < 4


@pytest.mark.longest
def test_injected_fault_shows_each_stalled_app(tmp_path: Path) -> None:
    async def run() -> View:
        apps = {"mailer": SERVED, "billing": SERVED}
        async with open_with_apps(tmp_path, apps) as session:
            await asyncio.sleep(30)
            await session.operations.inject(InjectionRequest("pause", "tikv0"))
            apps["mailer"] = WAITING
            await asyncio.sleep(21)
            apps["mailer"] = SERVED
            await asyncio.sleep(10)
            return session.view()

    view = run_in_virtual_time(run())
    for size in [*SIZES, (120, 36)]:
        _, timer = read_screen(view, size)
        assert re.search(r"mailer down \d+s|to detect .* mailer down", timer)
        assert size == (80, 24) or re.search(r"shop \w+ \d+s", timer)
        assert "billing" not in timer


@pytest.mark.longest
def test_second_app_sends_another_alert(tmp_path: Path) -> None:
    async def run() -> list[str]:
        apps = {"mailer": SERVED, "billing": SERVED}
        watch = IncidentAlerts("lab/1")
        titles = []
        async with open_with_apps(tmp_path, apps) as session:
            for second in range(80):
                apps |= {30: {"mailer": DENIED}, 50: {"billing": DENIED}}.get(second, {})
                await asyncio.sleep(1)
                titles += [each.title for each in watch.collect_due_alerts(session.diagnosed, session.now(), 0.0)]
        return [title.partition(",")[0] for title in titles]

    assert run_in_virtual_time(run()) == ["lab: mailer down", "lab: now billing and mailer down"]


@pytest.mark.thorough
def test_demo_hides_users_and_databases(tmp_path: Path) -> None:
    inspection = SqlInspection(
        transactions=(OpenTransaction("7", "alice", 30, "Idle", 1, "payroll.orders"),),
        statements=(RunningStatements("update `payroll` . `orders` join `mailer` on `payro", "mailer", 1, 3),),
        ddl_jobs=(DdlJob("create schema", "payroll", "done", 5),),
    )
    masked = []

    def present(session: Session) -> None:
        assert "mailer" in session.cluster.apps.loads
        session.set_demo(mock.Mock())
        session.feed(Observation(session.now(), SQL_MONITOR, INSPECTION_KIND, msgspec.to_builtins(inspection)))
        masked.append(session.cluster.sql.inspection)

    outage = run_outage(tmp_path, "mailer", present)
    assert masked[0].transactions[0].table == "hidden.orders"
    assert re.search(r"APP\d DOWN", read_screen(outage.during, SIZES[0])[0])
    assert not re.findall("mailer|billing|shop|alice|payro", repr((masked, outage.during, outage.after, outage.bundle)))


@pytest.mark.thorough
@pytest.mark.parametrize(
    "name", ["[bold]x[/]", "界" * 64, "a. b", "<b>{0}</b>"], ids=["markup", "wide", "period", "tag"]
)
def test_names_stay_text(tmp_path: Path, name: str) -> None:
    outage = run_outage(tmp_path, name)
    (diagnosis,) = outage.during.verdicts.values()
    assert diagnosis.headline.startswith(f"{name} is down")
    assert f"no statement of {name} succeeds" in [each.text for each in outage.after.timeline]
    assert "<b>" not in outage.bundle
    for size in SIZES:
        screen, timer = read_screen(outage.during, size)
        assert " DOWN " in screen.splitlines()[0]
        subject = "worst app" if len(name) > 20 else name  # A name that does not fit is replaced, and never cut.
        assert re.search(f"{re.escape(subject[:5])}.* down", timer)
