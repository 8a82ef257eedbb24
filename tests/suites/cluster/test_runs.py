"""`cluster test` on a simulated cluster in virtual time: one passing case, and a broken case for each check."""

import asyncio
import contextlib
from pathlib import Path

import pytest

from console.demo.tape.virtual_session import open_virtual_session, run_in_virtual_time
from console.experiments.runs.harness import RunHarness
from console.faults.actor import Actor
from console.faults.injection_planner import InjectionPlanner
from console.faults.pd.control import list_evicted_stores
from console.model.checks import CheckStatus
from console.model.consistency import CheckRequest
from console.model.exit_codes import ExitCode
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.model.injections.refusal_code import RefusalCode
from console.model.platform import PlatformError
from console.model.results.checklist import Skip
from console.model.servers.election_settings import RaftSettings
from console.model.session.session_api import RefusedError
from console.session.clients.check_controller import CheckController
from console.session.simulation.world_lab import _WorldControl
from console.sim.physics.kernel.kernel import ClusterSpec, PlantedBug
from console.suites.cluster.plan import PlannedScenario, plan_test
from console.suites.cluster.results import ClusterReport
from console.suites.cluster.rows import build_row
from console.suites.cluster.scenarios import SCENARIOS
from console.suites.cluster.series import run_scenarios
from console.util.structs import replace
from console.workloads.consistency.coverage import FaultCoverage

from .builders import judge_report

pytestmark = pytest.mark.thorough
SLOW_ELECTIONS = RaftSettings(election_ticks=60, min_election_ticks=60, max_election_ticks=120)  # 1s per tick


def run_test(
    *names: str, rto_s: float = 30.0, repeats: int = 1, on_step=None, is_clean=True, **cluster
) -> ClusterReport:
    """Run scenarios, by default on one host with 3 PD members, 3 stores and a RawKV workload.

    `on_step(step, lab, task)` can interfere, and canceling the task is Ctrl+C. `is_clean` asserts that nothing is left
    behind. The report's `runs` has every repetition, and `scenarios` the worst of each, in catalog order.
    """

    async def run() -> ClusterReport:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(seed=1, **cluster)) as session:
            await asyncio.sleep(15)  # warm-up
            harness = RunHarness(session, Path())
            plan = await plan_test(harness, [each for each in SCENARIOS if each.name in names], duration_s=120)
            report = ClusterReport(project="lab", mode="SIMULATED", began_wall=0.0, rto_s=rto_s)

            def listen(event) -> None:
                if on_step is not None:
                    on_step(event.step, harness.actor.lab, task)

            task = asyncio.create_task(run_scenarios(harness, plan, report, repeats, listen))
            with contextlib.suppress(asyncio.CancelledError):
                await task
            if is_clean:
                assert not harness.actor.live
                assert not await list_evicted_stores(harness.actor.lab)
                assert not report.warnings
            return report

    return run_in_virtual_time(run())


def test_healthy_cluster_survives_a_store_and_a_zone() -> None:
    report = run_test("store-kill", "zone-kill", "host-kill", stores=6, zones=3, regions=24)

    store, host, zone = report.scenarios
    assert judge_report(report).exit_code == ExitCode.OK
    assert host.verdict == "SKIP"  # There is only one host.
    assert len(zone.servers) == 3  # 2 stores and 1 PD member
    for result in (store, zone):
        assert (result.verdict, result.data.status) == ("PASS", CheckStatus.PASS)
        # Elections take about 10-20s. The fault is reverted only after 10s of stable service.
        assert 8 < result.measurement.outage_s <= result.measurement.recovery_s + 1 < 25
        assert result.measurement.recovery_s + 10 <= result.measurement.reverted_s


def test_checked_keys_get_a_leader_on_every_store_of_every_zone() -> None:
    async def list_stores_without_keys() -> tuple[str, ...]:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(seed=1, stores=6, zones=3, regions=24)) as session:
            await asyncio.sleep(15)
            await session.consistency.start(CheckRequest(rate=8))
            await asyncio.sleep(15)
            return session.consistency.state.uncovered  # the stores that lead none of the consistency check's keys

    assert run_in_virtual_time(list_stores_without_keys()) == ()


@pytest.mark.longest
def test_slow_elections_fail_and_are_named() -> None:
    report = run_test("store-kill", raft=SLOW_ELECTIONS)

    (result,) = report.scenarios
    assert judge_report(report).exit_code == ExitCode.CHECK_FAILED
    assert result.measurement.recovery_s is None
    assert "Followers wait 60–120s before electing a new leader" in result.explanation
    assert "experiment tune" in result.decisive.next_step


@pytest.mark.longest
def test_rto_decides_and_the_worst_run_counts() -> None:
    """No election finishes within 5s, so both runs fail."""
    report = run_test("store-pause", rto_s=5, repeats=2)
    (worst,) = report.scenarios
    assert len(report.runs) == 2
    assert worst.verdict == "FAIL"
    assert worst.measurement.recovery_s == max(run.measurement.recovery_s for run in report.runs)


