"""Finds the containers of a cluster and assigns their component names.

A cluster is a Compose project. Containers without Compose labels (from `docker run`) that run PD, TiKV or go-ycsb form
one additional cluster. A component is named after its service. A service scaled to three containers becomes `tikv-1`,
`tikv-2` and `tikv-3`, and a service on several hosts becomes `a/tikv` and `b/tikv`.

`InstanceFacts.service` holds the Compose service when a container is parsed, and the component name once it has passed
through `name_components`. `ComposeProject` returns only the latter.
"""

import asyncio
import itertools
import re
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, NamedTuple

from msgspec import Struct, field

from console.model.component import VOTING_ROLES, Role, natural_sort_key
from console.model.platform import MEMBERS_MARK
from console.monitor.observe.instance_facts import ALLOW_LABEL, HELPER_LABEL, InstanceFacts
from console.tikv.command_line import find_program_role, read_flags, split_command
from console.tikv.names import extract_service_name, guess_role
from console.util.input.shapes import read_list, read_mapping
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
        for name in names:
            if name in self.roles:
                return Role(self.roles[name])
        return None


NO_MAP = ComponentMap()


class _Placement(NamedTuple):
    """The host and component name of a listed container."""

    host: str
    component: str


class ComposeProject:
    """The containers of one cluster, on one or more Docker engines.

    With several engines, each is keyed by its host name. With a single engine, the host name is empty.

    If a project contains several clusters, the name includes the PD members, as in `shop:pd0,pd1,pd2`, so that a revert
    in another process uses the same PD.

    The project is stateful. Every listing goes through `record_listing`, which stores the host and component name of
    each container. `has_listed`, `find_engine` and `inspect_container` depend on those records.
    """

    def __init__(self, name: str, engines: Iterable[Engine], mapping: ComponentMap = NO_MAP) -> None:
        self.full_name = name
        self.name, _, members = name.partition(MEMBERS_MARK)
        self.mapping = mapping
        self._members = members.split(",") if members else []
        self.hidden: frozenset[str] = frozenset()  # components that belong to other clusters
        self.engines = {e.where.host: e for e in engines}
        self._containers: dict[str, list[InstanceFacts]] = {}  # the latest listing, by host
        self._named_containers: list[InstanceFacts] = []  # those of all hosts, with their component names
        self._placements: dict[str, _Placement] = {}  # by container ID; removed containers stay listed

    @property
    def address(self) -> str:
        """The engine addresses, in the format that `find_endpoints` parses."""
        return format_addresses(e.where for e in self.engines.values())

    def record_listing(self, host: str, containers: Iterable[InstanceFacts]) -> None:
        """Record a host's current containers, and recompute the component names of all hosts.

        Other hosts keep their last listing, so names stay stable while an engine is unreachable. PD members of other
        clusters are added to `hidden`.
        """
        self._containers[host] = list(containers)
        all_containers = itertools.chain.from_iterable(self._containers.values())
        self._named_containers = name_components(all_containers, self.mapping)

        for container in self._named_containers:
            self._placements[container.id] = _Placement(container.host, container.service)
        if self._members:
            pd_members = {container.service for container in self._named_containers if container.role is Role.PD}
            self.hidden |= pd_members - set(self._members)

    def list_recorded(self) -> list[InstanceFacts]:
        """Return the last recorded containers of all hosts, sorted by component, except for the hidden ones."""
        return [container for container in self._named_containers if container.service not in self.hidden]

    async def may_have_several_clusters(self) -> bool:
        """Return whether the project may contain several clusters, judging only by the PD command lines."""
        listings = (list_project_containers(engine, self.name, self.mapping) for engine in self.engines.values())
        pd_rows = []
        for response in await asyncio.gather(*listings, return_exceptions=True):
            # Errors are ignored here, because the session reports unreachable engines.
            if isinstance(response, list):
                pd_rows += [row for row in response if _find_role(row, self.mapping) is Role.PD]
        initial_clusters = {read_flags(_read_command(row)).get("--initial-cluster", "") for row in pd_rows}

        if len(pd_rows) <= 1:
            return False
        if len(initial_clusters) > 1:
            return True
        (initial_cluster,) = initial_clusters
        member_count = initial_cluster.count("=")  # each member is listed as NAME=URL
        return member_count < len(pd_rows)

    async def list_containers(self, *, skip_unreachable: bool = False) -> list[InstanceFacts]:
        """Return all containers, sorted by component, and record each engine's listing.

        Raises EngineError if an engine is unreachable. With `skip_unreachable`, that engine's containers are omitted
        instead, unless all engines are unreachable.
        """
        responses = await asyncio.gather(*(self._list_host(host) for host in self.engines), return_exceptions=True)
        errors_by_host: dict[str, EngineError] = {}
        for host, response in zip(self.engines, responses, strict=True):
            if isinstance(response, EngineError):
                errors_by_host[host] = response
            elif isinstance(response, BaseException):
                raise response
            else:
                self.record_listing(host, response)

        errors = list(errors_by_host.values())
        may_omit_hosts = skip_unreachable and len(errors) < len(self.engines)
        if errors and not may_omit_hosts:
            raise errors[0]
        return [container for container in self.list_recorded() if container.host not in errors_by_host]

    async def _list_host(self, host: str) -> list[InstanceFacts]:
        engine = self.engines[host]
        rows = await list_project_containers(engine, self.name, self.mapping)
        results = await asyncio.gather(*(read_container_facts(engine, str(r["Id"])) for r in rows))
        return [c for c in results if c is not None]  # skip containers removed since the listing

    async def inspect_container(self, container: str, engine: Engine | None = None) -> InstanceFacts | None:
        """Return a container's current state with its component name, or None if it does not exist."""
        facts = await read_container_facts(engine or self.find_engine(container), container)
        if facts is None:
            return None
        placement = self._placements.get(facts.id)
        component = facts.service if placement is None else placement.component
        return replace(facts, service=component)

    def has_listed(self, container: str) -> bool:
        """Return whether an engine has listed the container."""
        return container in self._placements

    def find_engine(self, container: str) -> Engine:
        """Return the engine of a container. Raises EngineError if there are several and none has listed it."""
        if len(self.engines) == 1:
            return next(iter(self.engines.values()))
        if container not in self._placements:
            raise EngineError(f"container {shorten_id(container)} not found on any engine")
        return self.engines[self._placements[container].host]

    async def inspect_raw(self, container: str) -> dict[str, Any]:
        """Return a container's full inspect response."""
        return await self.find_engine(container).inspect(container)

    async def close(self) -> None:
        await asyncio.gather(*(e.close() for e in self.engines.values()))


