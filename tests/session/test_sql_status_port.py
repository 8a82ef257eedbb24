"""Test that a blocked TiDB status port is no outage while SQL works. A simulated session runs behind a firewall."""

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.health.cluster_level import Level, has_lost_sql, list_reasons
from console.model.observation import Reach
from console.model.servers.state import Instance, Probe
from console.model.sql.sql_evidence import ConnectResult, SqlEvidence, SqlGreetings, SqlProbeRound
from console.model.view import View
from console.monitor.impact.cluster_status import build_cluster_status
from console.session.factory import open_session
from console.session.options import Options
from console.session.sql_monitor import SqlMonitor
from console.sim.evaluate.simulated_observer import SimObserver
from console.sim.evaluate.staged_faults import ACT_BY_NAME, kill
from console.util.structs import replace
from console.util.virtual_time import run_in_virtual_time

ENDPOINT_WORKS = SqlProbeRound("proxy:4000", ConnectResult.ACCEPTED, t=29.0)
GREETING_ONLY = replace(ENDPOINT_WORKS, is_greeting_only=True)


@pytest.mark.parametrize(
    ("sql", "others", "is_down"),
    [
        pytest.param(SqlEvidence(), {}, True, id="no port responds"),
        pytest.param(SqlEvidence(greetings=SqlGreetings(("tidb0",), 29.0)), {}, False, id="SQL port"),
        pytest.param(SqlEvidence(greetings=SqlGreetings(("tidb0",), 9.0)), {}, True, id="SQL port before the failure"),
        pytest.param(SqlEvidence(rounds=(ENDPOINT_WORKS,)), {}, False, id="endpoint"),
        pytest.param(SqlEvidence(rounds=(replace(ENDPOINT_WORKS, t=9.0),)), {}, True, id="endpoint before the failure"),
        pytest.param(
            SqlEvidence(rounds=(replace(ENDPOINT_WORKS, result=ConnectResult.CLOSED),)), {}, True, id="endpoint fails"
        ),
        pytest.param(SqlEvidence(rounds=(GREETING_ONLY,)), {}, False, id="greeting through a TCP proxy"),
        pytest.param(SqlEvidence(rounds=(GREETING_ONLY,)), {"tiproxy0": Role.TIPROXY}, True, id="TiProxy's greeting"),
    ],
)
def test_only_current_sql_evidence_outweighs_the_status_port(
    sql: SqlEvidence, others: dict[str, Role], is_down: bool
) -> None:
    roles = {"tidb0": Role.TIDB, **others}
    cluster = Cluster(
        t=30.0,
        instances={name: Instance(service=name, name=name, role=role, state="running") for name, role in roles.items()},
        probes={"tidb0": {"status": Probe(Reach.REFUSED, at=30.0, last_ok=9.5, misses=20, down_since=10.0)}},
        sql=sql,
    )
    assert has_lost_sql(cluster) is is_down


def block_status_ports(monkeypatch: pytest.MonkeyPatch, error: str) -> None:
    emit = SimObserver.emit

    def emit_blocked(observer: SimObserver, source: str, kind: str, data: Any) -> None:
        if not source.startswith("tidb"):
            emit(observer, source, kind, data)
        elif kind == "status":
            emit(observer, source, kind, {"error": error, "rtt_ms": 1.0})

    monkeypatch.setattr(SimObserver, "emit", emit_blocked)


def watch_behind_firewall(home: Path, monkeypatch: pytest.MonkeyPatch, error: str, fault: Any = None) -> list[View]:
    """Return a view for each second in which all TiDB status ports fail with `error`."""

    async def run() -> list[View]:
        session = await open_session(Options(sim=True, tidb=2, seed=1, home=home))
        views = []
        try:
            await session.start()
            for second in range(24):
                if fault and second == 10:
                    world = session.actor.lab.advance_world()
                    fault(world, [server.container for server in world.sql.servers.values()], 1.0)
                await asyncio.sleep(1)
                views.append(session.view())
        finally:
            await session.close("test finished")
        return views

    block_status_ports(monkeypatch, error)
    return run_in_virtual_time(run())


@pytest.mark.thorough
@pytest.mark.parametrize("error", ["ConnectError", "ConnectTimeout"])
@pytest.mark.parametrize("disabled_probe", ["_probe_repeatedly", "_probe_sql_ports"], ids=["SQL ports", "endpoint"])
def test_blocked_status_ports_are_named_and_open_no_incident(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, error: str, disabled_probe: str
) -> None:
    monkeypatch.setattr(SqlMonitor, disabled_probe, lambda _: asyncio.sleep(0))
    views = watch_behind_firewall(tmp_path, monkeypatch, error)

    assert not any(has_lost_sql(view.cluster) or view.incidents for view in views)
    assert views[-1].level is Level.YELLOW
    assert build_cluster_status(views[-1]).state.summary == "2 SQL servers unreachable"
    assert "but SQL works" in list_reasons(views[-1].cluster, ())[0]


@pytest.mark.thorough
@pytest.mark.parametrize("fault", [kill, ACT_BY_NAME["cut"]], ids=["kill", "partition"])
def test_outage_behind_blocked_status_ports_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fault: Any
) -> None:
    views = watch_behind_firewall(tmp_path, monkeypatch, "ConnectTimeout", fault)

    assert has_lost_sql(views[-1].cluster)
    assert views[-1].incidents


@pytest.mark.thorough
def test_revert_does_not_need_a_blocked_status_port(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def run() -> Outcome:
        session = await open_session(Options(sim=True, tidb=2, seed=1, home=tmp_path))
        try:
            await session.start()
            await asyncio.sleep(10)
            monkeypatch.setattr(session.actor.lab, "check_health", AsyncMock(return_value=(False, "no response")))
            injections = await session.operations.inject(InjectionRequest("pause", "tidb0"))
            assert not isinstance(injections, Refusal), injections
            (result,) = await session.operations.revert_all("enough", disarm=False)
        finally:
            await session.close("test finished")
        return result.outcome

    block_status_ports(monkeypatch, "ConnectTimeout")
    assert run_in_virtual_time(run()) is Outcome.COMPLETE
