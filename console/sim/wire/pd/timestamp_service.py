"""Implements the `pdpb.PD/Tso` gRPC call on a PD member's port, with the field numbers from pingcap/kvproto."""

import asyncio
from typing import Any

from grpclib.const import Cardinality, Handler, Status
from grpclib.exceptions import GRPCError
from grpclib.server import Server, Stream

from console.sim.physics.pd.member import PdMember
from console.sim.physics.pd.timestamps import LOGICAL_BITS
from console.sim.wire.clock import SimClock
from console.sim.wire.listener import PortListener
from console.util.input.protobuf import build_messages

_MESSAGES = build_messages(
    {
        "Header": "1 cluster_id uint64",
        "Timestamp": "1 physical uint64, 2 logical uint64",
        "TsoRequest": "1 header Header, 2 count uint64",
        "TsoResponse": "1 header Header, 2 count uint64, 3 timestamp Timestamp",
    }
)


class TimestampService:
    """The TSO gRPC service for one member on one port."""

    def __init__(self, clock: SimClock, member: PdMember, door: PortListener) -> None:
        self._clock = clock
        self._member = member
        self._door = door
        self._server = Server([self])

    def __mapping__(self) -> dict[str, Handler]:
        handler = Handler(self._answer, Cardinality.STREAM_STREAM, _MESSAGES["TsoRequest"], _MESSAGES["TsoResponse"])
        return {"/pdpb.PD/Tso": handler}

    def build_protocol(self) -> asyncio.Protocol:
        """Create the protocol for a new connection. grpclib has no public API for externally accepted sockets."""
        return self._server._protocol_factory()

    async def _answer(self, stream: Stream[Any, Any]) -> None:
        pd = self._clock.world.pd
        async for request in stream:
            await self._door.wait_for_opening()
            self._clock.sync()
            if request.header.cluster_id != pd.id:
                raise GRPCError(Status.FAILED_PRECONDITION, "mismatch cluster id")
            timestamp = pd.timestamps.allocate(self._member)
            if timestamp is None:
                raise GRPCError(Status.UNKNOWN, "generate timestamp failed, requested pd is not leader of cluster")
            physical, logical = divmod(timestamp, 1 << LOGICAL_BITS)
            fields = {"physical": physical, "logical": logical}
            await stream.send_message(_MESSAGES["TsoResponse"](header={"cluster_id": pd.id}, count=1, timestamp=fields))
