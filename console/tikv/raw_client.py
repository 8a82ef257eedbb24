"""A client of TiKV's raw API that never repeats a request, and says of each whether it was done.

The fields are those of pingcap/kvproto (`kvrpcpb`, `errorpb`, `metapb`). Routes come from PD's HTTP API. For a write,
"unknown" is always safe, so only refusals that a store gives before it proposes the write count as "not done".
"""

from __future__ import annotations

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, NamedTuple

from grpclib.client import Channel, UnaryUnaryMethod
from grpclib.const import Status
from grpclib.exceptions import GRPCError
from msgspec import Struct

from console.boundary.protobuf import build_messages
from console.model.consistency import OperationOutcome
from console.model.platform import PlatformError

from .cluster_identity import ClusterIdentity
from .grpc_channel import CALL_ERRORS, Endpoint, describe_call_error, open_channel
from .pd_client import PdClient
from .region_route import RegionRoute, request_region
from .tls import NO_TLS, TlsAccess

DEADLINE_S = 2.0
ROUTE_PERIOD_S = 1.0  # between two questions to PD about one key
SCAN_LIMIT = 1024
# Before a write is proposed. `region_not_found` and `stale_command` also answer proposals that may yet be applied.
_REFUSING_ERRORS = ("not_leader", "key_not_in_region", "epoch_not_match", "store_not_match")
_REPLICA_READ = {"replica_read": True}
_ANSWER_FIELDS = "1 region_error Error, 2 error string"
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
    """The content of a key range on one store."""

    crc: int
    keys: int


class RawResult(Struct, frozen=True):
    """The outcome of one request."""

    outcome: OperationOutcome
    store: str = ""
    # The value of a read or the one that a refused swap met, or the keys of a scan, as a tuple of one.
    found: tuple[Any, ...] = ()
    error: str = ""  # why there was no proper answer
    code: str = ""  # of that error, for a SQL request (`model/error_codes.py`)


