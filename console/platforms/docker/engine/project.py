"""Finds the containers of a cluster and assigns their component names.

A cluster is a Compose project. Containers without Compose labels (from `docker run`) that run PD, TiKV or go-ycsb form
one additional cluster. A component is named after its service. A service scaled to three containers becomes `tikv-1`,
`tikv-2` and `tikv-3`, and a service on several hosts becomes `a/tikv` and `b/tikv`.
"""

from __future__ import annotations

import asyncio
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct, field

from console.boundary.shapes import read_list, read_mapping
from console.model.component import VOTING_ROLES, Role, natural_sort_key
from console.model.platform import MEMBERS_MARK
from console.observe.instance_facts import ALLOW_LABEL, HELPER_LABEL, InstanceFacts
from console.tikv.command_line import find_program_role, read_flags, split_command
from console.tikv.names import extract_service_name, guess_role
from console.util.structs import replace

from .client import Engine
from .endpoint import format_addresses
from .errors import EngineError, shorten_id
from .facts import NUMBER_LABEL, ONE_OFF_LABEL, PROJECT_LABEL, SERVICE_LABEL, parse_container

_RECREATED_PREFIX = re.compile(r"^[0-9a-f]{12}_")  # prefix that Compose gives to a container that it is replacing
NO_COMPOSE_PROJECT = "docker-run"  # project name for containers that were not started by Compose


class ComponentMap(Struct, frozen=True):
    """Role and address mappings from the config file, which supplement the engine's data."""

    roles: Mapping[str, str] = field(default_factory=dict)  # keyed by container or service name
    # Maps addresses, as they appear in PD or the client's log, to components.
    addresses: Mapping[str, str] = field(default_factory=dict)

    def find_role(self, *names: str) -> Role | None:
        """Return the configured role of the first name that has one, or None."""
        role = next((self.roles[n] for n in names if n in self.roles), None)
        return Role(role) if role is not None else None


NO_MAP = ComponentMap()


class ComposeProject:
    """The containers of one cluster, on one or more Docker engines.

    With several engines, each is keyed by its host name. With a single engine, the host name is empty.

    If a project contains several clusters, the name includes the PD members, as in `shop:pd0,pd1,pd2`, so that a revert
    in another process uses the same PD.
    """

    def __init__(self, name: str, engines: Iterable[Engine], mapping: ComponentMap = NO_MAP) -> None:
        self.full_name = name
        self.name, _, members = name.partition(MEMBERS_MARK)
        self.mapping = mapping
        self._members = members.split(",") if members else []
        self.hidden: frozenset[str] = frozenset()  # components that belong to other clusters
        self.engines = {e.where.host: e for e in engines}
        self._containers: dict[str, list[InstanceFacts]] = {}  # the latest listing, by host
        self._names: dict[str, tuple[str, str]] = {}  # host and component name, by container ID

    @property
    def address(self) -> str:
        """The engine addresses, in the format that `find_endpoints` parses."""
        return format_addresses(e.where for e in self.engines.values())

    def adopt(self, host: str, containers: Iterable[InstanceFacts]) -> list[InstanceFacts]:
        """Record a host's current containers, and return the containers of all hosts with component names.

        Other hosts keep their last listing, so names stay stable while an engine is unreachable.
        """
        self._containers[host] = list(containers)
        named_containers = name_components((c for found in self._containers.values() for c in found), self.mapping)
        self._names.update((c.id, (c.host, c.service)) for c in named_containers)
        if self._members:
            self.hidden |= {c.service for c in named_containers if c.role is Role.PD and c.service not in self._members}
        return [c for c in named_containers if c.service not in self.hidden]

    async def may_have_several_clusters(self) -> bool:
        """Return whether the project may contain several clusters, judging only by the PD command lines."""
        listings = (list_project_containers(engine, self.name, self.mapping) for engine in self.engines.values())
        # Errors are ignored here, because the session reports unreachable engines.
        responses = await asyncio.gather(*listings, return_exceptions=True)
        rows = [r for a in responses if isinstance(a, list) for r in a if _find_role(r, self.mapping) is Role.PD]
        peers = {read_flags(split_command([r.get("Command") or ""])).get("--initial-cluster", "") for r in rows}
        return len(rows) > 1 and (len(peers) > 1 or peers.pop().count("=") < len(rows))

    async def list_containers(self, *, reachable: bool = False) -> list[InstanceFacts]:
        """Return all containers, sorted by component.

        Raises EngineError if an engine is unreachable. With `reachable`, that engine's containers are omitted instead,
        unless all engines are unreachable.
        """
        responses = await asyncio.gather(*(self._list_host(host) for host in self.engines), return_exceptions=True)
        named_containers = []
        unreachable_hosts = []
        for host, response in zip(self.engines, responses, strict=True):
            if isinstance(response, EngineError):
                unreachable_hosts.append((host, response))
            elif isinstance(response, BaseException):
                raise response
            else:
                named_containers = self.adopt(host, response)
        if unreachable_hosts and (len(unreachable_hosts) == len(self.engines) or not reachable):
            raise unreachable_hosts[0][1]
        return [c for c in named_containers if c.host not in dict(unreachable_hosts)]

    async def _list_host(self, host: str) -> list[InstanceFacts]:
        engine = self.engines[host]
        rows = await list_project_containers(engine, self.name, self.mapping)
        results = await asyncio.gather(*(inspect_container(engine, str(r["Id"])) for r in rows))
        return [c for c in results if c is not None]  # skip containers removed since the listing

    async def inspect_container(self, container: str, engine: Engine | None = None) -> InstanceFacts | None:
        """Return a container's current state with its component name, or None if it does not exist."""
        facts = await inspect_container(engine or self.find_engine(container), container)
        return None if facts is None else replace(facts, service=self._names.get(facts.id, ("", facts.service))[1])

    def has_listed(self, container: str) -> bool:
        """Return whether an engine has listed the container."""
        return container in self._names

    def find_engine(self, container: str) -> Engine:
        """Return the engine of a container. Raises EngineError if there are several and none has listed it."""
        if len(self.engines) == 1:
            return next(iter(self.engines.values()))
        if container not in self._names:
            raise EngineError(f"container {shorten_id(container)} not found on any engine")
        return self.engines[self._names[container][0]]

    async def inspect(self, container: str) -> dict[str, Any]:
        """Return a container's full inspect response."""
        return await self.find_engine(container).inspect(container)

    async def close(self) -> None:
        """Close the connections to all engines."""
        await asyncio.gather(*(e.close() for e in self.engines.values()))


