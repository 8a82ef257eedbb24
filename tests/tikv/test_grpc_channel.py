"""A gRPC connection stays open for a whole session, so it must not accumulate state."""

import socket

import pytest
from google.protobuf.empty_pb2 import Empty
from grpclib.client import UnaryUnaryMethod
from grpclib.exceptions import GRPCError
from grpclib.server import Server

from console.tikv.grpc_channel import MAX_CLOSED_STREAMS, Endpoint, open_channel
from console.tikv.tls import NO_TLS


@pytest.mark.thorough
async def test_long_lived_connection_forgets_old_calls() -> None:
    listener = socket.create_server(("127.0.0.1", 0))
    async with Server([]) as server:
        await server.start(sock=listener)
        endpoint = Endpoint("pd0", "127.0.0.1", listener.getsockname()[1], ())
        async with await open_channel(endpoint, NO_TLS) as channel:
            for _ in range(MAX_CLOSED_STREAMS + 20):
                with pytest.raises(GRPCError):  # The server has no methods, but a refused call also uses a stream.
                    await UnaryUnaryMethod(channel, "/pdpb.PD/Tso", Empty, Empty)(Empty())

            # h2 has no public way to see what it remembers.
            assert len(channel._protocol.connection._connection._closed_streams) == MAX_CLOSED_STREAMS
