"""Test hung request detection on real loopback connections.

`PendingRequests(server_ports)` reads the kernel's TCP statistics. `list_waits` returns how many seconds each of a
process's connections has waited for a response, or 0 if it is idle. It remembers when it first saw a request, so the
tests advance `now` instead of sleeping.
"""

from __future__ import annotations

import os
import socket
import sys
import time

import pytest

from console.workloads.tools.pending_requests import PendingRequests

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="Linux")
ACK_DELAY_S = 0.25  # Linux delays an ACK by at most 200ms.


@pytest.fixture
def connection():
    """Yield the client and server ends of a loopback connection."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname(), timeout=5) as client,
        listener.accept()[0] as server,
    ):
        yield client, server


def exchange_queries(client: socket.socket, server: socket.socket) -> None:
    for _ in range(30):
        client.send(b"query")
        server.recv(100)
        server.send(b"result")
        client.recv(100)


def test_wait_lasts_from_the_request_until_the_response(connection) -> None:
    client, server = connection
    pending = PendingRequests({client.getpeername()[1]})
    exchange_queries(client, server)
    assert pending.list_waits(os.getpid(), now=0) == [0]

    time.sleep(0.02)  # The kernel's clock must advance.
    client.send(b"query")
    pending.list_waits(os.getpid(), now=10)
    assert pending.list_waits(os.getpid(), now=70)[0] >= 60

    server.send(b"result")
    client.recv(100)
    assert pending.list_waits(os.getpid(), now=71) == [0]


@pytest.mark.thorough
def test_request_that_directly_follows_a_response_is_waiting(connection) -> None:
    """Both can fall within one kernel clock tick. The request's delayed ACK then shows which came last."""
    client, server = connection
    exchange_queries(client, server)
    client.send(b"query")
    time.sleep(ACK_DELAY_S)

    assert PendingRequests({client.getpeername()[1]}).list_waits(os.getpid(), now=0)[0] > 0


def test_request_of_a_busy_tool_is_waiting_although_it_was_acknowledged_immediately(connection) -> None:
    """Without a delayed ACK, the order can be unknown. A tool that was never idle is then assumed to be waiting."""
    client, server = connection
    pending = PendingRequests({client.getpeername()[1]})
    exchange_queries(client, server)
    pending.measure_baseline(os.getpid())
    exchange_queries(client, server)
    server.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
    client.send(b"query")
    pending.list_waits(os.getpid(), now=0)

    assert pending.list_waits(os.getpid(), now=40)[0] >= 40


def test_connection_without_a_greeting_is_waiting(connection) -> None:
    """In the MySQL protocol, the server sends the first packet."""
    client, _ = connection
    pending = PendingRequests({client.getpeername()[1]})
    pending.list_waits(os.getpid(), now=0)
    assert pending.list_waits(os.getpid(), now=40)[0] >= 40


def test_connections_to_other_ports_are_ignored(connection) -> None:
    assert PendingRequests(ports={1}).list_waits(os.getpid(), now=0) == []
