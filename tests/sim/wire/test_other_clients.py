"""Test that a store's own counters include the requests of foreign clients."""

import pytest

from console.monitor.observe.tikv_metrics import reduce_metrics
from console.sim.physics.world import World
from console.sim.wire.tikv.metrics import render_tikv_metrics
from tests.sim.worlds import advance, finish_call, measure_ops, simulate_world


def count_requests(world: World) -> float:
    """Return the requests that all stores have answered, by their own /metrics."""
    return sum(reduce_metrics(render_tikv_metrics(world, node))["grpc_n"] for node in world.stores.values())


def measure_request_rate(world: World) -> float:
    """Run for 10s, and return the requests per second that the stores counted."""
    before = count_requests(world)
    advance(world, 10)
    return (count_requests(world) - before) / 10


def test_store_counts_the_requests_of_all_clients() -> None:
    """The first client sends 3,000 ops/s. The second sends 4,000, because its last `target` applies."""
    world = simulate_world(seconds=30, target=3000, noise=0.0)
    assert measure_request_rate(world) == pytest.approx(3000, rel=0.02)

    no_limits = type(world.find_container("tikv0").limits)()
    second_client = world.create_container("guest", world.engine.find_image("pingcap/go-ycsb"), {}, no_limits)
    second_client.command = ("run", "tikv", "-p", "threadcount=128", "-p", "target=0", "-p", "target=4000")
    finish_call(world, world.calls.start(second_client))
    advance(world, 1)

    assert measure_request_rate(world) == pytest.approx(7000, rel=0.02)
    # The first client's own log still shows only its requests.
    assert measure_ops(world, start=world.now - 3, end=world.now) == pytest.approx(3000, rel=0.05)
