"""A TSO client that requests timestamps from a specific PD member (`pdpb.PD/Tso` in pingcap/kvproto)."""

import asyncio
from collections.abc import Awaitable, Callable

from grpclib.client import Channel, StreamStreamMethod
from grpclib.exceptions import GRPCError

from console.model.platform import PlatformError
from console.util.input.protobuf import build_messages

from .grpc_channel import CALL_ERRORS, Endpoint, describe_call_error, open_channel
from .tls import NO_TLS, TlsAccess

DEADLINE_S = 3.0
LOGICAL_BITS = 18  # A timestamp is Unix milliseconds followed by a logical counter of this many bits.
_MESSAGES = build_messages(
    {
        "Error": "1 type uint64, 2 message string",
        "RequestHeader": "1 cluster_id uint64",
        "ResponseHeader": "2 error Error",
        "Timestamp": "1 physical uint64, 2 logical uint64",
        "TsoRequest": "1 header RequestHeader, 2 count uint64",
        "TsoResponse": "1 header ResponseHeader, 3 timestamp Timestamp",
    }
)


class TimestampRefusedError(PlatformError):
    """A PD member responded without a timestamp."""


def convert_to_wall(timestamp: int) -> float:
    """Return the physical part of a timestamp, in Unix seconds."""
    return (timestamp >> LOGICAL_BITS) / 1000


class TimestampClient:
    """Requests timestamps from any PD member, including followers. Calls to the same member must not overlap.

    Args:
        find_endpoint: Returns a member's endpoint by component name, or raises PlatformError.
        tls: Its SSL context must not be shared with other clients.
    """

    def __init__(self, find_endpoint: Callable[[str], Awaitable[Endpoint]], tls: TlsAccess = NO_TLS) -> None:
        self._find_endpoint = find_endpoint
        self._tls = tls
        self._channels: dict[str, Channel] = {}

    async def fetch_timestamp(self, member: str, cluster_id: int) -> int:
        """Fetch a timestamp from a member. Raises PlatformError, or TimestampRefusedError if it is not the leader."""
        request = _MESSAGES["TsoRequest"](header={"cluster_id": cluster_id}, count=1)
        try:
            async with asyncio.timeout(DEADLINE_S):
                if member not in self._channels:
                    self._channels[member] = await open_channel(await self._find_endpoint(member), self._tls)
                call = StreamStreamMethod(
                    self._channels[member], "/pdpb.PD/Tso", type(request), _MESSAGES["TsoResponse"]
                )
                responses = await call([request])
        except GRPCError as error:
            raise TimestampRefusedError(f"{member}: {describe_call_error(error)}") from error
        except CALL_ERRORS as error:
            if member in self._channels:
                self._channels.pop(member).close()  # The member may come back at another port.
            raise PlatformError(f"{member}: {describe_call_error(error)}") from error
        if not responses or responses[0].header.error.type or not responses[0].HasField("timestamp"):
            raise TimestampRefusedError(f"{member}: its response has no timestamp")
        timestamp = responses[0].timestamp
        return int((timestamp.physical << LOGICAL_BITS) + timestamp.logical)

    def close(self) -> None:
        while self._channels:
            self._channels.popitem()[1].close()
