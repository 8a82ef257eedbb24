"""Checks a Compose file for open ports, host privileges, plaintext secrets and error-prone settings.

Unknown fields, and values that are defined outside the file, cannot be checked and are reported as `UNREAD`.
"""

import posixpath
import re
from collections.abc import Callable, Iterator, Mapping
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import Any

from console.monitor.observe.instance_facts import ALLOW_LABEL
from console.util.input.shapes import read_list, read_mapping

from . import CRITICAL, NOTE, UNREAD, WARNING, Weakness
from .compose_secrets import find_secrets
from .compose_values import UNKNOWN_VALUE, interpolate, is_true, read_pairs

CHECKED_POINTS = (
    "exposed ports, the Docker socket, privileges, host namespaces, plaintext secrets, production labels, unpinned "
    "images, missing limits"
)
MAX_EXTENDS = 20  # maximum length of an `extends` chain

# Ports
CRITICAL_PORTS = {2379: "PD", 2380: "PD peer", 20160: "TiKV", 20180: "TiKV status", 2375: "Docker"}
KNOWN_PORTS = {**CRITICAL_PORTS, 4000: "TiDB", 9090: "Prometheus", 3000: "Grafana"}
_PORT_RANGE = re.compile(r"(\d{1,5})(?:-(\d{1,5}))?")  # 2379 or 2379-2380
_MEMBER_IMAGE = re.compile(r"(^|/)(pd|tikv)(-arm64)?(:|@|$)")  # pingcap/tikv:v8.5.0
_OPEN_LISTENER = re.compile(r"(?:0\.0\.0\.0|\[::\]):(\d+)")  # --addr=0.0.0.0:20160

# Mounts and privileges
_SOCKET_PATH = re.compile(
    r"(docker|podman|containerd|crio)\.sock|docker_engine"  # a container engine's socket or Windows pipe
    r"|^(/var)?/run(/(docker|podman|containerd))?$"  # a directory that contains one
)
_SENSITIVE_HOST_PATH = re.compile(
    r"/(etc|proc|sys|dev|boot|usr|var|var/lib|home(/[^/]+)?)|~"  # these directories as a whole
    r"|/(root|etc/(shadow|sudoers|ssh|kubernetes)|var/lib/(docker|kubelet))(/.*)?"  # these, or anything in them
    r"|.*/\.(ssh|kube|aws|docker|gnupg)(/.*)?"  # a user's credentials
)
_STRONG_CAPABILITIES = {
    "ALL", "SYS_ADMIN", "NET_ADMIN", "SYS_PTRACE", "SYS_MODULE", "DAC_READ_SEARCH", "SYS_RAWIO", "SYS_BOOT", "SYS_TIME",
    "BPF", "PERFMON", "MAC_ADMIN", "MAC_OVERRIDE",
}  # fmt: skip

# Fields of the Compose specification
_NAMESPACE_FIELDS = ("network_mode", "pid", "ipc", "uts", "userns_mode", "cgroup")
_LIST_FIELDS = ("ports", "volumes", "cap_add", "security_opt", "devices", "device_cgroup_rules", "volumes_from")
_FILE_FIELDS = ("env_file", "label_file")
_INHERITED_FIELDS = ("extends", "image", "mem_limit", "deploy", "privileged")
_KNOWN_FIELD = re.compile(  # the remaining service fields in the Compose specification
    r"x-.*|annotations|attach|blkio_config|build|cap_drop|cgroup_parent|command|configs|container_name|cpu_\w+|cpus|cpuset"
    r"|credential_spec|depends_on|deploy|develop|dns(_opt|_search)?|domainname|entrypoint|environment|expose|extends"
    r"|external_links|extra_hosts|gpus|group_add|healthcheck|hostname|image|init|isolation|labels|links|logging"
    r"|mac_address|mem_(limit|reservation|swappiness)|memswap_limit|models|networks|oom_(kill_disable|score_adj)|pids_limit"
    r"|platform|post_start|pre_stop|privileged|profiles|pull_policy|read_only|restart|runtime|scale|secrets|shm_size"
    r"|stdin_open|stop_(grace_period|signal)|storage_opt|sysctls|tmpfs|tty|ulimits|use_api_socket|user|working_dir"
)
_TOP_FIELDS = ("version", "name", "services", "networks", "volumes", "configs", "secrets", "models")
ComposeService = Mapping[str, Any]


