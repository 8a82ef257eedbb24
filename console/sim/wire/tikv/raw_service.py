"""Implements the RawKV calls of the `tikvpb.Tikv` gRPC service, with the field numbers from pingcap/kvproto.

The schema is deliberately separate from the client's, so that changing only one side fails the tests.
"""

import asyncio
import zlib
from collections.abc import Callable
from functools import partial
from itertools import islice
from typing import Any

from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from console.sim.physics.network.fabric import draw_wire_delay
from console.sim.physics.store.numbers import STORE_PORT
from console.sim.physics.store.raw_data import RawRequest, RawResponse, Swap
from console.sim.physics.store.store import StoreNode
from console.sim.wire.clock import SimClock
from console.sim.wire.listener import PortListener
from console.util.input.protobuf import build_messages

_ERRORS = "1 region_error Error, 2 error string"
MESSAGES = build_messages(
    {
        "Empty": "",
        "Epoch": "1 conf_ver uint64, 2 version uint64",
        "Peer": "1 id uint64, 2 store_id uint64",
        "NotLeader": "1 region_id uint64, 2 leader Peer",
        "Error": "1 message string, 2 not_leader NotLeader, 3 region_not_found Empty, 4 key_not_in_region Empty,"
        "5 epoch_not_match Empty, 7 stale_command Empty, 8 store_not_match Empty, 15 disk_full Empty",
        "Pair": "1 error Empty, 2 key bytes, 3 value bytes",
        "Context": "1 region_id uint64, 2 region_epoch Epoch, 3 peer Peer, 12 replica_read bool, 17 stale_read bool,"
        "35 cluster_id uint64",
        "RawGet": "1 context Context, 2 key bytes",
        "RawGetResponse": f"{_ERRORS}, 3 value bytes, 4 not_found bool",
        "RawPut": "1 context Context, 2 key bytes, 3 value bytes",
        "RawPutResponse": _ERRORS,
        "RawCompareAndSwap": "1 context Context, 2 key bytes, 3 value bytes, 4 previous_not_exist bool,"
        "5 previous_value bytes",
        "RawCompareAndSwapResponse": f"{_ERRORS}, 3 succeed bool, 4 previous_not_exist bool, 5 previous_value bytes",
        "RawScan": "1 context Context, 2 start_key bytes, 3 limit uint64, 4 key_only bool, 7 end_key bytes",
        "RawScanResponse": "1 region_error Error, 2 kvs Pair[]",
        "RawBatchDelete": "1 context Context, 2 keys bytes[]",
        "RawBatchDeleteResponse": _ERRORS,
        "KeyRange": "1 start_key bytes, 2 end_key bytes",
        "RawChecksum": "1 context Context, 3 ranges KeyRange[]",
        "RawChecksumResponse": f"{_ERRORS}, 3 checksum uint64, 4 total_kvs uint64",
    }
)


def _get_expected(request: Any) -> bytes | None:
    return None if request.previous_not_exist else bytes(request.previous_value)


def _format_swap(request: Any, found_values: dict[bytes, bytes]) -> dict[str, Any]:
    current_value = found_values.get(request.key)
    return {
        "succeed": current_value == _get_expected(request),
        "previous_not_exist": current_value is None,
        "previous_value": current_value,
    }


def _format_scan(request: Any, found_values: dict[bytes, bytes]) -> dict[str, Any]:
    pairs = islice(found_values.items(), min(request.limit, len(found_values)))
    if request.key_only:
        return {"kvs": [{"key": key, "value": b""} for key, _ in pairs]}
    return {"kvs": [{"key": key, "value": value} for key, value in pairs]}


def _parse_checksum(request: Any) -> dict[str, Any]:
    """Return the `RawRequest` fields for a checksum request. Only the first range is used."""
    first = request.ranges[0] if request.ranges else MESSAGES["KeyRange"]()
    return {"start": first.start_key, "end": first.end_key, "is_load": False}


def _format_checksum(_request: Any, found_values: dict[bytes, bytes]) -> dict[str, Any]:
    checksum = 0
    for key, value in found_values.items():
        checksum ^= zlib.crc32(key + value)
    return {"checksum": checksum, "total_kvs": len(found_values)}


