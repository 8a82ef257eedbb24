"""Test parsing a pod's role, resource limits and failure reason."""

from typing import Any

import pytest

from console.model.component import Role
from console.monitor.observe.instance_facts import InstanceFacts
from console.platforms.kubernetes.pods import find_pod_port, parse_pod

PD_PORT = {"ports": [{"containerPort": 2379}]}


def parse_test_pod(
    container: dict[str, Any], component: str = "", status: dict[str, Any] | None = None
) -> InstanceFacts:
    """Parse a pod with one container. `component` is the label that TiDB Operator sets."""
    labels = {"app.kubernetes.io/component": component} if component else {}
    spec = {"containers": [{"name": component or "main", **container}]}
    return parse_pod({"metadata": {"name": "a-0", "labels": labels}, "spec": spec, "status": status or {}}, {})


@pytest.mark.parametrize(
    ("container", "component", "role"),
    [
        pytest.param({"image": "pingcap/pd:v8.5.7", **PD_PORT}, "pd", Role.PD, id="PD label"),
        pytest.param(
            {"image": "ours/placement:3", "command": ["/start.sh"], **PD_PORT},
            "",
            Role.PD,
            id="unknown program on the PD port",
        ),
        pytest.param({"image": "pingcap/pd:v8.5.7", **PD_PORT}, "tso", Role.OTHER, id="TSO label"),
        pytest.param({"image": "pingcap/pd:v8.5.7", **PD_PORT}, "scheduling", Role.OTHER, id="scheduling label"),
        pytest.param(
            {"image": "ours/pd:1", "command": ["/pd-server", "services", "tso"], **PD_PORT},
            "",
            Role.OTHER,
            id="TSO command",
        ),
        pytest.param({"image": "pingcap/tikv:v8.5.7", "command": ["/tikv-worker"]}, "", Role.OTHER, id="TiKV worker"),
        pytest.param({"image": "ours/etcd:3.5", **PD_PORT}, "", Role.OTHER, id="etcd image"),
        pytest.param(
            {"image": "ours/base", "command": ["/usr/bin/etcd"], **PD_PORT}, "", Role.OTHER, id="etcd command"
        ),
    ],
)
def test_pd_port_alone_does_not_imply_pd_role(container: dict[str, Any], component: str, role: Role) -> None:
    """Port 2379 means PD, unless the pod is recognizable as etcd or a PD microservice, which use the same port."""
    assert parse_test_pod(container, component).role is role


@pytest.mark.parametrize(
    ("limits", "expected"),
    [
        ({"cpu": "1500m", "memory": "1Gi"}, {"NanoCpus": 1_500_000_000, "Memory": 1 << 30}),
        ({"cpu": 2, "memory": "500M"}, {"NanoCpus": 2_000_000_000, "Memory": 500_000_000}),
        ({"memory": "plenty"}, {}),
    ],
)
def test_limits_are_read(limits: dict[str, Any], expected: dict[str, int]) -> None:
    """Limits are converted to Docker's names and units. An invalid quantity is ignored."""
    assert parse_test_pod({"resources": {"limits": limits}}, "tikv").limits == expected


def build_waiting_status(reason: str, /, **last_termination: Any) -> dict[str, Any]:
    state = {"name": "tikv", "state": {"waiting": {"reason": reason}}, "lastState": {"terminated": last_termination}}
    return {"phase": "Running" if last_termination else "Pending", "containerStatuses": [state]}


UNSCHEDULABLE = {"type": "PodScheduled", "status": "False", "reason": "Unschedulable", "message": "too little memory"}


@pytest.mark.parametrize(
    ("image", "status", "reason"),
    [
        ("tikv", {"phase": "Pending", "conditions": [UNSCHEDULABLE]}, "is Pending (Unschedulable: too little memory)"),
        ("tikv", build_waiting_status("ContainerCreating"), "is Pending"),
        ("tikv", build_waiting_status("ImagePullBackOff"), "cannot start (ImagePullBackOff)"),
        ("tikv", {"phase": "Failed", "reason": "Evicted"}, "was terminated (Evicted)"),
        # Chaos Mesh's pod-failure swaps in this image, which explains the start error.
        ("ours/pause:3", build_waiting_status("RunContainerError", exitCode=128), "was switched to a pause image"),
        # TiKV started and then exited, so its exit code is the explanation.
        ("tikv", build_waiting_status("CrashLoopBackOff", exitCode=1, reason="Error"), ""),
    ],
)
def test_stopped_pod_reports_kubelet_reason(image: str, status: dict[str, Any], reason: str) -> None:
    assert parse_test_pod({"image": image}, "tikv", status).reason == reason


@pytest.mark.parametrize(
    ("component", "ports", "expected"),
    [
        ("pd", {"peer": 3380, "client": 3379}, {2379: 3379}),
        ("tikv", {"client": 30160, "status": 30180}, {20160: 30160, 20180: 30180}),
        ("tidb", {"mysql-client": 3306, "status": 11080}, {4000: 3306, 10080: 11080, 5000: 5000}),
        ("ticdc", {"ticdc": 8301}, {8300: 8301}),
        pytest.param("tikv", {"server": 20160}, {20160: 20160, 20180: 20180}, id="Operator v1"),
    ],
)
def test_moved_port_is_found_by_name(component: str, ports: dict[str, int], expected: dict[int, int]) -> None:
    sidecar = {"name": "mesh", "ports": [{"name": "status", "containerPort": 15021}]}
    server = {"name": component, "ports": [{"name": name, "containerPort": port} for name, port in ports.items()]}
    pod = {
        "metadata": {"labels": {"app.kubernetes.io/component": component}},
        "spec": {"containers": [sidecar, server]},
    }

    assert {port: find_pod_port(pod, port) for port in expected} == expected
