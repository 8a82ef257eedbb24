"""Renders the simulated subset of a store's `/metrics` (docs/facts/tikv.md 3.2)."""

from functools import lru_cache

from msgspec.structs import astuple

from console.model.servers.election_settings import RAFT_FIGURES
from console.sim.physics.store.numbers import DurationHistogram
from console.sim.physics.store.statistics import RTT_BOUNDS_S
from console.sim.physics.store.store import StoreNode
from console.sim.physics.world import World
from console.sim.wire.http import MetricsPage

_REQUEST_PRIORITIES = ("high", "low", "medium", "unknown")
# TiKV 8.5's request types, except those that the simulated clients use.
_REQUEST_TYPES = (
    *("batch_commands", "broadcast_txn_status", "check_leader", "check_lock_observer", "coprocessor"),
    *("coprocessor_stream", "get_health_feedback", "invalid", "kv_batch_get", "kv_batch_get_command"),
    *("kv_batch_rollback", "kv_buffer_batch_get", "kv_check_secondary_locks", "kv_check_txn_status", "kv_cleanup"),
    *("kv_commit", "kv_delete_range", "kv_flashback_to_version", "kv_flush", "kv_gc", "kv_get"),
    *("kv_pessimistic_lock", "kv_pessimistic_rollback", "kv_prepare_flashback_to_version", "kv_prewrite"),
    *("kv_resolve_lock", "kv_scan", "kv_scan_lock", "kv_txn_heart_beat", "mvcc_get_by_key", "mvcc_get_by_start_ts"),
    *("raw_batch_delete", "raw_batch_get", "raw_batch_get_command", "raw_batch_put", "raw_batch_scan", "raw_checksum"),
    *("raw_compare_and_swap", "raw_coprocessor", "raw_delete", "raw_delete_range", "raw_get_key_ttl", "raw_scan"),
    *("read_index", "register_lock_observer", "remove_lock_observer", "split_region", "unsafe_destroy_range"),
)


@lru_cache(maxsize=4)
def render_idle_requests(name: str, bounds: tuple[float, ...]) -> str:
    """Render an empty histogram for each unused request type and priority."""
    page = MetricsPage()
    zeros = (0,) * len(bounds)
    for priority in _REQUEST_PRIORITIES:
        for kind in _REQUEST_TYPES:
            page.add_histogram(name, {"priority": priority, "type": kind}, bounds, counts=zeros, total=0, sum_=0)
    return page.render().rstrip("\n")


CPU_SHARE_BY_THREAD = (
    ("raftstore_1_0", 0.25),
    ("apply_0", 0.15),
    ("unified_read_po", 0.25),
    ("grpc_0", 0.25),
    ("sched_0", 0.1),
)


def render_tikv_metrics(world: World, node: StoreNode) -> str:
    page = MetricsPage()
    _add_process(world, node, page)
    _add_config(world, page)
    _add_raft(world, node, page)
    _add_requests(node, page)
    _add_network(world, node, page)
    _add_storage(node, page)
    return page.render()


def _add_config(world: World, page: MetricsPage) -> None:
    settings = zip(RAFT_FIGURES, astuple(world.kernel.raft_settings), strict=True)
    rows = [({"name": name}, value) for name, value in settings]
    page.add_family("tikv_config_raftstore", "gauge", "Config information of raftstore", rows)


def _add_process(world: World, node: StoreNode, page: MetricsPage) -> None:
    usage = world.usages[node.container.id]
    now = world.now
    cpu = usage.meters["cpu"].get_value(now)
    page.add_process(cpu, usage.measure_memory(), node.started_wall)
    page.add_family(
        "tikv_thread_cpu_seconds_total",
        "counter",
        "Total user and system CPU time spent in seconds by threads.",
        [({"name": name, "tid": str(100 + i)}, cpu * share) for i, (name, share) in enumerate(CPU_SHARE_BY_THREAD)],
    )
    gauges = node.counters.gauges
    page.add_family(
        "tikv_server_cpu_cores_quota",
        "gauge",
        "Total CPU cores quota for TiKV server",
        [({}, gauges["cores"])] if gauges else [],
    )
    page.add_family(
        "tikv_server_memory_quota_bytes",
        "gauge",
        "Total memory bytes quota for TiKV server",
        [({}, gauges["memory_quota"])] if gauges else [],
    )
    page.add_family(
        "tikv_server_memory_usage", "gauge", "Memory usage for the instance", [({}, usage.measure_memory())]
    )
    page.add_family(
        "tikv_server_info",
        "gauge",
        "Indicate the tikv server info",
        [({"version": "8.5.5", "hash": "0" * 40}, node.started_wall)],
    )