def check_port(location: str, port: Any, *, is_member: bool = False) -> Iterator[Weakness]:
    """Check a `ports` entry for network exposure. An entry without a host port is published on a random one.

    Args:
        is_member: Whether the service is PD or TiKV, in which case every TCP port is critical.
    """
    host, target, protocol = _parse_port(port)
    address = _parse_bind_address(host)
    if address is not None and _is_loopback(address):
        return

    port_range = _PORT_RANGE.fullmatch(target)
    if address is None or port_range is None:
        reason = "has a variable without a default" if UNKNOWN_VALUE in host + target else "is not valid Compose syntax"
        yield Weakness(UNREAD, location, f"`{port}` {reason}, so it may be exposed to other hosts")
        return

    if protocol.lower() in ("", "tcp"):
        first_port = int(port_range[1])
        last_port = int(port_range[2] or port_range[1])
        known_ports = [number for number in KNOWN_PORTS if first_port <= number <= last_port]
        is_critical = is_member or any(number in CRITICAL_PORTS for number in known_ports)
        names = ", ".join(KNOWN_PORTS[number] for number in known_ports)
        label = f"{target} ({names})" if names else target
    else:
        is_critical = False
        label = f"{target}/{protocol}"
    reach = "all interfaces" if address.is_unspecified else f"the network of {address}"
    yield Weakness(
        CRITICAL if is_critical else WARNING,
        location,
        f"port {label} is open to {reach}",
        f"Bind it to 127.0.0.1, or protect it with TLS: `127.0.0.1:…:{target}`.",
    )


def _parse_port(port: Any) -> tuple[str, str, str]:
    """Return the bind address, container port and protocol of a `ports` entry in long or short syntax."""
    if isinstance(port, Mapping):
        return interpolate(port.get("host_ip")), interpolate(port.get("target")), interpolate(port.get("protocol"))

    mapping, _, protocol = interpolate(port).strip().partition("/")  # HOST:PUBLISHED:TARGET/PROTOCOL
    host_and_published, _, target = mapping.rpartition(":")
    host = host_and_published.rpartition(":")[0]
    return host, target, protocol


def _parse_bind_address(host: str) -> IPv4Address | IPv6Address | None:
    """Return the address that a port is bound to, or None if it is invalid. An empty host means all interfaces."""
    host = host.strip("[]")
    if host == "localhost":
        return ip_address("127.0.0.1")
    try:
        return ip_address(host or "::")
    except ValueError:
        return None


def _is_loopback(address: IPv4Address | IPv6Address) -> bool:
    if isinstance(address, IPv6Address) and address.ipv4_mapped is not None:  # ::ffff:127.0.0.1
        return address.ipv4_mapped.is_loopback
    return address.is_loopback


def is_compose(data: Mapping[str, Any]) -> bool:
    """Return whether a document is a Compose file, including the v1 format with top-level services."""
    return "services" in data or isinstance(data.get("include"), list) or _is_v1_format(data)


def _is_v1_format(data: Mapping[str, Any]) -> bool:
    if not data or "services" in data:
        return False
    return all(read_mapping(service).keys() & {"image", "build"} for service in data.values())


def find_weaknesses(data: Mapping[str, Any]) -> list[Weakness]:
    """Return the issues in all services, followed by those in the other top-level sections."""
    data = {"services": data} if _is_v1_format(data) else data
    services = read_mapping(data.get("services"))
    weaknesses = []
    if not services:
        weaknesses.append(Weakness(UNREAD, "services", "missing or not a mapping"))

    for name, own_fields in services.items():
        location = f"services.{name}"
        if not isinstance(own_fields, Mapping):
            weaknesses.append(Weakness(UNREAD, location, "not a mapping"))
            continue
        service = _extend_service(own_fields, services)
        for check in _SERVICE_CHECKS:
            weaknesses.extend(check(location, service))
    return [*weaknesses, *_check_top_level_fields(data)]


