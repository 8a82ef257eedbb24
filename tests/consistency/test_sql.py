"""The check through SQL. SQLite stands in for TiDB, with one transaction at a time."""

from __future__ import annotations

import asyncio
import json
import re
import sqlite3
from collections.abc import Callable
from pathlib import Path
from typing import Any

import aiomysql
import pytest

from console.consistency.config import build_config
from console.consistency.consent import preview_check
from console.consistency.history import History
from console.consistency.history_text import HistoryError
from console.consistency.sql_client import SqlClient
from console.demo.tape.virtual_session import SETTLE_S, LoopClock, run_in_virtual_time
from console.demo.tape.world_lab import WorldLab
from console.demo.tape.world_recorder import WorldRecorder
from console.model.component import Role
from console.model.consistency import CheckRequest, CheckState, Model, OperationOutcome, Verdict
from console.model.platform import PlatformError
from console.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.settings import Settings, SqlSettings
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from console.storage import Database
from console.tikv.cluster_identity import ClusterIdentity
from console.util.structs import replace

from .test_recorder import keep_advancing

TIDB = InstanceFacts(
    "1", "tidb0", "tidb0", Role.TIDB, "lab", labels={ALLOW_LABEL: "true"}, own_addresses=("127.0.0.1",)
)
REWRITES = (
    (r"^CREATE DATABASE (\w+)", r"ATTACH ':memory:' AS \1"),
    (r"^DROP DATABASE IF EXISTS", "DETACH"),
    (r"^(SPLIT|SHOW) .*", "SELECT 1 WHERE 0"),
    (r" (CLUSTERED|PESSIMISTIC|FOR UPDATE)", ""),
    (r"VARBINARY", "TEXT"),
    (r"ON DUPLICATE KEY .*", "ON CONFLICT DO UPDATE SET v = excluded.v"),
    (r"%s", "?"),
)


class SqlStandIn:
    """`intercept` may change a statement, or raise."""

    def __init__(self) -> None:
        self.data, self.lock = sqlite3.connect(":memory:", isolation_level=None), asyncio.Lock()
        self.data.text_factory = bytes
        self.intercept: Callable[[str], str] = str
        self.logins: list[tuple[str, str]] = []

    async def connect(self, **given: Any) -> StandInConnection:
        self.logins.append((given["user"], given["password"].encode("latin-1").decode()))
        assert "REPEATABLE-READ" in given["init_command"]
        return StandInConnection(self)


class StandInConnection:
    def __init__(self, server: SqlStandIn) -> None:
        self._server, self._holds, self._rows = server, False, list[Any]()

    async def cursor(self) -> StandInConnection:
        return self

    async def execute(self, statement: str, values: Any) -> None:
        statement = self._server.intercept(statement)
        for pattern, replacement in REWRITES:
            statement = re.sub(pattern, replacement, statement)
        self._holds = self._holds or await self._server.lock.acquire()
        await asyncio.sleep(0.001)
        self._rows = self._server.data.execute(statement, values or ()).fetchall()
        if not self._server.data.in_transaction:
            self.close()

    async def fetchall(self) -> list[Any]:
        return self._rows

    def close(self) -> None:
        if self._holds:
            self._holds = False
            self._server.data.rollback()
            self._server.lock.release()


@pytest.fixture
def server(monkeypatch: pytest.MonkeyPatch) -> Any:
    stand_in, list_others = SqlStandIn(), WorldLab.list_reachable

    async def list_reachable(lab: WorldLab) -> list[InstanceFacts]:
        return [*await list_others(lab), TIDB]

    monkeypatch.setattr(aiomysql, "connect", stand_in.connect)
    monkeypatch.setattr(WorldLab, "list_reachable", list_reachable)
    yield stand_in
    stand_in.data.close()


def build_lab() -> WorldLab:
    world = World(ClusterSpec())
    world.advance(SETTLE_S)
    return WorldLab(world, LoopClock(world.spec.epoch))