def _add_raft(world: World, node: StoreNode, page: MetricsPage) -> None:
    gauges = node.counters.gauges
    numbers = node.counters
    if gauges:
        page.add_family(
            "tikv_raftstore_region_count",
            "gauge",
            "Number of regions collected in region_collector",
            [({"type": "leader"}, gauges["leader"]), ({"type": "region"}, gauges["region"])],
        )
        page.add_family(
            "tikv_raftstore_leader_missing",
            "gauge",
            "Total number of leader missed region",
            [({}, gauges["leader_missing"])],
        )
        page.add_family(
            "tikv_raftstore_hibernated_peer_state",
            "gauge",
            "Total number of peers in awaken/hibernated state.",
            [({"state": "awaken"}, gauges["awake"]), ({"state": "hibernated"}, gauges["hibernated"])],
        )
    page.add_family(
        "tikv_raftstore_slow_score",
        "gauge",
        "Slow score of the store.",
        [({"type": "raft"}, node.slow_score.value), ({"type": "network"}, 1)],
    )
    page.add_family(
        "tikv_raftstore_raft_sent_message_total",
        "counter",
        "Total number of raft ready sent messages.",
        [
            ({"type": "prevote", "status": "accept"}, numbers.prevotes),
            ({"type": "vote", "status": "accept"}, numbers.votes),
            ({"type": "snapshot", "status": "accept"}, numbers.snapshots_sent),
        ],
    )
    page.add_family(
        "tikv_server_report_failure_msg_total",
        "counter",
        "Total number of reporting failure messages",
        [({"type": "unreachable", "store_id": str(s)}, n) for s, n in sorted(numbers.unreachable.items())],
    )
    page.add_family(
        "tikv_raftstore_raft_ready_handled_total",
        "counter",
        "Total number of raft ready handled.",
        [({"type": "snapshot"}, numbers.snapshots_applied)],
    )
    name = "tikv_raftstore_disk_probe_duration_seconds"
    page.begin_family(name, "histogram", "Bucketed histogram of fail-fast disk probe duration.")
    probe_count = node.count_disk_probes()
    page.add_histogram(
        name,
        {"disk": "raft", "outcome": "success"},
        bounds=(),
        counts=(),
        total=probe_count,
        sum_=probe_count * node.disk.sync_s,
    )
    name = "tikv_pd_request_duration_seconds"
    page.begin_family(name, "histogram", "Bucketed histogram of PD requests duration")
    heartbeats = world.pd.stores.metas[node.id].heartbeats if node.id in world.pd.stores.metas else 0
    page.add_histogram(
        name,
        {"type": "store_heartbeat"},
        bounds=(0.001, 0.01, 0.1),
        counts=(heartbeats, heartbeats, heartbeats),
        total=heartbeats,
        sum_=heartbeats * 0.0006,
    )
    if node.pd_failures:  # this series appears only after the first failure to reach PD
        page.add_family(
            "tikv_pd_reconnect_total",
            "counter",
            "Total number of PD reconnections.",
            [({"type": "success"}, 1), ({"type": "failure"}, node.pd_failures)],
        )


def _add_histogram(
    page: MetricsPage, name: str, help_text: str, rows: list[tuple[dict[str, str], DurationHistogram]]
) -> None:
    page.begin_family(name, "histogram", help_text)
    for labels, histogram in rows:
        page.add_histogram(
            name, labels, bounds=histogram.bounds, counts=histogram.counts, total=histogram.total, sum_=histogram.sum
        )


def _add_requests(node: StoreNode, page: MetricsPage) -> None:
    counters = node.counters
    name = "tikv_grpc_msg_duration_seconds"
    _add_histogram(
        page,
        name,
        "Bucketed histogram of grpc server messages",
        [
            ({"type": "raw_get", "priority": "medium"}, counters.get),
            ({"type": "raw_put", "priority": "medium"}, counters.put),
        ],
    )
    page.add_text(render_idle_requests(name, counters.get.bounds))
    page.add_family(
        "tikv_storage_engine_async_request_total",
        "counter",
        "Total number of engine asynchronous requests",
        [
            ({"type": "write", "status": "success"}, int(counters.put.total)),
            ({"type": "write", "status": "err_disk_full"}, int(counters.disk_full_errors)),
            ({"type": "snapshot", "status": "success"}, int(counters.get.total)),
        ],
    )
    for name, help_text, histogram in (
        ("append_log", "Bucketed histogram of peer appending log duration.", counters.append),
        ("commit_log", "Bucketed histogram of peer commits logs duration.", counters.commit),
        ("apply_log", "Bucketed histogram of peer applying log duration.", counters.apply),
    ):
        _add_histogram(page, f"tikv_raftstore_{name}_duration_seconds", help_text, [({}, histogram)])
    _add_histogram(
        page,
        "tikv_raftstore_request_wait_time_duration_secs",
        "Bucketed histogram of request wait time duration.",
        [({}, counters.wait)],
    )
    _add_histogram(
        page, "raft_engine_write_duration_seconds", "Histogram of raft engine write duration", [({}, counters.append)]
    )


def _add_network(world: World, node: StoreNode, page: MetricsPage) -> None:
    name = "tikv_raftstore_inspect_network_duration_seconds"
    inspections = world.inspections
    links = [key for key in inspections.count if key[0] == node.id]  # (source, target) store IDs
    if not links:
        return
    page.begin_family(name, "histogram", "Bucketed histogram of inspect network duration.")
    for source, target in links:
        key = (source, target)
        now = world.now
        labels = {"source": str(source), "target": str(target)}
        counts = [m.get_value(now) for m in inspections.buckets[key]]
        page.add_histogram(
            name,
            labels,
            bounds=RTT_BOUNDS_S,
            counts=counts,
            total=inspections.count[key].get_value(now),
            sum_=inspections.seconds[key].get_value(now),
        )


def _add_storage(node: StoreNode, page: MetricsPage) -> None:
    sizes = node.counters.sizes
    if sizes:
        page.add_family(
            "tikv_store_size_bytes",
            "gauge",
            "Size of storage.",
            [({"type": t}, sizes[t]) for t in ("capacity", "available", "used")],
        )
        page.add_family(
            "tikv_engine_size_bytes",
            "gauge",
            "Sizes of each column families",
            [({"db": "kv", "type": "default"}, sizes["used"])],
        )
