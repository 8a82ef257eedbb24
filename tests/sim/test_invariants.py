"""Test the simulator's invariants and determinism under arbitrary actions.

The default cluster has 3 PD members, 3 stores and a workload whose `target` is 3,000 ops/s (None is unthrottled).
`list_op_counts` returns the completed operations of each second.
"""

from __future__ import annotations

import contextlib
import re
from collections.abc import Callable

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.network.netns import Rule
from console.sim.physics.world import World

from .worlds import advance, get_store_states, list_op_counts

TIKV1_STORE_ID = 4
SERVICES = ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2", "ycsb")
NETWORK_NAME = "tikvlab_chaos"


def _drop(world: World, name: str) -> None:
    world.find_container(name).netns.add(Rule("in", "drop", comment="test"))


def _connect(world: World, name: str) -> None:
    world.network_calls.connect(world.find_network(NETWORK_NAME), world.find_container(name), (name,))


WORLD_ACTIONS: dict[str, Callable[[World, str], object]] = {
    "kill": lambda world, service: world.calls.kill(world.find_container(service)),
    "stop": lambda world, service: world.calls.stop(world.find_container(service), grace=5),
    "start": lambda world, service: world.calls.start(world.find_container(service)),
    "restart": lambda world, service: world.calls.restart(world.find_container(service)),
    "pause": lambda world, service: world.calls.pause(world.find_container(service)),
    "unpause": lambda world, service: world.calls.unpause(world.find_container(service)),
    "cut": lambda world, service: world.network_calls.disconnect(
        world.find_network(NETWORK_NAME), world.find_container(service)
    ),
    "join": _connect,
    "drop": _drop,
    "undrop": lambda world, service: world.find_container(service).netns.clear(),
    "crash": lambda world, service: world.crash(world.find_container(service), code=1),
    "quota": lambda world, service: world.calls.update(world.find_container(service), {"cpu_quota": 20_000}),
    "resign": lambda world, _service: world.pd.elections.transfer_leadership(),
    "evict": lambda world, _service: world.pd.schedule.evict_leaders(TIKV1_STORE_ID),
}
# Lists of (action, service, seconds to wait afterward).
ACTION_LISTS = st.lists(
    st.tuples(st.sampled_from(sorted(WORLD_ACTIONS)), st.sampled_from(SERVICES), st.floats(0.0, 15.0)), max_size=14
)


def apply_actions(
    world: World, actions: list[tuple[str, str, float]], check: Callable[[World], None] = lambda _: None
) -> None:
    """Apply the actions in order, and ignore those that the engine refuses."""
    for action, service, wait_s in actions:
        with contextlib.suppress(EngineRefusalError):
            WORLD_ACTIONS[action](world, service)
        advance(world, wait_s)
        check(world)


def read_counters(world: World) -> None:
    """Update the lazy counters, as an observer's read does. This must not affect the simulation."""
    for _ in range(3):
        world.update_counters()


def check_invariants(world: World) -> None:
    """Check what holds at every moment."""
    for region in world.raft.regions.values():
        assert region.leader == 0 or region.leader in region.peers  # 0 means no leader.
        assert not region.healthy or world.raft.can_commit(region, region.leader)
        assert region.healthy == (region.id not in world.raft.unhealthy)
        assert region.reported_leader == 0 or region.reported_leader in region.peers

    # The cached leader counts match the regions, both in Raft and as last reported to PD.
    leaders = [region.leader for region in world.raft.regions.values()]
    reported_leaders = [region.reported_leader for region in world.raft.regions.values()]
    for store in world.stores:
        assert world.raft.leaders[store] == leaders.count(store)
        assert world.pd.stores.leader_counts[store] == reported_leaders.count(store)

    for container in world.engine.containers.values():
        assert (container.pid > 0) == container.alive
        # a container that is about to start already has its address
        assert bool(container.address) == bool(container.endpoints) or not container.alive
        assert container.status in ("running", "paused", "exited", "restarting")

    pd_leader = world.pd.serving_leader
    assert pd_leader is None or pd_leader.container.running
    assert 0 <= world.routes.unusable_share <= 1.000001  # a fraction, with room for rounding
    for count in list_op_counts(world)[-3:]:
        assert count <= 40_000  # a sanity limit, far above the cluster's capacity


