"""Test the simulated API server with the requests sent by the documented `kubectl apply` and `kubectl label`.

`server` is the simulator, with the stores tikv0 to tikv2 in the namespace `tidb`. `kube` is its Kubernetes API server.
"""

import asyncio
from typing import Any

from console.platforms.kubernetes.api.client import KubeApi
from console.platforms.kubernetes.api.config import load_access
from console.platforms.kubernetes.checks import REVIEWS_PATH
from console.platforms.kubernetes.faults import chaos_objects
from console.platforms.kubernetes.namespace import KubePods
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer

from .conftest import ADDRESS

ROLES = "/apis/rbac.authorization.k8s.io/v1/namespaces/tidb/roles"
NAMESPACE = "/api/v1/namespaces/tidb"


async def send_requests(*requests: tuple[str, str, Any]) -> list[Any]:
    """Send (method, path, body) requests in order, and return their responses."""
    api = KubeApi(load_access())
    try:
        return [await api.request(*request) for request in requests]
    finally:
        await api.close()


def test_a_namespace_is_labelled(server: SimServer) -> None:
    del server  # it sets KUBECONFIG
    remove_label = ("PATCH", NAMESPACE, {"metadata": {"labels": {"chaos-console/allow": None}}})
    add_label = ("PATCH", NAMESPACE, {"metadata": {"labels": {"chaos-console/allow": "true"}}})

    unlabeled, labeled = asyncio.run(send_requests(remove_label, add_label))

    assert unlabeled["metadata"]["labels"].get("chaos-console/allow") is None
    assert labeled["metadata"]["labels"]["chaos-console/allow"] == "true"


def test_a_role_is_applied(server: SimServer) -> None:
    """`kubectl` sends nothing unless the schema advertises server-side field validation."""
    del server  # it sets KUBECONFIG
    role = {"kind": "Role", "metadata": {"name": "chaos-console"}, "rules": []}
    schema, created, read = asyncio.run(
        send_requests(
            ("GET", "/openapi/v3/apis/rbac.authorization.k8s.io/v1", None),
            ("POST", ROLES, role),
            ("GET", f"{ROLES}/chaos-console", None),
        )
    )
    (patch,) = (p["patch"] for path, p in schema["paths"].items() if "/roles/" in path)

    assert patch["parameters"][0]["name"] == "fieldValidation"
    assert created == read


async def test_permission_is_queried_in_protobuf(kube: KubeServer) -> None:
    kube.denied.add("get pods")
    # An access review for the verb "get". It lacks only the four-letter resource name at the end.
    can_i_get = b"k8s\0\x0a\0\x12\x0f\x12\x0d\x0a\x0b\x12\x03get\x2a\x04"

    pods, jobs = await send_requests(
        ("POST", REVIEWS_PATH, can_i_get + b"pods"), ("POST", REVIEWS_PATH, can_i_get + b"jobs")
    )

    assert pods["status"]["allowed"] is False
    assert jobs["status"]["allowed"] is True


async def test_an_object_selects_pods_by_their_labels(kube: KubeServer) -> None:
    """All three stores have the label. In mode `one`, the simulated Chaos Mesh picks the first."""
    pods = KubePods.find(ADDRESS)
    selector = {"labelSelectors": {"app.kubernetes.io/component": "tikv"}}
    spec = {"action": "delay", "mode": "one", "selector": selector, "delay": {"latency": "100ms"}}
    await chaos_objects.create(pods, chaos_objects.build_object("NetworkChaos", "slow", spec, {}))
    await chaos_objects.wait_until_injected(pods, "NetworkChaos", "cc-slow")  # object names get the prefix "cc-"
    await pods.close()
    records = kube.state.objects["networkchaos"]["cc-slow"]["status"]["experiment"]["containerRecords"]

    assert [record["id"] for record in records] == ["tidb/tikv0"]
