"""Test `stop` with a reduced store down time, and the replica repair experiment that uses it.

`down_time` temporarily lowers PD's max-store-down-time, so that PD replaces the stopped store's replicas sooner. Tests
use a simulated cluster (`world`), and first wait 3s because injection requires monitoring data.
"""

from pathlib import Path
from typing import Any

import pytest

from console.demo.tape.virtual_session import get_world_lab, open_virtual_session, run_in_virtual_time
from console.experiments.runs.experiment import run_experiment
from console.experiments.runs.harness import RunHarness
from console.faults.kind import TargetGoneError
from console.faults.pd.control import list_evicted_stores
from console.faults.platform import get_platform
from console.model.experiment import Status
from console.model.fault import InjectionRequest, Outcome, Refusal
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from tests.experiments.stored_runs import load_experiment

DEFAULT_SETTINGS = ("30m0s", set())  # the result of `read_settings` on an unchanged cluster


def read_settings(world: World) -> tuple[str, set[object]]:
    """Return PD's max-store-down-time, and all setting values that were changed on any store."""
    store_values = {value for store in world.stores.values() for value in store.config.values()}
    return world.pd.config.parts["schedule"]["max-store-down-time"], store_values


@pytest.mark.parametrize(
    ("stores", "target", "seconds", "reason"),
    [
        pytest.param(
            3,
            "tikv1",
            40,
            "a repair requires a spare store: 2 stores would remain for 3 replicas; start the cluster with 4 stores",
            id="no spare store",
        ),
        pytest.param(4, "tikv1", 39, "down_time applies only to stores and must be 0 or at least 40s", id="too short"),
        pytest.param(4, "pd1", 40, "down_time applies only to stores and must be 0 or at least 40s", id="not a store"),
    ],
)
def test_unsupported_down_time_is_refused_before_any_change(
    stores: int, target: str, seconds: int, reason: str
) -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=stores)) as session:
            await session.wait_until(lambda: session.now() > 3, seconds=10)
            refusal = await session.operations.inject(InjectionRequest("stop", target, {"down_time": seconds}))
            assert refusal == Refusal("NOT_HERE", reason)
            assert read_settings(get_world_lab(session).world) == DEFAULT_SETTINGS

    run_in_virtual_time(scenario())


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "params"), [("stop", {"down_time": 40}), ("long-absence", {})])
def test_tikv_older_than_7_4_is_refused(monkeypatch: pytest.MonkeyPatch, kind: str, params: dict) -> None:
    """Both faults change TiKV settings online, which older versions would persist in their config file."""
    monkeypatch.setattr("console.sim.wire.pd.views.PD_VERSION", "7.1.6")  # also reported for the stores

    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=4)) as session:
            await session.wait_until(lambda: session.now() > 3, seconds=10)
            refusal = await session.operations.inject(InjectionRequest(kind, "tikv1", params))
            assert "this fault requires TiKV 7.4" in str(refusal)
            assert read_settings(get_world_lab(session).world) == DEFAULT_SETTINGS

    run_in_virtual_time(scenario())


@pytest.mark.thorough
@pytest.mark.parametrize(("kind", "params"), [("stop", {"down_time": 60}), ("long-absence", {}), ("eviction", {})])
def test_revert_does_not_modify_replaced_cluster(kind: str, params: dict) -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=4)) as session:
            lab = get_world_lab(session)
            await session.wait_until(lambda: session.now() > 3, seconds=10)
            (injection,) = await session.operations.inject(InjectionRequest(kind, "tikv1", params))
            lab.world.pd.id += 1  # A new cluster ID means that the cluster was replaced.
            down_time, _ = read_settings(lab.world)
            store_config = dict(lab.world.stores[1].config)
            evicted_stores = await list_evicted_stores(lab)

            (revert,) = await session.operations.revert_injections([injection.id], "the test")

            assert revert.outcome == Outcome.COMPLETE
            assert "the cluster was replaced" in revert.detail
            assert read_settings(lab.world)[0] == down_time
            assert lab.world.stores[1].config == store_config
            assert await list_evicted_stores(lab) == evicted_stores

    run_in_virtual_time(scenario())


@pytest.mark.thorough
@pytest.mark.parametrize("is_target_gone", [False, True], ids=["target exists", "target was removed"])
def test_revert_restores_previous_settings(monkeypatch: pytest.MonkeyPatch, is_target_gone: bool) -> None:
    async def lose_target(*_: Any) -> None:
        raise TargetGoneError("it was removed")

    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=4)) as session:
            lab = get_world_lab(session)
            lab.world.pd.config.update_values({"schedule.max-store-down-time": "1h"})
            await session.wait_until(lambda: session.now() > 3, seconds=10)

            injections = await session.operations.inject(InjectionRequest("stop", "tikv1", {"down_time": 60}))
            assert not isinstance(injections, Refusal), injections
            # The stores get max-peer-down-duration, and half of it as peer-stale-state-check-interval.
            assert read_settings(lab.world) == ("1m0s", {"60s", "30s"})

            if is_target_gone:
                monkeypatch.setattr(get_platform(lab).kinds["stop"], "revert", lose_target)
            (revert,) = await session.operations.revert_injections([injections[0].id], "the test")
            assert revert.outcome is Outcome.COMPLETE
            assert read_settings(lab.world) == ("1h0m0s", {"10m", "5m"})  # the stores get TiKV's defaults back

    run_in_virtual_time(scenario())


@pytest.mark.longest
def test_replica_repair_experiment_is_confirmed(tmp_path: Path) -> None:
    async def scenario() -> None:
        async with open_virtual_session(seed=1, cluster=ClusterSpec(stores=4, regions=8)) as session:
            assert session.resources.actor is not None
            experiment = load_experiment("domain-replica-repair")
            run = await run_experiment(RunHarness(session, tmp_path), experiment, lambda *_: None)
        # The stopped store starts with 6 replicas (8 regions * 3 replicas / 4 stores), and PD replaces them all.
        assert run.status == Status.CONFIRMED, run.why
        assert run.effects.lost_replicas == (6, 0), run.why

    run_in_virtual_time(scenario())
