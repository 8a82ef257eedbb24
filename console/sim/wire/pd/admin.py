"""PD's admin API: configuration, schedulers, checkers, operators, leader, stores (docs/facts/tikv.md 1.3)."""

import json
from itertools import product
from typing import Any, TypeGuard

from console.sim.physics.pd.config import ConfigError
from console.sim.physics.pd.rule_checker import apply_placement_rules
from console.sim.physics.pd.schedule import KNOWN_SCHEDULERS
from console.sim.physics.pd.stores import SLOW_STORE_SCHEDULER, NodeState, SlowStoreHold, StoreMeta, StoreState
from console.sim.physics.store.region import Region
from console.sim.physics.world import World
from console.sim.wire.http import WireRequest, WireResponse, build_pretty_response, name_json_type
from console.util.finite_number import parse_int

NO_SCHEDULER = "[PD:scheduler:ErrSchedulerNotFound]scheduler not found"
NO_OPERATOR = "[PD:operator:ErrOperatorNotFound]operator not found"
HAS_OPERATOR = "[PD:schedule:ErrAddOperator]failed to add operator, maybe already have one"


class PdRefusalError(Exception):
    """An invalid request, which PD answers with `response`."""

    def __init__(self, message: str, status: int) -> None:
        super().__init__(message)
        self.response = build_pretty_response(message, status)


def parse_body(request: WireRequest) -> dict[str, Any]:
    """Return the request body as a JSON object. Raises PdRefusalError if it is invalid."""
    try:
        value = json.loads(request.body or b"")
    except ValueError as error:
        text = request.body.decode(errors="replace").strip()
        if not text:
            raise PdRefusalError("EOF", 400) from error
        raise PdRefusalError(f"invalid character '{text[0]}' looking for beginning of value", 400) from error
    if not isinstance(value, dict):
        kind = name_json_type(value)
        raise PdRefusalError(f"json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}", 400)
    return value


def _is_number(value: object) -> TypeGuard[int | float]:
    return isinstance(value, (int, float)) and not isinstance(value, bool)


# -- configuration ---------------------------------------------------------------------------------------------------


def set_config(world: World, request: WireRequest) -> WireResponse:
    """Handle `POST /config`. With `ttlSecond`, the values are temporary."""
    changes = parse_body(request)
    ttl = request.get_parameter("ttlSecond")
    try:
        if ttl:
            if not ttl.lstrip("-").isdecimal():
                return build_pretty_response(f'strconv.Atoi: parsing "{ttl}": invalid syntax', 400)
            world.pd.config.update_temporarily(changes, float(ttl), world.now)
            world.kernel.note_change()
            return build_pretty_response("The ttl config is updated.")
        old_replication = world.pd.config.parts["replication"]
        world.pd.config.update_values(changes)
    except ConfigError as error:
        return build_pretty_response(str(error), 400)
    if world.pd.config.parts["replication"] != old_replication:
        apply_placement_rules(world.pd)
    world.kernel.note_change()
    return build_pretty_response("The config is updated.")


# -- schedulers and checkers -----------------------------------------------------------------------------------------


def add_scheduler(world: World, request: WireRequest) -> WireResponse:
    """Handle `POST /schedulers`."""
    body = parse_body(request)
    name = body.get("name")
    if not isinstance(name, str):
        return build_pretty_response("missing scheduler name", 400)
    if name not in KNOWN_SCHEDULERS:
        return build_pretty_response("unknown scheduler", 400)
    if name in ("evict-leader-scheduler", "grant-leader-scheduler"):
        store = body.get("store_id")
        if not _is_number(store):
            return build_pretty_response("missing store id", 400)
        if int(store) not in world.pd.stores.metas:
            return build_pretty_response(f"[PD:core:ErrStoreNotFound]store {int(store)} not found", 500)
        if name == "evict-leader-scheduler":
            world.pd.schedule.evict_leaders(int(store))
            return build_pretty_response("The scheduler has been applied to the store.")
    if name in world.pd.schedule.schedulers:
        return build_pretty_response("[PD:scheduler:ErrSchedulerExisted]scheduler existed", 500)
    world.pd.schedule.schedulers[name] = 0.0
    return build_pretty_response("The scheduler is created.")


