"""Implements `GET /events`, which streams one JSON object per line."""

from __future__ import annotations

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
    old = {}
    if event.kind == "container":
        old = {"status": event.action, "id": event.actor, "from": event.attributes.get("image", "")}
    return {
        **old,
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
    if not whole.lstrip("-").isdecimal() or (fraction and not fraction.isdecimal()):
        raise EngineRefusalError(500, f'strconv.ParseInt: parsing "{whole}": invalid syntax')
    return int(whole) * 1_000_000_000 + int((fraction + "0" * 9)[:9])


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
        if serves(event.host) and is_event_match(event, filters) and (until is None or event.at_ns <= until):
            pipe.put(_format_line(event))

    if since is not None:
        for event in world.engine.bus.list_past_events():
            if event.at_ns >= since:
                queue_event(event)
    world.engine.bus.listeners.append(queue_event)
    ender = asyncio.ensure_future(_end_pipe_at(world, clock, pipe, until)) if until is not None else None
    try:
        await write_pipe(pipe, response)
    finally:
        world.engine.bus.listeners.remove(queue_event)
        if ender:
            ender.cancel()


async def _end_pipe_at(world: World, clock: SimClock, pipe: Pipe, until: int) -> None:
    await clock.sleep(max(0.0, (until - world.kernel.get_wall_time_ns()) / 1e9))
    pipe.end()
