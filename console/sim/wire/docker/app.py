"""Routes Docker Engine API requests to their handlers, checks the API version and converts errors to responses."""

import json
import re

from aiohttp import web

from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.world import World
from console.sim.wire.clock import SimClock
from console.sim.wire.http import BodyTooLongError, WireRequest, hang_up, read_request

from .call import ENGINE_HEADERS, DockerCall, Route, answer_refusal, build_json_response
from .containers import ContainerApi
from .exec import ExecApi
from .networks import NetworkApi
from .output import OutputApi
from .profile import DEFAULT_PROFILE, EngineProfile, format_version
from .system import SystemApi

_SHAPED_PATHS = re.compile(r"/containers/(json|[^/]+/json)")
_VERSIONED_PATH = re.compile(r"/v(\d+)\.(\d+)(/.*)")


class DockerApi:
    def __init__(self, world: World, clock: SimClock, profile: EngineProfile = DEFAULT_PROFILE, host: str = "") -> None:
        self._profile = profile
        self.clock = clock
        output = OutputApi(world, clock)
        parts = (
            SystemApi(world, clock),
            ContainerApi(world, clock, output),
            output,
            ExecApi(world, clock),
            NetworkApi(world, clock),
        )
        for part in parts:
            part.host = host
        routes: list[Route] = []
        for part in parts:
            routes += part.list_routes()
        self._routes = tuple((method, re.compile(path), handler) for method, path, handler in routes)

    async def handle(self, request: web.BaseRequest) -> web.StreamResponse:
        """Handle one request. Error responses use Docker's wording."""
        try:
            question = await read_request(request)
        except BodyTooLongError as error:
            return build_json_response({"message": str(error)}, 400)
        self.clock.sync()
        path = question.path
        match = _VERSIONED_PATH.fullmatch(path)
        if match:
            path = match[3]
            wrong = self._refuse_version((int(match[1]), int(match[2])))
            if wrong is not None:
                return wrong
        if self._profile.lacks(path):
            return web.Response(status=404, text="Not Found\n")
        return self._apply_profile(path, await self._dispatch_request(request, question, path))

    def _apply_profile(self, path: str, response: web.StreamResponse) -> web.StreamResponse:
        """Adapt the response to the engine version that the profile imitates."""
        if response.prepared or self._profile is DEFAULT_PROFILE:
            return response
        response.headers["Api-Version"] = format_version(self._profile.api)
        response.headers["Server"] = f"Docker/{self._profile.engine} (linux)"
        if not isinstance(response, web.Response) or not response.body or response.status != 200:
            return response
        if path == "/version":
            return build_json_response(self._profile.adapt_version(json.loads(response.body)))  # type: ignore[arg-type] # a JSON body is bytes
        if path == "/info":
            return build_json_response(self._profile.adapt_info(json.loads(response.body)))  # type: ignore[arg-type] # a JSON body is bytes
        if _SHAPED_PATHS.fullmatch(path):
            return build_json_response(self._profile.adapt_containers(json.loads(response.body)))  # type: ignore[arg-type] # a JSON body is bytes
        return response

    def _refuse_version(self, api: tuple[int, int]) -> web.Response | None:
        """Return an error response if the client's API version is unsupported, or None."""
        profile = self._profile
        asked_for = f"client version {api[0]}.{api[1]}"
        if api > profile.api:
            return build_json_response(
                {"message": f"{asked_for} is too new. Maximum supported API version is {format_version(profile.api)}"},
                400,
            )
        if api >= profile.oldest_api:
            return None
        message = f"{asked_for} is too old. Minimum supported API version is {format_version(profile.oldest_api)}, "
        message += "please upgrade your client to a newer version"
        if profile.api < (1, 44):  # older engines send this error as plain text
            return web.Response(status=400, text=message, headers=ENGINE_HEADERS)
        return build_json_response({"message": message}, 400)

    async def _dispatch_request(self, request: web.BaseRequest, question: WireRequest, path: str) -> web.StreamResponse:
        for method, pattern, handler in self._routes:
            match = pattern.fullmatch(path)
            if match and method == question.method:
                try:
                    return await handler(DockerCall(request, question, match.groups()))
                except EngineRefusalError as error:
                    return answer_refusal(error)
                except ConnectionError, TimeoutError:  # the client disconnected or stopped reading
                    return hang_up(request)
        return web.Response(status=404, body=b'{"message":"page not found"}\n', content_type="application/json")
