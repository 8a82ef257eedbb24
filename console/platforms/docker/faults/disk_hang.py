"""A hung disk of one container: strace, in a helper that sees its processes, holds every thread that syncs a file."""

from __future__ import annotations

from typing import ClassVar

from console.faults.disk_hang import HangUndo, describe_self_end, has_ended_itself, plan_self_end
from console.faults.kind import Check, FaultKind, InjectionSpec, NoEffectError, build_undo, check_running, find_restart
from console.model.fault import Availability
from console.model.fault_catalogue import FAULTS
from console.model.vocabulary import FaultWord
from console.observe.instance_facts import HELPER_LABEL, InstanceFacts

from ..lab import DockerLab
from . import helper


class ContainerHangUndo(helper.HelperUndo, HangUndo):
    """The plan of a hung disk in a container."""


class DiskHang(FaultKind[DockerLab, ContainerHangUndo]):
    """Holds every `fsync` and `fdatasync` in a container. The kernel lets go when the helper ends, however it does."""

    slows_store: ClassVar[bool] = True
    ends_by_itself: ClassVar[bool] = True
    spec = FAULTS[FaultWord.DISK_HANG].done_by("strace in a helper holds each fsync and fdatasync of its processes")

    async def check_availability(self, lab: DockerLab) -> Availability:
        abilities = await helper.read_kernel_abilities(lab)
        if isinstance(abilities, Availability):
            return abilities
        if abilities.get("strace") != "":
            return Availability(False, f"the helper image {helper.HELPER_IMAGE} has no strace", helper.BUILD_IMAGE_HINT)
        return Availability(True)

    async def plan(self, lab: DockerLab, target: InstanceFacts, spec: InjectionSpec) -> ContainerHangUndo:
        seconds = int(spec.duration_s + helper.EXTRA_LIFETIME_S)
        await helper.require_own_processes(lab, target)
        return {**build_undo(target), "id": spec.id, "seconds": seconds, **await plan_self_end(lab, target)}

    async def apply(self, lab: DockerLab, undo: ContainerHangUndo) -> None:
        command = ("hold", undo["id"], str(undo["seconds"]), "hang", str(undo["seconds"]))
        spec = helper.HelperSpec("", command, capabilities=("SYS_PTRACE",), sees_processes_of=undo["container"])
        await helper.start_helper(lab, undo, spec)

    async def check_effect(self, lab: DockerLab, undo: ContainerHangUndo) -> str:
        """The helper has read back that strace is attached before it says that the fault is applied."""
        inspected = await lab.engine.inspect(helper.build_helper_name(undo["id"]))
        if not (inspected.get("State") or {}).get("Running"):
            raise NoEffectError("the helper has ended")
        return f"strace holds every sync of {undo['service']}"

    async def find_end(self, lab: DockerLab, undo: ContainerHangUndo) -> str:
        return await find_restart(lab, undo)

    async def revert(self, lab: DockerLab, undo: ContainerHangUndo) -> None:
        await lab.engine.remove(helper.build_helper_name(undo["id"]))
        if await has_ended_itself(lab, undo):
            await lab.find_control(undo["container"]).start(undo["container"])

    async def verify(self, lab: DockerLab, undo: ContainerHangUndo) -> list[Check]:
        if await lab.engine.list_containers({HELPER_LABEL: undo["id"]}):
            return [Check(False, "its helper is still there", final=False)]
        return [Check(True, "strace has ended with its helper"), *await check_running(lab, undo)]

    def describe_revert(self, undo: ContainerHangUndo) -> str:
        return f"docker rm -f {helper.build_helper_name(undo['id'])}; {describe_self_end(undo)}"
