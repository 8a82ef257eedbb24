"""Parses `docker inspect` output into `InstanceFacts`, including the addresses at which ports are reachable."""

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import PurePosixPath
from typing import Any
from urllib.parse import urlsplit

from console.model.component import SERVER_ROLES, Role
from console.model.servers.domains import select_site_labels
from console.model.servers.failure_domains import SITE_LABELS
from console.monitor.observe.instance_facts import ZONE_LABEL, InstanceFacts
from console.tikv.address import join_address
from console.tikv.command_line import (
    find_bound_port,
    find_program_role,
    list_advertised_addresses,
    read_flags,
    read_pd_name,
    split_command,
)
from console.tikv.names import extract_service_name, guess_role
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping

from .endpoint import EngineEndpoint

PROJECT_LABEL = "com.docker.compose.project"
SERVICE_LABEL = "com.docker.compose.service"
NUMBER_LABEL = "com.docker.compose.container-number"
ONE_OFF_LABEL = "com.docker.compose.oneoff"  # "True" for a one-off container started by `compose run`

_SHORT_ID_LENGTH = 12
_LOOPBACK_HOST = re.compile(r"^(127\.|::1$|localhost)")
_ANY_IPV4 = "0.0.0.0"  # noqa: S104 - what the engine says it bound
_ANY_IPV6 = "::"
_LIMIT_NAMES = (
    "CpuQuota",
    "CpuPeriod",
    "CpuShares",
    "NanoCpus",
    "Memory",
    "MemorySwap",
    "MemoryReservation",
    "BlkioWeight",
    "PidsLimit",
)


def parse_container(inspected: Mapping[str, Any], where: EngineEndpoint) -> InstanceFacts:
    """Parse an inspect response. Missing fields get empty values."""
    state = read_mapping(inspected.get("State"))
    config = read_mapping(inspected.get("Config"))
    host_config = read_mapping(inspected.get("HostConfig"))
    network_settings = read_mapping(inspected.get("NetworkSettings"))
    labels = {str(k): str(v) for k, v in read_mapping(config.get("Labels")).items()}
    name = str(inspected.get("Name", "")).lstrip("/")
    service = labels.get(SERVICE_LABEL) or extract_service_name(name)
    image = str(config.get("Image", ""))
    command = _read_command(inspected, config)
    networks = {str(k): dict(read_mapping(v)) for k, v in read_mapping(network_settings.get("Networks")).items()}
    published_ports = _list_published_ports(read_mapping(network_settings.get("Ports")), where)
    if not published_ports:
        published_ports = _list_host_ports(host_config, where, command)

    return InstanceFacts(
        id=str(inspected.get("Id", "")),
        name=name,
        service=service,
        role=_find_role(service, image, command),
        project=labels.get(PROJECT_LABEL, ""),
        host=where.host,
        zone=labels.get(ZONE_LABEL, ""),
        site_labels=select_site_labels({key: labels.get(key) for key in (*SITE_LABELS, "rack")}),
        image=image,
        command=command,
        state=_normalize_state(str(state.get("Status", "unknown"))),
        running=bool(state.get("Running")),
        paused=bool(state.get("Paused")),
        exit_code=_parse_int(state.get("ExitCode")),
        oom=bool(state.get("OOMKilled")),
        unhealthy=read_mapping(state.get("Health")).get("Status") == "unhealthy",
        started_at=str(state.get("StartedAt", "")),
        restart_count=_parse_int(inspected.get("RestartCount")),
        restart_policy=str(read_mapping(host_config.get("RestartPolicy")).get("Name", "")),
        is_removed_on_exit=bool(host_config.get("AutoRemove")),
        has_volatile_data=_is_on_tmpfs(inspected, read_flags(command).get("--data-dir", "")),
        pid=_parse_int(state.get("Pid")),
        network_mode=str(host_config.get("NetworkMode", "")),
        log_driver=str(read_mapping(host_config.get("LogConfig")).get("Type", "")),
        labels=labels,
        networks=networks,
        limits={k: _parse_int(host_config.get(k)) for k in _LIMIT_NAMES},
        published=published_ports,
        own_addresses=() if where.remote else _list_ip_addresses(networks),
        addresses=_list_addresses(inspected, (service, name), networks, published_ports, command),
        extra_hosts=_parse_pairs(host_config.get("ExtraHosts"), ":"),
    )


# Podman-specific states that appear in its Docker-compatible responses.
_PODMAN_STATES = {"stopped": "exited", "configured": "created", "initialized": "created", "stopping": "running"}


def _normalize_state(status: str) -> str:
    return _PODMAN_STATES.get(status, status)


def _find_role(service: str, image: str, command: Sequence[str]) -> Role:
    """Infer the role from the service name, falling back to the program that the container runs."""
    named_role = guess_role(service)
    return named_role if named_role is not Role.OTHER else find_program_role(image, command)


