"""Helpers for tests that connect to a running simulator. Timeouts are generous, because these tests ignore speed."""

import re
import socket
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import httpx

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.world import World
from console.sim.server import SimServer

DEADLINE_S = 15.0
SAMPLES_FILE = Path(__file__).parent.parent / "records" / "pd-api-samples-v8.5.5.txt"


def wait_until(ready: Callable[[], Any], what: str = "the condition", seconds: float = DEADLINE_S) -> Any:
    """Poll `ready` until it returns a truthy value, and return that value. Raises AssertionError on timeout."""
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        found = ready()
        if found:
            return found
        time.sleep(0.01)
    raise AssertionError(f"timed out waiting for {what}")


def call_engine(sim: SimServer, verb: str, service: str, *arguments: Any) -> None:
    """Run an engine operation such as `kill` or `pause` and wait for it. `cut` and `join` change the network."""

    def start(world: World) -> Any:
        container = world.find_container(service)
        network = world.find_network(f"{world.spec.project}_chaos")
        if verb == "cut":
            return world.network_calls.disconnect(network, container)
        if verb == "join":
            return world.network_calls.connect(network, container, *(arguments or ((service,),)))
        return getattr(world.calls, verb)(container, *arguments)

    op = sim.call(start)
    wait_until(lambda: op is None or op.done, f"{verb} {service}")


def read_state(sim: SimServer, service: str) -> str:
    """Return a container's status as reported by the engine."""

    def look(world: World) -> str:
        container: SimContainer = world.find_container(service)
        return container.status

    return sim.call(look)


def split_url(url: str) -> tuple[str, int]:
    """Return the host and port of a base URL."""
    match = re.fullmatch(r"http://([\d.]+):(\d+)", url)
    assert match
    return match[1], int(match[2])


def probe_port(host: str, port: int, path: str = "/status", wait: float = 0.4) -> str:
    """Probe over a new connection. Return `ok`, `refused`, `silent`, `unreachable` (SYN dropped) or `closed`."""
    try:
        connection = socket.create_connection((host, port), timeout=wait)
    except ConnectionRefusedError:
        return "refused"
    except TimeoutError:
        return "unreachable"
    with connection:
        connection.settimeout(wait)
        try:
            connection.sendall(f"GET {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n".encode())
            data = connection.recv(64)
        except TimeoutError:
            return "silent"
        except ConnectionError:
            return "closed"
        return "ok" if data.startswith(b"HTTP/1.1 200") else "closed" if not data else data[:20].decode()


def create_client(**options: Any) -> httpx.Client:
    """Create an HTTP client that ignores proxy environment variables."""
    return httpx.Client(**{"timeout": DEADLINE_S, "trust_env": False, "verify": False, **options})


def create_engine_client(sim: SimServer) -> httpx.Client:
    """Create an HTTP client for the engine's socket."""
    path = sim.addresses.docker_host.removeprefix("unix://")
    return create_client(transport=httpx.HTTPTransport(uds=path, verify=False), base_url="http://docker/v1.41")


def read_samples() -> dict[str, tuple[int, str, str]]:
    """Return recorded PD responses as `GET path` -> (status, content type, body). Long bodies are truncated."""
    found = {}
    for part in re.split(r"^=== ", SAMPLES_FILE.read_text(encoding="utf-8"), flags=re.MULTILINE)[1:]:
        head, _, rest = part.partition("\n")
        body, _, tail = rest.rpartition("\n--> ")
        match = re.match(r"(\d+) (.*?) ?(\d+)B", tail)
        found[head.strip()] = (int(match[1]), match[2], body.rstrip("\n")) if match else (200, "", rest.rstrip("\n"))
    return found
