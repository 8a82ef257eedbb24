"""A RawKV client that never retries, and reports whether each request succeeded, failed, or has an unknown outcome.

Message fields follow pingcap/kvproto (`kvrpcpb`, `errorpb`, `metapb`), and routes come from PD's HTTP API.

A failed write may still have been applied. It is therefore reported as UNKNOWN unless it certainly had no effect, as
when a store rejects it before proposing it to Raft. Only then is the outcome NOT_DONE.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple

from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from msgspec import Struct

from console.model.consistency import OperationOutcome
from console.model.platform import PlatformError
from console.util.input.protobuf import build_messages

from .cluster_identity import ClusterIdentity
from .grpc_channel import CALL_ERRORS, Endpoint, describe_call_error, open_channel
from .pd_client import PdClient
from .region_route import RegionRoute, request_region
from .tls import NO_TLS, TlsAccess

DEADLINE_S = 2.0
ROUTE_PERIOD_S = 1.0  # minimum interval between route refreshes for one region
SCAN_LIMIT = 1024
# Errors returned before a write is proposed. `region_not_found` and `stale_command` are excluded, because the proposal
# may still be applied.
_NEVER_PROPOSED_ERRORS = ("not_leader", "key_not_in_region", "epoch_not_match", "store_not_match")
_REPLICA_READ = {"replica_read": True}
_ANSWER_FIELDS = "1 region_error Error, 2 error string"
# Each message is a list of `NUMBER NAME TYPE` fields, and `TYPE[]` is repeated. `XAnswer` is the response to `X`.
_RAW_MESSAGES = build_messages(
    {
        "Empty": "",
        "Epoch": "1 conf_ver uint64, 2 version uint64",
        "Peer": "1 id uint64, 2 store_id uint64",
        "NotLeader": "2 leader Peer",
        "Error": "1 message string, 2 not_leader NotLeader, 4 key_not_in_region Empty, 5 epoch_not_match Empty,"
        "8 store_not_match Empty",
        "Pair": "1 error Empty, 2 key bytes, 3 value bytes",
        "Context": "1 region_id uint64, 2 region_epoch Epoch, 3 peer Peer, 12 replica_read bool, 17 stale_read bool,"
        "35 cluster_id uint64",
        "RawGet": "1 context Context, 2 key bytes",
        "RawGetAnswer": f"{_ANSWER_FIELDS}, 3 value bytes, 4 not_found bool",
        "RawPut": "1 context Context, 2 key bytes, 3 value bytes, 6 for_cas bool",
        "RawPutAnswer": _ANSWER_FIELDS,
        "RawCompareAndSwap": "1 context Context, 2 key bytes, 3 value bytes, 4 previous_not_exist bool,"
        "5 previous_value bytes",
        "RawCompareAndSwapAnswer": f"{_ANSWER_FIELDS}, 3 succeed bool, 4 previous_not_exist bool, "
        "5 previous_value bytes",
        "RawScan": "1 context Context, 2 start_key bytes, 3 limit uint64, 4 key_only bool, 5 cf string,7 end_key bytes",
        "RawScanAnswer": "1 region_error Error, 2 kvs Pair[]",
        "RawBatchDelete": "1 context Context, 2 keys bytes[], 4 for_cas bool",
        "RawBatchDeleteAnswer": _ANSWER_FIELDS,
        "KeyRange": "1 start_key bytes, 2 end_key bytes",
        "RawChecksum": "1 context Context, 3 ranges KeyRange[]",
        "RawChecksumAnswer": f"{_ANSWER_FIELDS}, 3 checksum uint64, 4 total_kvs uint64",
    }
)


class Checksum(NamedTuple):
    """The checksum and key count of a key range on one store."""

    crc: int
    keys: int


class RawResult(Struct, frozen=True):
    outcome: OperationOutcome
    store: str = ""  # the name of the store that the request was sent to
    # Empty if the request returned no data. Otherwise a 1-tuple, so that None (no such key) can be a result:
    #   get, read_replica   (value or None,)
    #   swap                (actual value or None,), only if the comparison failed
    #   scan, scan_range    (list of keys,)
    #   read_checksum       (Checksum,)
    found: tuple[Any, ...] = ()
    error: str = ""  # why the request failed
    code: str = ""  # the error code of a SQL request (`model/sql/error_codes.py`)


class _Reply(NamedTuple):
    result: RawResult
    response: Any = None  # the protobuf response; None unless the request succeeded


class RawClient:
    """A RawKV client that caches region routes and follows leader changes.

    Each request is sent once, and returns a `RawResult` instead of raising. After a failure, the next request tries
    another peer, so the caller decides whether to retry. Call `bind` to restrict the client to one cluster, and `close`
    when done.

    Args:
        find_endpoint: Returns a store's endpoint by store ID, or raises PlatformError.
        tls: Its SSL context must not be shared with other clients.
    """

    def __init__(
        self, pd: PdClient, find_endpoint: Callable[[int], Awaitable[Endpoint]], tls: TlsAccess = NO_TLS
    ) -> None:
        self._pd = pd
        self._find_endpoint = find_endpoint
        self._tls = tls
        self._identity = ClusterIdentity(pd, "")
        self._regions: list[RegionRoute] = []
        self._channels: dict[int, tuple[str, Channel]] = {}  # the store name and channel, by store ID
        self._locks: dict[int, asyncio.Lock] = {}
        self._refreshes: set[asyncio.Task[RegionRoute | None]] = set()
        self.sent = Counter[str]()  # request count by store

    def bind(self, identity: ClusterIdentity) -> None:
        """Restrict the client to one cluster. Requests carry its ID, and routes are accepted only from its PD.

        Older TiKV versions ignore the ID, but still reject a request with a route from another cluster.
        """
        self._identity = identity

    def list_stores(self, key: bytes) -> list[int]:
        """Return the stores that are known to hold a key."""
        region = self._get_cached_region(key)
        return [] if region is None else list(region.peers)

    def list_followers(self, key: bytes) -> list[int]:
        """Return the stores that are known to hold a key, except for the presumed leader."""
        region = self._get_cached_region(key)
        if region is None:
            return []
        return [store for store in region.peers if store != region.leader]

    def set_routes(self, regions: list[RegionRoute]) -> None:
        """Replace the route cache with regions freshly read from PD."""
        self._regions = regions

    def find_former_leader(self, key: bytes) -> int | None:
        """Return the store that previously led a key's region, or None.

        The store is forgotten once it rejects a request sent specifically to it with a region error. Until then, it may
        still believe that it is the leader.
        """
        region = self._get_cached_region(key)
        return None if region is None else region.former_leader

    def _get_cached_region(self, key: bytes) -> RegionRoute | None:
        for region in self._regions:
            if region.holds(key):
                return region
        return None

    async def get(self, key: bytes, store: int | None = None, *, is_stale: bool = False) -> RawResult:
        """Read a key from its leader, or from `store` if given.

        Args:
            is_stale: Allow a stale read from the store's local data.
        """
        result, response = await self._call("RawGet", key, {"key": key}, store=store, flags={"stale_read": is_stale})
        return _add_value(result, response)

    async def read_replica(self, key: bytes, store: int) -> RawResult:
        """Read a key with a replica read, for which the follower first applies all entries committed by its leader."""
        result, response = await self._call("RawGet", key, {"key": key}, store=store, flags=_REPLICA_READ)
        return _add_value(result, response)

    async def read_checksum(self, region: RegionRoute, store: int, start: bytes, end: bytes) -> RawResult:
        """Read the `Checksum` of a key range from one replica, using a replica read."""
        fields = {"ranges": [{"start_key": start, "end_key": end}]}
        result, response = await self._call("RawChecksum", start, fields, region, store=store, flags=_REPLICA_READ)
        if response is None:
            return result
        return RawResult(OperationOutcome.DONE, result.store, (Checksum(response.checksum, response.total_kvs),))

    async def touch(self, key: bytes, store: int) -> RawResult:
        """Check that a store can read a key, without fetching the value. This succeeds only on the region's leader.

        It sends a checksum request, which takes the normal read path. Stores count it under a request type that no
        workload uses, so it is never mistaken for load.
        """
        region = await self.find_region(key)
        if region is not None and store not in region.peers:
            return RawResult(OperationOutcome.NOT_DONE, error=f"store {store} no longer holds the region")
        fields = {"ranges": [{"start_key": key, "end_key": key + b"\0"}]}
        result, response = await self._call("RawChecksum", key, fields, region, store)
        if region is not None and response is not None:
            region.note_leader(store)
        return result

    async def put(self, key: bytes, value: bytes) -> RawResult:
        """Write a key.

        The request sets `for_cas`, because TiKV's compare-and-swap is atomic only if every write to the key sets that
        flag.
        """
        result, _ = await self._call("RawPut", key, {"key": key, "value": value, "for_cas": True})
        return result

    async def swap(self, key: bytes, expected: bytes | None, value: bytes) -> RawResult:
        """Atomically write a key if it has the expected value. None means that the key must not exist."""
        fields = {"key": key, "value": value, "previous_not_exist": expected is None, "previous_value": expected or b""}
        result, response = await self._call("RawCompareAndSwap", key, fields)
        if response is None or response.succeed:
            return result
        actual_value = None if response.previous_not_exist else response.previous_value
        return RawResult(OperationOutcome.NOT_DONE, result.store, (actual_value,))

    async def scan(self, prefix: bytes, most: int) -> RawResult:
        """List the keys with a prefix, one region at a time. Stops once at least `most` keys have been read."""
        return await self.scan_range(prefix, prefix + b"\xff", most)

    async def scan_range(self, start: bytes, end: bytes, most: int, column_family: str = "") -> RawResult:
        """List the stored keys in a range, as `scan` does. An empty `end` is the end of the key space."""
        keys: list[bytes] = []
        while True:
            region = await self.find_region(start)
            stop = end  # or the end of the region, if that comes first
            if region is not None and region.end and _is_before(region.end, end):
                stop = region.end
            fields = {"start_key": start, "end_key": stop, "limit": SCAN_LIMIT, "key_only": True, "cf": column_family}
            result, response = await self._call("RawScan", start, fields, region=region)
            if response is None:
                return result
            if any(pair.HasField("error") for pair in response.kvs):  # A failed scan has one pair, with its error.
                return RawResult(OperationOutcome.NOT_DONE, result.store, error=f"{result.store}: the scan failed")
            keys += (pair.key for pair in response.kvs if start <= pair.key and _is_before(pair.key, stop))

            is_page_full = len(response.kvs) >= SCAN_LIMIT
            has_new_keys = bool(keys) and keys[-1] >= start
            # After a full page, continue after its last key. Otherwise, go on to the next region.
            start = keys[-1] + b"\0" if is_page_full and has_new_keys else stop
            is_range_exhausted = not start or not _is_before(start, end)
            if is_range_exhausted or len(keys) >= most:
                return RawResult(OperationOutcome.DONE, result.store, (keys,))

    async def delete(self, keys: list[bytes]) -> RawResult:
        """Delete the keys that are in the same region as the first key. `keys` must be sorted."""
        region = await self.find_region(keys[0])
        region_keys = [key for key in keys if region is not None and region.holds(key)]
        result, _ = await self._call("RawBatchDelete", keys[0], {"keys": region_keys, "for_cas": True}, region=region)
        return result

    async def close(self) -> None:
        for task in self._refreshes:
            task.cancel()
        await asyncio.gather(*self._refreshes, return_exceptions=True)
        while self._channels:
            _, (_, channel) = self._channels.popitem()
            channel.close()

    async def find_region(self, key: bytes) -> RegionRoute | None:
        """Return a key's cached route, fetching it if needed, or None if PD does not provide one.

        A possibly stale route is returned immediately and refreshed in the background.
        """
        region = self._get_cached_region(key)
        if region is None:
            return await self.read_region(key)
        if region.is_doubted and asyncio.get_running_loop().time() - region.refreshed_at >= ROUTE_PERIOD_S:
            region.refreshed_at = asyncio.get_running_loop().time()
            task = asyncio.create_task(self.read_region(key))
            self._refreshes.add(task)
            task.add_done_callback(self._refreshes.discard)
        return region

    async def read_region(self, key: bytes) -> RegionRoute | None:
        """Fetch a key's region from PD and cache it. Returns None if PD does not provide it."""
        region = await request_region(self._pd, key)
        if region is None:
            return None
        for cached in self._regions:
            if cached.id == region.id and cached.epoch == region.epoch:
                return cached  # its leader is more recent than PD's
        try:
            await self._identity.prove()
        except PlatformError:
            return None
        other_regions = [cached for cached in self._regions if not _overlaps(cached, region)]
        self._regions = [region, *other_regions]
        return region

    async def _call(
        self,
        method: str,
        key: bytes,
        fields: dict[str, Any],
        region: RegionRoute | None = None,
        store: int | None = None,
        flags: Mapping[str, bool] | None = None,
    ) -> _Reply:
        """Send one request without retrying, and update the cached route from its outcome.

        Args:
            region: The route to use. By default, it is looked up by `key`.
            store: The ID of the store to ask. The leader is asked if this is None or the store has no peer.
            flags: Additional fields of the request's `Context`.
        """
        route = region or await self.find_region(key)
        if route is None:
            return _Reply(RawResult(OperationOutcome.NOT_DONE, error="PD returned no region for the key"))
        if store is not None and store in route.peers:
            target_store = store
            is_to_leader = False
        else:
            target_store = route.leader
            is_to_leader = True
        context = self._build_context(route, target_store, flags or {})

        try:
            store_name, channel = await self.connect(target_store)
        except PlatformError as error:
            _try_next_peer(route, target_store)
            return _Reply(RawResult(OperationOutcome.NOT_DONE, error=str(error)))

        self.sent[store_name] += 1
        try:
            async with asyncio.timeout(DEADLINE_S):
                response = await self._exchange(channel, method, _RAW_MESSAGES[method](context=context, **fields))
        except CALL_ERRORS as error:
            self._discard_channel(target_store, channel)  # the store may come back at another port
            _try_next_peer(route, target_store)
            return _Reply(await self._handle_call_error(error, store_name))
        return _handle_response(response, route, target_store, store_name, is_to_leader=is_to_leader)

    def _build_context(self, region: RegionRoute, store: int, flags: Mapping[str, bool]) -> dict[str, Any]:
        return {
            "region_id": region.id,
            "region_epoch": region.epoch,
            "peer": {"id": region.peers[store], "store_id": store},
            **flags,
            "cluster_id": int(self._identity.cluster_id or 0),  # 0 disables the store's check
        }

    async def _handle_call_error(self, error: Exception, store_name: str) -> RawResult:
        """Return the outcome of a failed gRPC call, and record it if the store rejected the cluster ID."""
        if _is_id_refused(error):
            await self._identity.note_refusal(store_name)
            return RawResult(
                OperationOutcome.NOT_DONE, store_name, error=f"{store_name}: it belongs to another cluster"
            )
        return RawResult(OperationOutcome.UNKNOWN, store_name, error=f"{store_name}: {describe_call_error(error)}")

    def _discard_channel(self, store: int, channel: Channel) -> None:
        """Close and forget a store's channel, unless a concurrent request has already discarded it."""
        _, cached_channel = self._channels.get(store, ("", None))
        if cached_channel is channel:
            del self._channels[store]
            channel.close()

    async def _exchange(self, channel: Channel, method: str, request: Any) -> Any:
        reply_type = _RAW_MESSAGES[f"{method}Answer"]
        try:
            return await UnaryUnaryMethod(channel, f"/tikvpb.Tikv/{method}", type(request), reply_type)(request)
        finally:
            if not any(channel is cached for _, cached in self._channels.values()):
                channel.close()  # A concurrent request discarded the channel, and this one may have reconnected it.

    async def connect(self, store: int) -> tuple[str, Channel]:
        """Return a store's name and an open channel. Raises PlatformError, in which case nothing was sent."""
        location = f"store {store}"
        try:
            async with asyncio.timeout(DEADLINE_S), self._locks.setdefault(store, asyncio.Lock()):
                if store not in self._channels:
                    endpoint = await self._find_endpoint(store)
                    location = f"{endpoint.component} at {endpoint.host}:{endpoint.port}"
                    channel = await open_channel(endpoint, self._tls)
                    self._channels[store] = (endpoint.component, channel)
                return self._channels[store]
        except OSError as error:
            raise PlatformError(f"{location}: {describe_call_error(error)}", retryable=True) from error


