"""The engine versions that the simulator can imitate, with their API versions and response differences.

Based on Docker's API version history and deprecation list, and on the Docker-compatible API of Podman 4.x. In v1.44,
the short ID moved from `Aliases` to `DNSNames`. In v1.52, the top-level address fields of `NetworkSettings` were
removed.
"""

import uuid
from collections.abc import Mapping
from typing import Any

from msgspec import Struct

_REMOVED_IN_1_52 = (
    "Bridge", "EndpointID", "Gateway", "GlobalIPv6Address", "GlobalIPv6PrefixLen", "HairpinMode", "IPAddress",
    "IPPrefixLen", "IPv6Gateway", "LinkLocalIPv6Address", "LinkLocalIPv6PrefixLen", "MacAddress",
    "SecondaryIPAddresses", "SecondaryIPv6Addresses",
)  # fmt: skip


class EngineProfile(Struct, frozen=True):
    """The API behavior of one Docker or Podman version."""

    engine: str
    api: tuple[int, int]  # maximum API version
    oldest_api: tuple[int, int]  # minimum API version
    podman: bool = False

    def adapt_version(self, response: Mapping[str, Any]) -> dict[str, Any]:
        """Adapt a `GET /version` response to this engine."""
        api = format_version(self.api)
        min_version = format_version(self.oldest_api)
        own_response = {**response, "Version": self.engine, "ApiVersion": api, "MinAPIVersion": min_version}
        if self.podman:
            own_response["Components"] = [
                {"Name": "Podman Engine", "Version": self.engine, "Details": {"APIVersion": self.engine}}
            ]
        return own_response

    def adapt_info(self, response: Mapping[str, Any]) -> dict[str, Any]:
        """Adapt a `GET /info` response to this engine. Podman returns a new ID on every call."""
        return {**response, "ID": str(uuid.uuid4())} if self.podman else dict(response)

    def lacks(self, path: str) -> bool:
        """Return whether the endpoint is unsupported. Podman cannot update a container through this API."""
        return self.podman and path.endswith("/update")

    def adapt_containers(self, response: Any) -> Any:
        """Adapt a container inspect or list response to this engine."""
        if isinstance(response, list):
            return [self.adapt_containers(x) for x in response]
        if not isinstance(response, dict) or "NetworkSettings" not in response:
            return response
        settings = dict(response["NetworkSettings"] or {})
        if self.api >= (1, 44):
            settings["Networks"] = {n: _name_endpoint(e, response) for n, e in (settings.get("Networks") or {}).items()}
        if self.api >= (1, 52):
            settings = {k: v for k, v in settings.items() if k not in _REMOVED_IN_1_52}
        shaped_response = {**response, "NetworkSettings": settings}
        if (
            self.podman
            and isinstance(shaped_response.get("State"), dict)
            and shaped_response["State"].get("Status") == "exited"
        ):
            shaped_response["State"] = {**shaped_response["State"], "Status": "stopped"}
        return shaped_response


def _name_endpoint(endpoint: Mapping[str, Any], response: Mapping[str, Any]) -> dict[str, Any]:
    short_id = str(response.get("Id", ""))[:12]
    aliases = [a for a in endpoint.get("Aliases") or () if a != short_id]
    return {**endpoint, "Aliases": aliases or None, "DNSNames": [*aliases, short_id]}


def format_version(version: tuple[int, int]) -> str:
    """Format an API version as `major.minor`."""
    return f"{version[0]}.{version[1]}"


ENGINE_PROFILES: Mapping[str, EngineProfile] = {
    "20.10": EngineProfile("20.10.24", (1, 41), (1, 12)),
    "23.0": EngineProfile("23.0.6", (1, 42), (1, 12)),
    "24.0": EngineProfile("24.0.9", (1, 43), (1, 12)),
    "25.0": EngineProfile("25.0.5", (1, 44), (1, 24)),
    "27.5": EngineProfile("27.5.1", (1, 47), (1, 24)),
    "28.5": EngineProfile("28.5.2", (1, 51), (1, 24)),
    "29.1": EngineProfile("29.1.3", (1, 52), (1, 44)),
    "podman": EngineProfile("4.3.1", (1, 41), (1, 24), podman=True),
}
DEFAULT_PROFILE = ENGINE_PROFILES["20.10"]
