"""Test that `doctor --kube` reports missing permissions with their RBAC rules, and unsupported fault types.

`server` is the simulator, and `server.call` runs a function in its thread. `kube` is the simulated Kubernetes API
server. A check's `ok` is False for a failure and None for a warning. The RBAC check is named "rights".
"""

from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
import pytest_asyncio

from console.faults.kind import InjectionSpec
from console.model.platform import PlatformError
from console.platforms.kubernetes.checks import (
    CHAOS_MESH_FAULTS,
    NEEDED_PERMISSIONS,
    PROXY_PERMISSIONS,
    Permission,
    check_all,
)
from console.platforms.kubernetes.lab import KubeLab
from console.platforms.kubernetes.namespace import KubePods
from console.platforms.kubernetes.platform import KubePlatform
from console.settings import Settings
from console.sim.server import SimServer
from console.sim.wire.kubernetes.server import KubeServer
from console.storage import Database
from console.util.structs import replace
from console.workloads.consistency.config import build_config
from console.workloads.consistency.key_space import KeySpace
from tests.support.marks import parametrize_first_quick

from .conftest import ADDRESS


@pytest_asyncio.fixture
async def lab(server: SimServer) -> AsyncIterator[KubeLab]:
    opened = KubeLab.create(KubePods.find(ADDRESS), Settings())
    yield opened
    await opened.disconnect()


@pytest.mark.thorough
async def test_complete_setup_passes_all_preconditions(lab: KubeLab) -> None:
    checks = await check_all(lab)
    assert not [check for check in checks if check.ok is False]
    (accepted,) = [check.message for check in checks if check.name == "faults"]
    assert len(accepted.split(",")) == len(CHAOS_MESH_FAULTS)  # the fault types that passed a dry run


@parametrize_first_quick(
    "permission", [*NEEDED_PERMISSIONS, *PROXY_PERMISSIONS], ids=lambda r: f"{r.verb} {r.resource}"
)
async def test_missing_permission_is_reported_with_rbac_rule(
    lab: KubeLab, kube: KubeServer, permission: Permission
) -> None:
    kube.denied.update({f"{permission.verb} {permission.resource}", "get pods/portforward"})  # so there is no fallback
    (missing,) = [check for check in await check_all(lab) if check.ok is False and check.name == "rights"]
    assert permission.purpose in missing.message
    assert f"resources: [{permission.resource}], verbs: [{permission.verb}]" in missing.remedy


@pytest.mark.thorough
async def test_withdraw_permission_is_optional(lab: KubeLab, kube: KubeServer) -> None:
    """It is needed only to remove a fault that a node could not apply."""
    kube.denied.add("patch podiochaos")
    (missing,) = [check for check in await check_all(lab) if check.name == "rights"]
    assert missing.ok is None
    assert "resources: [podiochaos], verbs: [patch]" in missing.remedy


@pytest.mark.thorough
async def test_exec_permission_is_named_for_packet_loss(lab: KubeLab, kube: KubeServer) -> None:
    kube.denied.update({"get pods/exec", "create pods/exec"})
    (missing,) = [check for check in await check_all(lab) if check.name == "rights"]
    assert missing.ok is None
    assert missing.message == "packet loss cannot be diagnosed: missing permission to get, create pods/exec"


@pytest.mark.thorough
async def test_port_forward_permission_is_optional(lab: KubeLab, kube: KubeServer) -> None:
    """Without TLS, monitoring uses the API server's proxy, and only the built-in clients need port-forwards."""
    kube.denied.update({"get pods/portforward", "create pods/portforward"})
    (missing,) = [check for check in await check_all(lab) if check.name == "rights"]
    assert missing.ok is None
    assert "no built-in workload, consistency check" in missing.message
    assert "resources: [pods/portforward], verbs: [get, create]" in missing.remedy


async def test_built_in_clients_report_missing_permission(lab: KubeLab, kube: KubeServer, tmp_path: Path) -> None:
    kube.denied.update({"get pods/portforward", "create pods/portforward"})
    path = tmp_path / "console.db"
    db = await Database.open(path)
    try:
        key_space = KeySpace(build_config(lab, path, Settings(), "run", range_count=3), lab, db)
        with pytest.raises(
            PlatformError, match=r"missing permission for pods/portforward; `doctor --kube` prints the rule$"
        ):
            await key_space.claim()  # needs a port-forward to the cluster
    finally:
        await db.close()