def remove_scheduler(world: World, name: str) -> WireResponse:
    """Handle `DELETE /schedulers/<name>`. Unlike other endpoints, it returns `null` on success."""
    schedule = world.pd.schedule
    missing = build_pretty_response(NO_SCHEDULER, 404)
    prefix, _, store = name.rpartition("-")
    if prefix == "evict-leader-scheduler" and store.isdecimal():
        if not schedule.stop_eviction(int(store)):
            return missing
        return build_pretty_response(None)
    if name not in schedule.schedulers:
        return missing
    del schedule.schedulers[name]
    if name == "evict-leader-scheduler":
        schedule.evicted_stores.clear()
    if name == SLOW_STORE_SCHEDULER:
        schedule.slow_hold = SlowStoreHold(is_reported=schedule.slow_hold.is_reported)
    return build_pretty_response(None)


def set_slow_store_config(world: World, request: WireRequest) -> WireResponse:
    """Handle `POST /scheduler-config/evict-slow-store-scheduler/config`."""
    changes = parse_body(request)
    settings = world.pd.schedule.slow_hold.settings
    if SLOW_STORE_SCHEDULER not in world.pd.schedule.schedulers:
        return build_pretty_response(NO_SCHEDULER, 404)
    known_settings = {name: changes[name] for name in settings if name in changes}
    for name, value in known_settings.items():
        if type(value) is not type(settings[name]):
            return build_pretty_response(f"invalid argument for '{name}'", 400)
    settings.update(known_settings)
    return build_pretty_response("Config updated.")


def pause_scheduler(world: World, name: str, request: WireRequest) -> WireResponse:
    """Handle `POST /schedulers/<name>` and `POST /checker/<name>`, which pause for `delay` seconds or resume on 0."""
    body = parse_body(request)
    seconds = body.get("delay")
    if not _is_number(seconds):
        return build_pretty_response("missing pause time", 400)
    if not world.pd.schedule.pause_scheduler(name, float(seconds)):
        return build_pretty_response(NO_SCHEDULER, 500)
    world.kernel.note_change()
    kind = "scheduler" if "scheduler" in name or name == "all" else "checker"
    return build_pretty_response(f"Pause or resume the {kind} successfully.")


# -- operators -------------------------------------------------------------------------------------------------------


def add_operator(world: World, request: WireRequest) -> WireResponse:
    """Handle `POST /operators`."""
    body = parse_body(request)
    name = body.get("name")
    if not isinstance(name, str):
        return build_pretty_response("missing operator name", 400)
    region_id = body.get("region_id")
    if not _is_number(region_id):
        return build_pretty_response("missing region id", 400)
    region = world.raft.regions.get(int(region_id))
    if name == "transfer-leader":
        return _transfer_leader(world, region, body, int(region_id))
    if name == "transfer-peer" and region is not None:
        return _transfer_peer(world, region, body)
    if name in ("add-peer", "remove-peer", "transfer-peer", "split-region", "scatter-region", "merge-region"):
        if region is None:
            return build_pretty_response(f"[PD:core:ErrRegionNotFound]region {int(region_id)} not found", 500)
        # These operators are accepted but not simulated, so they fail after a second.
        op = world.pd.schedule.open_operator(region, f"admin-{name}", "admin", name, name)
        world.kernel.call_later(1.0, lambda: world.pd.schedule.close_operator(op, ok=False))
        return build_pretty_response("The operator is created.")
    return build_pretty_response("unknown operator", 400)


def _transfer_leader(world: World, region: Region | None, body: dict[str, Any], region_id: int) -> WireResponse:
    target_id = body.get("to_store_id")
    if not _is_number(target_id):
        return build_pretty_response("missing store id to transfer leader to", 400)
    if region is None:
        return build_pretty_response(f"[PD:core:ErrRegionNotFound]region {region_id} not found", 500)
    if int(target_id) not in region.peers:
        return build_pretty_response(f"region has no voter in store {int(target_id)}", 500)
    if target_id in world.pd.schedule.follower_stores:
        return build_pretty_response("cannot create operator: target leader is not allowed", 500)
    if region.id in world.pd.schedule.operators:
        return build_pretty_response(HAS_OPERATOR, 500)
    world.pd.schedule.transfer_leader(region, int(target_id), "admin-transfer-leader")
    return build_pretty_response("The operator is created.")


