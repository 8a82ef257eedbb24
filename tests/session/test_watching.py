"""Test that monitoring does not prevent a server from shutting down gracefully.

After SIGTERM, PD waits for connections that have not sent a request yet. The first test shows that the simulator does
so too, and the second that the console holds no such connection.
"""

import signal
import socket
from pathlib import Path

import pytest

from console.session.options import Options
from console.sim.physics.pd.member import CLIENT_PORT
from console.sim.server import SimServer
from tests.platforms.kubernetes.conftest import TIMEOUT_S
from tests.sim.wires import wait_until

from .clients.read_probe_session import run_session

GRACE_S = 20  # simulated seconds; far longer than a normal shutdown


def stop_member(server: SimServer) -> None:
    server.call(lambda world: world.pd.members["pd1"].handle_signal(signal.SIGTERM))


def is_member_running(server: SimServer) -> bool:
    return server.call(lambda world: world.pd.members["pd1"].container.running)


def test_idle_connection_delays_simulated_pd_shutdown() -> None:
    with SimServer(speed=50.0, warmup=30.0) as server:
        port = server.call(lambda world: world.pd.members["pd1"].container.ports[CLIENT_PORT])
        with socket.create_connection(("127.0.0.1", port)):
            wait_until(
                lambda: server.call(lambda world: world.pd.members["pd1"].has_silent_connection()),
                "the idle connection",
            )

            stop_member(server)
            deadline = server.call(lambda world: world.now) + GRACE_S
            wait_until(lambda: server.call(lambda world: world.now) > deadline, "the end of the grace period")

            assert is_member_running(server)

        # Closing the connection lets the shutdown finish.
        wait_until(lambda: not is_member_running(server), "pd1 to exit")


@pytest.mark.thorough
async def test_pd_exits_cleanly_while_monitored(tmp_path: Path) -> None:
    with SimServer(speed=5.0, warmup=30.0) as server:
        options = Options(address=server.addresses.docker_host, home=tmp_path, read_only=True)
        async with run_session(options) as session:
            assert await session.wait_until(
                lambda: bool(session.view().cluster.members) and session.now() > 5, TIMEOUT_S
            )

            stop_member(server)
            assert await session.wait_until(lambda: session.view().cluster.instances["pd1"].died > 0, TIMEOUT_S)
            assert session.view().cluster.instances["pd1"].exit_code == 0
