"""`doctor` checks for Kubernetes. Permissions are tested with access reviews, and faults with dry runs.

*Permissions* are RBAC rules, and *consent* is the namespace label that allows faults. A check with `ok=None` is a
note, which does not fail `doctor`.
"""

import asyncio
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from msgspec import Struct

from console.faults.kind import InjectionSpec
from console.faults.platform import DoctorCheck
from console.faults.version_check import check_versions
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.platforms.kubernetes.pods import ZONE_LABEL, to_kube_label
from console.tikv.command_line import read_flags
from console.util.input.shapes import read_list, read_mapping

from .faults.chaos_kinds import CHAOS_KINDS, ChaosFault
from .faults.chaos_objects import FILTER_ANNOTATION, POD_RESOURCE_BY_KIND, RESOURCE_BY_KIND
from .faults.clock_skew import PodClockSkew
from .faults.packet_loss import PodLoss
from .lab import KubeLab
from .route_checks import check_routes

REVIEWS_PATH = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
DAEMON_NAMESPACE = "chaos-mesh"
ROLE_FILE = "docs/kubernetes-role.yaml"
CHAOS_GROUP = "chaos-mesh.org"
DRY_RUN_DURATION_S = 60.0
# The names of two checks, as printed by `doctor`.
_RBAC_CHECK = "rights"
_CONSENT_CHECK = "permission"
_NO_WEBHOOK = "the API server cannot reach the Chaos Mesh webhook, so its faults cannot be injected or reverted"


class Permission(Struct, frozen=True):
    """An RBAC permission that the console needs in the namespace."""

    verb: str
    resource: str  # may include a subresource, as in `pods/log`
    purpose: str  # what fails without this permission
    group: str = ""


def _build_chaos_permissions(resources: Iterable[str], verbs: Sequence[str], purpose: str) -> tuple[Permission, ...]:
    """Return a permission for every verb on every Chaos Mesh resource."""
    permissions = []
    for resource in resources:
        permissions += [Permission(verb, resource, purpose, CHAOS_GROUP) for verb in verbs]
    return tuple(permissions)


CHAOS_MESH_FAULTS = (*CHAOS_KINDS, PodLoss(), PodClockSkew())
_CHAOS_RESOURCES = sorted({RESOURCE_BY_KIND[fault.object_kind] for fault in CHAOS_MESH_FAULTS})
_CHAOS_VERBS = ("get", "list", "create", "patch", "delete")
NEEDED_PERMISSIONS: tuple[Permission, ...] = (
    *(Permission(verb, "pods", "cannot observe the cluster") for verb in ("get", "list", "watch")),
    Permission("delete", "pods", "cannot inject stop"),
    Permission("get", "pods/log", "cannot read client metrics or logs"),
    Permission("get", "namespaces", f"cannot read the label {to_kube_label(ALLOW_LABEL)}, so faults are not allowed"),
    *_build_chaos_permissions(_CHAOS_RESOURCES, _CHAOS_VERBS, "cannot inject this fault type"),
    # Since 2.8.5, its webhook requires this verb for a PATCH.
    *_build_chaos_permissions(
        _CHAOS_RESOURCES, ("update",), "Chaos Mesh refuses to pause a fault, so reverts are slow"
    ),
)
# Optional. Without these, a fault that a node cannot apply must be removed manually.
WITHDRAWAL_PERMISSIONS = _build_chaos_permissions(
    POD_RESOURCE_BY_KIND.values(), ("get", "patch"), "a fault that a node cannot apply locks the lab"
)
PROXY_PERMISSIONS = (
    Permission("get", "pods/proxy", "cannot query PD or stores"),
    Permission("create", "pods/proxy", "cannot see other users' faults or mark your own, so `revert` fails"),
    Permission("delete", "pods/proxy", "cannot revert PD config faults"),
)
# Older API servers require `get`, and newer ones also require `create`.
TUNNEL_PERMISSIONS = tuple(Permission(v, "pods/portforward", "cannot query PD or stores") for v in ("get", "create"))
# Optional without TLS. If the pod proxy is blocked, the route check fails without them.
CLIENT_PERMISSIONS = tuple(
    Permission(p.verb, p.resource, "no built-in workload, consistency check, read probes or fallback route")
    for p in TUNNEL_PERMISSIONS
)
EXEC_PERMISSIONS = tuple(Permission(v, "pods/exec", "packet loss cannot be diagnosed") for v in ("get", "create"))
_OPTIONAL_PERMISSIONS = (*WITHDRAWAL_PERMISSIONS, *CLIENT_PERMISSIONS, *EXEC_PERMISSIONS)


