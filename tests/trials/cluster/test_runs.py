"""`cluster test` on a simulated cluster in virtual time: one passing case, and a broken case for each check."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.faults.injection_planner import InjectionPlanner
from console.faults.pd.control import list_evicted_stores
from console.model.election_settings import RaftSettings
from console.model.fault import InjectionRequest, Outcome
from console.model.platform import PlatformError
from console.model.session_api import RefusedError
from console.sim.physics.kernel.kernel import ClusterSpec, PlantedBug
from console.trials.cluster.plan import plan_test
from console.trials.cluster.results import ClusterReport, DataVerdict, OverallVerdict, ScenarioVerdict
from console.trials.cluster.scenarios import SCENARIOS
from console.trials.cluster.steps import run_scenarios

pytestmark = pytest.mark.thorough
SLOW_ELECTIONS = RaftSettings(election_ticks=60, min_election_ticks=60, max_election_ticks=120)


def run_test(*names: str, rto_s: float = 30.0, repeats: int = 1, **cluster) -> ClusterReport:
    async def run() -> ClusterReport:
        async with open_virtual_session(1, cluster=ClusterSpec(seed=1, **cluster)) as session:
            await asyncio.sleep(15)
            harness = RunHarness(session, Path())
            plan = await plan_test(harness, [each for each in SCENARIOS if each.name in names], 120)
            report = ClusterReport(project="lab", mode="SIMULATED", began_wall=0.0, rto_s=rto_s)
            await run_scenarios(harness, plan, report, repeats, lambda step, detail: None)
            assert not harness.actor.live
            assert not await list_evicted_stores(harness.actor.lab)
            return report

    return run_in_virtual_time(run())


def test_healthy_cluster_survives_a_store_and_a_zone() -> None:
    report = run_test("store-kill", "zone-kill", "host-kill", stores=6, zones=3, regions=24)
    store, host, zone = report.scenarios
    assert (report.verdict, report.exit_code, host.verdict) == (OverallVerdict.PASS, 0, ScenarioVerdict.SKIP)
    assert len(zone.servers) == 3
    for result in (store, zone):
        assert (result.verdict, result.data.verdict) == (ScenarioVerdict.PASS, DataVerdict.INTACT)
        assert 8 < result.measurement.outage_s <= result.measurement.recovery_s + 1 < 25
        assert result.measurement.recovery_s + 10 <= result.measurement.reverted_s


def test_slow_elections_fail_and_are_named() -> None:
    report = run_test("store-kill", raft=SLOW_ELECTIONS)
    (result,) = report.scenarios
    assert (report.exit_code, result.measurement.recovery_s) == (1, None)
    assert "followers wait 60–120s before electing a new leader" in result.explanation
    assert "experiment tune" in result.next_step


def test_rto_decides_and_the_worst_run_counts() -> None:
    report = run_test("store-pause", rto_s=5, repeats=2)
    (worst,) = report.scenarios
    assert (len(report.runs), worst.verdict) == (2, ScenarioVerdict.FAIL)
    assert worst.measurement.recovery_s == max(run.measurement.recovery_s for run in report.runs)


def test_zone_with_two_pd_members_fails_without_running() -> None:
    (result,) = run_test("zone-kill", stores=6, zones=2).scenarios
    assert (result.verdict, result.measurement) == (ScenarioVerdict.FAIL, None)
    assert "zone a holds 2 of 3 PD members" in result.explanation


def test_lost_write_fails_although_service_returns() -> None:
    (result,) = run_test("store-partition", bug=PlantedBug.LOST_WRITE).scenarios
    assert (result.verdict, result.data.verdict) == (ScenarioVerdict.FAIL, DataVerdict.VIOLATED)
    assert result.measurement.recovery_s < 30


def test_fault_that_no_traffic_needs_is_not_a_pass() -> None:
    alone = run_test("pd-leader-kill")
    assert (alone.scenarios[0].verdict, alone.exit_code) == (ScenarioVerdict.INCONCLUSIVE, 6)
    assert run_test("store-kill", "pd-leader-kill").verdict is OverallVerdict.PARTIAL


def test_rolling_restart_evicts_leaders_and_has_no_outage() -> None:
    (result,) = run_test("rolling-restart").scenarios
    assert (result.verdict, result.measurement.outage_s, len(result.servers)) == (ScenarioVerdict.PASS, 0, 6)


def test_kill_switch_during_an_eviction_removes_it() -> None:
    async def interrupt() -> None:
        async with open_virtual_session(1) as session:
            await asyncio.sleep(15)
            actor = session.operations.actor
            started_at = session.cluster.instances["tikv1"].started_at
            request = InjectionRequest("rolling-restart", "tikv1", {"evict": 1})
            injecting = asyncio.create_task(session.operations.inject(request))
            while not await list_evicted_stores(actor.lab):  # noqa: ASYNC110
                await asyncio.sleep(0.01)
            reverts = await session.operations.revert_all("a test")
            await injecting
            assert [each.outcome for each in reverts] == [Outcome.COMPLETE]
            assert not await list_evicted_stores(actor.lab)
            assert session.cluster.instances["tikv1"].started_at == started_at

    run_in_virtual_time(interrupt())


def fail_planning(monkeypatch: pytest.MonkeyPatch, error: PlatformError) -> None:
    async def fail(*_: object) -> None:
        raise error

    monkeypatch.setattr(InjectionPlanner, "_plan_settings_undo", fail)


def test_unsupported_fault_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    fail_planning(monkeypatch, PlatformError("the host lacks nft"))
    (result,) = run_test("store-partition").scenarios
    assert (result.verdict, result.explanation) == (ScenarioVerdict.SKIP, "Not run: the host lacks nft.")


def test_unresponsive_host_stops_the_test_instead_of_being_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    fail_planning(monkeypatch, PlatformError("the host did not respond within 10s", retryable=True))
    with pytest.raises(RefusedError, match="CANNOT_CHECK: the host did not respond"):
        run_test("store-partition")