def _is_before(key: bytes, end: bytes) -> bool:
    """Return whether a key is before the end of a range. An empty `end` is the end of the key space."""
    return not end or key < end


def _overlaps(first: RegionRoute, second: RegionRoute) -> bool:
    return first.holds(second.start) or second.holds(first.start)


def _is_id_refused(error: Exception) -> bool:
    if not isinstance(error, GRPCError):
        return False
    return error.status is Status.INVALID_ARGUMENT and "cluster id" in (error.message or "")


def _add_value(result: RawResult, response: Any) -> RawResult:
    if response is None:
        return result
    value = None if response.not_found else response.value
    return RawResult(OperationOutcome.DONE, result.store, (value,))


def _handle_response(response: Any, region: RegionRoute, store: int, store_name: str, *, is_to_leader: bool) -> _Reply:
    """Update the route after a store's response, and return the request's outcome."""
    if response.HasField("region_error"):
        if region.former_leader == store and not is_to_leader:  # a store that rejects writes may still serve reads
            region.former_leader = None
        return _Reply(_handle_region_error(response.region_error, region, store, store_name))
    if error_text := getattr(response, "error", ""):
        return _Reply(RawResult(OperationOutcome.UNKNOWN, store_name, error=f"{store_name}: {error_text[:200]}"))
    if is_to_leader:
        region.note_leader(store)
    return _Reply(RawResult(OperationOutcome.DONE, store_name), response)


def _handle_region_error(region_error: Any, region: RegionRoute, store: int, store_name: str) -> RawResult:
    """Update the route after a region error, and return the request's outcome."""
    hinted_store = region_error.not_leader.leader.store_id
    if hinted_store in region.peers and hinted_store != store:
        region.leader = hinted_store
    else:
        _try_next_peer(region, store)
    was_never_proposed = any(region_error.HasField(error) for error in _NEVER_PROPOSED_ERRORS)
    outcome = OperationOutcome.NOT_DONE if was_never_proposed else OperationOutcome.UNKNOWN
    return RawResult(outcome, store_name, error=f"{store_name}: {region_error.message[:200] or 'a region error'}")


def _try_next_peer(region: RegionRoute, failed_store: int) -> None:
    """Mark the route for a refresh. If its presumed leader failed, send the next request to another peer."""
    region.is_doubted = True
    if region.leader == failed_store:
        stores = list(region.peers)
        region.leader = stores[(stores.index(failed_store) + 1) % len(stores)]
