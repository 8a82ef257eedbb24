"""Parses the servers of a `tiup cluster` deployment from `meta.yaml`, and assigns stable names.

A *component* is TiUP's name for a server type, such as `tikv` or `cdc`. A *unit* is the systemd unit of one server.
"""

import contextlib
import hashlib
import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import msgspec
from msgspec import Struct

from console.model.component import SERVER_ROLES, Role
from console.model.platform import PlatformError
from console.model.servers.domains import read_zone_label, select_site_labels
from console.platforms.processes.lab import get_cluster_folder, write_atomically
from console.platforms.processes.local.discovery import ANY_HOSTS, PD_PEER_PORT, ServerSpec, complete_address
from console.platforms.processes.membership import convert_member_name, find_free_name
from console.tikv.address import join_address, split_address
from console.util.finite_number import parse_int
from console.util.input import caps
from console.util.input.shapes import read_list, read_mapping
from console.util.input.text_file import read_file, read_text_file
from console.util.input.yaml_text import decode_yaml
from console.util.safe_output import clean_line
from console.util.structs import replace

_NAME_PATTERN = re.compile(r"\w[\w.-]{0,252}", re.ASCII)  # cluster or user name; cannot start with a dash
_HOST_PATTERN = re.compile(r"[\w:][\w.:-]{0,252}", re.ASCII)
_MAX_PORT = 65535
_COMPONENT_BY_FAMILY = {"ticdc": "cdc"}


class _PortField(NamedTuple):
    name: str
    default: int


class _PortFields(NamedTuple):
    main: _PortField  # appears in the unit name
    status: _PortField  # the HTTP status port
    other: _PortField | None = None  # an additional port that other servers connect to


_PORT_FIELDS_BY_COMPONENT = {
    "pd": _PortFields(
        _PortField("client_port", 2379), _PortField("client_port", 2379), _PortField("peer_port", PD_PEER_PORT)
    ),
    "tikv": _PortFields(_PortField("port", 20160), _PortField("status_port", 20180)),
    "tidb": _PortFields(_PortField("port", 4000), _PortField("status_port", 10080)),
    "tiflash": _PortFields(
        _PortField("tcp_port", 9000),
        _PortField("flash_proxy_status_port", 20292),
        _PortField("flash_service_port", 3930),  # the port that TiFlash registers in PD
    ),
    "cdc": _PortFields(_PortField("port", 8300), _PortField("port", 8300)),
    "tiproxy": _PortFields(_PortField("port", 6000), _PortField("status_port", 3080)),
}
_MONITORING_COMPONENTS = ("monitoring", "grafana", "alertmanager")  # no client depends on them
_ADVERTISED_FIELDS = ("advertise_addr", "advertise_client_addr", "advertise_address")
_LOCAL_HOST_PATTERN = re.compile(r"127\..*|localhost|::1?|0\.0\.0\.0")  # not reachable from other hosts


class _Ports(NamedTuple):
    """The port numbers of one server. See `_PortFields`."""

    main: int
    status: int
    others: list[int]


class _Advertised(NamedTuple):
    """The addresses that a server entry advertises in addition to those on its `host`."""

    client: list[str]
    peer: list[str]
    status: list[str]


class DeployedServer(Struct, frozen=True):
    """One server entry in `meta.yaml`."""

    instance: ServerSpec
    unit: str  # such as `tikv-20160.service`
    ssh_port: int
    status_choices: tuple[str, ...]  # candidate addresses for its HTTP port, most likely first
    certificate: str  # the path of its TLS files on its host, without `.crt` or `.pem`
    is_offline: bool  # scaled in, but listed until `tiup cluster prune`


class Deployment(Struct, frozen=True):
    """The parsed contents of `meta.yaml`."""

    servers: Mapping[str, DeployedServer]  # by ID
    unwatched: tuple[str, ...]  # short descriptions of the entries with unsupported roles
    user: str
    has_user_units: bool  # systemd user units, which need no root
    has_tls: bool
    has_ssh: bool


