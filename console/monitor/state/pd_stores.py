"""Folds the PD store list into the cluster: store names, states, heartbeats and the PD clock offset."""

import math
from collections.abc import Collection, Mapping, Sequence
from itertools import islice
from typing import Any

from console.model.cluster import Cluster
from console.model.component import Role
from console.model.health.health_problems import LEAVING_STATES, is_leaving
from console.model.observation import Observation, Reach
from console.model.servers.domains import select_site_labels
from console.model.servers.state import PdStore, Store
from console.tikv.address import AddressBook, name_by_address, replace_shared_names
from console.tikv.pd_responses import find_superseded
from console.util.finite_number import parse_int
from console.util.input import caps
from console.util.input.shapes import read_mapping
from console.util.structs import replace

from .pd import OLD_HEARTBEATS_S, fold_response, has_current_leader_response, read_int, read_text

_HEARTBEAT_TOLERANCE_NS = 1_000_000_000
CLOCK_TOLERANCE_S = 2.0  # the best precision that polling can achieve
CLOCK_JUMP_S = 12.5  # the initial estimate of PD's clock is off by at most one heartbeat interval
KEPT_RESTARTS = 10


def fold_stores(cluster: Cluster, obs: Observation) -> Cluster:
    """Apply a `stores` observation, an unordered list of `{id, addr, state, last_heartbeat, ...}` rows."""
    # Evaluate this first, because recording a successful response ends the outage.
    follows_outage = bool(cluster.members) and not has_current_leader_response(cluster)
    cluster, response = fold_response(cluster, obs, "stores")
    if response.reach is not Reach.OK or not isinstance(response.body, list):
        return cluster
    # An empty list carries no store data. It matters only after an outage, where it shows that PD has resumed.
    if not response.body and not follows_outage:
        return cluster

    rows = [row for row in response.body[: caps.MAX_STORES] if _is_store_row(row)]
    known_stores = _map_stores_by_id(cluster)
    if cluster.stores and (follows_outage or _reveals_new_leader(cluster, obs.t, rows, known_stores)):
        cluster = replace(cluster, pd_resumed=obs.t)
    clock_offset = _estimate_clock_offset(cluster.pd_clock_offset, obs.t, rows, known_stores)
    cluster = replace(cluster, pd_clock_offset=clock_offset)
    cluster = replace(cluster, stores=_merge_rows(cluster, obs.t, rows, known_stores))
    return _drop_departed_stores(cluster, rows)


def _has_resumed_recently(cluster: Cluster, t: float) -> bool:
    """Return whether PD resumed so recently that its leader may still serve old heartbeats."""
    return cluster.pd_resumed is not None and t - cluster.pd_resumed < OLD_HEARTBEATS_S


def _reveals_new_leader(
    cluster: Cluster, t: float, rows: Sequence[Mapping[str, Any]], known_stores: Mapping[int, Store]
) -> bool:
    """Return whether a store's last heartbeat is unexpectedly older than the one that PD reported before.

    This indicates a new PD leader, which starts with stale heartbeat data.
    """
    if _has_resumed_recently(cluster, t):
        return False
    return any(_is_older_heartbeat(known_stores, row) for row in rows)


def _merge_rows(
    cluster: Cluster, t: float, rows: Sequence[Mapping[str, Any]], known_stores: Mapping[int, Store]
) -> dict[str, Store]:
    """Return the cluster's stores, updated from PD's rows."""
    ignores_old_heartbeats = _has_resumed_recently(cluster, t)
    stores = dict(cluster.stores)
    superseded_ids = find_superseded(rows)
    for row, name in zip(rows, name_stores(cluster, rows), strict=True):
        store_id = int(row["id"])
        known_store = known_stores.get(store_id)
        if known_store is not None and known_store.name != name:
            stores = _rename_store(stores, store_id, name, cluster.probes)
        address = read_text(row.get("addr")) or name
        store = stores.get(name) or Store(name)
        if ignores_old_heartbeats and store.pd is not None and _is_older_heartbeat(known_stores, row):
            continue  # the whole row is stale, because all its fields come from the heartbeat
        pd_store = _build_pd_store(store.pd, row, address, t, cluster.pd_clock_offset)
        if pd_store.id in superseded_ids:
            pd_store = replace(pd_store, is_destroyed=True)
        stores[name] = replace(store, pd=pd_store)
    return stores


