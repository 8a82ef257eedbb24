"""Read-only PD queries about stores, members, regions and placement, used by faults."""

import asyncio
from collections.abc import Callable, Coroutine, Mapping, Sequence
from http import HTTPStatus
from typing import Any, NamedTuple, Protocol

from console.model.component import Role
from console.model.health.health_problems import LEAVING_STATES, TOMBSTONE_STATE
from console.model.platform import PlatformError
from console.model.servers.placement import PlacedStore, Placement, RegionPeers, RuleRange
from console.model.servers.store_return import SERVING_STATES
from console.monitor.observe.instance_facts import InstanceFacts
from console.tikv.address import AddressBook, find_component_at, replace_shared_names
from console.tikv.pd_client import PdClient
from console.tikv.pd_responses import (
    ResponseError,
    build_sql_servers_query,
    find_superseded,
    read_sql_status_ports,
    reduce_flow,
    reduce_labels,
    reduce_stores,
)
from console.tikv.placement_rules import list_layouts, parse_location_labels, parse_ranges, parse_replication_config
from console.util.input.shapes import read_list, read_mapping
from console.util.structs import replace

from .region_peers import read_region_peers

SHARED_RESPONSE_S = 0.5  # callers within this window share one PD response
VERIFIED_STORES_PER_S = 500  # the store list is cached for one second per this many stores
MEMBERS_CACHE_S = 3.0
MICROSERVICES = ("tso", "scheduling")


class _NoResponseError(ResponseError):
    pass


class RegionHolders(NamedTuple):
    """The component names of the stores that hold a region's peers and its leader."""

    peers: list[str]
    leader: str | None


class QueriedLab(Protocol):
    """The subset of `Lab` that `PdQueries` needs."""

    pd: PdClient

    async def list_reachable(self) -> list[InstanceFacts]:
        """Return the instances on all reachable hosts."""

    async def request_once[T](
        self, question: str, send_request: Callable[[], Coroutine[Any, Any, T]], keep_s: float
    ) -> T:
        """Send a request, and share its result with callers that use the same key within `keep_s` seconds."""


