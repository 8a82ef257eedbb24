"""The `scale-out` fault: adds a store to the cluster, and removes it on revert.

The revert uses PD's graceful removal and never `force`. The store keeps running until PD marks it as Tombstone, which
happens only after all its replicas have moved (docs/facts/tikv.md 2.1, 3.6).

Addresses can be reused, so an address alone does not identify the new store. See `StoreIdentity`.
"""

import asyncio
import json
from abc import abstractmethod
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any, ClassVar, NamedTuple, NotRequired

from msgspec import Struct

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    MarkedUndo,
    NoEffectError,
    RevertUnderWayError,
    build_undo,
    finish_despite_cancel,
)
from console.faults.lab import Lab, read_loop_time
from console.faults.pd import admin as pd_admin
from console.faults.store_status import read_config
from console.model.health.health_problems import LEAVING_STATES, TOMBSTONE_STATE
from console.model.labs.lab_sizing import STORE_LIMIT_BYTES, USAGE_KEY, MemoryBudget, build_store_defaults
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.pd_curl import format_pd_curl
from console.util.finite_number import parse_int
from console.util.formatting import pluralize
from console.util.input.shapes import read_list, read_mapping
from console.util.quantity import parse_size

STORE_LABEL = "chaos-console-injection"  # set on the new store, with the injection ID as its value
JOIN_TIMEOUT_S = 60.0
START_ROUNDING_S = 2.0  # PD and Linux both report start times in whole seconds
POLL_S = 0.5
NOTICE_S = 2.0  # lets every console see that the store left PD, so its exit is not diagnosed as a kill
# Settings that must match the rest of the cluster. Others are not copied, since they may point to the target's files.
_COPIED_SETTINGS = {
    "storage": ("api-version", "enable-ttl", "engine"),
    "security": ("ca-path", "cert-path", "key-path", "cert-allowed-cn", "redact-info-log"),
    "raftstore": ("capacity",),
}


class _JoinKeys(MarkedUndo):
    address: str  # the new store's advertised address, unique in the cluster
    config: str  # the contents of its config file
    pd: str  # the PD endpoints
    limits: dict[str, Any]  # the store limits before the fault, by store ID


class JoinUndo(_JoinKeys):
    """The revert plan of a scale-out, plus data collected during the revert."""

    replicas: NotRequired[int]  # replica count when draining began; set during a revert and never stored


class JoinPlan(_JoinKeys, closed=True):
    """The platform-independent part of the revert plan."""


class ListedStore(NamedTuple):
    """An entry in PD's store list."""

    id: int
    address: str
    state: str
    replicas: int
    injection: str  # the value of `STORE_LABEL`, or empty
    started_s: int  # Unix time, on the store's clock


class StoreIdentity(Struct, frozen=True):
    """The data needed to find the store that `scale-out` added in PD's store list.

    The store is normally matched by `STORE_LABEL`. It has no such label if PD accepts only location labels, or if
    console version 0.4.0 added it. In that case, both its address and its start time must match the process that the
    console launched.
    """

    injection: str
    address: str
    is_labelled: bool
    launched_s: float | None = None  # Unix time on the store's clock; None if the process is gone

    def matches(self, store: ListedStore) -> bool:
        """Return whether this is the added store."""
        if self.is_labelled or store.injection:
            return store.injection == self.injection
        if self.launched_s is None or store.address != self.address:
            return False
        return -START_ROUNDING_S <= store.started_s - self.launched_s <= JOIN_TIMEOUT_S