# Call name -> (builder of the `RawRequest` fields, builder of the response fields).
_CALLS: dict[str, tuple[Callable[[Any], dict[str, Any]], Callable[[Any, dict[bytes, bytes]], dict[str, Any]]]] = {
    "RawGet": (
        lambda asked: {"start": asked.key, "end": asked.key + b"\0"},
        lambda asked, found: {"value": found.get(asked.key), "not_found": not found},
    ),
    "RawPut": (lambda asked: {"start": asked.key, "changes": {asked.key: asked.value}}, lambda _asked, _found: {}),
    "RawCompareAndSwap": (
        lambda asked: {"start": asked.key, "changes": {asked.key: asked.value}, "swap": Swap(_get_expected(asked))},
        _format_swap,
    ),
    "RawScan": (lambda asked: {"start": asked.start_key, "end": asked.end_key}, _format_scan),
    "RawChecksum": (_parse_checksum, _format_checksum),
    "RawBatchDelete": (
        lambda asked: {"start": min(asked.keys, default=b""), "changes": dict.fromkeys(asked.keys)},
        lambda _asked, _found: {},
    ),
}


def check_cluster_id(request: Any, own_id: int) -> None:
    """Raise `GRPCError` if the request has another cluster's ID, as TiKV does (docs/facts/tikv.md)."""
    if request.context.cluster_id not in (0, own_id):
        raise GRPCError(Status.INVALID_ARGUMENT, "the cluster id of the request does not match the TiKV cluster")


def parse_request(call: str, request: Any) -> RawRequest:
    context = request.context
    route = context.region_id, context.region_epoch.version, context.peer.store_id
    fields = _CALLS[call][0](request)
    return RawRequest(*route, is_stale=context.stale_read, is_replica_read=context.replica_read, **fields)


def format_response(call: str, request: Any, response: RawResponse) -> Any:
    """Convert a `RawResponse` to the call's gRPC response message."""
    if response.error is None:
        fields = _CALLS[call][1](request, response.found)
    else:
        hint = {"leader": {"store_id": response.leader[0], "id": response.leader[1]}} if response.leader else {}
        fields = {"region_error": {"message": response.error.replace("_", " "), response.error.value: hint}}
    return MESSAGES[f"{call}Response"](**fields)


class RawService:
    """The RawKV gRPC service for one store on one port."""

    def __init__(self, clock: SimClock, node: StoreNode, door: PortListener) -> None:
        self._clock = clock
        self._node = node
        self._door = door
        self._server = Server([self])

    def __mapping__(self) -> dict[str, Handler]:
        return {
            f"/tikvpb.Tikv/{name}": Handler(
                partial(self._answer, name), Cardinality.UNARY_UNARY, MESSAGES[name], MESSAGES[f"{name}Response"]
            )
            for name in _CALLS
        }

    def build_protocol(self) -> asyncio.Protocol:
        """Create the protocol for a new connection. grpclib has no public API for externally accepted sockets."""
        return self._server._protocol_factory()

    async def _answer(self, name: str, stream: Stream[Any, Any]) -> None:
        if (request := await stream.recv_message()) is None:
            return
        check_cluster_id(request, self._clock.world.pd.id)
        await stream.send_message(format_response(name, request, await self._serve(parse_request(name, request))))

    async def _serve(self, request: RawRequest) -> RawResponse:
        """Serve a request, applying half of the network delay in each direction."""
        clock = self._clock
        world = self._clock.world
        path = world.fabric.find_path(None, self._node.container, STORE_PORT)
        one_way_s = draw_wire_delay(path, world.kernel.chance("raw wire")) / 2
        await clock.sleep(one_way_s)
        clock.sync()
        await self._door.wait_for_opening()
        responses = asyncio.Queue[RawResponse]()
        world.raw.serve(self._node.id, request, responses.put_nowait)
        if responses.empty():
            clock.wake()
        response = await responses.get()
        await clock.sleep(one_way_s)
        await self._door.wait_for_opening()
        return response
