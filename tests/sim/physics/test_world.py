"""Test that the simulator is deterministic, and works at several sizes. `promises/` checks it under random faults."""

import re

import pytest

from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World
from tests.sim.promises.invariants import check_invariants
from tests.sim.worlds import advance, get_store_states, list_op_counts


def test_reading_the_counters_does_not_change_the_world() -> None:
    def describe_run(*, reads_counters: bool) -> list[str]:
        world = World(ClusterSpec(seed=5))
        calls = world.calls
        for call, name in ((calls.kill, "tikv0"), (calls.pause, "pd1"), (calls.start, "tikv0"), (calls.unpause, "pd1")):
            advance(world, 7.3)
            call(world.find_container(name))
            if reads_counters:
                world.update_counters()
        advance(world, 20)
        events = [f"{e.at_ns} {e.kind} {e.action} {dict(e.attributes)}" for e in world.engine.bus.list_past_events()]
        # Reads change the rounding of float sums, so rates and latencies are not compared.
        text = [re.sub(r"(OPS|Avg\(us\)|\d+th\(us\)): [\d.]+", "", line.text) for line in world.load.container.log]
        return events + text

    assert describe_run(reads_counters=True) == describe_run(reads_counters=False)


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
