"""Implements `GET /events`, which streams one JSON object per line."""

import asyncio
import json
from collections.abc import Callable
from typing import Any

from aiohttp import web

from console.sim.physics.engine.engine import EngineRefusalError, SimEngineEvent
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock

from .filters import Filters, is_event_match
from .stream import Pipe, write_pipe


def build_event(event: SimEngineEvent) -> dict[str, Any]:
    """Build an event object in Docker's key order. Container events include the legacy `status`, `id` and `from`."""
    legacy_fields = {}
    if event.kind == "container":
        legacy_fields = {"status": event.action, "id": event.actor, "from": event.attributes.get("image", "")}
    return {
        **legacy_fields,
        "Type": event.kind,
        "Action": event.action,
        "Actor": {"ID": event.actor, "Attributes": dict(event.attributes)},
        "scope": "local",
        "time": event.at_ns // 1_000_000_000,
        "timeNano": event.at_ns,
    }


def _format_line(event: SimEngineEvent) -> bytes:
    return json.dumps(build_event(event), separators=(",", ":")).encode() + b"\n"


def parse_timestamp_ns(text: str) -> int | None:
    """Parse Unix seconds such as `1700000000.5` into nanoseconds, or return None for an empty string.

    Raises `EngineRefusalError` (500) if the value is invalid.
    """
    if not text:
        return None
    whole, _, fraction = text.partition(".")
    is_whole_valid = whole.lstrip("-").isdecimal()
    is_fraction_valid = not fraction or fraction.isdecimal()
    if not is_whole_valid or not is_fraction_valid:
        raise EngineRefusalError(500, f'strconv.ParseInt: parsing "{whole}": invalid syntax')
    nanoseconds = int(fraction[:9].ljust(9, "0"))
    return int(whole) * 1_000_000_000 + nanoseconds


async def stream_events(
    world: World,
    clock: SimClock,
    response: web.StreamResponse,
    since: int | None,
    until: int | None,
    filters: Filters,
    serves: Callable[[str], bool],
) -> None:
    """Stream past events from `since`, then live events until `until`.

    Both times are in Unix nanoseconds. If `until` is None, the stream never ends.

    Args:
        serves: Returns whether this engine manages the containers on a given host.
    """
    pipe = Pipe()

    def queue_event(event: SimEngineEvent) -> None:
        is_in_range = until is None or event.at_ns <= until
        if serves(event.host) and is_event_match(event, filters) and is_in_range:
            pipe.put(_format_line(event))

    if since is not None:
        for event in world.engine.bus.list_past_events():
            if event.at_ns >= since:
                queue_event(event)
    world.engine.bus.listeners.append(queue_event)

    deadline_task = None
    if until is not None:
        deadline_task = asyncio.ensure_future(_end_pipe_at(world, clock, pipe, until))
    try:
        await write_pipe(pipe, response)
    finally:
        world.engine.bus.listeners.remove(queue_event)
        if deadline_task:
            deadline_task.cancel()


async def _end_pipe_at(world: World, clock: SimClock, pipe: Pipe, until: int) -> None:
    await clock.sleep(max(0.0, (until - world.kernel.get_wall_time_ns()) / 1e9))
    pipe.end()
