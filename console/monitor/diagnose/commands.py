"""Builds the copyable commands in a diagnosis by filling in the cluster's names and IDs."""

import math
import re
import shlex
from collections.abc import Iterator, Mapping

from msgspec import Struct

from console.model.cluster import Cluster
from console.model.platform import DEFAULT_PLATFORM, load_traits
from console.model.servers.pd_endpoint import PdEndpoint
from console.model.servers.state import Instance
from console.tikv.pd_curl import format_pd_curl

from .signatures import PD_METHODS, Signature

MIN_ADVISED_MEMORY_GIB = 2
_NAME_ON_HOST = re.compile(r"([\w.-]+)/([\w.-]+)", re.ASCII)


class KnownComponent(Struct, frozen=True):
    """The identifiers that commands use for a component. Unknown fields are empty.

    `container` may have a `host/` prefix.
    """

    name: str
    container: str
    platform: str = DEFAULT_PLATFORM
    store_id: str = ""
    network: str = ""
    namespace: str = ""
    static_ip: str = ""
    memory_limit_bytes: int = 0
    pd_endpoint: PdEndpoint = PdEndpoint()


def find_component(name: str, cluster: Cluster) -> KnownComponent:
    """Look up a component's identifiers.

    The network name is taken from any instance with the same role and host, because the component itself may have been
    disconnected from its network.
    """
    own_instance = cluster.instances.get(name)
    store = cluster.stores.get(name)
    store_id = str(store.pd.id) if store and store.pd else ""
    first_instance = next(iter(cluster.instances.values()), None)
    return KnownComponent(
        name=name,
        container=own_instance.name if own_instance else name,
        platform=cluster.platform,
        store_id=store_id,
        network=_find_network(own_instance, cluster),
        namespace=first_instance.namespace if first_instance else "",
        static_ip=_find_static_ip(own_instance, cluster),
        memory_limit_bytes=own_instance.limits.get("Memory", 0) if own_instance else 0,
        pd_endpoint=cluster.pd_endpoint,
    )


def _find_network(instance: Instance | None, cluster: Cluster) -> str:
    """Return the first network of any instance with the same role and host, or an empty string."""
    if instance is None:
        return ""
    for peer in cluster.instances.values():
        if peer.role == instance.role and peer.host == instance.host and peer.networks:
            return peer.networks[0]
    return ""


def _find_static_ip(instance: Instance | None, cluster: Cluster) -> str:
    """Return the address that an instance must get back when it is reconnected, or an empty string.

    A server may advertise its host's address instead of its own. Those that are still connected show which it is.
    """
    advertise_own_ips = any(peer.advertised_ip in peer.addresses for peer in cluster.instances.values())
    return instance.advertised_ip if instance is not None and advertise_own_ips else ""


def fill_commands(signature: Signature, component: KnownComponent) -> Iterator[str]:
    """Yield a signature's commands for one component, skipping any that need an unknown value.

    Values are shell-quoted, because names can contain any character.
    """
    match = _NAME_ON_HOST.fullmatch(component.container)
    host, instance = match.groups() if match else ("", component.container)
    values = {"c": component.name, "container": instance, "store_id": component.store_id, "network": component.network}
    values["memory"] = f"{max(MIN_ADVISED_MEMORY_GIB, math.ceil(2 * component.memory_limit_bytes / 2**30))}g"
    values["ip"] = component.static_ip
    ip_option = " --ip {ip}" if component.static_ip else ""
    # `{place}` stands for a suffix that says where to run the command. It is omitted if the location is unknown.
    location = {"host": host, "namespace": component.namespace}
    place = _fill_template(load_traits(component.platform).place, location) or ""
    for command in signature.commands:
        line = _fill_template(command.replace("{place}", "").replace("{ip_option}", ip_option), values)
        if not line:
            continue
        if command.startswith(PD_METHODS):
            line = _format_request(line, component.pd_endpoint)
        elif "{place}" in command:
            line += place
        yield line


def _format_request(request: str, endpoint: PdEndpoint) -> str:
    """Convert `METHOD PATH [KEY=VALUE ...]` to a curl command. The pairs become its JSON body."""
    method, path, *pairs = request.split()
    fields = (pair.split("=", 1) for pair in pairs)
    body = {key: int(value) if value.isdecimal() else value for key, value in fields}
    return format_pd_curl(endpoint, method, path, body or None)


def _fill_template(template: str, values: Mapping[str, str]) -> str | None:
    """Fill in shell-quoted values, or return None if the template needs one that is empty."""
    for name, value in values.items():
        if not value and "{" + name + "}" in template:
            return None
    return template.format(**{name: shlex.quote(value) for name, value in values.items()})
