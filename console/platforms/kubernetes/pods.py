"""Parses a pod manifest into `InstanceFacts`, based on the pod's main container."""

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

from console.model.component import ROLE_BY_CLIENT_PORT, ROLE_BY_FAMILY, Role
from console.monitor.observe.instance_facts import ALLOW_LABEL, ENVIRONMENT_LABEL, InstanceFacts
from console.tikv.command_line import find_program_role, list_advertised_addresses
from console.util.finite_number import parse_int
from console.util.input.shapes import read_list, read_mapping
from console.util.safe_output import clean_line

# Both versions of TiDB Operator set these two labels.
CLUSTER_LABEL = "app.kubernetes.io/instance"
COMPONENT_LABEL = "app.kubernetes.io/component"
ZONE_LABEL = "topology.kubernetes.io/zone"  # a node label, which newer API servers copy to pods
# Chaos Mesh's pod-failure swaps in this image. It starts successfully if the container specifies no command.
_PAUSE_IMAGE = re.compile(r"(^|/)pause([:@]|$)")
# These servers may use the same port number or image as PD or TiKV.
_OTHER_SERVER = re.compile(r"(etcd|tso|scheduling|resource-manager|router|tikv-worker)([:@].*)?")
# TiDB Operator v2 can move any of these ports, and v1 moves TiCDC's. Their names stay the same.
_NAME_BY_DEFAULT_PORT = {
    Role.PD.traits.port: "client",
    Role.STORE.traits.client_port: "client",
    Role.STORE.traits.port: "status",
    Role.TIDB.traits.client_port: "mysql-client",
    Role.TIDB.traits.port: "status",
    Role.TICDC.traits.port: "ticdc",
}
MAX_REASON_LENGTH = 300
_NORMAL_WAIT_REASONS = ("CrashLoopBackOff", "ContainerCreating", "PodInitializing")
_QUANTITY_PATTERN = re.compile(r"(\d{1,15}(?:\.\d{1,9})?)([mkMGT]|[KMGT]i)?")
_FACTOR_BY_SUFFIX = {
    "m": 1e-3,
    "k": 1e3,
    "M": 1e6,
    "G": 1e9,
    "T": 1e12,
    "Ki": 2**10,
    "Mi": 2**20,
    "Gi": 2**30,
    "Ti": 2**40,
}


class _ContainerState(NamedTuple):
    """The `state` and `lastState` of a container status. A state that does not apply is an empty mapping."""

    running: Mapping[str, Any]
    waiting: Mapping[str, Any]
    is_terminated: bool
    last_termination: Mapping[str, Any]  # the current `terminated` state, or else the previous one

    @property
    def docker_state(self) -> str:
        """The equivalent Docker state."""
        if self.running:
            return "running"
        if self.is_terminated:
            return "exited"
        if self.waiting and self.last_termination:
            return "restarting"
        return "created"


def _parse_container_state(container_status: Mapping[str, Any]) -> _ContainerState:
    state = read_mapping(container_status.get("state"))
    running = read_mapping(state.get("running"))
    waiting = read_mapping(state.get("waiting"))
    terminated = read_mapping(state.get("terminated"))
    last_termination = terminated or read_mapping(read_mapping(container_status.get("lastState")).get("terminated"))

    if running and _PAUSE_IMAGE.search(str(container_status.get("image"))):
        # The container runs the pause image instead of the server, so report the server as terminated.
        return _ContainerState(running={}, waiting=waiting, is_terminated=True, last_termination=last_termination)
    return _ContainerState(running, waiting, is_terminated=bool(terminated), last_termination=last_termination)


