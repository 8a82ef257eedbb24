"""Renders the simulated subset of PD's `/metrics` (docs/facts/tikv.md 1.5). Some series exist only on the leader."""

from collections.abc import Iterator, Mapping

from console.sim.physics.pd.member import PdMember
from console.sim.physics.pd.stores import UNHEALTHY_S, NodeState, StoreMeta, StoreState
from console.sim.physics.world import World
from console.sim.wire.http import MetricsPage

Row = tuple[Mapping[str, str], float]
REGION_CHECKS = {
    "miss-peer-region-count": "miss-peer",
    "extra-peer-region-count": "extra-peer",
    "down-peer-region-count": "down-peer",
    "pending-peer-region-count": "pending-peer",
    "offline-peer-region-count": "offline-peer",
    "learner-peer-region-count": "learner-peer",
    "empty-region-count": "empty-region",
    "oversized-region-count": "oversized-region",
    "undersized-region-count": "undersized-region",
}


def render_pd_metrics(world: World, member: PdMember) -> str:
    page = MetricsPage()
    _add_process(world, member, page)
    _add_etcd(world, member, page)
    if member.leader == member.name:
        _add_cluster(world, page)
        _add_regions(world, page)
        _add_scheduling(world, page)
    return page.render()


def _add_process(world: World, member: PdMember, page: MetricsPage) -> None:
    usage = world.usages[member.container.id]
    page.add_process(usage.meters["cpu"].get_value(world.now), usage.measure_memory(), member.started_wall)


def _add_etcd(world: World, member: PdMember, page: MetricsPage) -> None:
    leads = float(member.etcd_leader == member.name)
    page.add_family(
        "etcd_server_has_leader",
        "gauge",
        "Whether or not a leader exists. 1 is existence, 0 is not.",
        [({}, float(member.etcd_leader is not None))],
    )
    page.add_family("etcd_server_is_leader", "gauge", "Whether or not this member is a leader.", [({}, leads)])
    page.add_family(
        "etcd_server_leader_changes_seen_total",
        "counter",
        "The number of leader changes seen.",
        [({}, max(0, member.term - 1))],
    )
    page.add_family(
        "service_member_role",
        "gauge",
        "The leader of services.",
        [({"service": "PD"}, float(member.leader == member.name))],
    )
    page.add_family(
        "pd_server_etcd_state",
        "gauge",
        "Etcd raft states.",
        [
            ({"type": "term"}, member.term),
            ({"type": "appliedIndex"}, 1000 + int(world.now * 3)),
            ({"type": "committedIndex"}, 1000 + int(world.now * 3)),
        ],
    )
    page.add_family(
        "pd_tso_role",
        "gauge",
        "Indicate the PD server role info for TSO allocators.",
        [({"dc": "global", "group": "global"}, float(member.leader == member.name))],
    )


def _choose_state_metric(world: World, meta: StoreMeta) -> str:
    """Return the name of the store state metric that counts this store."""
    if meta.state is StoreState.TOMBSTONE:
        return "store_tombstone_count"
    if meta.state is StoreState.OFFLINE:
        return "store_offline_count"
    age = world.pd.stores.get_heartbeat_age(meta)
    if world.pd.stores.get_state_name(meta) == "Down":
        return "store_down_count"
    if age > UNHEALTHY_S:
        return "store_unhealth_count"
    if world.pd.stores.get_state_name(meta) == "Disconnected":
        return "store_disconnected_count"
    return "store_slow_count" if meta.slow_score >= 80 else "store_up_count"


_STATE_METRICS = (
    "store_up_count",
    "store_disconnected_count",
    "store_slow_count",
    "store_unhealth_count",
    "store_down_count",
    "store_offline_count",
    "store_tombstone_count",
)
_STATE_BY_METRIC = {
    "store_preparing_count": NodeState.PREPARING,
    "store_serving_count": NodeState.SERVING,
    "store_removing_count": NodeState.REMOVING,
    "store_removed_count": NodeState.REMOVED,
}


def _add_cluster(world: World, page: MetricsPage) -> None:
    def list_cluster_rows() -> Iterator[Row]:
        metas = list(world.pd.stores.metas.values())
        states = [_choose_state_metric(world, meta) for meta in metas]
        totals = {name: states.count(name) for name in _STATE_METRICS}
        totals["store_low_space_count"] = sum(meta.available < 0.2 * meta.capacity for meta in metas)
        for name, node_state in _STATE_BY_METRIC.items():
            totals[name] = sum(meta.node_state is node_state for meta in metas)
        totals["storage_capacity"] = sum(meta.capacity for meta in metas)
        totals["storage_size"] = sum(meta.used for meta in metas)
        totals["region_count"] = sum(world.pd.stores.region_counts[meta.id] for meta in metas)
        totals["leader_count"] = sum(max(0, world.pd.stores.leader_counts[meta.id]) for meta in metas)
        for name, total in totals.items():
            yield {"type": name, "engine": "tikv", "store": ""}, float(total)

    page.add_family("pd_cluster_status", "gauge", "Status of the cluster.", list_cluster_rows())

    def list_store_rows() -> Iterator[Row]:
        for meta in world.pd.stores.metas.values():
            labels = {"address": meta.address, "store": str(meta.id)}
            values = {
                "leader_count": max(0, world.pd.stores.leader_counts[meta.id]),
                "region_count": world.pd.stores.region_counts[meta.id],
                "store_available": meta.available,
                "store_used": meta.used,
                "store_capacity": meta.capacity,
                "store_write_query_write": world.workload.served_ops.get(meta.id, 0.0) * (1 - world.spec.read_share),
                "store_read_query_read": world.workload.served_ops.get(meta.id, 0.0) * world.spec.read_share,
            }
            for name, value in values.items():
                yield {**labels, "type": name}, float(value)

    page.add_family("pd_scheduler_store_status", "gauge", "Store status for schedule", list_store_rows())


def _add_regions(world: World, page: MetricsPage) -> None:
    rows = [({"type": t}, float(len(world.pd.stores.find_regions(check) or ()))) for t, check in REGION_CHECKS.items()]
    page.add_family("pd_regions_status", "gauge", "Status of the regions.", rows)


def _add_scheduling(world: World, page: MetricsPage) -> None:
    schedule = world.pd.schedule
    events = [({"type": desc, "event": event}, float(n)) for (desc, event), n in sorted(schedule.event_counts.items())]
    page.add_family("pd_schedule_operators_count", "counter", "Counter of schedule operators.", events)
    if world.pd.repair.unplaced_count:
        page.add_family(
            "pd_checker_event_count",
            "counter",
            "Counter of checker events.",
            [({"type": "rule_checker", "name": "no-store-replace"}, float(world.pd.repair.unplaced_count))],
        )
    config = world.pd.config.parts["schedule"]
    rows: list[Row] = []
    for name, value in config.items():
        if isinstance(value, (int, float)):  # the effective value; unlike /config, this includes TTL overrides
            rows.append(({"type": name}, world.pd.config.get_number(name, world.now)))
        elif value in ("true", "false"):
            rows.append(({"type": name}, float(value == "true")))
    page.add_family("pd_config_status", "gauge", "Status of the scheduling configurations.", rows)