def _extend_service(service: ComposeService, services: Mapping[str, Any]) -> ComposeService:
    """Merge in the fields that a service inherits through `extends` within the same file.

    Inherited lists are checked on the service that defines them. `extends` is kept if it cannot be resolved.
    """
    for _ in range(MAX_EXTENDS):
        extends = service.get("extends")
        name = extends.get("service") if isinstance(extends, Mapping) and "file" not in extends else extends
        if not isinstance(name, str) or not isinstance(services.get(name), Mapping):
            break
        inherited_fields = {field: value for field, value in services[name].items() if field in _INHERITED_FIELDS}
        own_fields = {field: value for field, value in service.items() if field != "extends"}
        service = {**inherited_fields, **own_fields}
    return service


def _check_top_level_fields(data: Mapping[str, Any]) -> Iterator[Weakness]:
    for field, value in data.items():
        if field == "include":
            yield Weakness(UNREAD, "include", f"the services of {value} are in other files", "Review those too.")
        elif field not in _TOP_FIELDS and not str(field).startswith("x-"):
            yield Weakness(UNREAD, str(field), "unknown top-level Compose field")
        elif field in ("configs", "volumes", "secrets"):
            for name, part in read_mapping(value).items():
                options = read_mapping(read_mapping(part).get("driver_opts"))
                yield from find_secrets(f"{field}.{name}", read_mapping(part))
                yield from _check_host_path(f"{field}.{name}", interpolate(options.get("device")))


def _report_unreadable_fields(location: str, service: ComposeService) -> Iterator[Weakness]:
    """Report the fields of a service that cannot be checked.

    These are fields that refer to something outside the file, have the wrong type, use a variable without a default, or
    are unknown.
    """
    for field, value in service.items():
        place = f"{location}.{field}"
        if value in (None, "", [], {}):
            continue
        if field in _FILE_FIELDS or field == "extends":
            yield Weakness(UNREAD, place, f"`{value}` is not in this file", "Review it too.")
        elif field in (*_LIST_FIELDS, "environment", "labels"):
            allowed_types = list if field in _LIST_FIELDS else (list, Mapping)
            if not isinstance(value, allowed_types):
                yield Weakness(UNREAD, place, "not a list")
            elif field in ("cap_add", "security_opt") and UNKNOWN_VALUE in interpolate(value):
                yield Weakness(UNREAD, place, "contains a variable without a default")
            elif field == "volumes_from" and "container:" in str(value):
                yield Weakness(UNREAD, place, "the mounts of another container are not in this file")
        elif field in (*_NAMESPACE_FIELDS, "privileged"):
            if interpolate(value) == UNKNOWN_VALUE:
                yield Weakness(UNREAD, place, "variable without a default")
        elif not _KNOWN_FIELD.fullmatch(str(field)):
            yield Weakness(UNREAD, place, "unknown service field")


def _check_ports(location: str, service: ComposeService) -> Iterator[Weakness]:
    is_member = _MEMBER_IMAGE.search(interpolate(service.get("image"))) is not None
    if interpolate(service.get("network_mode")) == "host":
        for port in _OPEN_LISTENER.findall(interpolate([service.get("entrypoint"), service.get("command")])):
            yield from check_port(f"{location}.network_mode", port, is_member=is_member)
    for port in read_list(service.get("ports")):
        yield from check_port(f"{location}.ports", port, is_member=is_member)


def _check_mounts(location: str, service: ComposeService) -> Iterator[Weakness]:
    if is_true(service.get("use_api_socket")):
        yield from _check_host_path(f"{location}.use_api_socket", "/run/docker.sock")
    for volume in read_list(service.get("volumes")):
        if isinstance(volume, Mapping):
            source = interpolate(volume.get("source"))
            target = interpolate(volume.get("target"))
        else:
            with_tilde = re.sub(r"^\$(\{HOME\}|HOME\b)", "~", str(volume))
            source, _, target = interpolate(with_tilde).partition(":")

        if source == UNKNOWN_VALUE and not _SOCKET_PATH.search(target):
            yield Weakness(
                UNREAD, f"{location}.volumes", f"the mount source for {target} is a variable without a default"
            )
        elif target:  # a single path is an anonymous volume
            host_path = target if source == UNKNOWN_VALUE else source  # a socket target gives away an unknown source
            yield from _check_host_path(f"{location}.volumes", host_path)