def _is_store_row(row: Any) -> bool:
    return isinstance(row, Mapping) and read_int(row.get("id")) is not None


def _drop_departed_stores(cluster: Cluster, rows: Sequence[Mapping[str, Any]]) -> Cluster:
    """Move the stores that have left the cluster from `stores` to `departed`.

    PD omits tombstones, so a store has departed once a complete list no longer includes it. If its instance is still
    running, PD must also have reported it as leaving.
    """
    is_list_complete = len(rows) < caps.MAX_STORES and any(row.get("state") not in LEAVING_STATES for row in rows)
    if not is_list_complete:
        return cluster
    listed_ids = {row["id"] for row in rows}
    pd_stores = {name: store.pd for name, store in cluster.stores.items() if store.pd is not None}
    unlisted_stores = {name: pd_store for name, pd_store in pd_stores.items() if pd_store.id not in listed_ids}
    if not unlisted_stores and not cluster.departed:
        return cluster

    running = {name for name, instance in cluster.instances.items() if instance.state == "running"}
    departed_now = {name for name, pd_store in unlisted_stores.items() if is_leaving(pd_store) or name not in running}
    departed_earlier = sorted(cluster.departed - pd_stores.keys())  # A new store may take the name.
    departed = departed_now | set(departed_earlier[: caps.MAX_STORES])
    stores = {name: store for name, store in cluster.stores.items() if name not in departed_now}
    return replace(cluster, stores=stores, departed=frozenset(departed))