def revert_all(world: World) -> None:
    advance(world, 8)  # Let pending calls, such as a stop with its 5s grace period, finish.
    world.pd.schedule.stop_eviction(TIKV1_STORE_ID)
    for name in SERVICES:
        container = world.find_container(name)
        container.netns.clear()
        for action in ("unpause", "join", "start"):
            with contextlib.suppress(EngineRefusalError):
                WORLD_ACTIONS[action](world, name)
            advance(world, 0.5)
        world.calls.update(container, {"cpu_quota": -1})  # unlimited
    advance(world, 1)


@pytest.mark.thorough
@settings(max_examples=20)
@given(ACTION_LISTS, st.integers(0, 1000), st.sampled_from([None, 2000]))
def test_every_cluster_heals_when_all_is_reverted(
    actions: list[tuple[str, str, float]], seed: int, target: int | None
) -> None:
    """The invariants hold after every action, and the cluster is healthy 150s after the last revert."""
    world = World(ClusterSpec(seed=seed, target=target))
    world.advance(20)

    apply_actions(world, actions, check_invariants)
    revert_all(world)
    advance(world, 150)

    check_invariants(world)
    assert not world.raft.unhealthy
    assert not world.routes.lost_regions
    assert world.pd.serving_leader is not None
    assert get_store_states(world) == {"Up"}
    assert sorted(world.raft.leaders[s] for s in world.stores) in ([4, 4, 4], [3, 4, 5])  # 12 regions, balanced
    assert not world.pd.stores.find_regions("pending-peer")
    assert min(list_op_counts(world)[-5:]) > 500
    client_threads = world.workload.threads.threads if world.workload.threads else []
    assert not any(thread.region for thread in client_threads), "a client thread still waits for a region"


@pytest.mark.thorough
@settings(max_examples=15)
@given(ACTION_LISTS, st.integers(0, 1000))
def test_same_seed_and_actions_give_the_same_world(actions: list[tuple[str, str, float]], seed: int) -> None:
    """Events and log lines are identical, regardless of intermediate reads."""

    def describe_run(with_reads: bool) -> list[str]:
        world = World(ClusterSpec(seed=seed))
        world.advance(10)
        apply_actions(world, actions, read_counters if with_reads else lambda _: None)
        advance(world, 20)
        events = [f"{e.at_ns} {e.kind} {e.action} {dict(e.attributes)}" for e in world.engine.bus.list_past_events()]
        # Reads change the rounding of float sums, so rates and latencies are not compared.
        text = [re.sub(r"(OPS|Avg\(us\)|\d+th\(us\)): [\d.]+", "", line.text) for line in world.load.container.log]
        return events + text

    baseline = describe_run(with_reads=False)
    assert describe_run(with_reads=False) == baseline
    assert describe_run(with_reads=True) == baseline


def test_another_seed_gives_another_world() -> None:
    """Noise, phases and ids differ."""
    first = World(ClusterSpec(seed=1))
    second = World(ClusterSpec(seed=2))
    first.advance(60)
    second.advance(60)

    assert list_op_counts(first) != list_op_counts(second)
    assert first.pd.id != second.pd.id
    assert set(first.engine.containers) != set(second.engine.containers)


@pytest.mark.parametrize(
    ("option", "value"),
    [
        ("members", 0),
        ("stores", 0),
        ("regions", 0),
        ("threads", 0),
        ("target", -1),
        ("read_share", 2.0),
        ("noise", -1.0),
        ("replicas", 0),
    ],
)
def test_an_impossible_cluster_is_refused_by_name(option: str, value: float) -> None:
    with pytest.raises(ValueError, match=option):
        ClusterSpec(**{option: value})  # type: ignore[arg-type]


@pytest.mark.parametrize(("members", "stores", "regions"), [(1, 1, 1), (5, 7, 40), (3, 60, 600)])
def test_clusters_of_other_sizes_work(members: int, stores: int, regions: int) -> None:
    world = World(ClusterSpec(members=members, stores=stores, regions=regions))
    world.advance(40)
    check_invariants(world)
    assert get_store_states(world) == {"Up"}
    assert min(list_op_counts(world)[5:]) > 1500  # over half the target, after a 5s warm-up