class ScaleOut[LabT: Lab, JoinUndoT: JoinUndo](FaultKind[LabT, JoinUndoT]):
    """Base class for `scale-out`. Each platform implements starting, stopping and removing the store."""

    outlives_instance: ClassVar[bool] = True
    writes_to_cluster: ClassVar[bool] = True
    interruptible: ClassVar[bool] = True

    @abstractmethod
    async def start_store(self, lab: LabT, undo: JoinUndoT) -> None:
        """Start the new store with an empty data directory. Raises PlatformError."""

    @abstractmethod
    async def stop_store(self, lab: LabT, undo: JoinUndoT) -> None:
        """Stop the new store and remove its data, if they exist. Raises PlatformError."""

    @abstractmethod
    async def describe_end(self, lab: LabT, undo: JoinUndoT) -> str | None:
        """Describe how the new store exited, or return None if it is running. Raises PlatformError."""

    @abstractmethod
    async def is_store_left(self, lab: LabT, undo: JoinUndoT) -> bool:
        """Return whether the new store's process or data still exists. Raises PlatformError."""

    @abstractmethod
    async def read_launch_time(self, lab: LabT, undo: JoinUndoT) -> float | None:
        """Return the Unix time of the new store's last launch, or None if it is gone. Raises PlatformError."""

    async def _identify_store(self, lab: LabT, undo: JoinUndoT) -> StoreIdentity:
        if has_label(undo):
            return StoreIdentity(undo["id"], undo["address"], is_labelled=True)
        launched_s = await self.read_launch_time(lab, undo)
        return StoreIdentity(undo["id"], undo["address"], is_labelled=False, launched_s=launched_s)

    async def apply(self, lab: LabT, undo: JoinUndoT) -> None:
        await finish_despite_cancel(self.start_store(lab, undo))
        deadline = read_loop_time() + JOIN_TIMEOUT_S
        identity = await self._identify_store(lab, undo)
        while (store := await _find_store(lab, identity)) is None:
            if end := await self.describe_end(lab, undo):
                raise PlatformError(f"the new store failed to join: {end}")
            if read_loop_time() > deadline:
                raise PlatformError(f"the new store did not join within {JOIN_TIMEOUT_S:g}s")
            await asyncio.sleep(POLL_S)
        # The store should receive replicas, not leaders. It may still win some elections, which ignore weights.
        await pd_admin.request_pd(lab, "POST", f"/store/{store.id}/weight", {"leader": 0, "region": 1})

    async def check_effect(self, lab: LabT, undo: JoinUndoT) -> str:
        identity = await self._identify_store(lab, undo)
        store = await _find_store(lab, identity)
        if store is None:
            raise NoEffectError(f"PD lists no new store at {undo['address']}")
        return f"PD lists the new store {store.id} at {store.address}"

    async def find_end(self, lab: LabT, undo: JoinUndoT) -> str:
        end = await self.describe_end(lab, undo)
        return f"the new store exited: {end}" if end else ""

    async def revert(self, lab: LabT, undo: JoinUndoT) -> None:
        identity = await self._identify_store(lab, undo)
        store = await _find_store(lab, identity)
        if store is not None and store.state not in (*LEAVING_STATES, TOMBSTONE_STATE):
            undo["replicas"] = store.replicas
        await take_out_store(lab, identity, partial(self.stop_store, lab, undo))

    async def verify(self, lab: LabT, undo: JoinUndoT) -> list[Check]:
        stores = await _list_stores(lab)
        identity = await self._identify_store(lab, undo)
        own_store = _select_store(stores, identity)
        if own_store is not None and own_store.state != TOMBSTONE_STATE:
            return [Check(ok=False, message=f"PD lists store {own_store.id} as {own_store.state}", final=False)]
        if await self.is_store_left(lab, undo):
            return [Check(ok=False, message="the new store's process or data still exists", final=False)]

        # Check only for a leftover limit of the removed store.
        listed_ids = {str(store.id) for store in stores}
        leftover_ids = set(await _read_limits(lab)) - set(undo["limits"]) - listed_ids
        checks = [Check(ok=True, message=_describe_departure(undo, own_store))]
        if leftover_ids:
            checks.append(Check(ok=False, message=f"PD still has a limit for store {min(leftover_ids)}", final=False))
        else:
            checks.append(Check(ok=True, message="PD has no store limit left for it", final=False))

        for store in stores:
            if store.address == undo["address"] and store != own_store:
                message = f"store {store.id} at the same address was kept: it may be a different store"
                checks.append(Check(ok=True, message=message))
        return checks

    def describe_revert(self, undo: JoinUndoT) -> str:
        return (
            f"PD moves all replicas off the new store at {undo['address']}, which may take minutes; "
            "then it is stopped, and its data and its tombstone are removed"
        )


async def plan_join(lab: Lab, target: InstanceFacts, spec: InjectionSpec, address: str) -> JoinPlan:
    """Plan the addition and later removal of a store configured like the target. Raises PlatformError."""
    if len(spec.targets) > 1:
        raise PlatformError("only one store can join at a time; specify one target")
    await _require_removable_store(lab, address)

    endpoints = await _list_pd_endpoints(lab)
    labels = (await lab.pd_queries.read_store_labels()).get(target.service, {})
    replication = read_mapping(await pd_admin.request_pd(lab, "GET", "/config/replicate"))
    # With this setting, PD rejects a store that has labels other than the location labels.
    if str(replication.get("strictly-match-label")).lower() != "true":
        labels = {**labels, STORE_LABEL: spec.id}
    return {
        **build_undo(target),
        "id": spec.id,
        "address": address,
        "config": _format_config(await read_config(lab, target), labels),
        "pd": ",".join(endpoints),
        "limits": dict(await _read_limits(lab)),
    }


async def _require_removable_store(lab: Lab, address: str) -> None:
    """Raise PlatformError unless a store can be added at this address and later be removed without side effects."""
    stores = await _list_stores(lab)
    if tombstones := [str(store.id) for store in stores if store.state == TOMBSTONE_STATE]:
        remedy = format_pd_curl(await lab.find_pd_endpoint(), "DELETE", "/stores/remove-tombstone")
        raise PlatformError(
            f"PD can only remove all tombstones at once, and one exists for store {', '.join(tombstones)}; remove it "
            f"with `{remedy}`, or `tiup cluster prune` if TiUP manages it"
        )

    voter_count = (await lab.pd_queries.read_placement()).most_voters
    staying_stores = [store for store in stores if store.state not in LEAVING_STATES]
    if len(staying_stores) < voter_count:
        raise PlatformError(
            f"scale-in would be impossible: {len(staying_stores)} stores would remain for {voter_count} replicas"
        )

    if any(store.address == address for store in stores):
        raise PlatformError(f"PD already has a store at {address}")