def _check_host_path(location: str, source: str) -> Iterator[Weakness]:
    path = posixpath.normpath(source)
    if _SOCKET_PATH.search(path):
        message = "the Docker socket is mounted: a process in this container can become root on the host"
        yield Weakness(CRITICAL, location, message, "Remove it, or use a read-only proxy.")
    elif path in ("/", "//") or _SENSITIVE_HOST_PATH.fullmatch(path):
        gravity = WARNING if path.strip("/") else CRITICAL
        yield Weakness(gravity, location, f"host path {path} is mounted", "Mount only the required directory.")


def _check_privileges(location: str, service: ComposeService) -> Iterator[Weakness]:
    parts = {location: service, f"{location}.build": read_mapping(service.get("build"))}
    for hook in ("post_start", "pre_stop"):
        for index, step in enumerate(read_list(service.get(hook))):
            parts[f"{location}.{hook}.{index}"] = read_mapping(step)
    for place, part in parts.items():
        if is_true(part.get("privileged")):
            message = "the container has root privileges on the host"
            yield Weakness(CRITICAL, f"{place}.privileged", message, "Add only the required capabilities.")

    added_capabilities = {interpolate(c).upper().removeprefix("CAP_") for c in read_list(service.get("cap_add"))}
    if strong := sorted(_STRONG_CAPABILITIES & added_capabilities):
        yield Weakness(WARNING, f"{location}.cap_add", f"{', '.join(strong)} grants privileges outside the container")

    for namespace in _NAMESPACE_FIELDS:
        if interpolate(service.get(namespace)) == "host":
            remedy = (
                "It binds host ports, and network faults would affect the host." if namespace == "network_mode" else ""
            )
            yield Weakness(WARNING, f"{location}.{namespace}", "it shares the host's namespace", remedy)

    for option in map(interpolate, read_list(service.get("security_opt"))):
        if re.search(r"unconfined|label[:=]disable", option):
            yield Weakness(WARNING, f"{location}.security_opt", f"{option} disables a protection")

    for field in ("devices", "device_cgroup_rules"):
        if service.get(field):
            yield Weakness(WARNING, f"{location}.{field}", "the container can access host devices")


def _check_labels(location: str, service: ComposeService) -> Iterator[Weakness]:
    labels = {name: interpolate(value).lower() for name, value in read_pairs(service.get("labels")).items()}
    is_production = any(value in ("production", "prod") for name, value in labels.items() if "env" in name.lower())
    if labels.get(ALLOW_LABEL) == "true" and is_production:
        yield Weakness(
            CRITICAL,
            f"{location}.labels",
            f"labeled production, but {ALLOW_LABEL}=true allows faults",
            "The guard refuses them; remove the label.",
        )


def _check_image_and_memory(location: str, service: ComposeService) -> Iterator[Weakness]:
    name = interpolate(service.get("image"))
    if name.endswith(UNKNOWN_VALUE):
        yield Weakness(UNREAD, f"{location}.image", "the image tag is a variable without a default")
    elif name and not _is_pinned(name):
        yield Weakness(
            NOTE, f"{location}.image", f"{name} is unpinned, so the next start may run a different version", "Pin it."
        )

    deploy = read_mapping(service.get("deploy"))
    resources = read_mapping(deploy.get("resources"))
    limits = read_mapping(resources.get("limits"))
    if not (service.get("mem_limit") or limits.get("memory") or service.get("extends")):
        yield Weakness(
            NOTE,
            f"{location}.mem_limit",
            "no memory limit: it may use up the host's memory, and the kernel may then kill any process",
        )


def _is_pinned(image: str) -> bool:
    """Return whether an image reference has a digest, or a tag other than `latest`."""
    if "@" in image:
        return True
    has_tag = ":" in image.rpartition("/")[2]  # a colon before the last slash is a registry port
    return has_tag and not image.endswith(":latest")


_SERVICE_CHECKS: tuple[Callable[[str, ComposeService], Iterator[Weakness]], ...] = (
    _check_ports, _check_mounts, _check_privileges, find_secrets, _check_labels, _check_image_and_memory,
    _report_unreadable_fields,
)  # fmt: skip
