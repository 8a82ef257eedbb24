"""Handlers for stores, schedulers, configuration and members."""

from __future__ import annotations

from typing import Any

from console.sim.physics.kernel.kernel import format_rfc3339_ns
from console.sim.physics.pd.schedule import CHECKER_NAMES
from console.sim.physics.pd.stores import SLOW_STORE_SCHEDULER, StoreMeta, StoreState
from console.sim.wire.http import WireAnswer, answer_not_found, answer_pretty, normalize_number

from . import admin, views
from .views import PdCall, PdRoute


def find_store(q: PdCall) -> StoreMeta | WireAnswer:
    """Return the store in the path, or PD's refusal."""
    if not q.path_parts[0].isdecimal():
        return answer_pretty(f'strconv.ParseUint: parsing "{q.path_parts[0]}": invalid syntax', 400)
    meta = q.world.pd.stores.metas.get(int(q.path_parts[0]))
    return meta or answer_pretty(f"[PD:core:ErrStoreNotFound]store {q.path_parts[0]} not found", 404)


def answer_stores(q: PdCall) -> WireAnswer:
    """`/stores?state=`; tombstones only if they are requested."""
    wanted_states = q.wire_request.query.get("state")
    states = {0, 1}
    if wanted_states:
        if not all(s.isdecimal() for s in wanted_states):
            return answer_pretty(f'strconv.Atoi: parsing "{wanted_states[0]}": invalid syntax', 400)
        if not all(int(s) in (0, 1, 2) for s in wanted_states):
            return answer_pretty(f"unknown StoreState: {wanted_states[0]}", 400)
        states = {int(s) for s in wanted_states}
    metas = [m for m in q.world.pd.stores.metas.values() if int(m.state) in states]
    return answer_pretty(views.build_stores(q.world, metas, q.chance))


def answer_stores_check(q: PdCall) -> WireAnswer:
    """`/stores/check?state=`."""
    wanted_states = [s.lower() for s in q.wire_request.query.get("state", [])]
    unknown = next((s for s in q.wire_request.query.get("state", []) if s.lower() not in views.STATE_NAMES), None)
    if unknown is not None:
        return answer_pretty(f"unknown StoreState: {unknown}", 400)
    metas = [
        m
        for m in q.world.pd.stores.metas.values()
        if not wanted_states or q.world.pd.stores.get_state_name(m).lower() in wanted_states
    ]
    return answer_pretty(views.build_stores(q.world, metas, q.chance))


def answer_store(q: PdCall) -> WireAnswer:
    """`/store/N`."""
    meta = find_store(q)
    return meta if isinstance(meta, WireAnswer) else answer_pretty(views.build_store(q.world, meta))


def delete_store(q: PdCall) -> WireAnswer:
    """`DELETE /store/N`."""
    meta = find_store(q)
    if isinstance(meta, WireAnswer):
        return meta
    return admin.remove_store(q.world, meta.id, q.wire_request.get_parameter("force") == "true")


def set_store_state(q: PdCall) -> WireAnswer:
    """`POST /store/N/state`."""
    meta = find_store(q)
    return meta if isinstance(meta, WireAnswer) else admin.set_store_state(q.world, meta.id, q.wire_request)


def set_store_weight(q: PdCall) -> WireAnswer:
    """`POST /store/N/weight`."""
    meta = find_store(q)
    if isinstance(meta, WireAnswer):
        return meta
    weights = admin.parse_body(q.wire_request)
    if isinstance(weights, WireAnswer):
        return weights
    for name in ("leader", "region"):
        if not isinstance(weights.get(name), int | float) or weights[name] < 0:
            return answer_pretty(f"bad format {name} weight", 400)
    meta.leader_weight = float(weights["leader"])
    meta.region_weight = float(weights["region"])
    return answer_pretty("The store's weight is updated.")


def answer_limits(q: PdCall) -> WireAnswer:
    """`/stores/limit`."""
    rows = {
        str(m.id): {"add-peer": normalize_number(m.add_limit), "remove-peer": normalize_number(m.remove_limit)}
        for m in q.world.pd.stores.metas.values()
        if m.state is not StoreState.TOMBSTONE
    }
    return answer_pretty(rows)


def answer_progress(q: PdCall) -> WireAnswer:
    """`/stores/progress`."""
    action = q.wire_request.get_parameter("action")
    if not action and not q.wire_request.get_parameter("id"):
        return answer_pretty("need query parameters", 400)
    return answer_pretty(f"[PD:progress:ErrProgressNotFound]no progress found for the action: {action}", 404)


def remove_tombstones(q: PdCall) -> WireAnswer:
    """`DELETE /stores/remove-tombstone`."""
    metas = q.world.pd.stores.metas
    for id_ in [m.id for m in metas.values() if m.state is StoreState.TOMBSTONE]:
        del metas[id_]
    return answer_pretty("Remove tombstone successfully.")


def build_schedule_config(q: PdCall) -> dict[str, Any]:
    """Return the schedule section, with the store limits in it."""
    limits = {
        str(m.id): {"add-peer": normalize_number(m.add_limit), "remove-peer": normalize_number(m.remove_limit)}
        for m in q.world.pd.stores.metas.values()
    }
    return {**q.world.pd.config.parts["schedule"], "store-limit": limits}


def answer_cluster_status(q: PdCall) -> WireAnswer:
    """`/cluster/status`."""
    wall_ns = round(q.world.pd.bootstrapped_wall * 1e9)
    return answer_pretty(
        {"raft_bootstrap_time": format_rfc3339_ns(wall_ns), "is_initialized": True, "replication_status": ""}
    )