def get_tiup_home() -> Path:
    """Return the directory in which TiUP stores its components and clusters."""
    return Path(os.environ.get("TIUP_HOME") or Path.home() / ".tiup")


def find_cluster_folder(name: str) -> Path:
    """Return a cluster's directory, given its name or an absolute path. Raises PlatformError."""
    clusters = Path(get_tiup_home(), "storage", "cluster", "clusters").absolute()
    is_name_or_path = os.path.isabs(name) or _NAME_PATTERN.fullmatch(name)
    if not is_name_or_path or not os.path.isfile(clusters / name / "meta.yaml"):
        known_clusters = ", ".join(sorted(path.parent.name for path in clusters.glob("*/meta.yaml"))) or "none"
        message = f"TiUP has no cluster {name!r} in {clusters} (available: {known_clusters})"
        if _NAME_PATTERN.fullmatch(name) and (clusters.parents[2] / "data" / name).is_dir():
            message += f"; it is a playground tag, so use `--local {name}`"
        elif known_clusters == "none":
            message += "; run the console as the user who deployed it, or set TIUP_HOME"
        raise PlatformError(clean_line(message, 600))
    return clusters / name


def read_topology(folder: Path) -> Deployment:
    """Read and validate `meta.yaml`, which is untrusted input. Raises PlatformError."""
    try:
        text = read_text_file(folder / "meta.yaml", caps.EXPERIMENT_FILE)
        meta, _ = decode_yaml(text, caps.EXPERIMENT_FILE)
        return _parse_topology(read_mapping(meta), folder)
    except (OSError, ValueError) as error:
        raise PlatformError(clean_line(f"{folder / 'meta.yaml'}: {error}", 600)) from error


def _parse_topology(meta: Mapping[str, Any], folder: Path) -> Deployment:
    topology = read_mapping(meta.get("topology"))
    global_options = read_mapping(topology.get("global"))
    user = _validate_name(meta.get("user") or global_options.get("user") or "tidb", "user", _NAME_PATTERN)
    servers: dict[str, DeployedServer] = {}
    for role in SERVER_ROLES:
        component = _COMPONENT_BY_FAMILY.get(role.traits.family, role.traits.family)
        rows = read_list(topology.get(f"{component}_servers")) if component in _PORT_FIELDS_BY_COMPONENT else []
        for number, row in enumerate(rows):
            field_path = f"{component}_servers[{number}]"
            server = _parse_server(role, component, read_mapping(row), global_options, field_path)
            if server.instance.id in servers:
                raise ValueError(f"{field_path}: {server.instance.client_address} is listed twice")
            servers[server.instance.id] = server
    if not any(server.instance.role is Role.PD for server in servers.values()):
        raise ValueError("topology.pd_servers lists no server")

    names = _choose_names(folder, [server.instance for server in servers.values()])
    named_servers = {}
    for server_id, server in servers.items():
        named_servers[server_id] = replace(server, instance=replace(server.instance, name=names[server_id]))
    return Deployment(
        servers=named_servers,
        unwatched=tuple(_list_unwatched(topology)),
        user=user,
        has_user_units=global_options.get("systemd_mode") == "user",
        has_tls=global_options.get("enable_tls") is True,
        has_ssh=global_options.get("ssh_type") != "none",
    )


