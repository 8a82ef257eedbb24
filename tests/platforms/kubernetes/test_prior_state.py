"""Test that a fault is refused if Kubernetes would not bring the pod back with its data."""

from types import SimpleNamespace
from typing import Any

import pytest

from console.faults.kind import InjectionSpec
from console.faults.platform import load_platform
from console.model.component import Role
from console.model.platform import PlatformError
from console.monitor.observe.instance_facts import InstanceFacts

OWNERS = [{"kind": "StatefulSet", "name": "tikv", "controller": True}]
CLAIM = {"persistentVolumeClaim": {"claimName": "tikv-0"}}


async def plan_fault(kind: str, owners: list, volume: dict, restart_policy: str = "Always") -> Any:
    container = {"name": "tikv", "volumeMounts": [{"name": "data", "mountPath": "/var/lib/tikv"}]}
    pod = {
        "metadata": {"labels": {"app.kubernetes.io/component": "tikv"}, "ownerReferences": owners},
        "spec": {"containers": [container], "volumes": [{"name": "tmp", "emptyDir": {}}, {"name": "data", **volume}]},
    }
    lab = SimpleNamespace(pods=SimpleNamespace(get_manifest=lambda _: pod))
    store = InstanceFacts("uid", "tikv-0", "tikv0", Role.STORE, "lab", restart_policy=restart_policy)
    return await load_platform("kubernetes").kinds[kind].plan(lab, store, InjectionSpec("0a", {"grace": 30}, 30))


async def test_pod_is_deleted_only_if_it_returns_with_its_data() -> None:
    assert await plan_fault("stop", OWNERS, CLAIM)
    with pytest.raises(PlatformError, match="no controller"):
        await plan_fault("stop", [], CLAIM)
    with pytest.raises(PlatformError, match="data volume would be deleted"):
        await plan_fault("stop", OWNERS, {"emptyDir": {}})


@pytest.mark.parametrize("kind", ["kill", "restart"])
async def test_process_that_is_never_restarted_is_not_ended(kind: str) -> None:
    with pytest.raises(PlatformError, match="restartPolicy Never"):
        await plan_fault(kind, OWNERS, CLAIM, restart_policy="Never")