def answer_schedulers(q: PdCall) -> WireAnswer:
    """`/schedulers?status=`."""
    schedule = q.world.pd.schedule
    status = q.wire_request.get_parameter("status")
    names = list(schedule.schedulers)
    if status == "paused":
        names = [n for n in names if schedule.is_paused(n)]
    elif status == "disabled":
        names = []
    elif status:
        return answer_pretty(f"unknown scheduler status: {status}", 400)
    return answer_pretty(names)


def answer_diagnostic(q: PdCall) -> WireAnswer:
    """`/schedulers/diagnostic/<name>`."""
    name = q.path_parts[0]
    schedule = q.world.pd.schedule
    if name not in schedule.schedulers:
        return answer_pretty(f"[PD:scheduler:ErrSchedulerUndiagnosable]scheduler {name} is undiagnosable", 400)
    if schedule.is_paused(name):
        status = "paused"
    elif schedule.operators:
        status = "scheduling"
    else:
        status = "normal"
    count = len(q.world.pd.stores.metas)
    summary = f"{count} store(s) StoreScoreDisallowed; " if status == "normal" else ""
    return answer_pretty(
        {"name": name, "status": status, "summary": summary, "timestamp": int(q.world.kernel.get_wall_time())}
    )


def answer_evicted_stores(q: PdCall) -> WireAnswer:
    """`/scheduler-config/<name>/list` of the two schedulers that evict leaders."""
    schedule = q.world.pd.schedule
    if q.path_parts[0] == SLOW_STORE_SCHEDULER and q.path_parts[0] in schedule.schedulers:
        hold = schedule.slow_hold
        if not hold.is_reported:
            return answer_pretty({"recovery-duration": hold.settings["recovery-duration"], "evict-stores": None})
        return answer_pretty({"disabled": False, **hold.settings, "evict-stores": [hold.store] if hold.store else []})
    if q.path_parts[0] != "evict-leader-scheduler" or not schedule.evicted_stores:
        return answer_not_found()
    ranges = {str(s): [{"start-key": "", "end-key": ""}] for s in sorted(schedule.evicted_stores)}
    return answer_pretty({"store-id-ranges": ranges, "batch": 3})


def answer_checker(q: PdCall) -> WireAnswer:
    """`/checker/<name>`."""
    if q.path_parts[0] not in CHECKER_NAMES:
        return answer_pretty("checker not found", 404)
    return answer_pretty({"paused": q.world.pd.schedule.is_paused(q.path_parts[0])})


def set_checker(q: PdCall) -> WireAnswer:
    """`POST /checker/<name>`."""
    if q.path_parts[0] not in CHECKER_NAMES:
        return answer_pretty("checker not found", 404)
    return admin.pause_scheduler(q.world, q.path_parts[0], q.wire_request)


def split_regions(q: PdCall) -> WireAnswer:
    """`POST /regions/split`, with keys in hexadecimal."""
    body = admin.parse_body(q.wire_request)
    if isinstance(body, WireAnswer):
        return body
    keys = body.get("split_keys")
    if not isinstance(keys, list) or not keys:
        return answer_pretty("split_keys should be provided.", 400)
    try:
        decoded_keys = {bytes.fromhex(str(key)) for key in keys}
    except ValueError:
        return answer_pretty("encoding/hex: invalid byte", 400)
    created_regions = q.world.pd.split_regions(list(decoded_keys))
    split_keys = decoded_keys & {region.start for region in q.world.raft.regions.values()}
    return answer_pretty(
        {"processed-percentage": 100 * len(split_keys) // len(decoded_keys), "regions-id": created_regions}
    )


def scatter_regions(q: PdCall) -> WireAnswer:
    """`POST /regions/scatter`."""
    body = admin.parse_body(q.wire_request)
    return body if isinstance(body, WireAnswer) else answer_pretty({"processed-percentage": 100})


def answer_members(q: PdCall) -> WireAnswer:
    """`/members`."""
    return answer_pretty(views.build_members(q.world, q.member))


def answer_leader(q: PdCall) -> WireAnswer:
    """`/leader`."""
    leader = q.world.pd.members.get(q.member.leader or "")
    return answer_pretty(views.build_member(leader, versions=False) if leader else None)


_MIDDLEWARE_CONFIG: dict[str, Any] = {
    "audit": {"enable-audit": "true"},
    "rate-limit": {"enable-rate-limit": "true", "limiter-config": {}},
    "grpc-rate-limit": {"enable-grpc-rate-limit": "true", "grpc-limiter-config": {}},
}


def answer_middleware(q: PdCall) -> WireAnswer:
    """`/service-middleware/config`."""
    rate = {**_MIDDLEWARE_CONFIG["rate-limit"], "limiter-config": q.world.pd.rate_limits}
    return answer_pretty({**_MIDDLEWARE_CONFIG, "rate-limit": rate})


def answer_resolved_timestamp(call: PdCall) -> WireAnswer:
    """Answer with the timestamp below which no store has an open transaction."""
    resolved_ts = call.world.pd.timestamps.find_resolved()
    return answer_pretty(
        {"is_real_time": True, "min_resolved_ts": resolved_ts, "persist_interval": "1s", "stores_min_resolved_ts": None}
    )


def build_fixed_route(value: Any) -> PdRoute:
    """Build a handler that always gives the same answer."""
    return lambda _q: answer_pretty(value)


def build_config_route(part: str) -> PdRoute:
    """Build a handler that shows one section of the configuration."""
    return lambda q: answer_pretty(q.world.pd.config.parts[part])