async def check_all(lab: KubeLab) -> list[DoctorCheck]:
    """Check permissions, consent and every fault type. Raises PlatformError if the API server does not respond."""
    version = read_mapping(await lab.pods.api.request("GET", "/version"))
    server_text = f"{version.get('gitVersion')} at {lab.pods.api.access.server}, context {lab.pods.api.access.context}"
    checks = [DoctorCheck("kubernetes", ok=True, message=server_text)]

    permissions = _list_permissions(lab)
    missing = await _list_missing_permissions(lab, permissions)
    cannot_read_pods = any(permission.resource == "pods" and permission.verb != "delete" for permission in missing)
    if cannot_read_pods:
        return checks + _describe_permissions(missing)

    pods = await lab.discover_instances()
    route_checks = await check_routes(lab.pods, pods)
    pd_ports = {lab.pods.find_port(pod.name, Role.PD.traits.port) for pod in pods if pod.role is Role.PD}
    if any(route.is_forwarded for route in lab.pods.bridge.routes.values() if route.port in pd_ports):
        permissions = tuple(each for each in permissions if each not in PROXY_PERMISSIONS)
        missing = [each for each in missing if each in permissions]
    granted = DoctorCheck(_RBAC_CHECK, ok=True, message=f"all {len(permissions)} required permissions granted")
    checks += _describe_permissions(missing) or [granted]
    counts = Counter(pod.role for pod in pods)
    pods_text = f"{counts[Role.PD]} PD members, {counts[Role.STORE]} stores and {counts[Role.LOAD]} load clients"
    if not counts[Role.PD] or not counts[Role.STORE]:
        return [*checks, await _explain_missing_pods(lab, pods_text)]

    return [
        *checks,
        DoctorCheck("pods", ok=True, message=pods_text),
        *route_checks,
        _check_consent(lab),
        _check_zones(pods),
        *await check_versions(lab),
        *await _check_faults(lab, pods),
        await _check_runtime(lab),
        *await _check_namespace_filter(lab),
    ]


def _list_permissions(lab: KubeLab) -> tuple[Permission, ...]:
    """Return the permissions to check. With TLS, the pod proxy is never used."""
    permissions = (*NEEDED_PERMISSIONS, *WITHDRAWAL_PERMISSIONS, *EXEC_PERMISSIONS)
    if lab.pods.bridge.tls.context is None:
        return (*permissions, *PROXY_PERMISSIONS, *CLIENT_PERMISSIONS)
    return (*permissions, *TUNNEL_PERMISSIONS)


async def _list_missing_permissions(lab: KubeLab, permissions: Sequence[Permission]) -> list[Permission]:
    async def is_allowed(permission: Permission) -> bool:
        resource, _, subresource = permission.resource.partition("/")
        attributes = {
            "verb": permission.verb,
            "group": permission.group,
            "resource": resource,
            "subresource": subresource,
        }
        body = {
            "apiVersion": "authorization.k8s.io/v1",
            "kind": "SelfSubjectAccessReview",
            "spec": {"resourceAttributes": {**attributes, "namespace": lab.pods.namespace}},
        }
        response = read_mapping(await lab.pods.api.request("POST", REVIEWS_PATH, body))
        return read_mapping(response.get("status")).get("allowed") is True

    results = await asyncio.gather(*(is_allowed(permission) for permission in permissions))
    return [permission for permission, is_granted in zip(permissions, results, strict=True) if not is_granted]


