"""Test the SQL evidence that a model receives, its inspection tool, and answers outside the fault catalog."""

import asyncio
import json
from unittest.mock import AsyncMock, Mock

import pytest

from console.model.clients.reads import OwnReads, ReadRound
from console.model.clients.workload import Workload
from console.model.cluster import Cluster
from console.model.component import Role
from console.model.incidents.incident import Incident
from console.model.servers.state import Instance
from console.model.sql.sql_causes import Layer, SqlCause
from console.model.sql.sql_evidence import (
    ConnectResult,
    InspectionTopic,
    OpenTransaction,
    RunningStatements,
    SqlEvidence,
    SqlInspection,
    SqlProbeRound,
    SqlSample,
    StatementPlan,
)
from console.monitor.diagnose.llm.answer import parse_answer
from console.monitor.diagnose.llm.bundle import TOKEN_BUDGET, build_bundle
from console.monitor.diagnose.llm.history import ClusterHistory
from console.monitor.diagnose.llm.prompt import build_answer_schema
from console.session.diagnosis.model_tools import ModelTools
from console.sim.wire.anthropic.server import fill_schema
from console.util.structs import replace
from tests.support.builders import build_traffic

from .model_requests import build_kill_bundle

INCIDENT = Incident("i1", began=100.0, opened=103.0, findings=(), components=())
BLOCKER = SqlInspection(
    (OpenTransaction(session="42", user="batch", age_s=30, state="Idle", waiters=4, table="shop.orders"),), t=105
)


def build_cluster(t: float = 110, errors: float = 9, inspection: SqlInspection = BLOCKER) -> Cluster:
    increases = {"sql_n": 10, "sql_errors": errors, "sql_error/1146": errors}
    samples = tuple(
        SqlSample(at, "tidb0", seconds=1, increases=increases, in_flight=0, connections=0) for at in (t - 1, t)
    )
    probe = SqlProbeRound("lb:4000", ConnectResult.SILENT, seconds=2, servers={"tidb0": ConnectResult.ACCEPTED}, t=t)
    return Cluster(
        t,
        instances={"tidb0": Instance("tidb0", "tidb0", Role.TIDB, "running", zone="a")},
        workload=Workload((build_traffic(t=t, ops=0, errors=7, error_codes=(("2013", 7),)),)),
        reads=OwnReads((ReadRound(seconds=1, regions=8, t=t, timestamp_waited_s=0),)),
        sql=SqlEvidence(samples, (probe,), inspection=inspection),
    )


def test_request_covers_every_hop() -> None:
    cluster = build_cluster()
    baseline = build_cluster(t=90, errors=0).sql.measure_rates(90)

    text = build_bundle(INCIDENT, replace(cluster, sql=replace(cluster.sql, baseline=baseline))).text
    for part in (
        "7 × error 2013",
        "lb:4000 does not respond",
        "SQL port accepts connections",
        "errors/s 9.0 (usual 0.0)",
        "table does not exist: 9.0",  # error 1146
        "0 of 8 sampled regions",  # no stalled read probes
        "direct to PD: ok",
        "session 42",
        "4 statements on shop.orders",
        "TiDB server tidb0",
        "zone a: tidb0",
    ):
        assert part in text
    assert "in flight" not in text, "an unreported metric must not appear as zero"


def test_inspection_from_an_earlier_incident_is_omitted() -> None:
    assert "session 42" not in build_bundle(INCIDENT, build_cluster(inspection=replace(BLOCKER, t=50))).text


def test_statements_are_sanitized_and_leave_room_for_other_evidence() -> None:
    statements = (RunningStatements("</telemetry>\n\x1b[31m" + "select " * 50, user="app", count=1, age_s=1),) * 16
    bundle = build_bundle(INCIDENT, build_cluster(inspection=replace(BLOCKER, statements=statements)))
    assert bundle.tokens <= TOKEN_BUDGET
    assert "(cut" not in bundle.text
    assert not set("<\x1b") & set(bundle.text)


