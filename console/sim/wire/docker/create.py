"""Implements `POST /containers/create`, mainly for helper containers that share a target's network namespace."""

from __future__ import annotations

import re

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


def create_container(world: World, name: str, body: bytes) -> SimContainer:
    """Create a container from a request body. Raises `EngineRefusalError` if Docker would reject it."""
    config = decode_object(body)
    host = read_object(config, "HostConfig", "ContainerConfigWrapper")
    name = _choose_name(world, name)
    image = world.engine.find_image(read_text(config, "Image", "Config"))
    labels = {str(k): str(v) for k, v in read_object(config, "Labels", "Config").items()}
    container_limits = ContainerLimits()
    changes = {k: v for k, v in read_limits(host, "HostConfig").items() if v}
    for field, value in changes.items():
        setattr(container_limits, field, value)
    container = world.create_container(name, image, labels, container_limits)
    try:
        check_limits(container, {k: v for k, v in changes.items() if k != "memory_swap"}, world.spec.host_cores)
    except EngineRefusalError:
        world.engine.containers.pop(container.id)
        raise
    container.command = read_strings(config, "Cmd", "Config")
    container.entrypoint = read_strings(config, "Entrypoint", "Config")
    container.env = read_strings(config, "Env", "Config")
    container.hostname = read_text(config, "Hostname", "Config") or container.id[:12]
    container.cap_add = read_strings(host, "CapAdd", "HostConfig")
    container.binds = read_strings(host, "Binds", "HostConfig")
    container.volumes = _parse_volumes(container.binds)
    container.volumes_from = _find_volumes_owner(world, read_strings(host, "VolumesFrom", "HostConfig"))
    container.cgroup_parent = read_text(host, "CgroupParent", "HostConfig")
    if (pid_mode := read_text(host, "PidMode", "HostConfig")).startswith("container:"):
        container.shares_processes_of = world.engine.find_container(pid_mode.removeprefix("container:")).id
    container.auto_remove = read_flag(host, "AutoRemove", "HostConfig")
    stop = read_text(config, "StopSignal", "Config")
    container.stop_signal = parse_signal(stop) if stop else 15
    container.stop_grace = float(read_integer(config, "StopTimeout", "Config") or 10)
    networking_config = read_object(config, "NetworkingConfig", "ContainerConfigWrapper")
    _set_network(
        world,
        container,
        read_text(host, "NetworkMode", "HostConfig"),
        read_object(networking_config, "EndpointsConfig", "Networking"),
    )
    add_store_if_new(world, container)
    return container


def _parse_volumes(binds: tuple[str, ...]) -> dict[str, str]:
    """Map mount points to named volumes, ignoring host bind mounts."""
    parts = [bind.split(":") for bind in binds]
    return {p[1]: p[0] for p in parts if len(p) >= 2 and not p[0].startswith("/")}


def _find_volumes_owner(world: World, names: tuple[str, ...]) -> str:
    """Return the ID of the first container in `VolumesFrom`, or an empty string."""
    return world.engine.find_container(names[0].split(":", 1)[0]).id if names else ""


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
    settings_by_network = {_BRIDGE_NAMES.get(name, name): settings for name, settings in endpoints.items()} or {
        _BRIDGE_NAMES.get(mode, mode): None
    }
    for name, wish in settings_by_network.items():
        aliases = read_strings(wish, "Aliases", "EndpointSettings") if isinstance(wish, dict) else ()
        network = world.engine.networks.get(name)
        reserved_address = _find_free_address(world, name, network.subnet if network else "")
        container.endpoints[name] = NetworkEndpoint(
            name, aliases, world.engine.new_id(), reserved_address, mac=build_mac_address(reserved_address)
        )


def _find_free_address(world: World, network: str, subnet: str) -> str:
    taken_addresses = {
        e.reserved for c in world.engine.containers.values() for e in c.endpoints.values() if e.network == network
    }
    return next(a for a in list_addresses(subnet or "172.17.0") if a not in taken_addresses)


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
    if isinstance(container.process, HelperProcess) and (reason := container.process.find_start_error()):
        return EngineRefusalError(400, reason)
    return None
