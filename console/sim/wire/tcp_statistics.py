"""Simulates the retransmissions and the round-trip time that the kernel would report for a probe."""

import math
from random import Random

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.network.fabric import NetworkPath, get_steady_delay
from console.sim.physics.store.service import BYTES_OUT
from console.sim.physics.world import World

PATH_SIGMA = 0.35
PATH_MS = 0.05  # kernel-to-kernel latency over the engine's bridge
MAX_RESENT = 2  # maximum retransmissions per request
MAX_QUEUE_S = 0.175  # longest round trip under the bandwidth cap in tests/records/tikv_session_quiet_host
FULL_SHARE = 0.9  # packets start to queue above this fraction of a bandwidth cap


def draw_tcp_statistics(world: World, container: SimContainer, port: int, rng: Random) -> tuple[int, float]:
    """Return the retransmissions of one request, and the round-trip time in milliseconds."""
    path = world.fabric.find_path(None, container, port)
    resent = 0
    while path.up and resent < MAX_RESENT and rng.random() < path.loss:
        resent += 1
    noise_factor = rng.lognormvariate(0.0, PATH_SIGMA) if world.spec.noise > 0 else 1.0
    delay_s = get_steady_delay(path) + _draw_queue_wait(world, container, path, rng)
    return resent, round(PATH_MS * noise_factor + delay_s * 1000, 3)


def _draw_queue_wait(world: World, container: SimContainer, path: NetworkPath, rng: Random) -> float:
    """Sample a packet's queuing delay in seconds. It is 0 unless the store is near its bandwidth cap."""
    if path.rate_in == math.inf:
        return 0.0
    store_ids = [store_id for store_id, node in world.stores.items() if node.container is container]
    served_ops = sum(world.workload.served_ops.get(store_id, 0.0) for store_id in store_ids)
    is_near_cap = served_ops * BYTES_OUT >= FULL_SHARE * path.rate_in
    return rng.uniform(0.0, MAX_QUEUE_S) if is_near_cap else 0.0
