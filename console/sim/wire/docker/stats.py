"""Builds `GET /containers/x/stats` responses in the format of Docker 20.10 on cgroup v1."""

from typing import Any

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import format_rfc3339
from console.sim.physics.world import World

from .views import ZERO_TIME

Json = dict[str, Any]
PAGE_CACHE_BYTES = 24 << 20
USER_SHARE = 0.7  # of the CPU time, the rest is spent in the kernel
MEAN_PACKET_BYTES = 180


def _build_empty_cpu() -> Json:
    return {
        "cpu_usage": {"total_usage": 0, "usage_in_kernelmode": 0, "usage_in_usermode": 0},
        "throttling_data": {"periods": 0, "throttled_periods": 0, "throttled_time": 0},
    }


_BLKIO_KEYS = (
    "io_service_bytes_recursive",
    "io_serviced_recursive",
    "io_queue_recursive",
    "io_service_time_recursive",
    "io_wait_time_recursive",
    "io_merged_recursive",
    "io_time_recursive",
    "sectors_recursive",
)


def build_stats(world: World, c: SimContainer, previous_stats: Json | None) -> Json:
    """Build a stats sample, using `previous_stats` for `precpu_stats`. A stopped container has empty stats."""
    identity = {"name": f"/{c.name}", "id": c.id}
    if not c.alive:
        return {
            "read": ZERO_TIME,
            "preread": ZERO_TIME,
            "pids_stats": {},
            "blkio_stats": dict.fromkeys(_BLKIO_KEYS),
            "num_procs": 0,
            "storage_stats": {},
            "cpu_stats": _build_empty_cpu(),
            "precpu_stats": _build_empty_cpu(),
            "memory_stats": {},
            **identity,
        }

    previous_read = previous_stats["read"] if previous_stats else ZERO_TIME
    previous_cpu = previous_stats["cpu_stats"] if previous_stats else _build_empty_cpu()
    usage = world.usages[c.id]
    now = world.now
    view: Json = {
        "read": format_rfc3339(world.kernel.get_wall_time()),
        "preread": previous_read,
        "pids_stats": {"current": usage.profile.pids},
        "blkio_stats": _build_blkio(int(usage.meters["write"].get_value(now))),
        "num_procs": 0,
        "storage_stats": {},
        "cpu_stats": _build_cpu(world, c),
        "precpu_stats": previous_cpu,
        "memory_stats": _build_memory(world, c),
        **identity,
    }
    if c.address:
        view["networks"] = {"eth0": _build_network(world, c)}
    return view


def _build_cpu(world: World, container: SimContainer) -> Json:
    meters = world.usages[container.id].meters
    now = world.now
    total = int(meters["cpu"].get_value(now) * 1e9)
    cores = world.spec.host_cores
    per_core = [total // cores] * cores
    per_core[0] += total % cores
    return {
        "cpu_usage": {
            "total_usage": total,
            "percpu_usage": per_core,
            "usage_in_kernelmode": int(total * (1 - USER_SHARE)),
            "usage_in_usermode": int(total * USER_SHARE),
        },
        "system_cpu_usage": int((now + 3600) * cores * 1e9),
        "online_cpus": cores,
        "throttling_data": {
            "periods": int(meters["periods"].get_value(now)),
            "throttled_periods": int(meters["throttled"].get_value(now)),
            "throttled_time": int(meters["throttled_s"].get_value(now) * 1e9),
        },
    }


def _build_memory(world: World, container: SimContainer) -> Json:
    rss = world.usages[container.id].measure_memory()
    limit = container.limits.memory or world.spec.host_memory
    cache = max(0, min(PAGE_CACHE_BYTES, limit - rss))
    stats = {
        "active_anon": rss,
        "active_file": cache // 3,
        "cache": cache,
        "dirty": 0,
        "hierarchical_memory_limit": limit,
        "inactive_anon": 0,
        "inactive_file": cache - cache // 3,
        "mapped_file": 0,
        "pgfault": 130_000,
        "pgmajfault": 7,
        "rss": rss,
        "rss_huge": 0,
        "unevictable": 0,
        "writeback": 0,
    }
    totals = {f"total_{name}": value for name, value in stats.items() if not name.startswith("hierarchical")}
    return {"usage": rss + cache, "max_usage": rss + cache, "stats": {**stats, **totals}, "limit": limit}


def _build_network(world: World, container: SimContainer) -> Json:
    meters = world.usages[container.id].meters
    now = world.now
    rx = int(meters["rx"].get_value(now))
    tx = int(meters["tx"].get_value(now))
    return {
        "rx_bytes": rx,
        "rx_packets": rx // MEAN_PACKET_BYTES,
        "rx_errors": 0,
        "rx_dropped": 0,
        "tx_bytes": tx,
        "tx_packets": tx // MEAN_PACKET_BYTES,
        "tx_errors": 0,
        "tx_dropped": 0,
    }


def _build_blkio(written_bytes: int) -> Json:
    bytes_by_op = {"Read": 0, "Write": written_bytes, "Sync": written_bytes, "Async": 0, "Total": written_bytes}
    blkio: Json = {key: [] for key in _BLKIO_KEYS}
    blkio["io_service_bytes_recursive"] = [
        {"major": 254, "minor": 0, "op": op, "value": value} for op, value in bytes_by_op.items()
    ]
    return blkio
