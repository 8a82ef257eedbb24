"""Represents the simulated containers as pods. PD and TiKV pods get the labels that TiDB Operator sets."""

import re
from typing import Any

from console.sim.physics.engine.containers import SimContainer
from console.sim.physics.kernel.kernel import format_rfc3339
from console.sim.physics.world import World

NAMESPACE = "tidb"
NODE_COUNT = 3
ZONE_BY_NODE = {f"node{n + 1}": f"zone-{'abc'[n]}" for n in range(NODE_COUNT)}
PORT_BY_COMPONENT = {"pd": 2379, "tikv": 20160}
MOUNT_PATH = "/var/lib/{}"
PAUSE_IMAGE = "pause"


def get_component(container: SimContainer) -> str:
    """Return the service name without its trailing number, such as `pd` or `tikv`."""
    return re.sub(r"\d+$", "", container.service)


def list_pod_containers(world: World) -> list[SimContainer]:
    """Return the containers that are exposed as pods, which are all Compose services."""
    return [c for c in world.engine.containers.values() if "com.docker.compose.service" in c.labels]


def build_pod(world: World, container: SimContainer, uid: str, *, is_replaced: bool) -> dict[str, Any]:
    """Build a pod object without a `resourceVersion`.

    Args:
        is_replaced: Whether a pod failure fault has replaced the image with the pause image.
    """
    name = container.service
    component = get_component(container)
    labels = {"app.kubernetes.io/component": component, "app.kubernetes.io/instance": world.spec.project}
    ports = []
    volume_mounts = []
    if component in PORT_BY_COMPONENT:
        labels |= {"app.kubernetes.io/name": "tidb-cluster", "app.kubernetes.io/managed-by": "tidb-operator"}
        ports.append({"containerPort": PORT_BY_COMPONENT[component], "protocol": "TCP"})
        volume_mounts.append({"name": component, "mountPath": MOUNT_PATH.format(component)})

    ready = container.status == "running" and not is_replaced
    ready_status = "True" if ready else "False"
    phase = "Running" if container.alive or is_replaced else "Pending"
    image = PAUSE_IMAGE if is_replaced else container.image.tag
    number_match = re.search(r"\d+$", name)
    number = int(number_match[0]) if number_match else 0
    group = f"{world.spec.project}-{component}"
    command = [*(container.entrypoint or container.image.entrypoint), *(container.command or container.image.command)]
    created_at = format_rfc3339(world.kernel.get_wall_time() - world.now + container.created)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": name,
            "namespace": NAMESPACE,
            "uid": uid,
            "labels": labels,
            "creationTimestamp": created_at,
            "ownerReferences": [
                {
                    "apiVersion": "apps/v1",
                    "kind": "StatefulSet",
                    "name": group,
                    "uid": f"set-{group}",
                    "controller": True,
                }
            ],
        },
        "spec": {
            "nodeName": f"node{number % NODE_COUNT + 1}",
            "hostname": name,
            "subdomain": f"{group}-peer",
            "restartPolicy": "Always",
            "containers": [
                {
                    "name": component,
                    "image": image,
                    "command": command,
                    "ports": ports,
                    "volumeMounts": volume_mounts,
                }
            ],
        },
        "status": {
            "phase": phase,
            "podIP": container.address,
            "conditions": [{"type": kind, "status": ready_status} for kind in ("Ready", "ContainersReady")],
            "containerStatuses": [
                {
                    "name": component,
                    "image": image,
                    "ready": ready,
                    "restartCount": container.restart_count,
                    "containerID": f"containerd://{container.id}",
                    "state": _build_state(world, container, is_replaced),
                    "lastState": _build_last_state(container, is_replaced),
                }
            ],
        },
    }


def _build_last_state(container: SimContainer, is_replaced: bool) -> dict[str, Any]:
    if is_replaced:
        return {"terminated": {"exitCode": 128, "reason": "StartError"}}
    if container.alive and container.last_exit_code is not None:
        return {"terminated": {"exitCode": container.last_exit_code}}
    return {}


def _build_state(world: World, container: SimContainer, is_replaced: bool) -> dict[str, Any]:
    began = container.started_at if container.started_at is not None else container.created
    since = format_rfc3339(world.kernel.get_wall_time() - world.now + began)
    if is_replaced:  # the pause image does not contain the pod's command
        return {"waiting": {"reason": "CrashLoopBackOff"}}
    if container.alive:
        return {"running": {"startedAt": since}}
    if container.oom_killed:
        reason = "OOMKilled"
    elif container.exit_code:
        reason = "Error"
    else:
        reason = "Completed"
    return {"terminated": {"exitCode": container.exit_code, "reason": reason, "startedAt": since, "finishedAt": since}}


def build_nodes(processor: str) -> list[dict[str, Any]]:
    """Build the node objects, one per zone."""
    labels = {n: {"topology.kubernetes.io/zone": z, "kubernetes.io/arch": processor} for n, z in ZONE_BY_NODE.items()}
    status = {"nodeInfo": {"containerRuntimeVersion": "containerd://2.1.0"}}
    return [
        {"apiVersion": "v1", "kind": "Node", "metadata": {"name": node, "labels": labels[node]}, "status": status}
        for node in ZONE_BY_NODE
    ]


def build_table(pods: list[dict[str, Any]], version: str) -> dict[str, Any]:
    """Build the table that `kubectl get pods` prints."""
    columns = [
        {"name": n, "type": "string", "format": "", "description": "", "priority": 0}
        for n in ("Name", "Ready", "Status", "Restarts", "Node")
    ]
    rows = []
    for pod in pods:
        status = pod["status"]["containerStatuses"][0]
        (state_name, details), *_ = status["state"].items()  # the only key is running, waiting or terminated
        status_text = details.get("reason", state_name.capitalize())
        cells = [
            pod["metadata"]["name"],
            f"{int(status['ready'])}/1",
            status_text,
            str(status["restartCount"]),
            pod["spec"]["nodeName"],
        ]
        rows.append(
            {
                "cells": cells,
                "object": {
                    "apiVersion": "meta.k8s.io/v1",
                    "kind": "PartialObjectMetadata",
                    "metadata": pod["metadata"],
                },
            }
        )
    return {
        "kind": "Table",
        "apiVersion": "meta.k8s.io/v1",
        "metadata": {"resourceVersion": version},
        "columnDefinitions": columns,
        "rows": rows,
    }
