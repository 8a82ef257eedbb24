"""Test the simulator's invariants and determinism under arbitrary actions."""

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

from .worlds import advance, list_intervals

TIKV1_STORE_ID = 4
SERVICES = ("pd0", "pd1", "pd2", "tikv0", "tikv1", "tikv2", "ycsb")
NETWORK_NAME = "tikvlab_chaos"


def _drop(world: World, name: str) -> None:
    world.find_container(name).netns.add(Rule("in", "drop", comment="test"))


def _connect(world: World, name: str) -> None:
    world.network_calls.connect(world.find_network(NETWORK_NAME), world.find_container(name), (name,))


WORLD_ACTIONS: dict[str, Callable[[World, str], object]] = {
    "kill": lambda w, s: w.calls.kill(w.find_container(s)),
    "stop": lambda w, s: w.calls.stop(w.find_container(s), grace=5),
    "start": lambda w, s: w.calls.start(w.find_container(s)),
    "restart": lambda w, s: w.calls.restart(w.find_container(s)),
    "pause": lambda w, s: w.calls.pause(w.find_container(s)),
    "unpause": lambda w, s: w.calls.unpause(w.find_container(s)),
    "cut": lambda w, s: w.network_calls.disconnect(w.find_network(NETWORK_NAME), w.find_container(s)),
    "join": _connect,
    "drop": _drop,
    "undrop": lambda w, s: w.find_container(s).netns.clear(),
    "crash": lambda w, s: w.crash(w.find_container(s), code=1),
    "quota": lambda w, s: w.calls.update(w.find_container(s), {"cpu_quota": 20_000}),
    "resign": lambda w, _s: w.pd.elections.transfer_leadership(),
    "evict": lambda w, _s: w.pd.schedule.evict_leaders(TIKV1_STORE_ID),
}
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
    """Read the counters three times."""
    for _ in range(3):
        world.update_counters()


def check_invariants(world: World) -> None:
    """Check what holds at every moment."""
    for region in world.raft.regions.values():
        assert region.leader == 0 or region.leader in region.peers  # 0 means no leader.
        assert not region.healthy or world.raft.can_commit(region, region.leader)
        assert region.healthy == (region.id not in world.raft.unhealthy)
        assert region.reported_leader == 0 or region.reported_leader in region.peers
    led = [r.leader for r in world.raft.regions.values() if r.leader]
    for store in world.stores:
        assert world.raft.leaders[store] == led.count(store)
        assert world.pd.stores.leader_counts[store] == sum(
            r.reported_leader == store for r in world.raft.regions.values()
        )
    for container in world.engine.containers.values():
        assert (container.pid > 0) == container.alive
        # a container that is about to start already has its address
        assert bool(container.address) == bool(container.endpoints) or not container.alive
        assert container.status in ("running", "paused", "exited", "restarting")
    leading = world.pd.serving_leader
    assert leading is None or leading.container.running
    assert 0 <= world.routes.unusable_share <= 1.000001
    for _, count in list_intervals(world)[-3:]:
        assert count <= 40_000


def revert_all(world: World) -> None:
    """Revert everything."""
    advance(world, 8)
    world.pd.schedule.stop_eviction(TIKV1_STORE_ID)
    for name in SERVICES:
        container = world.find_container(name)
        container.netns.clear()
        for action in ("unpause", "join", "start"):
            with contextlib.suppress(EngineRefusalError):
                WORLD_ACTIONS[action](world, name)
            advance(world, 0.5)
        world.calls.update(container, {"cpu_quota": -1})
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
    assert {world.pd.stores.get_state_name(m) for m in world.pd.stores.metas.values()} == {"Up"}
    assert sorted(world.raft.leaders[s] for s in world.stores) in ([4, 4, 4], [3, 4, 5])  # 12 regions, balanced
    assert not world.pd.stores.find_regions("pending-peer")
    assert min(n for _, n in list_intervals(world)[-5:]) > 500
    assert all(not t.region for t in (world.workload.threads.threads if world.workload.threads else []))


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
        # a read splits sums of floats, so that only the last digit of a rate may differ
        text = [re.sub(r"(OPS|Avg\(us\)|\d+th\(us\)): [\d.]+", "", x.text) for x in world.load.container.log]
        return events + text

    baseline = describe_run(with_reads=False)
    assert describe_run(with_reads=False) == baseline
    assert describe_run(with_reads=True) == baseline


def test_another_seed_gives_another_world() -> None:
    """Noise, phases and ids differ."""
    a, b = World(ClusterSpec(seed=1)), World(ClusterSpec(seed=2))
    a.advance(60)
    b.advance(60)
    assert [n for _, n in list_intervals(a)] != [n for _, n in list_intervals(b)]
    assert a.pd.id != b.pd.id
    assert set(a.engine.containers) != set(b.engine.containers)


@pytest.mark.parametrize(
    ("bad", "named"),
    [({"members": 0}, "members"), ({"stores": 0}, "stores"), ({"regions": 0}, "regions"), ({"threads": 0}, "threads"),
     ({"target": -1}, "target"), ({"read_share": 2.0}, "read_share"), ({"noise": -1.0}, "noise"),
     ({"replicas": 0}, "replicas")],
)  # fmt: skip
def test_an_impossible_cluster_is_refused_by_name(bad: dict[str, float], named: str) -> None:
    """The error names the impossible value."""
    with pytest.raises(ValueError, match=named):
        ClusterSpec(**bad)  # type: ignore[arg-type]


@pytest.mark.parametrize(("members", "stores", "regions"), [(1, 1, 1), (5, 7, 40), (3, 60, 600)])
def test_clusters_of_other_sizes_work(members: int, stores: int, regions: int) -> None:
    world = World(ClusterSpec(members=members, stores=stores, regions=regions))
    world.advance(40)
    check_invariants(world)
    assert {world.pd.stores.get_state_name(m) for m in world.pd.stores.metas.values()} == {"Up"}
    assert min(n for _, n in list_intervals(world)[5:]) > 1500