def _parse_server(
    role: Role, component: str, row: Mapping[str, Any], global_options: Mapping[str, Any], field_path: str
) -> DeployedServer:
    """Parse a server entry. `_parse_topology` later replaces the name from the file with a stable one."""
    host = _validate_name(row.get("host"), f"{field_path}.host", _HOST_PATTERN)
    manage_host = _validate_name(row.get("manage_host") or host, f"{field_path}.manage_host", _HOST_PATTERN)
    ports = _parse_ports(component, row, field_path)
    deployed_name = f"{component}-{ports.main}"
    deploy_folder, log_folder, data_folder = _parse_folders(deployed_name, row, global_options)
    advertised = _parse_advertised(row, ports, field_path)

    own_addresses = [join_address(host, port) for port in (ports.main, *ports.others)]
    status_address = join_address(host, ports.status)
    # PD may list `localhost` as an IP address.
    normalized_addresses = [complete_address(address, "", 0) for address in own_addresses]
    labels = _read_labels(read_mapping(row.get("config")))
    instance = ServerSpec(
        name=str(row.get("name") or ""),
        role=role,
        dialled=tuple(dict.fromkeys((*own_addresses, *advertised.client, *advertised.peer))),
        status=status_address,
        log=f"{log_folder}/{component}.log",
        data=data_folder,
        host=manage_host,
        errors=f"{log_folder}/{component}_stderr.log",
        aliases=(status_address, *advertised.status, *normalized_addresses),
        zone=read_zone_label(labels),
        site_labels=select_site_labels(labels),
    )

    listen_host = _validate_name(
        row.get("listen_host") or global_options.get("listen_host") or host, field_path, _HOST_PATTERN
    )
    return DeployedServer(
        instance=instance,
        unit=f"{deployed_name}.service",
        ssh_port=_read_port(row.get("ssh_port") or global_options.get("ssh_port") or 22, f"{field_path}.ssh_port"),
        status_choices=_list_status_choices(_list_hosts_to_try(host, manage_host, listen_host), ports, advertised),
        certificate=f"{deploy_folder}/tls/{component}",
        is_offline=row.get("offline") is True,
    )


def _parse_ports(component: str, row: Mapping[str, Any], field_path: str) -> _Ports:
    def read_field(field: _PortField) -> int:
        return _read_port(row.get(field.name) or field.default, f"{field_path}.{field.name}")

    fields = _PORT_FIELDS_BY_COMPONENT[component]
    return _Ports(
        main=read_field(fields.main),
        status=read_field(fields.status),
        others=[] if fields.other is None else [read_field(fields.other)],
    )


def _parse_folders(
    deployed_name: str, row: Mapping[str, Any], global_options: Mapping[str, Any]
) -> tuple[str, str, str]:
    """Return a server's deployment, log and data directories.

    Relative paths are resolved from the user's home directory, which is also where scripts start.
    """
    default_folder = posixpath.join(str(global_options.get("deploy_dir") or "deploy"), deployed_name)
    deploy_folder = posixpath.join(".", str(row.get("deploy_dir") or default_folder))
    log_folder = posixpath.join(deploy_folder, str(row.get("log_dir") or "log"))
    data_folder = posixpath.join(deploy_folder, str(row.get("data_dir") or "data"))
    return deploy_folder, log_folder, data_folder


def _parse_advertised(row: Mapping[str, Any], ports: _Ports, field_path: str) -> _Advertised:
    return _Advertised(
        client=_read_addresses(row, _ADVERTISED_FIELDS, ports.main, field_path),
        peer=_read_addresses(row, ("advertise_peer_addr",), PD_PEER_PORT, field_path),
        status=_read_addresses(row, ("advertise_status_addr",), ports.status, field_path),
    )


def _list_status_choices(hosts: Sequence[str], ports: _Ports, advertised: _Advertised) -> tuple[str, ...]:
    """Return the candidate addresses of a server's HTTP port, most likely first."""
    choices = [join_address(host, ports.status) for host in hosts]
    serves_status_on_client_port = ports.main == ports.status  # as PD and TiCDC do
    choices += advertised.client if serves_status_on_client_port else advertised.status
    return tuple(dict.fromkeys(choices))


