"""Builds the Engine API 1.41 JSON objects for containers, networks and images, matching Docker 20.10.24."""

from __future__ import annotations

import hashlib
from typing import Any

from console.sim.physics.engine.containers import Image, Network, NetworkEndpoint, SimContainer
from console.sim.physics.kernel.kernel import SimKernel, format_rfc3339
from console.sim.physics.world import World

ZERO_TIME = "0001-01-01T00:00:00Z"


def format_duration(seconds: float) -> str:
    """Format a duration as `docker ps` does."""
    whole_seconds = int(seconds)
    if whole_seconds < 1:
        return "Less than a second"
    if whole_seconds == 1:
        return "1 second"
    if whole_seconds < 60:
        return f"{whole_seconds} seconds"
    minutes = whole_seconds // 60
    if minutes == 1:
        return "About a minute"
    if minutes < 60:
        return f"{minutes} minutes"
    hours = round(seconds / 3600)
    if hours == 1:
        return "About an hour"
    for limit, unit, name in ((48, 1, "hours"), (336, 24, "days"), (1440, 168, "weeks"), (17520, 720, "months")):
        if hours < limit:
            return f"{hours // unit} {name}"
    return f"{hours // 8760} years"


def format_moment(kernel: SimKernel, at: float | None) -> str:
    """Format a simulation time as RFC 3339, or as Go's zero time if it is None."""
    return ZERO_TIME if at is None else format_rfc3339(kernel.get_wall_time(at))


def format_status(kernel: SimKernel, c: SimContainer) -> str:
    """Format a container status, such as `Up 3 minutes (Paused)` or `Exited (137) 2 seconds ago`."""
    if c.alive:
        up_text = f"Up {format_duration(kernel.now - (c.started_at or 0.0))}"
        return f"{up_text} (Paused)" if c.status == "paused" else up_text
    if c.status == "created":
        return "Created"
    ago = format_duration(kernel.now - (c.finished_at or 0.0))
    word = "Restarting" if c.status == "restarting" else "Exited"
    return f"{word} ({c.exit_code}) {ago} ago"


def format_command(c: SimContainer) -> str:
    """Format the entrypoint and arguments as one line, quoting arguments that contain spaces."""
    words = [*(c.entrypoint or c.image.entrypoint), *(c.command or c.image.command)]
    return " ".join(f"'{w}'" if " " in w else w for w in words)


def build_host_config(c: SimContainer) -> dict[str, Any]:
    """Build the `HostConfig` object of an inspect response."""
    limits = c.limits
    bindings = {
        f"{container_port}/tcp": [{"HostIp": "127.0.0.1", "HostPort": str(host_port)}]
        for container_port, host_port in c.ports.items()
    }
    return {
        "Binds": list(c.binds) or None,
        "ContainerIDFile": "",
        "LogConfig": {"Type": "json-file", "Config": {}},
        "NetworkMode": c.network_mode,
        "PortBindings": bindings,
        "RestartPolicy": {"Name": limits.restart_policy, "MaximumRetryCount": limits.restart_max},
        "AutoRemove": c.auto_remove,
        "VolumeDriver": "",
        "VolumesFrom": [c.volumes_from] if c.volumes_from else None,
        "CapAdd": list(c.cap_add) or None,
        "CapDrop": None,
        "CgroupnsMode": "host",
        "Dns": [],
        "DnsOptions": [],
        "DnsSearch": [],
        "ExtraHosts": None,
        "GroupAdd": None,
        "IpcMode": "private",
        "Cgroup": "",
        "Links": None,
        "OomScoreAdj": 0,
        "PidMode": "",
        "Privileged": False,
        "PublishAllPorts": False,
        "ReadonlyRootfs": False,
        "SecurityOpt": None,
        "UTSMode": "",
        "UsernsMode": "",
        "ShmSize": 67108864,
        "Runtime": "runc",
        "ConsoleSize": [0, 0],
        "Isolation": "",
        "CpuShares": limits.cpu_shares,
        "Memory": limits.memory,
        "NanoCpus": limits.nano_cpus,
        "CgroupParent": c.cgroup_parent,
        "BlkioWeight": limits.blkio_weight,
        "BlkioWeightDevice": [],
        "BlkioDeviceReadBps": [],
        "BlkioDeviceWriteBps": [],
        "BlkioDeviceReadIOps": [],
        "BlkioDeviceWriteIOps": [],
        "CpuPeriod": limits.cpu_period,
        "CpuQuota": limits.cpu_quota,
        "CpuRealtimePeriod": 0,
        "CpuRealtimeRuntime": 0,
        "CpusetCpus": limits.cpuset_cpus,
        "CpusetMems": "",
        "Devices": [],
        "DeviceCgroupRules": None,
        "DeviceRequests": None,
        "KernelMemory": 0,
        "KernelMemoryTCP": 0,
        "MemoryReservation": limits.memory_reservation,
        "MemorySwap": limits.memory_swap,
        "MemorySwappiness": None,
        "OomKillDisable": False,
        "PidsLimit": limits.pids or None,
        "Ulimits": [],
        "CpuCount": 0,
        "CpuPercent": 0,
        "IOMaximumIOps": 0,
        "IOMaximumBandwidth": 0,
    }