def _describe_permissions(missing_permissions: Sequence[Permission]) -> list[DoctorCheck]:
    """Return one check for each resource and purpose, with the RBAC rule that grants the missing verbs."""
    grouped: dict[tuple[str, str, str], list[Permission]] = {}
    for permission in missing_permissions:
        key = (permission.group, permission.resource, permission.purpose)
        grouped.setdefault(key, []).append(permission)

    checks = []
    for (group, resource, purpose), permissions in grouped.items():
        verbs = ", ".join(permission.verb for permission in permissions)
        is_optional = permissions[0] in _OPTIONAL_PERMISSIONS
        checks.append(
            DoctorCheck(
                _RBAC_CHECK,
                ok=None if is_optional else False,
                message=f"{purpose}: missing permission to {verbs} {resource}",
                remedy=f'{{apiGroups: ["{group}"], resources: [{resource}], verbs: [{verbs}]}}; all: {ROLE_FILE}',
            )
        )
    return checks


async def _explain_missing_pods(lab: KubeLab, pods_text: str) -> DoctorCheck:
    """Explain why no cluster was found.

    This checks whether the namespace exists, because listing the pods of a nonexistent namespace is not an error.
    """
    location = f"the namespace {lab.pods.namespace}"
    try:
        await lab.pods.api.request("GET", f"/api/v1/namespaces/{lab.pods.namespace}")
    except PlatformError as error:
        if error.missing:
            return DoctorCheck(
                "pods", ok=False, message=f"{location} does not exist", remedy="specify another: --namespace NS"
            )
    cluster_text = f" of the cluster {lab.pods.cluster}" if lab.pods.cluster else ""
    return DoctorCheck(
        "pods",
        ok=False,
        message=f"{location} has {pods_text}{cluster_text}",
        remedy="specify another: --namespace NS, --cluster NAME",
    )


def _check_consent(lab: KubeLab) -> DoctorCheck:
    label = to_kube_label(ALLOW_LABEL)
    if lab.pods.namespace_labels.get(ALLOW_LABEL, "").lower() == "true":
        return DoctorCheck(_CONSENT_CHECK, ok=True, message=f"the namespace has the label {label}=true")
    remedy = f"kubectl label namespace {lab.pods.namespace} {label}=true"
    return DoctorCheck(
        _CONSENT_CHECK,
        ok=None,
        message=f"the namespace has no label {label}=true, so faults are not allowed",
        remedy=remedy,
    )


def _check_zones(pods: Sequence[InstanceFacts]) -> DoctorCheck:
    if zones := sorted({p.zone for p in pods if p.zone}):
        return DoctorCheck("zones", ok=True, message=", ".join(zones))
    remedy = "label the nodes and grant a ClusterRole that can list nodes"
    return DoctorCheck("zones", ok=None, message=f"no {ZONE_LABEL} found on any pod or node", remedy=remedy)


async def _check_faults(lab: KubeLab, pods: Sequence[InstanceFacts]) -> list[DoctorCheck]:
    """Submit a Chaos Mesh object for each fault type as a dry run. Nothing is injected."""
    stores = [pod for pod in pods if pod.role is Role.STORE]
    if not stores:
        return []
    target = stores[0]

    async def dry_run(fault: ChaosFault) -> str:
        defaults = {param.name: param.default for param in fault.spec.params}
        try:
            await fault.plan(lab, target, InjectionSpec("doctor", defaults, DRY_RUN_DURATION_S, pods))
        except PlatformError as error:
            return _NO_WEBHOOK if "failed calling webhook" in str(error) else str(error)
        return ""

    errors = await asyncio.gather(*(dry_run(fault) for fault in CHAOS_MESH_FAULTS))
    accepted_names = []
    names_by_error: dict[str, list[str]] = {}
    for fault, error in zip(CHAOS_MESH_FAULTS, errors, strict=True):
        name = fault.spec.kind  # such as "latency"
        if error:
            names_by_error.setdefault(error, []).append(name)
        else:
            accepted_names.append(name)

    checks = []
    if accepted_names:
        checks.append(DoctorCheck("faults", ok=True, message=f"accepted in a dry run: {', '.join(accepted_names)}"))
    if _NO_WEBHOOK in names_by_error:
        remedy = f"kubectl -n {DAEMON_NAMESPACE} rollout restart deployment chaos-controller-manager"
        checks.append(DoctorCheck("faults", ok=False, message=_NO_WEBHOOK, remedy=remedy))
    for error, names in names_by_error.items():
        if error != _NO_WEBHOOK:
            checks.append(DoctorCheck("faults", ok=None, message=f"{', '.join(names)}: {error}"))
    return checks


