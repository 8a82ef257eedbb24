"""Builds the copyable commands in a diagnosis by filling in the cluster's names and IDs."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping

from msgspec import Struct

from console.model.cluster import Cluster, Instance
from console.model.platform import DEFAULT_PLATFORM, load_traits

from .signatures import Signature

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
    )


def _find_network(instance: Instance | None, cluster: Cluster) -> str:
    """Return the first network of any instance with the same role and host, or an empty string."""
    if instance is None:
        return ""
    for peer in cluster.instances.values():
        if peer.role == instance.role and peer.host == instance.host and peer.networks:
            return peer.networks[0]
    return ""


def fill_commands(signature: Signature, component: KnownComponent) -> Iterator[str]:
    """Yield a signature's commands for one component, skipping any that need an unknown value.

    Values are shell-quoted, because names can contain any character.
    """
    match = _NAME_ON_HOST.fullmatch(component.container)
    host, instance = match.groups() if match else ("", component.container)
    values = {"c": component.name, "container": instance, "store_id": component.store_id, "network": component.network}
    # `{place}` stands for a suffix that says where to run the command. It is omitted if the location is unknown.
    location = {"host": host, "namespace": component.namespace}
    place = _fill_template(load_traits(component.platform).place, location) or ""
    for command in signature.commands:
        line = _fill_template(command.replace("{place}", ""), values)
        if not line:
            continue
        if "{place}" in command:
            line += place
        yield line


def _fill_template(template: str, values: Mapping[str, str]) -> str | None:
    """Fill in shell-quoted values, or return None if the template needs one that is empty."""
    for name, value in values.items():
        if not value and "{" + name + "}" in template:
            return None
    return template.format(**{name: shlex.quote(value) for name, value in values.items()})
