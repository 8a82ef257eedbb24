"""A store that joins the cluster and leaves it again, on every platform that can start one.

The revert is PD's orderly removal. It never uses `force`, and the store runs until PD calls it a tombstone, which it
does only when every replica has moved away (docs/facts/tikv.md 2.1, 3.6).
"""

from __future__ import annotations

import asyncio
import json
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, ClassVar, NamedTuple, NotRequired, TypeVar

from console.boundary.shapes import read_list, read_mapping
from console.model.finite_number import parse_whole
from console.model.platform import PlatformError
from console.model.standing_trouble import LEAVING_STATES, TOMBSTONE_STATE
from console.model.text import pluralize
from console.observe.instance_facts import InstanceFacts

from .kind import (
    Check,
    FaultKind,
    LabT,
    MarkedUndo,
    NoEffectError,
    Order,
    RevertUnderWayError,
    build_undo,
    finish_despite_cancel,
)
from .lab import Lab, read_loop_time
from .pd import admin as pd_admin
from .store_status import read_config

JOIN_TIMEOUT_S = 60.0
POLL_S = 0.5
NOTICE_S = 2.0  # for every console to see that the store has left PD, so that none takes its end for a kill
# The new store must agree with the cluster in these. Nothing else is copied: a path would lead into another's folders.
_COPIED_SETTINGS = {
    "storage": ("api-version", "enable-ttl", "engine"),
    "security": ("ca-path", "cert-path", "key-path"),
    "raftstore": ("capacity",),
}
# TiKV's defaults are for a store that has its machine to itself.
_OWN_SETTINGS = {
    "memory-usage-limit": "800MB",
    "storage.reserve-space": "0MB",
    "storage.block-cache.capacity": "128MB",
    "rocksdb.max-open-files": 256,
    "raftdb.max-open-files": 256,
}


class _JoinKeys(MarkedUndo):
    address: str  # that the new store announces; no other store has it
    config: str  # the text of its configuration file
    pd: str  # its endpoints of PD
    limits: dict[str, Any]  # PD's store limits before, by the id of each store


class JoinUndo(_JoinKeys):
    """The plan of a store that joins, with what its revert has learned."""

    replicas: NotRequired[int]  # that it held when it began to leave; set during a revert, and never stored


class JoinPlan(_JoinKeys, closed=True):
    """The part of a plan that is the same on every platform."""


JoinUndoT = TypeVar("JoinUndoT", bound=JoinUndo)


class ListedStore(NamedTuple):
    """A store as PD lists it."""

    id: int
    address: str
    state: str
    replicas: int


class ScaleOut(FaultKind[LabT, JoinUndoT]):
    """The base of this kind. A platform says how the store is started, stopped and cleared away."""

    outlives_instance: ClassVar[bool] = True
    interruptible: ClassVar[bool] = True

    @abstractmethod
    async def start_store(self, lab: LabT, undo: JoinUndoT) -> None:
        """Start the new store with an empty folder. Raises PlatformError."""

    @abstractmethod
    async def stop_store(self, lab: LabT, undo: JoinUndoT) -> None:
        """End the new store and remove its data, as far as either is there. Raises PlatformError."""

    @abstractmethod
    async def describe_end(self, lab: LabT, undo: JoinUndoT) -> str | None:
        """Return how the new store has ended; None while it runs. Raises PlatformError."""

    @abstractmethod
    async def is_store_left(self, lab: LabT, undo: JoinUndoT) -> bool:
        """Return whether the new store's process or data is there. Raises PlatformError."""

    async def apply(self, lab: LabT, undo: JoinUndoT) -> None:
        await finish_despite_cancel(self.start_store(lab, undo))
        deadline = read_loop_time() + JOIN_TIMEOUT_S
        while (store := await _find_store(lab, undo["address"])) is None:
            if end := await self.describe_end(lab, undo):
                raise PlatformError(f"the new store has not joined: {end}")
            if read_loop_time() > deadline:
                raise PlatformError(f"the new store has not joined within {JOIN_TIMEOUT_S:g} s")
            await asyncio.sleep(POLL_S)
        # The console's own clients know only the stores that were there at their start, so this one is to lead nothing.
        await pd_admin.ask(lab, "POST", f"/store/{store.id}/weight", {"leader": 0, "region": 1})

    async def check_effect(self, lab: LabT, undo: JoinUndoT) -> str:
        if (store := await _find_store(lab, undo["address"])) is None:
            raise NoEffectError(f"PD lists no store at {undo['address']}")
        return f"PD lists the new store {store.id} at {store.address}"

    async def find_end(self, lab: LabT, undo: JoinUndoT) -> str:
        end = await self.describe_end(lab, undo)
        return f"the new store has ended: {end}" if end else ""

    async def revert(self, lab: LabT, undo: JoinUndoT) -> None:
        store = await _find_store(lab, undo["address"])
        if store is not None and store.state not in (*LEAVING_STATES, TOMBSTONE_STATE):
            undo["replicas"] = store.replicas
        await take_out_store(lab, undo["address"], partial(self.stop_store, lab, undo))

    async def verify(self, lab: LabT, undo: JoinUndoT) -> list[Check]:
        stores = await _list_stores(lab)
        own = next((store for store in stores if store.address == undo["address"]), None)
        if own is not None and own.state != TOMBSTONE_STATE:
            return [Check(False, f"PD lists store {own.id} as {own.state}", final=False)]
        if await self.is_store_left(lab, undo):
            return [Check(False, "the process or the data of the new store is still there", final=False)]
        # Only the limit of the store that has left is this fault's.
        strays = set(await _read_limits(lab)) - set(undo["limits"]) - {str(store.id) for store in stores}
        limits = f"PD has kept the limit of store {min(strays)}" if strays else "PD has kept no store limit for it"
        return [
            Check(True, _describe_departure(undo, own)),
            Check(not strays, limits, final=False),
        ]

    def describe_revert(self, undo: JoinUndoT) -> str:
        return (
            f"PD moves all replicas off the new store at {undo['address']}, which may take minutes; "
            "then it is stopped, and its data and its tombstone are removed"
        )


