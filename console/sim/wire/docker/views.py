"""Builds the Engine API 1.41 JSON objects for containers, networks and images, matching Docker 20.10.24."""

import hashlib
from typing import Any

from console.sim.physics.engine.containers import Image, Network, NetworkEndpoint, SimContainer
from console.sim.physics.kernel.kernel import SimKernel, format_rfc3339
from console.sim.physics.world import World

ZERO_TIME = "0001-01-01T00:00:00Z"
HOURS_PER_DAY = 24
HOURS_PER_WEEK = 7 * HOURS_PER_DAY
HOURS_PER_MONTH = 30 * HOURS_PER_DAY
HOURS_PER_YEAR = 365 * HOURS_PER_DAY

Json = dict[str, Any]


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
    return _format_hours(round(seconds / 3600))


def _format_hours(hours: int) -> str:
    if hours == 1:
        return "About an hour"
    if hours < 2 * HOURS_PER_DAY:
        return f"{hours} hours"
    if hours < 2 * HOURS_PER_WEEK:
        return f"{hours // HOURS_PER_DAY} days"
    if hours < 2 * HOURS_PER_MONTH:
        return f"{hours // HOURS_PER_WEEK} weeks"
    if hours < 2 * HOURS_PER_YEAR:
        return f"{hours // HOURS_PER_MONTH} months"
    return f"{hours // HOURS_PER_YEAR} years"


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
    quoted_args = []
    for arg in _build_argv(c):
        quoted_args.append(f"'{arg}'" if " " in arg else arg)
    return " ".join(quoted_args)


def _build_argv(container: SimContainer) -> list[str]:
    entrypoint = container.entrypoint or container.image.entrypoint
    command = container.command or container.image.command
    return [*entrypoint, *command]


def _build_port_bindings(container: SimContainer) -> Json:
    return {
        f"{container_port}/tcp": [{"HostIp": "127.0.0.1", "HostPort": str(host_port)}]
        for container_port, host_port in container.ports.items()
    }


def build_host_config(c: SimContainer) -> dict[str, Any]:
    """Build the `HostConfig` object of an inspect response."""
    limits = c.limits
    return {
        "Binds": list(c.binds) or None,
        "ContainerIDFile": "",
        "LogConfig": {"Type": "json-file", "Config": {}},
        "NetworkMode": c.network_mode,
        "PortBindings": _build_port_bindings(c),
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


def _build_endpoints(world: World, container: SimContainer, *, listed: bool) -> Json:
    """Build `NetworkSettings.Networks`. Aliases are omitted if the result is for the container list."""
    return {
        name: _build_endpoint(world, container, endpoint, listed)
        for name, endpoint in sorted(container.endpoints.items())
    }


def _build_endpoint(world: World, container: SimContainer, endpoint: NetworkEndpoint, listed: bool) -> Json:
    network = world.engine.networks.get(endpoint.network)
    ipam_config: Json | None = None
    if endpoint.asked_address is not None:
        ipam_config = {"IPv4Address": endpoint.asked_address} if endpoint.asked_address else {}
    unique_aliases = list(dict.fromkeys([*endpoint.aliases, container.id[:12]]))

    view: Json = {
        "IPAMConfig": ipam_config,
        "Links": None,
        "Aliases": None if listed else unique_aliases,
        "NetworkID": network.id if network else "",
        "EndpointID": "",
        "Gateway": "",
        "IPAddress": endpoint.address,
        "IPPrefixLen": 0,
        "IPv6Gateway": "",
        "GlobalIPv6Address": "",
        "GlobalIPv6PrefixLen": 0,
        "MacAddress": "",
        "DriverOpts": None,
    }
    if endpoint.address:  # the endpoint is up
        view["EndpointID"] = endpoint.endpoint_id
        view["Gateway"] = network.gateway if network else ""
        view["IPPrefixLen"] = 24
        view["MacAddress"] = endpoint.mac
    return view


def _list_published_ports(container: SimContainer) -> Json:
    """Build `NetworkSettings.Ports`, which is empty if the container is stopped or has no network."""
    if not container.alive or not container.address:
        return {}
    return _build_port_bindings(container)


def _list_mounts(container: SimContainer) -> list[Json]:
    mounts = []
    for mount_point, volume in sorted(container.volumes.items()):
        is_writable = "ro" not in _find_mount_options(container, mount_point)
        mounts.append(_build_mount(volume, mount_point, is_writable))
    return mounts


def _find_mount_options(container: SimContainer, mount_point: str) -> list[str]:
    for bind in container.binds:
        fields = bind.split(":")  # source, mount point and options
        if len(fields) > 2 and fields[1] == mount_point:
            return fields[2].split(",")
    return []


def _build_mount(name: str, mount_point: str, writable: bool) -> Json:
    """Build one element of `Mounts`."""
    return {
        "Type": "volume",
        "Name": name,
        "Source": f"/var/lib/docker/volumes/{name}/_data",
        "Destination": mount_point,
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


def _build_config(container: SimContainer) -> Json:
    return {
        "Hostname": container.hostname,
        "Domainname": "",
        "User": "",
        "AttachStdin": False,
        "AttachStdout": False,
        "AttachStderr": False,
        "ExposedPorts": {f"{port}/tcp": {} for port in container.ports} or None,
        "Tty": False,
        "OpenStdin": False,
        "StdinOnce": False,
        "Env": list(container.env) or None,
        "Cmd": list(container.command or container.image.command) or None,
        "Image": container.image.tag,
        "Volumes": None,
        "WorkingDir": "",
        "Entrypoint": list(container.entrypoint or container.image.entrypoint) or None,
        "OnBuild": None,
        "Labels": dict(sorted(container.labels.items())),
    }


def build_inspection(world: World, c: SimContainer) -> Json:
    """Build the `GET /containers/x/json` response."""
    argv = _build_argv(c)
    folder = f"/var/lib/docker/containers/{c.id}"
    sandbox = ""
    sandbox_key = ""
    if c.started_at is not None and not c.shares_netns_of:
        sandbox = _hash_text(f"{c.id}{c.started_at}")
        sandbox_key = f"/var/run/docker/netns/{sandbox[:12]}"
    return {
        "Id": c.id,
        "Created": format_rfc3339(world.kernel.get_wall_time(c.created)),
        "Path": argv[0] if argv else "",
        "Args": argv[1:],
        "State": build_state(world, c),
        "Image": c.image.id,
        "ResolvConfPath": f"{folder}/resolv.conf",
        "HostnamePath": f"{folder}/hostname",
        "HostsPath": f"{folder}/hosts",
        "LogPath": f"{folder}/{c.id}-json.log",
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
            "SandboxKey": sandbox_key,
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
            "Networks": _build_endpoints(world, c, listed=False),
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
        "NetworkSettings": {"Networks": _build_endpoints(world, c, listed=True)},
        "Mounts": _list_mounts(c),
    }


def build_network(world: World, n: Network, detailed: bool) -> Json:
    """Build a network object. Attached containers are included only if `detailed` is set."""
    members = {}
    if detailed:
        for id_ in sorted(n.members):
            container = world.engine.containers.get(id_)
            if container is not None and n.name in container.endpoints:
                endpoint = container.endpoints[n.name]
                members[container.id] = {
                    "Name": container.name,
                    "EndpointID": endpoint.endpoint_id,
                    "MacAddress": endpoint.mac,
                    "IPv4Address": f"{endpoint.address}/24",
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