async def inspect_container(engine: Engine, container: str) -> InstanceFacts | None:
    """Return a container's current state, or None if it does not exist. Raises EngineError."""
    try:
        return parse_container(await engine.inspect(container, urgent=True), engine.where)
    except EngineError as error:
        if error.missing:
            return None
        raise


async def list_project_containers(engine: Engine, project: str, mapping: ComponentMap = NO_MAP) -> list[dict[str, Any]]:
    """Return the engine's list entries for the project, excluding helpers and `compose run` containers.

    Raises EngineError.
    """
    if project != NO_COMPOSE_PROJECT:
        rows = await engine.list_containers({PROJECT_LABEL: project, SERVICE_LABEL: None})
    else:
        listed = await engine.list_containers()
        rows = [r for r in listed if PROJECT_LABEL not in _read_labels(r) and _find_role(r, mapping) is not Role.OTHER]
    return [
        r
        for r in rows
        if HELPER_LABEL not in _read_labels(r) and str(_read_labels(r).get(ONE_OFF_LABEL)).lower() != "true"
    ]


async def find_projects(engine: Engine, mapping: ComponentMap = NO_MAP) -> dict[str, bool]:
    """Return the projects on an engine that have PD or TiKV containers, and whether each allows faults.

    A project allows faults if any of those containers has the allow label. Raises EngineError.
    """
    is_allowed_by_project: dict[str, bool] = {}
    for row in await engine.list_containers():
        labels = _read_labels(row)
        if HELPER_LABEL in labels or row.get("State") == "removing" or _find_role(row, mapping) not in VOTING_ROLES:
            continue
        name = str(labels.get(PROJECT_LABEL) or NO_COMPOSE_PROJECT)
        is_allowed_by_project[name] = (
            is_allowed_by_project.get(name, False) or str(labels.get(ALLOW_LABEL, "")).lower() == "true"
        )
    return is_allowed_by_project


def name_components(containers: Iterable[InstanceFacts], mapping: ComponentMap = NO_MAP) -> list[InstanceFacts]:
    """Assign unique component names, apply the configured roles and addresses, and sort the containers."""
    current = _drop_replaced(containers)
    services = Counter(b.service for b in current)
    named_containers = [
        b if services[b.service] == 1 else replace(b, service=_choose_name(b, current)) for b in current
    ]
    return sorted((_apply_map(b, mapping) for b in named_containers), key=lambda b: natural_sort_key(b.service))


def _drop_replaced(containers: Iterable[InstanceFacts]) -> list[InstanceFacts]:
    """Return one container per name.

    While Compose recreates a container, a second one exists with a name prefix. Prefer the running one, then the most
    recently started.
    """
    newest: dict[tuple[str, str], InstanceFacts] = {}
    for container in containers:
        name = container.host, _RECREATED_PREFIX.sub("", container.name)
        other_container = newest.get(name)
        if other_container is None or (container.running, container.started_at) > (
            other_container.running,
            other_container.started_at,
        ):
            newest[name] = container
    return list(newest.values())


def _choose_name(container: InstanceFacts, containers: Sequence[InstanceFacts]) -> str:
    """Return a unique name for a container of a scaled service, based on its Compose number or container name."""
    siblings = [b for b in containers if b.service == container.service]
    if len({b.host for b in siblings}) > 1:
        host_siblings = [b for b in siblings if b.host == container.host]
        return (
            f"{container.host}/"
            f"{_choose_name(container, host_siblings) if len(host_siblings) > 1 else container.service}"
        )
    for name in (_build_numbered_name, lambda b: extract_service_name(b.name)):
        names = [name(b) for b in siblings]
        if len(set(names)) == len(names) and "" not in names:
            return name(container)
    return container.name


def _build_numbered_name(container: InstanceFacts) -> str:
    number = container.labels.get(NUMBER_LABEL, "")
    return f"{container.service}-{number}" if number else ""


def _apply_map(container: InstanceFacts, mapping: ComponentMap) -> InstanceFacts:
    role = mapping.find_role(container.service, container.name) or container.role
    addresses = [
        address for address, component in mapping.addresses.items() if component in (container.service, container.name)
    ]
    return replace(
        container, role=role, addresses=tuple(dict.fromkeys((*container.addresses, container.service, *addresses)))
    )


def _find_role(row: Mapping[str, Any], mapping: ComponentMap) -> Role:
    """Infer the role from a container list entry, which has fewer fields than an inspect response."""
    names = [str(n).lstrip("/") for n in read_list(row.get("Names"))]
    service = str(_read_labels(row).get(SERVICE_LABEL) or (extract_service_name(names[0]) if names else ""))
    role = mapping.find_role(service, *names) or guess_role(service)
    return (
        role
        if role is not Role.OTHER
        else find_program_role(str(row.get("Image", "")), split_command([row.get("Command") or ""]))
    )


def _read_labels(row: Mapping[str, Any]) -> Mapping[str, Any]:
    return read_mapping(row.get("Labels"))
