"""Test hung request detection on real loopback connections.

`PendingRequests(server_ports)` reads the kernel's TCP statistics. `sample` returns how many seconds each of a
process's connections has waited for a response. It remembers when it first saw a request, so the tests advance `now`
instead of sleeping. Long timelines use a mock kernel.
"""

import os
import socket
import sys
import time
from collections.abc import Callable

import pytest

from console.workloads.tools.pending_requests import PendingRequests
from console.workloads.tools.tcp_connections import Connection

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


def list_waits(pending: PendingRequests, now: float) -> list[float]:
    """Return the wait of the only connection, whether or not it is certainly hung."""
    waits = pending.sample(os.getpid(), now, fault_began=0)
    return waits.unclear_s or waits.certain_s


def test_wait_lasts_from_the_request_until_the_response(connection) -> None:
    client, server = connection
    pending = PendingRequests({client.getpeername()[1]})
    exchange_queries(client, server)
    assert list_waits(pending, now=0) == [0]

    time.sleep(0.02)  # The kernel's clock must advance.
    client.send(b"query")
    list_waits(pending, now=10)
    assert list_waits(pending, now=70)[0] >= 60

    server.send(b"result")
    client.recv(100)
    assert list_waits(pending, now=71) == [0]


@pytest.mark.thorough
def test_request_that_directly_follows_a_response_is_waiting(connection) -> None:
    """Both can fall within one kernel clock tick. The request's delayed ACK then shows which came last."""
    client, server = connection
    exchange_queries(client, server)
    client.send(b"query")
    time.sleep(ACK_DELAY_S)

    assert list_waits(PendingRequests({client.getpeername()[1]}), now=0)[0] > 0


def test_request_of_a_busy_tool_is_waiting_although_it_was_acknowledged_immediately(connection) -> None:
    """Without a delayed ACK, the order can be unknown. A tool that was never idle is then assumed to be waiting."""
    client, server = connection
    pending = PendingRequests({client.getpeername()[1]})
    exchange_queries(client, server)
    pending.measure_baseline(os.getpid())
    exchange_queries(client, server)
    server.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
    client.send(b"query")
    list_waits(pending, now=0)

    assert list_waits(pending, now=40)[0] >= 40


def test_connection_without_a_greeting_is_waiting(connection) -> None:
    """In the MySQL protocol, the server sends the first packet."""
    client, _ = connection
    pending = PendingRequests({client.getpeername()[1]})
    list_waits(pending, now=0)
    assert pending.sample(os.getpid(), now=40, fault_began=0).certain_s[0] >= 40


def test_connections_to_other_ports_are_ignored(connection) -> None:
    assert list_waits(PendingRequests(ports={1}), now=0) == []


# A connection's history: its state at each second, with the fault at 0, or None while it is not open.
History = Callable[[int], Connection | None]


def build_connection(t: int, responded_at: int, *, order: str) -> Connection:
    """Return a connection that has been silent since a response. `order` says what came last."""
    silence_ms = 1000 * (t - responded_at) + 50
    sent_ms_ago = silence_ms + {"request": -20, "response": 20, "unknown": 0}[order]
    return Connection("127.0.0.1", 4000, 0, 0, sent_ms_ago, silence_ms, silence_ms, received_bytes=1000 + responded_at)


def busy(t: int) -> Connection:
    return build_connection(t, t, order="response")


def stops(at: int, order: str) -> History:
    return lambda t: busy(t) if t < at else build_connection(t, at, order=order)


def opens(at: int, order: str) -> History:
    return lambda t: None if t < at else build_connection(t, at, order=order)


def repeats(period_s: int, order: str) -> History:
    return lambda t: build_connection(t, t - (t + 3) % period_s, order=order)


@pytest.mark.parametrize(
    ("histories", "expected"),
    [
        pytest.param([busy, busy], "", id="healthy"),
        pytest.param([busy, stops(0, "request")], "hung", id="hang"),
        pytest.param([busy, stops(0, "unknown")], "hung", id="hang of a busy tool in unknown order"),
        pytest.param([stops(-99, "response"), stops(0, "request")], "hung", id="hang beside an idle connection"),
        pytest.param([stops(-99, "response"), stops(0, "unknown")], "unclear", id="idle connection hides no hang"),
        pytest.param([repeats(8, "response"), stops(0, "request")], "hung", id="hang of a slow-paced tool"),
        pytest.param([busy, repeats(8, "request")], "", id="usual slow queries"),
        pytest.param([busy, repeats(8, "unknown")], "", id="usual pauses"),
        pytest.param([busy, repeats(8, "request"), stops(0, "request")], "unclear", id="longer than its slow queries"),
        pytest.param([busy, stops(15, "request")], "unclear", id="slow query long after the injection"),
        pytest.param([busy, opens(2, "request")], "unclear", id="spare connection that closed a statement"),
        pytest.param([busy, stops(-99, "response"), opens(2, "unknown")], "", id="spare connection of a new process"),
    ],
)
def test_only_a_wait_that_the_fault_explains_is_a_hang(monkeypatch, histories: list[History], expected: str) -> None:
    def list_own(_self: PendingRequests, t: int) -> list[Connection]:  # The PID carries the time.
        return [each._replace(inode=n) for n, history in enumerate(histories) if (each := history(t))]

    monkeypatch.setattr(PendingRequests, "_list_own", list_own)
    pending = PendingRequests({4000})
    for t in range(-6, 0):
        pending.measure_baseline(t)
    samples = [pending.sample(t, now=t, fault_began=0) for t in range(40)]

    is_hung = any(wait_s >= 5 for waits in samples for wait_s in waits.certain_s)
    is_unclear = any(waits.unclear_s for waits in samples)
    assert ("hung" if is_hung else "unclear" if is_unclear else "") == expected