def build_client(settings: SqlSettings) -> SqlClient:
    lab = build_lab()
    return SqlClient(lab, "a", settings, ClusterIdentity(lab.pd, ""))


def test_no_statement_goes_to_the_tidb_of_another_cluster(server: SqlStandIn) -> None:
    async def play() -> None:
        lab = build_lab()
        ticking = asyncio.create_task(keep_advancing(lab))
        cluster = ClusterIdentity(lab.pd, "7")
        server.intercept = pytest.fail
        result = await SqlClient(lab, "a", SqlSettings(), cluster).put(b"k", b"v")
        assert (result.outcome, cluster.is_gone) == (OperationOutcome.NOT_DONE, True)
        ticking.cancel()

    run_in_virtual_time(play())


def run_check(folder: Path, server: SqlStandIn) -> CheckState:
    async def play() -> CheckState:
        lab, db = build_lab(), Database.open_in_memory(folder)
        order = replace(build_config(lab, db.path, Settings(), "run-1", 3), through_sql=True)
        running = WorldRecorder(lab, db, order)
        ticking = asyncio.create_task(keep_advancing(lab))
        states = running.follow_states()
        while (await anext(states)).analysis.checked < 300:
            continue
        assert [row["parts"] for row in await db.fetch_rows("SELECT parts FROM check_keys")] == [0]
        running.stop()
        last = [state async for state in states][-1]
        assert not await db.fetch_rows("SELECT 1 FROM check_keys")
        ticking.cancel()
        await db.close()
        assert (last.error, lab.world.raw.committed) == ("", {})
        assert len(server.data.execute("PRAGMA database_list").fetchall()) == 1
        return last

    return run_in_virtual_time(play())


def test_correct_database_passes_with_three_histories_and_is_dropped(server: SqlStandIn, tmp_path: Path) -> None:
    state = run_check(tmp_path, server)
    verdicts = [History(next(tmp_path.rglob(f"{model}.jsonl")), model).evaluate().verdict for model in Model]
    assert [state.analysis.verdict, *verdicts] == [Verdict.VALID] * 4


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("statement", "planted", "reason"),
    [
        ("SET balance = %s", "SET balance = 1 + %s", "read a total of 500 in 5 accounts"),
        ("COMMIT", "ROLLBACK", "acknowledged"),
    ],
)
def test_a_planted_bug_is_found(server: SqlStandIn, tmp_path: Path, statement: str, planted: str, reason: str) -> None:
    server.intercept = lambda given: given.replace(statement, planted)
    analysis = run_check(tmp_path, server).analysis
    assert analysis.verdict is Verdict.VIOLATED
    assert reason in analysis.reason


@pytest.mark.parametrize(
    ("failing", "error", "outcome"),
    [
        ("INSERT", aiomysql.OperationalError(2013, "Lost connection"), OperationOutcome.NOT_DONE),
        ("COMMIT", aiomysql.OperationalError(9007, "Write conflict"), OperationOutcome.NOT_DONE),
        ("COMMIT", aiomysql.OperationalError(2013, "Lost connection"), OperationOutcome.UNKNOWN),
        ("COMMIT", aiomysql.OperationalError(9005, "Region is unavailable"), OperationOutcome.UNKNOWN),
        ("COMMIT", TimeoutError(), OperationOutcome.UNKNOWN),
        ("COMMIT", IndexError("garbage"), OperationOutcome.UNKNOWN),
    ],
)
def test_only_a_conflict_proves_that_a_commit_failed(
    server: SqlStandIn, monkeypatch: pytest.MonkeyPatch, failing: str, error: Exception, outcome: OperationOutcome
) -> None:
    def fail(statement: str) -> str:
        if statement.startswith(failing):
            raise error
        return statement

    async def play() -> None:
        client = build_client(SqlSettings("checker", "env:OF_TIDB"))
        await client.create_tables([b"a"])
        server.intercept = fail
        assert (await client.put(b"k", b"1")).outcome is outcome
        assert (await client.get(b"k")).found == (None,)

    monkeypatch.setenv("OF_TIDB", "Grüße-密码")
    run_in_virtual_time(play())
    assert server.logins == [("checker", "Grüße-密码")] * 2  # the connection that failed was not used again


