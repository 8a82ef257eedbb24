"""Test simulated CPU, memory and disk: their counters, and the effect of their limits."""

from __future__ import annotations

import pytest

from .worlds import advance, finish_call, list_actions, list_intervals, measure_ops, record_events, simulate_world

MIB = 1 << 20


def test_cpu_counter_tracks_load() -> None:
    """The counter resets on restart and stops during a pause."""
    world = simulate_world(30, noise=0.0)
    store = world.find_container("tikv1")
    cpu = world.usages[store.id].meters["cpu"]
    before = cpu.get_value(world.now)
    advance(world, 10)
    world.update_counters()
    busy = (cpu.get_value(world.now) - before) / 10
    assert 0.05 < busy < 0.12
    finish_call(world, world.calls.restart(store))
    assert cpu.get_value(world.now) < 0.1
    finish_call(world, world.calls.pause(store))
    stopped = cpu.get_value(world.now)
    advance(world, 5)
    world.update_counters()
    assert cpu.get_value(world.now) == stopped


def test_memory_limit_below_usage_is_an_oom_kill() -> None:
    """The events are oom and die 137, and OOMKilled is set."""
    world = simulate_world(60)
    store, events = world.find_container("tikv1"), record_events(world)
    assert world.usages[store.id].measure_memory() > 250 * MIB
    finish_call(world, world.calls.update(store, {"memory": 200 * MIB, "memory_swap": 200 * MIB}))
    advance(world, 3)
    assert list_actions(events)[:3] == ["container update", "container oom", "container die 137"]
    assert (store.status, store.oom_killed, store.exit_code) == ("exited", True, 137)


@pytest.mark.thorough
def test_memory_growth_past_limit_causes_later_oom_kill() -> None:
    """With a restart policy the container crashes again and again (docs/facts/tikv.md 5.1 row 4)."""
    world = simulate_world(10)
    store = world.find_container("tikv1")
    finish_call(
        world, world.calls.update(store, {"memory": 330 * MIB, "memory_swap": 330 * MIB, "restart_policy": "always"})
    )
    advance(world, 5)
    assert store.status == "running"
    advance(world, 200)
    assert store.restart_count >= 1


@pytest.mark.thorough
def test_default_memory_limit_causes_no_oom_kill() -> None:
    world = simulate_world(1000)
    assert all(c.status == "running" for c in world.engine.containers.values())
    assert 400 * MIB < world.usages[world.find_container("tikv0").id].measure_memory() < 700 * MIB


def test_full_disk_stalls_workload_until_space_is_freed() -> None:
    """AlmostFull refuses writes, so the closed loop stops until space is freed (docs/facts/tikv.md 3.4)."""
    world = simulate_world(30)
    node = world.stores[4]
    node.set_disk(filler=node.disk.available - (1 << 30))
    advance(world, 61)
    assert node.disk.full
    fault = world.now
    advance(world, 5)
    assert measure_ops(world, fault + 2, world.now) < 100
    assert world.raft.leaders[4] == 4
    node.set_disk(filler=0)
    advance(world, 75)
    assert measure_ops(world, world.now - 5, world.now) > 2000
    assert any("disk usage Normal->AlmostFull" in x.text for x in node.container.log)


def test_slow_disk_reduces_throughput_while_stores_stay_up() -> None:
    """Appends take longer (row 23), and heartbeats continue."""
    world = simulate_world(30, target=None, noise=0.0)
    before = measure_ops(world, 10, 30)
    world.stores[4].set_disk(delay_s=0.05)
    advance(world, 10)
    during = measure_ops(world, world.now - 5, world.now)
    assert during < 0.3 * before
    assert world.stores[4].counters.append.sum / world.stores[4].counters.append.total > 0.002
    assert all(world.pd.stores.get_state_name(m) == "Up" for m in world.pd.stores.metas.values())


def test_full_disk_does_not_affect_read_only_workload() -> None:
    """Without writes no operation waits."""
    world = simulate_world(30, read_share=1.0)
    node = world.stores[4]
    node.set_disk(filler=node.disk.available)
    advance(world, 70)
    assert min(n for t, n in list_intervals(world) if t > 95) > 2000


def test_fallocate_in_the_container_fills_its_disk() -> None:
    """`rm` frees the space again, and more than there is fails."""
    world = simulate_world(5)
    node = world.stores[4]
    free = node.disk.available
    one = world.execs.create(
        node.container, ("fallocate", "-l", "10G", "/data/fill"), stdout=True, stderr=True, tty=False
    )
    assert finish_call(world, world.execs.start(one, lambda _s, _t: None)) < 1
    assert node.disk.available == free - (10 << 30)
    two = world.execs.create(
        node.container, ("fallocate", "-l", "1T", "/data/more"), stdout=True, stderr=True, tty=False
    )
    said: list[str] = []
    op = world.execs.start(two, lambda _s, t: said.append(t))
    finish_call(world, op)
    assert op.value == 1
    assert "No space left" in said[0]
    three = world.execs.create(node.container, ("rm", "-f", "/data/fill"), stdout=True, stderr=True, tty=False)
    finish_call(world, world.execs.start(three, lambda _s, _t: None))
    assert node.disk.available == free