@pytest.mark.thorough
@pytest.mark.parametrize(("processor", "is_refused"), [("arm64", False), ("s390x", True)])
async def test_disk_faults_need_a_supported_processor(lab: KubeLab, kube: KubeServer, processor, is_refused) -> None:
    """The dry run targets the first store, which runs on node1."""
    kube.processor = processor
    refused = [check.message for check in await check_all(lab) if check.name == "faults" and not check.ok]
    message = "disk-slow, disk-hang, disk-full: Chaos Mesh disk faults require amd64 or arm64, and node1 is s390x"
    assert refused == [message] * is_refused


@pytest.mark.parametrize("kind", ["kill", "eviction"])
async def test_fault_that_operator_2_undoes_is_refused(lab: KubeLab, kind: str) -> None:
    """TiDB Operator v2, recognized by its label, restores a failed pod and removes evictions it did not create."""
    store = next(instance for instance in await lab.list_instances() if instance.name == "tikv1")
    managed = replace(store, labels={"pingcap.com/managed-by": "tidb-operator"})
    with pytest.raises(PlatformError, match="TiDB Operator v2"):
        await KubePlatform().kinds[kind].plan(lab, managed, InjectionSpec("test", params={}, duration_s=60))


@pytest.mark.thorough
async def test_missing_chaos_mesh_is_reported(lab: KubeLab, server: SimServer, kube: KubeServer) -> None:
    def uninstall_chaos_mesh() -> None:
        kube.has_chaos_mesh = False

    server.call(lambda _: uninstall_chaos_mesh())
    assert [check.message for check in await check_all(lab) if "not installed" in check.message]


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("address", "message"),
    [("kube:///nowhere/", "the namespace nowhere does not exist"), ("kube:///tidb/other", "of the cluster other")],
    ids=["namespace", "cluster"],
)
async def test_namespace_without_a_cluster_is_named(server: SimServer, address: str, message: str) -> None:
    del server  # it sets KUBECONFIG
    empty = KubeLab.create(KubePods.find(address), Settings())
    try:
        missing = next(check for check in await check_all(empty) if check.ok is False)
    finally:
        await empty.disconnect()

    assert message in missing.message
    assert "--namespace" in missing.remedy


@pytest.mark.thorough
async def test_unavailable_webhook_is_reported_with_fix(lab: KubeLab, kube: KubeServer) -> None:
    kube.chaos.is_webhook_down = True
    (missing,) = [check for check in await check_all(lab) if check.ok is False]
    assert "rollout restart" in missing.remedy


@pytest.mark.thorough
async def test_namespace_filter_is_reported_with_fix(lab: KubeLab, monkeypatch: pytest.MonkeyPatch) -> None:
    """With its filter enabled, Chaos Mesh ignores namespaces without the annotation, such as the simulated `tidb`."""
    real_request = lab.pods.api.request
    container = {"env": [{"name": "ENABLE_FILTER_NAMESPACE", "value": "true"}]}

    async def add_controller(method: str, path: str, *body: Any, **more: Any) -> Any:
        if "/deployments/" in path:
            return {"spec": {"template": {"spec": {"containers": [container]}}}}
        return await real_request(method, path, *body, **more)

    monkeypatch.setattr(lab.pods.api, "request", add_controller)
    (missing,) = [check for check in await check_all(lab) if check.ok is False]
    assert missing.remedy == "kubectl annotate namespace tidb chaos-mesh.org/inject=enabled"


@pytest.mark.parametrize(
    ("ports", "expected"),
    [([{"name": "ticdc", "containerPort": 8301}], 8301), ([], 8300)],
    ids=["port named by TiDB Operator v1", "default port"],
)
async def test_ticdc_is_probed_on_its_pod_port(
    lab: KubeLab, monkeypatch: pytest.MonkeyPatch, ports: list[object], expected: int
) -> None:
    async def open_same_port(path: str, port: int, addresses: object, health_path: str) -> int:
        """Use the pod's port number locally, so that the URL shows which port was chosen."""
        return port

    monkeypatch.setattr(lab.pods.bridge, "open", open_same_port)
    labels = {"app.kubernetes.io/component": "ticdc", "app.kubernetes.io/instance": lab.pods.cluster}
    spec = {"nodeName": "a", "containers": [{"name": "ticdc", "ports": ports}]}
    (facts,) = await lab.pods.record_listing([{"metadata": {"name": "ticdc-0", "labels": labels}, "spec": spec}])
    assert facts.build_url(facts.role.health_port) == f"http://127.0.0.1:{expected}"