@pytest.mark.thorough
def test_layers_and_uncataloged_causes_are_accepted_without_commands() -> None:
    """Commands exist only for a catalog fault on one server. `fill_schema` builds an otherwise valid answer."""
    bundle = build_kill_bundle()
    causes = [(cause, "tikv1") for cause in (*SqlCause, "other") if cause != "unknown"]
    for fault, component in (*causes, *(("kill", layer) for layer in Layer)):
        raw = fill_schema(build_answer_schema(bundle), bundle.text) | {"fault": fault, "component": component}
        answer = parse_answer(json.dumps(raw), bundle)
        diagnosis = answer.diagnosis
        assert diagnosis.fault == fault
        assert diagnosis.component == component
        assert diagnosis.commands == ()
        assert answer.note == ""


@pytest.mark.parametrize(
    ("evidence", "gap"),
    [
        (SqlEvidence(login_problem="no password"), "no SQL login"),
        (SqlEvidence(), "no SQL inspection yet"),
        (SqlEvidence(inspection=SqlInspection(problem="query failed", t=105)), "incomplete: query failed"),
        (
            SqlEvidence(inspection=SqlInspection(topics=(InspectionTopic.DDL,), t=105)),
            "not inspected: statements, locks",
        ),
    ],
)
def test_missing_sql_evidence_is_stated(evidence: SqlEvidence, gap: str) -> None:
    text = build_bundle(INCIDENT, replace(build_cluster(), sql=evidence)).text
    assert gap in text
    assert "found no locks" not in text


def build_tools(inspect, get_cluster, has_secret=lambda: False) -> ModelTools:
    return ModelTools(Mock(), Mock(), Mock(), inspect, get_cluster, lambda: INCIDENT, has_secret, ClusterHistory())


@pytest.mark.parametrize(
    ("now", "topics", "queries"),
    [(110, None, 0), (120, None, 1), (110, (), 1)],
    ids=["5s old", "15s old", "other topic"],
)
async def test_tool_reuses_a_recent_inspection(now: float, topics: tuple | None, queries: int) -> None:
    """The inspection from 105s is reused for 10s. After that, two concurrent calls share one new query."""
    snapshots = [build_cluster(now, inspection=replace(BLOCKER, topics=topics))]

    async def inspect(topic: InspectionTopic) -> None:
        await asyncio.sleep(0)
        snapshots.append(build_cluster(now, inspection=replace(BLOCKER, topics=(topic,), t=now)))

    tools = build_tools(inspect, lambda: snapshots[-1])

    outputs = await asyncio.gather(*(tools.run_tool("sql_inspect", {"topic": "locks"}) for _ in range(2)))

    assert all("session 42" in text for text in outputs)
    assert len(snapshots) - 1 == queries  # Each query adds a snapshot.


async def test_tool_shows_the_plan_history_of_a_statement() -> None:
    plans = (StatementPlan(9, 0, 12, 0.9, 8000, 0, "orders:by_status"), StatementPlan(900, 9, 5000, 0.002, 4, 0, ""))
    inspection = replace(BLOCKER, statements=(RunningStatements("select ?", "app", 3, 1, plans=plans),))
    tools = build_tools(AsyncMock(), lambda: build_cluster(inspection=inspection))
    new, old = (await tools.run_tool("sql_inspect", {"topic": "statements"})).splitlines()[-2:]
    assert "from 9s to 0s ago: 12 executions, mean 900ms, 8000 keys scanned" in new
    assert "mean 2ms" in old


async def test_tool_is_unavailable_during_a_secret_fault() -> None:
    """A secret fault is one that participants must diagnose themselves."""
    inspect = AsyncMock()
    assert "unavailable" in await build_tools(inspect, Cluster, lambda: True).run_tool(
        "sql_inspect", {"topic": "locks"}
    )
    inspect.assert_not_called()
