"""Test how ports behave under each fault, as a prober on the host sees them (docs/facts/diagnosis.md 3.2).

`probe_port` sends an HTTP request on a new connection. It returns "ok", "refused", "unreachable" (connect timed out),
"silent" (connected, no response) or "closed" (connected, then closed). A published port differs from the container's
direct address, because Docker's proxy accepts the connection first.
`call_engine` runs a Docker command, where "cut" is `network disconnect` and "join" is `network connect`.
"""

import asyncio
import os
import socket
import subprocess
import sys
import time

import pytest

from console.sim.physics.network.netns import Rule
from console.sim.server import SimServer
from console.sim.wire.listener import PortListener, PortState
from tests.sim.wires import call_engine, probe_port, split_url, wait_until

GRPC_PORT = 20160
STATUS_PORT = 20180
linux_only = pytest.mark.skipif(
    sys.platform != "linux", reason="only Linux binds all of 127/8 and drops SYNs to a full queue"
)


def _find_addresses(sim: SimServer) -> tuple[tuple[str, int], tuple[str, int]]:
    """Return the published status port of tikv1 and its own address."""
    return split_url(sim.addresses.status["tikv1"]), (sim.addresses.direct["tikv1"], STATUS_PORT)


def _probe_both(sim: SimServer) -> list[str]:
    return [probe_port(*address) for address in _find_addresses(sim)]


def _add_rule(sim: SimServer, rule: Rule) -> None:
    sim.call(lambda world: world.find_container("tikv1").netns.add(rule))


@linux_only
@pytest.mark.parametrize(
    ("fault", "revert", "published", "direct"),
    [
        ("kill", "start", "refused", "refused"),
        ("stop", "start", "refused", "refused"),
        ("pause", "unpause", "silent", "silent"),
        ("cut", "join", "refused", "unreachable"),
    ],
)
def test_each_fault_affects_both_addresses_and_is_reverted(
    sim: SimServer, fault: str, revert: str, published: str, direct: str
) -> None:
    """New connections behave as measured, except that a killed container's own address refuses here."""
    assert _probe_both(sim) == ["ok", "ok"]

    call_engine(sim, fault, "tikv1")
    assert _probe_both(sim) == [published, direct]

    call_engine(sim, revert, "tikv1")
    wait_until(lambda: _probe_both(sim) == ["ok", "ok"], "recovery")


@linux_only
@pytest.mark.parametrize(
    ("rule", "published", "direct"),
    [(Rule("in", "drop"), "silent", "unreachable"), (Rule("in", "reject"), "closed", "refused")],
    ids=["drop", "reject"],
)
def test_firewall_rule_affects_both_addresses(sim: SimServer, rule: Rule, published: str, direct: str) -> None:
    assert _probe_both(sim) == ["ok", "ok"]

    _add_rule(sim, rule)
    assert _probe_both(sim) == [published, direct]

    sim.call(lambda world: world.find_container("tikv1").netns.clear())
    wait_until(lambda: _probe_both(sim) == ["ok", "ok"], "recovery")


@linux_only
@pytest.mark.parametrize(("fault", "published", "direct"), [
    ("kill", "ended", "ended"), ("pause", "held", "held"), ("cut", "ended", "held"),
])  # fmt: skip
def test_idle_connections_distinguish_kill_from_partition(
    sim: SimServer, fault: str, published: str, direct: str
) -> None:
    """A killed process sends FIN. A paused or partitioned one is silent, but a partition closes the published port."""
    connections = [socket.create_connection(address, timeout=5) for address in _find_addresses(sim)]

    call_engine(sim, fault, "tikv1")
    outcomes = []
    for connection, expected in zip(connections, (published, direct), strict=True):
        connection.settimeout(5.0 if expected == "ended" else 0.4)  # A held connection uses up its whole timeout.
        try:
            outcomes.append("ended" if connection.recv(10) == b"" else "data")
        except TimeoutError:
            outcomes.append("held")
        except ConnectionError:
            outcomes.append("ended")
        connection.close()
    assert outcomes == [published, direct]


