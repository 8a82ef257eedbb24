"""Docker API handlers for `exec`."""

import asyncio

from aiohttp import web

from console.sim.physics.engine.engine import EngineRefusalError

from . import body as bodies
from .call import ApiPart, DockerCall, Route, build_empty_response, build_json_response
from .stream import RawStream, build_frame, wait_until_ended

# Clients that buffer the response headers lose output that arrives in the same packet. A real engine is never that
# fast, so wait briefly in real time.
UPGRADE_DELAY_S = 0.03


class ExecApi(ApiPart):
    """Handles `/containers/x/exec` and `/exec/...`."""

    def list_routes(self) -> list[Route]:
        return [
            ("POST", r"/containers/([^/]+)/exec", self.create_exec),
            ("POST", r"/exec/([^/]+)/start", self.start_exec),
            ("POST", r"/exec/([^/]+)/resize", self.accept_resize),
            ("GET", r"/exec/([^/]+)/json", self.inspect_exec),
        ]

    async def accept_resize(self, _call: DockerCall) -> web.Response:
        """Accept and ignore a resize request, because there is no terminal."""
        return build_empty_response(200)

    async def create_exec(self, call: DockerCall) -> web.Response:
        container = self.find_container(call)
        body = bodies.decode_object(call.wire_request.body)
        struct = "ExecConfig"
        execution = self.world.execs.create(
            container,
            bodies.read_strings(body, "Cmd", struct),
            bodies.read_flag(body, "AttachStdout", struct),
            bodies.read_flag(body, "AttachStderr", struct),
            bodies.read_flag(body, "Tty", struct),
        )
        return build_json_response({"Id": execution.id}, 201)

    async def start_exec(self, call: DockerCall) -> web.StreamResponse:
        """Handle `POST /exec/x/start`. Unless detached, stream the raw output until the program exits."""
        instance = self.world.execs.find_exec(call.path_parts[0])
        upgrade = "upgrade" in call.request.headers.get("Connection", "").lower()
        body = bodies.decode_object(call.wire_request.body) if call.wire_request.body.strip() else {}
        if bodies.read_flag(body, "Detach", "ExecStartCheck") and not upgrade:
            self.world.execs.start(instance, lambda _stream, _text: None)
            self.clock.wake()
            return build_empty_response(200)
        outputs: list[RawStream] = []

        def write(stream: int, text: str) -> None:
            data = text.encode() if instance.tty else build_frame(stream, text.encode())
            outputs[0].write(data)

        output = RawStream(call.request)
        ended_event = asyncio.Event()
        outputs.append(output)
        await asyncio.sleep(UPGRADE_DELAY_S)
        try:
            op = self.world.execs.start(instance, write)
        except EngineRefusalError as error:  # the stream is already open, so the engine writes its error into it
            output.write(build_frame(1, f"{error.message}\r\n".encode()))
            output.close()
            return web.StreamResponse()
        op.on_done(ended_event.set)
        self.clock.wake()
        await wait_until_ended(ended_event, output)
        output.close()
        return web.StreamResponse()

    async def inspect_exec(self, call: DockerCall) -> web.Response:
        instance = self.world.execs.find_exec(call.path_parts[0])
        return build_json_response(
            {
                "ID": instance.id,
                "Running": instance.running,
                "ExitCode": instance.code,
                "ProcessConfig": {
                    "tty": instance.tty,
                    "entrypoint": instance.argv[0],
                    "arguments": list(instance.argv[1:]),
                    "privileged": False,
                },
                "OpenStdin": False,
                "OpenStderr": instance.stderr,
                "OpenStdout": instance.stdout,
                "CanRemove": False,
                "ContainerID": instance.container.id,
                "DetachKeys": "",
                "Pid": instance.pid,
            }
        )
