"""Test the simulated engine's calls: states, exit codes, and the order of events of a real engine 20.10.24.

`simulate_world` returns a healthy cluster, and `finish_call` advances simulated time until a call returns.
In `list_actions`, the number after "kill" is the signal, and the one after "die" is the exit code.
"""

import pytest

from console.sim.physics.engine.calls import parse_signal
from console.sim.physics.engine.engine import EngineRefusalError
from tests.sim.worlds import advance, finish_call, list_actions, record_events, simulate_world

MIB = 1 << 20
GIB = 1 << 30
TIKV1_STORE_ID = 4


def test_kill_emits_kill_die_and_disconnect() -> None:
    """The container also loses its IP address and DNS name."""
    world = simulate_world()
    events = record_events(world)
    store = world.find_container("tikv1")

    finish_call(world, world.calls.kill(store))

    assert list_actions(events) == ["container kill 9", "container die 137", "network disconnect"]
    assert store.status == "exited"
    assert store.exit_code == 137
    assert store.pid == 0
    assert not store.oom_killed
    assert store.address == ""
    assert world.fabric.resolve_name(world.find_container("pd0"), "tikv1") is None


def test_graceful_stop_exits_with_zero() -> None:
    """The events are SIGTERM, die 0, network, stop; there is no SIGKILL."""
    world = simulate_world()
    events = record_events(world)
    finish_call(world, world.calls.stop(world.find_container("tikv1")))
    assert list_actions(events) == ["container kill 15", "container die 0", "network disconnect", "container stop"]


def test_stop_kills_after_the_grace_period() -> None:
    world = simulate_world()
    node = world.stores[TIKV1_STORE_ID]
    # Without this scheduler, the store keeps its leaders and never finishes its shutdown.
    world.pd.schedule.pause_scheduler("evict-stopping-store-scheduler", seconds=600)
    events = record_events(world)

    elapsed_s = finish_call(world, world.calls.stop(node.container, grace=3))

    assert list_actions(events) == [
        "container kill 15",
        "container kill 9",
        "container die 137",
        "network disconnect",
        "container stop",
    ]
    assert 3.0 < elapsed_s < 4.0


def test_restart_emits_stop_start_and_restart() -> None:
    """The container leaves its network and joins it again in between."""
    world = simulate_world()
    events = record_events(world)
    store = world.find_container("tikv1")
    before = store.started_at

    finish_call(world, world.calls.restart(store))

    assert list_actions(events) == [
        "container kill 15",
        "container die 0",
        "network disconnect",
        "container stop",
        "network connect",
        "container start",
        "container restart",
    ]
    assert store.started_at is not None
    assert before is not None
    assert store.started_at > before


def test_restart_of_a_stopped_container_only_starts_it() -> None:
    """The events are those of the real engine: connect, start, restart."""
    world = simulate_world()
    store = world.find_container("tikv1")
    finish_call(world, world.calls.stop(store))
    events = record_events(world)
    finish_call(world, world.calls.restart(store))
    assert list_actions(events) == ["network connect", "container start", "container restart"]


def test_pause_and_unpause_emit_one_event_each() -> None:
    """Invalid state changes return Docker's status codes: 409 for pause and 500 for unpause."""
    world = simulate_world()
    store = world.find_container("tikv1")
    events = record_events(world)

    finish_call(world, world.calls.pause(store))
    assert store.status == "paused"
    with pytest.raises(EngineRefusalError, match="already paused") as refused:
        world.calls.pause(store)
    assert refused.value.status == 409

    finish_call(world, world.calls.unpause(store))
    with pytest.raises(EngineRefusalError, match="is not paused") as refused:
        world.calls.unpause(store)
    assert refused.value.status == 500

    assert list_actions(events) == ["container pause", "container unpause"]


def test_stop_unpauses_container_but_kill_does_not() -> None:
    """Events are kill, unpause, die for a stop, and kill, die for a kill."""
    world = simulate_world()
    store = world.find_container("tikv1")

    finish_call(world, world.calls.pause(store))
    events = record_events(world)
    finish_call(world, world.calls.stop(store))
    assert list_actions(events)[:3] == ["container kill 15", "container unpause", "container die 0"]

    finish_call(world, world.calls.start(store))
    advance(world, 5)
    finish_call(world, world.calls.pause(store))
    events = record_events(world)
    finish_call(world, world.calls.kill(store))
    assert list_actions(events) == ["container kill 9", "container die 137", "network disconnect"]


