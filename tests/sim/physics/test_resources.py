"""Test simulated CPU, memory and disk: their counters, and the effect of their limits.

`simulate_world` runs a healthy cluster for `seconds`, by default with 3 stores, 12 regions and 3000 ops/s of load.
A store's memory grows from 140 MiB toward 500 MiB, and its limit is 1 GiB. Its disk has 100 GiB. Every 60s, it checks
whether the 5 GiB reserve is still free, and is AlmostFull if not.
"""

import pytest

from console.sim.physics.kernel.event_queue import SimOperation
from tests.sim.worlds import (
    advance,
    finish_call,
    get_store_states,
    list_actions,
    list_op_counts,
    measure_ops,
    record_events,
    simulate_world,
)

TIKV1_STORE_ID = 4
MIB = 1 << 20
GIB = 1 << 30


def test_cpu_counter_tracks_load() -> None:
    """The counter resets on restart and stops during a pause."""
    world = simulate_world(seconds=30, noise=0.0)
    store = world.find_container("tikv1")
    cpu = world.usages[store.id].meters["cpu"]

    before = cpu.get_value(world.now)
    advance(world, 10)
    world.update_counters()
    cores_used = (cpu.get_value(world.now) - before) / 10
    assert 0.05 < cores_used < 0.12  # An idle store uses 0.02 cores.

    finish_call(world, world.calls.restart(store))
    assert cpu.get_value(world.now) < 0.1

    finish_call(world, world.calls.pause(store))
    stopped = cpu.get_value(world.now)
    advance(world, 5)
    world.update_counters()
    assert cpu.get_value(world.now) == stopped


def test_memory_limit_below_usage_is_an_oom_kill() -> None:
    """The events are oom and die 137, and OOMKilled is set."""
    world = simulate_world(seconds=60)
    store = world.find_container("tikv1")
    events = record_events(world)
    assert world.usages[store.id].measure_memory() > 250 * MIB

    finish_call(world, world.calls.update(store, {"memory": 200 * MIB, "memory_swap": 200 * MIB}))
    advance(world, 3)

    assert list_actions(events)[:3] == ["container update", "container oom", "container die 137"]
    assert store.status == "exited"
    assert store.oom_killed
    assert store.exit_code == 137


@pytest.mark.thorough
def test_memory_growth_past_limit_causes_later_oom_kill() -> None:
    """The restart policy then restarts the container (docs/facts/tikv.md 5.1 row 4)."""
    world = simulate_world(seconds=10)
    store = world.find_container("tikv1")
    finish_call(
        world, world.calls.update(store, {"memory": 330 * MIB, "memory_swap": 330 * MIB, "restart_policy": "always"})
    )
    advance(world, 5)
    assert store.status == "running"  # It passes 330 MiB only after about 70s of uptime.
    advance(world, 200)
    assert store.restart_count >= 1


@pytest.mark.thorough
def test_default_memory_limit_causes_no_oom_kill() -> None:
    world = simulate_world(seconds=1000)
    assert all(c.status == "running" for c in world.engine.containers.values())
    assert 400 * MIB < world.usages[world.find_container("tikv0").id].measure_memory() < 700 * MIB


def test_full_disk_stalls_workload_until_space_is_freed() -> None:
    """AlmostFull refuses writes, so the closed loop stops until space is freed (docs/facts/tikv.md 3.4)."""
    world = simulate_world(seconds=30)
    node = world.stores[TIKV1_STORE_ID]

    node.set_disk(filler=node.disk.available - GIB)  # leaves 1 GiB free
    advance(world, 61)
    assert node.disk.full

    fault_at = world.now
    advance(world, 5)
    assert measure_ops(world, start=fault_at + 2, end=world.now) < 100
    assert world.raft.leaders[TIKV1_STORE_ID] == 4  # It still leads a third of the regions.

    node.set_disk(filler=0)
    advance(world, 75)
    assert measure_ops(world, start=world.now - 5, end=world.now) > 2000
    assert any("disk usage Normal->AlmostFull" in line.text for line in node.container.log)


def test_slow_disk_reduces_throughput_while_stores_stay_up() -> None:
    """Raft log appends take longer, and heartbeats continue. `target=None` runs the workload at full speed."""
    world = simulate_world(seconds=30, target=None, noise=0.0)
    before = measure_ops(world, start=10, end=30)

    world.stores[TIKV1_STORE_ID].set_disk(delay_s=0.05)
    advance(world, 10)

    during = measure_ops(world, start=world.now - 5, end=world.now)
    assert during < 0.3 * before
    appends = world.stores[TIKV1_STORE_ID].counters.append
    mean_append_s = appends.sum / appends.total
    assert mean_append_s > 0.002  # far below the 50ms delay, because the mean includes the healthy 30s
    assert get_store_states(world) == {"Up"}


def test_full_disk_does_not_affect_read_only_workload() -> None:
    """Without writes no operation waits."""
    world = simulate_world(seconds=30, read_share=1.0)
    node = world.stores[TIKV1_STORE_ID]
    node.set_disk(filler=node.disk.available)
    advance(world, 70)
    assert min(list_op_counts(world, since=95)) > 2000  # The disk check has run by 90s.


def test_fallocate_in_the_container_fills_its_disk() -> None:
    """`rm` frees the space again, and more than there is fails."""
    world = simulate_world(seconds=5)
    node = world.stores[TIKV1_STORE_ID]
    free = node.disk.available
    output: list[str] = []

    def start_command(command: str) -> SimOperation:
        output.clear()
        execution = world.execs.create(node.container, tuple(command.split()), stdout=True, stderr=True, tty=False)
        return world.execs.start(execution, lambda _stream, text: output.append(text))

    elapsed_s = finish_call(world, start_command("fallocate -l 10G /data/fill"))
    assert elapsed_s < 1
    assert node.disk.available == free - 10 * GIB

    overfill = start_command("fallocate -l 1T /data/more")
    finish_call(world, overfill)
    assert overfill.value == 1  # the exit code
    assert "No space left" in output[0]

    finish_call(world, start_command("rm -f /data/fill"))
    assert node.disk.available == free
