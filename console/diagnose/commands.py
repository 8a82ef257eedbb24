"""The commands that a diagnosis offers for copying, with the names and ids of the cluster filled in."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass

from console.model.cluster import Cluster, runs_in_pods

from .signatures import Signature

_NAME_ON_HOST = re.compile(r"([\w.-]+)/([\w.-]+)", re.ASCII)
# The beginning of a command for Docker -> the command with the same purpose on Kubernetes, where pods have their
# container's name. Other commands for Docker have none.
_KUBECTL_BY_DOCKER = {
    "docker logs": "kubectl logs",
    "docker start": "kubectl describe pod",  # a pod starts by itself, unless something keeps it from that
    "docker stats --no-stream": "kubectl top pod",
}


@dataclass(frozen=True, slots=True)
class KnownComponent:
    """A component as commands name it; an empty field is not known. `container` may begin with its host."""

    name: str
    container: str
    is_pod: bool = False
    store_id: str = ""
    network: str = ""
    namespace: str = ""


def find_component(name: str, cluster: Cluster) -> KnownComponent:
    """Return the names of a component. Its network is that of its peers, as it may have lost its own."""
    own, store = cluster.containers.get(name), cluster.stores.get(name)
    peers = (c for c in cluster.containers.values() if own and (c.role, c.host) == (own.role, own.host))
    store_id, network = (
        str(store.pd.id) if store and store.pd else "",
        next((c.networks[0] for c in peers if c.networks), ""),
    )
    namespace = next((c.namespace for c in cluster.containers.values()), "")
    return KnownComponent(name, own.name if own else name, runs_in_pods(cluster), store_id, network, namespace)


def fill_commands(signature: Signature, known: KnownComponent) -> Iterator[str]:
    """Yield the commands of a signature for one component, without those that have a blank which is not known.

    Names are quoted, since they may contain any character.
    """
    qualified = _NAME_ON_HOST.fullmatch(known.container)
    host, container = qualified.groups() if qualified else ("", known.container)
    blanks = {"c": known.name, "container": container, "store_id": known.store_id, "network": known.network}
    for command in signature.commands:
        line = _translate_for_pod(command) if known.is_pod else command
        if line and all(value or f"{{{blank}}}" not in line for blank, value in blanks.items()):
            where = f"  # on {host}" if host and "{container}" in line and not known.is_pod else ""
            if known.namespace and line.startswith("kubectl "):
                where = f" -n {shlex.quote(known.namespace)}"
            yield line.format(**{blank: shlex.quote(value) for blank, value in blanks.items()}) + where


def _translate_for_pod(command: str) -> str:
    known = (kubectl + command.removeprefix(d) for d, kubectl in _KUBECTL_BY_DOCKER.items() if command.startswith(d))
    return next(known, "" if command.startswith("docker") else command)
