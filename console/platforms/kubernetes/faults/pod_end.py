"""The `stop` fault on Kubernetes: deletes a pod, which its controller then recreates. Chaos Mesh is not required."""

import asyncio
import contextlib
import time
from collections.abc import Mapping
from typing import Any, ClassVar

from console.faults.kind import (
    Check,
    FaultKind,
    InjectionSpec,
    InstanceUndo,
    NoEffectError,
    TargetGoneError,
    build_undo,
    check_running,
    finish_despite_cancel,
)
from console.model.component import Role
from console.model.fault_types import FAULTS
from console.model.platform import PlatformError
from console.model.vocabulary import FaultType
from console.monitor.observe.instance_facts import InstanceFacts
from console.util.input.shapes import read_list, read_mapping
from console.util.structs import replace

from ..lab import KubeLab
from ..pods import find_data_mount

KUBELET_DELAY_S = 15.0  # the kubelet can take seconds to report a process exit
POLL_S = 0.3


class PodEndUndo(InstanceUndo):
    grace: int  # seconds


async def check_ended(lab: KubeLab, undo: InstanceUndo) -> str:
    """Return a message if the targeted process has exited. Otherwise, raise NoEffectError."""
    pod = await lab.pods.find_pod(undo["name"])
    if pod is not None and pod.running and (pod.id, pod.started_at) == (undo["container"], undo["started_at"]):
        raise NoEffectError(f"{undo['name']} is still running")
    return f"{undo['name']}'s process exited"


async def wait_until_ended(lab: KubeLab, undo: InstanceUndo, grace_s: float = 0.0) -> None:
    """Wait until the pod's status shows that the process exited, or the timeout expires. Raises PlatformError."""
    deadline = time.monotonic() + grace_s + KUBELET_DELAY_S
    while time.monotonic() < deadline:
        with contextlib.suppress(NoEffectError):
            await check_ended(lab, undo)
            return
        await asyncio.sleep(POLL_S)


def _require_replaceable(target: InstanceFacts, pod: Mapping[str, Any]) -> None:
    """Raise PlatformError unless a deleted pod would be recreated with its data."""
    owners = read_list(read_mapping(pod.get("metadata")).get("ownerReferences"))
    if not any(read_mapping(owner).get("controller") for owner in owners):
        raise PlatformError(f"{target.name} has no controller that would recreate it; use restart")
    if target.role not in (Role.STORE, Role.PD):
        return
    data_volume = find_data_mount(pod).get("name")
    for volume in map(read_mapping, read_list(read_mapping(pod.get("spec")).get("volumes"))):
        if volume.get("name") == data_volume and ("emptyDir" in volume or "ephemeral" in volume):
            raise PlatformError(f"{target.name}'s data volume would be deleted with the pod; use restart")


class PodEnd(FaultKind[KubeLab, PodEndUndo]):
    """Deletes a pod gracefully."""

    interruptible: ClassVar[bool] = True
    outlives_instance: ClassVar[bool] = True  # recovery is verified on the replacement pod
    spec = replace(
        FAULTS[FaultType.STOP].with_mechanism(
            "graceful pod deletion; its controller recreates it",
            about="The pod shuts down gracefully and is replaced; nothing to revert.",
        ),
        momentary=True,
    )

    async def plan(self, lab: KubeLab, target: InstanceFacts, spec: InjectionSpec) -> PodEndUndo:
        _require_replaceable(target, lab.pods.get_manifest(target.id))
        return {**build_undo(target), "grace": int(spec.params["grace"])}

    async def apply(self, lab: KubeLab, undo: PodEndUndo) -> None:
        await finish_despite_cancel(lab.pods.delete_pod(undo["name"], undo["container"], undo["grace"]))
        await wait_until_ended(lab, undo, undo["grace"])

    async def check_effect(self, lab: KubeLab, undo: PodEndUndo) -> str:
        return await check_ended(lab, undo)

    async def revert(self, lab: KubeLab, undo: PodEndUndo) -> None:
        """Do nothing, because the pod's controller recreates it."""

    async def verify(self, lab: KubeLab, undo: PodEndUndo) -> list[Check]:
        pod = await lab.pods.find_pod(undo["name"])
        if pod is None:
            raise TargetGoneError(f"the pod {undo['name']} was not recreated")
        on_new_pod = undo.copy()
        on_new_pod["container"] = pod.id
        return await check_running(lab, on_new_pod)

    def describe_revert(self, undo: PodEndUndo) -> str:
        return f"the controller of {undo['name']}, which recreates the pod"
