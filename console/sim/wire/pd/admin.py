"""PD's answers to changes: configuration, schedulers, checkers, operators, leader, stores (docs/facts/tikv.md 1.3)."""

from __future__ import annotations

import json
from typing import Any

from console.sim.physics.pd.config import ConfigError
from console.sim.physics.pd.schedule import KNOWN_SCHEDULERS
from console.sim.physics.pd.stores import SLOW_STORE_SCHEDULER, NodeState, SlowStoreHold, StoreState
from console.sim.physics.store.region import Region
from console.sim.physics.world import World
from console.sim.wire.http import WireAnswer, WireRequest, answer_pretty

NO_OPERATOR = "[PD:operator:ErrOperatorNotFound]operator not found"
HAS_OPERATOR = "[PD:schedule:ErrAddOperator]failed to add operator, maybe already have one"


def parse_body(asked: WireRequest) -> dict[str, Any] | WireAnswer:
    """Return the JSON object of the body, or PD's refusal of it."""
    try:
        value = json.loads(asked.body or b"")
    except ValueError:
        text = asked.body.decode(errors="replace").strip()
        if not text:
            return answer_pretty("EOF", 400)
        return answer_pretty(f"invalid character '{text[0]}' looking for beginning of value", 400)
    if not isinstance(value, dict):
        if isinstance(value, list):
            kind = "array"
        elif isinstance(value, str):
            kind = "string"
        else:
            kind = "number"
        return answer_pretty(f"json: cannot unmarshal {kind} into Go value of type map[string]interface {{}}", 400)
    return value


# -- configuration ---------------------------------------------------------------------------------------------------


def set_config(world: World, asked: WireRequest) -> WireAnswer:
    """`POST /config`, with `ttlSecond` for temporary values."""
    changes = parse_body(asked)
    if isinstance(changes, WireAnswer):
        return changes
    ttl = asked.get_parameter("ttlSecond")
    try:
        if ttl:
            if not ttl.lstrip("-").isdecimal():
                return answer_pretty(f'strconv.Atoi: parsing "{ttl}": invalid syntax', 400)
            world.pd.config.update_temporarily(changes, float(ttl), world.now)
            world.kernel.note_change()
            return answer_pretty("The ttl config is updated.")
        world.pd.config.update_values(changes)
    except ConfigError as refused:
        return answer_pretty(str(refused), 400)
    world.kernel.note_change()
    return answer_pretty("The config is updated.")


# -- schedulers and checkers -----------------------------------------------------------------------------------------


def add_scheduler(world: World, asked: WireRequest) -> WireAnswer:
    """`POST /schedulers`."""
    body = parse_body(asked)
    if isinstance(body, WireAnswer):
        return body
    name = body.get("name")
    if not isinstance(name, str):
        return answer_pretty("missing scheduler name", 400)
    if name not in KNOWN_SCHEDULERS:
        return answer_pretty("unknown scheduler", 400)
    if name in ("evict-leader-scheduler", "grant-leader-scheduler"):
        store = body.get("store_id")
        if not isinstance(store, (int, float)) or isinstance(store, bool):
            return answer_pretty("missing store id", 400)
        if int(store) not in world.pd.stores.metas:
            return answer_pretty(f"[PD:core:ErrStoreNotFound]store {int(store)} not found", 500)
        if name == "evict-leader-scheduler":
            world.pd.schedule.evict_leaders(int(store))
            return answer_pretty("The scheduler has been applied to the store.")
    if name in world.pd.schedule.schedulers:
        return answer_pretty("[PD:scheduler:ErrSchedulerExisted]scheduler existed", 500)
    world.pd.schedule.schedulers[name] = 0.0
    return answer_pretty("The scheduler is created.")


def remove_scheduler(world: World, name: str) -> WireAnswer:
    """`DELETE /schedulers/<name>`: the answer is `null`, where other requests are answered with a message."""
    schedule = world.pd.schedule
    missing = answer_pretty("[PD:scheduler:ErrSchedulerNotFound]scheduler not found", 404)
    base, _, store = name.rpartition("-")
    if base == "evict-leader-scheduler" and store.isdecimal():
        return answer_pretty(None) if schedule.stop_eviction(int(store)) else missing
    if name not in schedule.schedulers:
        return missing
    del schedule.schedulers[name]
    if name == "evict-leader-scheduler":
        schedule.evicted_stores.clear()
    if name == SLOW_STORE_SCHEDULER:
        schedule.slow_hold = SlowStoreHold()
    return answer_pretty(None)


def set_slow_store_config(world: World, asked: WireRequest) -> WireAnswer:
    """`POST /scheduler-config/evict-slow-store-scheduler/config`."""
    changes = parse_body(asked)
    settings = world.pd.schedule.slow_hold.settings
    if isinstance(changes, WireAnswer):
        return changes
    if SLOW_STORE_SCHEDULER not in world.pd.schedule.schedulers:
        return answer_pretty("[PD:scheduler:ErrSchedulerNotFound]scheduler not found", 404)
    known_settings = {name: changes[name] for name in settings if name in changes}
    for name, value in known_settings.items():
        if type(value) is not type(settings[name]):
            return answer_pretty(f"invalid argument for '{name}'", 400)
    settings.update(known_settings)
    return answer_pretty("Config updated.")