def test_zone_with_two_pd_members_fails_without_running() -> None:
    (result,) = run_test("zone-kill", stores=6, zones=2).scenarios
    assert result.verdict == "FAIL"
    assert result.measurement is None
    assert "zone a holds 2 of 3 PD members" in result.explanation


def test_lost_write_fails_although_service_returns() -> None:
    (result,) = run_test("store-partition", bug=PlantedBug.LOST_WRITE).scenarios
    assert (result.verdict, result.data.status) == ("FAIL", CheckStatus.FAIL)
    assert result.measurement.recovery_s < 30


@pytest.mark.longest
@pytest.mark.parametrize(("rto_s", "verdict"), [(30, "PASS"), (2, "FAIL")])
def test_tso_probe_judges_a_pd_fault_under_a_rawkv_workload(rto_s, verdict) -> None:
    """RawKV needs no timestamps, so only the console's TSO probe notices the PD election, which takes over 2s."""
    (result,) = run_test("pd-leader-kill", rto_s=rto_s).scenarios
    assert result.verdict == verdict
    assert result.measurement.outage_s == 0
    assert "transactions" in result.explanation.lower()


@pytest.mark.longest
@pytest.mark.parametrize("is_replaced", [True, False])
def test_fault_is_held_until_the_pd_leader_is_replaced(monkeypatch, is_replaced) -> None:
    """A real PD leader kept its lease and served timestamps for 25s with a hung disk. A small delay imitates that."""
    if not is_replaced:
        request = InjectionRequest("latency", "pd-leader", {"delay": 1, "jitter": 0})
        monkeypatch.setattr("console.suites.cluster.trial.build_requests", lambda *_: [request])

    (result,) = run_test("pd-leader-disk-hang").scenarios

    assert result.verdict == "PASS"
    assert (result.measurement.reverted_s < 59) == is_replaced


def interrupt_after(step_name: str, delay_s: float):
    def on_step(step, lab, task) -> None:
        if step == step_name:
            asyncio.get_running_loop().call_later(delay_s, task.cancel)

    return on_step


def test_interrupt_keeps_a_lost_write() -> None:
    report = run_test("store-partition", on_step=interrupt_after("reverting", delay_s=19), bug=PlantedBug.LOST_WRITE)
    (result,) = report.scenarios
    assert report.stop_reason == "interrupted"
    assert judge_report(report).status.label == "FAIL"
    assert result.data.status == CheckStatus.FAIL


def test_interrupt_keeps_a_failed_revert(monkeypatch: pytest.MonkeyPatch) -> None:
    async def fail(*_: object) -> None:
        raise PlatformError("start failed")

    monkeypatch.setattr(_WorldControl, "start", fail)
    report = run_test("zone-kill", on_step=interrupt_after("injected", delay_s=5), is_clean=False, stores=6, zones=3)

    (result,) = report.scenarios
    assert result.verdict == "FAIL"
    assert result.rollback == Outcome.FAILED
    assert judge_report(report).exit_code == ExitCode.ROLLBACK


def test_interrupt_during_a_normal_failover_is_inconclusive() -> None:
    report = run_test("store-kill", "store-pause", on_step=interrupt_after("injected", delay_s=5))
    interrupted, unreached = report.scenarios
    assert (interrupted.verdict, unreached.verdict) == ("INCONCLUSIVE", "SKIP")
    impact_figures = dict(build_row(interrupted, report).columns).values()
    assert "none" not in impact_figures, "an unfinished measurement must not claim that there was no impact"


@pytest.mark.longest
def test_outage_on_rejoin_fails() -> None:
    def pause_all_stores(step, lab, task) -> None:
        if step == "reverting":
            for store in map(lab.world.find_container, ("tikv0", "tikv1", "tikv2")):
                asyncio.get_running_loop().call_later(15, lab.world.calls.pause, store)
                asyncio.get_running_loop().call_later(75, lab.world.calls.unpause, store)

    (result,) = run_test("store-pause", on_step=pause_all_stores).scenarios
    assert result.verdict == "FAIL"
    assert "after the revert" in result.explanation
    assert result.measurement.rejoin_outage.at_least_s >= 59  # the 60s pause, sampled once per second


@pytest.mark.longest
@pytest.mark.parametrize(("misses", "verdict", "repeats"), [(1, "PASS", 1), (9, "INCONCLUSIVE", 2)])
def test_scenario_is_repeated_if_the_checked_keys_missed_the_target(monkeypatch, misses, verdict, repeats) -> None:
    """The first `misses` data checks report that the fault affected none of their keys. There are 3 attempts."""
    checks = []

    def finish(coverage: FaultCoverage) -> None:
        checks.append(coverage)
        if len(checks) <= misses:
            coverage.unmet.append("kill on tikv0")

    monkeypatch.setattr(FaultCoverage, "finish", finish)
    (result,) = run_test("store-kill").runs
    assert result.verdict == verdict
    assert len(result.repeated_for) == repeats