def _is_on_tmpfs(inspected: Mapping[str, Any], path: str) -> bool:
    """Return whether the innermost mount that contains a path in the container is a tmpfs."""
    types = dict.fromkeys(read_mapping(read_mapping(inspected.get("HostConfig")).get("Tmpfs")), "tmpfs")
    for mount in map(read_mapping, read_list(inspected.get("Mounts"))):
        types[str(mount.get("Destination"))] = str(mount.get("Type"))
    containing = [mount_point for mount_point in types if PurePosixPath(path).is_relative_to(mount_point)]
    return bool(containing) and types[max(containing, key=len)] == "tmpfs"


def _parse_pairs(entries: Any, separator: str) -> dict[str, str]:
    """Parse a list of strings such as `NAME=VALUE`."""
    pairs = {}
    for entry in read_list(entries):
        name, _, value = str(entry).partition(separator)
        pairs[name] = value
    return pairs


def _read_command(inspected: Mapping[str, Any], config: Mapping[str, Any]) -> tuple[str, ...]:
    environment = _parse_pairs(config.get("Env"), "=")
    entrypoint = read_list(config.get("Entrypoint"))
    arguments = read_list(config.get("Cmd"))
    if command := tuple(split_command([*entrypoint, *arguments], environment)):
        return command
    return tuple(split_command(read_list(inspected.get("Args"))))


def _list_ip_addresses(networks: Mapping[str, Mapping[str, Any]]) -> tuple[str, ...]:
    addresses = [_parse_ip(network.get("IPAddress")) for network in networks.values()]
    return tuple(address for address in addresses if address)


def _list_addresses(
    inspected: Mapping[str, Any],
    names: Iterable[str],
    networks: Mapping[str, Mapping[str, Any]],
    published: Mapping[str, tuple[str, int]],
    command: Sequence[str],
) -> tuple[str, ...]:
    """Return every name and address that may refer to this container.

    These are its names, network aliases, IP addresses, advertised addresses and published ports.
    """
    hostname = str(read_mapping(inspected.get("Config")).get("Hostname", ""))
    short_id = str(inspected.get("Id", ""))[:_SHORT_ID_LENGTH]
    addresses = [*names, hostname, short_id, read_pd_name(command)]

    engine_hosts = {"127.0.0.1", "localhost"}  # a published port is also reachable at each of these
    for network in networks.values():
        for key in ("Aliases", "DNSNames"):
            addresses += [str(alias) for alias in read_list(network.get(key))]
        addresses += [read_ipv4_address(network), _parse_ip(network.get("GlobalIPv6Address"))]
        if gateway := _parse_ip(network.get("Gateway")):
            engine_hosts.add(gateway)
    for bound_host, port in published.values():
        addresses += [join_address(host, port) for host in sorted({bound_host, *engine_hosts})]

    addresses += list_advertised_addresses(command)
    return tuple(dict.fromkeys(address for address in addresses if address))


def read_ipv4_address(endpoint: Mapping[str, Any]) -> str:
    """Return a container's IPv4 address on one network. A stopped container has one only if it is static."""
    fixed_address = read_mapping(endpoint.get("IPAMConfig")).get("IPv4Address")
    return _parse_ip(endpoint.get("IPAddress")) or _parse_ip(fixed_address)


def _parse_ip(value: Any) -> str:
    """Return a valid IP address or an empty string. Engines may report a missing address as "invalid IP"."""
    try:
        return str(ipaddress.ip_address(str(value or "")))
    except ValueError:
        return ""


def _parse_int(value: Any) -> int:
    return value if isinstance(value, int) and not isinstance(value, bool) else 0


def _list_published_ports(ports: Mapping[str, Any], where: EngineEndpoint) -> dict[str, tuple[str, int]]:
    """Map published ports to addresses reachable from this machine, omitting those on a remote engine's loopback."""
    reachable: dict[str, tuple[str, int]] = {}
    for port, bindings in ports.items():
        if not isinstance(bindings, list):
            continue
        for binding in map(read_mapping, bindings):
            host_port = parse_int(str(binding.get("HostPort", "")))
            address = str(binding.get("HostIp", "")) or _ANY_IPV4
            is_remote_loopback = where.remote and _LOOPBACK_HOST.match(address)
            if host_port is None or is_remote_loopback:
                continue
            if address in (_ANY_IPV4, _ANY_IPV6):
                address = _find_engine_host(where)
            reachable.setdefault(str(port), (address, host_port))
    return reachable


def _list_host_ports(
    host_config: Mapping[str, Any], where: EngineEndpoint, command: Sequence[str]
) -> dict[str, tuple[str, int]]:
    """Return the ports of a container that uses host networking, which publishes none.

    Port numbers come from the command line, falling back to each role's default.
    """
    if str(host_config.get("NetworkMode", "")) != "host":
        return {}
    engine_host = _find_engine_host(where)
    ports = {}
    for role in SERVER_ROLES:
        port = find_bound_port(command, role.traits.port_flag) or role.traits.port
        ports[role.health_port] = (engine_host, port)
    return ports


def _find_engine_host(where: EngineEndpoint) -> str:
    if not where.remote:
        return "127.0.0.1"
    return urlsplit(where.url).hostname or "127.0.0.1"
