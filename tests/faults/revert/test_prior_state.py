"""Test that a revert restores the target's own settings, and that no fault loosens or destroys them.

These tests use the simulator. Those of the same name in tests/engine and tests/platforms/processes use a real kernel.
"""

from functools import partial

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.faults.pd import control
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.sim.physics.kernel.kernel import ClusterSpec
from tests.faults.cases import check_refusal
from tests.faults.docker.owned_cluster import API, TARGET, FaultRunner, SimulatedCluster, list_cases, runner  # noqa: F401 - a fixture
from tests.faults.environment import SimEnv
from tests.faults.fixtures import PLATFORMS, Injector
from tests.faults.prior_state import DOCKER_KINDS, TESTED, WITHOUT_PRIOR_STATE, check_state_is_restored

# CI runs the fault types that overwrite a setting; `disk-slow` runs on a real engine.
OVERWRITING_KINDS = ["memory", "partition", "long-absence", "eviction", "scheduling-stopped", "missing-label"]
IN_CI = [
    *((kind, "revert") for kind in OVERWRITING_KINDS),
    ("store-limit", "crash"),
    ("cpu", "expiry"),
    ("restart", "revert"),
]


@pytest.mark.parametrize("platform", PLATFORMS)
def test_every_fault_type_is_tested_or_has_no_prior_state(platform: str) -> None:
    assert sorted([*TESTED[platform], *WITHOUT_PRIOR_STATE[platform]]) == sorted(PLATFORMS[platform].kinds)


@pytest.mark.parametrize(("kind", "ending"), list_cases(DOCKER_KINDS, IN_CI))
async def test_own_settings_are_restored(lab_env: SimEnv, runner: FaultRunner, kind: str, ending: str) -> None:  # noqa: F811
    await check_state_is_restored(SimulatedCluster(lab_env), kind, partial(runner.run, kind, ending))


@pytest.mark.thorough
async def test_store_killed_during_a_memory_revert_is_restarted(
    lab_env: SimEnv, injector: Injector, monkeypatch
) -> None:
    await lab_env.run_docker("update", "--memory", "8g", "--memory-swap", "8g", lab_env.name(TARGET))
    await injector.inject_or_fail("memory", TARGET, megabytes=4096)
    engine = injector.actor.lab.engine
    update = engine.update

    async def kill_and_update(*arguments) -> None:
        await lab_env.run_docker("kill", lab_env.name(TARGET))
        await update(*arguments)

    monkeypatch.setattr(engine, "update", kill_and_update)
    (result,) = await injector.actor.revert_all("done", disarm=False)
    assert result.outcome is Outcome.COMPLETE, result.detail


@pytest.mark.thorough
async def test_fixed_setting_that_changes_does_not_block_the_others(lab_env: SimEnv, injector: Injector) -> None:
    await lab_env.post(TARGET, "/config?persist=false", {"coprocessor.region-split-size": "96MiB"})
    await injector.inject_or_fail("kill", TARGET)
    lab_env.server.call(lambda world: world.find_container(TARGET).process.set_disk(capacity=77 << 30))

    (result,) = await injector.actor.revert_all("done", disarm=False)

    assert result.outcome is Outcome.COMPLETE
    assert "restored online: coprocessor.region-split-size; changed by the restart: raftstore.capacity" in result.detail
    assert (await lab_env.get(TARGET, "/config"))["coprocessor"]["region-split-size"] == "96MiB"


@pytest.mark.thorough
async def test_stricter_limits_are_not_loosened(lab_env: SimEnv, injector: Injector) -> None:
    store = await lab_env.find_store_id(TARGET)
    await lab_env.run_docker("update", "--cpus", "0.05", lab_env.name(TARGET))
    await SimulatedCluster(lab_env).limit_writes(100 << 10)
    await lab_env.post("pd0", f"{API}/store/{store}/limit", {"rate": 0.05})

    for kind, limit in (("cpu", "5% of a core"), ("disk-slow", "100 kB/s"), ("store-limit", "0.05 peers/min")):
        await check_refusal(lab_env, injector, kind, TARGET, "NOT_HERE", f"already limited to {limit}")

    await lab_env.post("pd0", f"{API}/store/{store}/limit", {"type": "add-peer", "rate": 20})
    await injector.inject_or_fail("store-limit", TARGET, rate=1)
    assert (await lab_env.read_pd_state())["rates"][str(store)] == {"add-peer": 1, "remove-peer": 0.05}


@pytest.mark.thorough
async def test_temporary_pd_setting_is_not_overwritten(lab_env: SimEnv, injector: Injector) -> None:
    await lab_env.post("pd0", f"{API}/config?ttlSecond=36000", {"schedule.region-schedule-limit": 1})
    await check_refusal(lab_env, injector, "scheduling-stopped", "pd1", "NOT_HERE", "temporary region-schedule-limit")


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "params"), [("stop", {"down_time": 600}), ("long-absence", {"log_limit": 500})])
def test_stricter_cluster_settings_stay_in_force(kind: str, params: dict[str, float]) -> None:
    own_settings = {
        "raftstore.raft-log-gc-count-limit": "50",
        "raftstore.max-peer-down-duration": "100s",
        "raftstore.peer-stale-state-check-interval": "50s",
    }

    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=4)) as session:
            world = get_world_lab(session).world
            world.pd.config.update_values({"max-store-down-time": "2m"})
            other_store = next(store for store in world.stores.values() if store.name == "tikv0")
            other_store.config.update(own_settings)
            await session.wait_until(lambda: session.now() > 3, seconds=10)

            injections = await session.operations.inject(InjectionRequest(kind, TARGET, params))
            assert not isinstance(injections, Refusal), injections
            assert (world.pd.config.down_after_s, other_store.config) == (120, own_settings)
            assert (await session.operations.revert(injections[0].id)).outcome is Outcome.COMPLETE
            assert (world.pd.config.down_after_s, other_store.config) == (120, own_settings)

    run_in_virtual_time(scenario())


@pytest.mark.thorough
async def test_pd_ends_a_store_limit_without_any_console(
    lab_env: SimEnv, injector: Injector, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(control, "EXTRA_LIFETIME_S", 0)
    before = (await lab_env.read_pd_state())["rates"]
    await injector.inject_or_fail("store-limit", TARGET, duration_s=lab_env.lasting_s * lab_env.speed)
    assert (await lab_env.read_pd_state())["rates"] != before

    async def is_restored() -> bool:
        return (await lab_env.read_pd_state())["rates"] == before

    await lab_env.wait_until(is_restored, "the end of the TTL")
