"""Docker API handlers for listing, creating, inspecting and controlling containers."""

from aiohttp import web

from console.sim.physics.engine.calls import parse_signal
from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock

from . import body as bodies
from .call import ApiPart, DockerCall, Route, build_json_response
from .create import create_container, find_start_error
from .filters import filter_containers, parse_filters
from .output import OutputApi
from .views import build_inspection, build_list_entry


class ContainerApi(ApiPart):
    """Handles the non-streaming `/containers/...` endpoints."""

    def __init__(self, world: World, clock: SimClock, output: OutputApi) -> None:
        super().__init__(world, clock)
        self._output = output

    def list_routes(self) -> list[Route]:
        one = r"/containers/([^/]+)"
        return [
            ("GET", r"/containers/json", self.list_containers),
            ("POST", r"/containers/create", self.create_container),
            ("GET", one + "/json", self.inspect_container),
            ("GET", one + "/top", self.list_processes),
            ("POST", one + "/kill", self.kill),
            ("POST", one + "/stop", self.stop),
            ("POST", one + "/start", self.start),
            ("POST", one + "/restart", self.restart),
            ("POST", one + "/pause", self.pause),
            ("POST", one + "/unpause", self.unpause),
            ("POST", one + "/update", self.update),
            ("DELETE", one, self.remove),
        ]

    async def list_containers(self, call: DockerCall) -> web.Response:
        filters = parse_filters(call.wire_request.get_parameter("filters"))
        containers = filter_containers(self.world, filters, call.is_on("all"))
        limit = call.read_number("limit")
        if limit and limit > 0:
            containers = filter_containers(self.world, filters, everything=True)[: int(limit)]
        return build_json_response([build_list_entry(self.world, c) for c in containers if self.serves(c.host)])

    async def create_container(self, call: DockerCall) -> web.Response:
        container = create_container(self.world, call.wire_request.get_parameter("name"), call.wire_request.body)
        container.host = self.host
        return build_json_response({"Id": container.id, "Warnings": []}, 201)

    async def inspect_container(self, call: DockerCall) -> web.Response:
        return build_json_response(build_inspection(self.world, self.find_container(call)))

    async def list_processes(self, call: DockerCall) -> web.Response:
        container = self.find_container(call)
        if not container.alive:
            raise EngineRefusalError(409, f"Container {container.id} is not running")
        words = [*(container.entrypoint or container.image.entrypoint), *(container.command or container.image.command)]
        row = ["root", str(container.pid), str(container.pid - 20), "0", "00:00", "?", "00:00:01", " ".join(words)]
        return build_json_response(
            {"Processes": [row], "Titles": ["UID", "PID", "PPID", "C", "STIME", "TTY", "TIME", "CMD"]}
        )

    async def kill(self, call: DockerCall) -> web.Response:
        number = parse_signal(call.wire_request.get_parameter("signal"))
        return await self.answer_when_done(self.world.calls.kill(self.find_container(call), number))

    async def stop(self, call: DockerCall) -> web.Response:
        return await self.answer_when_done(self.world.calls.stop(self.find_container(call), call.read_number("t")))

    async def start(self, call: DockerCall) -> web.Response:
        container = self.find_container(call)
        if not container.alive and (reason := find_start_error(self.world, container)):
            self._record_failed_start(container, reason)
            raise reason
        return await self.answer_when_done(self.world.calls.start(container))

    async def restart(self, call: DockerCall) -> web.Response:
        return await self.answer_when_done(self.world.calls.restart(self.find_container(call), call.read_number("t")))

    async def pause(self, call: DockerCall) -> web.Response:
        return await self.answer_when_done(self.world.calls.pause(self.find_container(call)))

    async def unpause(self, call: DockerCall) -> web.Response:
        return await self.answer_when_done(self.world.calls.unpause(self.find_container(call)))

    async def update(self, call: DockerCall) -> web.Response:
        changes = bodies.read_limits(bodies.decode_object(call.wire_request.body), "UpdateConfig")
        await self.clock.wait_for(self.world.calls.update(self.find_container(call), changes))
        return build_json_response({"Warnings": None})

    async def remove(self, call: DockerCall) -> web.Response:
        return await self.answer_when_done(self.world.calls.remove(self.find_container(call), call.is_on("force")))

    def _record_failed_start(self, container: SimContainer, reason: EngineRefusalError) -> None:
        """Record a failed start, close any attached streams and apply auto-removal."""
        container.exit_code = 127 if reason.status == 400 else 128
        container.error = reason.message
        self._output.end_attached(container)
        if container.auto_remove:
            self.world.engine.remove_container(container)