Json = dict[str, Any]


def _hash_text(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


def build_state(world: World, c: SimContainer) -> Json:
    """Build the `State` object of an inspect response. As in Docker, a restarting container counts as running."""
    return {
        "Status": c.status,
        "Running": c.alive or c.status == "restarting",
        "Paused": c.status == "paused",
        "Restarting": c.status == "restarting",
        "OOMKilled": c.oom_killed,
        "Dead": False,
        "Pid": c.pid,
        "ExitCode": c.exit_code,
        "Error": c.error,
        "StartedAt": format_moment(world.kernel, c.started_at),
        "FinishedAt": format_moment(world.kernel, c.finished_at),
    }


def _build_endpoint(world: World, c: SimContainer, e: NetworkEndpoint, listed: bool) -> Json:
    network = world.engine.networks.get(e.network)
    is_up = bool(e.address)
    address_config = {"IPv4Address": e.asked_address} if e.asked_address else {}
    return {
        "IPAMConfig": None if e.asked_address is None else address_config,
        "Links": None,
        "Aliases": None if listed else list(dict.fromkeys([*e.aliases, c.id[:12]])),
        "NetworkID": network.id if network else "",
        "EndpointID": e.endpoint_id if is_up else "",
        "Gateway": network.gateway if is_up and network else "",
        "IPAddress": e.address,
        "IPPrefixLen": 24 if is_up else 0,
        "IPv6Gateway": "",
        "GlobalIPv6Address": "",
        "GlobalIPv6PrefixLen": 0,
        "MacAddress": e.mac if is_up else "",
        "DriverOpts": None,
    }


def _list_published_ports(c: SimContainer) -> Json:
    """Build `NetworkSettings.Ports`, which is empty if the container is stopped or has no network."""
    if not c.alive or not c.address:
        return {}
    return {
        f"{container_port}/tcp": [{"HostIp": "127.0.0.1", "HostPort": str(host_port)}]
        for container_port, host_port in c.ports.items()
    }


def _list_mounts(c: SimContainer) -> list[Json]:
    return [
        _build_mount(name, place, "ro" not in _find_mount_mode(c, place)) for place, name in sorted(c.volumes.items())
    ]


def _find_mount_mode(c: SimContainer, place: str) -> list[str]:
    return next((b.split(":")[2].split(",") for b in c.binds if b.split(":")[1:2] == [place] and b.count(":") > 1), [])


def _build_mount(name: str, place: str, writable: bool) -> Json:
    """Build one element of `Mounts`."""
    return {
        "Type": "volume",
        "Name": name,
        "Source": f"/var/lib/docker/volumes/{name}/_data",
        "Destination": place,
        "Driver": "local",
        "Mode": "rw" if writable else "ro",
        "RW": writable,
        "Propagation": "",
    }


def build_volume(world: World, name: str) -> Json:
    """Build one volume of `GET /volumes`."""
    return {
        "CreatedAt": format_rfc3339(world.kernel.get_wall_time(0.0)),
        "Driver": "local",
        "Labels": None,
        "Mountpoint": f"/var/lib/docker/volumes/{name}/_data",
        "Name": name,
        "Options": None,
        "Scope": "local",
    }


def _build_config(c: SimContainer) -> Json:
    return {
        "Hostname": c.hostname,
        "Domainname": "",
        "User": "",
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
        "ExposedPorts": {f"{port}/tcp": {} for port in c.ports} or None,
        "Tty": False,
        "OpenStdin": False,
        "StdinOnce": False,
        "Env": list(c.env) or None,
        "Cmd": list(c.command or c.image.command) or None,
        "Image": c.image.tag,
        "Volumes": None,
        "WorkingDir": "",
        "Entrypoint": list(c.entrypoint or c.image.entrypoint) or None,
        "OnBuild": None,
        "Labels": dict(sorted(c.labels.items())),
    }


def build_inspection(world: World, c: SimContainer) -> Json:
    """Build the `GET /containers/x/json` response."""
    words = [*(c.entrypoint or c.image.entrypoint), *(c.command or c.image.command)]
    place = f"/var/lib/docker/containers/{c.id}"
    sandbox = _hash_text(f"{c.id}{c.started_at}") if c.started_at is not None and not c.shares_netns_of else ""
    return {
        "Id": c.id,
        "Created": format_rfc3339(world.kernel.get_wall_time(c.created)),
        "Path": words[0] if words else "",
        "Args": words[1:],
        "State": build_state(world, c),
        "Image": c.image.id,
        "ResolvConfPath": f"{place}/resolv.conf",
        "HostnamePath": f"{place}/hostname",
        "HostsPath": f"{place}/hosts",
        "LogPath": f"{place}/{c.id}-json.log",
        "Name": f"/{c.name}",
        "RestartCount": c.restart_count,
        "Driver": "overlay2",
        "Platform": "linux",
        "MountLabel": "",
        "ProcessLabel": "",
        "AppArmorProfile": "",
        "ExecIDs": None,
        "HostConfig": build_host_config(c),
        "GraphDriver": {"Data": {}, "Name": "overlay2"},
        "Mounts": _list_mounts(c),
        "Config": _build_config(c),
        "NetworkSettings": {
            "Bridge": "",
            "SandboxID": sandbox,
            "HairpinMode": False,
            "LinkLocalIPv6Address": "",
            "LinkLocalIPv6PrefixLen": 0,
            "Ports": _list_published_ports(c),
            "SandboxKey": f"/var/run/docker/netns/{sandbox[:12]}" if sandbox else "",
            "SecondaryIPAddresses": None,
            "SecondaryIPv6Addresses": None,
            "EndpointID": "",
            "Gateway": "",
            "GlobalIPv6Address": "",
            "GlobalIPv6PrefixLen": 0,
            "IPAddress": "",
            "IPPrefixLen": 0,
            "IPv6Gateway": "",
            "MacAddress": "",
            "Networks": {name: _build_endpoint(world, c, e, listed=False) for name, e in sorted(c.endpoints.items())},
        },
    }


def build_list_entry(world: World, c: SimContainer) -> Json:
    """Build one element of `GET /containers/json`."""
    is_up = c.alive and bool(c.address)
    ports = [
        {"IP": "127.0.0.1", "PrivatePort": container_port, "PublicPort": host_port, "Type": "tcp"}
        for container_port, host_port in c.ports.items()
    ]
    return {
        "Id": c.id,
        "Names": [f"/{c.name}"],
        "Image": c.image.tag,
        "ImageID": c.image.id,
        "Command": format_command(c),
        "Created": int(world.kernel.get_wall_time(c.created)),
        "Ports": ports if is_up else [],
        "Labels": dict(sorted(c.labels.items())),
        "State": c.status,
        "Status": format_status(world.kernel, c),
        "HostConfig": {"NetworkMode": c.network_mode},
        "NetworkSettings": {
            "Networks": {name: _build_endpoint(world, c, e, listed=True) for name, e in sorted(c.endpoints.items())}
        },
        "Mounts": _list_mounts(c),
    }


def build_network(world: World, n: Network, detailed: bool) -> Json:
    """Build a network object. Attached containers are included only if `detailed` is set."""
    members = {}
    if detailed:
        for id_ in sorted(n.members):
            c = world.engine.containers.get(id_)
            if c is not None and n.name in c.endpoints:
                e = c.endpoints[n.name]
                members[c.id] = {
                    "Name": c.name,
                    "EndpointID": e.endpoint_id,
                    "MacAddress": e.mac,
                    "IPv4Address": f"{e.address}/24",
                    "IPv6Address": "",
                }
    config = [{"Subnet": f"{n.subnet}.0/24", "Gateway": n.gateway}] if n.subnet else []
    return {
        "Name": n.name,
        "Id": n.id,
        "Created": format_rfc3339(world.kernel.get_wall_time(n.created)),
        "Scope": "local",
        "Driver": n.driver,
        "EnableIPv6": False,
        "IPAM": {"Driver": "default", "Options": {} if n.subnet else None, "Config": config},
        "Internal": False,
        "Attachable": False,
        "Ingress": False,
        "ConfigFrom": {"Network": ""},
        "ConfigOnly": False,
        "Containers": members,
        "Options": {},
        "Labels": n.labels,
    }


def build_image_entry(world: World, i: Image) -> Json:
    """Build one element of `GET /images/json`."""
    return {
        "Containers": -1,
        "Created": int(world.kernel.get_wall_time(i.created)),
        "Id": i.id,
        "Labels": i.labels or None,
        "ParentId": "",
        "RepoDigests": None,
        "RepoTags": [i.tag],
        "SharedSize": -1,
        "Size": i.size,
        "VirtualSize": i.size,
    }


def build_image(world: World, i: Image) -> Json:
    """Build the `GET /images/x/json` response."""
    config = {
        "Hostname": "",
        "User": "",
        "Env": None,
        "Cmd": list(i.command) or None,
        "Entrypoint": list(i.entrypoint) or None,
        "Labels": i.labels or None,
    }
    return {
        "Id": i.id,
        "RepoTags": [i.tag],
        "RepoDigests": [],
        "Parent": "",
        "Comment": "",
        "Created": format_rfc3339(world.kernel.get_wall_time(i.created)),
        "Container": "",
        "ContainerConfig": config,
        "DockerVersion": "20.10.24",
        "Author": "",
        "Config": config,
        "Architecture": "amd64",
        "Os": "linux",
        "Size": i.size,
        "VirtualSize": i.size,
        "GraphDriver": {"Data": {}, "Name": "overlay2"},
        "RootFS": {"Type": "layers", "Layers": [f"sha256:{_hash_text(i.id)}"]},
        "Metadata": {"LastTagTime": format_rfc3339(world.kernel.get_wall_time(i.created))},
    }
