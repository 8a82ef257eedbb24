"""The routing table for the API that the PD leader serves."""

import re
from functools import lru_cache
from random import Random

from console.sim.physics.pd.member import PdMember
from console.sim.physics.world import World
from console.sim.wire.http import WireRequest, WireResponse, answer_not_found, answer_text, build_pretty_response

from . import admin, placement, regions, views
from . import handlers as at
from . import region_handlers as at_regions
from .views import PdCall, PdRoute

_ROUTE_TABLE: tuple[tuple[str, str, PdRoute], ...] = (
    ("GET", r"/stores", at.answer_stores),
    ("GET", r"/stores/check", at.answer_stores_check),
    ("GET", r"/stores/limit", at.answer_limits),
    ("POST", r"/stores/limit", lambda q: admin.set_limit(q.world, q.wire_request)),
    ("GET", r"/stores/progress", at.answer_progress),
    ("DELETE", r"/stores/remove-tombstone", at.remove_tombstones),
    ("GET", r"/store/([^/]+)", at.answer_store),
    ("DELETE", r"/store/([^/]+)", at.delete_store),
    ("POST", r"/store/([^/]+)/state", at.set_store_state),
    ("POST", r"/store/([^/]+)/weight", at.set_store_weight),
    ("POST", r"/store/([^/]+)/label", placement.set_labels),
    ("DELETE", r"/store/([^/]+)/label", placement.delete_label),
    ("POST", r"/store/([^/]+)/limit", lambda q: admin.set_limit(q.world, q.wire_request)),
    ("GET", r"/trend", lambda q: build_pretty_response(views.build_trend(q.world))),
    (
        "GET",
        r"/stats/region",
        lambda q: build_pretty_response(views.build_region_stats(q.world, "count" in q.wire_request.query)),
    ),
    ("GET", r"/members", at.answer_members),
    ("GET", r"/leader", at.answer_leader),
    ("POST", r"/leader/resign", lambda q: admin.resign_leader(q.world)),
    ("POST", r"/leader/transfer/([^/]+)", lambda q: admin.transfer_leader(q.world, q.path_parts[0])),
    (
        "GET",
        r"/cluster",
        lambda q: build_pretty_response(
            {"id": q.world.pd.id, "max_peer_count": q.world.pd.config.parts["replication"]["max-replicas"]}
        ),
    ),
    ("GET", r"/cluster/status", at.answer_cluster_status),
    ("GET", r"/min-resolved-ts", at.answer_resolved_timestamp),
    ("GET", r"/regions", at_regions.answer_all_regions),
    ("GET", r"/regions/count", lambda q: build_pretty_response({"count": len(q.world.raft.regions), "regions": None})),
    ("GET", r"/regions/key", at_regions.answer_key_range),
    ("GET", r"/regions/store/([^/]+)", at_regions.answer_store_regions),
    ("GET", r"/regions/check/([^/]+)", at_regions.answer_region_check),
    ("GET", rf"/regions/({'|'.join(regions.REGION_MEASURES)})", at_regions.answer_top_regions),
    ("GET", r"/regions/range-holes", at.build_fixed_route([])),
    ("POST", r"/regions/split", at.split_regions),
    ("POST", r"/regions/scatter", at.scatter_regions),
    ("GET", r"/region/id/([^/]+)", at_regions.answer_region),
    ("GET", r"/region/key/(.+)", at_regions.answer_region_by_key),
    ("GET", r"/hotspot/stores", lambda q: build_pretty_response(regions.build_hot_stores(q.world))),
    (
        "GET",
        r"/hotspot/regions/(read|write)",
        lambda q: build_pretty_response(regions.build_hot_regions(q.world, q.path_parts[0])),
    ),
    ("GET", r"/schedulers", at.answer_schedulers),
    ("POST", r"/schedulers", lambda q: admin.add_scheduler(q.world, q.wire_request)),
    ("POST", r"/schedulers/([^/]+)", lambda q: admin.pause_scheduler(q.world, q.path_parts[0], q.wire_request)),
    ("DELETE", r"/schedulers/([^/]+)", lambda q: admin.remove_scheduler(q.world, q.path_parts[0])),
    ("GET", r"/schedulers/diagnostic/([^/]+)", at.answer_diagnostic),
    ("GET", r"/scheduler-config/([^/]+)/list", at.answer_evicted_stores),
    (
        "POST",
        r"/scheduler-config/evict-slow-store-scheduler/config",
        lambda q: admin.set_slow_store_config(q.world, q.wire_request),
    ),
    ("GET", r"/checker/([^/]+)", at.answer_checker),
    ("POST", r"/checker/([^/]+)", at.set_checker),
    ("GET", r"/operators", lambda q: admin.answer_operators(q.world, q.wire_request)),
    ("POST", r"/operators", lambda q: admin.add_operator(q.world, q.wire_request)),
    ("GET", r"/operators/records", lambda q: admin.answer_finished_operators(q.world, q.wire_request)),
    ("GET", r"/operators/([^/]+)", lambda q: admin.answer_operator(q.world, q.path_parts[0])),
    ("DELETE", r"/operators/([^/]+)", lambda q: admin.cancel_operator(q.world, q.path_parts[0])),
    ("POST", r"/config", lambda q: admin.set_config(q.world, q.wire_request)),
    ("GET", r"/config/schedule", lambda q: build_pretty_response(at.build_schedule_config(q))),
    ("GET", r"/config/replicate", at.build_config_route("replication")),
    ("GET", r"/config/pd-server", at.build_config_route("pd-server")),
    ("GET", r"/config/replication-mode", at.build_config_route("replication-mode")),
    ("GET", r"/config/cluster-version", lambda q: build_pretty_response(q.world.pd.config.parts["cluster-version"])),
    ("GET", r"/config/rules", placement.answer_rules),
    ("GET", r"/config/rules/group/([^/]+)", placement.answer_rules),
    ("POST", r"/config/rule", placement.set_rule),
    ("GET", r"/config/rule/([^/]+)/([^/]+)", placement.answer_rule),
    ("DELETE", r"/config/rule/([^/]+)/([^/]+)", placement.delete_rule),
    ("GET", r"/labels", at.build_fixed_route(None)),
    (
        "GET",
        r"/replication_mode/status",
        at.build_fixed_route(
            {"mode": "majority", "dr-auto-sync": {"label_key": "", "state": "", "acid_consistent": False}}
        ),
    ),
    ("GET", r"/gc/safepoint", at.build_fixed_route({"service_gc_safe_points": [], "gc_safe_point": 0})),
    ("GET", r"/service-middleware/config", at.answer_middleware),
    ("POST", r"/service-middleware/config/rate-limit", lambda q: admin.set_rate_limit(q.world, q.wire_request)),
    ("GET", r"/admin/unsafe/remove-failed-stores/show", at.build_fixed_route([{"info": "No on-going recovery."}])),
)
_COMPILED_ROUTES = tuple((method, re.compile(path), route) for method, path, route in _ROUTE_TABLE)


@lru_cache(maxsize=256)
def _match_routes(path: str) -> tuple[tuple[str, re.Match[str], PdRoute], ...]:
    matches = ((method, pattern.fullmatch(path), route) for method, pattern, route in _COMPILED_ROUTES)
    return tuple((method, match, route) for method, match, route in matches if match)


def answer_as_leader(world: World, member: PdMember, request: WireRequest, path: str, chance: Random) -> WireResponse:
    """Handle a request as the leader. `path` is relative to `/pd/api/v1`."""
    routes = _match_routes(path)
    for method, match, route in routes:
        if method == ("GET" if request.method == "HEAD" else request.method):
            try:
                return route(PdCall(world, member, request, match.groups(), chance))
            except admin.PdRefusalError as refusal:
                return refusal.response
    return answer_text(405, "Method Not Allowed") if routes else answer_not_found()