def test_disconnect_of_a_running_container_emits_two_events() -> None:
    """Reconnecting without aliases leaves the service name unresolvable."""
    world = simulate_world()
    network = world.find_network("tikvlab_chaos")
    store = world.find_container("tikv1")
    address = store.address
    events = record_events(world)

    finish_call(world, world.network_calls.disconnect(network, store))
    assert list_actions(events) == ["network disconnect"] * 2
    with pytest.raises(EngineRefusalError, match="is not connected to network"):
        world.network_calls.disconnect(network, store)

    finish_call(world, world.network_calls.connect(network, store))
    assert store.address == address
    resolver = world.find_container("pd0")
    assert world.fabric.resolve_name(resolver, "tikv1") is None
    assert world.fabric.resolve_name(resolver, store.name) is store

    with pytest.raises(EngineRefusalError, match="already exists in network") as refused:
        world.network_calls.connect(network, store)
    assert refused.value.status == 403


def test_disconnect_of_a_stopped_container_emits_one_event() -> None:
    """Starting a container that has no network emits no network event."""
    world = simulate_world()
    network = world.find_network("tikvlab_chaos")
    store = world.find_container("tikv1")
    finish_call(world, world.calls.kill(store))
    events = record_events(world)
    finish_call(world, world.network_calls.disconnect(network, store))
    finish_call(world, world.calls.start(store))
    assert list_actions(events) == ["network disconnect", "container start"]


@pytest.mark.parametrize(
    ("changes", "status", "text"),
    [
        ({"memory": 5 * MIB}, 400, "Minimum memory limit allowed is 6MB"),
        ({"memory": 300 * MIB, "memory_swap": 200 * MIB}, 400, "Minimum memoryswap limit"),
        ({"memory": 8 * GIB}, 409, "update the memoryswap at the same time"),  # above the current 2 GiB swap limit
        ({"cpu_quota": 500}, 400, "CPU cfs quota can not be less than 1ms"),  # in microseconds
        ({"nano_cpus": 99_000_000_000}, 400, "Range of CPUs is from 0.01"),  # 99 cores on a 4-core host
        ({"nano_cpus": 500_000_000, "cpu_quota": 50_000}, 400, "cannot both be set"),
        ({"restart_policy": "sometimes"}, 400, "invalid restart policy"),
    ],
)
def test_limit_validation_matches_docker(changes: dict[str, int | str], status: int, text: str) -> None:
    world = simulate_world(seconds=1)
    with pytest.raises(EngineRefusalError, match=text) as refused:
        world.calls.update(world.find_container("tikv0"), changes)
    assert refused.value.status == status


def test_cpu_quota_conflicts_with_nano_cpus() -> None:
    """Compose's `cpus:` sets NanoCpus, which Docker does not allow together with a quota."""
    world = simulate_world(seconds=1, store_cores=1.5)
    with pytest.raises(EngineRefusalError, match="NanoCPUs has already been set") as refused:
        world.calls.update(world.find_container("tikv0"), {"cpu_quota": 10_000})
    assert refused.value.status == 409


def test_restart_policy_restarts_crashed_process() -> None:
    """A container that was killed by hand is not restarted."""
    world = simulate_world()
    store = world.find_container("tikv1")
    finish_call(world, world.calls.update(store, {"restart_policy": "always"}))

    world.crash(store)
    assert store.status == "exited"
    advance(world, 2)
    assert store.status == "running"
    assert store.restart_count == 1

    finish_call(world, world.calls.kill(store))
    advance(world, 30)
    assert store.status == "exited"


def test_on_failure_policy_stops_at_max_retries() -> None:
    """The first two crashes are followed by a restart. After the third, the container stays down."""
    world = simulate_world()
    store = world.find_container("tikv1")
    finish_call(world, world.calls.update(store, {"restart_policy": "on-failure", "restart_max": 2}))

    for _ in range(4):
        if store.alive:
            world.crash(store, code=1)
        advance(world, 3)

    assert store.status == "exited"
    assert store.restart_count == 2
    assert store.exit_code == 1


def test_container_is_found_by_name_id_or_prefix() -> None:
    """A container that does not exist is 404 with the engine's message."""
    world = simulate_world(seconds=1)
    store = world.find_container("tikv1")
    assert world.engine.find_container(store.id) is store
    assert world.engine.find_container(store.id[:12]) is store
    assert world.engine.find_container(f"/{store.name}") is store
    with pytest.raises(EngineRefusalError, match="No such container: nobody") as refused:
        world.engine.find_container("nobody")
    assert refused.value.status == 404


@pytest.mark.parametrize(("text", "number"), [("", 9), ("9", 9), ("KILL", 9), ("SIGTERM", 15), ("usr1", 10)])
def test_parse_signal(text: str, number: int) -> None:
    """As with `docker kill`, the default is SIGKILL."""
    assert parse_signal(text) == number


def test_unknown_signal_is_refused() -> None:
    with pytest.raises(EngineRefusalError, match="Invalid signal: FOO"):
        parse_signal("FOO")