class RawClient:
    """A client of TiKV's raw API, which follows the leaders of regions.

    Args:
        find_endpoint: Returns the endpoint of a store by its id, or raises PlatformError.
        tls: With a context that only this client uses.
    """

    def __init__(
        self, pd: PdClient, find_endpoint: Callable[[int], Awaitable[Endpoint]], tls: TlsAccess = NO_TLS
    ) -> None:
        self._pd = pd
        self._find_endpoint = find_endpoint
        self._tls = tls
        self._identity = ClusterIdentity(pd, "")
        self._regions: list[RegionRoute] = []
        self._channels: dict[int, tuple[str, Channel]] = {}
        self._locks: dict[int, asyncio.Lock] = {}
        self._refreshes: set[asyncio.Task[RegionRoute | None]] = set()
        self.sent = Counter[str]()  # counts the requests by store

    def bind(self, identity: ClusterIdentity) -> None:
        """Serve only this cluster. Each request carries its id, and routes are taken only from its PD.

        An old TiKV ignores the id, but refuses a request whose route is not its own.
        """
        self._identity = identity

    def list_stores(self, key: bytes) -> list[int]:
        """Return the stores that are known to hold a key."""
        return next((list(r.peers) for r in self._regions if r.holds(key)), [])

    def list_followers(self, key: bytes) -> list[int]:
        """Return the stores that are known to hold a key, but for the one that is taken for its leader."""
        return next(([store for store in r.peers if store != r.leader] for r in self._regions if r.holds(key)), [])

    def set_routes(self, regions: list[RegionRoute]) -> None:
        """Replace all known routes by these, which PD has just told."""
        self._regions = regions

    def find_former_leader(self, key: bytes) -> int | None:
        """Return a store that has led the region of a key, and has not yet denied that it still does."""
        return next((r.former for r in self._regions if r.holds(key)), None)

    async def get(self, key: bytes, store: int | None = None, *, is_stale: bool = False) -> RawResult:
        """Read a key from its leader, or from this store.

        Args:
            is_stale: It may answer from its own data.
        """
        return _add_value(*await self._call("RawGet", key, {"key": key}, store=store, flags={"stale_read": is_stale}))

    async def read_replica(self, key: bytes, store: int) -> RawResult:
        """Read a key from a follower, which first has to apply all that its leader has committed."""
        return _add_value(*await self._call("RawGet", key, {"key": key}, store=store, flags=_REPLICA_READ))

    async def read_checksum(self, region: RegionRoute, store: int, start: bytes, end: bytes) -> RawResult:
        """Find the `Checksum` of a range on one replica, as `read_replica` finds a value."""
        fields = {"ranges": [{"start_key": start, "end_key": end}]}
        result, response = await self._call("RawChecksum", start, fields, region, store=store, flags=_REPLICA_READ)
        if response is None:
            return result
        return RawResult(OperationOutcome.DONE, result.store, (Checksum(response.checksum, response.total_kvs),))

    async def touch(self, key: bytes, store: int) -> RawResult:
        """Let a store read a key without fetching its value. Only the leader of its region does so.

        The request is for the key's checksum. It takes the way of every read, and the stores count it under a type
        that no workload uses, so it is never taken for load.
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
        """Write a key. A swap is atomic only if every write of its key sets `for_cas`."""
        return (await self._call("RawPut", key, {"key": key, "value": value, "for_cas": True}))[0]

    async def swap(self, key: bytes, expected: bytes | None, value: bytes) -> RawResult:
        """Write a key if it has the expected value."""
        fields = {"key": key, "value": value, "previous_not_exist": expected is None, "previous_value": expected or b""}
        result, response = await self._call("RawCompareAndSwap", key, fields)
        if response is None or response.succeed:
            return result
        return RawResult(
            OperationOutcome.NOT_DONE, result.store, (None if response.previous_not_exist else response.previous_value,)
        )

    async def scan(self, prefix: bytes, most: int) -> RawResult:
        """List the keys that have a prefix, region by region; it ends with the response that brings `most` together."""
        return await self.scan_range(prefix, prefix + b"\xff", most)

    async def scan_range(self, start: bytes, end: bytes, most: int, column_family: str = "") -> RawResult:
        """List the stored keys in a range, as `scan` does. An empty `end` is the end of the key space."""
        keys = list[bytes]()
        while True:
            region = await self.find_region(start)
            stop = min(filter(None, (end, region.end if region is not None else b"")), default=b"")
            fields = {"start_key": start, "end_key": stop, "limit": SCAN_LIMIT, "key_only": True, "cf": column_family}
            result, response = await self._call("RawScan", start, fields, region=region)
            if response is None:
                return result
            if any(pair.HasField("error") for pair in response.kvs):  # A failed scan has one pair, with its error.
                return RawResult(OperationOutcome.NOT_DONE, result.store, error=f"{result.store}: the scan failed")
            keys += (pair.key for pair in response.kvs if start <= pair.key and (not stop or pair.key < stop))
            start = keys[-1] + b"\0" if keys and len(response.kvs) >= SCAN_LIMIT and keys[-1] >= start else stop
            if not start or (end and start >= end) or len(keys) >= most:
                return RawResult(OperationOutcome.DONE, result.store, (keys,))

    async def delete(self, keys: list[bytes]) -> RawResult:
        """Delete those of the sorted keys that are in the region of the first."""
        region = await self.find_region(keys[0])
        region_keys = [key for key in keys if region is not None and region.holds(key)]
        return (await self._call("RawBatchDelete", keys[0], {"keys": region_keys, "for_cas": True}, region=region))[0]

    async def close(self) -> None:
        """Close all connections."""
        for task in self._refreshes:
            task.cancel()
        await asyncio.gather(*self._refreshes, return_exceptions=True)
        while self._channels:
            self._channels.popitem()[1][1].close()

    async def find_region(self, key: bytes) -> RegionRoute | None:
        """Return the region of a key; None if PD has never told it. One in doubt is used while PD is asked again."""
        region = next((r for r in self._regions if r.holds(key)), None)
        if region is None:
            return await self.read_region(key)
        if region.is_doubted and asyncio.get_running_loop().time() - region.read_at >= ROUTE_PERIOD_S:
            region.read_at = asyncio.get_running_loop().time()
            task = asyncio.create_task(self.read_region(key))
            self._refreshes.add(task)
            task.add_done_callback(self._refreshes.discard)
        return region

    async def read_region(self, key: bytes) -> RegionRoute | None:
        """Ask PD for the region of a key; None if it does not tell."""
        region = await request_region(self._pd, key)
        if region is None:
            return None
        known_region = next((r for r in self._regions if (r.id, r.epoch) == (region.id, region.epoch)), None)
        if known_region is not None:  # the stores know their leader sooner than PD
            return known_region
        try:
            await self._identity.prove()
        except PlatformError:
            return None
        self._regions = [region, *(r for r in self._regions if not (r.holds(region.start) or region.holds(r.start)))]
        return region

    async def _call(
        self,
        method: str,
        key: bytes,
        fields: dict[str, Any],
        region: RegionRoute | None = None,
        store: int | None = None,
        flags: Mapping[str, bool] | None = None,
    ) -> tuple[RawResult, Any]:
        """Send one request, once. Returns its outcome, and the response if it was served."""
        region = region or await self.find_region(key)
        if region is None:
            return RawResult(OperationOutcome.NOT_DONE, error="PD returned no region for the key"), None
        is_to_leader = store is None or store not in region.peers
        store = region.leader if store is None or is_to_leader else store
        peer = {"id": region.peers[store], "store_id": store}
        context = {"region_id": region.id, "region_epoch": region.epoch, "peer": peer, **(flags or {})}
        context["cluster_id"] = int(self._identity.cluster_id or 0)  # a store checks any but 0
        try:
            name, channel = await self.connect(store)
        except PlatformError as error:
            _try_next_peer(region, store)
            return RawResult(OperationOutcome.NOT_DONE, error=str(error)), None
        self.sent[name] += 1
        try:
            async with asyncio.timeout(DEADLINE_S):
                response = await self._exchange(channel, method, _RAW_MESSAGES[method](context=context, **fields))
        except CALL_ERRORS as error:
            if self._channels.get(store, ("", None))[1] is channel:
                self._channels.pop(store)[1].close()  # the store may come back at another port
            _try_next_peer(region, store)
            if _is_id_refused(error):
                await self._identity.note_refusal(name)
                return RawResult(OperationOutcome.NOT_DONE, name, error=f"{name}: it belongs to another cluster"), None
            return RawResult(OperationOutcome.UNKNOWN, name, error=f"{name}: {describe_call_error(error)}"), None
        if response.HasField("region_error"):
            if region.former == store and not is_to_leader:  # a store that refuses writes may still answer reads
                region.former = None
            return _read_refusal(response.region_error, region, store, name), None
        if text := getattr(response, "error", ""):
            return RawResult(OperationOutcome.UNKNOWN, name, error=f"{name}: {text[:200]}"), None
        if is_to_leader:
            region.note_leader(store)
        return RawResult(OperationOutcome.DONE, name), response

    async def _exchange(self, channel: Channel, method: str, request: Any) -> Any:
        reply = _RAW_MESSAGES[f"{method}Answer"]
        try:
            return await UnaryUnaryMethod(channel, f"/tikvpb.Tikv/{method}", type(request), reply)(request)
        finally:
            if not any(channel is kept for _, kept in self._channels.values()):
                channel.close()  # Another request has given it up meanwhile, and this one may have connected it again.

    async def connect(self, store: int) -> tuple[str, Channel]:
        """Return a store's name and an open connection. Raises PlatformError, and nothing was sent then."""
        place = f"store {store}"
        try:
            async with asyncio.timeout(DEADLINE_S), self._locks.setdefault(store, asyncio.Lock()):
                if store not in self._channels:
                    end = await self._find_endpoint(store)
                    place = f"{end.component} at {end.host}:{end.port}"
                    self._channels[store] = end.component, await open_channel(end, self._tls)
                return self._channels[store]
        except OSError as error:
            raise PlatformError(f"{place}: {describe_call_error(error)}", retryable=True) from error


def _is_id_refused(error: Exception) -> bool:
    if not isinstance(error, GRPCError):
        return False
    return error.status is Status.INVALID_ARGUMENT and "cluster id" in (error.message or "")


def _add_value(result: RawResult, response: Any) -> RawResult:
    if response is None:
        return result
    return RawResult(OperationOutcome.DONE, result.store, (None if response.not_found else response.value,))


def _read_refusal(refusal: Any, region: RegionRoute, store: int, name: str) -> RawResult:
    if (hinted_store := refusal.not_leader.leader.store_id) in region.peers and hinted_store != store:
        region.leader = hinted_store
    else:
        _try_next_peer(region, store)
    outcome = OperationOutcome.NOT_DONE if any(map(refusal.HasField, _REFUSING_ERRORS)) else OperationOutcome.UNKNOWN
    return RawResult(outcome, name, error=f"{name}: {refusal.message[:200] or 'a region error'}")


def _try_next_peer(region: RegionRoute, failed: int) -> None:
    region.is_doubted = True
    if region.leader == failed:
        stores = list(region.peers)
        region.leader = stores[(stores.index(failed) + 1) % len(stores)]
