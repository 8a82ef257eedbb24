"""Docker API handlers for networks, images and volumes."""

from aiohttp import web

from console.sim.physics.engine.containers import Network
from console.sim.physics.engine.engine import EngineRefusalError

from . import body as bodies
from .call import ApiPart, DockerCall, Route, build_json_response
from .filters import Filters, has_labels, parse_filters
from .views import build_image, build_image_entry, build_network, build_volume


class NetworkApi(ApiPart):
    """Handles `/networks`, `/images` and `/volumes`."""

    def list_routes(self) -> list[Route]:
        return [
            ("GET", r"/networks", self.list_networks),
            ("GET", r"/networks/([^/]+)", self.inspect_network),
            ("POST", r"/networks/([^/]+)/connect", self.connect),
            ("POST", r"/networks/([^/]+)/disconnect", self.disconnect),
            ("GET", r"/images/json", self.list_images),
            ("POST", r"/images/create", self.refuse_pull),
            ("GET", r"/images/(.+)/json", self.inspect_image),
            ("GET", r"/volumes", self.list_volumes),
        ]

    async def list_networks(self, call: DockerCall) -> web.Response:
        filters = parse_filters(call.wire_request.get_parameter("filters"))
        networks = [network for network in self.world.engine.networks.values() if _is_network_match(network, filters)]
        return build_json_response([build_network(self.world, network, detailed=False) for network in networks])

    async def inspect_network(self, call: DockerCall) -> web.Response:
        network = self.world.engine.find_network(call.path_parts[0])
        return build_json_response(build_network(self.world, network, detailed=True))

    async def connect(self, call: DockerCall) -> web.Response:
        body = bodies.decode_object(call.wire_request.body)
        network = self.world.engine.find_network(call.path_parts[0])
        container = self.world.engine.find_container(bodies.read_text(body, "Container", "NetworkConnect"))
        settings = bodies.read_object(body, "EndpointConfig", "NetworkConnect")
        aliases = bodies.read_strings(settings, "Aliases", "EndpointSettings")
        ipam = bodies.read_object(settings, "IPAMConfig", "EndpointSettings")
        address = bodies.read_text(ipam, "IPv4Address", "EndpointIPAMConfig")
        return await self.answer_when_done(self.world.network_calls.connect(network, container, aliases, address), 200)

    async def disconnect(self, call: DockerCall) -> web.Response:
        body = bodies.decode_object(call.wire_request.body)
        network = self.world.engine.find_network(call.path_parts[0])
        container = self.world.engine.find_container(bodies.read_text(body, "Container", "NetworkDisconnect"))
        return await self.answer_when_done(self.world.network_calls.disconnect(network, container), 200)

    async def list_images(self, _call: DockerCall) -> web.Response:
        images = self.world.engine.images.values()
        return build_json_response([build_image_entry(self.world, image) for image in images])

    async def inspect_image(self, call: DockerCall) -> web.Response:
        try:
            return build_json_response(build_image(self.world, self.world.engine.find_image(call.path_parts[0])))
        except EngineRefusalError as error:
            raise EngineRefusalError(404, f"no such image: {call.path_parts[0]}: {error.message}") from None

    async def refuse_pull(self, call: DockerCall) -> web.Response:
        """Reject `POST /images/create`, because the simulator has no registry."""
        host = "registry-1.docker.io"
        raise EngineRefusalError(
            500,
            f'Get "https://{host}/v2/": dial tcp: lookup {host}: no such host '
            f"({call.wire_request.get_parameter('fromImage')})",
        )

    async def list_volumes(self, _call: DockerCall) -> web.Response:
        """Handle `GET /volumes`, which lists the volumes that containers mount."""
        names: set[str] = set()
        for container in self.world.engine.containers.values():
            names.update(container.volumes.values())
        volumes = [build_volume(self.world, name) for name in sorted(names)]
        return build_json_response({"Volumes": volumes, "Warnings": None})


def _is_network_match(network: Network, filters: Filters) -> bool:
    names = filters.get("name")
    if names and not any(name in network.name for name in names):
        return False
    id_prefixes = filters.get("id")
    if id_prefixes and not any(network.id.startswith(prefix) for prefix in id_prefixes):
        return False
    drivers = filters.get("driver")
    if drivers and network.driver not in drivers:
        return False
    return has_labels(network.labels, filters.get("label", []))
