"""Test that a store's own counters include the requests of foreign clients."""

from __future__ import annotations

import pytest

from console.observe.tikv_metrics import reduce_metrics
from console.sim.physics.world import World
from console.sim.wire.tikv.metrics import render_tikv_metrics

from .worlds import advance, finish_call, measure_ops, simulate_world


def count_answered(world: World) -> float:
    """Return the requests that all stores have answered, by their own /metrics."""
    return sum(reduce_metrics(render_tikv_metrics(world, node))["grpc_n"] for node in world.stores.values())


def test_store_counts_the_requests_of_all_clients() -> None:
    """The cluster's client sends 3,000 operations/s, and a guest as many as its last `target` says."""
    world = simulate_world(seconds=30, noise=0.0)
    initial_count = count_answered(world)
    advance(world, 10)
    assert (count_answered(world) - initial_count) / 10 == pytest.approx(3000, rel=0.02)
    guest = world.create_container(
        "guest", world.engine.find_image("pingcap/go-ycsb"), {}, type(world.find_container("tikv0").limits)()
    )
    guest.command = ("run", "tikv", "-p", "threadcount=128", "-p", "target=0", "-p", "target=4000")
    finish_call(world, world.calls.start(guest))
    advance(world, 1)
    before = count_answered(world)
    advance(world, 10)
    assert (count_answered(world) - before) / 10 == pytest.approx(7000, rel=0.02)
    assert measure_ops(world, world.now - 3, world.now) == pytest.approx(3000, rel=0.05)