def _transfer_peer(world: World, region: Region, body: dict[str, Any]) -> WireResponse:
    source = _find_store(world, body.get("from_store_id"))
    target = _find_store(world, body.get("to_store_id"))
    if source is None or target is None:
        return build_pretty_response("invalid store id to transfer peer", 400)
    if source.id not in region.peers:
        return build_pretty_response(f"region has no peer in store {source.id}", 500)
    if region.id in world.pd.schedule.operators:
        return build_pretty_response(HAS_OPERATOR, 500)
    followers = sorted(region.peers.keys() - {source.id})
    if region.leader == source.id and followers:  # PD moves the leader away before it removes that replica.
        world.raft.transfer_leader(region, followers[0], lambda _: None)
    world.pd.repair.move_peer(region, source, target, "admin-move-peer", "admin,region")
    return build_pretty_response("The operator is created.")


def _find_store(world: World, store_id: object) -> StoreMeta | None:
    return world.pd.stores.metas.get(store_id) if isinstance(store_id, int) else None


def answer_operators(world: World, request: WireRequest) -> WireResponse:
    """Handle `GET /operators`, which returns strings, or objects with `object=true`."""
    running = list(world.pd.schedule.operators.values())
    if request.get_parameter("object").lower() in ("true", "1"):
        return build_pretty_response([op.build_object() for op in running])
    return build_pretty_response([op.format_text() for op in running])


def answer_finished_operators(world: World, request: WireRequest) -> WireResponse:
    """Handle `GET /operators/records?from=`. PD responds with 500 if there are no records."""
    since = request.get_parameter("from", "0")
    if not since.isdecimal():
        return build_pretty_response(f'strconv.ParseInt: parsing "{since}": invalid syntax', 400)
    finished_operators = [
        op.format_record() for op in world.pd.schedule.finished_operators if (op.finished or 0) >= int(since)
    ]
    if not finished_operators:
        return build_pretty_response(NO_OPERATOR, 500)
    return build_pretty_response(finished_operators)


def answer_operator(world: World, region: str) -> WireResponse:
    """Handle `GET /operators/<region>`."""
    if not region.isdecimal():
        return build_pretty_response(f'strconv.ParseUint: parsing "{region}": invalid syntax', 400)
    operator = world.pd.schedule.operators.get(int(region))
    if not operator:
        return build_pretty_response(NO_OPERATOR, 500)
    return build_pretty_response(operator.format_text())


def cancel_operator(world: World, region: str) -> WireResponse:
    """Handle `DELETE /operators/<region>`."""
    operator = world.pd.schedule.operators.get(int(region)) if region.isdecimal() else None
    if operator is None:
        return build_pretty_response(NO_OPERATOR, 500)
    world.pd.schedule.close_operator(operator, ok=False)
    return build_pretty_response("The pending operator is canceled.")


# -- leader and stores -----------------------------------------------------------------------------------------------


def resign_leader(world: World) -> WireResponse:
    """Handle `POST /leader/resign`."""
    if not world.pd.elections.transfer_leadership():
        return build_pretty_response("no valid pd to transfer etcd leader", 500)
    return build_pretty_response("The resign command is submitted.")


def transfer_leader(world: World, name: str) -> WireResponse:
    """Handle `POST /leader/transfer/<name>`."""
    if name == world.pd.elections.leader:
        return build_pretty_response("The transfer command is submitted.")
    if not world.pd.elections.transfer_leadership(name):
        return build_pretty_response("no valid pd to transfer etcd leader", 500)
    return build_pretty_response("The transfer command is submitted.")