def pause_scheduler(world: World, name: str, asked: WireRequest) -> WireAnswer:
    """`POST /schedulers/<name>` and `POST /checker/<name>`: pause for a while, 0 resumes."""
    body = parse_body(asked)
    if isinstance(body, WireAnswer):
        return body
    seconds = body.get("delay")
    if not isinstance(seconds, (int, float)) or isinstance(seconds, bool):
        return answer_pretty("missing pause time", 400)
    if not world.pd.schedule.pause_scheduler(name, float(seconds)):
        return answer_pretty("[PD:scheduler:ErrSchedulerNotFound]scheduler not found", 500)
    world.kernel.note_change()
    return answer_pretty(
        "Pause or resume the scheduler successfully."
        if "scheduler" in name or name == "all"
        else "Pause or resume the checker successfully."
    )


# -- operators -------------------------------------------------------------------------------------------------------


def add_operator(world: World, asked: WireRequest) -> WireAnswer:
    """`POST /operators`."""
    body = parse_body(asked)
    if isinstance(body, WireAnswer):
        return body
    name = body.get("name")
    if not isinstance(name, str):
        return answer_pretty("missing operator name", 400)
    region_id = body.get("region_id")
    if not isinstance(region_id, (int, float)) or isinstance(region_id, bool):
        return answer_pretty("missing region id", 400)
    region = world.raft.regions.get(int(region_id))
    if name == "transfer-leader":
        return _transfer_leader(world, region, body, int(region_id))
    if name == "transfer-peer" and region is not None:
        return _transfer_peer(world, region, body)
    if name in ("add-peer", "remove-peer", "transfer-peer", "split-region", "scatter-region", "merge-region"):
        if region is None:
            return answer_pretty(f"[PD:core:ErrRegionNotFound]region {int(region_id)} not found", 500)
        op = world.pd.schedule.open_operator(region, f"admin-{name}", "admin", f"{name}", f"{name}")
        world.kernel.call_later(1.0, lambda: world.pd.schedule.close_operator(op, ok=False))
        return answer_pretty("The operator is created.")
    return answer_pretty("unknown operator", 400)


def _transfer_leader(world: World, region: Region | None, body: dict[str, Any], region_id: int) -> WireAnswer:
    to = body.get("to_store_id")
    if not isinstance(to, (int, float)) or isinstance(to, bool):
        return answer_pretty("missing store id to transfer leader to", 400)
    if region is None:
        return answer_pretty(f"[PD:core:ErrRegionNotFound]region {region_id} not found", 500)
    if int(to) not in region.peers:
        return answer_pretty(f"region has no voter in store {int(to)}", 500)
    if region.id in world.pd.schedule.operators:
        return answer_pretty(HAS_OPERATOR, 500)
    world.pd.schedule.transfer_leader(region, int(to), "admin-transfer-leader")
    return answer_pretty("The operator is created.")


def _transfer_peer(world: World, region: Region, body: dict[str, Any]) -> WireAnswer:
    ids = body.get("from_store_id"), body.get("to_store_id")
    source, target = (world.pd.stores.metas.get(store) if isinstance(store, int) else None for store in ids)
    if source is None or target is None:
        return answer_pretty("invalid store id to transfer peer", 400)
    if source.id not in region.peers:
        return answer_pretty(f"region has no peer in store {source.id}", 500)
    if region.id in world.pd.schedule.operators:
        return answer_pretty(HAS_OPERATOR, 500)
    world.pd.repair.move_peer(region, source, target, "admin-move-peer", "admin,region")
    return answer_pretty("The operator is created.")


def answer_operators(world: World, asked: WireRequest) -> WireAnswer:
    """`GET /operators`, as text or as objects."""
    running = list(world.pd.schedule.operators.values())
    if asked.get_parameter("object").lower() in ("true", "1"):
        return answer_pretty([op.build_object() for op in running])
    return answer_pretty([op.format_text() for op in running])


def answer_finished_operators(world: World, asked: WireRequest) -> WireAnswer:
    """`GET /operators/records?from=`: if there are none, PD answers 500."""
    since = asked.get_parameter("from", "0")
    if not since.isdecimal():
        return answer_pretty(f'strconv.ParseInt: parsing "{since}": invalid syntax', 400)
    finished_operators = [
        op.format_record() for op in world.pd.schedule.finished_operators if (op.finished or 0) >= int(since)
    ]
    return answer_pretty(finished_operators) if finished_operators else answer_pretty(NO_OPERATOR, 500)