@linux_only
def test_grpc_port_accepts_connections_until_paused(sim: SimServer) -> None:
    """Port 20160 on the container's own address; `pause_grpc` closes it while the status port answers."""
    address = sim.addresses.direct["tikv1"]
    with socket.create_connection((address, GRPC_PORT), timeout=5) as held:
        held.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
        assert held.recv(10)[3] == 4  # a SETTINGS frame of HTTP/2

    host, port = split_url(sim.addresses.status["tikv1"])
    with socket.create_connection((host, port), timeout=5) as status:
        status.sendall(b"PUT /pause_grpc HTTP/1.1\r\nHost: x\r\nContent-Length: 0\r\n\r\n")
        assert status.recv(64).startswith(b"HTTP/1.1 200")

    assert probe_port(address, GRPC_PORT) == "refused"
    assert probe_port(host, port) == "ok"


def test_paused_process_responds_after_unpause(sim: SimServer) -> None:
    """During the pause, the kernel queues the connections."""
    address = split_url(sim.addresses.status["tikv1"])
    call_engine(sim, "pause", "tikv1")
    waiting = []
    for _ in range(5):
        connection = socket.create_connection(address, timeout=5)
        connection.sendall(b"GET /status HTTP/1.1\r\nHost: x\r\n\r\n")
        connection.settimeout(10)
        waiting.append(connection)

    call_engine(sim, "unpause", "tikv1")
    for connection in waiting:
        assert connection.recv(64).startswith(b"HTTP/1.1 200")
        connection.close()


def test_booting_store_does_not_answer_yet(sim: SimServer) -> None:
    """The proxy of the published port accepts and closes; later the store answers."""
    address = split_url(sim.addresses.status["tikv1"])
    call_engine(sim, "restart", "tikv1")
    outcomes = set()

    def is_answering() -> bool:
        outcomes.add(probe_port(*address))
        return "ok" in outcomes

    wait_until(is_answering, "the status port")
    assert "closed" in outcomes


def test_shaped_link_delays_responses(sim: SimServer) -> None:
    """At 10x speed, a simulated 2s delay takes at least 0.2s."""
    _add_rule(sim, Rule("out", "delay", delay_s=2.0))
    began = time.monotonic()
    assert probe_port(*split_url(sim.addresses.status["tikv1"]), wait=10) == "ok"
    assert time.monotonic() - began >= 0.2


@pytest.mark.skipif(os.name != "posix" or os.getuid() != 0, reason="only root can be somebody else")
@pytest.mark.parametrize(
    ("user", "waits_for_reply", "is_accepted"),
    [(0, True, True), (65534, True, False), (65534, False, False)],
    ids=["same user", "another user", "another user who disconnects early"],
)
async def test_another_user_cannot_send_commands(user: int, waits_for_reply: bool, is_accepted: bool) -> None:
    """The listener accepts only its own user (root here). A client cannot evade the check by disconnecting early."""
    received: list[bytes] = []

    class CommandProtocol(asyncio.Protocol):
        def connection_made(self, transport: asyncio.BaseTransport) -> None:
            self.transport = transport

        def data_received(self, data: bytes) -> None:
            received.append(data)
            self.transport.close()

    listener = PortListener(CommandProtocol, "127.0.0.1")
    listener.set_state(PortState.OPEN)
    client_script = f"""import os, socket, contextlib
'a'.encode('idna')  # Import the codec now, because the other user may be unable to read Python's files.
os.setuid({user})
with socket.create_connection(('127.0.0.1', {listener.port}), 5) as orders, contextlib.suppress(ConnectionError):
    orders.sendall(b'kill')
    if {waits_for_reply}:
        orders.recv(1)
"""

    # If the client does not wait, the call blocks, so that the loop accepts only after the other process has ended.
    command = [sys.executable, "-c", client_script]
    if waits_for_reply:
        process = await asyncio.create_subprocess_exec(*command, stderr=asyncio.subprocess.DEVNULL)
        assert await process.wait() == 0
    else:
        subprocess.run(command, check=True)  # noqa: ASYNC221
        await asyncio.sleep(0.05)  # time for data that would wrongly be accepted
    listener.close()

    assert received == ([b"kill"] if is_accepted else [])
