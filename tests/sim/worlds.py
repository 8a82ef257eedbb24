"""Helpers for testing the simulator's cluster model directly, without sockets."""

import math
import re
from typing import Any

from console.sim.physics.engine.engine import SimEngineEvent
from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.world import World

_SUMMARY = re.compile(
    r"(\S+)\s*- Takes\(s\): ([\d.]+), Count: (\d+), OPS: ([\d.]+), Avg\(us\): (\d+), .*99th\(us\): (\d+)"
)


def simulate_world(seconds: float = 30.0, **spec: Any) -> World:
    """Create a simulated world and run it for `seconds`."""
    world = World(ClusterSpec(**spec))
    world.advance(seconds)
    return world


def advance(world: World, seconds: float) -> World:
    """Advance simulated time by `seconds`."""
    world.advance(world.now + seconds)
    return world


def finish_call(world: World, op: SimOperation | None, within: float = 60.0) -> float:
    """Advance time until the operation completes, and return the elapsed simulated seconds."""
    began = world.now
    assert op is not None
    while not op.done:
        assert world.now < began + within, "the call did not return"
        world.advance(world.now + 0.01)
    return world.now - began


def record_events(world: World) -> list[SimEngineEvent]:
    """Return a list to which all future engine events are appended."""
    events: list[SimEngineEvent] = []
    world.engine.bus.listeners.append(events.append)
    return events


def list_actions(events: list[SimEngineEvent]) -> list[str]:
    """Format events as strings such as `container kill 9` and `network disconnect`."""
    out = []
    for e in events:
        extra = e.attributes.get("signal") or e.attributes.get("exitCode")
        out.append(f"{e.kind} {e.action}" + (f" {extra}" if extra else ""))
    return out


def list_intervals(world: World, op: str = "TOTAL") -> list[tuple[float, int]]:
    """Return (time, operations since the previous line) for each go-ycsb summary line after the first."""
    out, before = [], None
    for line in world.load.container.log:
        match = _SUMMARY.match(line.text)
        if match and match[1] == op:
            if before is not None:
                out.append((line.at_ns / 1e9 - world.spec.epoch, int(match[3]) - before))
            before = int(match[3])
    return out


def list_op_counts(world: World, since: float = -math.inf) -> list[int]:
    """Return the operation count of each 1s interval that ends after the simulated time `since`."""
    return [count for ended_at, count in list_intervals(world) if ended_at > since]


def get_store_state(world: World, store_id: int) -> str:
    """Return the state that PD reports for a store, such as `Up`."""
    return world.pd.stores.get_state_name(world.pd.stores.metas[store_id])


def get_store_states(world: World) -> set[str]:
    """Return the distinct states that PD reports for all stores."""
    return {get_store_state(world, store_id) for store_id in world.pd.stores.metas}


def measure_ops(world: World, start: float, end: float) -> float:
    """Return the mean ops/s of the intervals that end between the simulated times `start` and `end`."""
    found = [n for t, n in list_intervals(world) if start < t <= end]
    assert found, f"go-ycsb logged no summary between {start} and {end}"
    return sum(found) / len(found)


def read_p99(world: World) -> int:
    """Return the latest cumulative p99 latency reported by go-ycsb, in microseconds."""
    last = [m for line in world.load.container.log if (m := _SUMMARY.match(line.text)) and m[1] == "TOTAL"]
    return int(last[-1][6])


def read_log(world: World, service: str, since: float = 0.0) -> list[str]:
    """Return a container's log lines from the simulated time `since` onward."""
    return [x.text for x in world.find_container(service).log if x.at_ns / 1e9 - world.spec.epoch >= since]
