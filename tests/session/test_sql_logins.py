"""Test when monitoring logs in and runs queries. It must not lock an account, or add load to a struggling server."""

import asyncio
import json
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from unittest.mock import AsyncMock

import pymysql
import pytest

from console.cli.main import run
from console.model.sql.app_traffic import AppRound
from console.model.sql.sql_evidence import InspectionTopic, SqlRates
from console.session.simulation.sql_evaluation import run_sql_outage, score_sql_outage
from console.session.sql_schedule import InspectionSchedule, LoginSchedule, choose_topics
from console.sim.evaluate.sql_outages import SQL_OUTAGES, SqlOutage
from console.sim.physics.sql.layer import BALANCER_HOST
from console.sim.server import SimServer
from console.tidb import sql_identity, sql_inspection
from console.tidb.sql_access import SqlAccess
from console.util.secrets import SQL_PASSWORD_VARIABLE, SQL_USER_VARIABLE
from console.util.virtual_time import run_in_virtual_time
from tests.support.mariadb import MariaDb, run_mariadb

PROBE_TIMES = [1.5 * index for index in range(120)]


def build_rates(in_flight: float = 0, connections: float = 8, **rates: float) -> SqlRates:
    return SqlRates(0.0, {"sql_n": 100} | rates, in_flight, in_flight, connections, without_timestamps=())


def list_login_times(get_rates=lambda _: build_rates(), *, has_failed: bool = False) -> list[float]:
    schedule = LoginSchedule()
    times = []
    for now in PROBE_TIMES:
        if schedule.is_due(now, get_rates(now)):
            schedule.note_login(now, get_rates(now), has_failed=has_failed, has_problem=False)
            times.append(now)
    return times


def test_healthy_endpoint_gets_one_login_per_minute() -> None:
    assert list_login_times() == [0, 60, 120]


def test_more_connections_or_less_traffic_call_for_a_login() -> None:
    assert list_login_times(lambda now: build_rates(connections=9 if now >= 30 else 8)) == [0, 30, 90, 150]
    assert list_login_times(lambda now: build_rates(sql_n=10 if now >= 30 else 100)) == [0, 30, 90, 150]


def test_failed_logins_back_off() -> None:
    assert list_login_times(has_failed=True)[:7] == [0, 1.5, 3, 6, 12, 24, 36]


def test_inspections_of_one_incident_back_off() -> None:
    schedule = InspectionSchedule()
    topics = frozenset({InspectionTopic.DDL})
    times = []
    for now in range(200):
        if schedule.is_due(now, "i1", topics):
            schedule.note_inspection(now, "i1", topics)
            times.append(now)

    assert times == [0, 10, 30, 70, 130, 190]
    assert schedule.is_due(195, "i2", topics)
    assert schedule.is_due(195, "i1", frozenset({InspectionTopic.LOCKS}))


@pytest.mark.parametrize(
    ("rates", "topics"),
    [
        pytest.param(None, set(), id="no metrics"),
        pytest.param(build_rates(), set(), id="nothing waits or fails"),
        pytest.param(build_rates(sql_errors=5), {"DDL jobs"}, id="errors"),
        pytest.param(build_rates(in_flight=8), {"statements", "DDL jobs"}, id="slow statements"),
        pytest.param(build_rates(in_flight=8, sql_lock_waits=8), {"statements", "DDL jobs", "locks"}, id="lock waits"),
    ],
)
def test_metrics_choose_the_queries(rates: SqlRates | None, topics: set[str]) -> None:
    assert choose_topics(rates, AppRound()) == topics


@pytest.mark.thorough
def test_frozen_proxy_causes_no_queries_and_few_logins(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    logins = []
    connect = SqlAccess._connect
    monkeypatch.setattr(SqlAccess, "_connect", lambda *args: logins.append(args) or connect(*args))
    monkeypatch.setattr(sql_inspection, "_query", query := AsyncMock(return_value=[]))

    session, _ = run_in_virtual_time(run_sql_outage("frozen proxy", seed=1, home=tmp_path))

    assert [each.diagnosis.fault for each in session.diagnosed] == ["endpoint-down"]
    hosts = Counter(session.host.partition(":")[0] for _, session, _ in logins)
    assert 1 <= hosts.pop(BALANCER_HOST) <= 4  # at startup, and while the client's connections appear
    assert list(hosts.values()) == [1, 1]  # to count the apps on each server
    query.assert_not_called()


@pytest.mark.longest
def test_missing_registration_does_not_stop_the_probes(monkeypatch: pytest.MonkeyPatch) -> None:
    async def begin(client) -> None:
        with monkeypatch.context() as patch:
            patch.setattr(sql_identity, "_is_registered", AsyncMock(return_value=False))
            client.world.sql.shared.is_read_only = True
            await asyncio.sleep(12)
            client.world.sql.shared.is_read_only = False
        await asyncio.sleep(30)
        client.world.sql.balancer.is_frozen = True

    monkeypatch.setitem(SQL_OUTAGES, "case", SqlOutage(begin))
    assert score_sql_outage("case", seed=1)["diagnosis"].endswith(", endpoint-down on proxy")


@pytest.mark.longest
def test_proxy_that_greets_but_has_no_backend_is_blamed(monkeypatch: pytest.MonkeyPatch) -> None:
    """TiProxy sends its own greeting, looks for a backend for 15s, and then fails with error 1105."""
    open_connection = SqlAccess._open_connection

    async def open_through_tiproxy(access, host, port):
        if host == BALANCER_HOST:
            await asyncio.sleep(15)
            raise pymysql.OperationalError(1105, "no backend")
        return await open_connection(access, host, port)

    async def begin(client) -> None:
        client.is_idle = True
        monkeypatch.setattr(SqlAccess, "_open_connection", open_through_tiproxy)

    monkeypatch.setitem(SQL_OUTAGES, "case", SqlOutage(begin))
    assert score_sql_outage("case", seed=1)["diagnosis"] == "endpoint-down on proxy"


@pytest.fixture
def database() -> Iterator[MariaDb]:
    """A server that blocks an account after three wrong passwords."""
    with run_mariadb() as server:
        server.run("CREATE USER app@'127.0.0.1' IDENTIFIED BY 'right-password'", "SET GLOBAL max_password_errors = 3")
        yield server


@pytest.mark.longest
def test_repeated_status_leaves_the_account_usable(database: MariaDb, monkeypatch, capsys) -> None:
    def count_denied() -> int:
        return int(database.run("SHOW GLOBAL STATUS LIKE 'Access_denied_errors'")[0][1])

    def read_notes(*options: str) -> str:
        run(["status", "--json", "--pd", server.addresses.pd["pd0"], "--sql", database.address, *options])
        return " ".join(json.loads(capsys.readouterr().out)["notes"])

    monkeypatch.setenv(SQL_USER_VARIABLE, "app")
    with SimServer(seed=1, warmup=30.0) as server:
        assert "no SQL password was given" in read_notes()
        assert count_denied() == 0

        monkeypatch.setenv(SQL_PASSWORD_VARIABLE, "")  # An explicitly empty password is tried, but only once.
        assert "was rejected" in read_notes()
        assert "--retry-login" in read_notes()
        assert count_denied() == 1

        assert "was rejected" in read_notes("--retry-login")
        assert count_denied() == 2

        monkeypatch.setenv(SQL_PASSWORD_VARIABLE, "right-password")
        assert read_notes() == ""

    pymysql.connect(host="127.0.0.1", port=database.port, user="app", password="right-password").close()