def parse_pod(pod: Mapping[str, Any], namespace_labels: Mapping[str, str]) -> InstanceFacts:
    """Parse a pod manifest.

    Args:
        namespace_labels: The console's labels on the namespace. The pod's labels can restrict them further.
    """
    metadata = read_mapping(pod.get("metadata"))
    spec = read_mapping(pod.get("spec"))
    pod_status = read_mapping(pod.get("status"))
    labels = {str(k): str(v) for k, v in read_mapping(metadata.get("labels")).items()}
    name = str(metadata.get("name", ""))
    role, container = _find_main_container(labels, read_list(spec.get("containers")))
    command = _read_command(container)
    container_status = _find_container_status(pod_status, str(container.get("name", "")))
    state = _parse_container_state(container_status)
    reason = "" if state.running else _explain_not_running(pod_status, container, state)
    return InstanceFacts(
        id=str(metadata.get("uid", "")),
        name=name,
        service=name,
        role=role,
        project=labels.get(CLUSTER_LABEL, ""),
        image=str(container_status.get("image") or container.get("image") or ""),
        command=command,
        state=state.docker_state,
        running=bool(state.running),
        paused=False,
        exit_code=parse_int(state.last_termination.get("exitCode")) or 0,
        oom=state.last_termination.get("reason") == "OOMKilled",
        started_at=str(state.running.get("startedAt") or state.last_termination.get("startedAt") or ""),
        restart_count=parse_int(container_status.get("restartCount")) or 0,
        restart_policy=str(spec.get("restartPolicy", "")),
        pid=0,
        network_mode="host" if spec.get("hostNetwork") is True else "",
        labels={**labels, **_read_console_labels(labels, namespace_labels)},
        networks={"pods": {"IPAddress": str(pod_status.get("podIP", ""))}},
        host=str(spec.get("nodeName", "")),
        zone=labels.get(ZONE_LABEL, ""),
        namespace=str(metadata.get("namespace", "")),
        reason=clean_line(reason, MAX_REASON_LENGTH),
        limits=_read_limits(container),
        addresses=_list_addresses(name, metadata, spec, pod_status, command),
    )


def _read_command(container: Mapping[str, Any]) -> tuple[str, ...]:
    words = [*read_list(container.get("command")), *read_list(container.get("args"))]
    return tuple(str(word) for word in words)


def _explain_not_running(pod_status: Mapping[str, Any], container: Mapping[str, Any], state: _ContainerState) -> str:
    """Return why a container is not running, or an empty string if its program simply exited."""
    if _PAUSE_IMAGE.search(str(container.get("image"))):  # the exit code only shows that it failed to start
        return "was switched to a pause image"
    unscheduled_condition = _find_unscheduled_condition(pod_status)
    if unscheduled_condition.get("reason"):
        return _describe_cause("is Pending", unscheduled_condition)
    if pod_status.get("phase") == "Failed" and pod_status.get("reason"):
        return _describe_cause("was terminated", pod_status)
    waiting_reason = state.waiting.get("reason")
    if waiting_reason and waiting_reason not in _NORMAL_WAIT_REASONS:
        return _describe_cause("cannot start", state.waiting)
    if state.last_termination.get("reason") in ("StartError", "ContainerCannotRun"):
        return _describe_cause("cannot start", state.last_termination)
    if pod_status.get("phase") == "Pending" and not state.last_termination:
        return "is Pending"
    return ""


def _find_unscheduled_condition(pod_status: Mapping[str, Any]) -> Mapping[str, Any]:
    for entry in read_list(pod_status.get("conditions")):
        condition = read_mapping(entry)
        if condition.get("type") == "PodScheduled" and condition.get("status") == "False":
            return condition
    return {}


def _describe_cause(summary: str, cause: Mapping[str, Any]) -> str:
    if cause.get("message"):
        return f"{summary} ({cause['reason']}: {cause['message']})"
    return f"{summary} ({cause['reason']})"


def _read_limits(container: Mapping[str, Any]) -> dict[str, int]:
    """Return a container's resource limits, using Docker's names."""
    limits = read_mapping(read_mapping(container.get("resources")).get("limits"))
    docker_limits = {}
    for resource, name, unit in (("cpu", "NanoCpus", 1e9), ("memory", "Memory", 1)):
        if quantity := _QUANTITY_PATTERN.fullmatch(str(limits.get(resource))):
            docker_limits[name] = round(float(quantity[1]) * _FACTOR_BY_SUFFIX.get(quantity[2], 1) * unit)
    return docker_limits


def get_container_name(pod: Mapping[str, Any]) -> str:
    return str(_read_main_container(pod).get("name", ""))


def _read_main_container(pod: Mapping[str, Any]) -> Mapping[str, Any]:
    labels = read_mapping(read_mapping(pod.get("metadata")).get("labels"))
    containers = read_list(read_mapping(pod.get("spec")).get("containers"))
    _, container = _find_main_container(labels, containers)
    return container


