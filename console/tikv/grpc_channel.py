"""Opens the gRPC connections that the console's clients use to reach stores and PD members."""

from functools import partial

from google.protobuf.message import DecodeError
from grpclib.client import Channel
from grpclib.config import Configuration
from grpclib.exceptions import GRPCError, ProtocolError, StreamTerminatedError
from h2.connection import H2Connection
from h2.exceptions import H2Error
from msgspec import Struct

from .address import join_address
from .tls import TlsAccess

CALL_ERRORS = (OSError, GRPCError, ProtocolError, StreamTerminatedError, H2Error, DecodeError)  # includes timeouts

# h2 remembers 65,536 closed streams per connection, in case a frame arrives for one that was reset. Each call is a
# stream, so the read probes would fill that for hours. Our clients close the channel after a timeout, and need few.
MAX_CLOSED_STREAMS = 256
H2Connection.MAX_CLOSED_STREAMS = MAX_CLOSED_STREAMS  # grpclib offers no way to set it for one connection


class Endpoint(Struct, frozen=True):
    """The host and port at which the console can reach a server."""

    component: str
    host: str
    port: int
    names: tuple[str, ...]  # alternative names that its certificate may contain


async def open_channel(end: Endpoint, tls: TlsAccess) -> Channel:
    """Return a connected channel. Raises OSError.

    Args:
        tls: Its SSL context is switched to HTTP/2, so it must not be shared with an HTTP client.
    """
    if tls.context is not None:
        tls.context.set_alpn_protocols(["h2"])
    url = f"https://{join_address(end.host, end.port)}"
    tls.add_names(url, end.names)
    return await tls.connect_by_name(url, partial(_connect, end, tls))


async def _connect(end: Endpoint, tls: TlsAccess, name: str) -> Channel:
    config = Configuration(ssl_target_name_override=name if tls.context else None)
    channel = Channel(end.host, end.port, ssl=tls.context, config=config)
    try:
        await channel.__connect__()
    except BaseException:
        channel.close()
        raise
    return channel


def describe_call_error(error: Exception) -> str:
    """Return a short description of one of `CALL_ERRORS`."""
    if isinstance(error, TimeoutError):
        return "timed out"
    return (str(error) or type(error).__name__)[:200]