def remove_store(world: World, meta: StoreMeta, force: bool) -> WireResponse:
    """Handle `DELETE /store/<id>`, which sets the store to Offline unless too few stores would remain."""
    if meta.state is StoreState.TOMBSTONE:
        return build_pretty_response(f"[PD:core:StoreTombstone]the store [{meta.id}] is tombstone", 410)
    up_count = sum(
        other_store.state is StoreState.UP for other_store in world.pd.stores.metas.values() if other_store is not meta
    )
    replicas = world.pd.config.parts["replication"]["max-replicas"]
    if up_count < replicas:
        text = (
            f"[PD:cluster:ErrStoresNotEnough]can not remove store {meta.id} since the number of up stores would be "
            f"{up_count} while need {replicas}"
        )
        return build_pretty_response(text, 400)
    with world.kernel.change():
        meta.state = StoreState.OFFLINE
        meta.node_state = NodeState.REMOVING
        meta.destroyed = force
    return build_pretty_response("The store is set as Offline.")


def set_store_state(world: World, meta: StoreMeta, request: WireRequest) -> WireResponse:
    """Handle `POST /store/<id>/state?state=`."""
    state = request.get_parameter("state").lower()
    if state == "offline":
        return remove_store(world, meta, force=False)
    if state != "up":
        return build_pretty_response(f"invalid state {request.get_parameter('state')}", 400)
    if meta.state is StoreState.TOMBSTONE:
        return build_pretty_response(f"[PD:core:StoreTombstone]the store [{meta.id}] is tombstone", 410)
    with world.kernel.change():
        meta.state = StoreState.UP
        meta.node_state = NodeState.SERVING
    return build_pretty_response("The store's state is updated.")


def set_limit(world: World, request: WireRequest) -> WireResponse:
    """Handle `POST /stores/limit` and `POST /store/<id>/limit`, which limit peer changes per minute."""
    chosen_stores = _choose_limited_stores(world, request)
    body = parse_body(request)
    rate = body.get("rate")
    if not _is_number(rate):
        return build_pretty_response("rate unset", 400)
    if rate <= 0:
        return build_pretty_response("invalid rate which should be larger than 0", 400)

    kind = body.get("type", "")
    if (ttl_s := parse_int(request.get_parameter("ttlSecond")) or 0) > 0:
        for meta, each in product(chosen_stores, [kind] if kind else ["add-peer", "remove-peer"]):
            world.pd.config.set_store_limit_temporarily(each, meta.id, float(rate), world.now + ttl_s)
        world.kernel.note_change()
        return build_pretty_response("Set store limit successfully.")
    for meta in chosen_stores:
        if kind in ("", "add-peer"):
            meta.add_limit = float(rate)
        if kind in ("", "remove-peer"):
            meta.remove_limit = float(rate)
    return build_pretty_response("Set store limit successfully.")


def _choose_limited_stores(world: World, request: WireRequest) -> list[StoreMeta]:
    """Return the stores that the request's path names. Raises PdRefusalError."""
    metas = world.pd.stores.metas
    *_, parent, store_id, _ = request.path.rstrip("/").split("/")
    if parent != "store":
        return list(metas.values())
    if not store_id.isdecimal():
        raise PdRefusalError(f'strconv.ParseUint: parsing "{store_id}": invalid syntax', 400)
    if int(store_id) not in metas:
        raise PdRefusalError(f"[PD:core:ErrStoreNotFound]store {int(store_id)} not found", 500)
    return [metas[int(store_id)]]


def set_rate_limit(world: World, request: WireRequest) -> WireResponse:
    """Handle `POST /service-middleware/config/rate-limit`."""
    body = parse_body(request)
    label = body.get("label")
    if not isinstance(label, str):
        missing_field = "label" if body.get("type") else "type"
        return build_pretty_response(f"The {missing_field} is empty.", 400)
    values = {key: float(body[key]) for key in ("qps", "concurrency") if isinstance(body.get(key), (int, float))}
    world.pd.rate_limits.pop(label, None)
    if any(values.values()):
        world.pd.rate_limits[label] = values
    return build_pretty_response("Rate limiter is updated.")