def name_stores(cluster: Cluster, rows: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return a unique component name for each store row. Stores are identified by ID.

    Uses the name of the instance at the store's address, then the previous name, then a name derived from the address.
    If names collide, as with two stores on one host, the full address is used. A store whose address was taken over by
    another store is named by its ID.
    """
    if not rows:
        return []
    address_book = AddressBook(
        instance for instance in cluster.instances.values() if instance.role not in (Role.PD, Role.LOAD)
    )
    previous_names = {store_id: store.name for store_id, store in _map_stores_by_id(cluster).items()}
    addresses = [read_text(row.get("addr")) or f"store-{row['id']}" for row in rows]
    superseded_ids = find_superseded(rows)
    id_names = [f"store-{row['id']}" for row in rows]

    names = []
    for row, address, id_name in zip(rows, addresses, id_names, strict=True):
        name = address_book.find_component(address) or previous_names.get(int(row["id"])) or name_by_address(address)
        names.append(id_name if row["id"] in superseded_ids else name)
    names = replace_shared_names(names, addresses)
    return replace_shared_names(names, id_names)  # for stores that share even their address


def _map_stores_by_id(cluster: Cluster) -> dict[int, Store]:
    return {store.pd.id: store for store in cluster.stores.values() if store.pd is not None}


def _rename_store(
    stores: Mapping[str, Store], store_id: int, name: str, probed_names: Collection[str]
) -> dict[str, Store]:
    """Move a store's PD data to a new component name.

    The name changes when the store's instance is discovered, or when a second store appears on the same host.
    """
    renamed_stores = dict(stores)
    for other_name, store in stores.items():
        if other_name == name or store.pd is None or store.pd.id != store_id:
            continue
        without_pd = replace(store, pd=None)
        if without_pd == Store(other_name) and other_name not in probed_names:
            del renamed_stores[other_name]
        else:
            renamed_stores[other_name] = without_pd
        target = renamed_stores.get(name) or Store(name)
        if target.pd is None:
            renamed_stores[name] = replace(target, pd=store.pd)
    return renamed_stores


def _is_older_heartbeat(known_stores: Mapping[int, Store], row: Mapping[str, Any]) -> bool:
    beat = read_int(row.get("last_heartbeat"))
    store = known_stores.get(int(row["id"]))
    if beat is None or store is None or store.pd is None:
        return False
    known_beat = store.pd.last_heartbeat_ns
    return known_beat is not None and known_beat - beat > _HEARTBEAT_TOLERANCE_NS


def _estimate_clock_offset(
    previous_estimate: float | None, t: float, rows: list[Mapping[str, Any]], known_stores: Mapping[int, Store]
) -> float | None:
    """Estimate PD's wall clock minus the session clock.

    A heartbeat timestamp is never later than PD's current time, so the largest observed difference is a lower bound.
    Once every store has sent a heartbeat, it is accurate to one polling interval. Until then, heartbeat ages are
    underestimated.

    A heartbeat that is new since the last poll gives an upper bound. If the estimate exceeds that bound, PD's clock was
    set back, and the estimate is reset.
    """
    if (
        previous_estimate is not None
        and previous_estimate > _find_max_clock_offset(rows, known_stores) + CLOCK_TOLERANCE_S
    ):
        previous_estimate = None
    reported_beats = [read_int(row.get("last_heartbeat")) for row in rows]
    beats = [beat for beat in reported_beats if beat is not None]
    if not beats:
        return previous_estimate
    bound = max(beats) / 1e9 - t
    return bound if previous_estimate is None else max(previous_estimate, bound)


def _find_max_clock_offset(rows: list[Mapping[str, Any]], known_stores: Mapping[int, Store]) -> float:
    """Return an upper bound for the PD clock offset, based on heartbeats received since the last poll."""
    max_offset = math.inf
    for row in rows:
        store = known_stores.get(int(row["id"]))
        beat = read_int(row.get("last_heartbeat"))
        if beat is None or store is None or store.pd is None:
            continue
        before = store.pd
        if before.last_heartbeat_ns and beat > before.last_heartbeat_ns:
            max_offset = min(max_offset, beat / 1e9 - before.at)
    return max_offset


def _build_pd_store(
    old_store: PdStore | None, row: Mapping[str, Any], address: str, t: float, clock_offset: float | None
) -> PdStore:
    beat = read_int(row.get("last_heartbeat"))
    state = read_text(row.get("state"))
    start_s = read_int(row.get("start"))

    state_since = t
    restarts: tuple[float, ...] = ()
    beat_after = None
    if old_store is not None:
        beat_after = old_store.beat_after if beat == old_store.last_heartbeat_ns else old_store.at
        if old_store.state == state:
            state_since = old_store.state_since
        restarts = old_store.restarted_at
        if old_store.start_s and (start_s or 0) > old_store.start_s:
            restarts = (*restarts, t)

    return PdStore(
        id=int(row["id"]),
        address=address,
        state=state,
        last_heartbeat_ns=beat,
        leaders=read_int(row.get("leaders")),
        regions=read_int(row.get("regions")),
        slow_score=read_int(row.get("slow_score")),
        at=t,
        beat_at=_date_heartbeat(old_store, beat, clock_offset),
        beat_after=beat_after,
        state_since=state_since,
        capacity=_read_size(row, "capacity"),
        available=_read_size(row, "available"),
        version=read_text(row.get("version")),
        start_s=start_s,
        restarted_at=restarts[-KEPT_RESTARTS:],
        node_state=read_int(row.get("node_state")),
        engine=read_text(row.get("engine")) or "",
        network_scores=_read_network_scores(row.get("net_slow")),
        status_address=read_text(row.get("status_addr")) or "",
        zone=read_text(row.get("zone")) or "",
        site_labels=select_site_labels(read_mapping(row.get("site_labels"))),
        is_destroyed=row.get("destroyed") is True,
        started_at=start_s - clock_offset if start_s and clock_offset is not None else None,
    )


def _date_heartbeat(old_store: PdStore | None, beat_ns: int | None, clock_offset: float | None) -> float | None:
    """Convert a heartbeat timestamp from PD's clock to the session clock.

    A jump in PD's clock can make the result too early. In that case, a heartbeat that was seen before keeps its
    previous time, and a new heartbeat is given the time of the previous poll.
    """
    if beat_ns is None or clock_offset is None:
        return None
    beat_at = beat_ns / 1e9 - clock_offset
    if old_store is None or old_store.beat_at is None:
        return beat_at
    if beat_ns < (old_store.last_heartbeat_ns or 0):
        return beat_at
    earliest = old_store.beat_at if beat_ns == old_store.last_heartbeat_ns else old_store.at
    return earliest if earliest - beat_at > CLOCK_JUMP_S else beat_at


def _read_network_scores(value: Any) -> dict[int, int]:
    mapping = value if isinstance(value, Mapping) else {}
    scores = {parse_int(peer): read_int(score) for peer, score in islice(mapping.items(), caps.MAX_STORES)}
    return {peer: score for peer, score in scores.items() if peer is not None and score is not None}


def _read_size(row: Mapping[str, Any], name: str) -> str | None:
    """Return a disk size, or None if the capacity is 0, which means that the store has not reported it yet."""
    is_unreported = str(row.get("capacity")).lower() in ("0", "0b", "0ib")
    return None if is_unreported else read_text(row.get(name))