def _read_labels(config: Mapping[str, Any]) -> dict[str, object]:
    """Return the labels in a server's `config`. TiUP accepts nested tables, dotted keys, and any mix of both."""
    labels: dict[str, object] = {}
    for key, value in {**config, **read_mapping(config.get("server"))}.items():
        name = str(key).removeprefix("server.")
        if name == "labels":
            labels |= read_mapping(value)
        elif name.startswith("labels."):
            labels[name.removeprefix("labels.")] = value
    return labels


def _list_hosts_to_try(host: str, manage_host: str, listen_host: str) -> list[str]:
    """Return the hosts to try for a server. A loopback listen address is used only if the server is local."""
    hosts = [host, manage_host]
    if _LOCAL_HOST_PATTERN.fullmatch(host) or not _LOCAL_HOST_PATTERN.fullmatch(listen_host):
        hosts.append(listen_host)
    return [name for name in hosts if name not in ANY_HOSTS]


def _read_addresses(row: Mapping[str, Any], fields: Sequence[str], default_port: int, field_path: str) -> list[str]:
    """Normalize the hosts, addresses or URLs in the given fields to `host:port`."""
    addresses = []
    for field in fields:
        for text in filter(None, str(row.get(field) or "").split(",")):
            host, port = split_address(text.strip())
            addresses.append(
                join_address(_validate_name(host, f"{field_path}.{field}", _HOST_PATTERN), port or default_port)
            )
    return addresses


def _list_unwatched(topology: Mapping[str, Any]) -> Iterator[str]:
    for key, rows in topology.items():
        component = str(key).removesuffix("_servers")
        hosts = [str(row["host"]) for row in map(read_mapping, read_list(rows)) if row.get("host")]
        if hosts and component not in _PORT_FIELDS_BY_COMPONENT and component not in _MONITORING_COMPONENTS:
            yield clean_line(f"{component} on {', '.join(dict.fromkeys(hosts))}", 200)


def _choose_names(folder: Path, instances: Sequence[ServerSpec]) -> dict[str, str]:
    """Return the server names, by ID.

    A PD member with a numbered name keeps that number. Other names are saved to a file, so that they stay stable when
    earlier entries are removed.
    """
    path = get_cluster_folder() / f"{hashlib.sha256(os.fsencode(folder)).hexdigest()[:16]}.names"
    try:
        stored = msgspec.json.decode(read_file(path, caps.OWN_FILE), type=dict[str, str])
    except OSError, msgspec.MsgspecError, caps.ExcessError:
        stored = {}
    members = [instance for instance in instances if instance.role is Role.PD]
    # Earlier entries take precedence, so a saved name cannot displace a PD member's own name.
    preferred_names = [(member, member.name) for member in members]
    preferred_names += [(member, convert_member_name(member.name)) for member in members]
    preferred_names += [(instance, stored.get(instance.id, "")) for instance in instances]

    names: dict[str, str] = {}
    for instance, name in preferred_names:
        is_numbered_name = re.fullmatch(rf"{instance.role.traits.family}[0-9]{{1,9}}", name)
        if is_numbered_name and name not in names.values():
            names.setdefault(instance.id, name)
    for instance in instances:
        if instance.id not in names:
            names[instance.id] = find_free_name(instance.role, set(names.values()))
    if names != stored:
        with contextlib.suppress(OSError):  # if the file is not writable, names follow the order of the entries
            write_atomically(path, msgspec.json.encode(names))
    return names


def _validate_name(value: object, field_path: str, pattern: re.Pattern[str]) -> str:
    """Return a host or user name. Raises ValueError unless it matches `pattern`."""
    if not isinstance(value, str) or not pattern.fullmatch(value):
        raise ValueError(f"{field_path}: {str(value)[:60]!r} is not a valid name")
    return value


def _read_port(value: object, field_path: str) -> int:
    port = parse_int(value)
    if port is None or not 0 < port <= _MAX_PORT:
        raise ValueError(f"{field_path}: {str(value)[:60]!r} is not a valid port")
    return port