@pytest.mark.parametrize(
    ("tidb", "is_registered", "refusal"),
    [
        (TIDB, True, ""),
        (TIDB, False, "tidb0 has not registered with this cluster's PD"),
        (replace(TIDB, paused=True), True, "the check requires a running TiDB, but tidb0 is paused"),
        (replace(TIDB, labels={}), True, f"tidb0: the container has no label {ALLOW_LABEL}=true"),
    ],
)
def test_beside_a_tidb_the_check_is_never_raw(tidb: InstanceFacts, is_registered: bool, refusal: str) -> None:
    async def play() -> None:
        lab = build_lab()
        lab.world.pd.registered |= {b"/topology/tidb/tidb0:4000/info": b"{}"} if is_registered else {}
        ticking = asyncio.create_task(keep_advancing(lab))
        preview = await preview_check(lab, [*await lab.list_instances(), tidb], CheckRequest(is_raw=True))
        ticking.cancel()
        assert (preview.through_sql, preview.refusal) == (True, refusal)

    run_in_virtual_time(play())


def write_reads(path: Path, *balances: Any) -> Path:
    events = [
        {"process": 0, "type": kind, "f": "read", "value": each} for each in balances for kind in ("invoke", "ok")
    ]
    path.write_text("\n".join(map(json.dumps, events)))
    return path


@pytest.mark.parametrize(
    ("second", "reason"),
    [
        ({"0": 10, "1": 0}, ""),
        ({"0": 11, "1": -1}, "read -1 in account 1 in line 3, although overdrafts are not allowed"),
        ({"0": 10}, "read a total of 10 in 1 account in line 3, although client 0 read a total of 10 in 2 accounts"),
    ],
)
def test_a_bank_keeps_its_accounts_and_overdraws_none(tmp_path: Path, second: Any, reason: str) -> None:
    analysis = History(write_reads(tmp_path / "h", {"0": 5, "1": 5}, second), Model.BANK).evaluate()
    assert analysis.verdict is (Verdict.VIOLATED if reason else Verdict.VALID)
    assert reason in analysis.reason


@pytest.mark.parametrize("value", [None, 7, [1, 2], {"0": "five"}, {"0": 2**70}])
def test_bank_history_with_a_foreign_read_is_invalid(tmp_path: Path, value: Any) -> None:
    with pytest.raises(HistoryError, match="line 2: a bank read must return"):
        History(write_reads(tmp_path / "h", value), Model.BANK)


@pytest.mark.parametrize(
    ("error", "remedy"),
    [
        (aiomysql.OperationalError(3159, "Connections using insecure transport are prohibited"), "TLS is required"),
        (aiomysql.OperationalError(1045, "Access denied with 密码-2026"), "caching_sha2_password"),
        (aiomysql.OperationalError(2013, "Lost connection to MySQL server"), "caching_sha2_password"),
        (aiomysql.OperationalError(1040, "Too many connections"), "the TiDB log"),
        (aiomysql.OperationalError(2003, "Can't connect"), "is its SQL port published?"),
        (UnicodeEncodeError("latin-1", "密码-2026", 0, 2, "out of range"), "text encoding error"),
    ],
)
@pytest.mark.usefixtures("server")
def test_a_failed_login_names_its_remedy_and_no_password(
    monkeypatch: pytest.MonkeyPatch, error: Exception, remedy: str
) -> None:
    async def refuse(**_: Any) -> None:
        raise error

    async def play() -> None:
        await build_client(SqlSettings(password="密码-2026")).check_reach()

    monkeypatch.setattr(aiomysql, "connect", refuse)
    with pytest.raises(PlatformError, match=re.escape(remedy)) as raised:
        run_in_virtual_time(play())
    assert "2026" not in str(raised.value)