def answer_operator(world: World, region: str) -> WireAnswer:
    """`GET /operators/<region>`."""
    if not region.isdecimal():
        return answer_pretty(f'strconv.ParseUint: parsing "{region}": invalid syntax', 400)
    operator = world.pd.schedule.operators.get(int(region))
    return answer_pretty(operator.format_text()) if operator else answer_pretty(NO_OPERATOR, 500)


def cancel_operator(world: World, region: str) -> WireAnswer:
    """`DELETE /operators/<region>`."""
    operator = world.pd.schedule.operators.get(int(region)) if region.isdecimal() else None
    if operator is None:
        return answer_pretty(NO_OPERATOR, 500)
    world.pd.schedule.close_operator(operator, ok=False)
    return answer_pretty("The pending operator is canceled.")


# -- leader and stores -----------------------------------------------------------------------------------------------


def resign_leader(world: World) -> WireAnswer:
    """`POST /leader/resign`."""
    if not world.pd.elections.transfer_leadership():
        return answer_pretty("no valid pd to transfer etcd leader", 500)
    return answer_pretty("The resign command is submitted.")


def transfer_leader(world: World, name: str) -> WireAnswer:
    """`POST /leader/transfer/<name>`."""
    if name == world.pd.elections.leader:
        return answer_pretty("The transfer command is submitted.")
    if not world.pd.elections.transfer_leadership(name):
        return answer_pretty("no valid pd to transfer etcd leader", 500)
    return answer_pretty("The transfer command is submitted.")


def remove_store(world: World, store: int, force: bool) -> WireAnswer:
    """`DELETE /store/<id>`: the store becomes Offline; refused if too few stores would remain."""
    meta = world.pd.stores.metas.get(store)
    if meta is None:
        return answer_pretty(f"[PD:core:ErrStoreNotFound]store {store} not found", 404)
    if meta.state is StoreState.TOMBSTONE:
        return answer_pretty(f"[PD:core:StoreTombstone]the store [{store}] is tombstone", 410)
    up_count = sum(other.state is StoreState.UP for other in world.pd.stores.metas.values() if other is not meta)
    need = world.pd.config.parts["replication"]["max-replicas"]
    if up_count < need:
        text = (
            f"[PD:cluster:ErrStoresNotEnough]can not remove store {store} since the number of up stores would be "
            f"{up_count} while need {need}"
        )
        return answer_pretty(text, 400)
    with world.kernel.change():
        meta.state = StoreState.OFFLINE
        meta.node_state = NodeState.REMOVING
        meta.destroyed = force
    return answer_pretty("The store is set as Offline.")


def set_store_state(world: World, store: int, asked: WireRequest) -> WireAnswer:
    """`POST /store/<id>/state?state=`."""
    meta = world.pd.stores.metas.get(store)
    if meta is None:
        return answer_pretty(f"[PD:core:ErrStoreNotFound]store {store} not found", 404)
    state = asked.get_parameter("state").lower()
    if state == "offline":
        return remove_store(world, store, force=False)
    if state != "up":
        return answer_pretty(f"invalid state {asked.get_parameter('state')}", 400)
    if meta.state is StoreState.TOMBSTONE:
        return answer_pretty(f"[PD:core:StoreTombstone]the store [{store}] is tombstone", 410)
    with world.kernel.change():
        meta.state = StoreState.UP
        meta.node_state = NodeState.SERVING
    return answer_pretty("The store's state is updated.")


def set_limit(world: World, asked: WireRequest) -> WireAnswer:
    """`POST /stores/limit` and `/store/<id>/limit`: how many peers may be added or removed per minute."""
    body = parse_body(asked)
    if isinstance(body, WireAnswer):
        return body
    rate = body.get("rate")
    if not isinstance(rate, (int, float)) or isinstance(rate, bool):
        return answer_pretty("rate unset", 400)
    if rate <= 0:
        return answer_pretty("invalid rate which should be larger than 0", 400)
    kind = body.get("type", "")
    metas = world.pd.stores.metas
    parts = asked.path.rstrip("/").split("/")
    chosen_stores = (
        [metas[int(parts[-2])]] if parts[-2].isdecimal() and int(parts[-2]) in metas else list(metas.values())
    )
    for meta in chosen_stores:
        if kind in ("", "add-peer"):
            meta.add_limit = float(rate)
        if kind in ("", "remove-peer"):
            meta.remove_limit = float(rate)
    return answer_pretty("Set store limit successfully.")


def set_rate_limit(world: World, asked: WireRequest) -> WireAnswer:
    """`POST /service-middleware/config/rate-limit`."""
    body = parse_body(asked)
    if isinstance(body, WireAnswer):
        return body
    label = body.get("label")
    if not isinstance(label, str):
        return answer_pretty("The type is empty." if not body.get("type") else "The label is empty.", 400)
    values = {k: float(body[k]) for k in ("qps", "concurrency") if isinstance(body.get(k), (int, float))}
    world.pd.rate_limits.pop(label, None)
    if any(values.values()):
        world.pd.rate_limits[label] = values
    return answer_pretty("Rate limiter is updated.")