async def _check_runtime(lab: KubeLab) -> DoctorCheck:
    """Compare the nodes' container runtime with the one that chaos-daemon expects, which defaults to Docker."""
    path = f"/apis/apps/v1/namespaces/{DAEMON_NAMESPACE}/daemonsets/chaos-daemon"
    try:
        nodes = read_mapping(await lab.pods.api.request("GET", "/api/v1/nodes"))
        daemon = read_mapping(await lab.pods.api.request("GET", path))
    except PlatformError:
        hint = "comparing it with the node runtime requires permissions on nodes and its namespace"
        return DoctorCheck("chaos-daemon", ok=None, message=hint)
    runtimes = _list_node_runtimes(nodes)
    expected = _read_expected_runtime(daemon)
    text = f"it expects {expected}, the nodes run {', '.join(runtimes) or 'an unknown runtime'}"
    if any(runtime != expected for runtime in runtimes):
        remedy = f"in the Chaos Mesh Helm values, set chaosDaemon.runtime={runtimes[0]} and its chaosDaemon.socketPath"
        return DoctorCheck("chaos-daemon", ok=False, message=text, remedy=remedy)
    return DoctorCheck("chaos-daemon", ok=True, message=text)


def _list_node_runtimes(nodes: Mapping[str, Any]) -> list[str]:
    """Return the nodes' distinct container runtimes, named as chaos-daemon names them."""
    runtimes = set()
    for node in read_list(nodes.get("items")):
        status = read_mapping(read_mapping(node).get("status"))
        version = str(read_mapping(status.get("nodeInfo")).get("containerRuntimeVersion", ""))
        name, _, _ = version.partition(":")
        if runtime := name.replace("-", ""):  # "cri-o" becomes "crio"
            runtimes.add(runtime)
    return sorted(runtimes)


async def _check_namespace_filter(lab: KubeLab) -> list[DoctorCheck]:
    """Report if the Chaos Mesh namespace filter excludes this namespace, which a dry run does not detect.

    The check is skipped if the Chaos Mesh settings cannot be read.
    """
    path = f"/apis/apps/v1/namespaces/{DAEMON_NAMESPACE}/deployments/chaos-controller-manager"
    try:
        controller = read_mapping(await lab.pods.api.request("GET", path))
        namespace = read_mapping(await lab.pods.api.request("GET", f"/api/v1/namespaces/{lab.pods.namespace}"))
    except PlatformError:
        return []

    variables: list[Any] = []
    for container in _list_containers(controller):
        variables += read_list(container.get("env"))
    is_filter_enabled = {"name": "ENABLE_FILTER_NAMESPACE", "value": "true"} in variables
    annotations = read_mapping(read_mapping(namespace.get("metadata")).get("annotations"))
    if not is_filter_enabled or annotations.get(FILTER_ANNOTATION) == "enabled":
        return []
    remedy = f"kubectl annotate namespace {lab.pods.namespace} {FILTER_ANNOTATION}=enabled"
    return [
        DoctorCheck(
            "faults", ok=False, message="the Chaos Mesh namespace filter excludes this namespace", remedy=remedy
        )
    ]


def _list_containers(workload: Mapping[str, Any]) -> list[Mapping[str, Any]]:
    template = read_mapping(read_mapping(workload.get("spec")).get("template"))
    return [read_mapping(c) for c in read_list(read_mapping(template.get("spec")).get("containers"))]


def _read_expected_runtime(daemon: Mapping[str, Any]) -> str:
    words = []
    for container in _list_containers(daemon):
        for key in ("command", "args"):
            words += [str(word) for word in read_list(container.get(key))]
    return read_flags(words).get("--runtime", "docker")
