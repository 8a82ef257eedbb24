"""`doctor` checks for Kubernetes. Permissions are tested with access reviews, and faults with dry runs."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from typing import Any

from msgspec import Struct

from console.boundary.shapes import read_list, read_mapping
from console.faults.kind import InjectionSpec
from console.faults.platform import DoctorCheck
from console.model.component import Role
from console.model.platform import PlatformError
from console.observe.instance_facts import ALLOW_LABEL, InstanceFacts
from console.platforms.kubernetes.pods import ZONE_LABEL, to_kube_label
from console.tikv.command_line import read_flags

from .faults.chaos_kinds import CHAOS_KINDS, ChaosFault
from .faults.chaos_objects import FILTER_ANNOTATION, POD_RESOURCE_BY_KIND, RESOURCE_BY_KIND
from .faults.clock_skew import PodClockSkew
from .lab import KubeLab

REVIEWS_PATH = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
DAEMON_NAMESPACE = "chaos-mesh"
ROLE_FILE = "docs/kubernetes-role.yaml"
CHAOS_GROUP = "chaos-mesh.org"
TRIED_DURATION_S = 60.0
_NO_WEBHOOK = "the API server cannot reach the Chaos Mesh webhook, so its faults cannot be injected or reverted"


class Permission(Struct, frozen=True):
    """An RBAC permission that the console needs in the namespace."""

    verb: str
    resource: str  # may include a subresource, as in `pods/log`
    purpose: str  # what fails without this permission
    group: str = ""


OBJECT_KINDS = (*CHAOS_KINDS, PodClockSkew())
_USED_CHAOS = sorted({RESOURCE_BY_KIND[kind.object_kind] for kind in OBJECT_KINDS})
NEEDED_PERMISSIONS: tuple[Permission, ...] = (
    *(Permission(verb, "pods", "cannot observe the cluster") for verb in ("get", "list", "watch")),
    Permission("delete", "pods", "cannot inject stop"),
    Permission("get", "pods/log", "cannot read client metrics or logs"),
    Permission("get", "namespaces", f"cannot read the label {to_kube_label(ALLOW_LABEL)}, so faults are not allowed"),
    *(
        Permission(verb, resource, "cannot inject this fault type", CHAOS_GROUP)
        for resource in _USED_CHAOS
        for verb in ("get", "list", "create", "patch", "delete")
    ),
)
# Optional. Without these, a fault that a node cannot apply must be removed manually.
WITHDRAWAL_PERMISSIONS = tuple(
    Permission(verb, resource, "a fault that a node cannot apply locks the lab", CHAOS_GROUP)
    for resource in POD_RESOURCE_BY_KIND.values()
    for verb in ("get", "patch")
)
PROXY_PERMISSIONS = (
    Permission("get", "pods/proxy", "cannot query PD or stores"),
    Permission("create", "pods/proxy", "cannot inject PD config faults"),
    Permission("delete", "pods/proxy", "cannot revert PD config faults"),
)
# Older API servers require `get`, and newer ones also require `create`.
TUNNEL_PERMISSIONS = tuple(Permission(v, "pods/portforward", "cannot query PD or stores") for v in ("get", "create"))
# Optional without TLS, where only the console's built-in clients need port-forwarding.
CLIENT_PERMISSIONS = tuple(
    Permission(p.verb, p.resource, "no built-in workload, consistency check or read probes") for p in TUNNEL_PERMISSIONS
)
_OPTIONAL_PERMISSIONS = (*WITHDRAWAL_PERMISSIONS, *CLIENT_PERMISSIONS)


async def check_all(lab: KubeLab) -> list[DoctorCheck]:
    """Check permissions, consent and every fault type. Raises PlatformError if the API server does not respond."""
    version = read_mapping(await lab.pods.api.request("GET", "/version"))
    server_text = f"{version.get('gitVersion')} at {lab.pods.api.access.server}, context {lab.pods.api.access.context}"
    ways = (*PROXY_PERMISSIONS, *CLIENT_PERMISSIONS) if lab.pods.bridge.tls.context is None else TUNNEL_PERMISSIONS
    permissions = (*NEEDED_PERMISSIONS, *WITHDRAWAL_PERMISSIONS, *ways)
    missing = [r for r, is_allowed in zip(permissions, await _review(lab, permissions), strict=True) if not is_allowed]
    all_there = DoctorCheck("rights", ok=True, message=f"all {len(permissions)} required permissions granted")
    checks = [DoctorCheck("kubernetes", ok=True, message=server_text), *(_describe_permissions(missing) or [all_there])]
    if any(r.resource == "pods" and r.verb != "delete" for r in missing):
        return checks
    pods = await lab.list_instances()
    count = {role: sum(p.role is role for p in pods) for role in (Role.PD, Role.STORE, Role.LOAD)}
    text = f"{count[Role.PD]} PD members, {count[Role.STORE]} stores and {count[Role.LOAD]} load clients"
    if not count[Role.PD] or not count[Role.STORE]:
        return [*checks, await _explain_missing_pods(lab, text)]
    checks += [DoctorCheck("pods", ok=True, message=text), _check_permission(lab)]
    return [
        *checks,
        _check_zones(pods),
        *await _check_kinds(lab, pods),
        await _check_runtime(lab),
        *await _check_namespace_filter(lab),
    ]


async def _review(lab: KubeLab, permissions: Sequence[Permission]) -> list[bool]:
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

    return list(await asyncio.gather(*(is_allowed(r) for r in permissions)))


def _describe_permissions(missing_permissions: Sequence[Permission]) -> list[DoctorCheck]:
    by_resource: dict[tuple[str, str, str], list[str]] = {}
    for permission in missing_permissions:
        by_resource.setdefault((permission.group, permission.resource, permission.purpose), []).append(permission.verb)
    return [
        DoctorCheck(
            "rights",
            None if Permission(verbs[0], resource, purpose, group) in _OPTIONAL_PERMISSIONS else False,
            f"{purpose}: missing permission to {', '.join(verbs)} {resource}",
            f'{{apiGroups: ["{group}"], resources: [{resource}], verbs: [{", ".join(verbs)}]}}; all: {ROLE_FILE}',
        )
        for (group, resource, purpose), verbs in by_resource.items()
    ]


async def _explain_missing_pods(lab: KubeLab, text: str) -> DoctorCheck:
    """Explain why no cluster was found. A nonexistent namespace also returns an empty pod list."""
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
        message=f"{location} has {text}{cluster_text}",
        remedy="specify another: --namespace NS, --cluster NAME",
    )


def _check_permission(lab: KubeLab) -> DoctorCheck:
    label = to_kube_label(ALLOW_LABEL)
    if lab.pods.permissions.get(ALLOW_LABEL, "").lower() == "true":
        return DoctorCheck("permission", ok=True, message=f"the namespace has the label {label}=true")
    remedy = f"kubectl label namespace {lab.pods.namespace} {label}=true"
    return DoctorCheck(
        "permission", None, f"the namespace has no label {label}=true, so faults are not allowed", remedy
    )


def _check_zones(pods: Sequence[InstanceFacts]) -> DoctorCheck:
    if zones := sorted({p.zone for p in pods if p.zone}):
        return DoctorCheck("zones", ok=True, message=", ".join(zones))
    remedy = "label the nodes and grant a ClusterRole that can list nodes"
    return DoctorCheck("zones", None, f"no {ZONE_LABEL} found on any pod or node", remedy)


async def _check_kinds(lab: KubeLab, pods: Sequence[InstanceFacts]) -> list[DoctorCheck]:
    """Submit a Chaos Mesh object for each fault type as a dry run. Nothing is injected."""
    target = next((p for p in pods if p.role is Role.STORE), None)
    if target is None:
        return []

    async def try_kind(kind: ChaosFault) -> str:
        defaults = {p.name: p.default for p in kind.spec.params}
        try:
            await kind.plan(lab, target, InjectionSpec("doctor", defaults, TRIED_DURATION_S, pods))
        except PlatformError as error:
            return _NO_WEBHOOK if "failed calling webhook" in str(error) else str(error)
        return ""

    errors = dict(zip(OBJECT_KINDS, await asyncio.gather(*(try_kind(k) for k in OBJECT_KINDS)), strict=True))
    fine = [kind.spec.kind for kind, reason in errors.items() if not reason]
    checks = [DoctorCheck("faults", ok=True, message=f"accepted in a dry run: {', '.join(fine)}")] if fine else []
    reasons: dict[str, list[str]] = {}
    for kind, reason in errors.items():
        if reason:
            reasons.setdefault(reason, []).append(kind.spec.kind)
    if reasons.pop(_NO_WEBHOOK, None):
        remedy = f"kubectl -n {DAEMON_NAMESPACE} rollout restart deployment chaos-controller-manager"
        checks.append(DoctorCheck("faults", ok=False, message=_NO_WEBHOOK, remedy=remedy))
    return [
        *checks,
        *(DoctorCheck("faults", None, f"{', '.join(kinds)}: {reason}") for reason, kinds in reasons.items()),
    ]


async def _check_runtime(lab: KubeLab) -> DoctorCheck:
    """Compare the nodes' container runtime with the one that chaos-daemon expects, which defaults to Docker."""
    path = f"/apis/apps/v1/namespaces/{DAEMON_NAMESPACE}/daemonsets/chaos-daemon"
    try:
        nodes = read_mapping(await lab.pods.api.request("GET", "/api/v1/nodes"))
        daemon = read_mapping(await lab.pods.api.request("GET", path))
    except PlatformError:
        hint = "comparing it with the node runtime requires permissions on nodes and its namespace"
        return DoctorCheck("chaos-daemon", None, hint)
    statuses = [read_mapping(read_mapping(n).get("status")) for n in read_list(nodes.get("items"))]
    versions = [str(read_mapping(s.get("nodeInfo")).get("containerRuntimeVersion", "")) for s in statuses]
    runtimes = sorted({v.partition(":")[0].replace("-", "") for v in versions} - {""})  # "cri-o" becomes "crio"
    expected = _read_expected_runtime(daemon)
    text = f"it expects {expected}, the nodes run {', '.join(runtimes) or 'an unknown runtime'}"
    if any(r != expected for r in runtimes):
        remedy = f"helm upgrade chaos-mesh ... --set chaosDaemon.runtime={runtimes[0]}"
        return DoctorCheck("chaos-daemon", ok=False, message=text, remedy=remedy)
    return DoctorCheck("chaos-daemon", ok=True, message=text)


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
    settings = [e for c in _list_containers(controller) for e in read_list(c.get("env"))]
    filter_annotation = read_mapping(read_mapping(namespace.get("metadata")).get("annotations")).get(FILTER_ANNOTATION)
    if filter_annotation == "enabled" or {"name": "ENABLE_FILTER_NAMESPACE", "value": "true"} not in settings:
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
    containers = _list_containers(daemon)
    words = [str(w) for c in containers for key in ("command", "args") for w in read_list(c.get(key))]
    return read_flags(words).get("--runtime", "docker")
