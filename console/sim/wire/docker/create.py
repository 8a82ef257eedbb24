"""Implements `POST /containers/create`, mainly for helper containers that share a target's network namespace."""

import re
from typing import Any

from console.sim.physics.added_store import add_store_if_new
from console.sim.physics.engine.calls import check_limits, parse_signal
from console.sim.physics.engine.containers import ContainerLimits, NetworkEndpoint, SimContainer
from console.sim.physics.engine.engine import EngineRefusalError
from console.sim.physics.engine.networks import build_mac_address, list_addresses
from console.sim.physics.programs.helper import HelperProcess
from console.sim.physics.world import World

from .body import decode_object, read_flag, read_integer, read_limits, read_object, read_strings, read_text

_BRIDGE_NAMES = {"": "bridge", "default": "bridge"}  # aliases for the default bridge network
NAME_PATTERN = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+")
DEFAULT_STOP_SIGNAL = "SIGTERM"
DEFAULT_STOP_TIMEOUT_S = 10
BRIDGE_SUBNET = "172.17.0"


def create_container(world: World, name: str, body: bytes) -> SimContainer:
    """Create a container from a request body. Raises `EngineRefusalError` if Docker would reject it."""
    config = decode_object(body)
    host_config = read_object(config, "HostConfig", "ContainerConfigWrapper")
    name = _choose_name(world, name)
    image = world.engine.find_image(read_text(config, "Image", "Config"))
    labels = {str(key): str(value) for key, value in read_object(config, "Labels", "Config").items()}

    limits = ContainerLimits()
    requested_limits = {field: value for field, value in read_limits(host_config, "HostConfig").items() if value}
    for field, value in requested_limits.items():
        setattr(limits, field, value)
    container = world.create_container(name, image, labels, limits)
    checked_limits = {field: value for field, value in requested_limits.items() if field != "memory_swap"}
    try:
        check_limits(container, checked_limits, world.spec.host_cores)
    except EngineRefusalError:
        world.engine.containers.pop(container.id)
        raise

    container.command = read_strings(config, "Cmd", "Config")
    container.entrypoint = read_strings(config, "Entrypoint", "Config")
    container.env = read_strings(config, "Env", "Config")
    container.hostname = read_text(config, "Hostname", "Config") or container.id[:12]
    _apply_host_config(world, container, host_config)
    stop_signal = read_text(config, "StopSignal", "Config")
    container.stop_signal = parse_signal(stop_signal or DEFAULT_STOP_SIGNAL)
    container.stop_grace = float(read_integer(config, "StopTimeout", "Config") or DEFAULT_STOP_TIMEOUT_S)

    networking_config = read_object(config, "NetworkingConfig", "ContainerConfigWrapper")
    _set_network(
        world,
        container,
        read_text(host_config, "NetworkMode", "HostConfig"),
        read_object(networking_config, "EndpointsConfig", "Networking"),
    )
    add_store_if_new(world, container)
    return container


def _apply_host_config(world: World, container: SimContainer, host_config: dict[str, Any]) -> None:
    container.cap_add = read_strings(host_config, "CapAdd", "HostConfig")
    container.binds = read_strings(host_config, "Binds", "HostConfig")
    container.volumes = _parse_volumes(container.binds)
    container.volumes_from = _find_volumes_owner(world, read_strings(host_config, "VolumesFrom", "HostConfig"))
    container.cgroup_parent = read_text(host_config, "CgroupParent", "HostConfig")
    pid_mode = read_text(host_config, "PidMode", "HostConfig")
    if pid_mode.startswith("container:"):
        container.shares_processes_of = world.engine.find_container(pid_mode.removeprefix("container:")).id
    container.auto_remove = read_flag(host_config, "AutoRemove", "HostConfig")


def _parse_volumes(binds: tuple[str, ...]) -> dict[str, str]:
    """Map mount points to named volumes, ignoring host bind mounts. A bind is `SOURCE:MOUNT_POINT[:OPTIONS]`."""
    volumes = {}
    for bind in binds:
        if ":" in bind and not bind.startswith("/"):
            volume, mount_point, *_ = bind.split(":")
            volumes[mount_point] = volume
    return volumes


def _find_volumes_owner(world: World, names: tuple[str, ...]) -> str:
    """Return the ID of the first container in `VolumesFrom`, or an empty string."""
    if not names:
        return ""
    name, _, _ = names[0].partition(":")
    return world.engine.find_container(name).id


def _choose_name(world: World, name: str) -> str:
    name = name.removeprefix("/")
    if not name:
        return f"quiet_{world.engine.new_id()[:8]}"
    if not NAME_PATTERN.fullmatch(name):
        raise EngineRefusalError(400, f"Invalid container name ({name}), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed")
    for other_container in world.engine.containers.values():
        if other_container.name == name:
            raise EngineRefusalError(
                409,
                f'Conflict. The container name "/{name}" is already in use by container "{other_container.id}". '
                "You have to remove (or rename) that container to be able to reuse that name.",
            )
    return name


def _set_network(world: World, container: SimContainer, mode: str, endpoints: dict[str, object]) -> None:
    """Set the network mode: a namespace shared with another container, a network, or none."""
    if mode.startswith("container:"):
        container.network_mode = mode
        try:
            target = world.engine.find_container(mode.removeprefix("container:"))
        except EngineRefusalError:
            return  # Docker reports this error when the container is started
        container.network_mode = f"container:{target.id}"
        container.shares_netns_of = target.shares_netns_of or target.id
        container.hostname = target.hostname
        return

    container.network_mode = mode or "default"
    if mode in ("host", "none"):
        return

    if not endpoints:
        endpoints = {mode: None}
    settings_by_network = {_BRIDGE_NAMES.get(name, name): settings for name, settings in endpoints.items()}
    for name, settings in settings_by_network.items():
        aliases = read_strings(settings, "Aliases", "EndpointSettings") if isinstance(settings, dict) else ()
        network = world.engine.networks.get(name)
        reserved_address = _find_free_address(world, name, network.subnet if network else "")
        container.endpoints[name] = NetworkEndpoint(
            name, aliases, world.engine.new_id(), reserved_address, mac=build_mac_address(reserved_address)
        )


def _find_free_address(world: World, network: str, subnet: str) -> str:
    taken_addresses = set()
    for container in world.engine.containers.values():
        for endpoint in container.endpoints.values():
            if endpoint.network == network:
                taken_addresses.add(endpoint.reserved)
    free_addresses = (address for address in list_addresses(subnet or BRIDGE_SUBNET) if address not in taken_addresses)
    return next(free_addresses)


def find_start_error(world: World, container: SimContainer) -> EngineRefusalError | None:
    """Return the error that Docker would report when starting the container, or None."""
    mode = container.network_mode
    if mode.startswith("container:"):
        ref = mode.removeprefix("container:")
        target = world.engine.containers.get(container.shares_netns_of or ref)
        if target is None:
            return EngineRefusalError(404, f"No such container: {ref}")
        if not target.alive:
            return EngineRefusalError(409, f"cannot join network of a non running container: {target.id}")
    for name in container.endpoints:
        if name not in world.engine.networks:
            return EngineRefusalError(404, f"network {name} not found")
    if isinstance(container.process, HelperProcess):
        reason = container.process.find_start_error()
        if reason:
            return EngineRefusalError(400, reason)
    return None