async def _list_pd_endpoints(lab: Lab) -> list[str]:
    """Return the client addresses of all PD members, without the URL scheme."""
    response = read_mapping(await pd_admin.request_pd(lab, "GET", "/members"))
    endpoints: list[str] = []
    for member in read_list(response.get("members")):
        urls = read_list(read_mapping(member).get("client_urls"))
        endpoints.extend(str(url).rpartition("://")[2] for url in urls)
    return endpoints


def has_label(undo: JoinUndo) -> bool:
    """Return whether the new store is started with `STORE_LABEL`."""
    return STORE_LABEL in undo["config"]


def _format_config(target_config: Mapping[str, Any], labels: Mapping[str, str]) -> str:
    encryption = read_mapping(read_mapping(target_config.get("security")).get("encryption"))
    if encryption.get("data-encryption-method", "plaintext") != "plaintext":
        raise PlatformError("the stores use encryption at rest, and the new store would be unencrypted")
    # TiKV's defaults assume a dedicated host. The target's usage limit is known to fit this one.
    usage_limit = parse_size(str(target_config.get(USAGE_KEY))) or 0
    target_bytes = int(min(usage_limit, STORE_LIMIT_BYTES))
    settings = build_store_defaults({}, MemoryBudget(host_bytes=target_bytes))
    for section, names in _COPIED_SETTINGS.items():
        values = read_mapping(target_config.get(section))
        settings |= {f"{section}.{name}": values[name] for name in names if values.get(name)}
    settings |= {f"server.labels.{json.dumps(name)}": value for name, value in labels.items()}
    return "".join(f"{key} = {json.dumps(value)}\n" for key, value in settings.items())


async def take_out_store(lab: Lab, identity: StoreIdentity, stop: Callable[[], Awaitable[None]]) -> None:
    """Perform the next step in removing the added store. Call this repeatedly until it returns normally.

    Raises RevertUnderWayError while the store is still draining, or PlatformError on failure.

    Args:
        stop: Stops the store and removes its data. It is called only when the store holds no replicas.
    """
    store = await _find_store(lab, identity)
    if store is None:
        await stop()
        store = await _find_store(lab, identity)  # It may have joined just before it was stopped.
    if store is None:
        return
    if store.state != TOMBSTONE_STATE:
        if store.state not in LEAVING_STATES:
            await pd_admin.request_pd(lab, "DELETE", f"/store/{store.id}")
        if store.replicas:
            raise RevertUnderWayError(f"store {store.id} still holds {pluralize(store.replicas, 'replica')}")
        raise RevertUnderWayError(f"store {store.id} is empty but not yet a tombstone")
    await asyncio.sleep(NOTICE_S)
    await stop()
    # PD can only remove all tombstones at once, so keep this one if there are others.
    tombstones = [listed for listed in await _list_stores(lab) if listed.state == TOMBSTONE_STATE]
    if all(tombstone.id == store.id for tombstone in tombstones):
        await pd_admin.request_pd(lab, "DELETE", "/stores/remove-tombstone")


def _describe_departure(undo: JoinUndo, tombstone: ListedStore | None) -> str:
    replica_text = f" was drained of {pluralize(undo['replicas'], 'replica')} and" if "replicas" in undo else ""
    if tombstone is None:
        return f"the new store{replica_text} was removed with its data and tombstone"
    return (
        f"the new store{replica_text} was removed with its data; its tombstone remains because PD would also "
        "remove another"
    )


async def _find_store(lab: Lab, identity: StoreIdentity) -> ListedStore | None:
    return _select_store(await _list_stores(lab), identity)


def _select_store(stores: list[ListedStore], identity: StoreIdentity) -> ListedStore | None:
    for store in stores:
        if identity.matches(store):
            return store
    return None


async def _list_stores(lab: Lab) -> list[ListedStore]:
    """Return all stores, including tombstones. Raises PlatformError instead of returning an empty list."""
    body = read_mapping(await pd_admin.request_pd(lab, "GET", "/stores?state=0&state=1&state=2"))
    stores = [_parse_store(read_mapping(row)) for row in read_list(body.get("stores"))]
    if not stores:
        raise PlatformError("PD lists no stores", retryable=True)
    return stores


def _parse_store(row: Mapping[str, Any]) -> ListedStore:
    store = read_mapping(row.get("store"))
    return ListedStore(
        id=parse_int(store.get("id")) or 0,
        address=str(store.get("address")),
        state=str(store.get("state_name")),
        replicas=parse_int(read_mapping(row.get("status")).get("region_count")) or 0,
        injection=_read_injection_label(store),
        started_s=parse_int(store.get("start_timestamp")) or 0,
    )


def _read_injection_label(store: Mapping[str, Any]) -> str:
    for label in map(read_mapping, read_list(store.get("labels"))):
        if label.get("key") == STORE_LABEL:
            return str(label.get("value"))
    return ""


async def _read_limits(lab: Lab) -> Mapping[str, Any]:
    return read_mapping(await pd_admin.request_pd(lab, "GET", "/stores/limit"))
