"""Parses `docker inspect` output into `InstanceFacts`, including the addresses at which ports are reachable."""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Iterable, Mapping, Sequence
from typing import Any
from urllib.parse import urlsplit

from console.boundary.shapes import read_list, read_mapping
from console.model.component import SERVER_ROLES, Role
from console.observe.instance_facts import ZONE_LABEL, InstanceFacts
from console.tikv.address import join_address
from console.tikv.command_line import (
    find_bound_port,
    find_program_role,
    list_advertised_addresses,
    read_pd_name,
    split_command,
)
from console.tikv.names import extract_service_name, guess_role
from console.util.finite_number import parse_int

from .endpoint import EngineEndpoint

PROJECT_LABEL = "com.docker.compose.project"
SERVICE_LABEL = "com.docker.compose.service"
NUMBER_LABEL = "com.docker.compose.container-number"
ONE_OFF_LABEL = "com.docker.compose.oneoff"  # "True" for a one-off container started by `compose run`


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
    host = read_mapping(inspected.get("HostConfig"))
    settings = read_mapping(inspected.get("NetworkSettings"))
    labels = {str(k): str(v) for k, v in read_mapping(config.get("Labels")).items()}
    name = str(inspected.get("Name", "")).lstrip("/")
    service = labels.get(SERVICE_LABEL) or extract_service_name(name)
    image = str(config.get("Image", ""))
    command = _read_command(inspected, config)
    networks = {str(k): dict(read_mapping(v)) for k, v in read_mapping(settings.get("Networks")).items()}
    return InstanceFacts(
        id=str(inspected.get("Id", "")),
        name=name,
        service=service,
        role=_find_role(service, image, command),
        project=labels.get(PROJECT_LABEL, ""),
        host=where.host,
        zone=labels.get(ZONE_LABEL, ""),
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
        restart_policy=str(read_mapping(host.get("RestartPolicy")).get("Name", "")),
        pid=_parse_int(state.get("Pid")),
        network_mode=str(host.get("NetworkMode", "")),
        log_driver=str(read_mapping(host.get("LogConfig")).get("Type", "")),
        labels=labels,
        networks=networks,
        limits={k: _parse_int(host.get(k)) for k in _LIMIT_NAMES},
        published=(
            published_ports := _list_published_ports(read_mapping(settings.get("Ports")), where)
            or _list_host_ports(host, where, command)
        ),
        own_addresses=()
        if where.remote
        else tuple(a for n in networks.values() if (a := _parse_ip(n.get("IPAddress")))),
        addresses=_list_addresses(inspected, (service, name), networks, published_ports, command),
        extra_hosts=dict(str(line).partition(":")[::2] for line in read_list(host.get("ExtraHosts"))),
    )


# Podman-specific states that appear in its Docker-compatible responses.
_PODMAN_STATES = {"stopped": "exited", "configured": "created", "initialized": "created", "stopping": "running"}


def _normalize_state(status: str) -> str:
    return _PODMAN_STATES.get(status, status)


def _find_role(service: str, image: str, command: Sequence[str]) -> Role:
    """Infer the role from the service name, falling back to the program that the container runs."""
    named_role = guess_role(service)
    return named_role if named_role is not Role.OTHER else find_program_role(image, command)


def _read_command(inspected: Mapping[str, Any], config: Mapping[str, Any]) -> tuple[str, ...]:
    environment = dict(str(e).partition("=")[::2] for e in read_list(config.get("Env")))
    entrypoint = read_list(config.get("Entrypoint"))
    arguments = read_list(config.get("Cmd"))
    return tuple(split_command([*entrypoint, *arguments], environment)) or tuple(
        split_command(read_list(inspected.get("Args")))
    )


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
    all_names = [
        *names,
        str(read_mapping(inspected.get("Config")).get("Hostname", "")),
        str(inspected.get("Id", ""))[:12],
    ]
    all_names.append(read_pd_name(command))
    hosts = {"127.0.0.1", "localhost"}
    for network in networks.values():
        all_names += [str(a) for key in ("Aliases", "DNSNames") for a in read_list(network.get(key))]
        all_names += [read_ipv4_address(network), _parse_ip(network.get("GlobalIPv6Address"))]
        if gateway := _parse_ip(network.get("Gateway")):
            hosts.add(gateway)
    for host, port in published.values():
        all_names += [join_address(h, port) for h in sorted({host, *hosts})]
    return tuple(dict.fromkeys(a for a in (*all_names, *list_advertised_addresses(command)) if a))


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
        if isinstance(bindings, list):
            for binding in bindings:
                number = parse_int(str(read_mapping(binding).get("HostPort", "")))
                address = str(read_mapping(binding).get("HostIp", "")) or "0.0.0.0"  # noqa: S104 - what the engine says it bound
                if number is None or (where.remote and re.match(r"^(127\.|::1$|localhost)", address)):
                    continue
                if address in ("0.0.0.0", "::"):  # noqa: S104
                    address = _find_engine_host(where)
                reachable.setdefault(str(port), (address, number))
    return reachable


def _list_host_ports(
    host: Mapping[str, Any], where: EngineEndpoint, command: Sequence[str]
) -> dict[str, tuple[str, int]]:
    """Return the ports of a container that uses host networking, which publishes none.

    Port numbers come from the command line, falling back to each role's default.
    """
    if str(host.get("NetworkMode", "")) != "host":
        return {}
    return {
        role.health_port: (
            _find_engine_host(where),
            find_bound_port(command, role.traits.port_flag) or role.traits.port,
        )
        for role in SERVER_ROLES
    }


def _find_engine_host(where: EngineEndpoint) -> str:
    return (urlsplit(where.url).hostname or "127.0.0.1") if where.remote else "127.0.0.1"
