"""Test the simulator's event order and timing against the recordings and docs/facts.

Times vary by seed, so the tests compare the mean of several seeds. A flight is one simulated run. Signal times
are seconds after the injection (`in:`) or after the revert (`back:`).
A signal is the first occurrence of an event; "client complains" is an error in go-ycsb's log.
"""

from collections.abc import Callable
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import pytest

from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World

from .flights import Signals, SimFlight, read_signals, sort_signals

SEEDS = range(1, 7)

# (flight, signal, maximum seconds between the recorded time and the simulated mean)
TOLERANCES = [
    ("kill_store_leader", "in:docker kill", 0.3),
    ("kill_store_leader", "in:docker die", 0.3),
    ("kill_store_leader", "in:probe fails", 0.3),
    ("kill_store_leader", "in:client complains", 0.3),
    ("kill_store_leader", "in:leaders move", 3.0),
    ("kill_store_leader", "in:pending peers", 3.0),
    ("kill_store_leader", "in:PD disconnected", 4.0),
    ("kill_store_leader", "back:docker start", 0.4),
    ("kill_store_leader", "back:client connected", 4.0),
    ("kill_store_leader", "back:probe answers", 3.0),
    ("pause_store_leader", "in:docker pause", 0.15),
    ("pause_store_leader", "in:probe fails", 0.3),
    ("pause_store_leader", "in:workload at zero", 1.1),
    ("pause_store_leader", "in:leaders move", 3.0),
    ("pause_store_leader", "in:pending peers", 3.0),
    ("pause_store_leader", "in:client keepalive failed", 0.15),
    ("pause_store_leader", "in:client complains", 0.15),
    ("pause_store_leader", "in:PD disconnected", 4.0),
    ("pause_store_leader", "back:docker unpause", 0.15),
    ("pause_store_leader", "back:probe answers", 0.2),
    ("pause_store_leader", "back:client connected", 0.5),
    ("partition_store_leader", "in:probe fails", 0.3),
    ("partition_store_leader", "in:client complains", 0.3),
    ("partition_store_leader", "in:workload at zero", 1.1),
    ("partition_store_leader", "in:leaders move", 3.0),
    ("partition_store_leader", "in:pending peers", 3.0),
    ("partition_store_leader", "in:PD disconnected", 4.0),
    ("partition_store_leader", "back:probe answers", 0.2),
    ("partition_store_leader", "back:PD up", 2.5),
    ("partition_store_leader", "back:client connected", 2.5),
    ("kill_pd_leader", "in:docker kill", 0.3),
    ("kill_pd_leader", "in:docker die", 0.3),
    ("kill_pd_leader", "in:PD redirect failed", 0.3),
    ("kill_pd_leader", "in:PD health false", 0.3),
    ("kill_pd_leader", "in:client complains", 1.0),
    ("kill_pd_leader", "in:PD leader new", 1.2),
    ("kill_pd_leader", "in:all stores disconnected", 1.2),
    ("kill_pd_leader", "in:all stores up", 2.5),
    ("kill_pd_leader", "in:client switched PD leader", 1.8),
    ("kill_pd_leader", "back:docker start", 0.7),
    ("kill_pd_leader", "back:PD health true", 0.7),
]

# The order of events, which is the same in the record and in every simulated flight.
SIGNAL_ORDERS = {
    "kill_store_leader": ["in:docker kill", "in:docker die", "in:leaders move", "in:PD disconnected"],
    "pause_store_leader": [
        "in:workload at zero",
        "in:leaders move",
        "in:client complains",
        "in:client keepalive failed",
    ],
    "partition_store_leader": ["in:probe fails", "in:client complains", "in:workload at zero", "in:leaders move"],
    "kill_pd_leader": [
        "in:docker kill",
        "in:docker die",
        "in:client complains",
        "in:PD leader new",
        "in:all stores up",
    ],
}


def _get_network(world: World) -> Any:
    return world.find_network(f"{world.spec.project}_chaos")


def _kill(world: World, name: str) -> Any:
    return world.calls.kill(world.find_container(name))


def _start(world: World, name: str) -> Any:
    return world.calls.start(world.find_container(name))


def _pause(world: World, name: str) -> Any:
    return world.calls.pause(world.find_container(name))


def _unpause(world: World, name: str) -> Any:
    return world.calls.unpause(world.find_container(name))


