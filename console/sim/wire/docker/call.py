"""Shared request, response and routing helpers for the Docker API handlers."""

import json
import re
from collections.abc import Awaitable, Callable
from typing import Any

from aiohttp import web

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.http import WireRequest

ENGINE_HEADERS = {
    "Api-Version": "1.41",
    "Docker-Experimental": "false",
    "Ostype": "linux",
    "Server": "Docker/20.10.24 (linux)",
}
_MAX_QUERY_NUMBER = 86_400.0


def build_json_response(value: Any, status: int = 200) -> web.Response:
    """Build a JSON response with the trailing newline that Go's encoder adds."""
    body = json.dumps(value, separators=(",", ":"), ensure_ascii=False).encode() + b"\n"
    return web.Response(status=status, body=body, headers={**ENGINE_HEADERS, "Content-Type": "application/json"})


def build_empty_response(status: int) -> web.Response:
    return web.Response(status=status, headers=ENGINE_HEADERS)


def answer_refusal(error: EngineRefusalError) -> web.Response:
    return build_json_response({"message": error.message}, error.status)


class DockerCall:
    """A Docker API request with the values captured from its path."""

    def __init__(self, request: web.BaseRequest, question: WireRequest, part: tuple[str, ...]) -> None:
        self.request = request
        self.wire_request = question
        self.path_parts = part

    def read_number(self, name: str) -> float | None:
        """Read an integer query parameter, or return None if it is missing.

        Raises `EngineRefusalError` (500) with Go's `Atoi` message if it is invalid.
        """
        text = self.wire_request.get_parameter(name)
        if not text:
            return None
        if not re.fullmatch(r"[+-]?\d+", text):
            raise EngineRefusalError(500, f'strconv.Atoi: parsing "{text}": invalid syntax')
        return min(_MAX_QUERY_NUMBER, float(text))

    def is_on(self, name: str, default: bool = False) -> bool:
        """Read a boolean query parameter using Docker's rules."""
        text = self.wire_request.get_parameter(name).strip().lower()
        return default if name not in self.wire_request.query else text not in ("", "0", "no", "false", "none")


Handler = Callable[[DockerCall], Awaitable[web.StreamResponse]]
Route = tuple[str, str, Handler]  # (method, path pattern without the version prefix, handler)


class ApiPart:
    """Base class for a group of related Docker API handlers."""

    host = ""  # in a multi-host cluster, only this host's containers are served

    def __init__(self, world: World, clock: SimClock) -> None:
        self.world = world
        self.clock = clock

    def list_routes(self) -> list[Route]:
        return []

    def find_container(self, call: DockerCall) -> SimContainer:
        """Find the container named in the request path. Raises `EngineRefusalError` (404) if not found."""
        container = self.world.engine.find_container(call.path_parts[0])
        if not self.serves(container.host):
            raise EngineRefusalError(404, f"No such container: {call.path_parts[0]}")
        return container

    def serves(self, host: str) -> bool:
        """Return whether this engine manages the containers on `host`."""
        return self.host in ("", host)

    async def answer_when_done(self, op: SimOperation | None, status: int = 204) -> web.Response:
        """Respond with `status` once the operation completes, or with 304 if `op` is None."""
        if op is None:
            return build_empty_response(304)
        await self.clock.wait_for(op)
        return build_empty_response(status)
