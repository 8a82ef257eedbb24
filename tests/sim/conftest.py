"""Fixtures for wire protocol tests. Each simulator has separate ports, sockets and state."""

from collections.abc import Callable, Iterator
from typing import Any

import docker
import pytest

from console.sim.server import SimServer


@pytest.fixture
def simulator() -> Iterator[Callable[..., SimServer]]:
    """A factory for simulators, which run at 10x speed by default and are closed at teardown."""
    started: list[SimServer] = []

    def start(**options: Any) -> SimServer:
        server = SimServer(**{"seed": 1, "speed": 10.0, "warmup": 30.0, **options})
        started.append(server)
        server.start()
        return server

    yield start
    for server in started:
        server.close()


@pytest.fixture
def sim(simulator: Callable[..., SimServer]) -> SimServer:
    """A simulator with default options."""
    return simulator()


@pytest.fixture
def engine(sim: SimServer) -> Iterator[Any]:
    """A Docker SDK client connected to the simulator."""
    client = docker.DockerClient(base_url=sim.addresses.docker_host, version="1.41", timeout=20)
    yield client
    client.close()
