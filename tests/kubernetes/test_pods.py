"""Test parsing a pod's role, resource limits and failure reason."""

from __future__ import annotations

from typing import Any

import pytest

from console.model.component import Role
from console.observe.instance_facts import InstanceFacts
from console.platforms.kubernetes.pods import parse_pod

PD_PORT = {"ports": [{"containerPort": 2379}]}


def read(container: dict[str, Any], component: str = "", status: dict[str, Any] | None = None) -> InstanceFacts:
    labels = {"app.kubernetes.io/component": component} if component else {}
    spec = {"containers": [{"name": component or "main", **container}]}
    return parse_pod({"metadata": {"name": "a-0", "labels": labels}, "spec": spec, "status": status or {}}, {})


@pytest.mark.parametrize(
    ("container", "component", "role"),
    [
        ({"image": "pingcap/pd:v8.5.7", **PD_PORT}, "pd", Role.PD),
        ({"image": "ours/placement:3", "command": ["/start.sh"], **PD_PORT}, "", Role.PD),
        ({"image": "pingcap/pd:v8.5.7", **PD_PORT}, "tso", Role.OTHER),
        ({"image": "pingcap/pd:v8.5.7", **PD_PORT}, "scheduling", Role.OTHER),
        ({"image": "ours/pd:1", "command": ["/pd-server", "services", "tso"], **PD_PORT}, "", Role.OTHER),
        ({"image": "ours/etcd:3.5", **PD_PORT}, "", Role.OTHER),
        ({"image": "ours/base", "command": ["/usr/bin/etcd"], **PD_PORT}, "", Role.OTHER),
    ],
)
def test_pd_port_alone_does_not_imply_pd_role(container: dict[str, Any], component: str, role: Role) -> None:
    assert read(container, component).role is role


@pytest.mark.parametrize(
    ("limits", "read_as"),
    [
        ({"cpu": "1500m", "memory": "1Gi"}, {"NanoCpus": 1_500_000_000, "Memory": 1 << 30}),
        ({"cpu": 2, "memory": "500M"}, {"NanoCpus": 2_000_000_000, "Memory": 500_000_000}),
        ({"memory": "plenty"}, {}),
    ],
)
def test_limits_are_read(limits: dict[str, Any], read_as: dict[str, int]) -> None:
    assert read({"resources": {"limits": limits}}, "tikv").limits == read_as


def wait(reason: str, /, **last: Any) -> dict[str, Any]:
    state = {"name": "tikv", "state": {"waiting": {"reason": reason}}, "lastState": {"terminated": last}}
    return {"phase": "Running" if last else "Pending", "containerStatuses": [state]}


UNPLACED = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "too little memory"}


@pytest.mark.parametrize(
    ("image", "status", "reason"),
    [
        ("tikv", {"phase": "Pending", "conditions": [UNPLACED]}, "is Pending (Unschedulable: too little memory)"),
        ("tikv", wait("ContainerCreating"), "is Pending"),
        ("tikv", wait("ImagePullBackOff"), "cannot start (ImagePullBackOff)"),
        ("tikv", {"phase": "Failed", "reason": "Evicted"}, "was terminated (Evicted)"),
        ("ours/pause:3", wait("RunContainerError", exitCode=128), "was switched to a pause image"),
        ("tikv", wait("CrashLoopBackOff", exitCode=1, reason="Error"), ""),
    ],
)
def test_stopped_pod_reports_kubelet_reason(image: str, status: dict[str, Any], reason: str) -> None:
    assert read({"image": image}, "tikv", status).reason == reason
