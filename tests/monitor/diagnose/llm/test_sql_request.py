"""Test the SQL evidence that a model receives, its inspection tool, and answers outside the fault catalog."""

from __future__ import annotations

import asyncio
import json
from unittest.mock import AsyncMock

import pytest

from console.model.clients.reads import OwnReads, ReadRound
from console.model.cluster import Cluster, Instance, Workload
from console.model.component import Role
from console.model.incidents.incident import Incident
from console.model.sql.sql_causes import Layer, SqlCause
from console.model.sql.sql_evidence import (
    ConnectResult,
    OpenTransaction,
    RunningStatements,
    SqlEvidence,
    SqlInspection,
    SqlProbeRound,
    SqlSample,
)
from console.monitor.diagnose.llm.answer import parse_answer
from console.monitor.diagnose.llm.bundle import TOKEN_BUDGET, BaselineHistory, build_bundle
from console.monitor.diagnose.llm.prompt import build_answer_schema
from console.session.diagnosis.sql_tool import SqlTool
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
    history = BaselineHistory()
    history.add_sample(build_cluster(t=90, errors=0))

    text = build_bundle(INCIDENT, build_cluster(), calm=history).text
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
    assert "COLLECTION GAPS" in bundle.text  # This section comes last, so nothing was truncated.
    assert not set("<\x1b") & set(bundle.text)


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


@pytest.mark.parametrize(("now", "queries"), [(110, 0), (120, 1)], ids=["5s old", "15s old"])
async def test_tool_reuses_a_recent_inspection(now: float, queries: int) -> None:
    """The inspection from 105s is reused for 10s. After that, two concurrent calls share one new query."""
    snapshots = [build_cluster(now)]

    async def inspect() -> SqlInspection:
        await asyncio.sleep(0)
        snapshots.append(build_cluster(now, inspection=replace(BLOCKER, t=now)))
        return BLOCKER

    tool = SqlTool(inspect, get_cluster=lambda: snapshots[-1], has_secret=lambda: False)

    outputs = await asyncio.gather(tool.run(), tool.run())

    assert all("session 42" in text for text in outputs)
    assert len(snapshots) - 1 == queries  # Each query adds a snapshot.


async def test_tool_is_unavailable_during_a_secret_fault() -> None:
    """A secret fault is one that participants must diagnose themselves."""
    inspect = AsyncMock()
    assert "unavailable" in await SqlTool(inspect, get_cluster=Cluster, has_secret=lambda: True).run()
    inspect.assert_not_called()
