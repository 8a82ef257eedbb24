"""PD API handlers for stores, schedulers, configuration and members."""

from typing import Any

from console.sim.physics.kernel.kernel import format_rfc3339_ns
from console.sim.physics.pd.schedule import CHECKER_NAMES
from console.sim.physics.pd.stores import SLOW_STORE_SCHEDULER, StoreMeta, StoreState
from console.sim.wire.http import WireResponse, answer_not_found, build_pretty_response, normalize_number

from . import admin, views
from .views import PdCall, PdRoute


def find_store(q: PdCall) -> StoreMeta:
    """Return the store named in the path. Raises PdRefusalError."""
    if not q.path_parts[0].isdecimal():
        raise admin.PdRefusalError(f'strconv.ParseUint: parsing "{q.path_parts[0]}": invalid syntax', 400)
    meta = q.world.pd.stores.metas.get(int(q.path_parts[0]))
    if meta is None:
        raise admin.PdRefusalError(f"[PD:core:ErrStoreNotFound]store {q.path_parts[0]} not found", 404)
    return meta


def answer_stores(q: PdCall) -> WireResponse:
    """Handle `GET /stores?state=`. Tombstone stores are included only on request."""
    wanted_states = q.wire_request.query.get("state")
    states = {0, 1}  # `StoreState` values: 0 is Up, 1 is Offline and 2 is Tombstone
    if wanted_states:
        if not all(s.isdecimal() for s in wanted_states):
            return build_pretty_response(f'strconv.Atoi: parsing "{wanted_states[0]}": invalid syntax', 400)
        if not all(int(s) in (0, 1, 2) for s in wanted_states):
            return build_pretty_response(f"unknown StoreState: {wanted_states[0]}", 400)
        states = {int(s) for s in wanted_states}
    metas = [m for m in q.world.pd.stores.metas.values() if int(m.state) in states]
    return build_pretty_response(views.build_stores(q.world, metas, q.chance))


def answer_stores_check(q: PdCall) -> WireResponse:
    """Handle `GET /stores/check?state=`."""
    wanted_states = []
    for state in q.wire_request.query.get("state", []):
        if state.lower() not in views.STATE_NAMES:
            return build_pretty_response(f"unknown StoreState: {state}", 400)
        wanted_states.append(state.lower())

    stores = q.world.pd.stores
    metas = list(stores.metas.values())
    if wanted_states:
        metas = [meta for meta in metas if stores.get_state_name(meta).lower() in wanted_states]
    return build_pretty_response(views.build_stores(q.world, metas, q.chance))


def answer_store(q: PdCall) -> WireResponse:
    """Handle `GET /store/N`."""
    meta = find_store(q)
    return build_pretty_response(views.build_store(q.world, meta))


def delete_store(q: PdCall) -> WireResponse:
    """Handle `DELETE /store/N`."""
    meta = find_store(q)
    return admin.remove_store(q.world, meta, q.wire_request.get_parameter("force") == "true")


def set_store_state(q: PdCall) -> WireResponse:
    """Handle `POST /store/N/state`."""
    meta = find_store(q)
    return admin.set_store_state(q.world, meta, q.wire_request)


def set_store_weight(q: PdCall) -> WireResponse:
    """Handle `POST /store/N/weight`."""
    meta = find_store(q)
    weights = admin.parse_body(q.wire_request)
    for name in ("leader", "region"):
        if not isinstance(weights.get(name), int | float) or weights[name] < 0:
            return build_pretty_response(f"bad format {name} weight", 400)
    meta.leader_weight = float(weights["leader"])
    meta.region_weight = float(weights["region"])
    return build_pretty_response("The store's weight is updated.")


def answer_limits(q: PdCall) -> WireResponse:
    """Handle `GET /stores/limit`."""
    rows = {
        str(m.id): {"add-peer": normalize_number(m.add_limit), "remove-peer": normalize_number(m.remove_limit)}
        for m in q.world.pd.stores.metas.values()
        if m.state is not StoreState.TOMBSTONE
    }
    return build_pretty_response(rows)


def answer_progress(q: PdCall) -> WireResponse:
    """Handle `GET /stores/progress`, which never finds any progress."""
    action = q.wire_request.get_parameter("action")
    if not action and not q.wire_request.get_parameter("id"):
        return build_pretty_response("need query parameters", 400)
    return build_pretty_response(f"[PD:progress:ErrProgressNotFound]no progress found for the action: {action}", 404)


def remove_tombstones(q: PdCall) -> WireResponse:
    """Handle `DELETE /stores/remove-tombstone`."""
    metas = q.world.pd.stores.metas
    for id_ in [m.id for m in metas.values() if m.state is StoreState.TOMBSTONE]:
        del metas[id_]
    return build_pretty_response("Remove tombstone successfully.")


def build_schedule_config(q: PdCall) -> dict[str, Any]:
    """Return the `schedule` config section, including the store limits."""
    limits = {
        str(m.id): {"add-peer": normalize_number(m.add_limit), "remove-peer": normalize_number(m.remove_limit)}
        for m in q.world.pd.stores.metas.values()
    }
    return {**q.world.pd.config.parts["schedule"], "store-limit": limits}


def answer_cluster_status(q: PdCall) -> WireResponse:
    """Handle `GET /cluster/status`."""
    wall_ns = round(q.world.pd.bootstrapped_wall * 1e9)
    return build_pretty_response(
        {"raft_bootstrap_time": format_rfc3339_ns(wall_ns), "is_initialized": True, "replication_status": ""}
    )