def _disconnect(world: World, name: str) -> Any:
    return world.network_calls.disconnect(_get_network(world), world.find_container(name))


def _reconnect(world: World, name: str) -> Any:
    return world.network_calls.connect(_get_network(world), world.find_container(name), (name,))


def _stop(world: World, name: str) -> Any:
    return world.calls.stop(world.find_container(name))


def _restart(world: World, name: str) -> Any:
    return world.calls.restart(world.find_container(name))


def _do_nothing(_world: World, _name: str) -> None:
    return None


class Flight(NamedTuple):
    target: str
    inject: Callable[..., Any]
    revert: Callable[..., Any]
    fault_s: float
    recovery_s: float  # observation time after the revert


FLIGHTS = {
    "kill_store_leader": Flight("tikv1", _kill, _start, fault_s=60, recovery_s=35),
    "pause_store_leader": Flight("tikv1", _pause, _unpause, fault_s=45, recovery_s=40),
    "partition_store_leader": Flight("tikv1", _disconnect, _reconnect, fault_s=50, recovery_s=45),
    "kill_pd_leader": Flight("pd leader", _kill, _start, fault_s=30, recovery_s=30),
    # Long enough to see transactions resume before the revert.
    "lose_pd_leader": Flight("pd leader", _kill, _start, fault_s=45, recovery_s=5),
    "pause_pd_leader": Flight("pd leader", _pause, _unpause, fault_s=30, recovery_s=15),
    "stop_store": Flight("tikv1", _stop, _start, fault_s=40, recovery_s=20),
    "stop_pd_leader": Flight("pd leader", _stop, _start, fault_s=30, recovery_s=15),
    "restart_store": Flight("tikv1", _restart, _do_nothing, fault_s=40, recovery_s=5),
}
_signal_cache: dict[tuple[str, str], list[Signals]] = {}


def simulate_all_seeds(name: str, mode: str = "raw") -> list[Signals]:
    """Return the signals of the simulated flights of all seeds; each flight runs only once."""
    key = (name, mode)
    if key not in _signal_cache:
        target, inject, revert, fault_s, recovery_s = FLIGHTS[name]
        # As in the recordings: an unthrottled workload and Compose v1 container names.
        specs = [ClusterSpec(seed=s, target=None, separator="_", mode=mode) for s in SEEDS]  # type: ignore[arg-type]
        _signal_cache[key] = [SimFlight(spec, target, inject, revert, fault_s, recovery_s).out for spec in specs]
    return _signal_cache[key]


@pytest.mark.thorough
@pytest.mark.parametrize(("flight", "signal", "tolerance"), TOLERANCES)
def test_signal_times_match_recording(records: Path, flight: str, signal: str, tolerance: float) -> None:
    """Every simulated run shows each recorded signal, and the mean time is within tolerance."""
    real = read_signals(records / f"{flight}.jsonl.gz")[signal]
    simulated = [signals[signal] for signals in simulate_all_seeds(flight)]
    assert abs(fmean(simulated) - real) <= tolerance, f"recorded {real}, simulated {simulated}"


@pytest.mark.thorough
@pytest.mark.parametrize("flight", SIGNAL_ORDERS)
def test_signal_order_matches_recording(records: Path, flight: str) -> None:
    names = SIGNAL_ORDERS[flight]
    assert sort_signals(read_signals(records / f"{flight}.jsonl.gz"), names) == names
    for signals in simulate_all_seeds(flight):
        assert sort_signals(signals, names) == names, signals


def _check_signal(flight: str, signal: str, earliest_s: float, latest_s: float, mode: str = "raw") -> None:
    for signals in simulate_all_seeds(flight, mode):
        assert signal in signals, f"{flight}: {signal} was never seen; {signals}"
        assert earliest_s <= signals[signal] <= latest_s, (
            f"{flight}: {signal} at {signals[signal]}, expected {earliest_s} to {latest_s}"
        )


@pytest.mark.thorough
@pytest.mark.parametrize("flight", ["kill_store_leader", "pause_store_leader", "partition_store_leader"])
def test_pd_notices_in_ten_to_twenty_seconds(flight: str) -> None:
    """Heartbeats are 10 s apart, and Disconnected means one older than 20 s (docs/facts/tikv.md 0.9)."""
    _check_signal(flight, "in:PD disconnected", earliest_s=10.0, latest_s=20.3)


