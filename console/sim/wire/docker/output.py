"""Docker API handlers for container logs, stats, exit codes and attached streams."""

import asyncio
import json
from typing import Any

from aiohttp import web

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.event_queue import SimOperation
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock

from .call import ENGINE_HEADERS, ApiPart, DockerCall, Route, build_empty_response, build_json_response
from .logs import parse_log_query, stream_logs
from .stats import build_stats
from .stream import RawStream, build_frame, wait_until_ended


class OutputApi(ApiPart):
    """Handles the logs, stats, wait and attach endpoints."""

    def __init__(self, world: World, clock: SimClock) -> None:
        super().__init__(world, clock)
        self._attach_events: dict[str, list[asyncio.Event]] = {}

    def list_routes(self) -> list[Route]:
        one = r"/containers/([^/]+)"
        return [
            ("GET", one + "/logs", self.send_logs),
            ("GET", one + "/stats", self.send_stats),
            ("POST", one + "/wait", self.wait_for_exit),
            ("POST", one + "/attach", self.attach_output),
            ("POST", one + "/resize", self.accept_resize),
        ]

    def end_attached(self, container: SimContainer) -> None:
        """Close the streams attached to a container that failed to start."""
        for end in self._attach_events.pop(container.id, []):
            end.set()

    async def accept_resize(self, _call: DockerCall) -> web.Response:
        """Accept and ignore a resize request, because there is no terminal."""
        return build_empty_response(200)

    async def send_logs(self, call: DockerCall) -> web.StreamResponse:
        container = self.find_container(call)
        query = parse_log_query(call.wire_request)
        response = web.StreamResponse(headers=ENGINE_HEADERS)
        await response.prepare(call.request)
        await stream_logs(self.world, container, query, response)
        return response

    async def send_stats(self, call: DockerCall) -> web.StreamResponse:
        """Handle `GET /containers/x/stats`: stream one sample per second, or return a single sample."""
        container = self.find_container(call)
        self.world.update_counters()
        if not call.is_on("stream", default=True):
            before = None
            if container.alive and not call.is_on("one-shot"):
                before = build_stats(self.world, container, None)
                await self.clock.sleep(1.0)
                self.clock.sync()
                self.world.update_counters()
            return build_json_response(build_stats(self.world, container, before))
        response = web.StreamResponse(headers={**ENGINE_HEADERS, "Content-Type": "application/json"})
        await response.prepare(call.request)
        before = None
        while container.id in self.world.engine.containers:
            sample = build_stats(self.world, container, before)
            async with asyncio.timeout(20):
                await response.write(json.dumps(sample, separators=(",", ":")).encode() + b"\n")
            before = sample
            await self.clock.sleep(1.0)
            self.clock.sync()
            self.world.update_counters()
        return response

    async def wait_for_exit(self, call: DockerCall) -> web.StreamResponse:
        """Handle `POST /containers/x/wait`: send the headers immediately, and the exit code on exit."""
        container = self.find_container(call)
        condition = call.wire_request.get_parameter("condition")
        op = self.world.engine.watch_exit(container)
        waits_for_later_exit = condition == "next-exit" and op.done
        waits_for_removal = condition == "removed"
        if waits_for_later_exit or waits_for_removal:
            op = SimOperation()
            self._finish_on_exit(container, op, removed=waits_for_removal)
        response = web.StreamResponse(headers={**ENGINE_HEADERS, "Content-Type": "application/json"})
        await response.prepare(call.request)
        try:
            code = await self.clock.wait_for(op)
        finally:
            self.world.engine.stop_watching_exit(container, op)
        await response.write(json.dumps({"Error": None, "StatusCode": code}, separators=(",", ":")).encode() + b"\n")
        return response

    def _finish_on_exit(self, container: SimContainer, op: SimOperation, removed: bool) -> None:
        """Complete `op` when the container next exits or, if `removed` is set, when it is removed."""
        bus = self.world.engine.bus
        action = "destroy" if removed else "die"

        def check_event(event: Any) -> None:
            if event.actor == container.id and event.action == action:
                bus.listeners.remove(check_event)
                op.finish(container.exit_code)

        bus.listeners.append(check_event)

    async def attach_output(self, call: DockerCall) -> web.StreamResponse:
        """Handle `POST /containers/x/attach`: stream new output until the container exits."""
        container = self.find_container(call)
        stream = RawStream(call.request)
        ended_event = asyncio.Event()
        seen_count = 0

        def write_line(line: Any) -> None:
            nonlocal seen_count
            seen_count += 1
            stream.write(build_frame(line.stream, f"{line.text}\n".encode()))

        container.log.listeners.append(write_line)
        op = SimOperation()
        self._finish_on_exit(container, op, removed=False)
        op.on_done(ended_event.set)
        self._attach_events.setdefault(container.id, []).append(ended_event)
        try:
            await wait_until_ended(ended_event, stream)
        finally:
            if ended_event in (waiters := self._attach_events.get(container.id, [])):
                waiters.remove(ended_event)
            container.log.listeners.remove(write_line)
            stream.close()
        return web.StreamResponse()