async def read_container_facts(engine: Engine, container: str) -> InstanceFacts | None:
    """Return a container's current state with no component name, or None if it does not exist. Raises EngineError."""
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
    if project == NO_COMPOSE_PROJECT:
        rows = []
        for row in await engine.list_containers():
            if PROJECT_LABEL not in _read_labels(row) and _find_role(row, mapping) is not Role.OTHER:
                rows.append(row)
    else:
        rows = await engine.list_containers({PROJECT_LABEL: project, SERVICE_LABEL: None})
    return [row for row in rows if not _is_helper_or_one_off(row)]


def _is_helper_or_one_off(row: Mapping[str, Any]) -> bool:
    labels = _read_labels(row)
    return HELPER_LABEL in labels or str(labels.get(ONE_OFF_LABEL)).lower() == "true"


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
        has_allow_label = str(labels.get(ALLOW_LABEL, "")).lower() == "true"
        is_allowed_by_project[name] = is_allowed_by_project.get(name, False) or has_allow_label
    return is_allowed_by_project


def name_components(containers: Iterable[InstanceFacts], mapping: ComponentMap = NO_MAP) -> list[InstanceFacts]:
    """Assign unique component names, apply the configured roles and addresses, and sort the containers."""
    current = _drop_replaced(containers)
    service_sizes = Counter(container.service for container in current)
    named_containers = []
    for container in current:
        if service_sizes[container.service] > 1:
            container = replace(container, service=_choose_name(container, current))
        named_containers.append(_apply_map(container, mapping))
    return sorted(named_containers, key=lambda container: natural_sort_key(container.service))


def _drop_replaced(containers: Iterable[InstanceFacts]) -> list[InstanceFacts]:
    """Return one container per name.

    While Compose recreates a container, a second one exists with a name prefix. Prefer the running one, then the most
    recently started.
    """
    preferred: dict[tuple[str, str], InstanceFacts] = {}  # by host and container name
    for container in containers:
        key = (container.host, _RECREATED_PREFIX.sub("", container.name))
        other = preferred.get(key)
        if other is None or (container.running, container.started_at) > (other.running, other.started_at):
            preferred[key] = container
    return list(preferred.values())


def _choose_name(container: InstanceFacts, containers: Sequence[InstanceFacts]) -> str:
    """Return a unique name for a container of a scaled service, based on its Compose number or container name."""
    siblings = [other for other in containers if other.service == container.service]
    hosts = {sibling.host for sibling in siblings}
    if len(hosts) > 1:
        host_siblings = [sibling for sibling in siblings if sibling.host == container.host]
        name_on_host = _choose_name(container, host_siblings) if len(host_siblings) > 1 else container.service
        return f"{container.host}/{name_on_host}"

    # Use the first naming scheme that gives every sibling a different name.
    for build_name in (_build_numbered_name, _build_short_name):
        names = [build_name(sibling) for sibling in siblings]
        if len(set(names)) == len(names) and "" not in names:
            return build_name(container)
    return container.name


def _build_short_name(container: InstanceFacts) -> str:
    return extract_service_name(container.name)


def _build_numbered_name(container: InstanceFacts) -> str:
    number = container.labels.get(NUMBER_LABEL, "")
    return f"{container.service}-{number}" if number else ""


def _apply_map(container: InstanceFacts, mapping: ComponentMap) -> InstanceFacts:
    role = mapping.find_role(container.service, container.name) or container.role
    addresses = [*container.addresses, container.service]
    for address, component in mapping.addresses.items():
        if component in (container.service, container.name):
            addresses.append(address)
    return replace(container, role=role, addresses=tuple(dict.fromkeys(addresses)))


def _find_role(row: Mapping[str, Any], mapping: ComponentMap) -> Role:
    """Infer the role from a container list entry, which has fewer fields than an inspect response."""
    names = [str(name).lstrip("/") for name in read_list(row.get("Names"))]
    service = str(_read_labels(row).get(SERVICE_LABEL) or "")
    if not service and names:
        service = extract_service_name(names[0])
    role = mapping.find_role(service, *names) or guess_role(service)
    if role is not Role.OTHER:
        return role
    return find_program_role(str(row.get("Image", "")), _read_command(row))


def _read_command(row: Mapping[str, Any]) -> Sequence[str]:
    return split_command([row.get("Command") or ""])


def _read_labels(row: Mapping[str, Any]) -> Mapping[str, Any]:
    return read_mapping(row.get("Labels"))