@pytest.mark.thorough
@pytest.mark.parametrize("flight", ["kill_store_leader", "pause_store_leader", "partition_store_leader"])
def test_clients_recover_with_the_new_leaders(flight: str) -> None:
    """Clients recover 11-21s after the loss (docs/facts/tikv.md 2.2), without waiting for the store to return.

    One more second is allowed, because the interval that shows it ends up to a second later.
    """
    _check_signal(flight, "in:workload back", earliest_s=11.0, latest_s=22.0)


@pytest.mark.thorough
def test_a_silent_store_is_noticed_by_its_client_after_fourteen_seconds() -> None:
    """Keepalive takes 10 + 3 + 1 s (docs/facts/tikv.md 0.5); clients wait that long although leaders were elected."""
    _check_signal("pause_store_leader", "in:client keepalive failed", earliest_s=13.9, latest_s=14.3)
    _check_signal("pause_store_leader", "in:workload back", earliest_s=14.0, latest_s=22.0)


@pytest.mark.thorough
def test_a_paused_pd_leader_is_replaced_in_eleven_to_twelve_seconds() -> None:
    """The measured time is 10.9-12.0s (docs/facts/tikv.md 0.6). A command takes up to 0.12s to apply."""
    _check_signal("pause_pd_leader", "in:PD leader new", earliest_s=10.9, latest_s=12.2)


@pytest.mark.thorough
def test_a_killed_pd_leader_is_replaced_in_eleven_to_thirteen_seconds() -> None:
    """The measured time is 10.7-12.9s (docs/facts/tikv.md 0.6)."""
    _check_signal("kill_pd_leader", "in:PD leader new", earliest_s=10.7, latest_s=13.0)


@pytest.mark.thorough
def test_stopped_pd_leader_is_replaced_in_about_a_second() -> None:
    """The measured failover time is 0.4-0.9s (docs/facts/tikv.md 0.6)."""
    _check_signal("stop_pd_leader", "in:PD leader new", earliest_s=0.3, latest_s=1.1)


@pytest.mark.thorough
def test_raw_load_does_not_depend_on_pd() -> None:
    """Its throughput does not change (docs/facts/tikv.md 4.4)."""
    for flight in ("kill_pd_leader", "pause_pd_leader", "stop_pd_leader"):
        assert not [signals for signals in simulate_all_seeds(flight) if "in:workload at zero" in signals]


@pytest.mark.thorough
def test_transactions_wait_thirty_seconds_for_a_killed_pd_leader() -> None:
    """They wait 30.0-30.5 s, 14 s if it is frozen (docs/facts/tikv.md 0.7). An interval shows it up to 2 s later."""
    _check_signal("lose_pd_leader", "in:workload at zero", earliest_s=1.0, latest_s=2.2, mode="txn")
    _check_signal("lose_pd_leader", "in:workload back", earliest_s=30.0, latest_s=32.3, mode="txn")
    _check_signal("pause_pd_leader", "in:workload back", earliest_s=14.0, latest_s=16.4, mode="txn")


@pytest.mark.thorough
def test_a_stopped_store_loses_its_leaders_before_it_dies() -> None:
    """Its leaders move first, its exit code is 0, and hardly any operation is lost (docs/facts/tikv.md 5.1 row 5)."""
    for signals in simulate_all_seeds("stop_store"):
        assert signals["in:leaders move"] < signals["in:docker die"] < 10
        assert "in:workload at zero" not in signals
        assert "in:client complains" in signals


@pytest.mark.thorough
def test_a_restarted_store_is_never_disconnected() -> None:
    """The store is back before its last heartbeat is 20s old (docs/facts/tikv.md 5.1 row 2)."""
    for signals in simulate_all_seeds("restart_store"):
        assert "in:PD disconnected" not in signals
        assert "in:workload at zero" not in signals


@pytest.mark.thorough
def test_reverted_stores_are_up_again() -> None:
    """TiKV sends a heartbeat at startup. The recordings are no reference here, because their mock stores did not."""
    _check_signal("kill_store_leader", "back:PD up", earliest_s=2.0, latest_s=5.0)
    _check_signal("pause_store_leader", "back:PD up", earliest_s=0.0, latest_s=1.0)
    _check_signal("partition_store_leader", "back:PD up", earliest_s=0.0, latest_s=5.0)