def answer_schedulers(q: PdCall) -> WireResponse:
    """Handle `GET /schedulers?status=`."""
    schedule = q.world.pd.schedule
    status = q.wire_request.get_parameter("status")
    names = list(schedule.schedulers)
    if status == "paused":
        names = [n for n in names if schedule.is_paused(n)]
    elif status == "disabled":
        names = []
    elif status:
        return build_pretty_response(f"unknown scheduler status: {status}", 400)
    return build_pretty_response(names)


def answer_diagnostic(q: PdCall) -> WireResponse:
    """Handle `GET /schedulers/diagnostic/<name>`."""
    name = q.path_parts[0]
    schedule = q.world.pd.schedule
    if name not in schedule.schedulers:
        return build_pretty_response(f"[PD:scheduler:ErrSchedulerUndiagnosable]scheduler {name} is undiagnosable", 400)
    if schedule.is_paused(name):
        status = "paused"
    elif schedule.operators:
        status = "scheduling"
    else:
        status = "normal"
    count = len(q.world.pd.stores.metas)
    summary = f"{count} store(s) StoreScoreDisallowed; " if status == "normal" else ""
    return build_pretty_response(
        {"name": name, "status": status, "summary": summary, "timestamp": int(q.world.kernel.get_wall_time())}
    )


def answer_evicted_stores(q: PdCall) -> WireResponse:
    """Handle `GET /scheduler-config/<name>/list` for the evict-leader and evict-slow-store schedulers."""
    schedule = q.world.pd.schedule
    if q.path_parts[0] == SLOW_STORE_SCHEDULER and q.path_parts[0] in schedule.schedulers:
        hold = schedule.slow_hold
        if not hold.is_reported:
            return build_pretty_response(
                {"recovery-duration": hold.settings["recovery-duration"], "evict-stores": None}
            )
        return build_pretty_response(
            {"disabled": False, **hold.settings, "evict-stores": [hold.store] if hold.store else []}
        )
    if q.path_parts[0] != "evict-leader-scheduler" or not schedule.evicted_stores:
        return answer_not_found()
    ranges = {str(s): [{"start-key": "", "end-key": ""}] for s in sorted(schedule.evicted_stores)}
    return build_pretty_response({"store-id-ranges": ranges, "batch": 3})


def answer_checker(q: PdCall) -> WireResponse:
    """Handle `GET /checker/<name>`."""
    if q.path_parts[0] not in CHECKER_NAMES:
        return build_pretty_response("checker not found", 404)
    return build_pretty_response({"paused": q.world.pd.schedule.is_paused(q.path_parts[0])})


def set_checker(q: PdCall) -> WireResponse:
    """Handle `POST /checker/<name>`."""
    if q.path_parts[0] not in CHECKER_NAMES:
        return build_pretty_response("checker not found", 404)
    return admin.pause_scheduler(q.world, q.path_parts[0], q.wire_request)


def split_regions(q: PdCall) -> WireResponse:
    """Handle `POST /regions/split`. The split keys are hexadecimal."""
    body = admin.parse_body(q.wire_request)
    keys = body.get("split_keys")
    if not isinstance(keys, list) or not keys:
        return build_pretty_response("split_keys should be provided.", 400)
    try:
        decoded_keys = {bytes.fromhex(str(key)) for key in keys}
    except ValueError:
        return build_pretty_response("encoding/hex: invalid byte", 400)
    created_regions = q.world.pd.split_regions(list(decoded_keys))
    # A key counts as processed if a region now starts at it, even if one already did.
    split_keys = decoded_keys & {region.start for region in q.world.raft.regions.values()}
    return build_pretty_response(
        {"processed-percentage": 100 * len(split_keys) // len(decoded_keys), "regions-id": created_regions}
    )


def scatter_regions(q: PdCall) -> WireResponse:
    """Handle `POST /regions/scatter`, which reports success without moving regions."""
    admin.parse_body(q.wire_request)
    return build_pretty_response({"processed-percentage": 100})


def answer_members(q: PdCall) -> WireResponse:
    """Handle `GET /members`."""
    return build_pretty_response(views.build_members(q.world, q.member))


def answer_leader(q: PdCall) -> WireResponse:
    """Handle `GET /leader`."""
    leader = q.world.pd.members.get(q.member.leader or "")
    return build_pretty_response(views.build_member(leader, versions=False) if leader else None)


_MIDDLEWARE_CONFIG: dict[str, Any] = {
    "audit": {"enable-audit": "true"},
    "rate-limit": {"enable-rate-limit": "true", "limiter-config": {}},
    "grpc-rate-limit": {"enable-grpc-rate-limit": "true", "grpc-limiter-config": {}},
}


def answer_middleware(q: PdCall) -> WireResponse:
    """Handle `GET /service-middleware/config`."""
    rate = {**_MIDDLEWARE_CONFIG["rate-limit"], "limiter-config": q.world.pd.rate_limits}
    return build_pretty_response({**_MIDDLEWARE_CONFIG, "rate-limit": rate})


def answer_resolved_timestamp(call: PdCall) -> WireResponse:
    """Handle `GET /min-resolved-ts`, the timestamp below which no store has an open transaction."""
    resolved_ts = call.world.pd.timestamps.find_resolved()
    return build_pretty_response(
        {"is_real_time": True, "min_resolved_ts": resolved_ts, "persist_interval": "1s", "stores_min_resolved_ts": None}
    )


def build_fixed_route(value: Any) -> PdRoute:
    return lambda _q: build_pretty_response(value)


def build_config_route(part: str) -> PdRoute:
    return lambda q: build_pretty_response(q.world.pd.config.parts[part])
