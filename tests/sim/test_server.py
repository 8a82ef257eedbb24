"""Test simulator startup and shutdown.

The `sim` fixture is a running simulator, and `simulator` starts one with custom options.
"""

import os
import signal
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace

import pytest

from console.sim.physics.world import World
from console.sim.server import SimServer
from console.sim.wire.clock import SimClock

from .wires import create_client, probe_port, split_url


def test_close_releases_ports_directory_and_thread() -> None:
    """Closing twice is harmless, and later calls are refused."""
    server = SimServer(seed=1, speed=5.0, warmup=5.0)
    addresses = server.start()
    socket_dir = Path(addresses.docker_host.removeprefix("unix://")).parent
    open_connection = socket.create_connection(split_url(addresses.status["tikv0"]), timeout=5)
    assert socket_dir.is_dir()

    server.close()
    server.close()

    assert not socket_dir.exists()
    for url in (*addresses.pd.values(), *addresses.status.values(), addresses.anthropic):
        assert probe_port(*split_url(url)) == "refused"
    open_connection.settimeout(5)
    assert open_connection.recv(1) == b""  # The server closed it.
    open_connection.close()
    assert not [thread for thread in threading.enumerate() if thread.name == "simulator" and thread.is_alive()]

    with pytest.raises(RuntimeError, match="not running"):
        server.call(lambda w: w.now)


def test_several_servers_share_no_address(simulator: Callable[..., SimServer]) -> None:
    servers = [simulator(seed=seed) for seed in range(4)]
    urls = [url for server in servers for url in (*server.addresses.pd.values(), *server.addresses.status.values())]
    assert len(set(urls)) == len(urls) == 24  # 4 simulators with 3 PD members and 3 stores each
    assert len({server.addresses.docker_host for server in servers}) == 4
    # `direct` has each container's own loopback IP. It is empty on macOS, which does not route all of 127/8.
    assert len({tuple(server.addresses.direct.values()) for server in servers}) == 4 or not servers[0].addresses.direct


def test_time_runs_at_the_configured_speed(monkeypatch: pytest.MonkeyPatch) -> None:
    real_time = SimpleNamespace(monotonic=lambda: 50.0)
    monkeypatch.setattr("console.sim.wire.clock.time", real_time)
    world = World()
    clock = SimClock(world, speed=100.0)
    start = world.now

    real_time.monotonic = lambda: 50.03
    assert clock.sync() - start == pytest.approx(3.0)  # 0.03s at 100x speed


def test_wall_clock_is_real_unless_an_epoch_is_set(simulator: Callable[..., SimServer]) -> None:
    """An epoch can be set for records that must not depend on the date."""
    before = time.time()
    wall_time = simulator(speed=1.0, warmup=0.0).call(lambda w: w.kernel.get_wall_time())
    assert before <= wall_time <= time.time()

    dated = simulator(speed=1.0, warmup=30.0, epoch=1_000_000_000.0)  # September 9, 2001
    assert 0 <= dated.call(lambda w: w.kernel.get_wall_time()) - 1_000_000_000 < 60
    answer = create_client().get(next(iter(dated.addresses.pd.values())) + "/pd/api/v1/ping")
    assert "Sep 2001" in answer.headers["date"]


def test_call_propagates_exception_to_caller(sim: SimServer) -> None:
    """The simulator keeps running."""
    with pytest.raises(ZeroDivisionError):
        sim.call(lambda _w: 1 / 0)
    assert sim.call(lambda w: w.now) > 0


@pytest.mark.parametrize(("option", "value"), [("speed", 0.0), ("warmup", -1.0), ("stores", 0), ("target", -5)])
def test_impossible_options_are_refused_before_anything_starts(option: str, value: float) -> None:
    with pytest.raises(ValueError, match=option):
        SimServer(**{option: value})  # type: ignore[arg-type]


@pytest.mark.thorough
def test_a_big_cluster_is_served(simulator: Callable[..., SimServer]) -> None:
    server = simulator(stores=40, regions=400, speed=1.0)
    with create_client(base_url=next(iter(server.addresses.pd.values()))) as http:
        assert http.get("/pd/api/v1/stores").json()["count"] == 40
        assert http.get("/pd/api/v1/stats/region").json()["count"] == 400


def test_server_survives_client_disconnects(sim: SimServer) -> None:
    """Connections are opened and dropped in every state of a request."""
    addresses = [
        split_url(url) for url in (*sim.addresses.pd.values(), *sim.addresses.status.values(), sim.addresses.anthropic)
    ]
    for data in (
        b"",
        b"GET",
        b"GET / HTTP/1.1\r\n",
        b"POST /v1/messages HTTP/1.1\r\nContent-Length: 10\r\n\r\nab",
        b"\x00\xff",
    ):
        for address in addresses:
            with socket.create_connection(address, timeout=5) as connection:
                connection.sendall(data)

    assert all(probe_port(*split_url(url)) == "ok" for url in sim.addresses.status.values())


@pytest.mark.thorough
@pytest.mark.parametrize("signal_number", [signal.SIGINT, signal.SIGTERM, signal.SIGHUP])
def test_command_serves_until_it_is_signalled(signal_number: int) -> None:
    """The command prints NAME=VALUE lines, ends with 0 and leaves nothing behind."""
    process = subprocess.Popen(
        [
            sys.executable,
            "-m",
            "console.cli.commands.sim",
            "--seed",
            "5",
            "--speed",
            "5",
            "--stores",
            "4",
            "--project",
            "mylab",
        ],
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        text=True,
        env={**os.environ, "PYTHONUNBUFFERED": ""},  # The command must flush its output itself.
    )
    try:
        assert process.stdout
        values = {}
        while "SEED" not in values:
            name, _, value = process.stdout.readline().strip().partition("=")
            assert name, "the command exited before it printed SEED"
            values[name] = value

        assert values["PROJECT"] == "mylab"
        assert values["SEED"] == "5"
        assert len(values["PD_URL"].split(",")) == 3  # one URL per PD member
        assert {"TIKV0_STATUS_URL", "TIKV3_STATUS_URL", "PD2_URL", "ANTHROPIC_BASE_URL"} <= set(values)
        assert probe_port(*split_url(values["TIKV3_STATUS_URL"])) == "ok"
        socket_dir = Path(values["DOCKER_HOST"].removeprefix("unix://")).parent
        assert socket_dir.is_dir()

        process.send_signal(signal_number)
        assert process.wait(15) == 0
        assert not socket_dir.exists()
        assert process.stderr
        assert process.stderr.read() == ""
    finally:
        if process.poll() is None:
            process.kill()
            process.wait(5)
        for pipe in (process.stdout, process.stderr):
            if pipe:
                pipe.close()


@pytest.mark.thorough
def test_wrong_option_is_a_one_line_error(tmp_path: Path) -> None:
    """The exit code is 2, without a traceback."""
    result = subprocess.run(
        [sys.executable, "-m", "console.cli.commands.sim", "--stores", "none"],
        capture_output=True,
        text=True,
        timeout=30,
        check=False,
    )
    assert result.returncode == 2
    assert "Traceback" not in result.stderr