class PdQueries:
    """Queries PD for one lab, and maps stores and members to their component names."""

    def __init__(self, lab: QueriedLab) -> None:
        self._lab = lab
        self._placement = Placement()  # the last successful result
        self._store_count = 0  # from the last store list

    async def find_region_stores(self, region: int) -> RegionHolders:
        """Return the stores that hold a peer of the region, and its leader, by service name. Raises PlatformError."""
        response = await self._request_pd(f"/region/id/{region}")
        if response is None:
            raise PlatformError("failed to locate the region: no PD member is responding", retryable=True)
        if not isinstance(response, dict) or response.get("id") != region:  # PD returns ID 0 for an unknown region
            raise PlatformError(f"region {region} not found in PD")
        names = {row["id"]: row["component"] for row in await self.list_stores()}
        peers = [peer for peer in response.get("peers") or () if isinstance(peer, dict)]
        holders = [names.get(peer.get("store_id"), "") for peer in peers]
        leader = response.get("leader") or {}
        return RegionHolders(sorted(name for name in holders if name), names.get(leader.get("store_id")))

    async def find_hottest_store(self) -> str:
        """Return the service name of the store that receives the most requests. Raises PlatformError."""
        response = await self._request_pd("/hotspot/stores")
        flow = reduce_flow(response)
        if not flow:
            raise PlatformError(
                "PD has not counted any requests yet, so the hottest store is unknown", retryable=response is None
            )
        names = {row["id"]: row["component"] for row in await self.list_stores()}
        hottest_id = max(sorted(flow), key=lambda store_id: flow[store_id])  # The lowest ID wins a tie.
        return str(names.get(hottest_id, ""))

    async def list_stores(self) -> list[dict[str, Any]]:
        """Return PD's stores as `{id, addr, state, component, ...}` rows, or an empty list if PD does not respond.

        `component` is the name of the instance at the store's address.
        """
        keep_s = max(SHARED_RESPONSE_S, self._store_count / VERIFIED_STORES_PER_S)
        return await self._lab.request_once("stores", self._read_stores, keep_s)

    async def _read_stores(self) -> list[dict[str, Any]]:
        body = await self._read_pd("/stores")
        try:
            rows = [row for row in reduce_stores(body) if isinstance(row["id"], int)]
        except ResponseError:
            return []
        self._store_count = len(rows)
        book = AddressBook(await self.list_recent_instances())
        superseded_names = {str(store): f"store-{store}" for store in find_superseded(rows)}
        labels = reduce_labels(body)
        return [
            {
                **row,
                "component": superseded_names.get(str(row["id"])) or book.resolve_component(str(row["addr"] or "")),
                "labels": labels.get(row["id"], {}),
            }
            for row in rows
        ]

    async def map_member_names(self) -> dict[str, str]:
        """Map components to their PD member names. The result is empty if PD does not respond."""
        body = await self._request_pd("/members")
        rows = body.get("members") if isinstance(body, dict) else None
        members = [c for c in await self.list_recent_instances() if c.role is Role.PD]
        names: dict[str, str] = {}
        for row in rows or ():
            if not isinstance(row, dict) or not row.get("name"):
                continue
            name = str(row["name"])
            urls = row.get("client_urls") or [""]
            names[_find_member_component(name, str(urls[0]), members)] = name
        return names

    async def list_sql_addresses(self) -> list[str]:
        """Return the addresses of the TiDB servers that hold a lease. Raises PlatformError if PD does not respond."""
        return list(await self.map_sql_status_ports())

    async def map_sql_status_ports(self) -> dict[str, int]:
        """Map the address of each TiDB server that holds a lease to its status port. Raises PlatformError."""
        query = {**build_sql_servers_query(), "serializable": True}  # works without a PD quorum
        response = await self._lab.pd.request_any("POST", "/v3/kv/range", query, api="")
        if not response.decided:
            raise PlatformError(f"failed to list the TiDB servers: {response.failure}", retryable=True)
        return read_sql_status_ports(response.body)

    async def list_microservices(self) -> list[str]:
        """Return the PD microservice servers, such as `tso at HOST:PORT`. Raises PlatformError if PD does not tell."""
        responses = await asyncio.gather(
            *(self._lab.pd.request_any("GET", f"/ms/members/{name}", api="/pd/api/v2") for name in MICROSERVICES)
        )
        servers = []
        for name, response in zip(MICROSERVICES, responses, strict=True):
            if response.status == HTTPStatus.NOT_FOUND:  # PD is not in microservice mode, or predates it.
                continue
            if not response.ok:
                raise PlatformError(f"failed to list the PD microservices: {response.failure}", retryable=True)
            for row in read_list(response.body):
                url = str(read_mapping(row).get("service-addr", "an unknown address"))
                servers.append(f"{name} at {url.rpartition('://')[2]}")
        return servers

    async def find_store_id(self, component: str) -> int:
        """Return a component's store ID. Raises PlatformError if PD has no such store."""
        rows = await self.list_stores()
        store_ids = [row["id"] for row in rows if row["component"] == component and isinstance(row["id"], int)]
        if len(store_ids) == 1:
            return int(store_ids[0])
        known_addresses = ", ".join(sorted(str(row["addr"]) for row in rows)) or "none"
        raise PlatformError(f"PD has no store at {component} (known: {known_addresses})", retryable=not rows)

    async def read_placement(self) -> Placement:
        """Return PD's stores and placement rules. If PD does not respond, return the last result with `doubt` set."""
        config, stores = await asyncio.gather(self._request_pd("/config/replicate"), self._read_placed_stores())
        if not isinstance(config, dict):
            return replace(
                self._placement, doubt="failed to read the replication config from PD", is_stale=config is None
            )
        placement = parse_replication_config(config, stores)
        if str(config.get("enable-placement-rules")).lower() == "true":
            try:
                ranges = await self._read_ranges(stores)
            except ResponseError as error:
                return replace(
                    placement,
                    doubt=f"failed to read PD placement rules ({error})",
                    is_stale=isinstance(error, _NoResponseError),
                    ranges=(),
                )
            placement = replace(placement, layouts=list_layouts(ranges), ranges=ranges)
        self._placement = placement
        return placement

    async def _read_ranges(self, stores: Mapping[str, PlacedStore]) -> tuple[RuleRange, ...]:
        rules, groups = await asyncio.gather(
            self._lab.pd.request_any("GET", "/config/rules"), self._lab.pd.request_any("GET", "/config/rule_groups")
        )
        for response in (rules, groups):
            if not response.decided:
                raise _NoResponseError(response.failure)
        if not rules.ok:
            raise ResponseError(rules.failure)
        if not groups.ok and groups.status != HTTPStatus.NOT_FOUND:  # An unread group may override any rule.
            raise ResponseError(groups.failure)
        return parse_ranges(rules.body, groups.body if groups.ok else None, stores)

    async def _read_placed_stores(self) -> dict[str, PlacedStore]:
        rows = await self.list_stores()
        names = map_store_names(rows)
        has_region_counts = any(row["regions"] for row in rows)  # A new PD leader may not have loaded regions yet.
        stores = {}
        for row in rows:
            if row["engine"] == "tiflash" or row["state"] == TOMBSTONE_STATE:
                continue
            stores[names[row["id"]]] = PlacedStore(
                labels={key.lower(): value for key, value in row["labels"].items()},
                is_up=row["state"] in SERVING_STATES,
                is_leaving=row["state"] in LEAVING_STATES,
                is_empty=has_region_counts and not row["regions"],
            )
        return stores

    async def read_store_labels(self) -> dict[str, dict[str, str]]:
        """Return the labels of each serving store, by component. The result is empty if PD does not respond."""
        rows = await self.list_stores()
        return {row["component"]: row["labels"] for row in rows if row["state"] == "Up" and not row["engine"]}

    async def read_location_labels(self) -> tuple[str, ...]:
        """Return the location labels that PD uses to spread replicas."""
        return parse_location_labels(read_mapping(await self._request_pd("/config/replicate")))

    async def read_region_peers(self) -> RegionPeers:
        """Return the actual voters of all regions, or of the under-replicated ones if there are too many."""
        names = map_store_names(await self.list_stores())
        return await self._lab.request_once(
            "region peers", lambda: read_region_peers(self._lab.pd, names), SHARED_RESPONSE_S
        )

    async def find_store(self, service: str) -> dict[str, Any] | None:
        """Return the store's row from `list_stores`, or None if PD does not respond or does not list it."""
        for row in await self.list_stores():
            if row["component"] == service:
                return row
        return None

    async def _request_pd(self, path: str) -> Any:
        """Return the first successful decoded JSON response from a PD member, or None.

        Concurrent callers share one request.
        """
        return await self._lab.request_once(path, lambda: self._read_pd(path), SHARED_RESPONSE_S)

    async def _read_pd(self, path: str) -> Any:
        response = await self._lab.pd.request_any("GET", path)
        return response.body if response.ok else None

    async def list_recent_instances(self) -> list[InstanceFacts]:
        """Return the reachable instances from a list that all callers share for a few seconds."""
        return await self._lab.request_once("containers", self._lab.list_reachable, MEMBERS_CACHE_S)


def _find_member_component(name: str, client_url: str, members: Sequence[InstanceFacts]) -> str:
    """Return the component of a PD member. Match by address first, then by component name, then by host name."""
    if component := find_component_at(client_url, members):
        return component
    if any(member.service == name for member in members):
        return name
    return find_component_at(name, members) or name


def map_store_names(rows: Sequence[Mapping[str, Any]]) -> dict[int, str]:
    """Return a unique name for each store ID. Shared names are resolved as in `monitor/state/pd_stores.py`."""
    names = replace_shared_names([row["component"] for row in rows], [str(row["addr"]) for row in rows])
    names = replace_shared_names(names, [f"store-{row['id']}" for row in rows])
    return {row["id"]: name for row, name in zip(rows, names, strict=True)}
