"""Calculates the throughput and latency that the load generator's threads can reach."""

from collections.abc import Collection
from typing import NamedTuple

from console.sim.physics.kernel.kernel import ClusterSpec
from console.sim.physics.store.service import IDLE_FACTOR, MACHINE_OPS, READ_US, UPDATE_US, StoreService

# Mean-to-median ratios of the read and update latency distributions, including their tails.
READ_MEAN_FACTOR = 1.31
UPDATE_MEAN_FACTOR = 1.23
TXN_FACTOR = 2.2  # tests/records/go-ycsb/txnpdkill: p50 is 1,600us, compared with 700us in raw mode
MIN_LATENCY_SPEED_FACTOR = 0.3  # a slower cluster loses throughput, but its latencies rise no further


class StoreLoad(NamedTuple):
    """The fraction of the workload that a usable store receives, and the store's latency and capacity."""

    share: float  # fraction of all operations
    service: StoreService


class Throughput(NamedTuple):
    ops_rate: float  # ops/s that the threads could do without a target rate
    latency_scale: float  # multiplier for the base latencies


def calculate_throughput(
    spec: ClusterSpec,
    stores: Collection[StoreLoad],
    speed_factor: float,
    active_threads: int,
    client_cap: float,
    foreign_demand: float = 0.0,
    delay_factor: float = 1.0,
) -> Throughput:
    """Return the throughput and latency of the threads that are not blocked.

    Throughput follows Little's law (threads = rate x mean latency), capped by store, host and client capacity.

    Args:
        speed_factor: The current cluster speed, where 1 is normal.
        client_cap: The maximum ops/s that the client's CPU allows.
        foreign_demand: The ops/s demanded by other clients.
        delay_factor: The current injected delays as a multiple of their mean.
    """
    # The mean latency has a base part and a part that faults add.
    usable_share = sum(share for share, _ in stores)
    read_share = spec.read_share
    txn_factor = TXN_FACTOR if spec.mode == "txn" else 1.0
    mean_us = read_share * READ_US * READ_MEAN_FACTOR + (1 - read_share) * UPDATE_US * UPDATE_MEAN_FACTOR
    base_latency_s = mean_us * 1e-6 * txn_factor / speed_factor
    added_latency_s = delay_factor * sum(
        share / usable_share * service.get_mean_delay(read_share) for share, service in stores
    )
    uncapped_ops = active_threads / (base_latency_s + added_latency_s)

    store_caps = [service.max_ops * usable_share / share for share, service in stores if share > 0]
    store_cap = min(store_caps, default=float("inf"))
    host_cap = MACHINE_OPS * speed_factor
    if foreign_demand > 0 and uncapped_ops + foreign_demand > host_cap:
        host_cap *= uncapped_ops / (
            uncapped_ops + foreign_demand
        )  # each client gets a share in proportion to its demand
    max_ops_rate = min(uncapped_ops, store_cap, host_cap, client_cap)
    if max_ops_rate <= 0:
        return Throughput(ops_rate=0.0, latency_scale=1.0)

    # Latency rises with utilization, and again when a cap makes requests queue.
    actual_ops = min(max_ops_rate, spec.target) if spec.target else max_ops_rate
    utilization = min(1.0, actual_ops / uncapped_ops)
    load_factor = IDLE_FACTOR + (1 - IDLE_FACTOR) * utilization
    queueing_factor = max(1.0, (active_threads / max_ops_rate - added_latency_s) / base_latency_s)
    latency_scale = load_factor * queueing_factor * txn_factor / max(MIN_LATENCY_SPEED_FACTOR, speed_factor)
    return Throughput(max_ops_rate, latency_scale)
