"""The questions that faults ask PD about stores, members, regions and placement. They change nothing."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Coroutine
from typing import Any, NamedTuple, Protocol, TypeVar

from console.model.component import Role
from console.model.health.cluster_level import DEFAULT_REPLICAS
from console.model.platform import PlatformError
from console.observe.instance_facts import InstanceFacts
from console.tikv.address import AddressBook, find_component_at
from console.tikv.pd_client import PdClient
from console.tikv.pd_responses import ResponseError, find_superseded, reduce_flow, reduce_labels, reduce_stores
from console.tikv.placement_rules import Placement, parse_placement

from .replica_shortage import ReplicaShortage, find_short_regions

SHARED_RESPONSE_S = 0.5  # callers within this time share one answer of PD
VERIFIED_STORES_PER_S = 500  # a long list of stores is shared for longer
MEMBERS_CACHE_S = 3.0
T = TypeVar("T")


class RegionHolders(NamedTuple):
    """The stores of a region, by component."""

    peers: list[str]
    leader: str | None


class QueriedLab(Protocol):
    """The part of a lab through which PD is asked."""

    pd: PdClient

    async def list_reachable(self) -> list[InstanceFacts]:
        """Return the instances of all hosts that answer."""

    async def request_once(self, question: str, send_request: Callable[[], Coroutine[Any, Any, T]], keep_s: float) -> T:
        """Return the response to a question; callers within `keep_s` of the first share it."""


class PdQueries:
    """PD's knowledge of one lab, with each store and member named as its component."""

    def __init__(self, lab: QueriedLab) -> None:
        self._lab = lab
        self._placement = Placement()  # as PD told it last
        self._store_count = 0  # in PD's last list

    async def find_region_stores(self, region: int) -> RegionHolders:
        """Return the stores that hold a peer of the region, and its leader, by service name. Raises PlatformError."""
        response = await self._request_pd(f"/region/id/{region}")
        if response is None:
            raise PlatformError("failed to locate the region: no PD member is responding")
        if not isinstance(response, dict) or response.get("id") != region:  # PD answers with id 0 for an unknown region
            raise PlatformError(f"region {region} not found in PD")
        names = {s["id"]: s["component"] for s in await self.list_stores()}
        holders = [names.get(p.get("store_id"), "") for p in response.get("peers") or () if isinstance(p, dict)]
        leader = response.get("leader") or {}
        return RegionHolders(sorted(name for name in holders if name), names.get(leader.get("store_id")))

    async def find_hottest_store(self) -> str:
        """Return the store that gets most requests, by service name. Raises PlatformError."""
        response = await self._request_pd("/hotspot/stores")
        flow = reduce_flow(response)
        if not flow:
            raise PlatformError("PD has not counted any requests yet, so the hottest store is unknown")
        names = {s["id"]: s["component"] for s in await self.list_stores()}
        return str(names.get(max(sorted(flow), key=flow.__getitem__), ""))

    async def list_stores(self) -> list[dict[str, Any]]:
        """Return PD's stores, `{id, addr, state, component, ...}`; `component` is the instance reached at the address.

        Empty where no PD member answers.
        """
        keep_s = max(SHARED_RESPONSE_S, self._store_count / VERIFIED_STORES_PER_S)
        return await self._lab.request_once("stores", self._read_stores, keep_s)

    async def _read_stores(self) -> list[dict[str, Any]]:
        try:
            rows = reduce_stores(await self._read_pd("/stores"))
        except ResponseError:
            return []
        self._store_count = len(rows)
        book = AddressBook(await self._list_instances())
        names = {str(store): f"store-{store}" for store in find_superseded(rows)}
        return [
            {**row, "component": names.get(str(row["id"])) or book.resolve_component(str(row["addr"] or ""))}
            for row in rows
        ]

    async def map_member_names(self) -> dict[str, str]:
        """Return PD's name of each member, by component. Empty where no PD member answers."""
        body = await self._request_pd("/members")
        rows = body.get("members") if isinstance(body, dict) else None
        members = [c for c in await self._list_instances() if c.role is Role.PD]
        names: dict[str, str] = {}
        for row in (r for r in rows or () if isinstance(r, dict) and r.get("name")):
            name = str(row["name"])
            urls = row.get("client_urls") or [""]
            # The address is the surest sign. Without it, the member may be named as its component or its host.
            at_address = find_component_at(str(urls[0]), members)
            same_name = next((c.service for c in members if c.service == name), None)
            component = at_address or same_name or find_component_at(name, members) or name
            names[component] = name
        return names

    async def find_store_id(self, component: str) -> int:
        """Return PD's id of a store. Raises PlatformError if PD knows no store there."""
        rows = await self.list_stores()
        numbers = [row["id"] for row in rows if row["component"] == component and isinstance(row["id"], int)]
        if len(numbers) == 1:
            return int(numbers[0])
        known_addresses = ", ".join(sorted(str(row["addr"]) for row in rows)) or "none"
        raise PlatformError(f"PD has no store at {component} (known: {known_addresses})")

    async def read_placement(self) -> Placement:
        """Return the voters that PD gives a region. While no member answers, return what PD said last."""
        config = await self._request_pd("/config/replicate")
        if not isinstance(config, dict):
            return self._placement
        max_replicas = config.get("max-replicas")
        replicas = max_replicas if isinstance(max_replicas, int) and max_replicas > 0 else DEFAULT_REPLICAS
        has_rules = str(config.get("enable-placement-rules")).lower() == "true"
        try:
            self._placement = await self._read_rules() if has_rules else Placement.from_count(replicas)
        except ResponseError as error:
            return Placement.from_count(replicas, f"failed to read PD placement rules ({error})")
        return self._placement

    async def _read_rules(self) -> Placement:
        """Return the placement by PD's rules. Raises AnswerError."""
        rules, groups, stores = await asyncio.gather(
            self._lab.pd.request_any("GET", "/config/rules"),
            self._lab.pd.request_any("GET", "/config/rule_groups"),
            self._request_pd("/stores"),
        )
        if not rules.ok or not groups.decided:
            raise ResponseError(groups.failure if rules.ok else rules.failure)
        names = {row["id"]: row["component"] for row in await self.list_stores()}
        labels = {names[store]: store_labels for store, store_labels in reduce_labels(stores).items() if store in names}
        return parse_placement(rules.body, groups.body if groups.ok else None, labels)

    async def read_store_labels(self) -> dict[str, dict[str, str]]:
        """Return PD's labels of each serving store, by component. Empty where no PD member answers."""
        body = await self._request_pd("/stores")
        names = {s["id"]: s["component"] for s in await self.list_stores() if s["state"] == "Up" and not s["engine"]}
        return {names[i]: store_labels for i, store_labels in reduce_labels(body).items() if i in names}

    async def read_location_labels(self) -> tuple[str, ...]:
        """Return the labels by which PD keeps replicas apart."""
        body = await self._request_pd("/config/replicate")
        labels = body.get("location-labels") if isinstance(body, dict) else None
        listed_labels = labels if isinstance(labels, list) else str(labels or "").split(",")
        return tuple(name for n in listed_labels if (name := str(n).strip()))

    async def find_replica_shortage(self) -> ReplicaShortage:
        """Return the regions that lack a replica, with the components that still hold an up-to-date one."""
        regions, unread = await self._lab.request_once(
            "replica shortage", lambda: find_short_regions(self._lab.pd), SHARED_RESPONSE_S
        )
        names = {s["id"]: s["component"] for s in await self.list_stores()} if regions else {}
        if regions and not names:
            unread = unread or "PD did not report store addresses"
        holders = {r: frozenset(names.get(s, f"store {s}") for s in stores) for r, stores in regions.items()}
        return ReplicaShortage(holders, unread)

    async def find_store(self, service: str) -> dict[str, Any] | None:
        """Return PD's row of the store, as `list_stores` does; None where no PD member answers or knows the store."""
        return next((row for row in await self.list_stores() if row["component"] == service), None)

    async def _request_pd(self, path: str) -> Any:
        """Return the decoded JSON answer of the first member that has one, or None.

        Simultaneous callers share one request.
        """
        return await self._lab.request_once(path, lambda: self._read_pd(path), SHARED_RESPONSE_S)

    async def _read_pd(self, path: str) -> Any:
        response = await self._lab.pd.request_any("GET", path)
        return response.body if response.ok else None

    async def _list_instances(self) -> list[InstanceFacts]:
        return await self._lab.request_once("containers", self._lab.list_reachable, MEMBERS_CACHE_S)