def list_writable_mounts(pod: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    """Return the main container's `volumeMounts` entries that are not read-only."""
    container = _read_main_container(pod)
    return [mount for mount in map(read_mapping, read_list(container.get("volumeMounts"))) if not mount.get("readOnly")]


def find_data_mount(pod: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the main container's `volumeMounts` entry for its data volume, or an empty mapping."""
    for mount in list_writable_mounts(pod):
        path = str(mount.get("mountPath"))
        if "lib" in path or "data" in path:
            return mount
    return {}


def _find_main_container(labels: Mapping[str, Any], containers: Sequence[Any]) -> tuple[Role, Mapping[str, Any]]:
    """Identify the pod's role and main container from the operator's label, a port, or the program name."""
    container_specs = [read_mapping(c) for c in containers]
    component = str(labels.get(COMPONENT_LABEL, ""))
    if component in ROLE_BY_FAMILY:
        return ROLE_BY_FAMILY[component], _find_by_name(container_specs, component)
    for container in container_specs:
        ports = [read_mapping(p).get("containerPort") for p in read_list(container.get("ports"))]
        command = _read_command(container)
        names = (component, str(container.get("name")), str(container.get("image")), *command[:3])
        if any(_OTHER_SERVER.fullmatch(name.rpartition("/")[2]) for name in names):
            continue
        # Do not match TiDB by port, because many other programs listen on 4000.
        for port, role in ROLE_BY_CLIENT_PORT.items():
            if port in ports and role.traits.votes:
                return role, container
        role = find_program_role(str(container.get("image", "")), command)
        if role is not Role.OTHER:
            return role, container
    return Role.OTHER, container_specs[0] if container_specs else {}


def _find_by_name(entries: Sequence[Mapping[str, Any]], name: str) -> Mapping[str, Any]:
    for entry in entries:
        if entry.get("name") == name:
            return entry
    return {}


def _find_container_status(pod_status: Mapping[str, Any], container: str) -> Mapping[str, Any]:
    statuses = [read_mapping(s) for s in read_list(pod_status.get("containerStatuses"))]
    return _find_by_name(statuses, container)


def _read_console_labels(labels: Mapping[str, str], namespace_labels: Mapping[str, str]) -> dict[str, str]:
    """Return a pod's effective allow and environment labels.

    Faults are allowed if the namespace has the allow label and the pod does not opt out.
    """
    allow_values = {labels.get(name, "true").lower() for name in (ALLOW_LABEL, to_kube_label(ALLOW_LABEL))}
    namespace_allow_value = namespace_labels.get(ALLOW_LABEL, "").lower()
    return {
        ALLOW_LABEL: "true" if namespace_allow_value == "true" and allow_values == {"true"} else "false",
        ENVIRONMENT_LABEL: namespace_labels.get(ENVIRONMENT_LABEL, "")
        or labels.get(to_kube_label(ENVIRONMENT_LABEL), ""),
    }


def to_kube_label(label: str) -> str:
    """Convert a console label to its Kubernetes form, such as `chaos-console/allow`."""
    return label.replace(".", "/", 1)


def _list_addresses(
    name: str,
    metadata: Mapping[str, Any],
    spec: Mapping[str, Any],
    pod_status: Mapping[str, Any],
    command: Sequence[str],
) -> tuple[str, ...]:
    """Return all names and addresses of the pod, including the headless service names that PD and TiKV use."""
    namespace = metadata.get("namespace", "")
    host = spec.get("hostname") or name
    subdomain = spec.get("subdomain")
    dns_names = []
    if subdomain:
        in_namespace = f"{host}.{subdomain}.{namespace}"
        dns_names = [f"{host}.{subdomain}", in_namespace, f"{in_namespace}.svc", f"{in_namespace}.svc.cluster.local"]
    all_names = (name, *dns_names, str(pod_status.get("podIP", "")), *list_advertised_addresses(command))
    return tuple(dict.fromkeys(a for a in all_names if a))


def find_pod_port(pod: Mapping[str, Any], default_port: int) -> int:
    """Return the port that the pod's server uses in place of a default port."""
    ports = [read_mapping(each) for each in read_list(_read_main_container(pod).get("ports"))]
    name = _NAME_BY_DEFAULT_PORT.get(default_port)
    named_port = parse_int(_find_by_name(ports, name).get("containerPort")) if name else None
    return named_port or default_port


def list_ports(role: Role) -> list[str]:
    """Return the ports that the console queries for a role, in the form `2379/tcp`."""
    return [role.health_port] if role.health_port else []
