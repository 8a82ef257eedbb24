"""Builds the copyable commands in a diagnosis by filling in the cluster's names and IDs."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping

from msgspec import Struct

from console.model.cluster import Cluster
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
    """Look up a component's identifiers. The network comes from its peers, because it may be disconnected."""
    own_instance = cluster.instances.get(name)
    store = cluster.stores.get(name)
    peers = (
        c
        for c in cluster.instances.values()
        if own_instance and (c.role, c.host) == (own_instance.role, own_instance.host)
    )
    store_id = str(store.pd.id) if store and store.pd else ""
    network = next((c.networks[0] for c in peers if c.networks), "")
    namespace = next((c.namespace for c in cluster.instances.values()), "")
    return KnownComponent(
        name=name,
        container=own_instance.name if own_instance else name,
        platform=cluster.platform,
        store_id=store_id,
        network=network,
        namespace=namespace,
    )


def fill_commands(signature: Signature, component: KnownComponent) -> Iterator[str]:
    """Yield a signature's commands for one component, skipping any that need an unknown value.

    Values are shell-quoted, because names can contain any character.
    """
    match = _NAME_ON_HOST.fullmatch(component.container)
    host, instance = match.groups() if match else ("", component.container)
    blanks = {"c": component.name, "container": instance, "store_id": component.store_id, "network": component.network}
    places = {"host": host, "namespace": component.namespace}
    place = _fill_blanks(load_traits(component.platform).place, places) or ""
    for command in signature.commands:
        if line := _fill_blanks(command.replace("{place}", ""), blanks):
            yield line + (place if "{place}" in command else "")


def _fill_blanks(text: str, blanks: Mapping[str, str]) -> str | None:
    if any(not value and f"{{{blank}}}" in text for blank, value in blanks.items()):
        return None
    return text.format(**{blank: shlex.quote(value) for blank, value in blanks.items()})
