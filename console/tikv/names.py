"""Names and roles of components: `tikv0` from the container `operator-tikv-tikv0-1`, and its role."""

from __future__ import annotations

import re

from console.model.cluster import Cluster
from console.model.component import ROLE_BY_FAMILY, Role

_SEPARATOR = re.compile(r"[-_]")
_NUMBERED_SERVICE = re.compile(rf"^({'|'.join(ROLE_BY_FAMILY)})\d+$")
_FAMILY_SERVICE = re.compile(rf"^({'|'.join(ROLE_BY_FAMILY)})[-_]?\d*$")
_LOAD_SERVICE = re.compile(r"^(go)?ycsb\d*$")


def extract_service_name(container: str) -> str:
    """Return the service name in a container name: its last part that is one.

    `operator-tikv-tikv0-1`, `tikvlab_tikv0_1` and `tikv0` all give `tikv0`. The project part `tikv` alone never counts,
    because the names of members have a number. A name without such a part is returned without its leading slash.
    """
    name = container.lstrip("/")
    parts = _SEPARATOR.split(name)
    for part in reversed(parts):
        if _NUMBERED_SERVICE.match(part) or _LOAD_SERVICE.match(part):
            return part
    # pd-0 and tikv_1: the name of a family followed by a number
    for family, ordinal in zip(reversed(parts[:-1]), reversed(parts[1:]), strict=True):
        if family in ROLE_BY_FAMILY and ordinal.isdecimal():
            return family + ordinal
    return name


def guess_role(service: str) -> Role:
    """Return the role that a service name suggests."""
    if _LOAD_SERVICE.match(service) or service == "go-ycsb":
        return Role.LOAD
    named = _FAMILY_SERVICE.match(service)
    return ROLE_BY_FAMILY[named[1]] if named else Role.OTHER


def find_role(cluster: Cluster, component: str) -> Role:
    """Return the role of a component: by its container, else by PD's lists, else by its name."""
    container = cluster.containers.get(component)
    if container is not None and container.role is not Role.OTHER:
        return container.role
    if component in cluster.members:
        return Role.PD
    store = cluster.stores.get(component)
    if store is not None and store.pd is not None:
        return Role.STORE
    return guess_role(component)