async def plan_join(lab: Lab, target: InstanceFacts, order: Order, address: str) -> JoinPlan:
    """Return what a store like the target needs to join, and what its revert needs. Raises PlatformError."""
    if len(order.targets) > 1:
        raise PlatformError("one store joins at a time; name one target")
    stores = await _list_stores(lab)
    if tombstones := [str(store.id) for store in stores if store.state == TOMBSTONE_STATE]:
        raise PlatformError(
            f"PD removes all tombstones at once, and it has that of store {', '.join(tombstones)}; "
            "`pd-ctl store remove-tombstone` or `tiup cluster prune` removes it"
        )
    needed = (await lab.pd_queries.read_placement()).most_voters
    staying = [store for store in stores if store.state not in LEAVING_STATES]
    if len(staying) < needed:
        raise PlatformError(f"it could not leave again: {len(staying)} stores would stay for {needed} replicas")
    if any(store.address == address for store in stores):
        raise PlatformError(f"PD has a store at {address} already")
    members = map(read_mapping, read_list(read_mapping(await pd_admin.ask(lab, "GET", "/members")).get("members")))
    endpoints = [str(url).rpartition("://")[2] for member in members for url in read_list(member.get("client_urls"))]
    labels = (await lab.pd_queries.read_store_labels()).get(target.service, {})
    return {
        **build_undo(target),
        "id": order.id,
        "address": address,
        "config": _format_config(await read_config(lab, target), labels),
        "pd": ",".join(endpoints),
        "limits": dict(await _read_limits(lab)),
    }


def _format_config(of_target: Mapping[str, Any], labels: Mapping[str, str]) -> str:
    encryption = read_mapping(read_mapping(of_target.get("security")).get("encryption"))
    if encryption.get("data-encryption-method", "plaintext") != "plaintext":
        raise PlatformError("the stores encrypt their data, and the new one would keep it in the clear")
    settings: dict[str, object] = dict(_OWN_SETTINGS)
    for section, names in _COPIED_SETTINGS.items():
        values = read_mapping(of_target.get(section))
        settings |= {f"{section}.{name}": values[name] for name in names if values.get(name)}
    settings |= {f"server.labels.{json.dumps(name)}": value for name, value in labels.items()}
    return "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items())


async def take_out_store(lab: Lab, address: str, stop: Callable[[], Awaitable[None]]) -> None:
    """Take the next steps of a store's removal. Raises RevertUnderWayError until it is gone, and PlatformError.

    Args:
        stop: Ends the store and removes its data. It is called only when PD counts on it for no replica.
    """
    store = await _find_store(lab, address)
    if store is None:
        await stop()
        store = await _find_store(lab, address)  # It may have joined in its last moment.
    if store is None:
        return
    if store.state != TOMBSTONE_STATE:
        if store.state not in LEAVING_STATES:
            await pd_admin.ask(lab, "DELETE", f"/store/{store.id}")
        if store.replicas:
            raise RevertUnderWayError(f"store {store.id} still holds {pluralize(store.replicas, 'replica')}")
        raise RevertUnderWayError(f"store {store.id} is empty, and PD has not made it a tombstone yet")
    await asyncio.sleep(NOTICE_S)
    await stop()
    if all(other.id == store.id for other in await _list_stores(lab) if other.state == TOMBSTONE_STATE):
        await pd_admin.ask(lab, "DELETE", "/stores/remove-tombstone")


def _describe_departure(undo: JoinUndo, tombstone: ListedStore | None) -> str:
    held = f" gave up {pluralize(undo['replicas'], 'replica')}, and" if "replicas" in undo else ""
    if tombstone is None:
        return f"the new store{held} is gone with its data and its tombstone"
    return f"the new store{held} is gone with its data; its tombstone stays, as PD would remove another with it"


async def _find_store(lab: Lab, address: str) -> ListedStore | None:
    return next((store for store in await _list_stores(lab) if store.address == address), None)


async def _list_stores(lab: Lab) -> list[ListedStore]:
    """Return all of PD's stores, tombstones too. Raises PlatformError: no answer must never pass for an empty list."""
    body = read_mapping(await pd_admin.ask(lab, "GET", "/stores?state=0&state=1&state=2"))
    stores = []
    for row in map(read_mapping, read_list(body.get("stores"))):
        store = read_mapping(row.get("store"))
        replicas = parse_whole(read_mapping(row.get("status")).get("region_count")) or 0
        number = parse_whole(store.get("id")) or 0
        stores.append(ListedStore(number, str(store.get("address")), str(store.get("state_name")), replicas))
    if not stores:
        raise PlatformError("PD lists no store at all", away=True)
    return stores


async def _read_limits(lab: Lab) -> Mapping[str, Any]:
    return read_mapping(await pd_admin.ask(lab, "GET", "/stores/limit"))