@pytest.mark.longest
@pytest.mark.parametrize(("code", "verdict"), [(RefusalCode.QUORUM, "PASS"), (RefusalCode.READ_ONLY, "INCONCLUSIVE")])
def test_only_a_transient_refusal_is_repeated(monkeypatch, code, verdict) -> None:
    """One late response can cause a quorum refusal, so the scenario is retried. Read-only mode is permanent."""
    refusals = [Refusal(code, "refused")]
    inject = RunHarness.inject_tracked

    async def refuse_once(*arguments):
        return refusals.pop() if refusals else await inject(*arguments)

    monkeypatch.setattr(RunHarness, "inject_tracked", refuse_once)
    (result,) = run_test("store-kill").runs
    assert result.verdict == verdict


def test_nothing_is_injected_if_the_data_check_cannot_start(monkeypatch: pytest.MonkeyPatch) -> None:
    async def refuse(*_: object) -> None:
        raise RefusedError("access denied")

    monkeypatch.setattr(CheckController, "start", refuse)
    steps = []
    report = run_test("store-kill", "store-pause", on_step=lambda step, *_: steps.append(step))

    assert judge_report(report).exit_code == ExitCode.NOT_RUN
    assert "access denied" in report.stop_reason
    assert "injected" not in steps


@pytest.mark.longest
def test_eviction_that_outlasts_the_test_is_reported() -> None:
    requests = []

    async def evict(lab) -> None:
        body = {"name": "evict-leader-scheduler", "store_id": await lab.pd_queries.find_store_id("tikv2")}
        await lab.pd.request_any("POST", "/schedulers", body)

    def on_step(step, lab, task) -> None:
        if step == "reverting":
            requests.append(asyncio.create_task(evict(lab)))

    (warning,) = run_test("store-kill", on_step=on_step, is_clean=False).warnings
    assert warning.startswith("PD is evicting the leaders of tikv2")


@pytest.mark.longest
def test_rolling_restart_evicts_leaders_and_has_no_outage() -> None:
    (result,) = run_test("rolling-restart").scenarios
    assert result.verdict == "PASS"
    assert result.measurement.outage_s == 0
    assert len(result.servers) == 6  # 3 PD members and 3 stores


def test_kill_switch_during_an_eviction_removes_it() -> None:
    async def interrupt() -> None:
        async with open_virtual_session(seed=1) as session:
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
            assert session.cluster.instances["tikv1"].started_at == started_at  # It was never restarted.

    run_in_virtual_time(interrupt())


def fail_planning(monkeypatch: pytest.MonkeyPatch, error: PlatformError) -> None:
    """Make a platform call fail while an injection is being planned."""

    async def fail(*_: object) -> None:
        raise error

    monkeypatch.setattr(InjectionPlanner, "_plan_settings_undo", fail)


def test_unsupported_fault_is_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    fail_planning(monkeypatch, PlatformError("the host lacks nft"))
    (result,) = run_test("store-partition").scenarios
    assert (result.verdict, result.explanation) == ("SKIP", "Not run: the host lacks nft.")


def test_unresponsive_host_stops_the_test_instead_of_being_skipped(monkeypatch: pytest.MonkeyPatch) -> None:
    fail_planning(monkeypatch, PlatformError("the host did not respond within 10s", retryable=True))
    with pytest.raises(RefusedError, match="CANNOT_CHECK: the host did not respond"):
        run_test("store-partition")


@pytest.mark.longest
def test_repeats_stay_in_one_zone_and_must_all_run() -> None:
    injections = []

    def interrupt_third_run(step, _lab, task) -> None:
        injections.append(step == "injected")
        if step == "baseline" and sum(injections) == 2:
            task.cancel()

    report = run_test("zone-kill", repeats=3, on_step=interrupt_third_run, zones=3)
    assert len({run.location for run in report.runs}) == 1
    assert [run.reason for run in report.scenarios] == ["Only 2 of its 3 runs started."]


@pytest.mark.parametrize("is_named", [False, True])
def test_fault_that_can_corrupt_data_runs_only_if_it_is_named(monkeypatch, is_named: bool) -> None:
    faults = Actor.faults.fget
    monkeypatch.setattr(Actor, "faults", property(lambda a: [replace(e, may_corrupt_data=True) for e in faults(a)]))

    async def plan() -> PlannedScenario:
        async with open_virtual_session(seed=1) as session:
            await asyncio.sleep(15)
            return (await plan_test(RunHarness(session, Path()), [replace(SCENARIOS[0], is_named=is_named)], 120))[0]

    result = run_in_virtual_time(plan()).result
    assert (result and result.skip) == (None if is_named else Skip.NOT_APPLICABLE)
